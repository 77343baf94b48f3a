//! The console producer and consumers.

pub mod console_consumer;
pub mod console_producer;
