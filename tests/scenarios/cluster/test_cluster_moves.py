"""A partition that is being moved is as available and as safe as before."""

import pytest

from harness.cluster import CORELOG, wait_for

pytestmark = pytest.mark.corelog
VALUES = [b"%d " % n + bytes(500_000) for n in range(12)]


def test_an_only_replica_takes_writes_and_survives_a_restart_while_it_moves(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG]).start()
    cluster.throttle_followers(1000)
    cluster.create_topic("t", [[1]], min_insync_replicas=2, unclean_leader_election_enable="true", follower_replication_throttled_replicas="*")
    assert not any(cluster.produce("t", [value]) for value in VALUES[:-1])
    cluster.reassign("t", [2], wait=False)
    wait_for(lambda: cluster[2].batches("t"), "the copy has begun")
    assert cluster.produce("t", VALUES[-1:]) == 0
    cluster[1].stop()
    cluster.wait_for_state("t", lambda state: state.leader != 1, "the old replica is away")
    cluster[1].start()
    assert cluster.high_watermark("t") == len(VALUES)
    cluster.throttle_followers(1 << 30)
    cluster.wait_for_state("t", lambda state: state.replicas == [2], "the move ends")
    assert len(cluster[2].batches("t")) == len(VALUES)
