//! The share coordinator.

use super::driver::Growth::InSteps;
use super::driver::{Cost, Driver, topic};
use corelog_base::ErrorCode;
use corelog_coordinator::Machine;
use corelog_coordinator::share::{Key, Request, ShareStateConfig, ShareStates, WriteAsk};

pub fn share_partitions(n: i32) -> Vec<Cost> {
    let mut d = Driver::<ShareStates>::new(&ShareStateConfig { updates_per_snapshot: 500 });
    let keys = || (0..n).map(|partition| Key { group: "g".into(), topic_id: topic(0).1, partition });
    let update =
        WriteAsk { state_epoch: 1, leader_epoch: 1, start_offset: 5, delivery_complete_count: 0, batches: Vec::new() };
    d.requests("initialize", InSteps, keys().map(|key| Request::Initialize(key, 1, 0)));
    d.requests("read", InSteps, keys().map(|key| Request::Read(key, 1)));
    d.requests("write", InSteps, keys().map(|key| Request::Write(key, update.clone())));
    d.requests("summary", InSteps, keys().map(Request::Summarize));
    keys().for_each(|key| d.send(Request::Delete(key)));
    d.measure("failed writes", InSteps, |d| d.end_appends(Err(ErrorCode::NotEnoughReplicas)));
    d.measure("cold snapshots", InSteps, |d| d.pass(700_000));
    d.requests("delete", InSteps, keys().step_by(2).map(Request::Delete));
    d.measure("topic deletion", InSteps, |d| d.delete_topics(0..1));
    assert!(d.machine.is_empty());
    d.costs
}
