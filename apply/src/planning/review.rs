//! Reads a cluster's configuration to answer who has access to what. It writes nothing.

use futures_util::future;
use tenure_backends::EndpointAuth;
use tenure_core::{policy::authorized_path, types::Path};

use super::{
    access::{self, AccessReview, Engine},
    rehearse::now,
};
use crate::{
    error::{Error, Result, printable},
    model::{
        address::join,
        mfa::ENFORCEMENTS_PATH,
        object::Objects,
        schema::{IDENTITY, KV_SECRET_ROUTES, Mounts},
    },
    reading::{api::Api, cluster::Cluster, snapshot::Snapshot, tokens::ExistingTokens},
};

/// The mounts that every cluster has, and that [`Mounts`] leaves out.
const BUILT_IN_MOUNTS: [&str; 3] = ["auth/token", "cubbyhole", "sys"];

/// Lists everyone with access to a path, to a directory, which ends in a slash, or to a pattern as in
/// a policy. In a kv version 2 mount, that is the path of a secret.
///
/// # Errors
/// Fails if the path is invalid, or if the cluster is unavailable. A denied read only makes the
/// answer incomplete.
pub async fn who(cluster: &dyn Cluster, path: &str) -> Result<AccessReview> {
    let is_directory = path.ends_with('/');
    let path = path.trim_matches('/');
    Path::parse_logical(&path.replace(['*', '+'], "x"))
        .map_err(|error| Error::new(format!("invalid path: {error}")))?;
    if path.strip_suffix('*').unwrap_or(path).contains('*') {
        return Err(Error::new(
            "invalid path: * must be last; use + for one segment",
        ));
    }

    let (snapshot, mounts) = read_with_tokens(Api(cluster)).await?;

    let pattern = if (is_directory || mounts.0.contains_key(path)) && !path.ends_with('*') {
        join(path, "*")
    } else {
        path.to_owned()
    };
    let patterns = api_paths(&authorized_path(&pattern), &mounts);
    let mut review = access::who(
        &Engine::new(&snapshot, &[]),
        &patterns,
        &sudo_paths(&mounts),
    );

    let directory = format!("{path}/");
    let head = directory.split(['+', '*']).next().unwrap_or_default();
    let mut mounted = mounts.0.keys().map(String::as_str).chain(BUILT_IN_MOUNTS);
    if !mounted.any(|mount| mount.starts_with(head) || head.starts_with(&format!("{mount}/"))) {
        review.warnings.push(printable(&format!(
            "found no mount that serves {path}; check its spelling"
        )));
    }

    Ok(review)
}

/// Returns the paths or the patterns of the requests that `path` stands for. A trailing slash stands
/// for lists.
fn api_paths(path: &str, mounts: &Mounts) -> Vec<String> {
    let mut paths = vec![path.to_owned()];
    if !access::is_pattern(path) {
        paths.push(format!("{path}/"));
    }

    if let Some((mount, backend, name)) = mounts.route(path)
        && (backend.name, backend.version) == ("kv", Some(2))
        && name != "*"
    {
        // Such a name is more likely an API path, so both are answered.
        let first = name.split('/').next().unwrap_or_default();
        if !KV_SECRET_ROUTES.contains(&first) && !matches!(first, "config" | "+") {
            paths.clear();
        }
        paths.push(join(&join(mount, "data"), name));
    }

    paths
}

/// Returns the paths of the backends' endpoints that require `sudo`.
fn sudo_paths(mounts: &Mounts) -> Vec<String> {
    let paths = mounts.0.iter().flat_map(|(mount, backend)| {
        backend
            .endpoints
            .iter()
            .filter(|endpoint| endpoint.caller == EndpointAuth::Sudo)
            .map(move |endpoint| join(mount, endpoint.path))
    });
    paths.collect()
}

/// Lists what a user, role, entity or group can do. `principal` is its API path, `entity/NAME`,
/// `group/NAME`, an ID, or a name, which selects everything with that name or alias.
///
/// # Errors
/// Fails if no such principal is found, or if the cluster is unavailable.
pub async fn what(cluster: &dyn Cluster, principal: &str) -> Result<AccessReview> {
    let (snapshot, _) = read_with_tokens(Api(cluster)).await?;

    access::what(&Engine::new(&snapshot, &[]), principal).ok_or_else(|| {
        let mut error = Error::new(format!(
            "found no user, role, entity or group {principal:?}; use a path such as \
             auth/userpass/users/ann, entity/NAME or group/NAME"
        ));
        for gap in snapshot.access_gaps.iter().chain(&snapshot.namespace_gap()) {
            error.add(Error::new(format!("the search is incomplete: {gap}")));
        }
        error
    })
}

/// Lists what the token with this accessor can do.
///
/// # Errors
/// Fails if the token cannot be looked up, or if the cluster is unavailable.
pub async fn what_token(cluster: &dyn Cluster, accessor: &str) -> Result<AccessReview> {
    let token = ExistingTokens::read_one(Api(cluster), accessor).await?;
    let (mut snapshot, _) = read(Api(cluster)).await?;
    snapshot.tokens = token;

    Ok(access::what_tokens(&Engine::new(&snapshot, &[])))
}

async fn read_with_tokens(api: Api<'_>) -> Result<(Snapshot, Mounts)> {
    let (objects, tokens) = future::join(read(api), ExistingTokens::read(api)).await;

    let (mut snapshot, mounts) = objects?;
    snapshot.tokens = tokens?;
    Ok((snapshot, mounts))
}

/// Returns the objects that decide on access, and all mounts.
pub(super) async fn read(api: Api<'_>) -> Result<(Snapshot, Mounts)> {
    let mut snapshot = Snapshot::read_visible_mounts(api).await?;
    let mounts = snapshot.mounts.clone();
    snapshot
        .mounts
        .0
        .retain(|path, _| path.starts_with("auth/") || path == IDENTITY);
    snapshot.read_objects(api, &Objects::new()).await?;

    let mfa = snapshot.read_mfa(api, &Objects::new()).await;
    snapshot.unknown_mfa = mfa.unwrap_or_else(|error| Some(error.to_string()));
    if snapshot.unknown_mfa.is_none() {
        snapshot.access_lists.push(ENFORCEMENTS_PATH.to_owned());
    }

    match api.get("auth/token/lookup-self").await {
        Err(error) if error.status == Some(403) => {}
        caller => snapshot.check_list_filters(api, &caller?, now()).await?,
    }

    Ok((snapshot, mounts))
}
