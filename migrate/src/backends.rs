//! Lists what each type of mount contains, and copies it.

use serde_json::{Value, json};
use tenure_backends::{Adapter, AliasName, Backend, Migration as Method, Verb, resource::Resource};

use crate::{
    database, dependencies,
    error::{Error, Result},
    fields::{self, Adapt},
    kubernetes, kv, ldap, leftovers,
    migration::Migration,
    mounts::Mount,
    record::Record,
    report::{Kind, Outcome},
    ssh,
    static_roles::StaticRoles,
    transit,
    withdrawal::Withdrawal,
};

/// A CIDR block that contains no client.
const NO_CLIENT: &str = "0.0.0.0/32";

/// The contents of one mount. Paths are relative to the mount.
struct Contents<'a> {
    migration: &'a Migration,
    mount: &'a Mount,
}

pub(crate) async fn copy(migration: &Migration, mount: &Mount) {
    let contents = Contents { migration, mount };

    match mount.declaration() {
        Some(backend) => match backend.migration {
            Method::Resources => contents.copy_resources(backend).await,
            Method::Adapted(adapter) => contents.copy_adapted(adapter).await,
            Method::BuiltIn => {}
        },
        // Of the mounts that are copied, only the token store has no backend.
        None => contents.roles("roles/", fields::token_role).await,
    }
}

/// Copies the settings of a kv version 2 mount. Their path is also the name of the secret
/// `config`, so they get another name.
pub(crate) async fn copy_kv_config(migration: &Migration, mount: &Mount) {
    let path = format!("{}config", mount.path);
    let name = format!("{}/config", mount.api_path());
    let copy = async {
        // Earlier releases recorded the settings under their path.
        let paths = migration.state.get(&path).and_then(|entry| entry.paths);
        if paths.is_some_and(|(source, _)| source == path) {
            migration.state.set(&path, None)?;
        }

        let mut fields = migration.source.fields(&path).await?;
        fields::limit_versions(migration, &name, &mut fields);
        let mut record = Record {
            name: name.clone(),
            source_path: None,
            defaults: Some(json!({})),
            ..Record::at(&path, fields)
        };
        Ok(record.copy(migration).await?.0)
    };

    migration.copy(Kind::Settings, &name, copy).await;
}

impl Contents<'_> {
    /// Copies the resources of a backend that needs no code here.
    async fn copy_resources(&self, backend: &Backend) {
        for resource in backend.resources() {
            let path = match resource.parent() {
                Some(parent) => format!("{parent}/"),
                None => resource.path.to_owned(),
            };

            match resource.parent() {
                Some(_) => self.roles(&path, fields::role).await,
                None => self.settings(&path, None, fields::unchanged).await,
            }

            let write = backend.endpoint_at(Verb::Write, resource.path);
            let fields = write.iter().flat_map(|write| write.fields);
            for field in fields.filter(|field| field.write_only && !field.public) {
                self.migration.not_copied(
                    &format!("{}{path}", self.mount.path),
                    &format!("{} cannot be read.", field.name),
                    "If it is set on the source, write it to Tenure.",
                );
            }
        }
    }

    async fn copy_adapted(&self, adapter: Adapter) {
        let migration = self.migration;
        let mount = self.mount;
        match adapter {
            Adapter::Kv => {
                if mount.is_versioned {
                    copy_kv_config(migration, mount).await;
                }
                kv::copy(migration, mount).await;
            }
            Adapter::Transit => {
                self.settings("config/keys", Some(json!({})), fields::unchanged)
                    .await;
                transit::copy(migration, mount).await;
            }
            Adapter::Database => self.copy_database().await,
            Adapter::AwsEngine => {
                self.settings("config/root", None, fields::aws_config).await;
                self.settings("config/lease", None, fields::unchanged).await;
                self.roles("roles/", fields::unchanged).await;
                let finding = (
                    "Tenure has no static AWS roles.",
                    "Keep them on the source, or use dynamic credentials.",
                );
                self.report("static-roles/", finding).await;
            }
            Adapter::KubernetesEngine => {
                self.settings("config", None, kubernetes::config).await;
                self.roles("roles/", kubernetes::role).await;
            }
            Adapter::Pki => self.copy_pki().await,
            Adapter::Spiffe => self.copy_spiffe().await,
            Adapter::Ssh => {
                self.roles("roles/", ssh::role).await;
                ssh::report_ca(migration, mount).await;
            }
            Adapter::Totp => {
                let finding = (
                    "The seed of a TOTP key cannot be read.",
                    "Import the key from its original URL, or enroll the user again.",
                );
                self.report("keys/", finding).await;
            }
            Adapter::Userpass => self.roles("users/", fields::user).await,
            Adapter::AppRole => self.copy_approles().await,
            Adapter::KubernetesAuth => {
                self.login_settings(fields::kubernetes_config).await;
                self.roles("role/", fields::kubernetes_role).await;
            }
            Adapter::Github => self.copy_github().await,
            Adapter::Ldap => self.copy_ldap().await,
            Adapter::AwsAuth => {
                // Its server ID header restricts logins, so roles must not exist without it.
                self.settings("config/client", None, fields::aws_config)
                    .await;
                self.require("config/client");
                self.each(Kind::Settings, "config/sts/", fields::aws_sts)
                    .await;
                self.roles("role/", fields::aws_role).await;
            }
            Adapter::Jwt => {
                self.login_settings(fields::jwt_config).await;
                self.roles("role/", fields::jwt_role).await;
            }
            Adapter::Cert => {
                self.settings("config", Some(json!({})), fields::unchanged)
                    .await;
                self.require("config");
                let name = format!("{}certs", self.mount.path);
                self.migration.step(&name, self.require_crls()).await;
                self.require("certs");
                self.roles("certs/", fields::role).await;
            }
        }
    }

    async fn copy_database(&self) {
        let static_roles = StaticRoles::list(self.migration, self.mount).await;
        let connection = |migration: &Migration, record: &mut Record| {
            static_roles.keep_allowed(record)?;
            database::connection(migration, record)
        };

        self.each(Kind::Settings, "config/", connection).await;
        self.roles("roles/", fields::unchanged).await;
        Box::pin(static_roles.copy()).await;
    }

    async fn copy_pki(&self) {
        let crl_defaults = json!({
            "auto_rebuild_grace_period": "12h",
            "delta_rebuild_interval": "15m",
            "expiry": "72h",
            "max_crl_entries": 100_000,
            "ocsp_expiry": "12h",
        });
        let tidy_defaults = json!({
            "interval_duration": "12h",
            "issuer_safety_buffer": "8760h",
            "revoked_safety_buffer": "72h",
            "safety_buffer": "72h",
        });

        self.settings("config/cluster", Some(json!({})), fields::if_any_is_set)
            .await;
        self.settings("config/urls", Some(json!({})), fields::if_any_is_set)
            .await;
        self.settings("config/crl", Some(crl_defaults), fields::unchanged)
            .await;
        self.settings("config/auto-tidy", Some(tidy_defaults), fields::if_enabled)
            .await;
        self.roles("roles/", fields::role).await;

        let finding = (
            "A CA's private key cannot be read, so issuers, certificates and revocations are not \
             copied.",
            "Create an intermediate CA in Tenure and have the old CA sign it, or import the key \
             if you have it. Keep serving the old CRL until its certificates expire.",
        );
        self.report("issuers/", finding).await;

        let acme = format!("{}config/acme", self.mount.path);
        let problem = "ACME settings, accounts and bindings are not copied.";
        let remedy =
            "Write config/acme in Tenure with a role, and have each client register again.";
        leftovers::report_enabled(self.migration, &acme, problem, remedy).await;

        for protocol in ["cmp", "est", "scep"] {
            let path = format!("{}config/{protocol}", self.mount.path);
            let problem = format!("Tenure has no {} server.", protocol.to_uppercase());
            let remedy =
                "Keep its clients on the source, or move them to the issue and sign endpoints.";
            leftovers::report_enabled(self.migration, &path, &problem, remedy).await;
        }
    }

    /// The roles depend on every denial, because they would mint a denied name again.
    async fn copy_spiffe(&self) {
        let migration = self.migration;
        let mount = &self.mount.path;
        self.settings("config", None, fields::spiffe_config).await;

        if migration.source.is_tenure {
            self.each(Kind::Settings, "denied/", fields::without_fields)
                .await;
            let failed = migration.failure_under(&format!("{mount}denied/"));
            let blocker = failed.and_then(|name| dependencies::on(migration, &name));
            dependencies::block_mount(migration, self.mount, blocker);
        }
        self.roles("role/", fields::spiffe_role).await;
    }

    /// Copies a `config` without which nobody can log in. If that fails and Tenure has another
    /// one, the roles are withheld.
    async fn login_settings(&self, adapt: Adapt) {
        let migration = self.migration;
        let path = format!("{}config", self.mount.path);
        self.settings("config", None, adapt).await;
        if migration.failure(&path).is_some()
            && !matches!(migration.target.read(&path).await, Ok(None))
        {
            self.require("config");
        }
    }

    /// The configuration admits the whole organization, so it depends on every mapping.
    async fn copy_github(&self) {
        self.roles("map/teams/", fields::github_mapping).await;
        self.roles("map/users/", fields::github_mapping).await;
        self.settings_after(&["map/"], fields::role).await;
    }

    /// The configuration admits the whole directory, so it depends on every mapping.
    async fn copy_ldap(&self) {
        let migration = self.migration;
        let path = format!("{}config", self.mount.path);
        migration.step(&path, ldap::prepare(migration, &path)).await;
        self.require("config");
        self.roles("groups/", fields::unchanged).await;
        self.roles("users/", fields::unchanged).await;
        self.settings_after(&["groups/", "users/"], ldap::config)
            .await;
    }

    /// Copies a `config` that admits users, unless a mapping in one of `directories` has failed.
    async fn settings_after(&self, directories: &[&str], adapt: Adapt) {
        let migration = self.migration;
        let mount = self.mount;
        let mapping = directories
            .iter()
            .find_map(|directory| migration.failure_under(&format!("{}{directory}", mount.path)));
        let blocker = mapping.and_then(|name| dependencies::on(migration, &name));
        dependencies::block_mount(migration, mount, blocker);
        let path = format!("{}config", mount.path);
        let Some(Some(data)) = migration.step(&path, migration.source.read(&path)).await else {
            return;
        };
        let copy = async {
            let mut record = Record::from_read(&path, data.parse()?, self.resource("config"));
            adapt(migration, &mut record)?;
            self.guard_role(&mut record);
            Ok(record.copy(migration).await?.0)
        };
        migration.copy(Kind::Settings, &path, copy).await;
    }

    /// Withholds the mount's roles if the step at this path has failed.
    fn require(&self, path: &str) {
        let blocker = dependencies::on(self.migration, &format!("{}{path}", self.mount.path));
        dependencies::block_mount(self.migration, self.mount, blocker);
    }

    /// Makes a role depend on its mount and its policies, and chooses how to withdraw it.
    fn guard_role(&self, record: &mut Record) {
        record.blocker = dependencies::for_role(self.migration, self.mount, &record.fields);

        let Some(logins) = self.mount.logins() else {
            record.withdrawal = Withdrawal::Delete;
            return;
        };

        let is_mapping = ["value", "policies"]
            .iter()
            .any(|name| record.fields.contains_key(*name));
        let no_logins = json!({ "token_bound_cidrs": [NO_CLIENT] });
        record.withdrawal = match logins.alias_name {
            _ if logins.admits_without_role && is_mapping => Withdrawal::Keep,
            _ if logins.admits_without_role => Withdrawal::Disable(no_logins),
            // Deleting these would also delete their passwords or secret IDs.
            AliasName::StoredUser => Withdrawal::Disable(no_logins),
            AliasName::RoleId => Withdrawal::Disable(
                json!({ "secret_id_bound_cidrs": [NO_CLIENT], "token_bound_cidrs": [NO_CLIENT] }),
            ),
            AliasName::External => Withdrawal::Delete,
        };
    }

    /// Fails if Tenure lacks one of the source's CRLs, because revoked certificates could log in.
    async fn require_crls(&self) -> Result<()> {
        let directory = format!("{}crls/", self.mount.path);
        let mut missing = self.migration.source.list(&directory).await?;
        missing.retain(|name| !self.migration.skips(&format!("{directory}{name}")));
        if !missing.is_empty() {
            let present = self.migration.target.list(&directory).await?;
            missing.retain(|name| !present.contains(name));
        }

        if missing.is_empty() {
            Ok(())
        } else {
            Err(Error::rejection(
                format!(
                    "The roles are not copied, because they would accept certificates that these \
                     CRLs revoke: {}. A CRL cannot be read back.",
                    missing.join(", ")
                ),
                format!(
                    "Write each CRL to {directory}NAME in Tenure, and run the migration again."
                ),
            ))
        }
    }

    async fn copy_approles(&self) {
        let migration = self.migration;
        let directory = format!("{}role/", self.mount.path);
        let copy_one = async |name: &String| {
            let path = format!("{directory}{name}");
            let id_path = format!("{directory}{name}/role-id");

            let role = async {
                let mut record = Record::at(&path, migration.source.fields(&path).await?);
                fields::approle(migration, &mut record)?;
                self.guard_role(&mut record);
                // The role is created with its ID, so that an interruption leaves no other one.
                record
                    .on_create
                    .extend(migration.source.fields(&id_path).await?);
                Ok(record.copy(migration).await?.0)
            };

            let role_id = async {
                let mut record = Record {
                    source_path: None,
                    ..Record::at(&id_path, migration.source.fields(&id_path).await?)
                };
                record.copy(migration).await.map(drop)
            };

            match migration.copy(Kind::Roles, &path, role).await {
                None | Some(Outcome::Skipped) => {}
                Some(Outcome::Created) if migration.options.dry_run => {}
                Some(_) => drop(migration.step(&id_path, role_id).await),
            }
        };

        let names = migration.walk(&directory, &directory).await;
        migration.for_each(&directory, &names, copy_one).await;
    }

    /// Returns Tenure's declaration of the object at a path, or of the objects in a directory.
    fn resource(&self, path: &str) -> Option<Resource> {
        self.mount
            .declaration()?
            .resources()
            .find(|resource| match path.strip_suffix('/') {
                Some(directory) => resource.parent() == Some(directory),
                None => resource.path == path,
            })
    }

    /// Copies the settings at a path, if the source has them. `defaults` are those of [`Record`].
    async fn settings(&self, path: &str, defaults: Option<Value>, adapt: Adapt) {
        let migration = self.migration;
        let resource = self.resource(path);
        let path = format!("{}{path}", self.mount.path);
        let Some(Some(data)) = migration.step(&path, migration.source.read(&path)).await else {
            return;
        };
        let copy = async {
            let mut record = Record::from_read(&path, data.parse()?, resource);
            record.defaults = defaults;
            if adapt(migration, &mut record)? {
                Ok(record.copy(migration).await?.0)
            } else {
                Ok(Outcome::Unchanged)
            }
        };
        migration.copy(Kind::Settings, &path, copy).await;
    }

    async fn roles(&self, directory: &str, adapt: Adapt) {
        self.each(Kind::Roles, directory, adapt).await;
    }

    /// Copies each object in a directory.
    async fn each(
        &self,
        kind: Kind,
        directory: &str,
        adapt: impl Fn(&Migration, &mut Record) -> Result<bool>,
    ) {
        let migration = self.migration;
        let resource = self.resource(directory);
        let directory = format!("{}{directory}", self.mount.path);
        let copy_one = async |name: &String| {
            let path = format!("{directory}{name}");
            let copy = async {
                let fields = migration.source.fields(&path).await?;
                let mut record = Record::from_read(&path, fields, resource);
                if !adapt(migration, &mut record)? {
                    return Ok(Outcome::Skipped);
                }
                if kind == Kind::Roles {
                    self.guard_role(&mut record);
                }
                Ok(record.copy(migration).await?.0)
            };
            migration.copy(kind, &path, copy).await;
        };
        let names = migration.walk(&directory, &directory).await;
        migration.for_each(&directory, &names, copy_one).await;
    }

    /// Reports each object in a directory as not copied.
    async fn report(&self, directory: &str, (problem, remedy): (&str, &str)) {
        let directory = format!("{}{directory}", self.mount.path);
        leftovers::report_each(self.migration, &directory, problem, remedy).await;
    }
}
