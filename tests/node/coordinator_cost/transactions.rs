//! The transaction coordinator.

use super::driver::Growth::{Constant, InSteps, Linear};
use super::driver::{Cost, Driver};
use corelog_base::{ErrorCode, ProducerEpoch, ProducerId, TopicPartition};
use corelog_coordinator::Machine;
use corelog_coordinator::transaction::{Add, AddKind, End, Filter, Init, Request, Transactions, Work};

fn init(id: i32) -> [Request; 2] {
    let init = Init {
        transactional_id: id.to_string().into(),
        timeout_ms: 60_000,
        expected: None,
        enable_2pc: false,
        keep_prepared: false,
        user: None,
    };
    [Request::Init(init), Request::NextId(Ok(ProducerId(id.into())))]
}

fn add(id: i32, partitions: i32) -> Request {
    Request::Add(Add {
        transactional_id: id.to_string().into(),
        producer: ProducerId(id.into()),
        epoch: ProducerEpoch(0),
        partitions: (0..partitions).map(|partition| TopicPartition { topic: "t".into(), partition }).collect(),
        kind: AddKind::Explicit,
    })
}

pub fn transactional_ids(n: i32) -> Vec<Cost> {
    let mut d = Driver::<Transactions>::new(&Default::default());
    d.requests("InitProducerId", InSteps, (0..n).flat_map(init));
    d.requests("add many partitions", Linear, [add(0, n)]);
    (1..n).for_each(|id| d.send(add(id, 1)));
    d.measure("commit timeout", Constant, Driver::give_up_last);
    d.end_appends(Err(ErrorCode::NotEnoughReplicas));
    d.requests("add one partition", InSteps, (1..n).map(|id| add(id, 1)));
    d.requests("ListTransactions", Linear, [Request::List(Filter { duration_ms: -1, ..Default::default() })]);
    d.requests("DescribeTransactions", Linear, [Request::Describe((0..n).map(|id| id.to_string().into()).collect())]);
    let end = End {
        transactional_id: "0".into(),
        producer: ProducerId(0),
        epoch: ProducerEpoch(0),
        commit: true,
        client_version: 0,
    };
    d.requests("EndTxn", Linear, [Request::End(end)]);
    d.measure("transaction timeouts", InSteps, |d| d.pass(61_000));
    let written = Vec::from_iter(d.work.drain(..).filter_map(|work| {
        let Work::Markers(markers) = work else { return None };
        let results = markers.partitions.iter().map(|partition| (partition.clone(), ErrorCode::None)).collect();
        Some(Request::Written(markers, results))
    }));
    assert_eq!(written.len(), n as usize);
    d.requests("written markers", Linear, written);
    d.measure("expiry", InSteps, |d| d.pass(8 * 86_400_000));
    assert!(d.machine.is_empty());
    d.costs
}
