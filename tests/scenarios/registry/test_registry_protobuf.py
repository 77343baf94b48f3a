"""Protobuf files and their records, beside protoc and Confluent's serializers.

PROTO_ROOT names a folder of other files than Google's common ones, and PROTO_FILES how many of them to try.
"""

import base64
import json
import os
import random
from pathlib import Path
from urllib.parse import quote

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.api import http_pb2
from google.protobuf import json_format

from harness.console import create_topics
from harness.paths import SEED
from harness.protobuf import comparable, compile_file, message_types, random_message
from harness.registry import REGISTRY, Registry, fetch, send
from harness.tools import ours

pytestmark = pytest.mark.corelog
ROOT = Path(os.environ.get("PROTO_ROOT") or Path(http_pb2.__file__).parents[2])
FILES = sorted(str(path.relative_to(ROOT)) for path in ROOT.glob("**/*.proto" if "PROTO_ROOT" in os.environ else "google/**/*.proto"))
SCALARS = "double float int32 int64 uint32 uint64 sint32 sint64 fixed32 fixed64 sfixed32 sfixed64 bool string bytes".split()
TYPES = SCALARS + [f"google.protobuf.{name}" for name in "Any Timestamp Duration FieldMask Struct ListValue Value Int64Value".split()]
OWN = {
    "types": 'syntax = "proto3";' + "".join(f'import "google/protobuf/{it}.proto";' for it in "any timestamp duration field_mask struct wrappers".split())
    + "message All {" + "".join(f"{it} a{n} = {n}1; repeated {it} b{n} = {n}2; map<sint32, {it}> c{n} = {n}3;" for n, it in enumerate(TYPES, 1)) + "}",
    "names": """syntax = "proto3"; message Order { string _id = 1; optional int32 id = 2; bool user_name = 3; bool username = 4;
        map<bool, Paid> tags = 5; oneof state { Paid paid = 6; Refunded refunded = 7; int32 none = 8; }
        message Paid { int64 paid = 1; repeated string notes = 2; } message Refunded { int64 refunded = 1; } }""",
    "legacy": r"""syntax = "proto2"; package a . b; import "google/protobuf/descriptor.proto";
        message Old { message First { optional float f = 0x1 [default = -inf]; } option (own).raw = "\0" '\u00e9';
          oneof o { group Z = 9 { required bool b = 1; } } repeated group G = 2 { repeated sint64 s = 1 [packed = true]; }
          optional bytes raw = 010 [default = "\xff1"]; enum E { option allow_alias = true; Y = 2; X = -1; B = 2; } optional .a.b.Old.E e = 3;
          extensions 100 to max; reserved 20, 22 to 24; }
        extend google.protobuf.MessageOptions { optional Old own = 5000; }
        message Other { option (own) = { G { s: [1, -2] } G < s: 3 >; e: X }; }""",
}


@pytest.fixture(scope="module")
def broker(_module_brokers):
    return _module_brokers(**REGISTRY).start()


def register_text(registry, root, file, subject, versions):
    """Registers its imports first, and notes their numbers in `versions`."""
    imports = [it for it in file.dependencies if not it.name.startswith(("google/protobuf/", "google/type/", "confluent/"))]
    for it in imports:
        if it.name not in versions:
            versions[it.name] = register_text(registry, root, it, it.name, versions)["version"]
    references = [{"name": it.name, "subject": it.name, "version": versions[it.name]} for it in imports]
    return registry(f"POST /subjects/{quote(subject, safe='')}/versions", schemaType="PROTOBUF", schema=(root / file.name).read_text(), references=references)


def has_message_after_map(file):
    orders = ([it.GetOptions().map_entry for it in message.nested_types] for message in message_types(file.message_types_by_name.values()))
    return any(order != sorted(order) for order in orders) or any(map(has_message_after_map, file.dependencies))


def round_trip(broker, root, name, repeats, merges=False):
    print(f"SEED={SEED}")
    registry, file, topic, chance = Registry(broker), compile_file(root, name), name.replace("/", "-"), random.Random(SEED)
    text_id = register_text(registry, root, file, f"{topic}-value", {})["id"]
    served = base64.b64decode(registry(f"GET /schemas/ids/{text_id}?format=serialized")["schema"])
    assert comparable(served, file.pool) == comparable(file.serialized_pb, file.pool)

    client, context = SchemaRegistryClient({"url": registry.url}), SerializationContext(topic, "value")
    types = list(message_types(file.message_types_by_name.values()))
    messages = [random_message(it, chance) for it in chance.sample(types, min(len(types), 5)) for _ in range(repeats)]
    if not messages:
        return
    serializers = {kind: ProtobufSerializer(kind, client) for kind in set(map(type, messages))}
    values = [serializers[type(it)](it, context) for it in messages]
    assert (int.from_bytes(values[0][1:5], "big") == text_id) != has_message_after_map(file)
    if merges:
        # Appending a message merges it: lists grow, and the later map entry or member of a oneof counts.
        for index, message in enumerate(messages):
            more = random_message(message.DESCRIPTOR, chance).SerializeToString()
            values[index] += more
            message.MergeFromString(more)
    create_topics(broker, topic)
    assert send(broker, topic, [(None, value) for value in values])["ErrorCode"] == 0
    common = "--bootstrap-server", broker.address, "--topic", topic, "--schema-registry", registry.url
    shown = ours("console-consumer", *common, "--partition", "0", "--offset", "0", "--max-messages", str(len(values)), script=False)
    expected = [json_format.MessageToDict(it, descriptor_pool=file.pool) for it in messages]
    assert list(map(json.loads, shown.out.splitlines())) == expected, shown.err

    largest = max(messages, key=lambda it: it.ByteSize())
    lines = "".join(json.dumps(value) + "\n" for it, value in zip(messages, expected) if type(it) is type(largest))
    written = ours("console-producer", *common, "--reader-property", f"value.schema.full.name={largest.DESCRIPTOR.full_name}", input=lines, script=False)
    read = [ProtobufDeserializer(type(largest))(value, context) for _, value in fetch(broker, topic)[len(values):]]
    assert read == [it for it in messages if type(it) is type(largest)], written.err


@pytest.mark.parametrize("name", random.Random(SEED).sample(FILES, min(len(FILES), int(os.environ.get("PROTO_FILES", "20")))))
def test_a_public_file_is_served_as_protoc_compiles_it_and_its_records_round_trip(broker, name):
    round_trip(broker, ROOT, name, 1)


@pytest.mark.parametrize("name", OWN)
def test_all_types_and_rare_declarations_round_trip(broker, tmp_path, name):
    (tmp_path / f"{name}.proto").write_text(OWN[name])
    # Two merged durations can have mixed signs, which JSON cannot express.
    round_trip(broker, tmp_path, f"{name}.proto", 20, merges=name != "types")
