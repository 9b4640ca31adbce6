//! Finds the objects that the caller needs in order to log in again with the same access. It never
//! guesses: an object that may or may not be the caller's is reported as such.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::access::{Role, is_user};
use crate::{
    model::{
        address::{Address, join},
        names::{named_in_templates, role_of_alias},
        schema::Kind,
        stored::Stored,
        value::{names, strings, text},
    },
    reading::snapshot::Snapshot,
};

/// The keys of the objects that the caller's access depends on.
#[derive(Default)]
pub(crate) struct Caller {
    pub own: BTreeSet<String>,
    /// The caller needs some of these, but the token does not show which.
    pub possible: BTreeSet<String>,
}

/// What a token shows about a login at one auth method.
struct Login<'a> {
    mount: &'a str,
    /// The token's metadata, or that of the alias.
    meta: &'a Value,
    alias: &'a str,
    /// Whether the login issued the token itself, which therefore has all of the login's policies.
    is_direct: bool,
}

impl Caller {
    /// `token` is the data of `auth/token/lookup-self`.
    pub fn new(token: &Value, snapshot: &Snapshot) -> Self {
        // An ancestor's token depends on nothing here, even on objects with the same names as its own.
        if text(&token["namespace_path"]) != snapshot.namespace {
            return Self::default();
        }

        let mut own: Vec<_> = strings(&token["policies"])
            .chain(strings(&token["identity_policies"]))
            .map(Address::policy)
            .collect();
        let stored = || snapshot.objects.values();
        if let Some(entity) =
            stored().find(|one| one.address.kind() == Kind::Entity && token["entity_id"] == one.id)
        {
            let groups = strings(&entity.data["group_ids"]);
            own.extend(groups.map(|id| Address::group(snapshot.names.name(id))));
            own.push(entity.address.clone());
        }

        let path = text(&token["path"]);
        if let Some(role) = path.strip_prefix("auth/token/create/") {
            let role = role.split('/').next().unwrap_or_default();
            own.extend(
                snapshot
                    .mounts
                    .resource(&join("auth/token/roles", role))
                    .ok()
                    .flatten(),
            );
        }

        let mut caller = Self {
            own: own.iter().map(Address::key).collect(),
            possible: BTreeSet::new(),
        };

        let is_own = |alias: &&Stored| {
            alias
                .address
                .owner()
                .is_some_and(|owner| caller.own.contains(&owner.key()))
        };
        let aliases: Vec<_> = stored().filter(is_own).collect();

        let direct = snapshot.mounts.route(path).map(|(mount, ..)| mount);
        let mut logins = Vec::from_iter(direct.map(|mount| Login {
            mount,
            meta: &token["meta"],
            alias: "",
            is_direct: true,
        }));

        for alias in &aliases {
            let mount = text(&alias.data["mount_path"]).trim_end_matches('/');
            caller
                .own
                .extend([alias.address.key(), Address::for_mount(mount).key()]);

            let meta = &alias.data["metadata"];
            let name = text(&alias.data["name"]);
            match logins.first_mut().filter(|_| direct.is_some()) {
                _ if alias.address.kind() == Kind::GroupAlias => {}
                Some(login) if login.mount == mount => login.alias = name,
                Some(_) => {}
                // A child token does not name the login that it descends from, so any alias could be that.
                None => logins.push(Login {
                    mount,
                    meta,
                    alias: name,
                    is_direct: false,
                }),
            }
        }

        for login in &logins {
            caller.add_login(login, token, snapshot);
        }

        let needed: Vec<_> = stored()
            .filter(|one| caller.own.contains(&one.address.key()))
            .flat_map(|one| one.values.values())
            .flat_map(named_in_templates)
            .collect();
        caller.own.extend(needed.iter().map(Address::key));
        caller
    }

    fn add_login(&mut self, login: &Login<'_>, token: &Value, snapshot: &Snapshot) {
        self.own.insert(Address::for_mount(login.mount).key());
        let in_mount = snapshot
            .objects
            .values()
            .filter(|one| one.address.mount == login.mount && one.address.kind() == Kind::Plain);

        let keys = ["role", "role_name", "username", "cert_name"];
        let name = keys
            .iter()
            .map(|key| text(&login.meta[key]))
            .find(|name| !name.is_empty());
        let is_named = |one: &Stored, names: &[Option<&str>]| {
            names
                .iter()
                .flatten()
                .any(|name| name.to_lowercase() == one.address.name.to_lowercase())
        };

        let mut own = Vec::new();
        let mut roles = Vec::new();
        let mut mappings = Vec::new();
        for one in in_mount {
            let resource = &one.address.r#type.resource;
            match Role::for_address(&one.address) {
                _ if resource.path.starts_with("config") => own.push(one),
                Some(Role::Mapping) => mappings.push(one),
                Some(_) if is_user(&one.address) => {
                    let username = login.meta["username"].as_str().filter(|_| login.is_direct);
                    let typed = login.meta["name"].as_str().filter(|_| !login.is_direct);
                    own.extend(is_named(one, &[username, typed, Some(login.alias)]).then_some(one));
                }
                Some(_) => roles.push(one),
                None => {}
            }
        }

        let held: BTreeSet<_> = strings(&token["policies"])
            .filter(|name| *name != "default")
            .map(str::to_owned)
            .collect();
        match role_of_alias(login.alias).or(name) {
            Some(name) => own.extend(roles.iter().filter(|role| is_named(role, &[Some(name)]))),
            None => {
                // A child token can also have policies from its parent's entity.
                let inherited = strings(&token["identity_policies"]).filter(|_| !login.is_direct);
                let held = &held - &inherited.map(str::to_owned).collect::<BTreeSet<_>>();
                let mut matching = roles.clone();
                matching.retain(|role| {
                    policies(role).is_superset(&held) && admits_arn(role, login.meta)
                });

                // A role's policies may have changed since the login.
                self.add_one_of(if matching.is_empty() {
                    &roles
                } else {
                    &matching
                });
            }
        }

        let listed: Vec<_> = own
            .iter()
            .flat_map(|user| names(&user.values, "groups"))
            .map(Some)
            .collect();
        own.extend(mappings.iter().filter(|mapping| is_named(mapping, &listed)));
        self.own.extend(own.iter().map(|one| one.address.key()));

        // Only the token's other policies show which groups the identity provider reported.
        let explained = own.iter().flat_map(|one| policies(one)).collect();
        let mut sources = BTreeMap::<_, Vec<_>>::new();
        for mapping in mappings {
            for policy in &(&policies(mapping) & &held) - &explained {
                sources.entry(policy).or_default().push(mapping);
            }
        }

        for candidates in sources.into_values() {
            let mut exact = candidates.clone();
            exact.retain(|mapping| policies(mapping).is_subset(&held));
            self.add_one_of(if login.is_direct && !exact.is_empty() {
                &exact
            } else {
                &candidates
            });
        }
    }

    fn add_one_of(&mut self, candidates: &[&Stored]) {
        let keys = if candidates.len() == 1 {
            &mut self.own
        } else {
            &mut self.possible
        };
        keys.extend(candidates.iter().map(|one| one.address.key()));
    }
}

fn policies(object: &Stored) -> BTreeSet<String> {
    let listed = names(
        &object.values,
        object.address.r#type.resource.policies_field,
    );
    listed
        .map(str::to_lowercase)
        .filter(|name| name != "default")
        .collect()
}

/// Returns false if an AWS role is bound to other principals than the one that logged in.
fn admits_arn(role: &Stored, meta: &Value) -> bool {
    // A bound ARN can have a path, which the login does not report.
    let last = |arn: &str| arn.rsplit(['/', ':']).next().unwrap_or_default().to_owned();
    meta["canonical_arn"].as_str().is_none_or(|arn| {
        names(&role.values, "bound_iam_principal_arn")
            .any(|bound| bound.ends_with('*') || last(bound) == last(arn))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the names of the caller's own roles or mappings, and of those that may be.
    fn find(method: &str, objects: &[(&str, Value)], token: &Value) -> [String; 2] {
        let mut snapshot = Snapshot::default();
        let mount = Address::for_mount(&join("auth", method));
        snapshot
            .mounts
            .add(&mount, &[("type", json!(method))].into());
        for (path, data) in objects {
            let address = snapshot
                .mounts
                .resource(&join(&mount.mount, path))
                .unwrap()
                .unwrap();
            let stored = Stored::new(address, data.clone(), &snapshot.names).unwrap();
            snapshot.objects.insert(stored.address.key(), stored);
        }
        let caller = Caller::new(token, &snapshot);
        [caller.own, caller.possible].map(|keys| {
            let found = keys.iter().filter_map(|key| snapshot.objects.get(key));
            Vec::from_iter(found.map(|one| one.address.name.as_str())).join(" ")
        })
    }

    #[test]
    fn only_the_mappings_that_explain_the_token_are_the_callers() {
        let objects = [
            (
                "users/ann",
                json!({ "policies": ["a"], "groups": "listed" }),
            ),
            ("users/leaver", json!({ "policies": ["a"] })),
            ("groups/listed", json!({})),
            ("groups/one", json!({ "policies": ["b", "c"] })),
            ("groups/other", json!({ "policies": ["c"] })),
            ("groups/twin", json!({ "policies": ["c"] })),
        ];
        for (policies, expected) in [
            (["a", "default"], ["listed ann", ""]),
            (["a", "b"], ["listed one ann", ""]),
            (["a", "c"], ["listed ann", "other twin"]),
        ] {
            let token = json!({ "path": "auth/ldap/login/ann", "meta": { "username": "Ann" }, "policies": policies });
            assert_eq!(find("ldap", &objects, &token), expected);
        }
    }

    #[test]
    fn a_child_token_with_its_entitys_policies_may_descend_from_any_role() {
        let mut snapshot = Snapshot::default();
        let mount = Address::for_mount("auth/kubernetes");
        snapshot
            .mounts
            .add(&mount, &[("type", json!("kubernetes"))].into());
        for (name, policy) in [("own", "basic"), ("other", "admin")] {
            let path = format!("auth/kubernetes/role/{name}");
            let address = snapshot.mounts.resource(&path).unwrap().unwrap();
            let data = json!({ "token_policies": [policy] });
            let stored = Stored::new(address, data, &snapshot.names).unwrap();
            snapshot.objects.insert(stored.address.key(), stored);
        }
        let login = Login {
            mount: "auth/kubernetes",
            meta: &Value::Null,
            alias: "",
            is_direct: false,
        };
        let token = json!({ "policies": ["admin"], "identity_policies": ["admin"] });
        let mut caller = Caller::default();
        caller.add_login(&login, &token, &snapshot);
        assert_eq!(caller.possible.len(), 2);
    }

    #[test]
    fn an_unnamed_role_is_found_by_its_policies_and_binding() {
        let role =
            |policy, arn| json!({ "token_policies": [policy], "bound_iam_principal_arn": [arn] });
        let objects = [
            ("role/own", role("a", "arn:aws:iam::1:role/path/ci")),
            ("role/other-arn", role("a", "arn:aws:iam::1:role/web")),
            ("role/other-policy", role("b", "arn:aws:iam::1:role/*")),
        ];
        let token = json!({ "path": "auth/aws/login", "meta": { "canonical_arn": "arn:aws:iam::1:role/ci" }, "policies": ["a"] });
        assert_eq!(find("aws", &objects, &token), ["own", ""]);
    }
}
