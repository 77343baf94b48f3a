//! Avro, Protobuf and JSON Schema: parsing, compatibility, and records as JSON.
