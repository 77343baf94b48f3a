//! Tiered segments as objects: their format, the stores and the cache.
