//! Committed offsets expire after `offsets.retention.minutes`, seven days, unless a member subscribes to their topic.

use super::{Drill, HOUR, choose_stop};
use crate::coverage::count;
use crate::random::pause;
use crate::scenario::step;
use crate::workload::offsets::{PARTITION, commit_offset, fetch_offset};
use crate::workload::{self, Client, Coordinator, PARTITIONS, TOPIC};
use corelog::protocol::messages::ConsumerGroupHeartbeatRequest;
use corelog::ring::sim;

const GROUPS: [&str; 3] = ["abandoned", "renewed", "subscribed"];

pub(super) async fn run(drill: &Drill) {
    step("expiring offsets", expire(drill, &mut drill.client())).await;
    count("offsets expired");
}

async fn expire(drill: &Drill, client: &mut Client) {
    workload::create(&drill.cluster, TOPIC, PARTITIONS, &[]).await;
    for group in GROUPS {
        client.retry(async |client| commit_offset(client, group, 0).await).await.expect("a commit");
    }
    let join = ConsumerGroupHeartbeatRequest {
        group_id: GROUPS[2].into(),
        member_id: "member".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec![TOPIC.into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    client.retry(async |client| client.send_to_coordinator(Coordinator::Group, &join).await).await.expect("a member");
    check_after(drill, client, 7 * 24 - 1, [true, true, true]).await;
    client.retry(async |client| commit_offset(client, GROUPS[1], 0).await).await.expect("a commit");
    check_after(drill, client, 2, [false, true, true]).await;
    check_after(drill, client, 7 * 24, [false, false, true]).await;
}

async fn check_after(drill: &Drill, client: &mut Client, hours: u32, are_kept: [bool; 3]) {
    sim::advance_wall_clock(hours * HOUR);
    // A running coordinator ignores steps of the clock. The next one takes the ages from the log.
    let coordinator = drill.cluster.metadata().partition("__consumer_offsets", 0).map(|state| state.leader);
    drill.restart(coordinator.map_or(&drill.cluster.nodes[0], |id| drill.cluster.node(id)), choose_stop()).await;
    pause(700..1000).await;
    for (group, is_kept) in GROUPS.into_iter().zip(are_kept) {
        let fetch = async |client: &mut Client| fetch_offset(client, group, PARTITION).await;
        while client.retry(fetch).await.expect("an answer").is_some() != is_kept {
            assert!(!is_kept, "the offset of the group {group} expired too early");
            pause(200..400).await;
        }
    }
}
