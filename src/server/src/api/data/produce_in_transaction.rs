//! The first batches of a transaction in their partitions: the coordinator is asked whether it knows, or told
//! (KIP-890; `ReplicaManager.handleProduceAppend`). Later batches find the transaction open and come by without.

use super::produce;
use crate::api::RequestContext;
use crate::api::transactions::common::{add_as_leader, write_error};
use crate::partition::{AppendAsk, AppendOutcome};
use crate::router::Item;
use crate::shard::coordination::verifies_transactions;
use corelog_base::{ErrorCode, TopicIdPartition, TopicPartition};
use corelog_coordinator::transaction::AddKind;
use corelog_log::Verification;
use corelog_protocol::Str;
use corelog_protocol::messages::produce_request::ProduceRequest;
use corelog_record::BatchHeader;
use corelog_record::header::MAGIC_V2;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap, HashSet};

/// Since this version the client leaves adding partitions to its writes.
const IMPLICIT_FROM: i16 = 12;
/// Since this version clients know TRANSACTION_ABORTABLE.
const ABORTABLE_FROM: i16 = 11;

/// The transaction of a produce request.
pub struct Transaction {
    /// The transactional id.
    pub id: Str,
    /// The producer's id and epoch.
    pub producer: (i64, i16),
    /// What the request's appends have in common; without records.
    pub terms: AppendAsk,
}

impl Transaction {
    /// As [`produce::append`]. Batches that begin the transaction in their partition wait for its coordinator, and later
    /// requests of the connection wait for their result.
    pub async fn append(
        self,
        ctx: &RequestContext,
        items: Vec<Item<AppendAsk>>,
        outcomes: Vec<Option<AppendOutcome>>,
    ) -> Vec<AppendOutcome> {
        let partitions: Vec<(usize, TopicIdPartition)> = items.iter().map(|item| (item.slot, item.id)).collect();
        let is_open = ctx.connection.transaction.is_known(self.producer, partitions.iter().map(|(_, id)| id));
        if !is_open {
            ctx.connection.holds_up.set(true);
        }
        let mut outcomes = produce::append(ctx, items, outcomes).await;
        if outcomes.iter().any(AppendOutcome::is_unverified) {
            ctx.marks.begin_wait_now();
            let verified = self.verify(ctx, &partitions, &mut outcomes).await;
            outcomes = produce::append(ctx, verified, outcomes.into_iter().map(Some).collect()).await;
        }
        if !is_open && raises_epochs(ctx) {
            let appended = partitions.iter().filter(|(slot, _)| outcomes[*slot].error == ErrorCode::None);
            ctx.connection.transaction.note(self.producer, appended.map(|(_, id)| *id));
        }
        outcomes
    }

    /// Asks the coordinator about all unverified batches at once. Returns those that may be appended now, and sets the
    /// outcomes of the others.
    async fn verify(
        &self,
        ctx: &RequestContext,
        partitions: &[(usize, TopicIdPartition)],
        outcomes: &mut [AppendOutcome],
    ) -> Vec<Item<AppendAsk>> {
        let (image, mut unverified) = (ctx.shard.image(), Vec::new());
        for &(slot, id) in partitions {
            let Some((guard, records)) = outcomes[slot].details.as_mut().and_then(|it| it.unverified.take()) else {
                continue;
            };
            outcomes[slot] = AppendOutcome::failed(ErrorCode::NotLeaderOrFollower);
            match image.topic_by_id(&id.topic_id) {
                Some(topic) => {
                    let ask = AppendAsk { records, verification: Verification::Given(Some(guard)), ..self.terms };
                    unverified.push((TopicPartition::new(topic.name.clone(), id.partition), Item { slot, id, ask }));
                }
                None => outcomes[slot].error = ErrorCode::UnknownTopicOrPartition,
            }
        }
        if unverified.is_empty() {
            return Vec::new();
        }
        let names = unverified.iter().map(|(name, _)| name.clone()).collect();
        let results = add_as_leader(ctx, &self.id, self.producer, names, kind(ctx)).await.unwrap_or_default();
        let results: HashMap<TopicPartition, ErrorCode> = results.into_iter().collect();
        let mut verified = Vec::new();
        for (name, item) in unverified {
            let error = results.get(&name).copied().unwrap_or(ErrorCode::NotCoordinator);
            match write_error(error, kind(ctx), ctx.api_version >= ABORTABLE_FROM) {
                ErrorCode::None => verified.push(item),
                told => outcomes[item.slot] = refusal(error, told),
            }
        }
        verified
    }
}

/// The partitions in which the transaction of a connection's producer is open: its batches are appended there without
/// asking, so that they keep their order though several requests are under way.
#[derive(Default)]
pub struct KnownOpen {
    /// Id and epoch. Only where the end of a transaction raises the epoch: what is known of one holds.
    producer: Cell<(i64, i16)>,
    partitions: RefCell<HashSet<TopicIdPartition>>,
}

impl KnownOpen {
    /// True where it is open in all of these.
    fn is_known<'a>(&self, producer: (i64, i16), mut partitions: impl Iterator<Item = &'a TopicIdPartition>) -> bool {
        let open = self.partitions.borrow();
        self.producer.get() == producer && partitions.all(|id| open.contains(id))
    }

    /// A batch was appended to each of these.
    fn note(&self, producer: (i64, i16), partitions: impl Iterator<Item = TopicIdPartition>) {
        let mut open = self.partitions.borrow_mut();
        if self.producer.replace(producer) != producer {
            open.clear();
        }
        open.extend(partitions);
    }
}

/// The producers of a request's transactional batches (id and epoch); all empty where there are none.
pub fn producers(request: &ProduceRequest) -> BTreeSet<(i64, i16)> {
    let producer = |records: Option<&[u8]>| {
        let header = BatchHeader::of(records?)?;
        let counts = header.magic() == MAGIC_V2 && header.is_transactional() && header.has_producer();
        counts.then(|| (header.producer_id().0, header.producer_epoch().0))
    };
    let mut found = BTreeSet::new();
    for topic in request.topic_data.iter() {
        found.extend(topic.partition_data.iter().filter_map(|data| producer(data.records.as_deref())));
    }
    found
}

/// How sure the coordinator's knowledge is before it was asked.
pub fn verification(ctx: &RequestContext) -> Verification {
    match kind(ctx) {
        AddKind::Implicit => Verification::Wanted { raises_epochs: true },
        _ if verifies_transactions(&ctx.shard.live()) => Verification::Wanted { raises_epochs: false },
        _ => Verification::Off,
    }
}

/// True where the end of a transaction raises its producer's epoch.
fn raises_epochs(ctx: &RequestContext) -> bool {
    kind(ctx) == AddKind::Implicit
}

fn kind(ctx: &RequestContext) -> AddKind {
    if ctx.api_version >= IMPLICIT_FROM { AddKind::Implicit } else { AddKind::Verify }
}

fn refusal(error: ErrorCode, told: ErrorCode) -> AppendOutcome {
    let message = match told {
        ErrorCode::InvalidTxnState => "Partition was not added to the transaction".to_owned(),
        ErrorCode::NotEnoughReplicas => {
            format!("Unable to verify the partition has been added to the transaction. Underlying error: {error}")
        }
        _ => return AppendOutcome::failed(told),
    };
    AppendOutcome::explained(told, message, Vec::new())
}
