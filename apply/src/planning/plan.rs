//! Compares all declared objects with a cluster. It writes nothing, and resolves no reference.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tenure_backends::AliasName;
use tenure_core::{cluster_version::RAISE_COMMAND, types::ClusterVersion};

use super::{
    access::{Engine, Report},
    caller::Caller,
    conflicts,
    diff::Change,
    issuer_ttl, namespaces,
    normalize::{complete_alias_case, normalize},
    options::Options,
    order, prune,
    rehearse::{Rehearser, now},
    schedule, warnings,
};
use crate::{
    error::{Error, Result, printable},
    model::{
        address::affects_access,
        issuer,
        mfa::ENFORCEMENTS_PATH,
        object::Objects,
        schema::{Kind, Mounts},
        stored::Stored,
    },
    reading::{
        api::{Api, concurrently},
        cluster::{BoxFuture, Cluster},
        config::Config,
        secrets::{self, SecretSources},
        snapshot::Snapshot,
        tokens::ExistingTokens,
    },
};

/// The changes that make a cluster match the files. `Display` prints them, without any secret.
pub struct Plan {
    pub(crate) changes: Vec<Change>,
    pub(crate) access: Report,
    pub(crate) warnings: Vec<String>,
    /// The reasons for which the plan cannot be applied with the same options.
    pub(crate) obstacles: Vec<String>,
    /// The number of objects that `prune` would delete or reset, if it is not set.
    pub(crate) undeclared_count: usize,
    /// The cluster before the changes.
    pub(crate) snapshot: Snapshot,
    /// The mounts after the changes, including those that are deleted.
    pub(crate) mounts: Mounts,
    /// The keys of the objects that the caller may depend on. `None` if its token cannot be looked up.
    pub(crate) callers: Option<BTreeSet<String>>,
}

/// Compares the files with the cluster's selected namespace.
///
/// # Errors
/// Fails if the cluster cannot be read, or if it would reject an object.
pub async fn plan(config: &Config, cluster: &dyn Cluster, options: &Options) -> Result<Plan> {
    let api = Api(cluster);
    namespaces::check_target(config, api.namespace())?;

    let mut snapshot = Snapshot::read_mounts(api).await?;
    snapshot.read_descendants(api, now()).await?;
    namespaces::check_blocks(config, &snapshot)?;

    let (objects, mounts) = config.bind_all(&snapshot.mounts)?;
    snapshot.read_objects(api, &objects).await?;
    snapshot.read_descendant_logins(api, &objects).await?;
    let mfa_failure = snapshot.read_mfa(api, &objects).await?;
    if mfa_failure.is_none() {
        snapshot.access_lists.push(ENFORCEMENTS_PATH.to_owned());
    }

    let token = match api.get("auth/token/lookup-self").await {
        Err(error) if error.status == Some(403) && !options.prune => None,
        token => Some(token?),
    };
    if options.prune {
        snapshot.require_complete("-prune")?;
    }

    let mut plan = Plan::new(objects, mounts, snapshot, token.as_ref(), options)?;
    plan.warnings
        .extend(mfa_failure.map(|reason| format!("login MFA is not compared or pruned: {reason}")));

    if !plan.is_empty() {
        require_minimum_version(api).await?;
        plan.compare_access(api, token.unwrap_or_default()).await?;
    }
    plan.check_mfa_is_known(options);

    let obstacles = deletion_obstacles(&plan.changes, api, options).await?;
    plan.obstacles.extend(obstacles);

    if let Some(denial) = &plan.snapshot.role_id_denial {
        let written = plan
            .changes
            .iter()
            .filter_map(|change| change.object.as_ref());
        for alias in written.filter(|one| one.aliased_role(&plan.mounts).is_some()) {
            let problem = format!("name: needs the role's ID: {denial}");
            plan.obstacles.push(alias.error(&problem).to_string());
        }
    }

    for path in &options.delete {
        let mut deletions = plan.changes.iter().filter(|change| change.object.is_none());
        if !deletions.any(|change| change.address.flag_name() == path.trim_matches('/')) {
            plan.warnings
                .push(format!("-delete={path} names no object that is deleted"));
        }
    }

    if plan
        .changes
        .iter()
        .any(|change| issuer_ttl::requested(change).is_some())
    {
        // This mount cannot be tuned, so it has the server's limit.
        let tuning = api
            .get("sys/mounts/cubbyhole/tune")
            .await
            .unwrap_or_default();
        issuer_ttl::check(
            &plan.changes,
            &plan.mounts,
            &plan.snapshot,
            tuning["max_lease_ttl"].as_u64(),
        )?;
    }

    plan.check_sources(&options.sources);
    Ok(plan)
}

impl Plan {
    /// Returns whether nothing would change.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Returns whether it is known that nobody gains access: the report is complete, and has neither
    /// a gain nor a change that is not modelled.
    pub fn adds_no_access(&self) -> bool {
        self.access.has_only_losses()
    }

    /// Returns the side effects of the changes, and their likely mistakes.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.warnings.iter().map(|warning| printable(warning))
    }

    /// Returns a hash of the changes, of the objects that they replace, and of their namespace.
    pub fn id(&self) -> String {
        let changes = self.changes.iter().map(|change| {
            let before = change
                .before
                .as_ref()
                .map(|stored| (&stored.id, &stored.values));
            let secrets: Vec<_> = change
                .secrets()
                .map(|(field, source)| format!("{field}={source}"))
                .collect();
            json!([
                change.address.key(),
                change.object.is_some(),
                before,
                change.body,
                secrets
            ])
        });

        let namespace = &self.snapshot.namespace;
        let scope =
            (!namespace.is_empty()).then(|| json!([namespace, self.snapshot.incarnation()]));

        let text = changes.chain(scope).collect::<Value>().to_string();
        let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, text.as_bytes());
        hex::encode(&digest.as_ref()[..16])
    }

    pub(crate) fn new(
        mut objects: Objects,
        mounts: Mounts,
        mut snapshot: Snapshot,
        token: Option<&Value>,
        options: &Options,
    ) -> Result<Self> {
        let rehearser = Rehearser::new()?;
        complete_alias_case(&mut objects, &snapshot);
        for (mount, _) in mounts
            .0
            .iter()
            .filter(|(_, backend)| backend.alias_name() == Some(AliasName::RoleId))
        {
            snapshot.names.roles.entry(mount.clone()).or_default();
        }

        normalize(&mut objects, &mounts, &snapshot);
        add_initial_objects(&objects, &mut snapshot, &rehearser);
        let dependencies = order::dependencies(&objects, &mounts);

        let mut warnings = Vec::new();
        let mut changes = declared_changes(
            &objects,
            &mounts,
            &snapshot,
            &dependencies,
            &rehearser,
            options,
            &mut warnings,
        )?;

        let caller = token
            .map(|token| Caller::new(token, &snapshot))
            .unwrap_or_default();
        let undeclared = prune::undeclared(
            &objects,
            &changes,
            &dependencies,
            &snapshot,
            &caller,
            options,
        )?;

        let mut undeclared_count = undeclared.changes.len();
        let mut errors = Error::default();
        if options.prune {
            undeclared_count = 0;
            errors = undeclared.undecided;
            changes.extend(undeclared.changes);
            conflicts::keep_displaced_aliases(&mut changes);
            warnings.extend(undeclared.kept);
            warnings.extend(namespaces::unpruned_children(&snapshot));
            warnings.extend(
                snapshot
                    .skipped
                    .iter()
                    .map(|object| format!("-prune ignores {object}")),
            );
        }

        conflicts::check_quotas(&changes, &snapshot, &mut errors);
        errors.into_result()?;

        warnings.extend(schedule::sort(
            &mut changes,
            &dependencies,
            &snapshot,
            &caller.own,
        )?);
        warnings.extend(warnings::for_changes(
            &changes,
            &objects,
            &snapshot,
            &caller.own,
        ));

        Ok(Self {
            access: Report::default(),
            changes,
            warnings,
            obstacles: Vec::new(),
            undeclared_count,
            snapshot,
            mounts,
            callers: token.map(|_| &caller.own | &caller.possible),
        })
    }

    /// Computes who gains and who loses access. `caller` is the lookup of the caller's token.
    async fn compare_access(&mut self, api: Api<'_>, caller: Value) -> Result<()> {
        if self
            .changes
            .iter()
            .any(|change| affects_access(&change.address))
        {
            self.snapshot
                .check_list_filters(api, &caller, now())
                .await?;
            self.snapshot.tokens = ExistingTokens::read(api).await?;
        }

        let engine = Engine::new(&self.snapshot, &self.changes);
        self.access = engine.report();
        self.warnings.extend(engine.warnings());
        Ok(())
    }

    /// Records a gap if a login could escape an enforcement that the caller cannot read. A policy
    /// cannot cause that, but `prune` would delete the enforcement for a caller who can read it.
    fn check_mfa_is_known(&mut self, options: &Options) {
        let Some(reason) = &self.snapshot.unknown_mfa else {
            return;
        };
        let changes_logins = self
            .changes
            .iter()
            .any(|change| affects_access(&change.address) && change.address.kind() != Kind::Policy);

        if changes_logins || options.prune {
            self.access.gaps.push(format!(
                "a login may escape an MFA enforcement; the check needs list and read on \
                 identity/mfa/*: {reason}"
            ));
        }
    }

    /// Notes the references outside the allowed places. Only `apply` needs any place to be allowed.
    fn check_sources(&mut self, sources: &SecretSources) {
        if sources.directories.is_empty()
            && sources.variables.is_empty()
            && sources.kv_paths.is_empty()
        {
            return;
        }
        for change in &self.changes {
            for (field, reference) in change.secrets() {
                if let (Err(problem), Some(object)) = (reference.check(sources), &change.object) {
                    self.obstacles
                        .push(object.error(&format!("{field}: {problem}")).to_string());
                }
            }
        }
    }
}

/// Returns the reasons for which objects cannot be deleted with these options.
async fn deletion_obstacles(
    changes: &[Change],
    api: Api<'_>,
    options: &Options,
) -> Result<Vec<String>> {
    let deletions = changes.iter().filter(|change| change.object.is_none());
    let deleted = Vec::from_iter(deletions.filter_map(|change| change.before.as_ref()));

    let mut checks: Vec<BoxFuture<'_, _>> = Vec::new();
    for stored in &deleted {
        checks.push(Box::pin(async move {
            Ok(!options.allows_deleting(&stored.address) && prune::holds_data(api, stored).await?)
        }));
    }
    let results = concurrently(checks).await?;

    let mut obstacles = Vec::new();
    for (stored, destroys_data) in deleted.iter().zip(results) {
        let address = &stored.address;
        if destroys_data? {
            let name = address.flag_name();
            obstacles.push(format!(
                "deleting {address} destroys data; to allow that, add -delete={name}"
            ));
        }

        let field = address.r#type.resource.deletion_field;
        if let Some(field) = field.filter(|field| !stored.values.contains_key(field)) {
            obstacles.push(format!(
                "{address} cannot be deleted until {field} = true is applied"
            ));
        }
    }

    Ok(obstacles)
}

/// Fails if the cluster reports a version at which it would not store every setting. The token need
/// not be allowed to read the version.
async fn require_minimum_version(api: Api<'_>) -> Result<()> {
    let status = api.get("sys/cluster-version").await.unwrap_or_default();
    let required = ClusterVersion::MINIMUM;

    match status["cluster_version"].as_u64() {
        Some(version) if version < u64::from(required.get()) => Err(Error::new(format!(
            "a plan requires cluster version {required}, but the cluster is at version {version}: \
             upgrade every node, then run `{RAISE_COMMAND}`"
        ))),
        _ => Ok(()),
    }
}

/// Returns the creations and updates, in dependency order.
fn declared_changes(
    objects: &Objects,
    mounts: &Mounts,
    snapshot: &Snapshot,
    dependencies: &order::Dependencies<'_>,
    rehearser: &Rehearser,
    options: &Options,
    warnings: &mut Vec<String>,
) -> Result<Vec<Change>> {
    let mut errors = Error::default();
    conflicts::check(objects, mounts, snapshot, &mut errors);
    let resent = resent_objects(objects, options, &mut errors);

    let mut changes = Vec::new();
    for (key, object) in order::sort(objects, dependencies)? {
        let stored = snapshot.objects.get(key);
        let change = match stored {
            Some(stored) => Change::update(object, stored, resent.contains(key), rehearser),
            None => Change::creation(object, rehearser).map(Some),
        };
        let Some(change) = errors.collect(change).flatten() else {
            warnings.extend(stored.and_then(|stored| warnings::for_rotation(object, stored)));
            continue;
        };

        for (field, address) in dependencies.get(key).into_iter().flatten() {
            let key = address.key();
            if !objects.contains_key(&key) && !snapshot.objects.contains_key(&key) {
                errors.add(object.error(&format!(
                    "{field}: {address} is not declared, and was not found"
                )));
            }
        }

        changes.push(change);
    }

    conflicts::find_displaced_aliases(&mut changes, objects, snapshot, &mut errors);
    errors.into_result()?;
    mark_default_issuers(&mut changes);

    Ok(changes)
}

/// Adds the declared settings that a new mount has from the start.
fn add_initial_objects(objects: &Objects, snapshot: &mut Snapshot, rehearser: &Rehearser) {
    // A cluster that is not initialized yet cannot be asked for its default key.
    let default_key = Mounts::default()
        .resource("identity/oidc/key/default")
        .ok()
        .flatten();

    let declared = objects.values().map(|object| &object.address);
    for address in declared
        .filter(|address| address.name.is_empty())
        .chain(&default_key)
    {
        let key = address.key();
        if !snapshot.objects.contains_key(&key)
            && let Some(values) = rehearser.initial(address)
        {
            let stored = Stored {
                address: address.clone(),
                values,
                id: String::new(),
                data: Value::Null,
            };
            snapshot.objects.insert(key, stored);
        }
    }
}

/// Returns the keys of the objects whose write-only fields are sent again.
fn resent_objects<'o>(
    objects: &'o Objects,
    options: &Options,
    errors: &mut Error,
) -> BTreeSet<&'o str> {
    let mut keys = BTreeSet::new();
    for pattern in &options.resend {
        let matching = objects.iter().filter(|(_, object)| {
            let pattern = pattern.trim_matches('/');
            let address = &object.address;
            // Without a reference, the stored secret is cleared, so the object must be named in full.
            let can_be_cleared =
                address.r#type.resource.secrets.is_some() && !pattern.ends_with('*');
            (can_be_cleared || !object.secrets.is_empty())
                && address.kind() != Kind::Issuer
                && secrets::matches(pattern, &address.flag_name())
        });

        let matching: Vec<_> = matching.map(|(key, _)| key.as_str()).collect();
        if matching.is_empty() {
            errors.add(Error::new(format!(
                "-resend={pattern}: matches no object with a secret that can be sent again"
            )));
        }
        keys.extend(matching);
    }

    keys
}

/// Creating an issuer can change its mount's default issuer.
fn mark_default_issuers(changes: &mut [Change]) {
    let mounts: BTreeSet<_> = changes
        .iter()
        .filter(|change| change.address.kind() == Kind::Issuer && change.before.is_none())
        .map(|change| change.address.mount.clone())
        .collect();
    for change in changes
        .iter_mut()
        .filter(|change| mounts.contains(&change.address.mount))
    {
        change.volatile.push(issuer::DEFAULT);
    }
}
