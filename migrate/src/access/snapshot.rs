//! Reads everything that determines access on one server, exactly as that server returns it.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde_json::Value;
use tenure_core::policy::{self, Alias, Group, Identity, Policy};

use crate::{
    aliases::aliases,
    compare::{Fields, is_set, strings, text},
    dependencies::{policy_name, role_policies},
    error::{Error, Result},
    identity::with_ancestors,
    migration::Migration,
    mounts::{ALIAS_CASE, Mount},
    policies::{ACL, ALLOW_SLASHES, template_options},
    server::Server,
};

/// An ACL policy of one server.
pub(super) struct StoredPolicy {
    /// `None` if Tenure cannot parse it.
    pub parsed: Option<Policy>,
    /// Its `{{…}}` placeholders.
    pub directives: BTreeSet<String>,
    /// The characters in a template value for which Vault and OpenBao do not behave like Tenure.
    pub special_characters: Vec<char>,
}

/// A role, a user or a GitHub or LDAP mapping.
pub(super) struct Role {
    /// The path of its auth method.
    pub mount: String,
    /// The alias name of its logins in lower case, if they all have the same one.
    pub alias: Option<String>,
    pub policies: BTreeSet<String>,
}

/// An auth method.
pub(super) struct AuthMethod {
    pub accessor: String,
    pub ignores_case: bool,
}

/// The access configuration of one server.
#[derive(Default)]
pub(super) struct Snapshot {
    /// By path.
    pub methods: BTreeMap<String, AuthMethod>,
    /// By name.
    pub policies: HashMap<String, StoredPolicy>,
    /// By path.
    pub roles: BTreeMap<String, Role>,
    /// By ID.
    pub entities: HashMap<String, Fields>,
    /// By ID.
    pub groups: HashMap<String, Fields>,
}

/// The policies that a login gets from its entity, and the values for templates.
#[derive(Default)]
pub(super) struct Subject {
    pub policies: BTreeSet<String>,
    pub identity: Option<Identity>,
}

impl Snapshot {
    /// Reads a server. `mounts` are the source's, and select the auth methods whose roles are read.
    pub async fn read(migration: &Migration, server: Server<'_>, mounts: &[Mount]) -> Result<Self> {
        let mut snapshot = Self {
            entities: server.read_all(migration, "identity/entity/id/").await?,
            groups: server.read_all(migration, "identity/group/id/").await?,
            ..Self::default()
        };

        for (name, fields) in server.read_all(migration, ACL).await? {
            snapshot
                .policies
                .insert(name, StoredPolicy::new(&fields, server.is_tenure()));
        }

        let table = server
            .read("sys/auth")
            .await?
            .ok_or_else(Error::malformed)?;
        for (path, entry) in table {
            let method = AuthMethod {
                accessor: entry["accessor"].as_str().unwrap_or_default().to_owned(),
                ignores_case: !server.is_tenure()
                    || path == "token/"
                    || entry["config"][ALIAS_CASE] == true,
            };
            snapshot.methods.insert(format!("auth/{path}"), method);
        }

        for mount in mounts.iter().filter(|mount| mount.is_ready) {
            if snapshot.methods.contains_key(&mount.path) {
                snapshot.read_roles(migration, server, mount).await?;
            }
        }

        Ok(snapshot)
    }

    async fn read_roles(
        &mut self,
        migration: &Migration,
        server: Server<'_>,
        mount: &Mount,
    ) -> Result<()> {
        let directories: &[&str] = match mount.backend.as_str() {
            "token" => &["roles/"],
            "userpass" => &["users/"],
            "cert" => &["certs/"],
            "github" => &["map/teams/", "map/users/"],
            "ldap" => &["groups/", "users/"],
            _ => &["role/"],
        };

        let mut objects = Vec::new();
        for directory in directories {
            let directory = format!("{}{directory}", mount.path);
            for (name, fields) in server.read_all(migration, &directory).await? {
                let path = format!("{directory}{name}");
                let alias = match mount.backend.as_str() {
                    "userpass" => Some(name.to_lowercase()),
                    "approle" => {
                        let id = server.read(&format!("{path}/role-id")).await?;
                        id.map(|id| text(&id, "role_id").to_lowercase())
                    }
                    _ => None,
                };
                objects.push((path, alias, fields));
            }
        }

        if matches!(mount.backend.as_str(), "github" | "ldap") {
            let path = format!("{}config", mount.path);
            objects.extend(server.read(&path).await?.map(|config| (path, None, config)));
        }

        for (path, alias, fields) in objects {
            let role = Role {
                mount: mount.path.clone(),
                alias,
                policies: role_policies(&fields),
            };
            self.roles.insert(path, role);
        }

        Ok(())
    }

    /// Returns the path of the auth method of an alias.
    pub fn method_of(&self, alias: &Fields) -> Option<&str> {
        let mut methods = self.methods.iter();
        methods
            .find(|(_, method)| method.accessor == text(alias, "mount_accessor"))
            .map(|(path, _)| path.as_str())
    }

    /// Returns the path of the auth method that determines the members of an external group.
    pub fn method_of_group(&self, id: &str) -> Option<&str> {
        self.method_of(aliases(self.groups.get(id)?).next()?)
    }

    /// Returns the subject of an entity that is a direct member of these groups.
    pub fn subject<'a>(
        &'a self,
        entity: &Fields,
        groups: impl IntoIterator<Item = &'a str>,
    ) -> Subject {
        let groups = with_ancestors(&self.groups, groups);
        let policies = groups
            .iter()
            .copied()
            .chain([entity])
            .flat_map(|owner| strings(owner, "policies"));

        let alias = |alias: &Fields| {
            let values = Alias {
                id: text(alias, "id").to_owned(),
                name: text(alias, "name").to_owned(),
                metadata: string_map(alias, "metadata"),
                custom_metadata: string_map(alias, "custom_metadata"),
            };
            (text(alias, "mount_accessor").to_owned(), values)
        };
        let group = |group: &&Fields| Group {
            id: text(group, "id").to_owned(),
            name: text(group, "name").to_owned(),
            metadata: string_map(group, "metadata"),
        };

        Subject {
            policies: policies.map(policy_name).collect(),
            identity: Some(Identity {
                id: text(entity, "id").to_owned(),
                name: text(entity, "name").to_owned(),
                metadata: string_map(entity, "metadata"),
                aliases: aliases(entity).map(alias).collect(),
                groups: groups.iter().map(group).collect(),
            }),
        }
    }
}

impl StoredPolicy {
    fn new(fields: &Fields, is_tenure: bool) -> Self {
        let source = text(fields, "policy");
        let options = template_options(fields, is_tenure);
        let directives = source
            .split("{{")
            .skip(1)
            .filter_map(|part| part.split_once("}}"));

        let rejects_slashes = fields.contains_key(ALLOW_SLASHES) && !is_set(fields, ALLOW_SLASHES);
        let special = [
            ('/', rejects_slashes),
            ('*', !options.allow_wildcards),
            ('+', !options.allow_wildcards),
        ];
        let special = special
            .into_iter()
            .filter(|(_, is_special)| *is_special && !is_tenure);

        Self {
            parsed: policy::parse(source)
                .ok()
                .map(|parsed| parsed.with_template_options(options)),
            directives: directives
                .map(|(directive, _)| format!("{{{{{directive}}}}}"))
                .collect(),
            special_characters: special.map(|(character, _)| character).collect(),
        }
    }
}

fn string_map(fields: &Fields, name: &str) -> BTreeMap<String, String> {
    let entries = fields
        .get(name)
        .and_then(Value::as_object)
        .into_iter()
        .flatten();
    let entry = |(key, value): (&String, &Value)| Some((key.clone(), value.as_str()?.to_owned()));
    entries.filter_map(entry).collect()
}
