//! Chooses the clusters' data directory. It should be on a real disk, because fsync dominates write
//! latency.

use std::{env, fs, path::PathBuf};

use tenure_tests::server_cluster::Outcome;

/// File system names by their `statfs(2)` magic number.
const FILE_SYSTEMS: [(u64, &str); 7] = [
    (0xef53, "ext4"),
    (0x5846_5342, "xfs"),
    (0x9123_683e, "btrfs"),
    (0x2fc1_2fc1, "zfs"),
    (0x794c_7630, "overlayfs"),
    (0x6969, "nfs"),
    (TMPFS, "tmpfs"),
];
const TMPFS: u64 = 0x0102_1994;

/// Returns the given directory, or else the build's target directory, and prints its file system
/// type.
///
/// # Errors
/// Fails if the directory cannot be created or inspected.
pub fn choose(requested_dir: Option<PathBuf>) -> Outcome<PathBuf> {
    let target = || env::var_os("CARGO_TARGET_DIR").map_or("target".into(), PathBuf::from);
    let dir = requested_dir.unwrap_or_else(target);
    let failed = |error: std::io::Error| {
        format!(
            "failed to prepare the data directory {}: {error}",
            dir.display()
        )
    };
    fs::create_dir_all(&dir).map_err(failed)?;
    let absolute_dir = fs::canonicalize(&dir).map_err(failed)?;

    let stats = rustix::fs::statfs(&absolute_dir).map_err(|error| failed(error.into()))?;
    let magic = stats.f_type as u64 & u64::from(u32::MAX);
    let name = FILE_SYSTEMS.iter().find(|(number, _)| *number == magic);
    let name = name.map_or_else(
        || format!("type {magic:#x}"),
        |(_, name)| (*name).to_owned(),
    );

    println!("Data directory: {} ({name})", absolute_dir.display());
    if magic == TMPFS {
        eprintln!(
            "WARNING: the data directory is on tmpfs, so the results do not include disk writes"
        );
    }
    Ok(absolute_dir)
}
