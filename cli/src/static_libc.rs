//! The setup that a statically linked glibc needs.

#![allow(unsafe_code)]

use std::ffi::{c_char, c_int};

unsafe extern "C" {
    fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
}

/// Restricts name lookups to the sources that are built into glibc. Otherwise it loads the modules in
/// `/etc/nsswitch.conf`, which belong to the host's glibc and crash this one.
pub fn use_built_in_name_services() {
    for (database, services) in [
        (c"hosts", c"files dns"),
        (c"services", c"files"),
        (c"passwd", c"files"),
        (c"group", c"files"),
    ] {
        // SAFETY: both pointers refer to NUL-terminated strings that are never freed.
        unsafe { __nss_configure_lookup(database.as_ptr(), services.as_ptr()) };
    }
}
