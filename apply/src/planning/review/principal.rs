//! Reports what a principal or a token can do, in its namespace and in the descendants.

use std::collections::BTreeSet;

use super::{NamespaceConfig, Scope, Walk, child_tokens, entity_namespace};
use crate::{
    error::{Error, Result},
    model::{audit_record::sanitized, namespace_path::describe},
    planning::{
        access::{self, AccessReview, Engine},
        usage::is_id,
    },
    reading::{api::Api, cluster::Cluster, tokens::ExistingTokens},
};

const NAMESAKES: &str =
    "principals with the same name in other namespaces; name one as in NAMESPACE/entity/NAME";

/// Lists what a user, role, entity or group can do. `principal` is its API path, `entity/NAME`,
/// `group/NAME`, an ID, or a name, which selects everything with that name or alias in one namespace.
/// It can start with the path of a descendant.
///
/// # Errors
/// Fails if no such principal is found, or if the cluster is unavailable.
pub async fn what(cluster: &dyn Cluster, principal: &str, scope: Scope) -> Result<AccessReview> {
    let walk = Walk {
        cluster,
        with_tokens: true,
        follows_wildcards: false,
    };
    let (mut configs, names): (Vec<_>, Vec<_>) = read_for_principal(walk, principal)
        .await?
        .into_iter()
        .unzip();
    walk.add_inherited_mfa(&mut configs).await?;

    let mut reviews = Vec::new();
    for (config, name) in configs.iter_mut().zip(&names) {
        reviews.extend(review_principal(walk, config, name, scope).await?);
    }

    let mut review = AccessReview::combine(reviews);
    if configs
        .iter()
        .any(|config| config.snapshot.has_namespaces || !config.path().is_empty())
    {
        review.not_covered.push(NAMESAKES);
    }
    review.not_covered.extend(scope.not_covered());
    Ok(review)
}

/// Returns the review of a principal's namespace, and one for each descendant with its child tokens.
async fn review_principal(
    walk: Walk<'_>,
    config: &mut NamespaceConfig,
    name: &str,
    scope: Scope,
) -> Result<Vec<AccessReview>> {
    let descendants = descendants(walk, config, scope).await?;
    let (mut own, entity_ids) = {
        let engine = Engine::new(&config.snapshot, &[]);
        let own = access::what(&engine, &config.inherited_mfa, &descendants, name);
        (own, access::entity_ids(&engine, name))
    };

    let children =
        child_tokens::find(walk.cluster, &config.snapshot, &entity_ids, &mut own).await?;
    let origin = format!(
        "descends from the entity's token in {}",
        describe(config.path())
    );

    let mut reviews = vec![own];
    for (namespace, tokens) in children {
        let mut review = review_tokens(walk.cluster, &namespace, tokens, scope).await?;
        for row in review.tokens.iter_mut().flatten() {
            row.conditions.push(sanitized(&origin));
        }
        reviews.push(review);
    }

    Ok(reviews)
}

/// Lists what the token with this accessor can do. It can belong to a descendant.
///
/// # Errors
/// Fails if the token cannot be looked up, or if the cluster is unavailable.
pub async fn what_token(
    cluster: &dyn Cluster,
    accessor: &str,
    scope: Scope,
) -> Result<AccessReview> {
    let (token, namespace) = ExistingTokens::read_one(Api(cluster), accessor).await?;

    let mut review = review_tokens(cluster, &namespace, token, scope).await?;
    review.not_covered.extend(scope.not_covered());
    Ok(review)
}

async fn review_tokens(
    cluster: &dyn Cluster,
    namespace: &str,
    tokens: ExistingTokens,
    scope: Scope,
) -> Result<AccessReview> {
    let walk = Walk {
        cluster,
        with_tokens: false,
        follows_wildcards: false,
    };
    let mut config = walk.read(namespace, "").await?.pop().unwrap_or_default();
    config.snapshot.tokens = tokens;

    let descendants = descendants(walk, &mut config, scope).await?;
    Ok(access::what_tokens(
        &Engine::new(&config.snapshot, &[]),
        &descendants,
    ))
}

async fn descendants(
    walk: Walk<'_>,
    config: &mut NamespaceConfig,
    scope: Scope,
) -> Result<BTreeSet<String>> {
    if scope.no_descendants {
        return Ok(BTreeSet::new());
    }

    walk.list_descendants(&mut config.snapshot).await
}

/// Returns the namespaces that have a principal, each with the local name. There can be several,
/// because an alias such as `shop/cart` can start like the path of a namespace.
pub(in crate::planning) async fn read_for_principal(
    walk: Walk<'_>,
    principal: &str,
) -> Result<Vec<(NamespaceConfig, String)>> {
    let selected = walk.cluster.namespace();
    let relative = principal.trim_matches('/');
    let full = [selected, relative].concat();

    let mut found = Vec::new();
    let mut others = Vec::new();
    for config in walk.read(selected, relative).await? {
        let name = full.strip_prefix(config.path()).unwrap_or_default();
        if access::has_principal(&Engine::new(&config.snapshot, &[]), name) {
            found.push((config, name.to_owned()));
        } else {
            others.push(config);
        }
    }

    if is_id(relative)
        && others.iter().any(|config| config.snapshot.has_namespaces)
        && let Some(home) = entity_namespace(Api(walk.cluster), relative).await?
    {
        let configs = walk.read(&home, "").await?;
        found.extend(
            configs
                .into_iter()
                .map(|config| (config, relative.to_lowercase())),
        );
    }

    let Some((last, _)) = found.last_mut() else {
        return Err(not_found(principal, &others));
    };

    // The name may also be that of a principal in an unreadable descendant.
    for other in others {
        if other.path().starts_with(last.path()) {
            last.snapshot.access_gaps.extend(other.snapshot.access_gaps);
        }
    }
    Ok(found)
}

fn not_found(principal: &str, searched: &[NamespaceConfig]) -> Error {
    let mut error = Error::new(sanitized(&format!(
        "found no user, role, entity or group {principal:?}; use a path such as \
         auth/userpass/users/ann, entity/NAME or group/NAME"
    )));

    if let Some(last) = searched.last()
        && (last.snapshot.has_namespaces || !last.path().is_empty())
    {
        error.add(Error::new(format!(
            "searched {}; for a principal of a descendant, start with that namespace's path",
            describe(last.path())
        )));
    }
    for gap in searched
        .iter()
        .flat_map(|config| &config.snapshot.access_gaps)
    {
        error.add(Error::new(format!("the search is incomplete: {gap}")));
    }

    error
}
