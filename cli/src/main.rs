//! The `tenure` binary. All logic is in the library.

use std::io::Write;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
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
