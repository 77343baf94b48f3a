//! The console producer and consumers.

pub mod console_consumer;
pub mod console_producer;
pub mod console_share_consumer;
mod consumer_arguments;
mod deserializer;
mod formatter;
pub mod reading;
pub mod schema_consoles;
mod schema_decoder;
pub mod settings;
