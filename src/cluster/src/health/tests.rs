use super::Problem::*;
use super::*;
use crate::peer::Node;
use corelog_base::{ErrorCode, Uuid};
use corelog_metadata::MetadataImage;
use corelog_protocol::messages::DescribeQuorumResponse;
use corelog_protocol::messages::describe_quorum_response::{PartitionData, ReplicaState, TopicData};

const GRACE: Duration = Duration::from_secs(18);
const LEADERS_CLOCK: i64 = 1_000_000;
const NEVER: i64 = -1;

/// Node id, disk (0 for a static voter), and milliseconds since the last fetch.
type Replica = (i32, u8, i64);

/// Node 1 leads.
fn response(voters: &[Replica], observers: &[Replica]) -> DescribeQuorumResponse {
    let state = |&(replica_id, disk, age): &Replica| ReplicaState {
        replica_id,
        replica_directory_id: Uuid([disk; 16]),
        log_end_offset: if age == NEVER { -1 } else { 100 },
        last_fetch_timestamp: if age == NEVER { -1 } else { LEADERS_CLOCK - age },
        ..Default::default()
    };
    let partitions = vec![PartitionData {
        leader_id: 1,
        current_voters: voters.iter().map(state).collect(),
        observers: observers.iter().map(state).collect(),
        ..Default::default()
    }];
    DescribeQuorumResponse { topics: vec![TopicData { partitions, ..Default::default() }], ..Default::default() }
}

fn quorum(voters: &[Replica], observers: &[Replica]) -> QuorumView {
    QuorumView::of(&response(voters, observers), "CONTROLLER", GRACE).unwrap()
}

fn brokers(count: usize) -> Layout {
    Layout::new(count, (1..).map(BrokerId).take(count))
}

fn observations(layout: &Layout) -> Observations<'_> {
    let (cluster_id, bootstrap_server) = ("ours", "b:9092");
    Observations { cluster_id, quorum: None, non_voters: &[], answers: &[], layout, factors: None, bootstrap_server }
}

fn of_quorum(quorum: &QuorumView, broker_count: usize) -> Vec<Warning> {
    warnings(&Observations { quorum: Some(quorum), ..observations(&brokers(broker_count)) })
}

fn problems(warnings: &[Warning]) -> Vec<Problem> {
    warnings.iter().map(|warning| warning.problem).collect()
}

fn node(id: i32) -> Node {
    Node { id: BrokerId(id), host: "c".into(), port: 9093 }
}

fn partitions(count: usize, preferred: i32, leader: i32) -> impl Iterator<Item = PartitionLayout> {
    let (preferred, leader) = (BrokerId(preferred), BrokerId(leader));
    std::iter::repeat_n(PartitionLayout { replica_count: 3, preferred, preferred_is_in_sync: true, leader }, count)
}

/// Brokers 1, 2, ... lead so many partitions, as the preferred replica.
fn leading(mut layout: Layout, counts: &[usize]) -> Layout {
    (1..).zip(counts).for_each(|(id, count)| layout.add_topic("t", partitions(*count, id, id)));
    layout
}

#[test]
fn a_voter_is_missed_only_after_the_time_of_a_restart() {
    let with_third = |age| quorum(&[(1, 1, 0), (2, 2, 400), (3, 3, age)], &[]);
    assert_eq!(of_quorum(&with_third(18_000), 3), []);
    let found = of_quorum(&with_third(18_001), 3);
    assert_eq!(problems(&found), [VoterNotFetching]);
    assert!(found[0].message.starts_with("Voter 3 has not fetched the metadata log for 18 s. 2 of 3"), "{found:?}");
    assert_eq!(problems(&of_quorum(&with_third(NEVER), 3)), [VoterNotFetching]);
    assert_eq!(of_quorum(&QuorumView { is_new_epoch: true, ..with_third(NEVER) }, 3), []);
}

#[test]
fn a_replaced_disk_is_named_with_the_directory_id_to_remove() {
    for age in [NEVER, 3000, 60_000] {
        let view = quorum(&[(1, 1, 0), (2, 2, 0), (3, 3, age)], &[(3, 9, 100)]);
        let found = of_quorum(&view, 3);
        assert_eq!(problems(&found), [VoterDiskReplaced]);
        assert!(found[0].advice.contains(&format!("--controller-id 3 --controller-directory-id {}`", Uuid([3; 16]))));
        assert_eq!(view.non_voters([node(3)].into_iter()), []);
    }
    // The leader lists the removed disk as an observer for five minutes.
    assert_eq!(of_quorum(&quorum(&[(1, 1, 0), (2, 2, 0), (3, 9, 400)], &[(3, 3, 5000)]), 3), []);
}

#[test]
fn only_registered_controllers_that_fetch_may_be_missing_from_the_voters() {
    let view = quorum(&[(1, 1, 0)], &[(2, 2, 0), (3, 3, 60_000), (7, 7, 0)]);
    assert_eq!(view.non_voters([1, 2, 3, 4].map(node).into_iter()), [node(2)]);
    let layout = brokers(1);
    let found = warnings(&Observations { quorum: Some(&view), non_voters: &[BrokerId(2)], ..observations(&layout) });
    assert_eq!(problems(&found), [ControllerNotVoter]);
}

#[test]
fn several_brokers_need_three_voters() {
    let voters = [(1, 0, 0), (2, 0, 0), (3, 0, 0)];
    for (voter_count, broker_count, is_too_few) in [(1, 1, false), (1, 2, true), (2, 9, true), (3, 9, false)] {
        let found = of_quorum(&quorum(&voters[..voter_count], &[]), broker_count);
        assert_eq!(problems(&found), Vec::from_iter(is_too_few.then_some(TooFewVoters)));
        assert!(found.iter().all(|warning| warning.advice.contains("kraft.version 1")), "the voters are static");
    }
}

#[test]
fn errors_and_extreme_numbers_in_a_response_are_survived() {
    let view = |response: &DescribeQuorumResponse| QuorumView::of(response, "", GRACE);
    assert!(view(&DescribeQuorumResponse::default()).is_err());
    assert!(view(&response(&[(2, 2, 0)], &[])).is_err(), "the leader is not listed");
    let mut extreme = response(&[(1, 1, 0), (2, 2, 0)], &[(2, 9, 0)]);
    for (leader, other) in [(i64::MIN, i64::MAX), (i64::MAX, 0)] {
        for (voter, value) in extreme.topics[0].partitions[0].current_voters.iter_mut().zip([leader, other]) {
            (voter.last_fetch_timestamp, voter.log_end_offset) = (value, value);
        }
        assert!(view(&extreme).unwrap().voters[1].lag >= Some(0));
    }
    extreme.error_code = ErrorCode::ClusterAuthorizationFailed.code();
    assert_eq!(view(&extreme).err(), Some(ErrorCode::ClusterAuthorizationFailed));
}

#[test]
fn another_cluster_has_another_id_or_a_leader_that_is_no_voter_here() {
    let (view, layout) = (quorum(&[(1, 1, 0), (2, 2, 0)], &[]), brokers(1));
    let long = "x".repeat(30_000);
    for (cluster_id, leader, quorum, is_other) in [
        ("ours", Some(2), Some(&view), false),
        ("ours", None, Some(&view), false),
        ("ours", Some(3), None, false),
        ("ours", Some(3), Some(&view), true),
        ("theirs", Some(1), Some(&view), true),
        (&long, None, None, true),
    ] {
        let active_controller = leader.map(BrokerId);
        let answers = [ControllerAnswer { address: node(-1), cluster_id: cluster_id.into(), active_controller }];
        let found = warnings(&Observations { quorum, answers: &answers, ..observations(&layout) });
        assert_eq!(problems(&found), Vec::from_iter(is_other.then_some(OtherCluster)), "{leader:?}");
        assert!(found.iter().all(|warning| warning.message.contains("c:9093") && warning.message.len() < 200));
    }
}

#[test]
fn internal_topics_need_a_replica_on_each_usable_broker_up_to_three() {
    for (usable, replica_count, is_too_few) in [(1, 1, false), (2, 1, true), (2, 2, false), (3, 2, true), (9, 3, false)]
    {
        let mut layout = brokers(usable);
        let thin = || partitions(1, 1, 1).map(|it| PartitionLayout { replica_count, ..it });
        layout.add_topic("of-a-user", thin());
        assert_eq!(warnings(&observations(&layout)), []);
        let factors = Some(InternalTopicFactors([replica_count, 3, 3]));
        let before = warnings(&Observations { factors, ..observations(&layout) });
        layout.add_topic("__consumer_offsets", thin().chain(partitions(1, 2, 2)));
        let after = warnings(&Observations { factors, ..observations(&layout) });
        for (found, advice) in [(before, "offsets.topic.replication.factor="), (after, "--replication-factor ")] {
            assert_eq!(problems(&found), Vec::from_iter(is_too_few.then_some(InternalTopicReplicas)));
            assert!(found.iter().all(|warning| warning.advice.contains(&format!("{advice}{usable}"))), "{found:?}");
        }
    }
}

#[test]
fn a_starting_broker_expects_the_nodes_that_its_properties_name() {
    let warns = |roles, servers, factor| {
        let listeners = if roles == "broker" { "PLAINTEXT://a:9092" } else { "PLAINTEXT://a:9092,CONTROLLER://a:9093" };
        let config = Config::from_overrides(&[
            ("process.roles", roles),
            ("node.id", "1"),
            ("listeners", listeners),
            ("corelog.standalone", "false"),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.bootstrap.servers", servers),
            ("offsets.topic.replication.factor", factor),
        ]);
        InternalTopicFactors::warning_at_start(&config.unwrap(), &MetadataImage::default()).is_some()
    };
    assert!(warns("broker,controller", "a:9093,b:9093,c:9093", "2"));
    assert!(!warns("broker,controller", "a:9093,b:9093,c:9093", "3"));
    assert!(!warns("broker,controller", "a:9093", "1"));
    assert!(!warns("broker,controller", "a:9093,a:9093", "1"));
    assert!(warns("broker", "c:9093", "1"));
    assert!(!warns("broker", "c:9093", "2"));
}

#[test]
fn preferred_leaders_are_uneven_beyond_what_chance_explains() {
    for (counts, is_uneven) in [
        (&[5000][..], false),
        (&[3, 0, 0], false),
        (&[6, 0, 0], false),
        (&[9, 0, 0], true),
        (&[51, 0, 0], true),
        (&[16, 7, 7], false),
        (&[100, 100, 100, 0], true),
        (&[1300, 900, 800], false),
        (&[1400, 800, 800], true),
        (&[4, 0, 0, 0, 0, 0, 0, 0, 0, 0], false),
    ] {
        let found = warnings(&observations(&leading(brokers(counts.len()), counts)));
        assert_eq!(problems(&found), Vec::from_iter(is_uneven.then_some(PreferredLeadersUneven)), "{counts:?}");
    }
}

#[test]
fn a_fenced_or_cordoned_broker_is_owed_no_leaders() {
    let mut layout = leading(Layout::new(3, [1, 2].map(BrokerId)), &[50, 50, 0]);
    assert_eq!(warnings(&observations(&layout)), []);
    layout.add_topic("t", partitions(50, 3, 1));
    assert_eq!(warnings(&observations(&layout)), []);
}

#[test]
fn displaced_leaders_count_where_an_election_would_move_them() {
    let found = |even: &[usize], count, leader, preferred_is_in_sync| {
        let mut layout = leading(brokers(even.len()), even);
        layout.add_topic("t", partitions(count, 1, leader).map(|it| PartitionLayout { preferred_is_in_sync, ..it }));
        problems(&warnings(&observations(&layout)))
    };
    assert_eq!(found(&[0, 5, 5], 5, 2, true), [LeadersNotPreferred]);
    assert_eq!(found(&[0, 5, 5], 4, 2, true), []);
    assert_eq!(found(&[0, 5, 5], 5, 2, false), [], "it is still catching up");
    assert_eq!(found(&[0, 5, 5], 5, -1, true), [], "they are offline");
    assert_eq!(found(&[90; 40], 10, 2, true), []);
    assert_eq!(found(&[90; 40], 11, 2, true), [LeadersNotPreferred]);
}

#[test]
fn the_controller_gets_its_turn_to_elect_preferred_leaders() {
    let grace = |on| election_grace(&Config::from_overrides(&[("auto.leader.rebalance.enable", on)]).unwrap());
    assert_eq!((grace("false"), grace("true")), (GRACE, GRACE + Duration::from_secs(300)));
}

#[test]
fn the_advice_has_no_host_name_that_a_shell_would_interpret() {
    let shown = ["b-1.example", "::1", "b;reboot", "`b`", ""].map(|host| bootstrap_server(Some((host, 9092))));
    assert_eq!(shown, ["b-1.example:9092", "[::1]:9092", "HOST:PORT", "HOST:PORT", "HOST:PORT"]);
}

#[test]
fn a_change_restarts_the_time() {
    let mut unchanged = Unchanged::default();
    let ages = [('a', 5), ('a', 8), ('b', 9), ('a', 10), ('a', 11)]
        .map(|(value, ms)| unchanged.observe(value, Instant::default().plus_ms(ms)).as_millis());
    assert_eq!(ages, [0, 3, 0, 0, 1]);
}
