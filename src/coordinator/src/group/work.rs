//! Counts the work of loops that allocate nothing, for tests.

#[cfg(test)]
thread_local! {
    pub static WORK: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// Counts visited members, topics and tasks, in tests only.
pub fn count_work(_visited: usize) {
    #[cfg(test)]
    WORK.set(WORK.get() + _visited);
}
