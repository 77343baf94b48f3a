//! The buffers that a connection lends to the ciphers for the time of one call into rustls.
//!
//! rustls's cipher traits have no argument for the caller's buffers: it takes each record in a `Vec` of its own, and copies
//! each plaintext into another. So the buffers go through the thread. While nothing is lent, as in the blocking clients,
//! the ciphers behave like those of rustls.

use corelog_ring::buffer::Buffer;
use corelog_ring::net::SendKey;
use rustls::ContentType;
use std::cell::RefCell;
use std::mem;

/// Where the records of a session go.
#[derive(Default)]
pub enum Output {
    /// To rustls.
    #[default]
    Rustls,
    /// To rustls, which puts them in order with the unencrypted ones. The latest key is kept for the kernel.
    Handshake(Option<Box<SendKey>>),
    /// Into this buffer, in the order of their sequence numbers. rustls gets empty records, which are dropped.
    Records(Buffer),
    /// The kernel encrypts, and application data goes to it directly. This is what it has to do first.
    Kernel(Vec<KernelStep>),
}

/// Something that rustls wants done on a socket with kernel TLS.
pub enum KernelStep {
    /// Send an alert or a handshake message.
    Send(ContentType, Vec<u8>),
    /// Encrypt with this key from here on.
    UpdateKey(Box<SendKey>),
}

/// Where the application data of the next record goes.
#[derive(Default)]
struct Destination {
    buffer: Buffer,
    /// The most that it takes. Zero after the first record: rustls accepts or refuses them one by one.
    wanted: usize,
    /// Bytes that wait in the buffer's room.
    decrypted: usize,
}

thread_local! {
    static OUTPUT: RefCell<Output> = RefCell::default();
    static DESTINATION: RefCell<Destination> = RefCell::default();
}

/// Runs `call` with its records going to `output`.
pub fn with_output<T>(output: &mut Output, call: impl FnOnce() -> T) -> T {
    OUTPUT.with_borrow_mut(|lent| mem::swap(lent, output));
    let outcome = call();
    OUTPUT.with_borrow_mut(|lent| mem::swap(lent, output));
    outcome
}

/// Runs `call`, which may decrypt up to `wanted` bytes into the room of `buffer`, and says how many. They are the start of a
/// record whose rest rustls has, and count only if rustls delivers that rest.
pub fn with_destination<T>(buffer: &mut Buffer, wanted: usize, call: impl FnOnce() -> T) -> (T, usize) {
    let mut exchange = |wanted| {
        DESTINATION.with_borrow_mut(|lent| {
            mem::swap(&mut lent.buffer, buffer);
            lent.wanted = wanted;
            mem::take(&mut lent.decrypted)
        })
    };
    exchange(wanted);
    let outcome = call();
    (outcome, exchange(0))
}

pub(super) fn output<T>(write: impl FnOnce(&mut Output) -> T) -> T {
    OUTPUT.with_borrow_mut(write)
}

/// rustls has a new key to send with.
pub(super) fn note_key(key: impl FnOnce() -> SendKey) {
    output(|output| match output {
        Output::Handshake(latest) => *latest = Some(Box::new(key())),
        Output::Kernel(steps) => steps.push(KernelStep::UpdateKey(Box::new(key()))),
        Output::Rustls | Output::Records(_) => {}
    });
}

/// Lets `decrypt` write `room_bytes` to the destination, if that takes `data_bytes` of application data. `decrypt` says how
/// many of them stay there.
pub(super) fn destination<E>(
    room_bytes: usize,
    data_bytes: usize,
    decrypt: impl FnOnce(&mut [u8]) -> Result<usize, E>,
) -> Option<Result<usize, E>> {
    DESTINATION.with_borrow_mut(|lent| {
        let fits = (1..=mem::take(&mut lent.wanted)).contains(&data_bytes) && room_bytes <= lent.buffer.spare_bytes();
        fits.then(|| decrypt(lent.buffer.room(room_bytes)).inspect(|kept| lent.decrypted = *kept))
    })
}
