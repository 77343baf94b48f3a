"""Everyday tasks in the console: reading lag, saving records, sending one again, creating topics and registering schemas."""

import base64
import csv
import io
import json
import os
import struct
import uuid

import pytest
from confluent_kafka import Consumer, TopicPartition

from harness.console import THEN, Console, create_topics, produce
from harness.observe import ADMIN, eventually
from harness.paths import CORELOG
from harness.process import run
from harness.registry import REGISTRY, Registry, record

pytestmark = [pytest.mark.corelog, pytest.mark.timeout(300)]
MARKUP = "<img src=x>"


@pytest.fixture(scope="module")
def node(_module_brokers):
    node = _module_brokers(corelog_console_allow_changes="true", offsets_topic_num_partitions=1, group_initial_rebalance_delay_ms=0, **ADMIN, **REGISTRY)
    Registry(node.start()).register("first", '"long"')
    return node


@pytest.fixture(scope="module")
def console(node):
    return Console(node)


def test_lag_agrees_with_the_tool_and_is_unknown_without_a_commit(page, console, node):
    create_topics(node, "jobs", partitions=4)
    for partition in range(3):
        produce(node, "jobs", [b"x"] * 10, partition=partition)
    consumer = Consumer({"bootstrap.servers": node.address, "group.id": "stuck", "enable.auto.commit": False})
    commit = lambda *offsets: consumer.commit(offsets=[TopicPartition("jobs", *it) for it in enumerate(offsets)], asynchronous=False)
    try:
        consumer.subscribe(["jobs"])
        eventually(lambda: (consumer.poll(0.1), consumer.assignment())[1], "an assignment", 90)
        page.open(console.url("topic-groups", name="jobs")).sees("stuck", "Stable", "Unknown", within="tr")
        commit(7, 15)
        table = run([str(CORELOG), "consumer-groups", "--bootstrap-server", node.address, "--describe", "--group", "stuck"]).out
        rows = [[str(it["partition"]), it["offset"] or "-", it["end"], it["lag"] or "-"] for it in console("group", name="stuck")["offsets"]]
        assert sorted(rows) == sorted(line.split()[2:6] for line in table.splitlines() if line.startswith("stuck"))
        page.open(console.url("groups")).sees("Unknown\nat least 3", within="tr").activate("stuck")
        page.sees("Lag\nUnknown\nat least 3", "may be waiting in 1 of 4", "-5\ncommitted after the end")
        commit(7, 10, 9)
        assert console("groups")["groups"][0]["lag"] == "4", "the last partition never had a record"
    finally:
        consumer.close()


def test_the_brokers_own_topics_are_protected(page, console):
    for name in "_schemas __mqtt_sessions __mqtt_retained __remote_log_metadata __consumer_offsets __transaction_state __share_group_state".split():
        settings = [{"key": "cleanup.policy", "value": "compact,delete"}, {"key": "cleanup.policy"}, {"key": "retention.ms", "value": "1"}]
        changes = [("alter-config", it) for it in settings] + [(it, {}) for it in ("create-topic", "delete-topic", "add-partitions")]
        for change, fields in changes:
            assert "Only the brokers" in console.request(change, {"name": name, "type": "topic", "partitions": "99"} | fields)[1]["error"]
    console("alter-config", {"type": "topic", "name": "_schemas", "key": "cleanup.policy", "value": "compact"})
    assert {it["name"]: it["internal"] for it in console("topics")["topics"]}["_schemas"]
    page.open(console.url("topic", name="_schemas")).sees("Internal", "Partition 0")
    assert not {"Delete topic", "Add partitions"} & set(page.texts("button"))


def test_a_topic_is_created_with_settings(page, console):
    page.open(console.url("topics")).sees("Create topic").activate("Create topic").type("_mine").fill(Cleanup="Compact and delete", Retention="1 day")
    for text, error in {"segment.ms": "as key=value", "retention.ms=1": "set twice", "no.such=1": "no.such"}.items():
        page.fill(Other=text).activate("Create").sees(error, within="[role=alert]")
    page.fill(Other="segment.ms = 7200000\n").activate("Create").sees("Partition 0", "Delete topic")
    own = {it["name"]: it["value"] for it in console("configs", type="topic", name="_mine")["configs"] if it["source"] == 1}
    assert own == {"cleanup.policy": "compact,delete", "retention.ms": "86400000", "segment.ms": "7200000"}


def test_escaped_text_is_found_in_any_case_and_fields_are_columns(page, console, node):
    create_topics(node, "cities")
    cities = [{"city": "Zürich 東京😀", "pad": "x" * 5000, "id": 2**63, "note": MARKUP}, {"city": "Zürich", "id": "9.50"}, {"city": "Oslo"}]
    produce(node, "cities", [json.dumps(it).encode() for it in cities])
    page.open(console.url("records", name="cities", text="ZÜRICH")).sees("No record matches").tab_to("Ignore case").press(" ", "Enter")
    page.sees("Finished: 2 found", "Zürich 東京😀").activate("Columns").type("id[*]").press("Enter").sees("Write the columns as")
    page.type("id, note").press("Enter").sees("id\nnote", str(2**63))
    assert page.texts("summary.record-row > :is(:nth-child(4), :nth-child(5))") == ["9.50", "–", str(2**63), MARKUP]
    page.activate("More conditions").fill(JSON="id > 100 or city = oslo").press("Enter").sees("Finished: 1 found", MARKUP)
    page.emulate(phone=True)
    assert page.evaluate("document.documentElement.scrollWidth") == 375
    page.open(console.url("records", name="cities", partition=0, format="text")).sees("Z\\u00fcrich")


def test_saved_records_are_whole_and_cells_stay_text(page, console, node, tmp_path):
    create_topics(node, "saved")
    document = {"id": 2**63 + 1, "note": "=東京" * 2000}
    risky, harmless = ["=1+1", " @x", "-2+3", "+1", "\tx", "'x", "007", "1e5", "1-2", str(2**63)], ['a,"b"\r\nc', "12.5", ""]
    avro = b"\0" + struct.pack(">i", Registry(node).register("saved-value", record("id"))) + b"\x54"
    produce(node, "saved", [json.dumps(document, indent=1).encode()], struct.pack(">q", 7), [("h", b"\xff" * 600)] * 70)
    produce(node, "saved", [avro, b"\xff\xfe\0", None, *(it.encode() for it in risky + harmless)])
    page.open(console.url("records", name="saved", offset=0, columns="id,note")).sees("holds offsets").activate("Save")
    lines = list(map(json.loads, page.download("Save", tmp_path / "saved.jsonl").splitlines()))
    assert lines[0] == {"topic": "saved", "partition": 0, "offset": 0, "timestamp": THEN, "key": 7, "key_encoding": "number", "value": document,
                        "value_encoding": "json", "headers": [{"name": "h", "value": "/" * 800, "encoding": "base64"}] * 70, "transaction": None,
                        "fields": {name: str(value) for name, value in document.items()}}
    assert [it["value"] for it in lines[1:]] == [{"id": 42}, "//4A", None, *risky, *harmless]
    text = page.activate("Save").fill(File="CSV").download("Save", tmp_path / "saved.csv")
    rows = list(csv.DictReader(io.StringIO(text.removeprefix("\ufeff"), newline="")))
    assert (json.loads(rows[0]["value"]), rows[0]["note"], rows[1]["id"]) == (document, "'" + document["note"], "42")
    assert [it["value"] for it in rows[4:]] == ["'" + it for it in risky] + harmless


def test_all_matches_are_saved_and_a_file_that_lacks_some_says_so(page, console, node, tmp_path):
    create_topics(node, "many", "huge")
    produce(node, "many", [b'{"n":%d}' % n for n in range(200)])
    save = lambda name="many": page.download("Save", tmp_path / f"{name}.jsonl").splitlines()
    limit = lambda **limits: page.evaluate(f"import('./app.js').then(it => Object.assign(it.SAVED_MAX, {json.dumps(limits)}))")
    page.open(console.url("records", name="many", field="n >= 80")).sees("Paused").activate("Save").fill(Records="All that match, up to 10,000")
    assert [json.loads(it)["value"]["n"] for it in save()] == list(range(199, 79, -1))
    usual = limit()
    page.activate("Save")
    for limits, count in ({"records": 3}, 3), ({"bytes": 1}, 1):
        limit(**limits)
        assert len(save()) == count
        page.sees(f"Records saved: {count}. More records match")
    limit(**usual)
    produce(node, "huge", [b"x"], headers=[("h", None)] * 4097)
    produce(node, "huge", [b"x", os.urandom(200_000) + bytes(16 << 20)], codec=4)
    page.open(console.url("records", name="huge", offset=0)).sees("holds offsets").activate("Save")
    assert len(save("huge")) == 1
    page.sees("Some are missing, first 0:0", "more than 16 MiB or 4096 headers")


def test_a_record_is_sent_again_with_the_same_bytes(page, console, node):
    create_topics(node, "failed", "retried", partitions=3)
    produce(node, "failed", [os.urandom(100_000)], b"a\r\nb", [("a=b", b"\xff\n"), ("a=b", None)], partition=2)
    produce(node, "failed", [None], b"", partition=2)
    stored = lambda offset: [console("whole-record", name="failed", partition=2, offset=offset)[it] for it in ("key", "value", "headers")]
    for offset in 0, 1:
        page.open(console.url("records", name="failed", partition=2, offset=offset, open=1)).sees("Send again").activate("Send again")
        page.press("Enter").sees(f"holds offsets 0 to {offset + 2}")
        assert stored(offset + 2) == stored(offset)
    page.sees("Send again").activate("Send again").type("retried").fill(Value=MARKUP, More="try=2").press("Tab", "Enter").sees("retried", MARKUP, "try: 2")


def test_an_edited_record_is_encoded_by_its_schema_and_loses_the_old_schema_header(page, console, node):
    create_topics(node, "typed")
    schema_id = Registry(node).register("typed-value", record("id"))
    guid = b"\1" + uuid.UUID(console("subject", name="typed-value")["guid"]).bytes
    produce(node, "typed", [b"\x54"], headers=[("__value_schema_id", guid), ("trace", b"1")])
    page.open(console.url("records", name="typed", offset=0, open=1)).sees("Send again").activate("Send again")
    page.fill(Value='{"id": 1}').activate("Send").sees("holds offsets 0 to 1")
    copy = console.search("typed")[0]
    assert (base64.b64decode(copy["value"]["base64"]), copy["header_count"]) == (struct.pack(">bib", 0, schema_id, 2), 1)


def test_a_schema_is_registered_after_its_diff_and_verdict(page, console, node):
    page.open(console.url("schemas")).sees("first").activate("Register schema").sees("Schema text")
    page.fill(Subject=MARKUP, Schema_text="{").activate("Check").sees("", within=".notice.bad")
    page.fill(Schema_text=record("id")).activate("Check").sees("the first version").activate("Register").sees("Register a new version")
    incompatible = record("id", {"name": "note", "type": "string"})
    page.fill(The_next=incompatible).activate("Check").sees("Changes to version 1", "would refuse").sees("note", within="ins")
    assert "Register" not in page.texts("button") and console.status("register-schema", {"name": MARKUP, "schema": incompatible}) == 400
    page.fill(The_next=record("id", "other")).activate("Check").sees("It is compatible").fill(The_next=record("id", "note"))
    assert "Register" not in page.texts("button"), "the verdict was for another text"
    page.activate("Check").sees("It is compatible", "BACKWARD").activate("Register").sees("Differences from version 1")
    assert Registry(node).versions()[MARKUP, 2][1] == record("id", "note") and page.texts("main img") == []
    references = [{"name": "R", "subject": MARKUP, "version": 2}]
    console("register-schema", {"name": "list", "type": "AVRO", "schema": '{"type":"array","items":"R"}', "references": json.dumps(references)})
    assert console("subject", name="list")["references"] == references
