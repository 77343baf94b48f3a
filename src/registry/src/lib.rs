//! The schema registry: its state in the topic _schemas, and its rules.
