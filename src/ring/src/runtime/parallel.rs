//! Blocking work of a start or a stop, side by side on threads of its own.

use crate::process::cores;
use crate::sim;
use std::sync::{Mutex, PoisonError};

/// Does `work` for each of `items` on up to `threads` threads, in the items' order, and gives the answers in that
/// order. Blocking: for the main thread or the blocking pool. The threads run wherever the process may. Where the system
/// gives fewer threads, those do it; where it gives none, or there is one item, the calling one.
///
/// # Panics
/// When `work` does.
pub fn for_each<T: Send, R: Send>(threads: usize, items: Vec<T>, work: impl Fn(T) -> R + Sync) -> Vec<R> {
    for_each_on(threads, if sim::is_active() || items.len() < 2 { 0 } else { usize::MAX }, items, work)
}

/// [`for_each`] where the system gives no more than `threads_given`.
fn for_each_on<T: Send, R: Send>(
    threads: usize,
    threads_given: usize,
    items: Vec<T>,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let threads = threads.clamp(1, items.len().max(1));
    let count = items.len();
    let queue = Mutex::new(items.into_iter().enumerate());
    let answers = Mutex::new(Vec::with_capacity(count));
    let take_turns = || {
        loop {
            let next = queue.lock().unwrap_or_else(PoisonError::into_inner).next();
            let Some((place, item)) = next else { break };
            let answer = work(item);
            answers.lock().unwrap_or_else(PoisonError::into_inner).push((place, answer));
        }
    };
    let take_turns = &take_turns;
    std::thread::scope(|scope| {
        let start = |number| {
            let on_a_thread = move || {
                cores::run_anywhere_or_on(&[], 0);
                take_turns();
            };
            number < threads_given && std::thread::Builder::new().spawn_scoped(scope, on_a_thread).is_ok()
        };
        if (0..threads).take_while(|number| start(*number)).count() == 0 {
            take_turns();
        }
    });
    let mut answers = answers.into_inner().unwrap_or_else(PoisonError::into_inner);
    answers.sort_unstable_by_key(|(place, _)| *place);
    answers.into_iter().map(|(_, answer)| answer).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Barrier;

    #[test]
    fn answers_come_in_the_order_of_the_items() {
        let answers = for_each(4, (0..1000).collect(), |n: u32| n * 2);
        assert_eq!(answers, (0..1000).map(|n| n * 2).collect::<Vec<_>>());
        assert_eq!(for_each(4, Vec::<u32>::new(), |n| n), Vec::<u32>::new());
    }

    #[test]
    fn where_the_system_gives_fewer_threads_or_none_all_is_done_nevertheless() {
        for given in [0, 1] {
            assert_eq!(for_each_on(3, given, vec![1, 2, 3], |n| n * 2), [2, 4, 6], "{given} threads");
        }
        let here = std::thread::current().id();
        assert_eq!(for_each_on(3, 0, vec![()], |()| std::thread::current().id()), [here]);
    }

    #[test]
    fn so_many_threads_work_at_once() {
        // Each item waits for two others to be under way: with fewer threads nobody would get on.
        let meeting = Barrier::new(3);
        let answers = for_each(3, vec![(); 6], |()| {
            let _ = meeting.wait();
        });
        assert_eq!(answers.len(), 6);
    }
}
