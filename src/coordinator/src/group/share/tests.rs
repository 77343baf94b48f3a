//! A share group's life: joining, the beginning of partitions, assignment, leaving, its log read back.

use super::*;
use crate::group::work::WORK;
use crate::group::{Answer, Caller, Effects, GroupConfig, Groups, Record, Request, Step, Token};
use crate::machine::{Entry as LogEntry, Machine};
use crate::test_log::Writing;
use corelog_base::{ErrorCode, Instant, LeaderEpoch, Now, Offset, ProducerId, TimestampMs};
use corelog_metadata::image::Provenance;
use corelog_metadata::loader::Loader;
use corelog_metadata::{MetadataDelta, MetadataImage};
use corelog_protocol::messages::{
    PartitionRecord, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicRecord,
};
use std::collections::HashMap;
use std::sync::Arc;

const TOPIC: Uuid = Uuid([7; 16]);

struct Harness {
    groups: Groups,
    log: Vec<Record>,
    pending: Writing,
    answers: HashMap<Token, Answer>,
    now: Now,
    token: u64,
}

fn image(partitions: i32) -> Arc<MetadataImage> {
    publish(partitions).0
}

fn publish(partitions: i32) -> (Arc<MetadataImage>, MetadataDelta) {
    let mut loader = Loader::default();
    let mut records = vec![TopicRecord { name: "t".into(), topic_id: TOPIC }.into()];
    for partition_id in 0..partitions {
        records.push(PartitionRecord { topic_id: TOPIC, partition_id, ..Default::default() }.into());
    }
    loader.apply(&records, Provenance::default()).expect("records that fit together");
    loader.publish()
}

fn beat(member: &str, epoch: i32, topics: Option<&[&str]>) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch: epoch,
        rack_id: None,
        subscribed_topic_names: topics.map(|names| names.iter().map(|name| (*name).into()).collect()),
    }
}

impl Harness {
    fn new(partitions: i32) -> Self {
        let mut groups = Groups::new(GroupConfig::default());
        groups.on_metadata(&image(partitions), &MetadataDelta::default());
        let now = Now { mono: Instant(1 << 60), wall: TimestampMs(1_000_000) };
        Self { groups, log: Vec::new(), pending: Writing::default(), answers: HashMap::new(), now, token: 0 }
    }

    fn step(&mut self, f: impl FnOnce(&mut Groups, &mut Step)) {
        let mut fx = Effects::default();
        let token = Token(self.token);
        f(&mut self.groups, &mut Step { token, now: self.now, random: [0; 16], fx: &mut fx });
        self.groups.check_charges();
        self.pending.extend(fx.appends);
        self.answers.extend(fx.answers);
    }

    fn settle(&mut self, outcome: Result<(), ErrorCode>) {
        while !self.pending.is_empty() {
            self.settle_one(outcome);
        }
    }

    /// The outcome of the oldest append, and what fails with it.
    fn settle_one(&mut self, outcome: Result<(), ErrorCode>) {
        for (id, outcome) in self.pending.next(outcome, &mut self.log) {
            self.step(|groups, step| groups.on_append(id, outcome, step));
        }
    }

    fn ask(&mut self, request: Request) -> Token {
        self.token += 1;
        self.step(|groups, step| groups.handle(request, step));
        Token(self.token)
    }

    fn answer(&mut self, request: Request) -> Answer {
        let token = self.ask(request);
        self.settle(Ok(()));
        self.answers.remove(&token).expect("answered")
    }

    fn beat(&mut self, request: ShareGroupHeartbeatRequest) -> (ShareGroupHeartbeatResponse, Option<Initialize>) {
        self.later(1_500);
        match self.answer(Request::ShareHeartbeat(Caller::default(), request)) {
            Answer::ShareHeartbeat(answered) => answered,
            other => panic!("{other:?}"),
        }
    }

    fn error(&mut self, request: ShareGroupHeartbeatRequest) -> ErrorCode {
        let code = self.beat(request).0.error_code;
        ErrorCode::from_code(code).expect("a known code")
    }

    fn grow_topic(&mut self, partitions: i32) {
        let (image, delta) = publish(partitions);
        self.groups.on_metadata(&image, &delta);
    }

    fn later(&mut self, ms: i64) {
        self.now = Now { mono: self.now.mono.plus_ms(ms), wall: TimestampMs(self.now.wall.0 + ms) };
    }

    /// A member joins, what it wants begins, and it gets its share.
    fn join(&mut self, member: &str) -> ShareGroupHeartbeatResponse {
        let (joined, initialize) = self.beat(beat(member, 0, Some(&["t"])));
        assert_eq!(joined.error_code, 0, "{joined:?}");
        if let Some(initialize) = initialize {
            let begun = initialize.partitions.iter().map(|(topic, partition, _)| (*topic, *partition)).collect();
            let told = self.answer(Request::ShareInitialized("g".into(), begun, true));
            assert_eq!(told, Answer::ShareDone(Ok(())));
        }
        self.beat(beat(member, joined.member_epoch, None)).0
    }

    fn reloaded(&self) -> Groups {
        let mut groups = Groups::new(GroupConfig::default());
        groups.on_metadata(&image(4), &MetadataDelta::default());
        for (offset, record) in (0..).map(Offset).zip(&self.log) {
            let entry = LogEntry::Record {
                offset,
                epoch: LeaderEpoch(0),
                producer: ProducerId::NONE,
                key: &record.key,
                value: record.value.as_ref(),
            };
            assert!(Machine::replay(&mut groups, entry, self.now).is_ok(), "a record that was just written");
        }
        let mut fx = Effects::default();
        let mut step = Step { token: Token(0), now: self.now, random: [0; 16], fx: &mut fx };
        Machine::loaded(&mut groups, LeaderEpoch(0), &mut step);
        groups
    }
}

fn held(response: &ShareGroupHeartbeatResponse) -> Option<usize> {
    response.assignment.as_ref().map(|a| a.topic_partitions.iter().map(|t| t.partitions.len()).sum())
}

#[test]
fn a_member_gets_partitions_once_they_have_begun() {
    let mut h = Harness::new(4);
    let (joined, initialize) = h.beat(beat("a", 0, Some(&["t"])));
    assert_eq!((joined.member_epoch, held(&joined), joined.heartbeat_interval_ms), (2, Some(0), 5_000));
    let initialize = initialize.expect("nothing has begun");
    assert_eq!((initialize.epoch, initialize.partitions.len()), (2, 4));
    assert_eq!(h.beat(beat("a", 2, None)).1, None, "asked for already");
    let begun: Vec<_> = initialize.partitions.iter().map(|(topic, partition, _)| (*topic, *partition)).collect();
    h.answer(Request::ShareInitialized("g".into(), begun, true));
    let (given, again) = h.beat(beat("a", 2, None));
    assert_eq!((given.member_epoch, held(&given), again), (3, Some(4), None));
    let (quiet, _) = h.beat(beat("a", 3, None));
    assert_eq!((quiet.member_epoch, quiet.assignment), (3, None), "nothing new");
}

#[test]
fn what_could_not_be_begun_is_asked_for_again() {
    let mut h = Harness::new(2);
    let (_, initialize) = h.beat(beat("a", 0, Some(&["t"])));
    let failed: Vec<_> = initialize.unwrap().partitions.iter().map(|(t, p, _)| (*t, *p)).collect();
    h.answer(Request::ShareInitialized("g".into(), failed, false));
    assert_eq!(h.beat(beat("a", 2, None)).1.expect("again").partitions.len(), 2);
    h.later(31_000);
    assert!(h.beat(beat("a", 2, None)).1.is_some(), "nobody answered for a long time");
}

#[test]
fn members_share_partitions_and_take_over_from_who_leaves() {
    let mut h = Harness::new(4);
    assert_eq!(held(&h.join("a")), Some(4));
    let b = h.beat(beat("b", 0, Some(&["t"]))).0;
    let a = h.beat(beat("a", 3, None)).0;
    assert_eq!((held(&a), held(&b)), (Some(2), Some(2)));
    let left = h.beat(beat("b", -1, None)).0;
    assert_eq!((left.error_code, left.member_epoch), (0, -1));
    let a = h.beat(beat("a", a.member_epoch, None)).0;
    assert_eq!(held(&a), Some(4));
}

#[test]
fn a_new_member_gets_its_share_though_the_wall_clock_was_set_back() {
    let mut h = Harness::new(4);
    let a = h.join("a");
    h.now.wall.0 -= 3_600_000;
    let b = h.beat(beat("b", 0, Some(&["t"]))).0;
    let a = h.beat(beat("a", a.member_epoch, None)).0;
    assert_eq!((held(&a), held(&b)), (Some(2), Some(2)));
}

#[test]
fn epochs_and_ids_are_checked() {
    let mut h = Harness::new(1);
    assert_eq!(h.error(beat("a", 1, None)), ErrorCode::GroupIdNotFound);
    assert_eq!(h.error(beat("a", 0, None)), ErrorCode::InvalidRequest, "without topics");
    assert_eq!(h.error(beat("", 0, Some(&["t"]))), ErrorCode::InvalidRequest);
    assert_eq!(h.error(beat("a", -2, None)), ErrorCode::InvalidRequest);
    let joined = h.join("a");
    assert_eq!(h.error(beat("b", 1, None)), ErrorCode::UnknownMemberId);
    assert_eq!(h.error(beat("b", -1, None)), ErrorCode::UnknownMemberId);
    assert_eq!(h.error(beat("a", joined.member_epoch + 1, None)), ErrorCode::FencedMemberEpoch);
    assert_eq!(h.error(beat("a", joined.member_epoch - 1, None)), ErrorCode::None, "the answer was lost");
    assert_eq!(h.error(beat("a", 0, Some(&["t"]))), ErrorCode::None, "it begins anew");
}

#[test]
fn a_silent_member_is_out() {
    let mut h = Harness::new(1);
    h.join("a");
    let at = h.groups.next_deadline().expect("its session");
    h.now.mono = at;
    h.step(|groups, step| groups.on_timer(step));
    h.settle(Ok(()));
    assert_eq!(h.error(beat("a", 2, None)), ErrorCode::UnknownMemberId);
}

#[test]
fn a_failed_append_takes_the_heartbeat_back() {
    let mut h = Harness::new(1);
    let token = h.ask(Request::ShareHeartbeat(Caller::default(), beat("a", 0, Some(&["t"]))));
    h.settle(Err(ErrorCode::KafkaStorageError));
    let Answer::ShareHeartbeat((response, _)) = &h.answers[&token] else { panic!("a heartbeat's answer") };
    assert_eq!(response.error_code, ErrorCode::NotCoordinator.code());
    assert_eq!(h.error(beat("a", 1, None)), ErrorCode::GroupIdNotFound, "nothing is left of the group");
    assert_eq!(held(&h.join("a")), Some(1));
}

#[test]
fn a_group_is_read_back_from_its_log() {
    let mut h = Harness::new(4);
    h.join("a");
    let b = h.join("b");
    let mut again = h.reloaded();
    let told = |groups: &Groups| groups.share_describe(&["g".into()]);
    assert_eq!(told(&again), told(&h.groups));
    assert_eq!(told(&again)[0].members.len(), 2);
    assert_eq!(again.share_partitions("g"), h.groups.share_partitions("g"));
    let mut fx = Effects::default();
    let mut step = Step { token: Token(1), now: h.now, random: [0; 16], fx: &mut fx };
    again.handle(Request::ShareHeartbeat(Caller::default(), beat("b", b.member_epoch, None)), &mut step);
    let error = |answer: &Answer| match answer {
        Answer::ShareHeartbeat((response, _)) => response.error_code,
        _ => -1,
    };
    assert!(fx.answers.iter().all(|(_, answer)| error(answer) == 0), "{:?}", fx.answers);
}

#[test]
fn progress_is_altered_and_deleted_only_without_members() {
    let mut h = Harness::new(2);
    let joined = h.join("a");
    let alter = || Request::ShareAlter("g".into(), vec![(TOPIC, 0, 5)]);
    let delete = || Request::ShareDelete("g".into(), None);
    assert_eq!(h.answer(alter()), Answer::ShareAlter(Err(ErrorCode::NonEmptyGroup)));
    assert_eq!(h.answer(delete()), Answer::SharePartitions(Err(ErrorCode::NonEmptyGroup)));
    h.beat(beat("a", -1, None));
    let Answer::ShareAlter(Ok(altered)) = h.answer(alter()) else { panic!("the group is empty") };
    assert!(altered.epoch > joined.member_epoch, "a new beginning has a higher epoch: {altered:?}");
    assert_eq!(altered.partitions, [(TOPIC, 0, 5)]);
    let Answer::SharePartitions(Ok(gone)) = h.answer(delete()) else { panic!("the group is empty") };
    assert_eq!(gone, [(TOPIC, 0), (TOPIC, 1)]);
    h.answer(Request::ShareDeleted("g".into(), [TOPIC].into()));
    assert_eq!(h.groups.share_partitions("g"), Ok(Vec::new()));
    let Answer::Delete(results) = h.answer(Request::Delete(vec!["g".into()])) else { panic!("an answer") };
    assert_eq!(results[0].error_code, 0);
    assert!(h.groups.is_empty() && h.reloaded().is_empty());
    let nothing = Answer::SharePartitions(Err(ErrorCode::GroupIdNotFound));
    assert_eq!(h.answer(Request::SharePartitions("g".into())), nothing);
}

#[test]
fn a_deleted_topic_is_forgotten() {
    let mut h = Harness::new(2);
    h.join("a");
    h.step(|groups, step| groups.topics_deleted(&[("t".to_owned(), TOPIC)], step));
    h.settle(Ok(()));
    assert_eq!(h.groups.share_partitions("g"), Ok(Vec::new()));
}

/// The error and the epoch of a heartbeat's answer.
fn heard(answer: &Answer) -> (i16, i32) {
    let Answer::ShareHeartbeat((response, _)) = answer else { panic!("a heartbeat's answer: {answer:?}") };
    (response.error_code, response.member_epoch)
}

#[test]
fn what_was_decided_on_a_failed_append_is_refused_and_not_told() {
    let mut h = Harness::new(4);
    h.join("a");
    let told = |groups: &Groups| groups.share_describe(&["g".into()]);
    let before = told(&h.groups);
    h.later(1_500);
    let b = h.ask(Request::ShareHeartbeat(Caller::default(), beat("b", 0, Some(&["t"]))));
    let c = h.ask(Request::ShareHeartbeat(Caller::default(), beat("c", 0, Some(&["t"]))));
    assert_eq!(told(&h.groups), before, "what is on its way is not told");
    h.settle_one(Err(ErrorCode::KafkaStorageError));
    assert!(h.pending.is_empty());
    assert_eq!(heard(&h.answers[&b]).0, ErrorCode::NotCoordinator.code());
    assert_eq!(heard(&h.answers[&c]).0, ErrorCode::CoordinatorNotAvailable.code());
    assert_eq!((told(&h.groups), told(&h.reloaded())), (before.clone(), before));
    assert_eq!(held(&h.beat(beat("b", 0, Some(&["t"]))).0), Some(2));
}

#[test]
fn whatever_the_log_fails_memory_says_what_it_says() {
    use rand::{RngExt, SeedableRng};
    for seed in 0..150 {
        let mut rng = rand::rngs::StdRng::seed_from_u64(seed);
        let mut h = Harness::new(4);
        let mut epochs = [0; 4];
        let mut asked: Vec<(usize, Token)> = Vec::new();
        for _ in 0..150 {
            let member = rng.random_range(0..epochs.len());
            match rng.random_range(0..10) {
                0..4 => {
                    let epoch = epochs[member];
                    let topics = (epoch == 0).then_some(&["t"][..]);
                    let request = beat(&format!("m{member}"), epoch, topics);
                    asked.push((member, h.ask(Request::ShareHeartbeat(Caller::default(), request))));
                }
                4 if epochs[member] > 0 => {
                    let request = beat(&format!("m{member}"), -1, None);
                    asked.push((member, h.ask(Request::ShareHeartbeat(Caller::default(), request))));
                }
                5 => h.later(1_100),
                6 => {
                    let begun = (0..4).map(|partition| (TOPIC, partition)).collect();
                    h.ask(Request::ShareInitialized("g".into(), begun, rng.random_bool(0.8)));
                }
                _ if h.pending.is_empty() => {}
                7 => h.settle_one(Err(ErrorCode::NotEnoughReplicas)),
                _ => h.settle_one(Ok(())),
            }
            asked.retain(|(member, token)| {
                let Some(answer) = h.answers.get(token) else { return true };
                match heard(answer) {
                    (0, epoch) => epochs[*member] = epoch.max(0),
                    (15, _) => {}
                    _ => epochs[*member] = 0,
                }
                false
            });
        }
        h.settle(Ok(()));
        assert_eq!(h.answers.len() as u64, h.token, "seed {seed}: everybody is answered");
        let again = h.reloaded();
        assert_eq!(again.shares.keys().collect::<Vec<_>>(), h.groups.shares.keys().collect::<Vec<_>>(), "seed {seed}");
        for (id, share) in &h.groups.shares {
            assert_eq!((share.in_flight, &share.tail), (0, &share.committed), "seed {seed}");
            assert_eq!(share.committed, again.shares[id].committed, "seed {seed}");
        }
    }
}

/// The error of a heartbeat whose records, if any, are committed.
fn error_of(h: &mut Harness, request: ShareGroupHeartbeatRequest) -> ErrorCode {
    h.token += 1;
    h.step(|groups, step| groups.handle(Request::ShareHeartbeat(Caller::default(), request), step));
    h.settle(Ok(()));
    let Some(Answer::ShareHeartbeat((response, _))) = h.answers.remove(&Token(h.token)) else { panic!("no answer") };
    ErrorCode::from_wire(response.error_code)
}

#[test]
fn share_groups_stay_within_the_budget_and_the_limits() {
    use corelog_base::state_budget::{StateBudget, StateKind};
    let (mut h, budget) = (Harness::new(500), StateBudget::new(1 << 30));
    h.groups.set_budget(&budget);
    let long = ShareGroupHeartbeatRequest { group_id: "g".repeat(32_000).into(), ..beat("a", 0, Some(&["t"])) };
    assert_eq!((error_of(&mut h, long), h.groups.len()), (ErrorCode::GroupMaxSizeReached, 0));
    assert_eq!(error_of(&mut h, beat("a", 0, Some(&["t"; 100_001]))), ErrorCode::InvalidRequest);
    assert_eq!(error_of(&mut h, beat("a", 0, Some(&["t"]))), ErrorCode::None);
    let _full = budget.of(StateKind::Groups).charge(1 << 30);
    assert_eq!(error_of(&mut h, beat("b", 0, Some(&["t"]))), ErrorCode::CoordinatorNotAvailable);
    assert_eq!(error_of(&mut h, beat("a", 0, Some(&["t"]))), ErrorCode::None);
    h.grow_topic(1_000);
    let epoch = h.groups.shares["g"].tail.members["a"].epoch;
    assert_eq!(error_of(&mut h, beat("a", epoch, None)), ErrorCode::None);
    assert_eq!(h.groups.shares["g"].tail.partitions(), 500, "the new partitions wait for memory");
}

#[test]
fn an_added_partition_starts_at_0_and_a_new_topic_where_the_group_says() {
    let mut h = Harness::new(1);
    let starts = |h: &mut Harness| h.beat(beat("a", 0, Some(&["t"]))).1.expect("partitions to initialize").partitions;
    assert_eq!(starts(&mut h), [(TOPIC, 0, -1)]);
    h.later(31_000);
    assert_eq!(starts(&mut h), [(TOPIC, 0, -1)], "a retry");
    h.answer(Request::ShareInitialized("g".into(), vec![(TOPIC, 0)], true));
    h.grow_topic(2);
    assert_eq!(starts(&mut h), [(TOPIC, 1, 0)]);
}

/// A group in which every member has reached the target, and no new target is due yet.
fn stable_group(members: usize) -> Harness {
    let mut h = Harness::new(4);
    h.join("m0");
    for round in 0..3 {
        h.later(if round == 1 { 1_500 } else { 0 });
        for member in 0..members {
            assert_eq!(error_of(&mut h, beat(&format!("m{member}"), 0, Some(&["t"]))), ErrorCode::None);
        }
    }
    h
}

fn work_of(h: &mut Harness, request: ShareGroupHeartbeatRequest) -> usize {
    WORK.set(0);
    assert_eq!(error_of(h, request), ErrorCode::None);
    WORK.get()
}

fn idle_beat(h: &mut Harness) -> usize {
    let epoch = h.groups.shares["g"].tail.members["m0"].epoch;
    work_of(h, beat("m0", epoch, None))
}

#[test]
fn heartbeats_joins_and_leaves_cost_the_same_in_a_group_of_ten_times_the_size() {
    let [small, large] = [10, 100].map(|members| {
        let mut h = stable_group(members);
        assert_eq!(h.groups.shares["g"].tail.totals.subscribers["t"], members);
        assert_eq!(error_of(&mut h, beat("unknown", 1, None)), ErrorCode::UnknownMemberId);
        assert_eq!(idle_beat(&mut h), 0);
        let before = h.groups.shares["g"].tail.deep_copy();
        let work = [beat("new", 0, Some(&["t", "u"])), beat("new", -1, None)].map(|it| work_of(&mut h, it));
        let after = &h.groups.shares["g"].tail;
        assert_eq!((&after.totals, after.hash), (&before.totals, before.hash));
        work
    });
    assert_eq!(small, large);
}

#[test]
fn refused_growth_is_not_computed_again_with_every_heartbeat() {
    use corelog_base::state_budget::{StateBudget, StateKind};
    let (mut h, budget) = (Harness::new(4), StateBudget::new(1 << 30));
    h.groups.set_budget(&budget);
    h.join("m0");
    let full = budget.of(StateKind::Groups).charge(1 << 30);
    h.grow_topic(100);
    assert!(idle_beat(&mut h) > 0);
    assert_eq!(idle_beat(&mut h), 0);
    assert_eq!(h.groups.shares["g"].tail, h.groups.shares["g"].committed);
    drop(full);
    h.later(1_000);
    idle_beat(&mut h);
    assert_eq!(h.groups.shares["g"].tail.partitions(), 100);
}

#[test]
fn members_time_out_one_per_step_and_again_if_their_removal_fails() {
    let mut h = stable_group(50);
    for outcome in [Err(ErrorCode::NotEnoughReplicas), Ok(())] {
        h.later(60_000);
        WORK.set(0);
        for left in (0..50).rev() {
            h.step(|groups, step| groups.on_timer(step));
            assert_eq!(h.groups.shares["g"].tail.members.len(), left);
        }
        h.settle(outcome);
        assert!(WORK.get() <= 10 * 50, "{}", WORK.get());
    }
}

#[test]
fn identical_subscriptions_are_counted_and_stored_once() {
    let mut h = Harness::new(1);
    let names: Vec<String> = (0..2_000).map(|n| format!("t{n}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    for member in 0..130 {
        assert_eq!(error_of(&mut h, beat(&format!("m{member}"), 0, Some(&names[..]))), ErrorCode::None);
    }
    let state = &h.groups.shares["g"].tail;
    assert_eq!(state.totals.topic_names, 2_000);
    assert!(std::ptr::eq(&*state.members["m0"].topics, &*state.members["m129"].topics));
}
