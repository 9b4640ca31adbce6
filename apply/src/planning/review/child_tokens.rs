//! Finds the tokens in descendants that descend from an entity's tokens. They do not have that
//! entity, and their policies are those of their own namespace.

use std::collections::BTreeSet;

use crate::{
    error::{Result, printable},
    model::namespace_path::describe,
    planning::access::AccessReview,
    reading::{
        api::{Api, concurrently},
        cluster::{BoxFuture, Cluster, InNamespace},
        snapshot::Snapshot,
        tokens::{ExistingTokens, Tally},
    },
};

/// Returns the usable child tokens of these entities of `home`, with the path of each namespace that
/// has some. Adds the blocked tokens and the unreadable namespaces to `review`.
pub(super) async fn find(
    cluster: &dyn Cluster,
    home: &Snapshot,
    entity_ids: &BTreeSet<String>,
    review: &mut AccessReview,
) -> Result<Vec<(String, ExistingTokens)>> {
    // A review without the entities' own tokens already says that it omits tokens.
    if entity_ids.is_empty() || home.tokens.unlisted.is_some() {
        return Ok(Vec::new());
    }

    let paths = Vec::from_iter(
        home.descendants
            .paths
            .iter()
            .map(|path| format!("{}{path}", home.namespace)),
    );
    let mut reads: Vec<BoxFuture<'_, _>> = Vec::new();
    for path in &paths {
        reads.push(Box::pin(async {
            Ok(read(cluster, path, entity_ids).await)
        }));
    }
    let results = concurrently(reads).await?;

    let mut found = Vec::new();
    for (path, result) in paths.into_iter().zip(results) {
        let namespace = printable(&describe(&path));
        let (tokens, blocked) = match result? {
            // One tenant's rate quota must not prevent the review of the others.
            Err(error) if error.status == Some(429) => {
                review
                    .incomplete
                    .push(format!("cannot find child tokens in {namespace}: {error}"));
                continue;
            }
            result => result?,
        };

        if let Some(reason) = tokens.unlisted {
            review
                .incomplete
                .push(format!("cannot find child tokens in {namespace}: {reason}"));
        }

        if blocked.count > 0 {
            review.warnings.push(format!(
                "a disabled entity blocks {} in {namespace}, but only until it is enabled again",
                blocked.noun()
            ));
        }

        if !tokens.groups.is_empty() {
            found.push((path, tokens));
        }
    }

    Ok(found)
}

/// Returns the usable and the blocked child tokens in one namespace.
async fn read(
    cluster: &dyn Cluster,
    path: &str,
    entity_ids: &BTreeSet<String>,
) -> Result<(ExistingTokens, Tally)> {
    let descendant = InNamespace::new(cluster, path);
    let mut tokens = ExistingTokens::read(Api(&descendant)).await?;

    tokens
        .groups
        .retain(|group, _| group.descends_from(entity_ids));
    let blocked = tokens.remove_blocked(Api(&descendant)).await?;
    Ok((tokens, blocked))
}
