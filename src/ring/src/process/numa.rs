//! The NUMA memory policy of shard threads.
//!
//! A pinned shard stays on the CPUs of one node, and prefers that node's memory.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

const MPOL_DEFAULT: i32 = 0;
const MPOL_PREFERRED: i32 = 1;

/// A bit for each of the kernel's at most 1,024 nodes.
type NodeMask = [libc::c_ulong; 1024 / libc::c_ulong::BITS as usize];
/// The kernel uses one bit fewer than it is told.
const NODE_MASK_BITS: usize = 8 * size_of::<NodeMask>() + 1;

/// Some shard has set a policy, which the threads that it starts inherit.
static IS_POLICY_SET: AtomicBool = AtomicBool::new(false);

/// The calling thread's memory comes from the node it runs on now, while that has free pages. Does nothing on a machine
/// with one node, under a policy of the operator (`numactl`), or where a seccomp filter refuses the calls.
pub(crate) fn prefer_current_node() {
    let nodes = std::fs::read_to_string("/sys/devices/system/node/online").unwrap_or_default();
    if nodes.contains(['-', ',']) {
        let _ = prefer_current_node_unless_set();
    }
}

/// The NUMA node of `cpu`, or 0 if the kernel names none.
pub(crate) fn node_of(cpu: usize) -> u32 {
    let mut entries = std::fs::read_dir(format!("/sys/devices/system/cpu/cpu{cpu}")).into_iter().flatten().flatten();
    entries.find_map(|entry| entry.file_name().to_str()?.strip_prefix("node")?.parse().ok()).unwrap_or(0)
}

fn prefer_current_node_unless_set() -> io::Result<()> {
    if policy()?.0 == MPOL_DEFAULT {
        let mask = mask_of(current_node()?);
        IS_POLICY_SET.store(true, Ordering::Relaxed);
        set_policy(MPOL_PREFERRED, &mask)?;
    }
    Ok(())
}

/// For a thread that may run on any CPU: it must not keep the preference of the shard that started it.
pub(super) fn reset_inherited_policy() {
    if IS_POLICY_SET.load(Ordering::Relaxed) {
        let _ = set_policy(MPOL_DEFAULT, &NodeMask::default());
    }
}

fn mask_of(node: u32) -> NodeMask {
    let (word, bit) = ((node / libc::c_ulong::BITS) as usize, node % libc::c_ulong::BITS);
    std::array::from_fn(|index| libc::c_ulong::from(index == word) << bit)
}

fn current_node() -> io::Result<u32> {
    let (mut cpu, mut node) = (0u32, 0u32);
    // SAFETY: the kernel writes one number to each of the first two pointers, and ignores the third.
    checked(unsafe { libc::syscall(libc::SYS_getcpu, &raw mut cpu, &raw mut node, 0usize) })?;
    Ok(node)
}

fn policy() -> io::Result<(i32, NodeMask)> {
    let (mut mode, mut mask) = (0i32, NodeMask::default());
    // SAFETY: the kernel writes one number to `mode`, and no more bits than `mask` has.
    checked(unsafe {
        libc::syscall(libc::SYS_get_mempolicy, &raw mut mode, mask.as_mut_ptr(), NODE_MASK_BITS, 0usize, 0usize)
    })?;
    Ok((mode, mask))
}

fn set_policy(mode: i32, mask: &NodeMask) -> io::Result<()> {
    // SAFETY: the kernel reads no more bits than `mask` has.
    checked(unsafe { libc::syscall(libc::SYS_set_mempolicy, mode, mask.as_ptr(), NODE_MASK_BITS) })
}

fn checked(result: libc::c_long) -> io::Result<()> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::cores;

    const MPOL_INTERLEAVE: i32 = 3;

    /// Runs `test` on a pinned thread of its own, if this kernel and sandbox have memory policies.
    fn on_pinned_thread(test: fn()) {
        let cpu = cores::available()[0];
        let run = move || {
            cores::run_on(cpu);
            match set_policy(MPOL_DEFAULT, &NodeMask::default()) {
                Ok(()) => test(),
                Err(error) => println!("skipped: {error}"),
            }
        };
        std::thread::spawn(run).join().unwrap();
    }

    #[test]
    fn a_shard_prefers_its_node_and_the_threads_it_starts_do_not() {
        on_pinned_thread(|| {
            prefer_current_node_unless_set().unwrap();
            assert_eq!(policy().unwrap(), (MPOL_PREFERRED, mask_of(current_node().unwrap())));
            let unpinned = std::thread::spawn(|| {
                cores::run_anywhere_or_on(&[], 0);
                policy().unwrap().0
            });
            assert_eq!(unpinned.join().unwrap(), MPOL_DEFAULT);
        });
    }

    #[test]
    fn the_policy_of_the_operator_stays() {
        on_pinned_thread(|| {
            set_policy(MPOL_INTERLEAVE, &mask_of(current_node().unwrap())).unwrap();
            prefer_current_node_unless_set().unwrap();
            assert_eq!(policy().unwrap().0, MPOL_INTERLEAVE);
        });
    }
}
