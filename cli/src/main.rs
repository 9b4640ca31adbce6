//! The `tenure` binary. All logic is in the library.

#[cfg(feature = "server")]
mod allocator;
#[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
mod static_libc;

use std::io::Write;

fn main() {
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    static_libc::use_built_in_name_services();

    #[cfg(feature = "server")]
    if std::env::args_os()
        .nth(1)
        .is_some_and(|command| command == "server")
    {
        allocator::release_unused_memory();
    }

    let code = tenure_cli::main(std::env::args_os());
    let _ = std::io::stdout().flush();

    // A normal exit destroys RocksDB's global objects. That aborts the process, or hangs it, if a
    // thread is still waiting for a slow disk after the shutdown timeout.
    // SAFETY: `_exit` has no preconditions.
    #[allow(unsafe_code)]
    unsafe {
        libc::_exit(code.into())
    }
}
