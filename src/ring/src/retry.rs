//! Retries of blocking calls that fail because a resource is about to be released: the locks and ports of a process
//! that was just killed, or file descriptors.

use crate::runtime::Disk;
use crate::{errno, runtime};
use std::io;
use std::thread::sleep;
use std::time::{Duration, Instant};

const RETRY_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// Between two attempts that lack resources.
pub const SHORTAGE_PAUSE: Duration = Duration::from_millis(200);

/// Retries for a few seconds while the error is of the kind `in_use`. Blocking; for startup only.
///
/// # Errors
/// The error of the last attempt.
pub fn while_in_use<T>(in_use: io::ErrorKind, attempt: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    retry_while(|e| e.kind() == in_use, attempt)
}

/// Retries while no file descriptor is free: logs close their idle files meanwhile. Blocking; never on a shard.
///
/// # Errors
/// The error of the last attempt.
pub(super) fn while_out_of_descriptors<T>(attempt: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    retry_while(|e| matches!(e.raw_os_error(), Some(libc::EMFILE | libc::ENFILE)), attempt)
}

/// Runs `step` on the threads of `disk`, again and again while space, descriptors or memory are lacking. For work that cannot be
/// undone. It occupies no thread between the attempts.
pub async fn through_shortage<S, T>(disk: Disk, mut state: S, step: fn(&mut S) -> io::Result<T>) -> (S, io::Result<T>)
where
    S: Send + 'static,
    T: Send + 'static,
{
    let mut is_logged = false;
    loop {
        match disk.run(move || (step(&mut state), state)).await {
            (Err(error), back) if errno::is_lack_of_resources(&error) => {
                if !std::mem::replace(&mut is_logged, true) {
                    tracing::warn!(%error, "a disk operation waits for resources");
                }
                state = back;
                runtime::sleep(SHORTAGE_PAUSE).await;
            }
            (result, state) => return (state, result),
        }
    }
}

fn retry_while<T>(retriable: impl Fn(&io::Error) -> bool, mut attempt: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let mut began = None;
    loop {
        match attempt() {
            Err(e) if retriable(&e) && began.get_or_insert_with(Instant::now).elapsed() < RETRY_TIMEOUT => {
                sleep(RETRY_INTERVAL);
            }
            outcome => return outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_given_kind_of_error_is_retried() {
        let mut tries = 0;
        let freed = while_in_use(io::ErrorKind::WouldBlock, || {
            tries += 1;
            if tries < 3 { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(tries) }
        });
        assert_eq!(freed.unwrap(), 3);
        let mut tries = 0;
        let failed = while_in_use(io::ErrorKind::WouldBlock, || {
            tries += 1;
            Err::<(), _>(io::ErrorKind::PermissionDenied.into())
        });
        assert_eq!((failed.unwrap_err().kind(), tries), (io::ErrorKind::PermissionDenied, 1));
    }
}
