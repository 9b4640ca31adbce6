//! Finds the executable before any secret is read, so that no secret can select it.

use std::ffi::OsStr;
use std::path::PathBuf;

use rustix::fs::{Access, access};

use super::LaunchError;

/// The search path if `PATH` is unset, as in `execvp`.
const DEFAULT_PATH: &str = "/bin:/usr/bin";

/// Returns the path of the executable that a shell would run for `name`. It contains a slash.
pub(super) fn resolve(name: &OsStr) -> Result<PathBuf, LaunchError> {
    let candidates: Vec<PathBuf> = if name.as_encoded_bytes().contains(&b'/') {
        vec![name.into()]
    } else {
        let search = std::env::var_os("PATH").unwrap_or_else(|| DEFAULT_PATH.into());
        // An empty entry is the current directory.
        let directories =
            std::env::split_paths(&search).map(|entry| PathBuf::from(".").join(entry));
        let files = directories.map(|directory| directory.join(name));
        files.filter(|file| !file.is_dir()).collect()
    };

    let is_executable = |file: &&PathBuf| file.is_file() && access(*file, Access::EXEC_OK).is_ok();
    if let Some(file) = candidates.iter().find(is_executable) {
        return Ok(file.clone());
    }

    Err(match candidates.iter().find(|file| file.exists()) {
        Some(file) => {
            LaunchError::NotExecutable(format!("{}: not an executable file", file.display()))
        }
        None => LaunchError::NotFound(name.display().to_string()),
    })
}
