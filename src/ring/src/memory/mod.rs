//! Memory: the allocator, large buffers and their pools, and prefetching.

pub mod allocator;
pub mod buffer;
pub(crate) mod buffer_pool;
pub mod prefetch;
