//! Matches requests against the path of a secret, a directory or a pattern.

use tenure_backends::secrets::kv::MOVE_REQUIREMENTS;
use tenure_core::types::Path;

use crate::{
    error::{Error, Result},
    model::{audit_record::RequestPart, namespace_path::local_pattern, schema::KV_SECRET_ROUTES},
};

/// Selects a path and everything under it. The path starts at the root namespace.
pub(super) struct PathFilter(String);

impl PathFilter {
    pub fn parse(path: &str) -> Result<Self> {
        let path = path.trim_matches('/');
        Path::parse_logical(path).map_err(|error| Error::new(format!("invalid path: {error}")))?;

        if path.strip_suffix('*').unwrap_or(path).contains('*') {
            return Err(Error::new(
                "invalid path: * must be the last character; use + for one segment",
            ));
        }
        Ok(Self(path.to_owned()))
    }

    pub fn matches(&self, request: &RequestPart) -> bool {
        let namespace = &request.namespace.path;
        if !namespace.is_empty() && covers(&self.0, namespace, false) {
            return true;
        }
        let Some(pattern) = local_pattern(&self.0, namespace) else {
            return false;
        };

        // The record of a request that could not enter its namespace has no mount.
        if !namespace.is_empty()
            && request.mount_type.is_empty()
            && may_be_secret(pattern, &request.path)
        {
            return true;
        }

        let is_watch = request.is_directory_watch();
        if request.mount_type != "kv" {
            // Many other backends ignore the case of names.
            let pattern = pattern.to_lowercase();
            let path = request.path.to_lowercase();

            // A lease's ID starts with the path that issued it.
            let lease = path.strip_prefix("sys/leases/payload/");
            return covers(&pattern, &path, is_watch)
                || lease.is_some_and(|lease| covers(&pattern, lease, false));
        }

        // A record does not have the kv version, so both are tried.
        let is_match = |path: &str| covers(pattern, path, is_watch);
        let (route, name) = request.route();
        is_match(&request.path)
            || (KV_SECRET_ROUTES.contains(&route)
                && is_match(&format!("{}{name}", request.mount_point)))
            || (is_watch && route == "metadata" && is_match(&request.with_route("data")))
            || moved_paths(request).iter().any(|path| is_match(path))
    }
}

/// Returns the other paths that a move concerns: the secret's new path, and the API paths on which
/// the move needs access.
fn moved_paths(request: &RequestPart) -> Vec<String> {
    let Some(destination) = request.move_destination() else {
        return Vec::new();
    };

    let mount = &request.mount_point;
    MOVE_REQUIREMENTS
        .iter()
        .map(|requirement| requirement.path(mount, request.route().1, &destination))
        .chain([format!("{mount}{destination}")])
        .collect()
}

/// Returns whether `path` is the API path of a secret under `pattern`, for any kv version 2 mount.
fn may_be_secret(pattern: &str, path: &str) -> bool {
    KV_SECRET_ROUTES.iter().any(|route| {
        covers(
            pattern,
            &path.replacen(&format!("/{route}/"), "/", 1),
            false,
        )
    })
}

/// Returns whether `path` is at or under `pattern`. A watched directory can also be above it.
fn covers(pattern: &str, path: &str, is_watch: bool) -> bool {
    let mut segments = path.trim_matches('/').split('/');

    pattern
        .split('/')
        .all(|wanted| match (segments.next(), wanted.strip_suffix('*')) {
            (None, _) => is_watch || wanted == "*",
            (Some(segment), Some(start)) => segment.starts_with(start),
            (Some(segment), None) => wanted == "+" || wanted == segment,
        })
}
