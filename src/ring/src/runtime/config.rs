//! The sizes of a core's queues and buffers.

use std::time::Duration;

/// Fewer receive buffers would be copied from all the time.
const RECEIVE_BUFFERS_MIN: usize = 64;

/// The sizes of one core's ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RingConfig {
    /// Entries of the submission queue; the completion queue has four times as many. A power of two.
    pub ring_entries: u32,
    /// Receive buffers the kernel picks from. A power of two, at most 32768.
    pub receive_buffers: u16,
    /// Bytes of each.
    pub receive_buffer_bytes: u32,
    /// Bytes that large frames being received may occupy on this core together.
    pub large_frames_budget_bytes: usize,
    /// Bytes of idle large buffers that this core keeps for the next use.
    pub idle_buffer_bytes_max: usize,
    /// A large frame of which nothing arrives for this long is given up: it holds memory others wait for.
    pub large_frame_stalls_after: Duration,
    /// While all cores together need but a part of one CPU, their threads share it.
    pub pack_light_load: bool,
    /// Otherwise the kernel chooses each thread's CPU, and nothing is packed.
    pub is_pinned: bool,
}

impl Default for RingConfig {
    fn default() -> Self {
        Self {
            ring_entries: 1024,
            receive_buffers: 512,
            receive_buffer_bytes: 32 << 10,
            large_frames_budget_bytes: 192 << 20,
            idle_buffer_bytes_max: 32 << 20,
            large_frame_stalls_after: Duration::from_secs(10),
            pack_light_load: true,
            is_pinned: true,
        }
    }
}

impl RingConfig {
    /// The default, with smaller buffers where those of `cores` cores would fill a memory of `memory_bytes`: a quarter of it
    /// is for large frames, a sixteenth each for receive buffers and idle buffers.
    /// One frame is always taken, whatever its size.
    pub fn for_memory(memory_bytes: u64, cores: usize) -> Self {
        let default = Self::default();
        let part = |parts: u64| usize::try_from(memory_bytes / parts / cores.max(1) as u64).unwrap_or(usize::MAX);
        let buffers = part(16) / default.receive_buffer_bytes as usize;
        Self {
            receive_buffers: match buffers {
                0..RECEIVE_BUFFERS_MIN => RECEIVE_BUFFERS_MIN as u16,
                // The power of two below.
                _ if buffers < usize::from(default.receive_buffers) => 1 << buffers.ilog2(),
                _ => default.receive_buffers,
            },
            large_frames_budget_bytes: part(4).min(default.large_frames_budget_bytes),
            idle_buffer_bytes_max: part(16).min(default.idle_buffer_bytes_max),
            ..default
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_buffers_of_all_cores_stay_within_three_eighths_of_the_memory() {
        for (cores, memory_gib) in [(1, 1), (2, 1), (16, 8), (128, 4), (128, 64), (128, 1024)] {
            let config = RingConfig::for_memory(memory_gib << 30, cores);
            let receive_bytes = usize::from(config.receive_buffers) * config.receive_buffer_bytes as usize;
            let bytes = cores * (receive_bytes + config.large_frames_budget_bytes + config.idle_buffer_bytes_max);
            assert!(bytes as u64 <= (memory_gib << 30) / 8 * 3, "{cores} cores, {memory_gib} GiB: {config:?}");
        }
    }
}
