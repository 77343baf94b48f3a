//! Samples of all counters. However many ask, the cores are asked at most once in [`INTERVAL_MIN`].

use super::ledger::ClientKey;
use super::meter::ConnectionUsage;
use super::report::{self, TopicUsage};
use super::{Account, Counts};
use crate::shard::{Shard, ShardIndex, ShardStopped, call_all};
use corelog_base::local::Lock;
use corelog_base::{IdMap, Instant, Uuid};
use corelog_cluster::usage::{UsageQuery, UsageReport};
use corelog_ring::{clock, runtime};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// A rate covers at least this time, which holds two long polls of a default consumer.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// An older sample would hide a flood that has just begun.
const INTERVAL_MAX: Duration = Duration::from_secs(15);
const PARTITIONS_PER_TURN: usize = 128;

#[derive(Default)]
pub(super) struct Sample {
    pub at: Instant,
    pub connections: Vec<ConnectionUsage>,
    pub users: Vec<(Arc<str>, Account)>,
    pub clients: Vec<(ClientKey, Account)>,
    /// A topic has an entry from each core that knows it.
    pub topics: Vec<(Uuid, TopicUsage)>,
    pub deleted_topics: Vec<(Arc<str>, Account)>,
}

/// On the first core.
#[derive(Default)]
pub struct Sampler {
    turn: Lock,
    /// The earlier sample and the later one.
    last: RefCell<Option<[Arc<Sample>; 2]>>,
}

/// Names only the topics for which `is_visible` holds. The first report after a pause takes [`INTERVAL_MIN`].
pub async fn report(
    asking: &Rc<Shard>,
    query: UsageQuery,
    is_visible: impl Fn(&str) -> bool + Send + 'static,
) -> Result<UsageReport, ShardStopped> {
    let samples = asking.call(ShardIndex(0), |first| async move {
        let sample = async || {
            let _held = first.placement.locations.hold().await;
            let (at, mut all) = (clock::mono(), Sample::default());
            let of_cores = call_all(&first, |core| async move {
                let mut sample = Sample::default();
                core.meters.settle_each(&core.shared.ledger, |usage| sample.connections.push(usage.clone())).await;
                let mut topics = IdMap::<Uuid, TopicUsage>::default();
                let ids = Vec::from_iter(core.replicas.open().keys().copied());
                for ids in ids.chunks(PARTITIONS_PER_TURN) {
                    for facts in ids.iter().filter_map(|id| Some(core.partition(id)?.facts())) {
                        topics.entry(facts.id.topic_id).or_default().add(TopicUsage::of_partition(&facts));
                    }
                    runtime::yield_now().await;
                }
                let closed = core.stats.produced.by_topic(|_| true).into_iter().map(|(id, it)| (id, it.bytes, 0));
                let fetched = core.stats.fetched.by_topic(|_| true).into_iter().map(|(id, it)| (id, 0, it.bytes));
                sample.topics.extend(closed.chain(fetched).map(|(id, bytes_in, bytes_out)| {
                    (id, TopicUsage { counts: Counts { requests: 0, bytes_in, bytes_out }, ..TopicUsage::default() })
                }));
                sample.topics.extend(topics);
                sample
            });
            for mut of_core in of_cores.await.into_iter().flatten() {
                all.connections.append(&mut of_core.connections);
                all.topics.append(&mut of_core.topics);
            }
            let ledger = &first.shared.ledger;
            let (users, clients, deleted_topics) = (ledger.users(), ledger.clients(), ledger.deleted_topics());
            Arc::new(Sample { at, users, clients, deleted_topics, ..all })
        };
        first.usage_sampler.recent(sample).await
    });
    let (samples, image, shared) = (samples.await?, asking.image(), asking.shared.clone());
    let remote = shared.remote_logs.get().map(|logs| logs.facts().topics).unwrap_or_default();
    let describe = move || {
        let name = |id: Uuid| image.topic_by_id(&id).map(|topic| &*topic.name).filter(|name| is_visible(name));
        let remote_bytes = remote.into_iter().map(|(id, topic)| (id, topic.sizes.bytes)).collect();
        let report = report::between(&samples[0], &samples[1], &query, &name, &is_visible, &remote_bytes);
        UsageReport { started_ms: shared.ledger.started.0, ..report }
    };
    Ok(runtime::blocking_for_requests(describe).await)
}

impl Sampler {
    async fn recent(&self, sample: impl AsyncFn() -> Arc<Sample>) -> [Arc<Sample>; 2] {
        let _turn = self.turn.lock().await;
        let last = self.last.borrow().clone();
        let earlier = match last.map(|samples| (clock::mono().since(samples[1].at), samples)) {
            Some((age, samples)) if age < INTERVAL_MIN => return samples,
            Some((age, [_, later])) if age <= INTERVAL_MAX => later,
            _ => sample().await,
        };
        runtime::sleep_until(earlier.at.plus(INTERVAL_MIN)).await;
        let samples = [earlier, sample().await];
        self.last.replace(Some(samples.clone()));
        samples
    }
}
