"""An only voter gets two more in `controller.quorum.voters`, as when a pool grows under Strimzi (docs/recover/RESTORING_A_VOTER.md)."""

import shutil

import pytest

from harness.cluster import CORELOG, JAVA, wait_for
from harness.observe import get

pytestmark = pytest.mark.corelog


def metadata(node):
    return b"".join(path.read_bytes() for path in sorted((node.data / "__cluster_metadata-0").glob("*.log")))


def start_only_voter(make_cluster, kind=CORELOG, **properties):
    cluster = make_cluster(kind, controllers=0, controller_quorum_election_timeout_ms=400)
    cluster[1].combine().configure(**properties)
    cluster.start()
    for number in range(10):
        cluster.create_topic(f"kept-{number}", [[1]])
    assert cluster.produce("kept-9", [b"before"]) == 0
    return cluster


def check_serves_with_three_voters(cluster):
    cluster.start().wait_for_voters([1, 2, 3])
    cluster.reassign("kept-9", [1, 2, 3])
    cluster[1].stop()
    cluster.create_topic("new", [[2, 3]])
    assert cluster.high_watermark("kept-9") == 1


@pytest.mark.parametrize("kind", [CORELOG, JAVA])
def test_added_voters_wait_for_what_the_only_one_has_committed_alone(make_cluster, kind):
    cluster = start_only_voter(make_cluster, kind, corelog_standalone="false")
    added = [cluster.add_broker().combine() for _ in range(2)]
    for node in added:
        node.start()
    wait_for(lambda: all("among its voters" in node.read_log() for node in added), "the added voters are not listed")
    for node in added:
        node.kill()
    cluster.create_topic("last", [[1]])
    cluster[1].kill()
    for node in added:
        node.start(wait=False)
    wait_for(lambda: all("waiting for the other voters" in node.read_log() for node in added), "they elect nobody")
    cluster.start()
    assert cluster.produce("last", [b"kept"]) == 0
    check_serves_with_three_voters(cluster)


@pytest.mark.parametrize("case", ["standalone", "copied files", "snapshot"])
def test_the_only_voter_keeps_its_log_if_the_added_ones_begin_another(make_cluster, case):
    cluster = start_only_voter(make_cluster, corelog_standalone="false" if case == "copied files" else None)
    first = cluster[1]
    first.stop()
    before = metadata(first)
    if case == "copied files":
        shutil.copytree(first.data.rename(first.directory / "original"), first.data)
    added = [cluster.add_broker().combine() for _ in range(2)]
    if case == "snapshot":
        for node in added:
            node.configure(metadata_log_max_record_bytes_between_snapshots=500, metadata_max_retention_bytes=1)
    # Twice, so that their first epoch has the number of the only voter's, and ends earlier.
    for _ in range(2):
        for node in cluster.live_brokers():
            node.stop()
        for node in added:
            node.start(wait=False)
        cluster.wait_for_brokers([2, 3])
    for number in range(100 if case == "snapshot" else 0):
        cluster.create_topic(f"other-{number}", [[2]])

    refusal = "no voter and no topic in common" if case == "snapshot" else "committed up to offset"
    for _ in range(2):
        seen = first.read_log().count(refusal)
        first.start(wait=False)
        wait_for(lambda: first.read_log().count(refusal) > seen, "the other log is refused")
        assert get(first, "/health")[0] == 503
        first.kill()
        assert metadata(first).startswith(before)

    for node in added:
        node.kill()
        shutil.rmtree(node.data)
    first.start(wait=False)
    added[0].start(wait=False)
    wait_for(lambda: "waiting for the other voters" in added[0].read_log().rpartition("because it is empty")[2], "the first added voter waits")
    check_serves_with_three_voters(cluster)
