//! Builds the C libraries that tests preload into a node, and caches them next to the test
//! binaries.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// Returns the library for `faults/<name>.c`. Rebuilds it with `cc` if the source has changed.
pub fn library(name: &str) -> PathBuf {
    static BUILT: Mutex<BTreeMap<String, PathBuf>> = Mutex::new(BTreeMap::new());
    let mut built = BUILT.lock().unwrap_or_else(PoisonError::into_inner);
    built
        .entry(name.to_owned())
        .or_insert_with(|| build(name))
        .clone()
}

fn build(name: &str) -> PathBuf {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("faults/{name}.c"));
    let text = fs::read(&source).expect("failed to read the library's source");
    // The file name includes an FNV-1a hash of the source.
    let hash = text.iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let executable = std::env::current_exe().expect("failed to locate the test executable");
    let library_path = executable.with_file_name(format!("lib{name}-{hash:016x}.so"));
    if library_path.exists() {
        return library_path;
    }
    let temp_path = library_path.with_extension(format!("{}.new", std::process::id()));
    // The compiler needs the user's environment.
    #[allow(clippy::disallowed_methods)]
    let output = Command::new("cc")
        .args([
            "-shared",
            "-fPIC",
            "-O2",
            "-Wall",
            "-Wno-format-truncation",
            "-pthread",
            "-o",
        ])
        .arg(&temp_path)
        .arg(&source)
        .arg("-ldl")
        .output()
        .expect("a C compiler (cc) is needed for the tests that preload a library");
    assert!(
        output.status.success(),
        "cc: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    fs::rename(&temp_path, &library_path).expect("failed to move the library into place");
    library_path
}
