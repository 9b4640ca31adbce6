//! Lists the descendants of a namespace, and reads the little that its policies depend on in them.

use std::collections::BTreeSet;

use serde_json::Value;
use tenure_core::types::UnixMillis;

use super::{
    api::{Api, concurrently},
    cluster::{BoxFuture, Method},
    snapshot::Snapshot,
};
use crate::{
    error::{Error, Result},
    model::{
        address::{Address, TOKEN_METHOD},
        name_routes::AuthMount,
        names::auth_mount,
        namespace::{LIST_PATH, label},
        object::Objects,
        schema,
        value::{Values, strings, text},
    },
};

const KEEPS_CASE: &str = "case_sensitive_names";

/// The descendants of a namespace. Their paths are relative to it, and end in a slash.
#[derive(Clone, Default)]
pub(crate) struct Tree {
    /// The descendants that serve requests.
    pub paths: BTreeSet<String>,
    /// The descendants that are being deleted.
    pub closing: BTreeSet<String>,
    /// The reasons for which descendants may be missing.
    pub gaps: Vec<String>,
}

impl Tree {
    /// Lists all descendants. A denial, or a descendant's rate limit, is only a gap.
    pub async fn read(api: Api<'_>) -> Result<Self> {
        let mut tree = Self::default();

        match api.find(Method::Scan, LIST_PATH).await {
            Err(error) if matches!(error.status, Some(403 | 405)) => tree.walk(api).await?,
            listing => drop(tree.add("", &listing?.unwrap_or_default())),
        }

        Ok(tree)
    }

    /// Lists one level at a time, for a caller without the `scan` capability.
    async fn walk(&mut self, api: Api<'_>) -> Result<()> {
        let mut parents = vec![String::new()];

        while !parents.is_empty() {
            let mut lists: Vec<BoxFuture<'_, _>> = Vec::new();
            for parent in &parents {
                let path = format!("{parent}{LIST_PATH}");
                lists.push(Box::pin(async move { Ok(api.list(&path).await) }));
            }
            let listings = concurrently(lists).await?;

            for (parent, listing) in std::mem::take(&mut parents).iter().zip(listings) {
                match listing? {
                    Ok(listing) => parents.extend(self.add(parent, &listing)),
                    Err(error) if matches!(error.status, Some(403 | 429)) => {
                        self.gaps.push(error.to_string())
                    }
                    Err(error) => return Err(error),
                }
            }
        }

        Ok(())
    }

    /// Adds the namespaces of a listing, and returns those that can have children.
    fn add(&mut self, parent: &str, listing: &Value) -> Vec<String> {
        let mut added = Vec::new();

        for key in strings(&listing["keys"]) {
            let path = format!("{parent}{key}");
            if listing["key_info"][key]["tainted"] == true {
                self.closing.insert(path);
            } else if self.paths.insert(path.clone()) {
                added.push(path);
            }
        }

        added
    }

    /// Returns the deepest descendant that contains `path`, or `""`, and the rest of the path.
    pub fn split<'p>(&self, path: &'p str) -> (&'p str, &'p str) {
        path.rmatch_indices('/')
            .map(|(index, _)| path.split_at(index + 1))
            .find(|(namespace, _)| self.paths.contains(*namespace))
            .unwrap_or(("", path))
    }

    pub fn children(&self) -> impl Iterator<Item = &String> {
        self.paths
            .iter()
            .filter(|path| path.matches('/').count() == 1)
    }
}

impl Snapshot {
    /// Returns a value that differs between two namespaces, even if they had the same path.
    pub fn incarnation(&self) -> &str {
        let mount = Address::for_mount(TOKEN_METHOD);
        self.names.id(&mount).unwrap_or_default()
    }

    /// Lists the descendants, as far as the caller may.
    pub async fn read_descendants(&mut self, api: Api<'_>, now: UnixMillis) -> Result<()> {
        if !self.has_namespaces {
            return Ok(());
        }

        let mut tree = Tree::read(api).await?;

        let mut lists = vec![LIST_PATH.to_owned()];
        lists.extend(tree.paths.iter().map(|path| format!("{path}{LIST_PATH}")));
        let token = api.lookup_self().await?;
        tree.gaps
            .extend(self.filter_gaps(api, &token, &lists, now).await?);

        if tree.paths.is_empty() && tree.closing.is_empty() && tree.gaps.is_empty() {
            tree.gaps
                .push(format!("the list of {LIST_PATH} hides the children"));
        }

        self.descendants = tree;
        Ok(())
    }

    /// Reads the descendants' auth methods, if a policy seems to depend on them. A comparison that
    /// needs an unread one is incomplete.
    pub async fn read_descendant_logins(&mut self, api: Api<'_>, declared: &Objects) -> Result<()> {
        let is_needed = self
            .objects
            .values()
            .any(|one| may_name_nested_login(&one.values))
            || declared
                .values()
                .any(|one| may_name_nested_login(&one.values));
        if !is_needed {
            return Ok(());
        }

        let mut reads: Vec<BoxFuture<'_, _>> = Vec::new();
        for path in &self.descendants.paths {
            reads.push(Box::pin(async move {
                let mounts = read_auth_mounts(api, path).await.ok();
                Ok(mounts.map(|mounts| (path.clone(), mounts)))
            }));
        }

        let results = concurrently(reads).await?;
        self.descendant_logins = results.into_iter().flatten().flatten().collect();
        Ok(())
    }

    /// Records a descendant that has been read already. `path` is relative to this namespace.
    pub fn add_descendant(&mut self, path: &str, descendant: &Self) {
        let mut mounts = Vec::new();
        for (mount, backend) in &descendant.mounts.0 {
            let config = descendant.objects.get(&format!("{mount}/config"));
            if mount.starts_with("auth/") {
                mounts.push(AuthMount {
                    path: mount.clone(),
                    backend,
                    accessor: descendant.names.id_or_sample(&Address::for_mount(mount)),
                    keeps_case: config.is_some_and(|one| one.values.contains_key(KEEPS_CASE)),
                });
            }
        }

        self.descendants.paths.insert(path.to_owned());
        self.descendant_logins.insert(path.to_owned(), mounts);
    }

    /// Adds all children to the objects, apart from those that are being deleted.
    pub async fn read_children(&mut self, api: Api<'_>) -> Result<()> {
        let listing = api.list(LIST_PATH).await?;

        let mut reads: Vec<BoxFuture<'_, _>> = Vec::new();
        for key in strings(&listing["keys"]) {
            let address = Address::namespace(key.trim_end_matches('/'));
            let details = listing["key_info"].get(key);

            reads.push(Box::pin(async move {
                // A large list has no details.
                let data = match details {
                    Some(data) => data.clone(),
                    None => api.get(&address.path()).await?,
                };
                Ok((address, data))
            }));
        }

        let mut found = Vec::new();
        for child in concurrently(reads).await? {
            let (address, data) = child?;
            if data.is_null() || data["tainted"] == true {
                self.skipped
                    .push(format!("{address}, which is being deleted"));
            } else {
                found.push((address, data));
            }
        }

        self.add_all(found);
        Ok(())
    }
}

fn may_name_nested_login(object: &Values) -> bool {
    let policy = object
        .get("policy")
        .map_or("", text)
        .replace("\"sys/auth/", "");
    ["/auth/", "/sys/", "/+/"]
        .iter()
        .any(|segment| policy.contains(segment))
}

async fn read_auth_mounts(api: Api<'_>, namespace: &str) -> Result<Vec<AuthMount>> {
    let Value::Object(table) = api.get(&format!("{namespace}sys/auth")).await? else {
        return Err(Error::new(format!("{namespace} was deleted")));
    };

    let mut mounts = Vec::new();
    for (name, data) in table {
        let address = auth_mount(&name);
        let values = Values::from([("type", data["type"].clone())]);
        let Some(backend) = schema::backend(&address, &values) else {
            continue;
        };

        let config = format!("{namespace}{}/config", address.mount);
        let keeps_case = backend.name == "ldap" && api.get(&config).await?[KEEPS_CASE] == true;
        mounts.push(AuthMount {
            path: address.mount,
            backend,
            accessor: text(&data["accessor"]).to_owned(),
            keeps_case,
        });
    }

    Ok(mounts)
}

/// Fails if requests arrive in another namespace than the selected one, because a proxy rewrites or
/// drops their header. It can miss that if the caller cannot read `sys/locked-users`, the only
/// response that always has the path.
pub(crate) async fn verify_selection(api: Api<'_>) -> Result<()> {
    let selected = api.namespace();
    if selected.is_empty() {
        return Ok(());
    }

    let is_other = match api.get("sys/locked-users").await {
        Err(error) if error.status == Some(403) => {
            !selected.starts_with(text(&api.lookup_self().await?["namespace_path"]))
        }
        users => text(&users?["by_namespace"][0]["namespace_path"]) != selected,
    };

    if is_other {
        return Err(Error::new(format!(
            "requests for the namespace {selected} arrive in another one; connect without a proxy \
             that changes X-Vault-Namespace, such as an agent with prepend_configured_namespace"
        )));
    }

    Ok(())
}

/// Adds a hint to the denial of a run's first request, if the selected namespace may be its cause.
pub(super) async fn explain_denial(api: Api<'_>, mut denial: Error) -> Error {
    let token = api.lookup_self().await.unwrap_or_default();
    let home = text(&token["namespace_path"]);
    let selected = api.namespace();

    if !selected.starts_with(home) {
        denial.add(Error::new(format!(
            "the token belongs to the namespace {home}, but {} is selected; use -namespace={home}",
            label(selected)
        )));
    } else if selected != home {
        denial.add(Error::new(format!(
            "check that the namespace {selected} exists, and that the token can use it"
        )));
    }

    denial
}
