//! What tests ask of a socket.

use super::Stream;

impl Stream {
    /// Bytes that the socket has accepted and not yet sent.
    pub fn unsent_bytes(&self) -> usize {
        let mut bytes: libc::c_int = 0;
        // SAFETY: the kernel writes one integer.
        assert_eq!(unsafe { libc::ioctl(self.socket().fd(), libc::SIOCOUTQNSD, &raw mut bytes) }, 0);
        bytes as usize
    }
}
