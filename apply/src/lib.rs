//! Plans, applies and exports a cluster's configuration as files.

#![forbid(unsafe_code)]

mod cluster;

use std::{fmt, path::PathBuf};

pub use cluster::{BoxFuture, Cluster, Method, Request, Response};

/// One or more problems. The message contains no secret.
#[derive(Debug)]
pub struct Error(());

impl Error {
    /// Returns whether planning and applying again may succeed without any other change.
    pub fn is_transient(&self) -> bool {
        false
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("configuration files are not supported yet")
    }
}

impl std::error::Error for Error {}

/// The places in which secret references may be resolved.
#[derive(Clone, Debug, Default)]
pub struct SecretSources {
    /// The directories of `file` references.
    pub directories: Vec<PathBuf>,
    /// The names of environment variables. A final `*` matches any suffix.
    pub variables: Vec<String>,
    /// The kv secrets, or directories of them.
    pub kv_paths: Vec<String>,
}

/// The choices that are made outside the files.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Whether to delete objects that the files do not declare.
    pub prune: bool,
    /// The mounts with data, keys and issuers that may be deleted.
    pub delete: Vec<String>,
    /// The objects whose write-only fields are sent again.
    pub resend: Vec<String>,
    /// The places in which secret references may be resolved.
    pub sources: SecretSources,
}

/// The objects that a set of files declares.
pub struct Config(());

impl Config {
    /// Reads and validates files and directories, without a cluster.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid.
    pub fn load(_paths: &[PathBuf]) -> Result<Self, Error> {
        Err(Error(()))
    }

    /// Checks that the files can be applied to a new cluster.
    ///
    /// # Errors
    /// Fails if an object or a secret is missing.
    pub fn check_for_new_cluster(&self, _sources: &SecretSources) -> Result<(), Error> {
        Err(Error(()))
    }
}

/// The changes that make a cluster match the files.
pub struct Plan(());

impl Plan {
    /// Returns whether nothing would change.
    pub fn is_empty(&self) -> bool {
        true
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("No changes.")
    }
}

/// Compares the files with the cluster.
///
/// # Errors
/// Fails if the cluster cannot be read or the files cannot be applied to it.
pub async fn plan(_: &Config, _: &dyn Cluster, _: &Options) -> Result<Plan, Error> {
    Err(Error(()))
}

/// Makes the changes of a plan, and reports each to `progress`.
///
/// # Errors
/// Stops at the first failure.
pub async fn apply(
    _: &Plan,
    _: &dyn Cluster,
    _: &Options,
    _progress: &mut (dyn FnMut(&str) + Send),
) -> Result<(), Error> {
    Err(Error(()))
}
