//! Resolves references to secrets. The files cannot widen the places in which a
//! reference is resolved, and no error contains a secret.

use std::{
    env,
    path::{Path, PathBuf},
};

use serde_json::Value;
use zeroize::Zeroizing;

use super::{api::Api, files::read_text};
use crate::{
    error::{Error, Result},
    limits::SECRET_FILE_BYTES_MAX,
    model::{reference::Reference, schema::Mounts},
};

/// The places in which secret references may be resolved. The default allows none.
#[derive(Clone, Debug, Default)]
pub struct SecretSources {
    /// The directories of `file` references. A relative reference is looked up in each, in order.
    pub directories: Vec<PathBuf>,
    /// The names of environment variables. A final `*` matches any suffix.
    pub variables: Vec<String>,
    /// The kv secrets, or directories of them, as `tenure kv get` names them.
    pub kv_paths: Vec<String>,
}

impl Reference {
    /// Checks that the reference is in an allowed place, without accessing that place.
    pub fn check(&self, sources: &SecretSources) -> Result<(), String> {
        let (is_allowed, flag) = match self {
            Self::File(name) => {
                let contains = |directory: &PathBuf| {
                    let directory = std::path::absolute(directory);
                    directory.is_ok_and(|directory| directory.join(name).starts_with(directory))
                };
                (sources.directories.iter().any(contains), "-allow-file")
            }
            Self::Variable(name) => {
                let mut allowed = sources.variables.iter();
                (allowed.any(|pattern| matches(pattern, name)), "-allow-env")
            }
            Self::Kv { path, .. } => {
                let mut allowed = sources.kv_paths.iter().map(|path| path.trim_matches('/'));
                let contains =
                    |allowed| !str::is_empty(allowed) && Path::new(path).starts_with(allowed);
                (allowed.any(contains), "-allow-kv")
            }
        };

        let problem = || format!("{self} is not in a place that {flag} allows");
        is_allowed.then_some(()).ok_or_else(problem)
    }

    /// Returns the secret of a file or variable, or `None` for a kv reference.
    pub fn resolve_locally(
        &self,
        sources: &SecretSources,
    ) -> Result<Option<Zeroizing<String>>, String> {
        self.check(sources)?;
        let secret = match self {
            Self::File(name) => read_file(name, &sources.directories),
            Self::Variable(name) => env::var(name)
                .map(Zeroizing::new)
                .map_err(|_| "is not set, or is not valid UTF-8".to_owned()),
            Self::Kv { .. } => return Ok(None),
        };
        match secret {
            Ok(secret) if secret.is_empty() => Err(format!("{self}: is empty")),
            Ok(secret) => Ok(Some(secret)),
            Err(problem) => Err(format!("{self}: {problem}")),
        }
    }

    pub async fn resolve(
        &self,
        sources: &SecretSources,
        api: Api<'_>,
        mounts: &Mounts,
    ) -> Result<Zeroizing<String>> {
        let local = self.resolve_locally(sources).map_err(Error::new)?;
        let Self::Kv { path, field } = self else {
            return Ok(local.unwrap_or_default());
        };

        let kv = mounts
            .route(path)
            .filter(|(_, backend, _)| backend.name == "kv");
        let data = match kv {
            Some((mount, backend, rest)) if backend.version == Some(2) => {
                let mut version = api.get(&format!("{mount}/data/{rest}")).await?;
                version.get_mut("data").map(Value::take).unwrap_or_default()
            }
            Some(_) => api.get(path).await?,
            None => {
                return Err(Error::new(format!(
                    "{self}: is not in an existing kv mount"
                )));
            }
        };

        let secret = data[field].as_str().filter(|secret| !secret.is_empty());
        let missing = || {
            Error::new(format!(
                "{self}: does not exist, is empty or is not a string"
            ))
        };
        Ok(Zeroizing::new(secret.ok_or_else(missing)?.to_owned()))
    }
}

/// Returns whether `name` equals `pattern`, in which a final `*` matches any suffix.
pub(crate) fn matches(pattern: &str, name: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => name == pattern,
    }
}

/// Reads a secret from the first directory that has it, without its final line break.
fn read_file(name: &str, directories: &[PathBuf]) -> Result<Zeroizing<String>, String> {
    let roots: Vec<_> = directories
        .iter()
        .map(|directory| directory.canonicalize())
        .filter_map(Result::ok)
        .collect();
    let mut paths = roots.iter().map(|root| root.join(name).canonicalize());
    let path = paths.find_map(Result::ok);
    // A link's target is not examined further, so the error does not reveal whether it exists.
    let path = path.filter(|path| roots.iter().any(|root| path.starts_with(root)));
    let path = path.ok_or("does not exist, or is a link that leaves the allowed directories")?;
    let mut secret = read_text(&path, SECRET_FILE_BYTES_MAX)?;
    let length = secret
        .strip_suffix('\n')
        .map(|line| line.strip_suffix('\r').unwrap_or(line))
        .map_or(secret.len(), str::len);
    secret.truncate(length);
    Ok(secret)
}
