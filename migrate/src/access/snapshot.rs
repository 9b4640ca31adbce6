//! Reads everything that determines access on one server, exactly as that server returns it.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use tenure_access_model::{Alias, AuthMethod, Directory, TokenRole, role_policies};
use tenure_backends::AliasName;
use tenure_core::policy::{self, Policy};

use crate::{
    compare::{Fields, is_set, text},
    error::Result,
    migration::Migration,
    mounts::Mount,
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
    /// The policies that a caller can request. Only a token role has any.
    pub requestable: TokenRole,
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
    pub directory: Directory,
}

impl Snapshot {
    /// Reads a server. `mounts` are the source's, and select the auth methods whose roles are read.
    pub async fn read(migration: &Migration, server: Server<'_>, mounts: &[Mount]) -> Result<Self> {
        let mut snapshot = Self {
            directory: server
                .read_identities(migration, |path| migration.skips(path))
                .await?,
            ..Self::default()
        };

        for (name, fields) in server.read_all(migration, ACL).await? {
            snapshot
                .policies
                .insert(name, StoredPolicy::new(&fields, server.is_tenure()));
        }

        snapshot.methods = server.read_auth_methods().await?;
        for (path, method) in &mut snapshot.methods {
            method.ignores_case |= !server.is_tenure() || path == "auth/token/";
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
        // Of the mounts that are copied, only the token store has no backend.
        let logins = mount.logins();
        let directories = logins.map_or(["roles/"].as_slice(), |logins| logins.role_directories);

        let mut objects = Vec::new();
        for directory in directories {
            let directory = format!("{}{directory}", mount.path);
            for (name, fields) in server.read_all(migration, &directory).await? {
                let path = format!("{directory}{name}");
                let alias = match mount.alias_name() {
                    Some(AliasName::StoredUser) => Some(name.to_lowercase()),
                    Some(AliasName::RoleId) => {
                        let id = server.read(&format!("{path}/role-id")).await?;
                        id.map(|id| text(&id, "role_id").to_lowercase())
                    }
                    Some(AliasName::External) | None => None,
                };
                objects.push((path, alias, fields));
            }
        }

        if logins.is_some_and(|logins| logins.admits_without_role) {
            let path = format!("{}config", mount.path);
            objects.extend(server.read(&path).await?.map(|config| (path, None, config)));
        }

        for (path, alias, fields) in objects {
            let role = Role {
                mount: mount.path.clone(),
                alias,
                policies: role_policies(&fields),
                requestable: TokenRole::from_fields(|name| fields.get(name)),
            };
            self.roles.insert(path, role);
        }

        Ok(())
    }

    /// Returns the path of the auth method of an alias.
    pub fn method_of(&self, alias: &Alias) -> Option<&str> {
        let mut methods = self.methods.iter();
        methods
            .find(|(_, method)| method.accessor == alias.accessor)
            .map(|(path, _)| path.as_str())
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
