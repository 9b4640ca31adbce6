//! Finds the entities in descendants that may belong to the same person. It uses only the server's
//! responses to the caller's token, and never reports an alias, which can be a role ID.

use std::collections::BTreeSet;

use futures_util::{StreamExt, stream};
use serde::Serialize;
use serde_json::Value;

use crate::{
    limits::{CONCURRENT_NAMESPACES_MAX, PROBLEMS_SHOWN_MAX},
    model::{audit_record::sanitized, value::text},
    reading::{
        api::{Api, key_info},
        cluster::{BoxFuture, InNamespace, Method},
        entities::{entity_names, list_entities},
        namespaces::Tree,
    },
};

/// An entity of a descendant namespace that shares a name or an alias with the subject.
#[derive(Clone, Serialize)]
pub struct Namesake {
    /// The entity's namespace, such as `shop/eu/`.
    pub namespace_path: String,
    /// The entity's ID.
    pub entity_id: String,
    /// The entity's name.
    pub entity_name: String,
}

/// The result of searching the descendants of one namespace.
#[derive(Default)]
pub(super) struct NamesakeSearch {
    pub found: Vec<Namesake>,
    /// The parts that could not be searched.
    pub gaps: Vec<String>,
}

impl NamesakeSearch {
    /// Searches for these lower-case names. A failure only makes the report incomplete, because the
    /// subject's own requests do not depend on it.
    pub async fn run(api: Api<'_>, names: &BTreeSet<String>) -> Self {
        let mut search = Self::default();
        let Tree {
            paths, mut gaps, ..
        } = descendants(api).await;

        let mut reads: Vec<BoxFuture<'_, _>> = Vec::new();
        for relative in paths {
            reads.push(Box::pin(async move {
                let path = [api.namespace(), &relative].concat();
                let listing = list_entities(Api(&InNamespace::new(api.0, &path))).await;
                (path, listing)
            }));
        }

        let mut listings = stream::iter(reads).buffered(CONCURRENT_NAMESPACES_MAX);
        while let Some((path, listing)) = listings.next().await {
            match listing {
                Ok(listing) => search.compare(&path, &listing, names),
                Err(error) => gaps.push(error.to_string()),
            }
        }

        let hidden = gaps.len().saturating_sub(PROBLEMS_SHOWN_MAX);
        gaps.truncate(PROBLEMS_SHOWN_MAX);
        gaps.extend((hidden > 0).then(|| format!("{hidden} more requests failed")));
        search.gaps.extend(gaps.iter().map(|gap| {
            sanitized(&format!(
                "cannot search all descendants for the same name: {gap}"
            ))
        }));

        search
    }

    fn compare(&mut self, namespace: &str, listing: &Value, names: &BTreeSet<String>) {
        for (id, entity) in key_info(listing) {
            if entity_names(entity).any(|name| names.contains(&name)) {
                self.found.push(Namesake {
                    namespace_path: sanitized(namespace),
                    entity_id: sanitized(id),
                    entity_name: sanitized(text(&entity["name"])),
                });
            }
        }
    }
}

/// Lists the descendants, unless the server reports that there are none.
async fn descendants(api: Api<'_>) -> Tree {
    let mounts = api.send(Method::Get, "sys/mounts", String::new()).await;
    if mounts.is_ok_and(|reply| !reply.has_namespaces) {
        return Tree::default();
    }

    Tree::read(api).await.unwrap_or_else(|error| Tree {
        gaps: vec![error.to_string()],
        ..Tree::default()
    })
}
