//! The `tenure` binary. All logic is in the library.

mod allocator;

use std::io::Write;

fn main() {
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
