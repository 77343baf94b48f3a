//! The console producer and consumer under the names of Confluent's scripts, each with its reader or formatter.

use super::console_consumer::{self, run_with_schemas};
use super::console_producer::{self, run_with_format};
use crate::commands::Tool;
use corelog_schema::Format;

pub const AVRO_PRODUCER: Tool = Tool {
    name: "avro-console-producer",
    script: "kafka-avro-console-producer.sh",
    about: "Writes lines of JSON to a topic as Avro, with a schema registry",
    run: |matches, streams| run_with_format(Format::Avro, matches, streams),
    ..console_producer::TOOL
};

pub const PROTOBUF_PRODUCER: Tool = Tool {
    name: "protobuf-console-producer",
    script: "kafka-protobuf-console-producer.sh",
    about: "Writes lines of JSON to a topic as Protobuf, with a schema registry",
    run: |matches, streams| run_with_format(Format::Protobuf, matches, streams),
    ..console_producer::TOOL
};

pub const JSON_SCHEMA_PRODUCER: Tool = Tool {
    name: "json-schema-console-producer",
    script: "kafka-json-schema-console-producer.sh",
    about: "Writes lines of JSON to a topic with a JSON Schema of a schema registry",
    run: |matches, streams| run_with_format(Format::Json, matches, streams),
    ..console_producer::TOOL
};

pub const AVRO_CONSUMER: Tool = Tool {
    name: "avro-console-consumer",
    script: "kafka-avro-console-consumer.sh",
    about: "Prints Avro records as JSON, with a schema registry",
    run: run_with_schemas,
    ..console_consumer::TOOL
};

pub const PROTOBUF_CONSUMER: Tool = Tool {
    name: "protobuf-console-consumer",
    script: "kafka-protobuf-console-consumer.sh",
    about: "Prints Protobuf records as JSON, with a schema registry",
    ..AVRO_CONSUMER
};

pub const JSON_SCHEMA_CONSUMER: Tool = Tool {
    name: "json-schema-console-consumer",
    script: "kafka-json-schema-console-consumer.sh",
    about: "Prints records that have a JSON Schema of a schema registry",
    ..AVRO_CONSUMER
};
