//! The differences between Linux and macOS.

pub(crate) use self::current::*;

#[cfg(target_os = "linux")]
mod current {
    use std::{
        io,
        os::{linux::net::SocketAddrExt, unix::net::SocketAddr},
    };

    use rustix::{
        mm::{MlockAllFlags, mlockall},
        process::{DumpableBehavior, Resource, getrlimit, set_dumpable_behavior},
    };

    /// Keeps this process's memory from debuggers, and out of swap if `RLIMIT_MEMLOCK` is unlimited.
    /// With a finite limit, locking would make later allocations fail.
    pub(crate) fn protect_memory() {
        if set_dumpable_behavior(DumpableBehavior::NotDumpable).is_err() {
            tracing::warn!("failed to disable core dumps");
        }

        let unlimited = getrlimit(Resource::Memlock).current.is_none();
        let flags = MlockAllFlags::CURRENT | MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT;
        if !unlimited || mlockall(flags).is_err() {
            tracing::info!(
                "memory is not locked; disable swap, or raise the locked memory limit \
                 (LimitMEMLOCK=infinity)"
            );
        }
    }

    /// Returns the address of a socket in the abstract namespace.
    pub(crate) fn abstract_socket(name: &[u8]) -> io::Result<SocketAddr> {
        SocketAddr::from_abstract_name(name)
    }
}

#[cfg(target_os = "macos")]
mod current {
    use std::{io, os::unix::net::SocketAddr};

    /// Does nothing: macOS has no `mlockall`, and encrypts its swap.
    pub(crate) fn protect_memory() {}

    pub(crate) fn abstract_socket(_: &[u8]) -> io::Result<SocketAddr> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
