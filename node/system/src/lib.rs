//! What differs between Unix and Windows, for the crates that the client links.
//!
//! It is for Bocage's own crates, and may change in any release.
#![doc(hidden)]
#![deny(unsafe_code)]

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;

/// The permission bits and owner that an archive records for a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ownership {
    pub mode: u32,
    pub user: u32,
    pub group: u32,
}

impl Ownership {
    #[must_use]
    pub const fn is_executable(self) -> bool {
        self.mode & 0o111 != 0
    }
}

/// Call it first in `main`. A static glibc would otherwise load this machine's modules for `/etc/nsswitch.conf`, and
/// with them a second, different glibc.
pub fn use_built_in_name_services() {
    #[cfg(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static"))]
    #[expect(unsafe_code, reason = "no library wraps this function")]
    {
        use std::ffi::{c_char, c_int};
        unsafe extern "C" {
            fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
        }
        for (database, services) in [(c"hosts", c"files dns"), (c"passwd", c"files")] {
            // SAFETY: both strings are static, and end in NUL.
            unsafe { __nss_configure_lookup(database.as_ptr(), services.as_ptr()) };
        }
    }
}
