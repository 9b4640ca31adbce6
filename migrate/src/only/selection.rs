//! Finds the source's secrets that an argument of `-only` selects.

use crate::{
    error::{Error, Result},
    kv,
    migration::Migration,
    mounts::Mount,
};

/// The secrets at and under one path. With a trailing slash, only those under it.
pub(super) struct Selection {
    pub path: String,
    /// The path of the kv mount.
    pub mount: String,
    /// Their paths, relative to the mount. Empty only if a whole mount is selected.
    pub secrets: Vec<String>,
}

impl Selection {
    /// Reads the selection from the source, without listing anything outside it.
    pub async fn find(migration: &Migration, mounts: &[Mount], path: &str) -> Result<Self> {
        if path.is_empty() {
            return Err(Error::new(
                "The path is a namespace, and -only copies only kv data.",
                "Name each kv mount in it. The namespace is created if Tenure lacks it.",
            ));
        }

        let name = format!("{}/", path.trim_end_matches('/'));
        let found = mounts
            .iter()
            .filter(|mount| mount.backend == "kv")
            .find_map(|mount| Some((mount, name.strip_prefix(mount.path.as_str())?)));
        let Some((mount, directory)) = found else {
            return Err(Error::new(
                "The path is not in a kv mount of the source.",
                "-only copies only kv data. Name a secret, directory or mount by its path on the \
                 source. For a path in a namespace, the token must be able to list sys/namespaces.",
            ));
        };

        let root = kv::list_path(mount);
        let children = migration.walk(&name, &format!("{root}{directory}")).await;
        let mut secrets: Vec<String> = children
            .iter()
            .map(|child| format!("{directory}{child}"))
            .collect();

        if !path.ends_with('/')
            && let Some(secret) = directory.strip_suffix('/')
            && migration
                .source
                .read(&format!("{root}{secret}"))
                .await?
                .is_some()
        {
            secrets.push(secret.to_owned());
        }
        secrets.retain(|secret| !migration.skips(&format!("{}{secret}", mount.path)));

        // A failed listing is already reported, and does not show that a directory is empty.
        let is_empty = secrets.is_empty() && migration.failure_under(&name).is_none();
        if is_empty && (!directory.is_empty() || migration.skips(&name)) {
            return Err(Error::new(
                "The path matches no secret on the source, or only excluded ones.",
                "Write it as for `tenure kv get`, without data/ or wildcards.",
            ));
        }

        Ok(Self {
            path: path.to_owned(),
            mount: mount.path.clone(),
            secrets,
        })
    }
}
