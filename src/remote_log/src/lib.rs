//! What is known of tiered segments, and which to copy, read and delete.
