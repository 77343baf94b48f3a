use super::*;
use corelog_config::Config;
use corelog_protocol::messages::{fetch_response, fetch_snapshot_response};

fn observer() -> Observer {
    let properties =
        [("process.roles", "broker"), ("node.id", "1"), ("controller.quorum.bootstrap.servers", "a:1,b:1")];
    let member = Config::from_overrides(&properties).unwrap().member.unwrap();
    let config = ObserverConfig { node_id: BrokerId(1), cluster_id: "c".into(), directory_id: Uuid([9; 16]), member };
    Observer::new(config, LeaderEpoch(0))
}

fn response(error: ErrorCode, leader_id: i32, leader_epoch: i32) -> FetchResponse {
    let current_leader = fetch_response::LeaderIdAndEpoch { leader_id, leader_epoch };
    let partition = fetch_response::PartitionData { error_code: error.code(), current_leader, ..Default::default() };
    let host = format!("node{leader_id}").into();
    FetchResponse {
        responses: vec![fetch_response::FetchableTopicResponse { partitions: vec![partition], ..Default::default() }],
        node_endpoints: vec![fetch_response::NodeEndpoint { node_id: leader_id, host, port: 1, rack: None }],
        ..Default::default()
    }
}

#[test]
fn a_named_leader_counts_once_it_answers_and_stale_names_are_not_followed() {
    let mut observer = observer();
    assert_eq!(observer.fetched(&response(ErrorCode::FencedLeaderEpoch, 7, 3)), Action::Continue);
    assert_eq!((&*observer.target().host, observer.leader(), observer.epoch()), ("node7", None, LeaderEpoch(3)));
    assert!(matches!(observer.fetched(&response(ErrorCode::NotLeaderOrFollower, 8, 3)), Action::Retry(_)));
    observer.try_next([]);
    assert!(matches!(observer.fetched(&response(ErrorCode::UnknownLeaderEpoch, 8, 2)), Action::Retry(_)));
    assert!(matches!(observer.fetched(&response(ErrorCode::None, 7, 3)), Action::Append { .. }));
    assert_eq!(observer.leader().map(|node| (node.id.0, &*node.host)), Some((7, "b")));
}

#[test]
fn the_leader_is_tried_once_more_after_a_broken_connection() {
    let mut observer = observer();
    assert!(!observer.reconnect());
    for _ in 0..2 {
        observer.fetched(&response(ErrorCode::None, 7, 3));
        assert!(observer.reconnect());
        assert_eq!((&*observer.target().host, observer.leader()), ("a", None));
        assert!(!observer.reconnect());
    }
}

#[test]
fn the_search_goes_round_the_configured_controllers_and_the_logs_voters() {
    let mut observer = observer();
    for host in ["b", "voter", "a", "b"] {
        observer.try_next([Node { id: BrokerId(7), host: "voter".into(), port: 1 }]);
        assert_eq!(&*observer.target().host, host);
    }
}

#[test]
fn the_search_skips_the_controller_that_has_just_failed() {
    let mut observer = observer();
    observer.target = observer.configured().last().unwrap();
    observer.try_next([observer.target.clone()]);
    assert_eq!(&*observer.target().host, "a");
}

#[test]
fn a_snapshot_is_joined_from_pieces_that_fit_and_is_bounded() {
    let piece = |position, size, bytes: &'static [u8]| {
        let unaligned_records = Bytes::from_static(bytes).into();
        let partition =
            fetch_snapshot_response::PartitionSnapshot { position, size, unaligned_records, ..Default::default() };
        let topic = fetch_snapshot_response::TopicSnapshot { partitions: vec![partition], ..Default::default() };
        FetchSnapshotResponse { topics: vec![topic], ..Default::default() }
    };
    let second = |last: FetchSnapshotResponse| {
        let (mut observer, mut offer) = (observer(), response(ErrorCode::None, 7, 3));
        offer.responses[0].partitions[0].snapshot_id = fetch_response::SnapshotId { end_offset: 9, epoch: 2 };
        observer.fetched(&offer);
        assert_eq!(observer.snapshot_fetched(&piece(0, 4, b"ab")), Action::Continue);
        assert_eq!(observer.fetch_snapshot().unwrap().topics[0].partitions[0].position, 2);
        let action = observer.snapshot_fetched(&last);
        assert!(observer.fetch_snapshot().is_none());
        action
    };
    let id = SnapshotId { end_offset: Offset(9), epoch: LeaderEpoch(2) };
    assert_eq!(second(piece(2, 4, b"cd")), Action::Install(id, b"abcd".to_vec()));
    for wrong in [piece(1, 4, b"cd"), piece(2, 4, b""), piece(2, 4, b"cde"), piece(2, SNAPSHOT_BYTES_MAX + 1, b"c")] {
        assert!(matches!(second(wrong), Action::Retry(_)));
    }
}
