//! Finds and stores the CLI's token. The environment takes precedence over the token files in the
//! home directory.

use std::{
    fs::{self, OpenOptions, Permissions},
    io::{self, ErrorKind, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
};

use tenure_client::Secret;
use tenure_core::types::text;
use zeroize::Zeroizing;

use crate::{console::Console, env::Env, failure::Failure};

/// Tenure's token file. It is read first, and is the only one that is written.
pub(crate) const TENURE_TOKEN_FILE: &str = ".tenure-token";
/// The Vault CLI's token file.
pub(crate) const VAULT_TOKEN_FILE: &str = ".vault-token";

/// Returns the current token, if there is one.
pub(crate) fn find(env: &Env, console: &mut Console) -> Result<Option<Secret>, Failure> {
    find_in(env, &[TENURE_TOKEN_FILE, VAULT_TOKEN_FILE], console)
}

/// Returns the token from the environment, or else from the first of these files that has one.
pub(crate) fn find_in(
    env: &Env,
    files: &[&str],
    console: &mut Console,
) -> Result<Option<Secret>, Failure> {
    if let Some(token) = env.setting("TOKEN") {
        return Ok(Some(Secret::new(token)));
    }
    for name in files {
        let Some(path) = env.home_file(name) else {
            continue;
        };
        if let Some(token) = read(&path, console)? {
            return Ok(Some(token));
        }
    }
    Ok(None)
}

fn read(path: &Path, console: &mut Console) -> Result<Option<Secret>, Failure> {
    let failed =
        |error: io::Error| Failure::local(format!("Error reading {}: {error}", path.display()));
    let metadata = match fs::metadata(path) {
        Ok(metadata) => metadata,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(error)),
    };

    let bytes = Zeroizing::new(fs::read(path).map_err(failed)?);
    let content = text::from_utf8(&bytes).map_err(|error| failed(io::Error::other(error)))?;
    let token = Secret::new(text::trim(content));
    if token.is_empty() {
        return Ok(None);
    }

    if metadata.permissions().mode() & 0o077 != 0 {
        console.error(&format!(
            "WARNING! {0} is accessible to other users. Run: chmod 600 {0}",
            path.display()
        ));
    }

    Ok(Some(token))
}

/// Stores the token in a file that only its owner can read, and returns the file's path.
pub(crate) fn store(token: &str, env: &Env) -> io::Result<PathBuf> {
    let path = env
        .home_file(TENURE_TOKEN_FILE)
        .ok_or_else(|| io::Error::other("HOME is not set"))?;
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&path)?;

    // The path may be a link to /dev/null, whose mode must not change.
    if file.metadata()?.is_file() {
        file.set_permissions(Permissions::from_mode(0o600))?;
    }

    file.write_all(token.as_bytes())?;
    Ok(path)
}
