//! Finds namespaces and their IDs, with as few permissions as possible.

use serde_json::Value;
use tenure_core::{namespace::parse_path, types::NamespaceId};

use crate::{
    error::Result,
    model::{
        namespace::LIST_PATH,
        namespace_path::{ancestors, describe, first_directory, local_pattern},
        value::{strings, text},
    },
    reading::{
        api::{Api, concurrently},
        cluster::{BoxFuture, Cluster, InNamespace, Method},
        namespaces::Tree,
        snapshot::Snapshot,
    },
};

/// A child namespace.
pub(in crate::planning) struct Child {
    /// The name, with a trailing slash.
    pub name: String,
    /// `None` if the child was found without a list.
    pub id: Option<String>,
    /// Whether it is being deleted, so that it has no valid token and serves no secret.
    pub is_closing: bool,
}

/// Returns the children that a pattern leads into. `snapshot` has the parent's mounts, and gets a gap
/// if a child may be missing.
pub(super) async fn find(
    api: Api<'_>,
    snapshot: &mut Snapshot,
    pattern: &str,
) -> Result<Vec<Child>> {
    let first = first_directory(pattern);
    let is_wildcard = first == "+/" || (first.is_empty() && pattern.ends_with('*'));
    let may_have_children = snapshot.has_namespaces || !snapshot.denied.is_empty();
    if !may_have_children || !(is_wildcard || may_be_child(snapshot, first)) {
        return Ok(Vec::new());
    }

    let denial = match list(api, pattern).await {
        Ok(children) => {
            if is_wildcard || children.is_empty() {
                snapshot.access_lists.push(LIST_PATH.to_owned());
            }
            return Ok(children);
        }
        Err(error) if error.status == Some(403) => error,
        Err(error) => return Err(error),
    };

    if !is_wildcard && is_readable(api, first).await {
        return Ok(vec![Child {
            name: first.to_owned(),
            id: None,
            is_closing: false,
        }]);
    }

    // Otherwise the unreadable mounts are a gap already.
    if snapshot.has_namespaces {
        let parent = api.namespace();
        snapshot.access_gaps.push(if is_wildcard {
            format!("cannot list the children of {}: {denial}", describe(parent))
        } else {
            format!("{parent}{first} may be a namespace that this token cannot read: {denial}")
        });
    }
    Ok(Vec::new())
}

/// A namespace cannot have a reserved name, or the first segment of a mount's path.
fn may_be_child(snapshot: &Snapshot, name: &str) -> bool {
    let mut mounts = snapshot.mounts.0.keys();

    parse_path(name).is_ok_and(|path| !path.is_empty())
        && !mounts.any(|mount| format!("{mount}/").starts_with(name))
}

async fn is_readable(api: Api<'_>, name: &str) -> bool {
    let path = [api.namespace(), name].concat();
    let child = InNamespace::new(api.0, &path);

    Api(&child)
        .send(Method::Get, "sys/mounts", String::new())
        .await
        .is_ok()
}

async fn list(api: Api<'_>, pattern: &str) -> Result<Vec<Child>> {
    let listing = api.list(LIST_PATH).await?;
    let names = Vec::from_iter(
        strings(&listing["keys"]).filter(|name| local_pattern(pattern, name).is_some()),
    );

    let mut reads: Vec<BoxFuture<'_, _>> = Vec::new();
    for name in names {
        let listed = &listing["key_info"][name];

        reads.push(Box::pin(async move {
            // The server omits the details from a very large list.
            let details = match listed {
                Value::Null => read(api, name).await?,
                details => details.clone(),
            };

            Ok(Child {
                name: name.to_owned(),
                id: details["id"].as_str().map(str::to_owned),
                is_closing: details["tainted"] == true,
            })
        }));
    }

    concurrently(reads).await?.into_iter().collect()
}

/// Returns the details of a child, or `null` if the caller may not read them.
async fn read(api: Api<'_>, name: &str) -> Result<Value> {
    let path = format!("{LIST_PATH}/{}", name.trim_end_matches('/'));

    match api.get(&path).await {
        Err(error) if error.status == Some(403) => Ok(Value::Null),
        result => result,
    }
}

/// Returns the ID that audit records have for a namespace, if the caller can find it out.
pub(in crate::planning) async fn namespace_id(
    cluster: &dyn Cluster,
    path: &str,
) -> Result<Option<String>> {
    let Some(parent) = ancestors(path).next_back() else {
        return Ok(Some(NamespaceId::ROOT.to_string()));
    };

    // The namespace's own tokens cannot read its parent.
    let caller = Api(cluster).lookup_self().await?;
    let (_, id) = NamespaceId::split_suffix(text(&caller["accessor"]));
    if caller["namespace_path"] == path && !id.is_root() {
        return Ok(Some(id.to_string()));
    }

    let name = path.strip_prefix(parent).unwrap_or_default();
    let parent = InNamespace::new(cluster, parent);
    match list(Api(&parent), name).await {
        Err(error) if error.status == Some(403) => Ok(read(Api(&parent), name).await?["id"]
            .as_str()
            .map(str::to_owned)),
        children => Ok(children?.pop().and_then(|child| child.id)),
    }
}

/// Returns the path of the readable descendant that has the entity with this ID.
pub(in crate::planning) async fn entity_namespace(
    api: Api<'_>,
    id: &str,
) -> Result<Option<String>> {
    let tree = Tree::read(api).await?;

    let mut reads: Vec<BoxFuture<'_, Result<Option<String>>>> = Vec::new();
    for relative in &tree.paths {
        reads.push(Box::pin(async move {
            let path = [api.namespace(), relative].concat();
            let descendant = InNamespace::new(api.0, &path);
            let entity = Api(&descendant)
                .find(Method::Get, &format!("identity/entity/id/{id}"))
                .await?;
            Ok(entity.map(|_| path.clone()))
        }));
    }

    Ok(concurrently(reads)
        .await?
        .into_iter()
        .flatten()
        .flatten()
        .next())
}
