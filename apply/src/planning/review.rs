//! Reads a cluster's configuration to answer who has access to what. It writes nothing.

use tenure_core::types::Path;

use super::access::{self, AccessReview, Engine};
use crate::{
    error::{Error, Result},
    model::{address::join, object::Objects, schema::Mounts},
    reading::{api::Api, cluster::Cluster, snapshot::Snapshot},
};

/// The first segments of the API paths in a kv version 2 mount.
const KV_ROUTES: [&str; 8] = [
    "config",
    "data",
    "delete",
    "destroy",
    "detailed-metadata",
    "metadata",
    "subkeys",
    "undelete",
];

/// Lists everyone with access to a path. In a kv version 2 mount, that is the path of a secret.
///
/// # Errors
/// Fails if the path is invalid, or if the cluster is unavailable. A denied read only makes the
/// answer incomplete.
pub async fn who(cluster: &dyn Cluster, path: &str) -> Result<AccessReview> {
    let path = path.trim_matches('/');
    Path::parse_logical(path).map_err(|error| Error::new(format!("invalid path: {error}")))?;
    let (snapshot, mounts) = read(Api(cluster)).await?;
    let mut paths = vec![path.to_owned(), format!("{path}/")];
    if let Some((mount, backend, name)) = mounts.route(path)
        && (backend.name, backend.version) == ("kv", Some(2))
    {
        // Such a name is more likely an API path, so both are answered.
        if !KV_ROUTES.contains(&name.split('/').next().unwrap_or_default()) {
            paths.clear();
        }
        paths.push(join(&join(mount, "data"), name));
    }
    Ok(access::who(&Engine::new(&snapshot, &[]), &paths))
}

/// Lists what a user, role, entity or group can do. `principal` is its API path, `entity/NAME`,
/// `group/NAME`, or a name, which selects everything with that name.
///
/// # Errors
/// Fails if no such principal is found, or if the cluster is unavailable.
pub async fn what(cluster: &dyn Cluster, principal: &str) -> Result<AccessReview> {
    let (snapshot, _) = read(Api(cluster)).await?;
    access::what(&Engine::new(&snapshot, &[]), principal).ok_or_else(|| {
        let mut error = Error::new(format!(
            "found no user, role, entity or group {principal:?}; use a path such as \
             auth/userpass/users/ann, entity/NAME or group/NAME"
        ));
        for gap in &snapshot.access_gaps {
            error.add(Error::new(format!("the search is incomplete: {gap}")));
        }
        error
    })
}

/// Returns the objects that decide on access, and all mounts.
async fn read(api: Api<'_>) -> Result<(Snapshot, Mounts)> {
    let mut snapshot = Snapshot::read_visible_mounts(api).await?;
    let mounts = snapshot.mounts.clone();
    snapshot
        .mounts
        .0
        .retain(|path, _| path.starts_with("auth/") || path == crate::model::schema::IDENTITY);
    snapshot.read_objects(api, &Objects::new()).await?;
    Ok((snapshot, mounts))
}
