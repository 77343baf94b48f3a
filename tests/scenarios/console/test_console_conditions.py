"""A search of records with a schema finds the same as decoding each and testing it, although it decodes only some."""

import base64
import json
import operator
import random
import re
from decimal import Decimal

import pytest

from harness.console import Console, create_topics, produce
from harness.observe import ADMIN
from harness.paths import SEED
from harness.registry import REGISTRY, Registry, record

pytestmark = [pytest.mark.corelog, pytest.mark.timeout(300)]
WORDS = ["Zürich", "ZÜRICH", "東京", "😀", 'x"y', "x\ny", "x/y", "open"]
CHOICES = {"city": WORDS, "price": ["9.50", "250.00", "1e3", "n/a"], "count": [0, -7, 250, 1000, 2**53 + 1], "state": ["OPEN", "SHUT"]}
TYPES = {"city": "string", "price": "string", "count": "long", "state": {"type": "enum", "name": "S", "symbols": CHOICES["state"]}}
SCHEMAS = {
    "AVRO": record(*({"name": name, "type": kind} for name, kind in TYPES.items())),
    "PROTOBUF": 'syntax = "proto3"; message R { string city = 1; string price = 2; int64 count = 3; S state = 4; } enum S { OPEN = 0; SHUT = 1; }',
    "JSON": '{"type": "object"}',
}


@pytest.fixture(scope="module")
def node(_module_brokers):
    return _module_brokers(corelog_console_allow_changes="true", **ADMIN, **REGISTRY).start()


def condition(rng, fold):
    """Its text, and the same as a function of a decoded record."""
    if rng.random() < 0.5:
        name, word = rng.choice(["city", "state"]), rng.choice(WORDS + ["SHUT", "rich"])
        sign, test = rng.choice([("=", operator.eq), ("!=", operator.ne), ("contains", operator.contains)])
        return f"{name} {sign} {json.dumps(word)}", lambda it: test(fold(it[name]), fold(word))
    name, number = rng.choice(["price", "count"]), rng.choice(["0", "9.5", "2.5e2", "1000", str(2**53)])
    sign, test = rng.choice([("=", operator.eq), ("<", operator.lt), (">", operator.gt)])
    return f"{name} {sign} {number}", lambda it: it[name] != "n/a" and test(Decimal(it[name]), Decimal(number))


@pytest.mark.parametrize("kind", SCHEMAS)
def test_a_search_finds_the_same_as_testing_each_decoded_record(node, kind):
    rng, console = random.Random(SEED), Console(node)
    create_topics(node, kind)
    prefix = b"\0" + Registry(node).register(f"{kind}-value", SCHEMAS[kind], schemaType=kind).to_bytes(4, "big")
    values = [{name: rng.choice(choices) for name, choices in CHOICES.items()} for _ in range(20)]
    for text in map(json.dumps, values):
        if kind == "JSON":
            produce(node, kind, [prefix + re.sub("[hO]", lambda it: rng.choice([it[0], f"\\u{ord(it[0]):04X}"]), text).encode()])
        else:
            console("produce", {"name": kind, "key_format": "null", "value_format": "schema", "value": text})
    assert [json.loads(base64.b64decode(it["value"]["decoded"]["base64"])) for it in console.search(kind)] == values[::-1]
    for _ in range(80):
        ignore_case, fold = rng.choice([("false", str), ("true", str.lower)])
        (a, first), (b, second), word = condition(rng, fold), condition(rng, fold), rng.choice(WORDS + ["Shut", "CITY", "1000", "-7"])
        query, test = rng.choice([
            ({"text": word}, lambda it: any(fold(word) in fold(str(part)) for part in [*it, *it.values()])),
            ({"field": a}, first),
            ({"field": f"{a} or {b}"}, lambda it: first(it) or second(it)),
            ({"field": f"{a} and not {b}"}, lambda it: first(it) and not second(it)),
        ])
        found = sorted(int(it["offset"]) for it in console.search(kind, ignore_case=ignore_case, **query))
        assert found == [offset for offset, it in enumerate(values) if test(it)], (query, ignore_case)


@pytest.mark.parametrize("topic, value, reason", [
    ("unknown", b"\0\0\0\3\xe7\2", "999 is not registered"),
    ("deep", b'{"a":' * 300 + b"1" + b"}" * 300, "more than 256 levels"),
], ids=["unknown", "deep"])
def test_a_search_says_when_it_could_not_look_into_a_record(page, node, topic, value, reason):
    Registry(node).register("any", '"long"')
    create_topics(node, topic)
    produce(node, topic, [value])
    page.open(Console(node).url("records", name=topic, field="a = 1")).sees("matches may be missing", "0:0", reason)
