//! An unclean election whose old leader alone has acknowledged records. Its stray log stays exactly as long as it is needed.

use super::retention::delete_records;
use super::{Drill, NAME, choose_stop, ensure};
use crate::coverage::count;
use crate::model::State;
use crate::preservation;
use crate::random::{one_in, pause, pick};
use crate::scenario::{eventually, step};
use crate::workload::operator::{self, Election};

pub(super) async fn unclean(drill: &Drill) {
    let cluster = &drill.cluster;
    drill.create(one_in(3)).await;
    drill.write_plain(8).await;
    drill.verify().await;
    let mut others = drill.replicas();
    let (old_leader, shared_end) = (others.remove(0), drill.model().end_offset());
    for node in &others {
        drill.stop(node, None).await;
    }
    drill.write_plain(pick(&[1, 3, 12])).await;
    let lost_end = drill.model().end_offset();
    pause(0..pick(&[1, 1500])).await;
    drill.stop(old_leader, choose_stop()).await;
    drill.model().set_state(shared_end..lost_end, State::Truncated);
    for node in &others {
        drill.start(node).await;
    }
    let elect = async {
        while !others.iter().any(|node| drill.leads(node)) {
            if !cluster.features.unclean_elections {
                operator::elect_all(cluster, Election::Unclean).await;
            }
            pause(200..400).await;
        }
    };
    step("an unclean election", elect).await;
    drill.write_plain(pick(&[0, 2, 20])).await;
    // A later clean election must not hide the unclean one.
    drill.make_leader(pick(&others)).await;
    let is_reassigned = one_in(4);
    if is_reassigned {
        operator::assign(cluster, &[others[0].id, others[1].id]).await;
    }
    drill.start(old_leader).await;
    drill.wait_until_in_sync().await;
    // Stray logs are compared meanwhile.
    pause(3000..4000).await;
    drill.rebuild_if_warned(old_leader).await;
    drill.verify().await;
    count("acknowledged records kept after an unclean election");
    if is_reassigned || drill.is_compacted() {
        return pause(2000..3000).await;
    }
    while drill.model().end_offset() < lost_end {
        drill.write_plain(6).await;
    }
    delete_records(drill, lost_end - 1).await;
    if one_in(2) {
        drill.restart(old_leader, None).await;
    }
    pause(3000..6000).await;
    preservation::check(cluster);
    delete_records(drill, lost_end).await;
    let why = || format!("{NAME}: broker {} keeps a stray log of deleted records", old_leader.id);
    eventually(|| ensure(!preservation::has_stray_files(old_leader, false), why)).await;
    count("stray logs deleted with their records");
}
