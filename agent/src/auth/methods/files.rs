//! Reads secrets from files. Reads are size-limited and trimmed of whitespace and a byte order
//! mark, and the last value is cached in case the file is deleted.

use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

use tenure_client::Secret;
use tenure_core::types::text;
use zeroize::Zeroizing;

use crate::limits::SECRET_FILE_BYTES_MAX;

/// Starts a path that names an environment variable instead of a file.
pub(crate) const VARIABLE_SCHEME: &str = "env://";

/// A file that holds a secret, and the last value read from it.
#[derive(Clone, Debug)]
pub(super) struct SecretFile {
    path: PathBuf,
    cached: Option<Secret>,
}

/// Compares only the path, not the cached value.
impl PartialEq for SecretFile {
    fn eq(&self, other: &Self) -> bool {
        self.path == other.path
    }
}

impl Eq for SecretFile {}

impl SecretFile {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, cached: None }
    }

    /// Returns a source without a file, which always yields `secret`.
    pub(super) fn from_secret(secret: Secret) -> Self {
        Self {
            path: PathBuf::new(),
            cached: Some(secret),
        }
    }

    /// Returns the file's secret, or the cached one if the file cannot be read.
    pub(super) async fn read(&mut self) -> Result<Secret, String> {
        let path = self.path.clone();
        let read = tokio::task::spawn_blocking(move || read(&path)).await;
        let problem = match read.unwrap_or_else(|_| Err("the read was interrupted".to_owned())) {
            Ok(Some(secret)) => {
                self.cached = Some(secret.clone());
                return Ok(secret);
            }
            Ok(None) => "is missing or empty".to_owned(),
            Err(problem) => problem,
        };
        let problem = format!("{}: {problem}", self.path.display());
        self.cached.clone().ok_or(problem)
    }

    /// Like [`Self::remove`], but deletes the target of a symbolic link.
    pub(super) async fn remove_target(&self) {
        if let Ok(target) = tokio::fs::canonicalize(&self.path).await {
            Self::new(target).remove().await;
        }
    }

    /// Deletes the file. Its secret stays cached.
    pub(super) async fn remove(&self) {
        match tokio::fs::remove_file(&self.path).await {
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => {
                let path = self.path.display();
                tracing::warn!(target: "tenure_agent::auth::handler", %path, %error, "failed to remove the secret file");
            }
        }
    }
}

/// Reads a secret. Returns `None` if the file is missing or empty.
pub(in crate::auth) fn read(path: &Path) -> Result<Option<Secret>, String> {
    if let Some(name) = path
        .to_str()
        .and_then(|path| path.strip_prefix(VARIABLE_SCHEME))
    {
        let value = Zeroizing::new(std::env::var(name).unwrap_or_default());
        return Ok(Some(Secret::new(text::trim(&value))).filter(|secret| !secret.is_empty()));
    }

    let file = match std::fs::File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error.to_string()),
    };

    let mut bytes = Zeroizing::new(Vec::new());
    file.take(SECRET_FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| error.to_string())?;
    if bytes.len() as u64 > SECRET_FILE_BYTES_MAX {
        return Err(format!("is longer than {SECRET_FILE_BYTES_MAX} bytes"));
    }

    let content = text::decode(&bytes).map_err(|error| error.to_string())?;
    let text = text::trim(&content);
    Ok((!text.is_empty()).then(|| Secret::new(text)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_mark_is_removed() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "\u{feff}role-id\r\n").unwrap();
        assert_eq!(read(file.path()).unwrap().unwrap().expose(), "role-id");
        std::fs::write(&file, b"\xff\xfer\0").unwrap();
        assert_eq!(read(file.path()).unwrap().unwrap().expose(), "r");
    }
}
