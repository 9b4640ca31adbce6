//! Finds and stores the CLI's token. The environment takes precedence over the token helper,
//! which replaces the token files in the home directory.

mod helper;

use std::{
    fs::{self, OpenOptions, Permissions},
    io::{self, ErrorKind, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
};

use tenure_client::Secret;
use tenure_core::types::text;
use zeroize::Zeroizing;

use self::helper::TokenHelper;
pub(crate) use self::helper::unused_openbao_config;
use crate::{console::Console, env::Env, failure::Failure};

/// The file that `tenure` writes, and reads first.
const TENURE_TOKEN_FILE: &str = ".tenure-token";
/// The Vault CLI's token file, and the only one under the name `vault`.
pub(crate) const VAULT_TOKEN_FILE: &str = ".vault-token";

/// Returns the current token, if there is one. `address` is the server, unless the environment
/// selects it.
pub(crate) fn find(
    env: &Env,
    address: Option<&str>,
    console: &mut Console,
) -> Result<Option<Secret>, Failure> {
    let files: &[&str] = if env.is_vault() {
        &[VAULT_TOKEN_FILE]
    } else {
        &[TENURE_TOKEN_FILE, VAULT_TOKEN_FILE]
    };

    find_in(env, address, files, console)
}

/// Returns the token from the environment, or else from the token helper. Without a helper,
/// returns it from the first of these files that has one.
pub(crate) fn find_in(
    env: &Env,
    address: Option<&str>,
    files: &[&str],
    console: &mut Console,
) -> Result<Option<Secret>, Failure> {
    if let Some(token) = env.setting("TOKEN") {
        return Ok(Some(Secret::new(token)));
    }

    if let Some(helper) = TokenHelper::configured(env, address).map_err(helper_failure)? {
        return helper.get().map_err(helper_failure);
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

/// Returns the token for the target of a migration. It never comes from a helper, which may ignore
/// the address and return a token of the source.
pub(crate) fn find_for_migration_target(
    env: &Env,
    console: &mut Console,
) -> Result<Option<Secret>, Failure> {
    if env.setting("TOKEN").is_none()
        && TokenHelper::configured(env, None)
            .map_err(helper_failure)?
            .is_some()
    {
        return Err(Failure::local(
            "Error: the token helper applies only to the source; set TENURE_TOKEN",
        ));
    }

    find_in(env, None, &[TENURE_TOKEN_FILE], console)
}

fn helper_failure(error: io::Error) -> Failure {
    Failure::local(format!("Error reading the stored token: {error}"))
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
    let content = text::decode(&bytes).map_err(|error| failed(io::Error::other(error)))?;
    let token = Secret::new(text::trim(&content));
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

/// The destination of a new token.
pub(crate) enum TokenStore {
    Helper(TokenHelper),
    File(PathBuf),
}

impl TokenStore {
    /// Returns the token helper if one is configured, and otherwise the token file.
    pub(crate) fn configured(env: &Env, address: Option<&str>) -> io::Result<Self> {
        if let Some(helper) = TokenHelper::configured(env, address)? {
            return Ok(Self::Helper(helper));
        }

        let name = if env.is_vault() {
            VAULT_TOKEN_FILE
        } else {
            TENURE_TOKEN_FILE
        };
        env.home_file(name)
            .map(Self::File)
            .ok_or_else(|| io::Error::other("HOME is not set"))
    }

    /// Describes the destination for a message.
    pub(crate) fn display(&self) -> String {
        match self {
            Self::Helper(helper) => helper.to_string(),
            Self::File(path) => path.display().to_string(),
        }
    }
}

/// Stores the token, and returns its destination.
pub(crate) fn store(token: &str, env: &Env, address: Option<&str>) -> io::Result<TokenStore> {
    let store = TokenStore::configured(env, address)?;
    match &store {
        TokenStore::Helper(helper) => helper.store(token)?,
        TokenStore::File(path) => write(token, path)?,
    }

    Ok(store)
}

/// Writes the token to a file that only its owner can read.
fn write(token: &str, path: &Path) -> io::Result<()> {
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)?;

    // The path may be a link to /dev/null, whose mode must not change.
    if file.metadata()?.is_file() {
        file.set_permissions(Permissions::from_mode(0o600))?;
    }

    file.write_all(token.as_bytes())
}
