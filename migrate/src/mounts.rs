//! Copies secrets engines and auth methods, without their contents.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tenure_backends::{AliasName, Backend, LoginSupport, MountKind, has_case_insensitive_aliases};
use tenure_core::types::limits::MOUNT_DESCRIPTION_BYTES_MAX;

use crate::{
    compare::{Fields, is_equivalent, is_set, select, text},
    dependencies,
    error::{Error, Result},
    http::Data,
    identity::ID_ENTRY,
    ldap::{self, BindDnAliases},
    migration::Migration,
    record::Record,
    report::{Kind, Outcome},
};

/// The step that lists the mounts. Its name is not a path, so that `-exclude` cannot skip it.
pub(crate) const LIST_STEP: &str = "The list of mounts";
/// The engines that every server has, and that cannot be mounted.
const BUILT_IN_ENGINES: [&str; 4] = ["agent_registry", "cubbyhole", "identity", "system"];
/// Tenure's setting for matching aliases in any case, as Vault and OpenBao always do.
pub(crate) const ALIAS_CASE: &str = "case_insensitive_aliases";
/// The settings that can be changed after a mount is created.
const TUNABLE: [&str; 11] = [
    "allowed_response_headers",
    "audit_non_hmac_request_keys",
    "audit_non_hmac_response_keys",
    ALIAS_CASE,
    "default_lease_ttl",
    "description",
    "listing_visibility",
    "max_lease_ttl",
    "passthrough_request_headers",
    "token_type",
    "user_lockout_config",
];

/// A mount of the source.
pub(crate) struct Mount {
    /// Its path with a trailing slash. An auth method's starts with `auth/`.
    pub path: String,
    /// Its type, without aliases such as `generic` and `oidc`.
    pub backend: String,
    pub accessor: String,
    /// Whether it is kv version 2.
    pub is_versioned: bool,
    /// Whether Tenure has it or, in a dry run, would have it.
    pub is_ready: bool,
    /// Set for an LDAP method whose aliases have other names in Tenure.
    bind_dn_aliases: Option<BindDnAliases>,
    entry: Fields,
}

impl Mount {
    fn new(path: String, entry: Fields) -> Self {
        // The built-in mounts of a namespace have types such as `ns_token`.
        let backend = match text(&entry, "type").trim_start_matches("ns_") {
            "generic" | "kv-v2" => "kv",
            "oidc" => "jwt",
            backend => backend,
        };
        let version = entry.get("options").map(|options| &options["version"]);
        Self {
            path,
            is_versioned: backend == "kv" && version.is_some_and(|version| version == "2"),
            backend: backend.to_owned(),
            accessor: text(&entry, "accessor").to_owned(),
            is_ready: false,
            bind_dn_aliases: None,
            entry,
        }
    }

    /// Returns the name in Tenure of one of the source's entity aliases, or `None` if no login on the
    /// source can find that alias.
    pub fn entity_alias_name(&self, name: &str) -> Option<String> {
        match &self.bind_dn_aliases {
            Some(aliases) => aliases.translate(name),
            None => Some(name.to_owned()),
        }
    }

    /// Returns its type as a login enforcement matches it, for which `jwt` and `oidc` differ.
    pub fn exact_type(&self) -> &str {
        text(&self.entry, "type")
    }

    /// Returns whether the source matches its aliases in any case.
    pub fn ignores_case(&self) -> bool {
        let config = self.entry.get("config");
        is_set(&self.entry, ALIAS_CASE) || config.is_some_and(|config| config[ALIAS_CASE] == true)
    }

    /// Returns its tunable settings.
    pub fn settings(&self) -> Fields {
        let mut fields = self.entry.clone();
        flatten_settings(&mut fields);
        fields
    }

    pub fn is_auth(&self) -> bool {
        self.path.starts_with("auth/")
    }

    /// Returns Tenure's backend for it, or `None` for the token store and for an unknown type.
    pub fn declaration(&self) -> Option<&'static Backend> {
        let kind = if self.is_auth() {
            MountKind::Auth
        } else {
            MountKind::Secrets
        };
        Backend::find(kind, &self.backend)
    }

    /// Returns how its logins work, if it is an auth method that Tenure knows.
    pub fn logins(&self) -> Option<&'static LoginSupport> {
        self.declaration()?.logins.as_ref()
    }

    /// Returns the source of its aliases' names, if it is an auth method that Tenure knows.
    pub fn alias_name(&self) -> Option<AliasName> {
        self.declaration()?.alias_name()
    }

    pub fn is_token_store(&self) -> bool {
        self.is_auth() && self.backend == "token"
    }

    /// Returns the path that creates and describes the mount.
    pub fn api_path(&self) -> String {
        let prefix = if self.is_auth() { "sys" } else { "sys/mounts" };
        format!("{prefix}/{}", self.path.trim_end_matches('/'))
    }
}

/// Returns the source's and Tenure's mounts in a table, with `prefix` before their paths.
pub(crate) async fn read_tables(
    migration: &Migration,
    table: &str,
    prefix: &str,
) -> Result<(Vec<Mount>, Vec<Mount>)> {
    Ok((
        parse_table(migration.source.read(table).await?, prefix)?,
        parse_table(migration.target.read(table).await?, prefix)?,
    ))
}

pub(crate) fn parse_table(table: Option<Data>, prefix: &str) -> Result<Vec<Mount>> {
    let entries: BTreeMap<String, Fields> = table.ok_or_else(Error::malformed)?.parse()?;

    Ok(entries
        .into_iter()
        .map(|(path, entry)| Mount::new(format!("{prefix}{path}"), entry))
        .collect())
}

/// Copies the mounts, and returns all of the source's. Returns `None` if they cannot be listed.
pub(crate) async fn copy(migration: &Migration) -> Option<Vec<Mount>> {
    let mut mounts = Vec::new();
    let mut existing = BTreeMap::new();
    for (table, prefix) in [("sys/mounts", ""), ("sys/auth", "auth/")] {
        let read = read_tables(migration, table, prefix);
        let (source, target) = migration.step(LIST_STEP, read).await?;
        mounts.extend(source);
        existing.extend(target.into_iter().map(|mount| (mount.path.clone(), mount)));
    }

    for mount in &mut mounts {
        let existing = existing.get(&mount.path);
        if mount.is_auth() {
            let accessor = existing
                .filter(|existing| existing.backend == mount.backend)
                .map(|existing| existing.accessor.as_str());
            migration.ids.borrow_mut().insert(&mount.accessor, accessor);
        } else if BUILT_IN_ENGINES.contains(&mount.backend.as_str()) {
            continue;
        }

        adapt(migration, mount);
        let outcome = migration
            .copy(
                Kind::Mounts,
                &mount.path,
                create(migration, mount, existing),
            )
            .await;
        mount.is_ready = outcome.is_some_and(|outcome| outcome != Outcome::Skipped);
        if mount.is_ready {
            tune(migration, mount, outcome == Some(Outcome::Created)).await;
            report_node_credentials(migration, mount);
            migration.report_failure(&mount.path, &record_accessor(migration, mount));
        }

        if mount.is_ready && mount.backend == "ldap" {
            let path = format!("{}config", mount.path);
            let aliases = migration.step(&path, ldap::bind_dn_aliases(migration, &path));
            mount.bind_dn_aliases = aliases.await.flatten();
        }
    }

    if migration.is_top() {
        migration
            .step("sys/mounts/cubbyhole/tune", compare_system_ttls(migration))
            .await;
    }
    Some(mounts)
}

/// Records a descendant's accessor, which its ancestors' policies need in a run that skips it.
fn record_accessor(migration: &Migration, mount: &Mount) -> Result<()> {
    let accessor = migration.ids.borrow().get(&mount.accessor);

    match accessor.filter(|_| !migration.is_top()) {
        Some(new) => migration.remember(&format!("{ID_ENTRY}{}", mount.accessor), "", &new, None),
        None => Ok(()),
    }
}

fn report_node_credentials(migration: &Migration, mount: &Mount) {
    let may_use_them = matches!(mount.backend.as_str(), "aws" | "kubernetes");

    if may_use_them && !migration.target.namespace.is_empty() {
        migration.differs(
            &mount.path,
            "In a namespace, it cannot use the AWS or Kubernetes credentials of Tenure's nodes.",
            "If it uses those of the source's nodes, configure credentials on the mount.",
        );
    }
}

/// Gives a mount the settings with which Tenure accepts it, and treats it as the source does.
pub(crate) fn adapt(migration: &Migration, mount: &mut Mount) {
    if mount.is_auth() && mount.backend != "token" && !migration.source.is_tenure {
        mount.entry.insert(ALIAS_CASE.into(), true.into());
    }

    let original = text(&mount.entry, "description");
    let mut description = String::new();
    for letter in original.chars() {
        if description.len() + letter.len_utf8() > MOUNT_DESCRIPTION_BYTES_MAX {
            break;
        }
        if !letter.is_control() || letter.is_ascii_whitespace() {
            description.push(letter);
        }
    }

    if description != original {
        migration.differs(
            &mount.path,
            &format!(
                "Its description is limited to {MOUNT_DESCRIPTION_BYTES_MAX} bytes of text, and \
                 the rest is dropped."
            ),
            "Shorten the description on the source.",
        );
        mount.entry.insert("description".into(), description.into());
    }
}

/// Predicts that Tenure rejects a mount at or under a namespace. The rehearsal lacks Tenure's own.
async fn check_namespaces(migration: &Migration, mount: &Mount) -> Result<()> {
    let names = match migration.target.list("sys/namespaces/").await {
        // The token may not list them, or the server is older.
        Err(error) if matches!(error.status, Some(400 | 403..=405 | 501)) => return Ok(()),
        names => names?,
    };

    match names
        .iter()
        .find(|name| mount.path.starts_with(name.as_str()))
    {
        Some(name) => Err(Error::new(
            format!("Conflict: the path belongs to Tenure's namespace {name}."),
            "Move the mount on the source, or skip it with -exclude.",
        )),
        None => Ok(()),
    }
}

pub(crate) async fn create(
    migration: &Migration,
    mount: &Mount,
    existing: Option<&Mount>,
) -> Result<Outcome> {
    if mount.declaration().is_none() && !mount.is_token_store() {
        migration.not_copied(
            &mount.path,
            &format!(
                "Tenure does not support the type {}: it is unknown to this release.",
                mount.backend
            ),
            "Keep it on the source, or move its clients to a supported type.",
        );
        return Ok(Outcome::Skipped);
    }

    if let Some(existing) = existing {
        if (&existing.backend, existing.is_versioned) != (&mount.backend, mount.is_versioned) {
            return Err(Error::new(
                "Conflict: Tenure has a mount of another type or kv version at this path.",
                "Move or disable Tenure's mount, upgrade it with `tenure kv enable-versioning`, \
                 or skip it with -exclude.",
            ));
        }

        migration.remember(&mount.path, "", "", None)?;
        return Ok(Outcome::Unchanged);
    }

    // Copies in an earlier mount at this path are gone.
    for prefix in [mount.path.clone(), format!("{}/", mount.api_path())] {
        for (name, _) in migration.state.under(&prefix) {
            migration.state.set(&name, None)?;
        }
    }

    migration.check_rehearsal(&mount.path)?;
    let mut accessor = mount.accessor.clone();
    if migration.options.dry_run {
        check_namespaces(migration, mount).await?;
    } else {
        let names = [
            "type",
            "description",
            "options",
            "local",
            "seal_wrap",
            "external_entropy_access",
        ];
        let mut body = select(mount.entry.clone(), &names);
        let config = mount.entry.get("config").and_then(Value::as_object);
        if config.is_some_and(|config| is_set(config, "force_no_cache")) {
            body.insert("config".into(), json!({ "force_no_cache": true }));
        }
        if has_case_insensitive_aliases(&mount.backend) {
            // The source's setting is copied with the tunable ones.
            body.entry("config").or_insert(Value::Null)[ALIAS_CASE] = false.into();
        }

        migration
            .target
            .write(&mount.api_path(), &body.into())
            .await?;

        let created = migration.target.read(&mount.api_path()).await?;
        let created = Mount::new(
            mount.path.clone(),
            created.ok_or_else(Error::malformed)?.parse()?,
        );
        if (&created.backend, created.is_versioned) != (&mount.backend, mount.is_versioned) {
            return Err(Error::not_verified("its type"));
        }
        accessor = created.accessor;
    }

    if mount.is_auth() {
        migration
            .ids
            .borrow_mut()
            .insert(&mount.accessor, Some(&accessor));
    }
    migration.remember(&mount.path, "", "", None)?;
    Ok(Outcome::Created)
}

pub(crate) async fn tune(migration: &Migration, mount: &Mount, is_new: bool) {
    let mut fields = mount.settings();
    if mount.backend == "token" {
        fields.remove("description");
    }

    let path = format!("{}/tune", mount.api_path());
    let is_only_planned = is_new && migration.options.dry_run;
    let mut record = Record {
        read_path: (!is_only_planned).then(|| mount.api_path()),
        source_path: None,
        normalize: flatten_settings,
        defaults: Some(json!({ "token_type": "default-service" })),
        update_body: Some(nest_lockout),
        ..Record::at(&path, fields)
    };
    let copy = async { Ok(record.copy(migration).await?.0) };
    migration.copy(Kind::Settings, &path, copy).await;

    // The settings limit the TTLs of tokens and leases, and decide which entity a login gets.
    dependencies::block_mount(migration, mount, dependencies::on(migration, &path));
}

/// Converts an entry of the mount table to its tunable settings, including those that are unset.
fn flatten_settings(entry: &mut Fields) {
    if let Some(Value::Object(config)) = entry.remove("config") {
        entry.extend(config);
    }
    *entry = select(std::mem::take(entry), &TUNABLE);
    let lockout = entry.remove("user_lockout_config").unwrap_or_default();
    for setting in ["threshold", "duration", "counter_reset_duration", "disable"] {
        let value = lockout[format!("user_lockout_{setting}")].clone();
        entry.insert(format!("lockout_{setting}"), value);
    }
    for name in TUNABLE
        .into_iter()
        .filter(|name| *name != "user_lockout_config")
    {
        entry.entry(name).or_insert(Value::Null);
    }
    if text(entry, "listing_visibility") == "hidden" {
        entry.insert("listing_visibility".into(), Value::Null);
    }

    // The token mount of a namespace reports this alias.
    if text(entry, "token_type") == "default" {
        entry.insert("token_type".into(), "default-service".into());
    }
}

/// Converts flattened settings to the body of a tune request.
fn nest_lockout(settings: Fields) -> Fields {
    let settings = settings.into_iter();
    let (lockout, mut body): (Fields, Fields) =
        settings.partition(|(name, _)| name.starts_with("lockout_"));
    if !lockout.is_empty() {
        body.insert("user_lockout_config".into(), lockout.into());
    }
    for (name, value) in &mut body {
        // 0 would leave a TTL unchanged.
        if name.ends_with("_lease_ttl") && *value == 0 {
            *value = "system".into();
        }
        if name == "listing_visibility" && *value == "" {
            *value = "hidden".into();
        }
    }
    body
}

/// Reports if the servers' configuration files set different TTLs. A cubbyhole cannot be tuned, so
/// it shows them.
async fn compare_system_ttls(migration: &Migration) -> Result<()> {
    let path = "sys/mounts/cubbyhole/tune";
    let (Some(source), Some(target)) = (
        migration.source.read(path).await?,
        migration.target.read(path).await?,
    ) else {
        return Ok(());
    };

    let source: Value = source.parse()?;
    let target: Value = target.parse()?;
    for name in ["default_lease_ttl", "max_lease_ttl"] {
        let wanted = &source[name];
        let found = &target[name];
        if !is_equivalent(wanted, found) {
            migration.differs(
                "Server configuration",
                &format!("{name} is {wanted} seconds on the source and {found} in Tenure."),
                &format!("Set {name} in Tenure's configuration file."),
            );
        }
    }

    Ok(())
}
