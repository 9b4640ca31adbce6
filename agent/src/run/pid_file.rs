//! The agent's PID file.

use std::path::{Path, PathBuf};

use super::RunError;

/// A PID file that is removed on drop.
pub(super) struct PidFile(PathBuf);

impl PidFile {
    pub(super) fn write(path: &Path) -> Result<Self, RunError> {
        let id = std::process::id();
        std::fs::write(path, format!("{id}\n")).map_err(|source| RunError::Io {
            what: format!("pid_file: {}", path.display()),
            source,
        })?;
        Ok(Self(path.to_owned()))
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        // Another agent may have overwritten it since.
        let own_pid_line = format!("{}\n", std::process::id());
        if std::fs::read_to_string(&self.0).is_ok_and(|text| text == own_pid_line) {
            let _ = std::fs::remove_file(&self.0);
        }
    }
}
