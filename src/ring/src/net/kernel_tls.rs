//! Kernel TLS for the sending direction: once a socket has a key, whatever is sent on it leaves as TLS records.

use super::stream::Stream;
use crate::{errno, sim};
use std::io;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::{AsRawFd, RawFd};
use std::time::Duration;

const HEADER_BYTES: usize = 4;
const IV_BYTES: usize = 12;
/// The start of an AES-GCM IV, which the kernel takes separately.
const SALT_BYTES: usize = 4;
const SEQUENCE_BYTES: usize = 8;
const INFO_BYTES_MAX: usize = HEADER_BYTES + IV_BYTES + 32 + SEQUENCE_BYTES;
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The cipher of a TLS session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cipher {
    /// AES-128-GCM.
    Aes128Gcm,
    /// AES-256-GCM.
    Aes256Gcm,
    /// ChaCha20-Poly1305.
    ChaCha20Poly1305,
}

impl Cipher {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Aes128Gcm, Self::Aes256Gcm, Self::ChaCha20Poly1305];

    /// Its usual name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Aes128Gcm => "AES-128-GCM",
            Self::Aes256Gcm => "AES-256-GCM",
            Self::ChaCha20Poly1305 => "ChaCha20-Poly1305",
        }
    }

    /// The length of a key.
    pub fn key_bytes(self) -> usize {
        if self == Self::Aes128Gcm { 16 } else { 32 }
    }

    fn info_bytes(self) -> usize {
        HEADER_BYTES + IV_BYTES + self.key_bytes() + SEQUENCE_BYTES
    }
}

/// The key that a session sends with, as the kernel's `tls12_crypto_info_*`. It is wiped when it is dropped.
pub struct SendKey {
    cipher: Cipher,
    is_tls13: bool,
    info: [u8; INFO_BYTES_MAX],
}

impl SendKey {
    /// A key whose next record has sequence number 0. `key` has [`Cipher::key_bytes`].
    pub fn new(cipher: Cipher, is_tls13: bool, key: &[u8], iv: &[u8; IV_BYTES]) -> Self {
        let version = if is_tls13 { libc::TLS_1_3_VERSION } else { libc::TLS_1_2_VERSION };
        let (id, (salt, iv)) = match cipher {
            Cipher::Aes128Gcm => (libc::TLS_CIPHER_AES_GCM_128, iv.split_at(SALT_BYTES)),
            Cipher::Aes256Gcm => (libc::TLS_CIPHER_AES_GCM_256, iv.split_at(SALT_BYTES)),
            Cipher::ChaCha20Poly1305 => (libc::TLS_CIPHER_CHACHA20_POLY1305, iv.split_at(0)),
        };
        let mut this = Self { cipher, is_tls13, info: [0; INFO_BYTES_MAX] };
        let fields: [&[u8]; 5] = [&version.to_ne_bytes(), &id.to_ne_bytes(), iv, key, salt];
        this.info.iter_mut().zip(fields.into_iter().flatten()).for_each(|(to, from)| *to = *from);
        this
    }

    /// Its cipher.
    pub fn cipher(&self) -> Cipher {
        self.cipher
    }

    /// Sets the sequence number of the next record. With AES-GCM in TLS 1.2 that is also the record's explicit nonce.
    pub fn set_sequence(&mut self, sequence: u64) {
        let end = self.cipher.info_bytes();
        self.info[end - SEQUENCE_BYTES..end].copy_from_slice(&sequence.to_be_bytes());
        if !self.is_tls13 && self.cipher != Cipher::ChaCha20Poly1305 {
            self.info[HEADER_BYTES..][..SEQUENCE_BYTES].copy_from_slice(&sequence.to_be_bytes());
        }
    }

    fn sequence(&self) -> u64 {
        self.info[..self.cipher.info_bytes()].last_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
    }

    fn install(&self, socket: RawFd) -> io::Result<()> {
        set_option(socket, libc::SOL_TLS, libc::TLS_TX, &self.info[..self.cipher.info_bytes()])
    }

    fn blank(cipher: Cipher) -> Self {
        Self::new(cipher, true, &[0; 32][..cipher.key_bytes()], &[0; IV_BYTES])
    }
}

impl Drop for SendKey {
    fn drop(&mut self) {
        // SAFETY: the pointer comes from an exclusive reference.
        unsafe { (&raw mut self.info).write_volatile([0; INFO_BYTES_MAX]) };
    }
}

/// What this kernel's TLS can do.
#[derive(Clone, Copy, Debug)]
pub struct KernelTls {
    ciphers: [bool; Cipher::ALL.len()],
    updates_keys: bool,
}

impl KernelTls {
    /// Tries each cipher on a loopback connection of its own. That also makes the kernel load the ciphers' modules, which
    /// a core must not wait for. Blocking.
    ///
    /// # Errors
    /// `NotFound` where the module `tls` is not loaded, or the kernel has none of the ciphers.
    pub fn probe() -> io::Result<Self> {
        if sim::is_active() {
            return Err(io::ErrorKind::NotFound.into());
        }
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let mut found = Self { ciphers: Default::default(), updates_keys: false };
        for cipher in Cipher::ALL {
            let socket = TcpStream::connect_timeout(&listener.local_addr()?, PROBE_TIMEOUT)?;
            attach_protocol(socket.as_raw_fd())?;
            let install = || SendKey::blank(cipher).install(socket.as_raw_fd()).is_ok();
            if install() {
                found.ciphers[cipher as usize] = true;
                found.updates_keys = install();
            }
        }
        if found.ciphers.contains(&true) { Ok(found) } else { Err(io::ErrorKind::NotFound.into()) }
    }

    /// Whether it encrypts with `cipher`.
    pub fn has(self, cipher: Cipher) -> bool {
        self.ciphers[cipher as usize]
    }

    /// Whether a socket's key can be replaced, as from Linux 6.14.
    pub fn updates_keys(self) -> bool {
        self.updates_keys
    }
}

impl Stream {
    /// From now on the kernel encrypts what is sent. Receiving is not affected.
    ///
    /// # Errors
    /// The kernel cannot. The socket then works as before.
    pub fn start_kernel_tls(&self, key: &SendKey) -> io::Result<()> {
        attach_protocol(self.socket().fd())?;
        key.install(self.socket().fd())?;
        self.set_kernel_tls();
        Ok(())
    }

    /// Replaces the key, after a KeyUpdate message was sent.
    pub fn update_send_key(&self, key: &SendKey) -> io::Result<()> {
        key.install(self.socket().fd())
    }

    /// How many records were encrypted with the present key, which is for `cipher`.
    pub fn records_sent(&self, cipher: Cipher) -> io::Result<u64> {
        let (mut key, mut len) = (SendKey::blank(cipher), cipher.info_bytes() as libc::socklen_t);
        // SAFETY: the kernel writes at most `len` bytes, which `info` has.
        let status = unsafe {
            libc::getsockopt(
                self.socket().fd(),
                libc::SOL_TLS,
                libc::TLS_TX,
                key.info.as_mut_ptr().cast(),
                &raw mut len,
            )
        };
        errno::of_call(status as isize).map(|_| key.sequence())
    }

    /// Sends an alert or a handshake message as a record of `content_type`, and says how many of its bytes the socket took.
    /// That is none while it is full: wait for [`Self::writable`] then.
    pub fn send_control_record(&self, content_type: u8, payload: &[u8]) -> io::Result<usize> {
        #[repr(C)]
        struct RecordType {
            header: libc::cmsghdr,
            content_type: u8,
        }
        let mut vector = libc::iovec { iov_base: payload.as_ptr().cast_mut().cast(), iov_len: payload.len() };
        // SAFETY: all zeroes is valid for both headers. A control message's data follows its header without padding, and the
        // kernel reads the message and the payload during the call only.
        let sent = unsafe {
            let mut control = RecordType { header: std::mem::zeroed(), content_type };
            control.header.cmsg_level = libc::SOL_TLS;
            control.header.cmsg_type = libc::TLS_SET_RECORD_TYPE;
            control.header.cmsg_len = libc::CMSG_LEN(1) as _;
            let mut message: libc::msghdr = std::mem::zeroed();
            message.msg_iov = &raw mut vector;
            message.msg_iovlen = 1;
            message.msg_control = (&raw mut control).cast();
            message.msg_controllen = libc::CMSG_LEN(1) as _;
            libc::sendmsg(self.socket().fd(), &raw const message, libc::MSG_NOSIGNAL | libc::MSG_DONTWAIT)
        };
        super::send::unless_passing(errno::of_call(sent))
    }
}

fn attach_protocol(socket: RawFd) -> io::Result<()> {
    set_option(socket, libc::IPPROTO_TCP, libc::TCP_ULP, b"tls")
}

fn set_option(socket: RawFd, level: libc::c_int, name: libc::c_int, value: &[u8]) -> io::Result<()> {
    // SAFETY: the kernel reads `value` during the call only.
    let status =
        unsafe { libc::setsockopt(socket, level, name, value.as_ptr().cast(), value.len() as libc::socklen_t) };
    errno::of_call(status as isize).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_sizes_of_the_kernels_structures() {
        let sizes = [
            size_of::<libc::tls12_crypto_info_aes_gcm_128>(),
            size_of::<libc::tls12_crypto_info_aes_gcm_256>(),
            size_of::<libc::tls12_crypto_info_chacha20_poly1305>(),
        ];
        assert_eq!(Cipher::ALL.map(Cipher::info_bytes), sizes);
    }

    #[test]
    fn only_aes_gcm_in_tls_1_2_continues_its_nonces_at_the_sequence_number() {
        for (cipher, is_tls13, expected) in [
            (Cipher::Aes256Gcm, false, 3u64.to_be_bytes()),
            (Cipher::Aes256Gcm, true, [7; 8]),
            (Cipher::ChaCha20Poly1305, false, [7; 8]),
        ] {
            let mut key = SendKey::new(cipher, is_tls13, &[1; 32], &[7; IV_BYTES]);
            key.set_sequence(3);
            assert_eq!((key.sequence(), &key.info[HEADER_BYTES..][..8]), (3, &expected[..]));
        }
    }
}
