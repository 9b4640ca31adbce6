//! Reads the namespaces that a report depends on. A denied read becomes a gap of its namespace.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, future, stream};
use serde_json::Value;

use super::children::{self, Child};
use crate::{
    error::{Error, Result},
    limits::CONCURRENT_NAMESPACES_MAX,
    model::{
        address::join,
        mfa::ENFORCEMENTS_PATH,
        namespace_path::{ancestors, describe, first_directory, local_pattern},
        object::Objects,
        schema::{IDENTITY, Mounts},
        value::{strings, text},
    },
    planning::{access::InheritedMfa, rehearse::now},
    reading::{
        api::{Api, concurrently},
        cluster::{BoxFuture, Cluster, InNamespace},
        namespaces::verify_selection,
        snapshot::Snapshot,
        tokens::ExistingTokens,
    },
};

/// The objects of one namespace that decide on access.
#[derive(Default)]
pub(in crate::planning) struct NamespaceConfig {
    pub snapshot: Snapshot,
    /// All mounts. The snapshot omits the secrets engines.
    pub mounts: Mounts,
    /// The ID, if the parent's list had it.
    pub id: Option<String>,
    /// The children that the walk's pattern leads into.
    pub children: Vec<Child>,
    /// Empty until [`Walk::add_inherited_mfa`] is called.
    pub inherited_mfa: InheritedMfa,
}

impl NamespaceConfig {
    pub fn path(&self) -> &str {
        &self.snapshot.namespace
    }
}

/// Reads a namespace, and the descendants that a pattern leads into.
#[derive(Clone, Copy)]
pub(in crate::planning) struct Walk<'a> {
    pub cluster: &'a dyn Cluster,
    pub with_tokens: bool,
    /// Whether a wildcard leads into children, or only a name does.
    pub follows_wildcards: bool,
}

impl Walk<'_> {
    /// Returns `start` and its descendants, parents first. `pattern` is relative to `start`.
    pub async fn read(self, start: &str, pattern: &str) -> Result<Vec<NamespaceConfig>> {
        let caller = self.caller().await?;
        let pattern = [start, pattern].concat();
        let mut found = Vec::new();
        let mut pending = vec![(start.to_owned(), None)];

        while !pending.is_empty() {
            let mut reads: Vec<BoxFuture<'_, Result<NamespaceConfig>>> = Vec::new();
            for (path, id) in pending.drain(..) {
                let local = local_pattern(&pattern, &path).unwrap_or_default();
                reads.push(Box::pin(self.read_one(path, id, local, &caller)));
            }
            let level: Vec<_> = stream::iter(reads)
                .buffered(CONCURRENT_NAMESPACES_MAX)
                .try_collect()
                .await?;

            for parent in &level {
                for child in parent.children.iter().filter(|child| !child.is_closing) {
                    pending.push(([parent.path(), &child.name].concat(), child.id.clone()));
                }
            }
            found.extend(level);
        }

        Ok(found)
    }

    /// Returns the lookup of the caller's token, or `null` if that is denied.
    async fn caller(self) -> Result<Value> {
        // Every token can send this request without a namespace.
        let root = InNamespace::new(self.cluster, "");
        Api(&root).lookup_self().await
    }

    async fn read_one(
        self,
        path: String,
        id: Option<String>,
        pattern: &str,
        caller: &Value,
    ) -> Result<NamespaceConfig> {
        let cluster = InNamespace::new(self.cluster, &path);
        let api = Api(&cluster);
        let mut snapshot = Snapshot::read_visible_mounts(api).await?;
        let mounts = snapshot.mounts.clone();

        let home = text(&caller["namespace_path"]);
        if snapshot.denied.is_empty() {
            self.check_destination(&path, home).await?;
        }

        let mut children = Vec::new();
        if self.follows_wildcards || !matches!(first_directory(pattern), "" | "+/") {
            children = children::find(api, &mut snapshot, pattern).await?;
        }

        snapshot
            .mounts
            .0
            .retain(|path, _| path.starts_with("auth/") || path == IDENTITY);
        let (objects, tokens) =
            future::join(read_objects(api, &mut snapshot), self.read_tokens(api)).await;
        objects?;
        snapshot.tokens = tokens?;

        let is_only_root = path.is_empty()
            && self.cluster.namespace().is_empty()
            && home.is_empty()
            && children.is_empty();
        if snapshot.objects.is_empty() && !is_only_root {
            mark_unreadable(&mut snapshot, home);
        } else {
            snapshot.check_list_filters(api, caller, now()).await?;
        }

        Ok(NamespaceConfig {
            snapshot,
            mounts,
            id,
            children,
            inherited_mfa: InheritedMfa::default(),
        })
    }

    /// Fails if a proxy sent the successful reads of the namespace `path` to another one. `home` is the
    /// namespace of the caller's token.
    async fn check_destination(self, path: &str, home: &str) -> Result<()> {
        if !path.starts_with(home) {
            return Err(Error::new(format!(
                "requests for {} arrive in {home}; connect without a proxy that sets X-Vault-Namespace",
                describe(path)
            )));
        }

        if path == self.cluster.namespace() {
            verify_selection(Api(self.cluster)).await?;
        }
        Ok(())
    }

    async fn read_tokens(self, api: Api<'_>) -> Result<ExistingTokens> {
        if !self.with_tokens {
            return Ok(ExistingTokens::default());
        }

        let mut tokens = ExistingTokens::read(api).await?;
        tokens.remove_blocked(api).await?;
        Ok(tokens)
    }

    /// Returns the relative paths of all of a namespace's descendants, and reads only their auth methods.
    pub async fn list_descendants(self, snapshot: &mut Snapshot) -> Result<BTreeSet<String>> {
        let cluster = InNamespace::new(self.cluster, &snapshot.namespace);
        let api = Api(&cluster);
        snapshot.read_descendants(api, now()).await?;
        snapshot
            .read_descendant_logins(api, &Objects::new())
            .await?;

        snapshot
            .access_gaps
            .extend_from_slice(&snapshot.descendants.gaps);
        Ok(snapshot.descendants.paths.clone())
    }

    /// Gives each namespace the enforcements of its ancestors, whether or not those are in `configs`.
    pub async fn add_inherited_mfa(self, configs: &mut [NamespaceConfig]) -> Result<()> {
        let owners: BTreeSet<String> = configs
            .iter()
            .flat_map(|config| ancestors(config.path()))
            .map(str::to_owned)
            .collect();

        if owners.is_empty() {
            return Ok(());
        }

        let caller = self.caller().await?;
        let home = text(&caller["namespace_path"]);
        let mut by_owner = BTreeMap::new();
        for owner in &owners {
            let cluster = InNamespace::new(self.cluster, owner);
            let types = enforced_types(Api(&cluster))
                .await
                .map_err(|error| match error.status {
                    Some(403) => format!(
                        "this token cannot read the enforcements of {}",
                        describe(owner)
                    ),
                    _ => error.to_string(),
                });
            by_owner.insert(owner.as_str(), types);
        }

        for config in configs {
            let inherited = &mut config.inherited_mfa;
            for (owner, result) in ancestors(&config.snapshot.namespace)
                .filter_map(|owner| by_owner.get_key_value(owner))
            {
                match result {
                    Ok(types) => inherited.types.extend_from_slice(types),
                    Err(reason) => {
                        inherited.unknown = Some(reason.clone());
                        if owner.starts_with(home) {
                            inherited.gap = Some(reason.clone());
                        }
                    }
                }
            }
        }

        Ok(())
    }
}

async fn read_objects(api: Api<'_>, snapshot: &mut Snapshot) -> Result<()> {
    snapshot.read_objects(api, &Objects::new()).await?;

    let mfa = snapshot.read_mfa(api, &Objects::new()).await;
    snapshot.unknown_mfa = mfa.unwrap_or_else(|error| Some(error.to_string()));
    if snapshot.unknown_mfa.is_none() {
        snapshot.access_lists.push(ENFORCEMENTS_PATH.to_owned());
    }

    Ok(())
}

/// Replaces the denials of all reads with one gap. The server also denies an unknown namespace.
fn mark_unreadable(snapshot: &mut Snapshot, home: &str) {
    let path = &snapshot.namespace;
    let reason = if !path.starts_with(home) {
        &format!(", because it belongs to {home}")
    } else if path.is_empty() {
        ""
    } else {
        ", or it does not exist"
    };

    snapshot.access_gaps = vec![format!("this token cannot read {}{reason}", describe(path))];
}

/// Returns the auth method types that a namespace's enforcements cover, as in [`InheritedMfa::types`].
async fn enforced_types(api: Api<'_>) -> Result<Vec<(String, String)>> {
    let listing = api.list(ENFORCEMENTS_PATH).await?;
    let names = Vec::from_iter(strings(&listing["keys"]));

    let mut reads: Vec<BoxFuture<'_, Result<Value>>> = Vec::new();
    for name in &names {
        let path = join(ENFORCEMENTS_PATH, name);
        reads.push(Box::pin(async move { api.get(&path).await }));
    }
    let enforcements = concurrently(reads).await?;

    let mut types = Vec::new();
    for (name, enforcement) in names.iter().zip(enforcements) {
        let label = format!("/{}{name}", api.namespace());
        types.extend(
            strings(&enforcement?["auth_method_types"])
                .map(|method| (method.to_owned(), label.clone())),
        );
    }

    Ok(types)
}
