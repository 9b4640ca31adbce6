//! Reports who has access to a path, in every namespace whose tokens can reach it.

use std::collections::{BTreeMap, BTreeSet};

use tenure_backends::{EndpointAuth, secrets::kv::MOVE_REQUIREMENTS};
use tenure_core::{
    policy::{authorized_path, is_sudo_path},
    types::Path,
};

use super::{NamespaceConfig, Scope, Walk, acme};
use crate::{
    error::{Error, Result, printable},
    model::{
        address::join,
        namespace_path::{ancestors, enclosing, local_pattern},
        schema::{KV_SECRET_ROUTES, Mounts},
    },
    planning::access::{self, AccessReview, Engine, PathQuery},
    reading::{
        api::Api,
        cluster::{Cluster, InNamespace},
    },
};

/// The mounts that every namespace has, and that [`Mounts`] leaves out.
const BUILT_IN_MOUNTS: [&str; 3] = ["auth/token", "cubbyhole", "sys"];

/// Lists everyone with access to a path, to a directory, which ends in a slash, or to a pattern as in
/// a policy. In a kv version 2 mount, that is the path of a secret. It can lead into descendants.
///
/// # Errors
/// Fails if the path is invalid, or if the cluster is unavailable. A denied read only makes the
/// answer incomplete.
pub async fn who(cluster: &dyn Cluster, path: &str, scope: Scope) -> Result<AccessReview> {
    let selected = cluster.namespace();
    let relative = parse_pattern(path)?;
    let mut configs = read(cluster, &relative, scope).await?;

    let mut pattern = [selected, &relative].concat();
    if configs
        .iter()
        .any(|config| config.path().strip_suffix('/') == Some(&pattern))
    {
        pattern.push_str("/*");
    }

    // The deepest namespace that contains the whole pattern. Only its ancestors precede it.
    let home = configs
        .iter()
        .rposition(|config| pattern.starts_with(config.path()))
        .unwrap_or_default();
    let mut above = Vec::from_iter(configs.drain(..home));
    if scope.no_ancestors {
        above.clear();
    }

    let has_unreadable_ancestor = above
        .iter()
        .any(|config| config.snapshot.objects.is_empty());
    let warning = missing_mount(&configs, &pattern, path.trim_matches('/'));
    let hint = configs.iter().find_map(|config| kv_hint(config, &pattern));
    let move_hint = configs
        .iter()
        .find_map(|config| move_hint(config, &pattern));

    let mut clients = AccessReview::default();
    for config in &configs {
        let cluster = InNamespace::new(cluster, config.path());
        let local = local_pattern(&pattern, config.path()).unwrap_or("*");
        let paths = api_paths(local, &config.mounts);
        acme::add_clients(Api(&cluster), config, &paths[0], &mut clients).await?;
    }

    let mut review = AccessReview::combine(evaluate(above, configs, &pattern));
    review.access.splice(..0, clients.access);
    review.incomplete.extend(clients.incomplete);
    review.warnings.extend(hint);
    review.warnings.extend(move_hint);
    review.warnings.extend(warning);
    if has_unreadable_ancestor {
        let advice = "an ancestor's principals can also have access; use a token that can read every ancestor, or pass -no-ancestors";
        review.warnings.push(advice.to_owned());
    }

    review.not_covered.extend(scope.not_covered());
    Ok(review)
}

fn parse_pattern(path: &str) -> Result<String> {
    let is_directory = path.ends_with('/');
    let path = path.trim_matches('/');
    Path::parse_logical(&path.replace(['*', '+'], "x"))
        .map_err(|error| Error::new(format!("invalid path: {error}")))?;
    if path.strip_suffix('*').unwrap_or(path).contains('*') {
        return Err(Error::new(
            "invalid path: * must be last; use + for one segment",
        ));
    }

    Ok(if is_directory && !path.ends_with('*') {
        join(path, "*")
    } else {
        path.to_owned()
    })
}

/// Returns the namespaces whose tokens can reach a pattern, parents first.
async fn read(cluster: &dyn Cluster, pattern: &str, scope: Scope) -> Result<Vec<NamespaceConfig>> {
    let walk = Walk {
        cluster,
        with_tokens: true,
        follows_wildcards: !scope.no_descendants,
    };

    let mut configs = Vec::new();
    if !scope.no_ancestors {
        for ancestor in Vec::from_iter(ancestors(cluster.namespace())) {
            configs.extend(walk.read(ancestor, "").await?);
        }
    }

    // A path may turn out to be that of a namespace, which stands for everything in it.
    let pattern = if pattern.ends_with('*') {
        pattern.to_owned()
    } else {
        join(pattern, "*")
    };
    configs.extend(walk.read(cluster.namespace(), &pattern).await?);

    walk.add_inherited_mfa(&mut configs).await?;
    Ok(configs)
}

/// Evaluates the namespaces that a pattern leads into, and those `above` them. Children come first,
/// because their mounts and policies determine the paths to look for in their ancestors' rules.
fn evaluate(
    above: Vec<NamespaceConfig>,
    reached: Vec<NamespaceConfig>,
    pattern: &str,
) -> Vec<AccessReview> {
    let sudo_paths = SudoPaths::new(&reached);
    let mut queries = BTreeMap::<String, PathQuery>::new();
    for config in &reached {
        // A pattern that ends at a namespace's name, such as `+/eu`, stands for everything in it.
        let local = local_pattern(pattern, config.path()).unwrap_or("*");
        let is_in_child = config
            .children
            .iter()
            .any(|child| !child.is_closing && local.starts_with(&child.name));
        if !is_in_child {
            queries.insert(
                config.path().to_owned(),
                PathQuery::new(api_paths(local, &config.mounts)),
            );
        }
    }

    let mut configs = above;
    configs.extend(reached);

    let mut reviews = Vec::new();
    while let Some(config) = configs.pop() {
        let path = config.path();
        let mut query = queries.remove(path).unwrap_or_default();
        add_to_ancestors(&mut configs, &config);

        let engine = Engine::new(&config.snapshot, &[]);
        reviews.push(access::who(
            &engine,
            &config.inherited_mfa,
            &mut query,
            &|local| sudo_paths.contains(&[path, local].concat()),
        ));

        if let Some(parent) = ancestors(path).next_back() {
            let name = path.strip_prefix(parent).unwrap_or_default();
            queries
                .entry(parent.to_owned())
                .or_default()
                .add_child(name, query);
        }
    }

    reviews
}

/// Lets the ancestors' rules match a namespace's case-insensitive names as the server does.
fn add_to_ancestors(others: &mut [NamespaceConfig], descendant: &NamespaceConfig) {
    for other in others {
        if let Some(relative) = descendant.path().strip_prefix(other.path()) {
            other
                .snapshot
                .add_descendant(relative, &descendant.snapshot);
        }
    }
}

/// Returns the paths or the patterns of the requests that `path` stands for. A trailing slash stands
/// for lists.
fn api_paths(path: &str, mounts: &Mounts) -> Vec<String> {
    let path = if mounts.0.contains_key(path) {
        join(path, "*")
    } else {
        authorized_path(path)
    };

    let mut paths = vec![path.clone()];
    if !access::is_pattern(&path) {
        paths.push(format!("{path}/"));
    }

    if let Some((mount, backend, name)) = mounts.route(&path)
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

/// Returns a warning if `+` stands for a kv version 2 mount, and the rest is not an API path there.
fn kv_hint(config: &NamespaceConfig, pattern: &str) -> Option<String> {
    let local = local_pattern(pattern, config.path())?;

    config.mounts.0.keys().filter(|mount| !local.starts_with(*mount)).find_map(|mount| {
        let named = join(mount, local_pattern(local, mount)?);
        let paths = api_paths(&named, &config.mounts);
        let secret = paths.last().filter(|_| !paths.contains(&named))?;

        Some(printable(&format!(
            "with + in place of a mount, a pattern matches API paths, and not {}{secret}; name the mount or add data/",
            config.path()
        )))
    })
}

/// Returns a warning if the pattern is a kv `move/` path, on which access is not enough for a move.
fn move_hint(config: &NamespaceConfig, pattern: &str) -> Option<String> {
    let (mount, backend, rest) = config
        .mounts
        .route(local_pattern(pattern, config.path())?)?;
    let source = rest
        .strip_prefix("move/")
        .filter(|_| (backend.name, backend.version) == ("kv", Some(2)))?;

    let mount = [config.path(), mount].concat();
    let needs = MOVE_REQUIREMENTS.map(|requirement| {
        let path = requirement.path(&mount, source, "DESTINATION");
        format!("{} on {path}", requirement.capabilities().join(" and "))
    });

    Some(printable(&format!(
        "access to move/ is not enough for a move, which can also need {}",
        needs.join("; ")
    )))
}

/// Returns a warning if nothing can serve the pattern. `typed` is the caller's spelling of it.
fn missing_mount(configs: &[NamespaceConfig], pattern: &str, typed: &str) -> Option<String> {
    let home = configs
        .first()
        .filter(|home| !home.snapshot.objects.is_empty())?;
    let directory = format!("{}/", local_pattern(pattern, home.path())?);
    let head = directory.split(['+', '*']).next().unwrap_or_default();

    let mut mounted = home
        .mounts
        .0
        .keys()
        .map(String::as_str)
        .chain(BUILT_IN_MOUNTS);
    if configs.len() > 1
        || mounted.any(|mount| mount.starts_with(head) || head.starts_with(&format!("{mount}/")))
    {
        return None;
    }

    Some(printable(&match home.children.first() {
        Some(closing) => format!(
            "the namespace {}{} is being deleted, and its tokens are revoked",
            home.path(),
            closing.name
        ),
        None => format!("found no mount that serves {typed}; check its spelling"),
    }))
}

/// The local paths of the backends' endpoints that require `sudo`, by namespace.
struct SudoPaths(BTreeMap<String, BTreeSet<String>>);

impl SudoPaths {
    fn new(configs: &[NamespaceConfig]) -> Self {
        let mut all = BTreeMap::<_, BTreeSet<_>>::new();

        for config in configs {
            let paths = all.entry(config.path().to_owned()).or_default();
            for (mount, backend) in &config.mounts.0 {
                let endpoints = backend
                    .endpoints
                    .iter()
                    .filter(|endpoint| endpoint.caller == EndpointAuth::Sudo);
                paths.extend(endpoints.map(|endpoint| join(mount, endpoint.path)));
            }
        }

        Self(all)
    }

    /// Returns whether a path from the root requires `sudo`.
    fn contains(&self, path: &str) -> bool {
        let deepest = enclosing(path)
            .rev()
            .find_map(|namespace| Some((self.0.get(namespace)?, path.strip_prefix(namespace)?)));

        deepest.is_some_and(|(paths, local)| {
            is_sudo_path(local) || paths.contains(local.trim_end_matches('/'))
        })
    }
}
