"""Real clients of the schema registry: confluent-kafka for Python, franz-go, kafkajs's registry client, and Kafka Connect."""

import json
import os

import pytest
from confluent_kafka import KafkaError, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, timestamp_pb2

from harness.connect import properties_file
from harness.console import create_topics
from harness.jvm import java
from harness.paths import KAFKA_JARS, ROOT, TOOLS
from harness.process import Running, run
from harness.registry import REGISTRY, Registry, fetch, record

pytestmark = pytest.mark.corelog
CLIENTS = TOOLS / "registry-clients"
PROTO = """syntax = "proto3"; package shop; import "google/protobuf/timestamp.proto";
    message Other {} message Order { string text = 1; google.protobuf.Timestamp at = 2; }"""


@pytest.fixture(scope="module")
def broker(_module_brokers):
    return _module_brokers(group_initial_rebalance_delay_ms=0, offsets_topic_num_partitions=1, **REGISTRY).start()


def order_class():
    """What protoc would generate for PROTO."""
    fields = [dict(name="text", number=1, label=1, type=9), dict(name="at", number=2, label=1, type=11, type_name=".google.protobuf.Timestamp")]
    file = descriptor_pb2.FileDescriptorProto(name="order.proto", package="shop", syntax="proto3", dependency=[timestamp_pb2.DESCRIPTOR.name],
                                              message_type=[dict(name="Other"), dict(name="Order", field=fields)])
    return message_factory.GetMessageClass(descriptor_pool.Default().AddSerializedFile(file.SerializeToString()).message_types_by_name["Order"])


Order = order_class()
AVRO, JSON = record({"name": "text", "type": "string"}), json.dumps({"title": "T", "type": "object", "properties": {"text": {"type": "string"}}})
#: the schema's text, a value, and how to make the serializer and the deserializer
FORMATS = {
    "AVRO": (AVRO, {"text": "héllo"}, lambda client, conf: AvroSerializer(client, AVRO, conf=conf), AvroDeserializer),
    "JSON": (JSON, {"text": "héllo"}, lambda client, conf: JSONSerializer(JSON, client, conf=conf), lambda client: JSONDeserializer(None, schema_registry_client=client)),
    "PROTOBUF": (PROTO, Order(text="héllo", at={"seconds": 1}), lambda client, conf: ProtobufSerializer(Order, client, conf),
                 lambda client: ProtobufDeserializer(Order, schema_registry_client=client)),
}


@pytest.mark.parametrize("name", FORMATS)
@pytest.mark.parametrize("way", ["registers", "looks-up", "latest", "header"])
def test_confluent_kafka_writes_and_reads_a_validated_topic(broker, name, way):
    (text, value, serializer, deserializer), registry, topic = FORMATS[name], Registry(broker), f"{name}-{way}"
    create_topics(broker, topic, confluent_value_schema_validation="true")
    conf = {"registers": {}, "header": {"schema.id.serializer": header_schema_id_serializer}, "looks-up": {"auto.register.schemas": False},
            "latest": {"auto.register.schemas": False, "use.latest.version": True}}[way]
    if "auto.register.schemas" in conf:
        registry.register(f"{topic}-value", text, schemaType=name)
    context, client = SerializationContext(topic, MessageField.VALUE, []), lambda: SchemaRegistryClient({"url": registry.url})
    serialized, errors = serializer(client(), conf)(value, context), []
    producer = Producer({"bootstrap.servers": broker.address})
    for data, headers in (serialized, context.headers), (b"no schema", []):
        producer.produce(topic, data, headers=headers, on_delivery=lambda error, _: errors.append(error and error.code()))
        assert producer.flush(60) == 0
    assert errors == [None, KafkaError.INVALID_RECORD]
    assert [deserializer(client())(data, context) for _, data in fetch(broker, topic)] == [value]
    assert client().get_versions(f"{topic}-value") == [1]


def test_franz_go_manages_schemas(broker):
    assert run([CLIENTS / "franz-go-sr", Registry(broker).url]).out.splitlines() == [
        "created go-value 1", "lookup true", "by id go/inner", "referenced by go-value", "compatible false true",
        "level <nil> FULL", "mode IMPORT", "imported 7000 3", "deleted [1] [1]",
    ]


def test_the_javascript_client_encodes_and_decodes_all_formats(broker):
    env = os.environ | {"NODE_PATH": str(CLIENTS / "node_modules")}
    done = run(["node", ROOT / "tests/clients/registry/kafkajs.js", Registry(broker).url], env=env)
    assert done.out.splitlines() == [f"{name} héllo true" for name in FORMATS]


def test_kafka_connect_copies_a_file_through_confluents_avro_converter(broker, tmp_path):
    create_topics(broker, "lines", confluent_value_schema_validation="true")
    source, sink = tmp_path / "in.txt", tmp_path / "out.txt"
    source.write_text("one\ntwo\n")
    files = {
        "worker": {"bootstrap.servers": broker.address, "listeners": "http://127.0.0.1:0", "plugin.discovery": "service_load",
                   "offset.storage.file.filename": tmp_path / "offsets", "offset.flush.interval.ms": 500,
                   "key.converter": "org.apache.kafka.connect.storage.StringConverter",
                   "value.converter": "org.apache.pulsar.kafka.shade.io.confluent.connect.avro.AvroConverter",
                   "value.converter.schema.registry.url": Registry(broker).url},
        "source": {"name": "source", "connector.class": "FileStreamSource", "file": source, "topic": "lines", "transforms": "hoist",
                   "transforms.hoist.type": "org.apache.kafka.connect.transforms.HoistField$Value", "transforms.hoist.field": "line"},
        "sink": {"name": "sink", "connector.class": "FileStreamSink", "file": sink, "topics": "lines"},
    }
    arguments = [properties_file(tmp_path / name, properties) for name, properties in files.items()]
    worker = Running(java("org.apache.kafka.connect.cli.ConnectStandalone", *arguments, class_path=f"{KAFKA_JARS}/*:{CLIENTS}/jars/*"), "Connect")
    try:
        is_copied = lambda: sink.exists() and sink.read_text() == "Struct{line=one}\nStruct{line=two}\n"
        worker.wait_until(lambda: is_copied() or any("Caused by" in line for line in worker.lines + worker.errors), "the copy", 150)
        assert is_copied(), worker
    finally:
        worker.kill()
    assert Registry(broker)("GET /subjects/lines-value/versions/1/schema")["fields"] == [{"name": "line", "type": "string"}]
