//! Maps the path in a template to an API path and a watch target, given the engine at its mount.

use super::watcher::WatchTarget;

/// The kv version 2 endpoints that `secret` can name. Any other path is the name of a secret.
const KV2_ENDPOINTS: [&str; 3] = ["data/", "metadata/", "subkeys/"];

/// The kinds of secrets engine that templates treat differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Engine {
    Kv1,
    Kv2,
    Database,
    Other,
}

/// A path, split at its mount.
pub(super) struct MountedPath {
    pub engine: Engine,
    /// The mount's path with its trailing slash, or an empty string if it is unknown.
    pub mount: String,
    rest: String,
}

impl MountedPath {
    /// Returns `None` unless `path` is in `mount`, which ends with a slash.
    pub fn new(path: &str, mount: &str, engine: Engine) -> Option<Self> {
        let rest = format!("{path}/")
            .strip_prefix(mount)?
            .trim_end_matches('/')
            .to_owned();
        Some(Self {
            engine,
            mount: mount.to_owned(),
            rest,
        })
    }

    pub fn unknown(path: &str) -> Self {
        Self {
            engine: Engine::Other,
            mount: String::new(),
            rest: path.to_owned(),
        }
    }

    fn kv2_name(&self) -> Option<&str> {
        KV2_ENDPOINTS
            .iter()
            .find_map(|endpoint| self.rest.strip_prefix(endpoint))
    }

    fn with_endpoint(&self, endpoint: &str) -> String {
        format!("{}{endpoint}{}", self.mount, self.rest)
            .trim_end_matches('/')
            .to_owned()
    }

    /// Returns the path that `secret` reads or writes.
    pub fn secret_path(&self) -> String {
        match (self.engine, self.kv2_name()) {
            (Engine::Kv2, None) => self.with_endpoint("data/"),
            _ => self.with_endpoint(""),
        }
    }

    /// Returns whether the response has the secret's fields in `data.data`.
    pub fn is_versioned_secret(&self) -> bool {
        self.engine == Engine::Kv2 && (self.kv2_name().is_none() || self.rest.starts_with("data/"))
    }

    /// Returns the path that `secrets` lists.
    pub fn list_path(&self) -> String {
        if self.engine == Engine::Kv2 && self.rest.split('/').next() != Some("metadata") {
            self.with_endpoint("metadata/")
        } else {
            self.with_endpoint("")
        }
    }

    /// Returns the secret or static role whose changes affect a read of this path.
    pub fn watch_target(&self) -> Option<WatchTarget> {
        let name = match self.engine {
            Engine::Kv1 => self.rest.as_str(),
            Engine::Kv2 => self.kv2_name().unwrap_or(&self.rest),
            Engine::Database => self.rest.strip_prefix("static-creds/")?,
            Engine::Other => return None,
        };
        Some(WatchTarget {
            mount: self.mount.trim_end_matches('/').to_owned(),
            // Templates write paths as in a URL.
            name: percent_encoding::percent_decode_str(name)
                .decode_utf8()
                .ok()?
                .into_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_kv_secrets_and_static_roles_are_watched() {
        for (engine, path, expected) in [
            (Engine::Kv1, "m/data/a", Some("data/a")),
            (Engine::Kv2, "m/data/a/b%20c", Some("a/b c")),
            (Engine::Kv2, "m/metadata/a", Some("a")),
            (Engine::Kv2, "m/a", Some("a")),
            (Engine::Database, "m/static-creds/a", Some("a")),
            (Engine::Database, "m/creds/a", None),
            (Engine::Other, "m/a", None),
        ] {
            let target = MountedPath::new(path, "m/", engine).unwrap().watch_target();
            let expected = expected.map(|name| WatchTarget {
                mount: "m".into(),
                name: name.into(),
            });
            assert_eq!(target, expected, "{path}");
        }
    }
}
