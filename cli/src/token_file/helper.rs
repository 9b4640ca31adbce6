//! Runs the token helper: a program, named in the Vault CLI's configuration file, that stores the
//! token in place of a token file.

use std::{
    fmt,
    fs::File,
    io::{self, ErrorKind, Read, Write},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use tenure_client::Secret;
use tenure_core::{hcl::NodeKind, types::text};
use tenure_edge::config::{ConfigError, source};
use zeroize::Zeroizing;

use crate::{env::Env, output::escape_controls};

/// How much of an invalid `~/.vault` is searched for the key `token_helper`.
const SEARCHED_BYTES_MAX: u64 = 4 << 20;

/// A configured token helper.
pub(crate) struct TokenHelper {
    program: PathBuf,
    /// The value of `VAULT_ADDR`, by which many helpers select a token.
    address: Option<String>,
}

impl TokenHelper {
    /// Returns the helper, if one is configured. An invalid configuration is an error, because it
    /// may be meant to name one.
    pub(super) fn configured(env: &Env, address: Option<&str>) -> io::Result<Option<Self>> {
        let Some(path) = config_path(env).filter(|path| !is_absent(path)) else {
            return Ok(None);
        };

        let program = read_config(&path).map_err(|problem| {
            io::Error::other(format!(
                "invalid CLI configuration: {problem}. To use no token helper, set \
                 VAULT_CONFIG_PATH=/dev/null"
            ))
        })?;

        Ok(program.map(|program| Self {
            program,
            address: address.map(str::to_owned).or_else(|| env.setting("ADDR")),
        }))
    }

    pub(super) fn get(&self) -> io::Result<Option<Secret>> {
        let output = self.run("get", "")?;

        match str::from_utf8(&output).map(text::trim) {
            Ok("") => Ok(None),
            Ok(token) if !token.contains(char::is_control) => Ok(Some(Secret::new(token))),
            _ => Err(self.error("get", "it must print only the token")),
        }
    }

    pub(super) fn store(&self, token: &str) -> io::Result<()> {
        self.run("store", token).map(drop)
    }

    /// Runs the helper with `token` as its standard input, and returns its standard output.
    fn run(&self, operation: &str, token: &str) -> io::Result<Zeroizing<Vec<u8>>> {
        let mut child = Command::new(&self.program)
            .arg(operation)
            .env_remove("VAULT_ADDR")
            .envs(self.address.iter().map(|address| ("VAULT_ADDR", address)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| self.error(operation, error))?;

        let stdin = child.stdin.take();
        let written = stdin.map_or(Ok(()), |mut stdin| stdin.write_all(token.as_bytes()));
        let output = child.wait_with_output()?;
        let stdout = Zeroizing::new(output.stdout);

        if !output.status.success() {
            let mut message = String::from_utf8_lossy(&output.stderr).into_owned();
            for secret in [token, String::from_utf8_lossy(&stdout).trim()] {
                if !secret.is_empty() {
                    message = message.replace(secret, "<redacted>");
                }
            }

            let reason = format!("{}\n{}", output.status, escape_controls(message.trim()));
            return Err(self.error(operation, reason.trim_end()));
        }

        match written {
            // A read-only helper may succeed without reading its input.
            Err(error) if error.kind() != ErrorKind::BrokenPipe => {
                Err(self.error(operation, error))
            }
            _ => Ok(stdout),
        }
    }

    fn error(&self, operation: &str, reason: impl fmt::Display) -> io::Error {
        io::Error::other(format!("`{operation}` failed in {self}: {reason}"))
    }
}

impl fmt::Display for TokenHelper {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the token helper {}", self.program.display())
    }
}

/// Returns the path of the configuration file.
fn config_path(env: &Env) -> Option<PathBuf> {
    // `migrate` hides the VAULT_ settings from its target, but `login` has used this one.
    if let Some(path) = env
        .setting("CONFIG_PATH")
        .or_else(|| env.get("VAULT_CONFIG_PATH"))
    {
        let in_home = path.strip_prefix("~/").and_then(|name| env.home_file(name));
        return Some(in_home.unwrap_or_else(|| path.into()));
    }

    env.home_file(".vault")
        .filter(|path| !belongs_to_another_program(path))
}

/// Returns the OpenBao CLI's configuration file if it may name a helper, and the user has selected no
/// file. That helper is not run, because it would replace the token files of existing users.
pub(crate) fn unused_openbao_config(env: &Env) -> Option<PathBuf> {
    if env.setting("CONFIG_PATH").is_some() {
        return None;
    }

    let path = env
        .get("BAO_CONFIG_PATH")
        .map(PathBuf::from)
        .or_else(|| env.home_file(".bao"))?;
    let names_none = is_absent(&path)
        || belongs_to_another_program(&path)
        || matches!(read_config(&path), Ok(None));

    (!names_none).then_some(path)
}

/// Returns whether the file is known not to name a helper, like Ansible's password file. A file
/// that cannot be read may name one.
fn belongs_to_another_program(path: &Path) -> bool {
    if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return true;
    }

    read_config(path).is_err() && matches!(mentions_helper(path), Ok(false))
}

/// Searches only the letters, to find the key in any encoding, or misspelled as `Token-Helper`.
fn mentions_helper(path: &Path) -> io::Result<bool> {
    const KEY: &[u8] = b"tokenhelper";

    let mut content = Zeroizing::new(Vec::new());
    File::open(path)?
        .take(SEARCHED_BYTES_MAX)
        .read_to_end(&mut content)?;
    content.retain(u8::is_ascii_alphabetic);

    Ok(content
        .windows(KEY.len())
        .any(|letters| letters.eq_ignore_ascii_case(KEY)))
}

/// Returns whether nothing exists at the path, not even a broken link.
fn is_absent(path: &Path) -> bool {
    path.symlink_metadata()
        .is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

/// Returns the helper's path. Errors never quote the file, which may hold an Ansible password.
fn read_config(path: &Path) -> Result<Option<PathBuf>, String> {
    let (_, document) = source::read(path).map_err(|error| match error {
        ConfigError::Syntax { origin, .. } => format!("{origin}: not valid HCL or JSON"),
        other => other.to_string(),
    })?;

    let name = path.display();
    let value = match document.items.as_slice() {
        [] => return Ok(None),
        [item] if item.key.text == "token_helper" => &item.node.kind,
        _ => return Err(format!("{name}: only one key, token_helper, is allowed")),
    };

    match value {
        NodeKind::Text(word) if word.text.is_empty() => Ok(None),
        // A relative path would run a program from whichever directory the user is in.
        NodeKind::Text(word) if word.text.starts_with('/') => {
            let program = PathBuf::from(&word.text);
            if !program.is_file() {
                return Err(format!("{name}: token_helper {program:?} is not a file"));
            }

            Ok(Some(program))
        }
        _ => Err(format!("{name}: token_helper must be an absolute path")),
    }
}
