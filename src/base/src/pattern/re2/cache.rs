//! Compiled subscriptions, which all groups of a node share.

use super::Re2;
use crate::pattern::PatternError;
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Beyond this many bytes the oldest patterns are dropped, and compiled again when they are needed.
const BYTES_MAX: usize = 16 << 20;

/// Used by look-ups only, and so never locked by a core.
#[derive(Default)]
pub struct Re2Cache(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    compiled: HashMap<Arc<str>, Arc<Re2>>,
    oldest_first: VecDeque<Arc<str>>,
    bytes: usize,
}

impl Re2Cache {
    /// What [`Re2::compile_stored`] gives, and whether it had to be compiled.
    pub fn get(&self, pattern: &Arc<str>) -> (Result<Arc<Re2>, PatternError>, bool) {
        if let Some(compiled) = self.lock().compiled.get(pattern) {
            return (Ok(compiled.clone()), false);
        }
        let compiled = Re2::compile_stored(pattern).map(Arc::new);
        (compiled.inspect(|compiled| self.lock().insert(pattern, compiled)), true)
    }

    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Entries {
    fn insert(&mut self, pattern: &Arc<str>, compiled: &Arc<Re2>) {
        if self.compiled.contains_key(pattern) {
            return;
        }
        self.compiled.insert(pattern.clone(), compiled.clone());
        self.oldest_first.push_back(pattern.clone());
        self.bytes += pattern.len() + compiled.bytes();
        while self.bytes > BYTES_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.bytes -= self.compiled.remove(&oldest).map_or(0, |compiled| oldest.len() + compiled.bytes());
        }
    }
}
