//! The C interface of MIT Kerberos (RFC 2744 and MIT's credential stores), loaded on first use.

use super::GssError;
use std::ffi::{c_char, c_int, c_void};
use std::sync::OnceLock;

pub(super) const FILE: &str = "libgssapi_krb5.so.2";

/// An opaque name, credential or context.
pub(super) type Handle = *mut c_void;
/// An OID or a set of OIDs that the library owns.
pub(super) type Oid = *const c_void;
pub(super) type Release = unsafe extern "C" fn(*mut u32, *mut Handle) -> u32;

/// `gss_buffer_desc`
#[repr(C)]
pub(super) struct Buffer {
    pub length: usize,
    pub value: *const u8,
}

/// `gss_key_value_set_desc`: each element is a key and a value.
#[repr(C)]
pub(super) struct Store {
    pub count: u32,
    pub elements: *const [*const c_char; 2],
}

macro_rules! library {
    ($(static $variable:ident = $symbol:literal;)* $(fn $function:ident($($argument:ty),*) $(-> $result:ty)?;)*) => {
        pub(super) struct Library {
            $(pub $variable: Oid,)*
            $(pub $function: unsafe extern "C" fn($($argument),*) $(-> $result)?,)*
            _loaded: libloading::Library,
        }

        fn load(file: &str) -> Result<Library, libloading::Error> {
            // SAFETY: the library's initializers have no preconditions. The types are those of gssapi.h, gssapi_ext.h
            // and krb5.h, and the addresses are kept beside the handle that keeps them valid.
            unsafe {
                let loaded = libloading::Library::new(file)?;
                $(let $variable = **loaded.get::<*const Oid>($symbol)?;)*
                $(let $function = *loaded.get(stringify!($function))?;)*
                Ok(Library { $($variable,)* $($function,)* _loaded: loaded })
            }
        }
    };
}

library! {
    static kerberos = "gss_mech_krb5";
    static kerberos_only = "gss_mech_set_krb5";
    static principal_name = "GSS_KRB5_NT_PRINCIPAL_NAME";
    static service_name = "GSS_C_NT_HOSTBASED_SERVICE";
    fn gss_import_name(*mut u32, *const Buffer, Oid, *mut Handle) -> u32;
    fn gss_display_name(*mut u32, Handle, *mut Buffer, *mut Oid) -> u32;
    fn gss_display_status(*mut u32, u32, c_int, Oid, *mut u32, *mut Buffer) -> u32;
    fn gss_acquire_cred_from(*mut u32, Handle, u32, Oid, c_int, *const Store, *mut Handle, *mut Oid, *mut u32) -> u32;
    fn gss_accept_sec_context(
        *mut u32, *mut Handle, Handle, *const Buffer, Handle, *mut Handle, *mut Oid, *mut Buffer, *mut u32, *mut u32,
        *mut Handle
    ) -> u32;
    fn gss_init_sec_context(
        *mut u32, Handle, *mut Handle, Handle, Oid, u32, u32, Handle, *const Buffer, *mut Oid, *mut Buffer, *mut u32,
        *mut u32
    ) -> u32;
    fn gss_wrap(*mut u32, Handle, c_int, u32, *const Buffer, *mut c_int, *mut Buffer) -> u32;
    fn gss_unwrap(*mut u32, Handle, *const Buffer, *mut Buffer, *mut c_int, *mut u32) -> u32;
    fn gss_release_buffer(*mut u32, *mut Buffer) -> u32;
    fn gss_release_name(*mut u32, *mut Handle) -> u32;
    fn gss_release_cred(*mut u32, *mut Handle) -> u32;
    fn gss_delete_sec_context(*mut u32, *mut Handle, *mut Buffer) -> u32;
    fn krb5_init_context(*mut Handle) -> i32;
    fn krb5_get_default_realm(Handle, *mut *mut c_char) -> i32;
    fn krb5_free_default_realm(Handle, *mut c_char);
    fn krb5_free_context(Handle);
}

// SAFETY: the pointers are to constants of the library, whose functions may be called from any thread.
unsafe impl Send for Library {}
// SAFETY: as above; nothing is written after loading.
unsafe impl Sync for Library {}

/// The library, which stays loaded until the process ends.
pub(super) fn library() -> Result<&'static Library, GssError> {
    static LIBRARY: OnceLock<Result<Library, GssError>> = OnceLock::new();
    let missing = |error: libloading::Error| {
        let cause = std::error::Error::source(&error).map_or_else(|| error.to_string(), ToString::to_string);
        GssError::NoLibrary { cause }
    };
    LIBRARY.get_or_init(|| load(FILE).map_err(missing)).as_ref().map_err(Clone::clone)
}
