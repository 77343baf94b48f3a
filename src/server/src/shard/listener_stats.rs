//! A core's connections, counted by listener and by client software.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Clients choose their software's name and version, so a core tells only so many apart.
const SOFTWARE_MAX: usize = 100;

/// A listener, and the name and version of a client library.
pub type ClientSoftware = (Arc<str>, (String, String));

/// One listener's counts on one core.
#[derive(Clone, Copy, Debug, Default)]
pub struct ListenerCounts {
    /// Connections that this core serves now.
    pub open: usize,
    /// Connections that it accepted.
    pub created: u64,
    /// Connections that ended on it.
    pub closed: u64,
    /// How long accepting has waited for a connection limit.
    pub blocked: Duration,
}

/// See the module.
#[derive(Debug, Default)]
pub struct ListenerTable {
    counts: RefCell<BTreeMap<Arc<str>, ListenerCounts>>,
    /// Each connection holds a clone.
    software: RefCell<BTreeMap<ClientSoftware, Rc<()>>>,
}

impl ListenerTable {
    /// Changes a listener's counts.
    pub fn update(&self, listener: &Arc<str>, change: impl FnOnce(&mut ListenerCounts)) {
        change(self.counts.borrow_mut().entry(listener.clone()).or_default());
    }

    /// The counts of all listeners.
    pub fn counts(&self) -> BTreeMap<Arc<str>, ListenerCounts> {
        self.counts.borrow().clone()
    }

    /// Counts a connection for as long as the result lives. `None` if the table is full.
    pub fn count_software(&self, listener: &Arc<str>, software: &(String, String)) -> Option<Rc<()>> {
        let (mut table, key) = (self.software.borrow_mut(), (listener.clone(), software.clone()));
        if table.len() >= SOFTWARE_MAX && !table.contains_key(&key) {
            table.retain(|_, connections| Rc::strong_count(connections) > 1);
            if table.len() >= SOFTWARE_MAX {
                return None;
            }
        }
        Some(table.entry(key).or_default().clone())
    }

    /// The open connections whose software is counted.
    pub fn software(&self) -> Vec<(ClientSoftware, usize)> {
        let table = self.software.borrow();
        let used = table.iter().filter(|(_, connections)| Rc::strong_count(connections) > 1);
        used.map(|(software, connections)| (software.clone(), Rc::strong_count(connections) - 1)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_table_takes_new_software_only_after_a_connection_has_closed() {
        let (table, listener) = (ListenerTable::default(), Arc::from("PLAINTEXT"));
        let connect = |version: usize| table.count_software(&listener, &("client".into(), version.to_string()));
        let mut open: Vec<_> = (0..SOFTWARE_MAX).map(connect).collect();
        assert!(connect(SOFTWARE_MAX).is_none());
        let _second = connect(0);
        assert_eq!(table.software().iter().map(|(_, count)| count).sum::<usize>(), SOFTWARE_MAX + 1);
        open.pop();
        assert_eq!(table.software().len(), SOFTWARE_MAX - 1);
        assert!(connect(SOFTWARE_MAX).is_some());
    }
}
