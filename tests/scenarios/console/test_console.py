"""The web console in headless Chromium. Everything is operated by keyboard."""

import pytest

from harness.console import THEN, Console, ask, commit, create_topics, produce
from harness.observe import ADMIN, eventually
from harness.process import Running, free_port
from harness.sasl import PLAIN_USERS, add_listener
from harness.tiered import QUICK, Standalone, Topic

pytestmark = [pytest.mark.corelog, pytest.mark.timeout(300)]
MARKUP = "<img src=x> & \"q\" #?/%+ü"
LARGE = bytes(range(256)) * 8192
#: not a double
FAR = 2**62 + 1


@pytest.fixture(scope="module")
def node(_module_brokers):
    node = _module_brokers(corelog_console_allow_changes="true", offsets_topic_num_partitions=2, group_initial_rebalance_delay_ms=0, **ADMIN)
    create_topics(node.start(), "orders", "odd", "far", *[f"bulk-{n}" for n in range(60)])
    node.stop()
    for file in (node.data / "far-0").glob("0*"):
        file.unlink()
    (node.data / "far-0" / f"{FAR:020}.log").touch()
    node.start()
    for codec in range(5):
        values = [b'{"order":%d,"id":9007199254740993}' % n for n in range(codec * 24, codec * 24 + 24)]
        produce(node, "orders", values, codec=codec, time=THEN + codec * 24_000)
    produce(node, "odd", [MARKUP.encode(), None, b"", LARGE, "a\u202eb".encode()], MARKUP.encode(), [(MARKUP, MARKUP.encode())], codec=4)
    produce(node, "far", [b"near", b"distant"])
    commit([node], MARKUP, orders=100, far=FAR)
    return node


@pytest.fixture(scope="module")
def console(node):
    return Console(node)


def test_the_first_page_is_small_and_cannot_parse_text_as_html(page, console):
    page.open(f"http://127.0.0.1:{console.port}/").sees("Healthy", "1 of 1", "Log directories", "of 100 ms or more")
    assert 0 < page.evaluate("performance.getEntries().reduce((sum, it) => sum + (it.transferSize ?? 0), 0)") < 300_000
    assert page.evaluate("try { document.body.innerHTML = 'x' } catch (error) { error.name }") == "TypeError"
    page.errors.clear()


def test_the_overview_shows_the_lag_and_the_error_of_tiered_storage(page, make_broker, tmp_path):
    broker = make_broker(**QUICK, **ADMIN, corelog_remote_url=tmp_path.as_uri()).start()
    tmp_path.rmdir()
    Topic(Standalone(broker), "events").write(15)
    page.open(f"http://127.0.0.1:{Console(broker).port}/").sees("Degraded", "Tiered storage fails: cannot upload a segment of events-0")
    page.sees("Waiting for upload")
    page.open("about:blank")


def test_topics_are_paged_sorted_filtered_and_show_rates(page, console, node):
    page.open(console.url("topics")).sees("1–50 of 63").activate("Size").sees("orders", within="tbody tr:first-child")
    page.press("/").type("bulk-59")
    assert page.texts("tbody a") == ["bulk-59"]
    page.open(page.evaluate("location.href")).sees("bulk-59")
    eventually(lambda: produce(node, "bulk-59", [b"x"]) or page.texts("td")[9] not in ("–", "0"), "a rate", 90)
    page.press("/").type("nothing").sees("No topics match")


def test_records_of_every_codec_by_page_offset_and_time(page, console):
    offsets = lambda: list(map(int, page.texts("summary > :first-child")))
    page.open(console.url("topic", name="orders")).sees("120").activate("Partition 0").sees('"order":119')
    assert offsets() == list(range(119, 69, -1))
    page.activate("Older").sees('"order":20,').press("Enter").sees('"order":0,')
    assert offsets() == list(range(19, -1, -1))
    page.tab_to("Show").press("ArrowDown", "ArrowDown", "Tab").type("30").press("Enter").sees('"order":79')
    assert offsets() == list(range(30, 80))
    page.activate("30").sees('{\n  "order": 30,\n  "id": 9007199254740993\n}')
    page.tab_to("Format").press(*["ArrowDown"] * 3).sees("00000000  7b 22 6f")
    page.open(console.url("records", name="orders", time=THEN + 99_500)).sees("100\n2023-11-15 07:15:00.000")
    assert offsets()[0] == 100
    page.activate("Read").sees('"order":99,')
    assert offsets()[0] == 99, "the form has whole seconds of local time"


def test_markup_binary_and_large_records_stay_text(page, console):
    page.open(console.url("records", name="odd", offset=0, open=1)).sees(f"{MARKUP}: {MARKUP}", "null", "empty", "00 01 02", "a\\u202eb")
    page.activate("3").sees("The first 4.1 kB of 2.1 MB").activate("Show more").sees("The first 65.5 kB")
    assert page.texts("main img") == []
    assert console("record", name="odd", partition=0, offset=3) == LARGE


def test_lag_links_to_the_exact_64_bit_offset(page, console):
    page.open(console.url("groups")).sees(MARKUP, "22", within="tr").activate(MARKUP).sees(str(FAR + 2))
    page.activate(str(FAR)).sees(str(FAR + 1), "distant", within="summary")


def test_members_and_their_partitions(page, console, node):
    consumer = Running(["kcat", "-b", node.address, "-X", f"client.id={MARKUP}", "-G", "live", "orders"], "kcat")
    try:
        eventually(lambda: "orders" in str(console.request("group", name="live")), "an assignment")
        page.open(console.url("group", name="live")).sees("Stable", MARKUP, "orders: 0")
    finally:
        consumer.kill()


@pytest.mark.parametrize("kind, key, version", [("consumer", 68, 1), ("share", 76, 1), ("streams", 88, 0)])
def test_groups_of_the_newer_protocols(page, console, node, kind, key, version):
    topology = {"Subtopologies": [{"SubtopologyId": "0", "SourceTopics": ["orders"]}]}
    join = dict(GroupId=kind, MemberId="member-1", RebalanceTimeoutMs=60000, SubscribedTopicNames=["orders"], TopicPartitions=[],
                Topology=topology, ProcessId="p", ActiveTasks=[], StandbyTasks=[], WarmupTasks=[])
    assert (joined := ask(node, key, version, **join))["ErrorCode"] == 0
    page.open(console.url("group", name=kind)).sees(f"Type\n{kind}", "member-1")

    def assigned():
        joined.update(ask(node, key, version, GroupId=kind, MemberId="member-1", MemberEpoch=joined["MemberEpoch"]))
        return console("group", name=kind)["offsets"]

    assert [(it["topic"], it["offset"], it["lag"]) for it in eventually(assigned, "an assignment")] == [("orders", None, None)]


def test_following_a_partition_shows_new_records(page, console, node):
    page.open(console.url("records", name="bulk-2", partition=0, follow=1)).sees("is empty")
    produce(node, "bulk-2", [b"just now"])
    page.sees("just now")


def test_a_topic_is_created_configured_extended_and_deleted(page, console, node):
    described = lambda: ask(node, 3, 9, Topics=[{"Name": "new"}], AllowAutoTopicCreation=False)["Topics"][0]
    page.open(console.url("topics")).sees("bulk").activate("Create topic").type("orders").press("Enter").sees("already exists")
    page.type("new").press("Enter").sees("Partition 0").activate("Add partitions").type("3").press("Enter").sees("Partition 2")
    assert len(described()["Partitions"]) == 3
    page.open(console.url("topic-config", name="new", q="segment.ms")).sees("7 d")
    page.activate("Edit segment.ms").type("7200000").press("Enter").sees("2 h").press("Enter").activate("Reset").sees("7 d")
    page.activate("Delete topic").type("old").press("Enter").sees("does not match").type("new").press("Enter").sees("Create topic")
    assert described()["ErrorCode"] == 3


def test_no_button_offers_what_is_useless_or_destroys_groups(page, console):
    page.open(console.url("broker-config", q="background.threads")).sees("background.threads", "No effect", within="tr")
    assert page.texts("tbody button") == []
    page.open(console.url("broker-config", q="log.retention.ms")).sees("log.retention.ms", "Edit", within="tr")
    page.open(console.url("topic", name="__consumer_offsets")).sees("Internal", "Partition 0")
    assert not {"Delete topic", "Add partitions"} & set(page.texts("button"))


def test_what_is_empty_missing_or_invalid_is_explained(page, console):
    for url, text in {
        console.url("records", name="bulk-1"): "There are no records",
        console.url("records", name="bulk-1", partition=0): "This partition is empty",
        console.url("records", name="orders", only=7): "has no partition 7",
        console.url("records", name="orders", field="=1"): "Write the JSON field as",
        console.url("schemas"): "No schemas to show",
        console.url("acls"): "has no authorizer",
        console.url("quorum"): "Leader\nNode 1",
        console.url("records", name="orders", time=2 * THEN): "no records from this position",
        console.url("records", name="orders", offset=2**63): '"offset" is not valid',
        console.url("records", name="orders", partition=7): "has no partition 7",
        console.url("topic", name=MARKUP): f"Topic {MARKUP} does not exist",
        console.url("group", name="none"): "Group none does not exist",
        console.url("constructor"): "no such page",
    }.items():
        page.open(url).sees(text)


def test_pages_fit_a_phone_in_the_dark_and_charts_have_values(page, console):
    brightness = lambda: int(page.evaluate("getComputedStyle(document.body).backgroundColor.match(/\\d+/)[0]"))
    eventually(lambda: console("overview")["node"]["history"]["time"], "a sample")
    page.emulate(phone=True, dark=True)
    for view, name, text in [("topics", "", "bulk"), ("records", "odd", "null"), ("group", MARKUP, "orders"), ("broker-config", 1, "advertised"), ("", "", "Traffic")]:
        assert page.open(console.url(view, name=name)).sees(text).evaluate("document.documentElement.scrollWidth") == 375, view
    page.sees("Resident memory", "MB", within="figcaption")
    assert brightness() < 50
    page.activate("Theme")
    assert brightness() > 200


def test_a_link_survives_the_login_and_an_outage_is_shown(page, make_broker):
    broker = make_broker(corelog_admin_listener=f"127.0.0.1:{free_port()}")
    add_listener(broker, "CLIENTS", {"PLAIN": PLAIN_USERS})
    page.open(Console(broker.start()).url("groups")).sees("Log in")
    page.type("alice").press("Tab").type("wrong").press("Enter").sees("Wrong user name")
    page.type("alice-secret").press("Enter").sees("No groups", "User:alice", "read-only")
    broker.stop()
    page.sees("out of date")
