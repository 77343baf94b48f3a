//! Loads and unloads a coordinator's state, and lets the core do other work in between.

use super::{Coordinator, Phase};
use crate::load::{self, LoadError};
use crate::machine::{Crash, Entry, Machine, Unreadable};
use corelog_base::{ErrorCode, TopicPartition};
use corelog_metadata::MetadataDelta;
use corelog_ring::{clock, runtime};
use std::collections::VecDeque;

const ENTRIES_FREED_PER_TURN: usize = 2_000;
/// A load may write every offset again, and all coordinators of a node may load together.
const UNWRITTEN_BYTES_MAX: usize = 256 << 10;

impl<M: Machine> Coordinator<M> {
    pub(super) async fn load(&self) -> bool {
        let began = clock::now();
        let mut machine = M::new(&self.config.machine);
        machine.set_budget(&self.config.budget);
        let mut records = 0u64;
        let take = |entry: Entry<'_>| {
            records += 1;
            machine.replay(entry, began)
        };
        let end = load::load(&*self.log, take, || self.phase.get() == Phase::Loading).await;
        if self.phase.get() != Phase::Loading {
            return false;
        }
        match end {
            Ok(end) => {
                let took = clock::mono().since(began.mono);
                if records > 0 {
                    tracing::info!(
                        partition = self.config.name,
                        loaded = machine.len(),
                        records,
                        end = end.0,
                        ?took,
                        "{} loaded",
                        M::WHAT
                    );
                }
                self.install(machine);
                self.activate().await
            }
            Err(error) => {
                self.complain_of_load(&error);
                if let LoadError::Unreadable(_) = error {
                    self.phase.set(Phase::Resigned);
                }
                false
            }
        }
    }

    /// This coordinator refuses, for now or for good; nothing of its log is changed, and the others serve.
    fn complain_of_load(&self, error: &LoadError) {
        let partition = &*self.config.name;
        match error {
            // The leadership has just moved, and this coordinator is about to resign.
            LoadError::Read(ErrorCode::NotLeaderOrFollower) => {}
            LoadError::Read(error) => tracing::error!(partition, %error, "cannot load {}; retrying", M::WHAT),
            LoadError::Unreadable(Unreadable { offset, why }) => {
                let (offset, file) = (offset.0, self.log.file_of(*offset));
                tracing::error!(partition, offset, file, "{} cannot be loaded and are not served: {why}", M::WHAT);
            }
        }
    }

    fn install(&self, mut machine: M) {
        let mut state = self.state.borrow_mut();
        machine.configure(&state.numbers);
        if let Some(image) = state.image_while_loading.take() {
            machine.on_metadata(&image, &MetadataDelta::default());
        }
        state.machine = machine;
        state.is_replayed = true;
    }

    /// Requests are refused until the last step, so that none sees an offset that is about to be corrected.
    async fn activate(&self) -> bool {
        let end_of = |partition: &TopicPartition| self.log.end_after_crash(partition);
        let crash = self.log.own_end_after_crash().map(|own_end| Crash { own_end, end_of: &end_of });
        loop {
            let mut is_done = false;
            self.step(clock::now(), |machine, step| is_done = machine.prepare(crash, step));
            if is_done {
                break;
            }
            runtime::yield_now().await;
            if self.state.borrow().backlog.bytes() >= UNWRITTEN_BYTES_MAX {
                self.write_backlog().await;
            }
            if self.phase.get() != Phase::Loading {
                self.unload().await;
                return false;
            }
        }
        let deleted = std::mem::take(&mut self.state.borrow_mut().deleted_while_loading);
        self.phase.set(Phase::Active);
        self.step(clock::now(), |machine, step| {
            machine.loaded(self.epoch.get(), step);
            machine.topics_deleted(&deleted, step);
        });
        self.config.budget.note_loaded();
        true
    }

    /// Returns when all appends have their outcome, or the coordinator has resigned.
    async fn write_backlog(&self) {
        let mut writing = VecDeque::new();
        while self.phase.get() == Phase::Loading {
            self.write(&mut writing, clock::now());
            let Some(first) = writing.pop_front() else { return };
            let outcome = first.await;
            if self.phase.get() == Phase::Loading {
                self.written(outcome);
            }
        }
    }

    pub(super) async fn unload(&self) {
        let machine = std::mem::replace(&mut self.state.borrow_mut().machine, M::new(&self.config.machine));
        let mut freed = 0;
        for entries in machine.unload() {
            freed += entries;
            if freed >= ENTRIES_FREED_PER_TURN {
                freed = 0;
                runtime::yield_now().await;
            }
        }
    }
}
