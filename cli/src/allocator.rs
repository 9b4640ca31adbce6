//! The binary's memory allocator.

use std::{thread, time::Duration};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const RELEASE_INTERVAL: Duration = Duration::from_secs(1);

// SAFETY: the `mimalloc` crate links this function, which any thread may call at any time.
#[allow(unsafe_code)]
unsafe extern "C" {
    safe fn mi_collect(force: bool);
}

/// Starts a thread that returns unused memory to the operating system. mimalloc itself does that only
/// while the process allocates, so a quiet server would keep the memory of its last burst.
pub fn release_unused_memory() {
    let release = || loop {
        // mimalloc ignores a thread that has never allocated.
        drop(std::hint::black_box(Box::new(0)));

        thread::sleep(RELEASE_INTERVAL);
        mi_collect(false);
    };

    // The server also works without the thread.
    let _ = thread::Builder::new()
        .name("allocator".to_owned())
        .spawn(release);
}
