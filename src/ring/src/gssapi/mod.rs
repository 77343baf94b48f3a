//! Kerberos through the system's GSS-API library. Calls read files and may wait for a KDC: not for a core's thread.

mod library;

use library::{Buffer, Handle, Library, Oid, Release, Store, library};
use nix::sys::memfd::{MFdFlags, memfd_create};
use std::ffi::{CStr, CString, c_int};
use std::os::fd::{AsRawFd, OwnedFd};
use std::ptr::{null, null_mut};
use std::sync::{Mutex, PoisonError};

const COMPLETE: u32 = 0;
const CONTINUE_NEEDED: u32 = 1;
const USAGE_INITIATE: c_int = 1;
const USAGE_ACCEPT: c_int = 2;
const STATUS_MAJOR: c_int = 1;
const STATUS_MINOR: c_int = 2;
/// The major status that says nothing but "see the minor status".
const FAILURE: u32 = 13 << 16;
const NO_CREDENTIAL: u32 = 7 << 16;
const FLAG_MUTUAL: u32 = 2;
const FLAG_SEQUENCE: u32 = 8;
const FLAG_INTEGRITY: u32 = 32;
const FLAG_ANONYMOUS: u32 = 64;

/// Why the library could not be loaded, or refused a call.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GssError {
    #[error(
        "GSSAPI needs {file} of MIT Kerberos 1.18 or newer: install libgssapi-krb5-2 (Debian, Ubuntu) or krb5-libs (Red \
         Hat, Alpine) ({cause})",
        file = library::FILE
    )]
    NoLibrary { cause: String },
    #[error("{file} or a file it includes is unreadable or not a valid Kerberos configuration")]
    InvalidConfig { file: String },
    #[error("cannot create the replay cache: {0}")]
    ReplayCache(#[source] nix::Error),
    /// The library's text for the status of a call (`gss_display_status`).
    #[error("{0}")]
    Status(String),
    #[error("a file name contains a NUL character")]
    NulInFileName,
    #[error("the token is not a Kerberos ticket of a named client")]
    NoNamedClient,
    #[error("the client's principal is not UTF-8")]
    PrincipalNotUtf8,
}

/// Makes the library read this `krb5.conf`. It takes the path from the environment only, so this has no effect once the
/// process has a second thread.
pub fn set_config_file(path: &str) {
    if std::fs::read_dir("/proc/self/task").is_ok_and(|threads| threads.count() == 1) {
        // SAFETY: there is no other thread that could read the environment.
        unsafe { std::env::set_var("KRB5_CONFIG", path) };
    }
}

/// The `krb5.conf` that the library reads.
pub fn config_file() -> String {
    std::env::var("KRB5_CONFIG").unwrap_or_else(|_| "/etc/krb5.conf".into())
}

/// Loads the library and `krb5.conf`, and returns its `default_realm`.
pub fn default_realm() -> Result<Option<String>, GssError> {
    let library = library()?;
    let (mut context, mut realm) = (null_mut(), null_mut());
    // SAFETY: the context and the string are used only after the call that made them succeeded, and freed once.
    unsafe {
        if (library.krb5_init_context)(&mut context) != 0 {
            return Err(GssError::InvalidConfig { file: config_file() });
        }
        let found = ((library.krb5_get_default_realm)(context, &mut realm) == 0).then(|| {
            let text = CStr::from_ptr(realm).to_string_lossy().into_owned();
            (library.krb5_free_default_realm)(context, realm);
            text
        });
        (library.krb5_free_context)(context);
        Ok(found)
    }
}

/// The process's replay cache. The library's default is a file in /var/tmp, which may be read-only; this is a file in
/// memory. The library reuses the entries that are older than the allowed clock skew.
fn replay_cache() -> Result<String, GssError> {
    static FILE: Mutex<Option<OwnedFd>> = Mutex::new(None);
    let mut slot = FILE.lock().unwrap_or_else(PoisonError::into_inner);
    let file = slot.take().map_or_else(|| memfd_create(c"kerberos-replay-cache", MFdFlags::MFD_CLOEXEC), Ok);
    let file = file.map_err(GssError::ReplayCache)?;
    Ok(format!("file2:/proc/self/fd/{}", slot.insert(file).as_raw_fd()))
}

fn input(bytes: &[u8]) -> Buffer {
    Buffer { length: bytes.len(), value: bytes.as_ptr() }
}

/// The outcome of a call that was not an error.
struct Outcome {
    output: Vec<u8>,
    is_complete: bool,
}

impl Library {
    /// Runs a function with a minor status and an output buffer, which it must leave empty or have the library fill.
    fn raw_call(&self, function: impl FnOnce(*mut u32, *mut Buffer) -> u32) -> (u32, u32, Vec<u8>) {
        let (mut minor, mut buffer) = (0, Buffer { length: 0, value: null() });
        let major = function(&mut minor, &mut buffer);
        let mut output = Vec::new();
        if !buffer.value.is_null() {
            // SAFETY: the library allocated `length` bytes; they are copied, then released once.
            unsafe {
                output.extend_from_slice(std::slice::from_raw_parts(buffer.value, buffer.length));
                (self.gss_release_buffer)(&mut 0, &mut buffer);
            }
        }
        (major, minor, output)
    }

    fn call(&self, function: impl FnOnce(*mut u32, *mut Buffer) -> u32) -> Result<Outcome, GssError> {
        let (major, minor, output) = self.raw_call(function);
        let (status, kind) = match major {
            COMPLETE | CONTINUE_NEEDED => return Ok(Outcome { output, is_complete: major == COMPLETE }),
            FAILURE | NO_CREDENTIAL if minor != 0 => (minor, STATUS_MINOR),
            _ => (major, STATUS_MAJOR),
        };
        // SAFETY: all pointers are to live locals; the mechanism may be null.
        let display = |minor, text| unsafe { (self.gss_display_status)(minor, status, kind, null(), &mut 0, text) };
        // The text may quote names that the peer chose.
        Err(GssError::Status(String::from_utf8_lossy(&self.raw_call(display).2).replace(char::is_control, "?")))
    }

    fn no_name(&self) -> Owned {
        Owned { handle: null_mut(), release: self.gss_release_name }
    }

    fn import_name(&self, text: &str, name_type: Oid) -> Result<Owned, GssError> {
        let (mut name, text) = (self.no_name(), input(text.as_bytes()));
        // SAFETY: the text outlives the call, which copies it.
        self.call(|minor, _| unsafe { (self.gss_import_name)(minor, &text, name_type, &mut name.handle) })?;
        Ok(name)
    }
}

/// A name or a credential, or null.
struct Owned {
    handle: Handle,
    release: Release,
}

impl Drop for Owned {
    fn drop(&mut self) {
        if !self.handle.is_null() {
            // SAFETY: `release` is the function for this kind of handle, which has no other owner.
            unsafe { (self.release)(&mut 0, &mut self.handle) };
        }
    }
}

/// One side of one authentication, with its credential.
pub struct Context {
    library: &'static Library,
    credential: Owned,
    handle: Handle,
}

// SAFETY: MIT's handles are not tied to a thread, and every use needs `&mut self`.
unsafe impl Send for Context {}

impl Context {
    /// For a service whose keys are in `keytab`, or in the default keytab.
    pub fn acceptor(principal: &str, keytab: Option<&str>) -> Result<Self, GssError> {
        Self::new(Some(principal), USAGE_ACCEPT, &[(c"keytab", keytab), (c"rcache", Some(&replay_cache()?))])
    }

    /// For a client whose tickets are in `cache`, or in the default cache. With a keytab the library fills and
    /// refreshes the cache.
    pub fn initiator(principal: Option<&str>, cache: Option<&str>, keytab: Option<&str>) -> Result<Self, GssError> {
        Self::new(principal, USAGE_INITIATE, &[(c"ccache", cache), (c"client_keytab", keytab)])
    }

    fn new(principal: Option<&str>, usage: c_int, store: &[(&CStr, Option<&str>)]) -> Result<Self, GssError> {
        let library = library()?;
        let name = principal.map_or(Ok(library.no_name()), |text| library.import_name(text, library.principal_name))?;
        let given = store.iter().filter_map(|&(key, value)| Some(CString::new(value?).map(|value| (key, value))));
        let given = given.collect::<Result<Vec<_>, _>>().map_err(|_| GssError::NulInFileName)?;
        let elements: Vec<_> = given.iter().map(|(key, value)| [key.as_ptr(), value.as_ptr()]).collect();
        let store = Store { count: elements.len() as u32, elements: elements.as_ptr() };
        let store = if elements.is_empty() { null() } else { &raw const store };
        let mut credential = Owned { handle: null_mut(), release: library.gss_release_cred };
        let (acquire, mechanisms) = (library.gss_acquire_cred_from, library.kerberos_only);
        // SAFETY: the name and the store outlive the call, which copies them. Asking for the lifetime makes the library
        // look for the tickets now, not at first use.
        library.call(|minor, _| unsafe {
            acquire(minor, name.handle, u32::MAX, mechanisms, usage, store, &mut credential.handle, null_mut(), &mut 0)
        })?;
        Ok(Self { library, credential, handle: null_mut() })
    }

    /// Verifies a client's first token. Returns its principal, and the reply if it wants mutual authentication.
    pub fn accept(&mut self, token: &[u8]) -> Result<(String, Vec<u8>), GssError> {
        let library = self.library;
        let (mut client, mut flags) = (library.no_name(), 0);
        // SAFETY: the handles are live or null, the token outlives the call, and the null outputs are optional.
        let accepted = library.call(|minor, reply| unsafe {
            (library.gss_accept_sec_context)(
                minor,
                &mut self.handle,
                self.credential.handle,
                &input(token),
                null_mut(),
                &mut client.handle,
                null_mut(),
                reply,
                &mut flags,
                null_mut(),
                null_mut(),
            )
        })?;
        if !accepted.is_complete || flags & FLAG_ANONYMOUS != 0 {
            return Err(GssError::NoNamedClient);
        }
        // SAFETY: a complete context has returned the client's name.
        let name = library
            .call(|minor, text| unsafe { (library.gss_display_name)(minor, client.handle, text, null_mut()) })?;
        let name = String::from_utf8(name.output).map_err(|_| GssError::PrincipalNotUtf8)?;
        Ok((name, accepted.output))
    }

    /// Authenticates mutually with `service@host`; the first `reply` is empty. Returns the next token and whether the
    /// context is established.
    pub fn initiate(&mut self, service: &str, reply: &[u8]) -> Result<(Vec<u8>, bool), GssError> {
        let library = self.library;
        let target = library.import_name(service, library.service_name)?;
        // SAFETY: the handles are live or null, the reply outlives the call, and the null outputs are optional.
        let outcome = library.call(|minor, token| unsafe {
            (library.gss_init_sec_context)(
                minor,
                self.credential.handle,
                &mut self.handle,
                target.handle,
                library.kerberos,
                FLAG_MUTUAL | FLAG_SEQUENCE | FLAG_INTEGRITY,
                0,
                null_mut(),
                &input(reply),
                null_mut(),
                token,
                null_mut(),
                null_mut(),
            )
        })?;
        Ok((outcome.output, outcome.is_complete))
    }

    /// Signs a message with the session key (`gss_wrap`).
    pub fn sign(&mut self, message: &[u8]) -> Result<Vec<u8>, GssError> {
        let (library, message) = (self.library, input(message));
        // SAFETY: the message outlives the call; the library refuses a null or incomplete context.
        let wrap = |minor, token| unsafe { (library.gss_wrap)(minor, self.handle, 0, 0, &message, null_mut(), token) };
        Ok(library.call(wrap)?.output)
    }

    /// The message that the peer signed (`gss_unwrap`).
    pub fn verify(&mut self, token: &[u8]) -> Result<Vec<u8>, GssError> {
        // The library rearranges the token in place.
        let mut copy = token.to_vec();
        let (library, token) = (self.library, Buffer { length: copy.len(), value: copy.as_mut_ptr() });
        // SAFETY: the copy is writable and outlives the call; the library refuses a null or incomplete context.
        let outcome = library.call(|minor, message| unsafe {
            (library.gss_unwrap)(minor, self.handle, &token, message, null_mut(), null_mut())
        })?;
        Ok(outcome.output)
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        if !self.handle.is_null() {
            // SAFETY: the context has no other owner. The library wipes its keys.
            unsafe { (self.library.gss_delete_sec_context)(&mut 0, &mut self.handle, null_mut()) };
        }
    }
}
