"""`corelog schemas`, the console producer and consumer with schemas, and Avro's verdicts beside its Java library."""

import json
import os
import random
from collections import Counter

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from harness.avro_pairs import Generator, java_verdicts
from harness.certificates import authority
from harness.console import create_topics
from harness.paths import SEED
from harness.registry import REGISTRY, Registry, fetch, record, send
from harness.sasl import PLAIN_USERS, add_listener
from harness.tools import ours

pytestmark = pytest.mark.corelog
REQUIRED = {"name": "b", "type": "string"}


@pytest.fixture(scope="module")
def broker(_module_brokers):
    return _module_brokers(**REGISTRY).start()


@pytest.fixture
def file(tmp_path):
    def write(name, text):
        (tmp_path / name).write_text(text)
        return tmp_path / name

    return write


def schemas(registry, *words, code=0):
    said = ours("schemas", *map(str, words), "--url", getattr(registry, "url", registry), script=False)
    assert said.code == code, said
    return said


def console(broker, name, topic, properties, *words, input="", code=0):
    """One of Confluent's scripts."""
    pairs = {"schema.registry.url": Registry(broker).url} | properties
    flags = [word for key, value in pairs.items() for word in ("--property", f"{key}={value}")]
    said = ours(name, "--bootstrap-server", broker.address, "--topic", topic, *flags, *words, input=input)
    assert said.code == code, said
    return said


def first(count):
    return "--partition", "0", "--offset", "0", "--max-messages", str(count)


def test_avro_verdicts_and_texts_are_those_of_the_java_library(broker):
    # Another seed can fail: about one pair in 40,000 has a default that Java refuses only because its type is defined later.
    registry, generator = Registry(broker), Generator(random.Random(SEED))
    pairs = [generator.pair() for _ in range(int(os.environ.get("AVRO_PAIRS", 300)))]
    verdicts = java_verdicts(pairs)
    for number, ((reader, writer), (expected, _, writer_text)) in enumerate(zip(pairs, verdicts, strict=True)):
        path = f"/subjects/pair-{number}/versions"
        answers = [registry.request(f"POST {path}", {"schema": text}) for text in (writer, reader)]
        statuses = [status for status, _ in answers]
        verdict = "INVALID" if 422 in statuses else {200: "COMPATIBLE", 409: "INCOMPATIBLE"}[statuses[1]]
        assert verdict == expected, (reader, writer, answers)
        # Java drops the dot of an alias without a namespace, which changes its meaning.
        if expected != "INVALID" and '".' not in writer:
            assert registry(f"GET {path}/1")["schema"] == writer_text, writer
    assert min(Counter(verdict for verdict, *_ in verdicts)[name] for name in ("COMPATIBLE", "INCOMPATIBLE", "INVALID")) > 0


def test_register_list_show_and_check(broker, file):
    registry, subject = Registry(broker), ("--subject", "a/b %é")
    old = file("old.avsc", "\ufeff" + record("a").replace(",", ",\r\n"))
    good, bad = file("good.json", record("a", "b")), file("bad.avsc", record("a", REQUIRED))
    assert "is compatible" in schemas(registry, "check", *subject, "--file", old).out
    registered = json.loads(schemas(registry, "register", *subject, "--file", old, "--output", "json").out)
    assert schemas(registry, "list", "--prefix", "a/").out == "a/b %é\n"
    assert schemas(registry, "show", *subject).out == schemas(registry, "show", "--id", registered["id"]).out == record("a") + "\n"
    for against in subject, ("--against", old):
        schemas(registry, "check", *against, "--file", good)
        refusal = schemas(registry, "check", *against, "--file", bad, code=1).out
        assert "The field b has no default" in refusal and "Give the field a default" in refusal
        assert "line 1" in schemas(registry, "check", *against, "--file", file("broken.avsc", "{"), code=1).out
    schemas(registry, "check", "--against", old, "--level", "forward", "--file", bad)
    assert "READER_FIELD_MISSING_DEFAULT_VALUE" in schemas(registry, "register", *subject, "--file", bad, code=1).err
    assert "is version 2" in schemas(registry, "register", *subject, "--file", good).out
    assert [it["version"] for it in json.loads(schemas(registry, "list", *subject, "--output", "json").out)] == [1, 2]
    outer = ("--file", file("outer.avsc", record({"name": "r", "type": "R"}, name="Outer")))
    assert "'R' is not defined" in schemas(registry, "check", *outer, code=1).out
    assert "is valid" in schemas(registry, "check", *outer, "--reference", "R=a/b %é").out
    schemas(registry, "register", "--subject", "outer", *outer, "--reference", "R=a/b %é:1")
    assert registry("GET /subjects/outer/versions/1")["references"] == [{"name": "R", "subject": "a/b %é", "version": 1}]
    assert "40401" in schemas(registry, "show", "--subject", "absent", code=2).err
    assert "--type" in schemas(registry, "check", "--file", file("schema.txt", "{}"), code=2).err
    assert "absent.avsc" in schemas(registry, "check", *subject, "--file", old.with_name("absent.avsc"), code=2).err


def test_an_export_is_imported_with_its_ids_deletions_and_settings(make_broker, tmp_path):
    source, target = (Registry(make_broker(**REGISTRY).start()) for _ in range(2))
    source.register("gone", '"int"')
    source("DELETE /subjects/gone")
    source("DELETE /subjects/gone?permanent=true")
    for text in record("a"), record("a", "b"), record("a", "b", "c"):
        source.register("orders-value", text, metadata={"properties": {"owner": "me"}})
    source("DELETE /subjects/orders-value/versions/1")
    for context in "", ":.test:":
        source.register(f"{context}z.proto", "message Z {}", schemaType="PROTOBUF")
        source.register(f"{context}a", 'import "z"; message A { optional Z z = 1; }', schemaType="PROTOBUF",
                        references=[{"name": "z", "subject": "z.proto", "version": 1}])
    for scope in "", "/a", "/:.test:":
        source(f"PUT /config{scope}", compatibility="FULL")
    source("PUT /mode/a", mode="READONLY")
    exported = tmp_path / "schemas.json"
    schemas(source, "export", "--file", exported)
    assert "Would import 7" in schemas(target, "import", "--file", exported, "--dry-run").out and target.versions() == {}
    assert "Imported 7" in schemas(target, "import", "--file", exported).out
    assert schemas(target, "export").out == exported.read_text()
    assert [target.versions(deleted) for deleted in (False, True)] == [source.versions(deleted) for deleted in (False, True)]
    assert "Imported 0 versions; 7 were there" in schemas(target, "import", "--file", exported).out
    # The two registries now give the next id to different schemas.
    assert target.register("orders-value", record("d")) == source.register("other", '"long"')
    source.register("free", '"bytes"')
    schemas(source, "export", "--file", exported)
    assert "Nothing was imported" in schemas(target, "import", "--file", exported, code=2).err
    assert "free" not in target("GET /subjects")
    exported.write_text(exported.read_text()[:-20])
    assert "not a valid JSON" in schemas(target, "import", "--file", exported, code=2).err


def test_credentials_and_tls_come_from_confluents_properties(make_broker, tmp_path, file):
    ca = authority(tmp_path)
    broker = make_broker(corelog_registry_ssl_enable="true", connection_failed_authentication_delay_ms=0, **ca.issue("broker").key_store(), **REGISTRY)
    add_listener(broker, "CLIENTS", {"PLAIN": PLAIN_USERS})
    address = f"127.0.0.1:{Registry(broker.start()).port}"
    trust = "".join(f"schema.registry.{key}={value}\n" for key, value in ca.trust_store().items())
    config = lambda more="": ("--command-config", file("client.properties", trust + more))
    schemas(f"https://{address}", "list", *config("basic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=alice:alice-secret"))
    schemas(f"https://alice:alice%2Dsecret@{address}", "list", *config())
    assert "basic.auth.user.info" in schemas(f"https://{address}", "list", *config(), code=2).err
    # The first URL is the same node without TLS, which does not answer.
    schemas(f"http://{address},https://alice:alice-secret@{address}", "list", *config())
    failed = schemas(f"http://alice:alice-secret@{address}", "list", code=2).err
    assert address in failed and "secret" not in failed


def message_class():
    fields = [dict(name="user_name", number=1, label=1, type=9), dict(name="count", number=2, label=1, type=3)]
    file = descriptor_pb2.FileDescriptorProto(name="visit.proto", syntax="proto3", message_type=[dict(name="Other"), dict(name="Visit", field=fields)])
    return message_factory.GetMessageClass(descriptor_pool.DescriptorPool().AddSerializedFile(file.SerializeToString()).message_types_by_name["Visit"])


Visit = message_class()
AVRO = record({"name": "name", "type": ["null", "string"]}, {"name": "count", "type": "long"})
JSON = json.dumps({"title": "Visit", "type": "object", "properties": {"count": {"type": "integer"}}})
PROTO = 'syntax = "proto3"; message Other {} message Visit { string user_name = 1; int64 count = 2; }'
#: the producer's properties, a line, its value in Python, and Python's serializer and deserializer
FORMATS = {
    "avro": ({"value.schema": AVRO}, '{"name":{"string":"é"},"count":3}', {"name": "é", "count": 3},
             lambda client, conf: AvroSerializer(client, AVRO, conf=conf), AvroDeserializer),
    "json-schema": ({"value.schema": JSON}, '{"count":3}', {"count": 3},
                    lambda client, conf: JSONSerializer(JSON, client, conf=conf), lambda client: JSONDeserializer(None, schema_registry_client=client)),
    "protobuf": ({"value.schema": PROTO, "value.schema.full.name": "Visit"}, '{"userName":"é","count":"3"}', Visit(user_name="é", count=3),
                 lambda client, conf: ProtobufSerializer(Visit, client, conf), lambda client: ProtobufDeserializer(Visit, schema_registry_client=client)),
}


@pytest.mark.parametrize("name", FORMATS)
def test_confluents_scripts_exchange_records_with_confluents_python_client(broker, name):
    (properties, line, value, serializer, deserializer), client = FORMATS[name], SchemaRegistryClient({"url": Registry(broker).url})
    create_topics(broker, name, confluent_value_schema_validation="true")
    said = console(broker, f"{name}-console-producer", name, properties, input=f'\ufeff{line}\r\n\r\n{{"count":"many"}}\n{line}\n', code=1)
    assert "Line 3: the value does not fit its schema" in said.err and said.out == ""
    assert [deserializer(client)(data, SerializationContext(name, MessageField.VALUE)) for _, data in fetch(broker, name)] == [value]
    for conf in {}, {"schema.id.serializer": header_schema_id_serializer}:
        context = SerializationContext(name, MessageField.VALUE, [])
        assert send(broker, name, [(None, serializer(client, conf)(value, context), context.headers)])["ErrorCode"] == 0
    assert console(broker, f"{name}-console-consumer", name, {}, *first(3)).out.splitlines() == [line] * 3


def test_keys_references_tombstones_and_ids_in_headers(broker, file):
    registry = Registry(broker)
    create_topics(broker, "keyed")
    registry.register("inner", record("a", name="Inner"))
    properties = {"parse.key": "true", "key.separator": "|", "null.marker": "NULL", "key.schema": '"string"',
                  "value.schema.file": file("outer.avsc", record({"name": "inner", "type": "Inner"}, name="Outer")),
                  "value.refs": '[{"name":"Inner","subject":"inner","version":1}]',
                  "value.subject.name.strategy": "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
                  "value.schema.id.serializer": "io.confluent.kafka.serializers.schema.id.HeaderSchemaIdSerializer"}
    lines = '"k"|{"inner":{}}\n"k"|NULL\n'
    assert "keyed-Outer" in console(broker, "avro-console-producer", "keyed", properties | {"auto.register.schemas": "false"}, input=lines, code=1).err
    console(broker, "avro-console-producer", "keyed", properties, input=lines)
    key, value = (registry(f"GET /subjects/keyed-{name}/versions/1") for name in ("key", "Outer"))
    printed = console(broker, "avro-console-consumer", "keyed", {"print.key": "true", "print.schema.ids": "true"}, *first(2)).out
    assert printed == f'"k"\t{key["id"]}\t{{"inner":{{"a":0}}}}\t{value["guid"]}\n"k"\t{key["id"]}\tnull\tnull\n'


def test_the_plain_tools_use_the_latest_schema_and_report_what_they_cannot_decode(broker):
    registry = Registry(broker)
    create_topics(broker, "plain")
    common = ("--bootstrap-server", broker.address, "--topic", "plain", "--schema-registry", registry.url)
    produce = lambda: ours("console-producer", *common, "--reader-property", "parse.key=true", input='k\t{"name":"x","count":1}\n')
    assert "The subject plain-value has no schema" in produce().err
    schema_id = registry.register("plain-value", AVRO)
    send(broker, "plain", [(None, b"text"), (None, b"\0\x7f\0\0\0")])
    assert produce().code == 0
    stopped = ours("console-consumer", *common, *first(3))
    assert stopped.code == 1 and "offset 0 of plain-0" in stopped.err and "magic byte" in stopped.err
    said = ours("console-consumer", *common, *first(3), "--skip-message-on-error", "--output", "json", "--formatter-property", "json.style=plain")
    item = json.loads(said.out)
    assert (item["key"], item["value"], item["valueSchemaId"]) == ("k", {"name": "x", "count": 1}, schema_id) and "40403" in said.err
    registry.register("plain-value", AVRO, ruleSet={"domainRules": [{"name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT"}]})
    given = console(broker, "avro-console-producer", "plain", {"value.schema": record("c")}, input="{}\n", code=1)
    assert all('the rule "hide"' in said.err for said in (produce(), given)) and len(fetch(broker, "plain")) == 3
