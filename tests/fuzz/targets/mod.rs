//! The fuzz targets: one for each parser of bytes or text that comes from outside.

mod batches;
mod mqtt;
mod patterns;
mod records;
mod sasl;
mod stores;
mod telemetry;
mod text;
mod wire;

pub struct Target {
    pub name: &'static str,
    /// Returns whether the parser accepted the input. It panics only for a fault.
    pub run: fn(&[u8]) -> bool,
    /// Inputs that are accepted.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

pub const TARGETS: &[Target] = &[
    Target { name: "wire", run: wire::run, seeds: wire::seeds },
    Target { name: "metadata", run: records::metadata, seeds: records::metadata_seeds },
    Target { name: "coordinators", run: records::coordinators, seeds: records::coordinator_seeds },
    Target { name: "batches", run: batches::current, seeds: batches::current_seeds },
    Target { name: "legacy_batches", run: batches::legacy, seeds: batches::legacy_seeds },
    Target { name: "otlp", run: telemetry::run, seeds: telemetry::seeds },
    Target { name: "mqtt", run: mqtt::packets, seeds: mqtt::packet_seeds },
    Target { name: "websocket", run: mqtt::websocket, seeds: mqtt::websocket_seeds },
    Target { name: "properties", run: text::properties, seeds: text::properties_seeds },
    Target { name: "jaas", run: text::jaas, seeds: text::jaas_seeds },
    Target { name: "jwt", run: sasl::jwt, seeds: sasl::jwt_seeds },
    Target { name: "sasl", run: sasl::messages, seeds: sasl::message_seeds },
    Target { name: "stores", run: stores::stores, seeds: stores::store_seeds },
    Target { name: "der", run: stores::certificates, seeds: stores::certificate_seeds },
    Target { name: "re2", run: patterns::re2, seeds: patterns::re2_seeds },
    Target { name: "java_regex", run: patterns::java, seeds: patterns::java_seeds },
];

fn seeds_of(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}
