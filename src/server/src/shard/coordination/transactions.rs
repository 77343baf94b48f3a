//! Transactions on their cores: hosting the coordinators, and writing markers to the partitions of all cores and
//! brokers.

use super::markers::send_markers;
use super::{coordination_timeout, remote_leader, within};
use crate::shard::coordination::coordinators::{Coordinators, Family, Hosted, coordinator_config};
use crate::shard::{Shard, ShardIndex};
use corelog_base::local::join_all;
use corelog_base::state_budget::AccountId;
use corelog_base::topic::{GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC};
use corelog_base::{BrokerId, ErrorCode, Instant, ProducerEpoch, ProducerId, TopicIdPartition, TopicPartition};
use corelog_config::LiveSettings;
use corelog_coordinator::group::{self, Groups, TxnEnd};
use corelog_coordinator::transaction::{MarkerWork, Request, TransactionNumbers, Transactions, Work, bumps_epochs};
use corelog_coordinator::{Coordinator, CoordinatorConfig};
use corelog_log::{AppendOrigin, Guard, Seen, Verification};
use corelog_metadata::MetadataImage;
use corelog_metadata::features::TRANSACTION_VERSION;
use corelog_record::{BatchBuilder, Compression};
use corelog_ring::runtime;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// In a cluster a marker usually fails because a leader is moving, and readers wait until it is written.
const MEMBER_RETRY_MS_MAX: i64 = 400;

impl Hosted for Transactions {
    const TOPIC: &'static str = TRANSACTION_STATE_TOPIC;

    fn family(all: &Coordinators) -> &Family<Self> {
        &all.transactions
    }

    fn config(shard: &Shard, name: String) -> CoordinatorConfig<TransactionNumbers> {
        let settings = &shard.shared.config.transactions;
        // Kafka writes this log uncompressed whatever the topic says.
        coordinator_config(shard, name, settings.append_timeout_ms, Compression::None, transaction_numbers(shard))
    }

    fn perform(shard: &Rc<Shard>, coordinator: Rc<Coordinator<Self>>, work: Work) {
        let shard = shard.clone();
        runtime::spawn(async move {
            let outcome = match work {
                Work::ProducerId => Request::NextId(shard.producer_ids.next_id(&shard).await),
                Work::Markers(work) => {
                    let results = write_transaction_markers(&shard, &work).await;
                    Request::Written(work, results)
                }
            };
            coordinator.report(outcome, shard.now());
        })
        .detach();
    }
}

/// The finalized `transaction.version`.
pub fn transaction_version(image: &MetadataImage) -> i16 {
    image.feature(TRANSACTION_VERSION)
}

/// `transaction.partition.verification.enable`, as it is now.
pub fn verifies_transactions(live: &LiveSettings) -> bool {
    live.settings.flag("transaction.partition.verification.enable")
}

pub(in crate::shard) fn transaction_numbers(shard: &Shard) -> TransactionNumbers {
    let settings = &shard.shared.config.transactions;
    let mut numbers = TransactionNumbers {
        timeout_ms_max: settings.max_timeout_ms,
        id_expiration_ms: i64::from(settings.id_expiration_ms),
        expiry_interval_ms: i64::from(settings.expiry_interval_ms),
        abort_retry_ms: i64::from(settings.abort_interval_ms),
        two_phase_commit: settings.two_phase_commit,
        parked_ms_max: i64::from(settings.add_partitions_backoff_ms_max),
        version: transaction_version(&shard.image()),
        ..TransactionNumbers::default()
    };
    if shard.is_member() {
        numbers.retry_ms_max = MEMBER_RETRY_MS_MAX;
        // A parked add holds up its leader's whole batch. The leader retries instead.
        numbers.parked_ms_max = numbers.parked_ms_max.min(i64::from(settings.add_partitions_backoff_ms));
    }
    numbers
}

/// Writes what a coordinator decided to all partitions of the transaction. Those that are gone have no marker.
async fn write_transaction_markers(shard: &Rc<Shard>, work: &MarkerWork) -> Vec<(TopicPartition, ErrorCode)> {
    let image = shard.image();
    let mut results = Vec::new();
    let mut asked = Vec::new();
    let mut remote: BTreeMap<BrokerId, BTreeSet<TopicPartition>> = BTreeMap::new();
    for partition in &work.partitions {
        let topic = image.topic_by_name(&partition.topic).filter(|t| t.partition(partition.partition).is_some());
        match topic {
            None => results.push((partition.clone(), ErrorCode::None)),
            Some(topic) => {
                let id = TopicIdPartition { topic_id: topic.id, partition: partition.partition };
                match remote_leader(shard, &id) {
                    Some(leader) => drop(remote.entry(leader).or_default().insert(partition.clone())),
                    None => asked.push((partition.clone(), id)),
                }
            }
        }
    }
    let end =
        TxnEnd { producer: work.producer, epoch: work.epoch, marker: work.marker, raised: bumps_epochs(work.version) };
    let sent = send_markers(shard, work, remote);
    shard.placement.locations.until_settled(asked.iter().map(|(_, id)| *id)).await;
    results.extend(end_transaction_in(shard, end, asked).await);
    results.extend(sent.await);
    results
}

/// Writes the end of a transaction to `partitions`, on their cores; each core is asked once. A core that goes away
/// leaves its partitions out.
pub fn end_transaction_in<T: Clone + Send + 'static>(
    shard: &Rc<Shard>,
    end: TxnEnd,
    partitions: Vec<(T, TopicIdPartition)>,
) -> impl Future<Output = Vec<(T, ErrorCode)>> + use<T> {
    let mut shares: BTreeMap<ShardIndex, Vec<(T, TopicIdPartition)>> = BTreeMap::new();
    for (slot, id) in partitions {
        shares.entry(shard.placement.owner_of(&id)).or_default().push((slot, id));
    }
    let calls = shares.into_iter().map(|(owner, share)| {
        shard.call(owner, move |shard| async move {
            let begin =
                |(slot, id)| (slot, id, (!is_stalled(&shard, &id)).then(|| end_transaction_at(&shard, end, id)));
            let begun: Vec<_> = share.into_iter().map(begin).collect();
            let mut results = Vec::with_capacity(begun.len());
            // Followers can hold up a commit indefinitely. A marker that times out is written again, which is harmless.
            let deadline = shard.is_member().then(|| shard.now().mono.plus(coordination_timeout(&shard.shared)));
            for (slot, id, ending) in begun {
                let error = match ending {
                    Some(ending) => unless_stalled(&shard, &id, deadline.unwrap_or(Instant(u64::MAX)), ending).await,
                    None => None,
                };
                results.push((slot, error.unwrap_or(ErrorCode::RequestTimedOut)));
            }
            results
        })
    });
    let calls = join_all(calls.collect());
    async move { calls.await.into_iter().filter_map(Result::ok).flatten().collect() }
}

fn is_stalled(shard: &Shard, id: &TopicIdPartition) -> bool {
    shard.partition(id).is_some_and(|it| it.with_log(|log| log.health().is_stalled()))
}

/// A coordinator has one request in flight to each broker, so a marker for a stalled disk would hold up all others.
async fn unless_stalled<T>(
    shard: &Shard,
    id: &TopicIdPartition,
    deadline: Instant,
    write: impl Future<Output = T>,
) -> Option<T> {
    const CHECK_INTERVAL: Duration = Duration::from_secs(1);
    let mut write = std::pin::pin!(write);
    loop {
        let left = if is_stalled(shard, id) { Duration::ZERO } else { deadline.since(shard.now().mono) };
        let outcome = within(left.min(CHECK_INTERVAL), &mut write).await;
        if outcome.is_some() || left <= CHECK_INTERVAL {
            return outcome;
        }
    }
}

/// On the owner: writes the marker to one partition. Offsets of groups have it through their coordinator.
fn end_transaction_at(shard: &Rc<Shard>, end: TxnEnd, id: TopicIdPartition) -> impl Future<Output = ErrorCode> + use<> {
    let image = shard.image();
    let of_groups = image.topic_by_id(&id.topic_id).is_some_and(|topic| &*topic.name == GROUP_METADATA_TOPIC);
    let asked = of_groups
        .then(|| shard.coordinators.ask::<Groups>(shard, &id, group::Request::EndTransaction(end), shard.now()));
    let appending = (!of_groups).then(|| {
        let batch = BatchBuilder::marker(end.producer, end.epoch, end.marker, shard.now().wall);
        let origin = if end.raised { AppendOrigin::RaisedMarker } else { AppendOrigin::Coordinator };
        shard.append_internal(&id, batch.build(), (origin, Verification::Off), Instant(u64::MAX))
    });
    async move {
        let error = match (asked, appending) {
            (Some(asked), _) => match asked.await {
                Ok(group::Answer::Ended(error)) => error,
                _ => ErrorCode::NotCoordinator,
            },
            (None, Some(appending)) => appending.finish().await.error,
            (None, None) => ErrorCode::None,
        };
        match error {
            // The partition is led here, but its coordinator is not ready: to be tried again.
            ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable | ErrorCode::CoordinatorLoadInProgress => {
                ErrorCode::NotLeaderOrFollower
            }
            error => error,
        }
    }
}

/// On the owner of `id`: begins to make sure of a transaction whose offsets are about to come to it.
///
/// # Errors
/// What the partition says, or why it is absent.
pub fn begin_verification(
    shard: &Shard,
    id: &TopicIdPartition,
    (producer, epoch): (ProducerId, ProducerEpoch),
    raises_epochs: bool,
    user: Option<AccountId>,
) -> Result<Option<Guard>, ErrorCode> {
    let partition = shard.partition(id).ok_or_else(|| shard.why_absent(id))?;
    partition.begin_verification(Seen { producer, epoch, sequence: -1, at: shard.now().mono, raises_epochs }, user)
}
