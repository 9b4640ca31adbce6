//! Applies a plan, one ordinary request at a time. Every step leaves a state from which a new plan
//! leads to the same result.

use std::collections::VecDeque;

use serde_json::{Map, Value, json};

use super::new_issuer;
use crate::{
    error::{Error, Result, printable},
    model::{
        address::join,
        issuer, mfa,
        names::Names,
        namespace::label,
        schema::Kind,
        stored::Stored,
        system::{LOCKOUT, MOUNT_ATTRIBUTES},
        value::differs,
    },
    planning::{
        access::Engine,
        diff::Change,
        options::Options,
        plan::Plan,
        prune,
        rehearse::{Rehearser, Secrets, creation_writes, without_secrets},
    },
    reading::{
        api::Api,
        cluster::{Cluster, Method},
        role_ids::role_id,
        snapshot::{self, Snapshot},
    },
};

/// Makes the changes of a plan, and reports each to `progress`. All secrets are resolved and
/// validated before the first write.
///
/// # Errors
/// Stops at the first request that fails, and at the first object that has changed since the plan.
/// Earlier changes stay applied. The error reports any access that exists only in that state.
pub async fn apply(
    plan: &Plan,
    cluster: &dyn Cluster,
    options: &Options,
    progress: &mut (dyn FnMut(&str) + Send),
) -> Result<()> {
    let api = Api(cluster);
    check_namespace(&plan.snapshot, api).await?;

    let all_secrets = prepare(plan, api, options).await?;
    let mut writer = Writer {
        api,
        plan,
        options,
        names: plan.snapshot.names.clone(),
        warnings: Vec::new(),
    };

    let mut pending = VecDeque::from_iter(0..plan.changes.len());
    let mut is_applied = vec![false; plan.changes.len()];
    while let Some(index) = pending.pop_front() {
        let change = &plan.changes[index];
        let secrets = &all_secrets[index];
        let address = &change.address;

        let result = writer.make(change, secrets).await;
        if result.is_ok() {
            progress(&printable(&format!("{}d {address}", change.action().1)));
        }
        for warning in writer.warnings.drain(..) {
            progress(&printable(&format!(
                "  warning: {address}: {}",
                without_secrets(&warning, secrets)
            )));
        }

        is_applied[index] = result.is_ok();
        if let Err(error) = result {
            // The caller may need what it gains through a change that was kept for last.
            let gain = pending
                .iter()
                .position(|other| plan.changes[*other].has_deferred_gain);
            if error.status == Some(403)
                && !change.has_deferred_gain
                && let Some(gain) = gain.and_then(|position| pending.remove(position))
            {
                pending.push_front(index);
                pending.push_front(gain);
                continue;
            }

            let mut error = error.map(|problem| locate(change, problem, secrets));
            // Unless the server rejected it, the write may have been applied.
            let is_rejected = matches!(error.status, Some(400..500));
            error.add(interim_access(
                plan,
                is_applied,
                (!is_rejected).then_some(index),
            ));
            return Err(error);
        }
    }

    Ok(())
}

/// Fails unless the selected namespace is the one that the plan read.
async fn check_namespace(planned: &Snapshot, api: Api<'_>) -> Result<()> {
    let path = &planned.namespace;
    if path != api.namespace() {
        return Err(Error::new(format!(
            "the plan is for the namespace {}, but {} is selected",
            label(path),
            label(api.namespace())
        )));
    }

    if !path.is_empty() && Snapshot::read_mounts(api).await?.incarnation() != planned.incarnation()
    {
        return Err(Error::transient(format!(
            "the namespace {path} was replaced since the plan; plan again"
        )));
    }

    Ok(())
}

/// Adds the object and its place in the files to the message of a failed change.
fn locate(change: &Change, problem: &str, secrets: &Secrets) -> String {
    let address = &change.address;
    let Some(object) = &change.object else {
        return format!("{address}: {problem}");
    };
    // The server's message follows the HTTP status.
    let (request, message) = problem.split_at(problem.find("): ").map_or(0, |index| index + 3));
    let location = object.location_of(object.field_named_in(message));
    format!(
        "{location}: {address}: {request}{}",
        without_secrets(message, secrets)
    )
}

/// Describes the access that only this state has, and that which it has if the change at
/// `uncertain` was applied too.
fn interim_access(plan: &Plan, is_applied: Vec<bool>, uncertain: Option<usize>) -> Error {
    let engine = Engine::new(&plan.snapshot, &plan.changes);
    let mut lines = Vec::new();
    let with_uncertain = uncertain.map(|index| {
        let mut state = is_applied.clone();
        state[index] = true;
        (state, "If that write was applied, then until")
    });

    for (state, start) in [(is_applied, "Until")].into_iter().chain(with_uncertain) {
        if !state.contains(&true) || !state.contains(&false) {
            continue;
        }

        let report = engine.excess(&state);
        if !report.is_empty() {
            lines.push(format!("{start} the rest is applied, there is access that neither the old nor the new configuration grants:"));
            lines.extend(report.blocks().flatten());
        }

        let gap = report.gaps.first().map(|gap| {
            format!("The check for access that exists only in this state is incomplete: {gap}")
        });
        lines.extend(gap.filter(|gap| !lines.contains(gap)));
    }

    let mut error = Error::default();
    for line in lines {
        error.add(Error::new(line));
    }
    error
}

/// Returns the secrets of each change, unless something would stop the plan midway.
async fn prepare(plan: &Plan, api: Api<'_>, options: &Options) -> Result<Vec<Secrets>> {
    let mut all = Vec::new();
    let mut errors = Error::default();
    for obstacle in &plan.obstacles {
        errors.add(Error::new(obstacle));
    }
    errors.into_result()?;

    let rehearser = Rehearser::new()?;
    let mut errors = Error::default();
    for change in &plan.changes {
        let mut secrets = Secrets::new();
        if let Some(object) = &change.object {
            let references: Vec<_> = change.secrets().collect();
            for (field, reference) in references {
                match reference
                    .resolve(&options.sources, api, &plan.snapshot.mounts)
                    .await
                {
                    Ok(secret) => drop(secrets.insert(field.to_owned(), secret)),
                    Err(error) if error.is_transient() => return Err(error),
                    Err(error) => errors.add(object.error(&format!("{field}: {error}"))),
                }
            }
            errors.collect(rehearser.check_secrets(object, &secrets));
        }
        all.push(secrets);
    }

    errors.into_result()?;
    Ok(all)
}

struct Writer<'a> {
    api: Api<'a>,
    plan: &'a Plan,
    options: &'a Options,
    names: Names,
    /// The server's warnings about the current change.
    warnings: Vec<String>,
}

impl Writer<'_> {
    async fn read(&self, change: &Change) -> Result<Option<Stored>> {
        snapshot::read(self.api, &change.address, &self.plan.mounts, &self.names).await
    }

    async fn post(&mut self, path: &str, body: Value) -> Result<()> {
        self.api
            .post(path, &body, &mut self.warnings)
            .await
            .map(drop)
    }

    async fn make(&mut self, change: &Change, secrets: &Secrets) -> Result<()> {
        let address = &change.address;
        let current = self.read(change).await?;
        if change.object.is_none() && current.is_none() {
            return Ok(());
        }
        if let Some(difference) = difference(change, current.as_ref()) {
            return Err(Error::transient(format!(
                "{difference} since the plan; plan again"
            )));
        }

        if let (None, Some(current)) = (&change.object, &current) {
            return self.delete(current).await;
        }

        let mut body = change.body.clone();
        self.names
            .insert_ids(address, &mut body)
            .map_err(Error::new)?;

        if let Some(role) = change
            .object
            .as_ref()
            .and_then(|alias| alias.aliased_role(&self.plan.mounts))
        {
            let id = role_id(self.api, role.clone()).await?;
            let id = id.ok_or_else(|| {
                Error::transient(format!("{role} was deleted since the plan; plan again"))
            })?;
            body.insert("name".to_owned(), id.into());
        }

        body.extend(
            secrets
                .iter()
                .map(|(field, secret)| (field.clone(), secret.as_str().into())),
        );
        self.write(change, current.as_ref(), body).await?;
        self.require_stored()?;

        let has_id = matches!(
            address.kind(),
            Kind::Mount(_) | Kind::Entity | Kind::Group | Kind::Issuer | Kind::MfaMethod
        );
        if current.is_none()
            && has_id
            && let Some(created) = self.read(change).await?
        {
            self.names.insert(address, &created.id);
        }

        Ok(())
    }

    /// Fails if the server warns that its cluster version does not let it store a setting.
    fn require_stored(&self) -> Result<()> {
        let mut warnings = self.warnings.iter();

        match warnings.find(|warning| warning.contains("requires cluster version")) {
            Some(warning) => Err(Error::new(warning.clone())),
            None => Ok(()),
        }
    }

    async fn write(
        &mut self,
        change: &Change,
        current: Option<&Stored>,
        mut body: Map<String, Value>,
    ) -> Result<()> {
        let address = &change.address;
        let path = change.address.path();
        match address.kind() {
            Kind::Mount(_) => self.write_mount(change, body).await,
            Kind::EntityAlias | Kind::GroupAlias => {
                let path = alias_path(address.kind(), current.map(|alias| alias.id.as_str()));
                self.post(&path, body.into()).await
            }
            Kind::MfaMethod => match current {
                Some(current) => {
                    self.post(&join(mfa::METHODS_PATH, &current.id), body.into())
                        .await
                }
                None => {
                    body.insert("method_name".to_owned(), json!(address.name));
                    self.post(mfa::METHODS_PATH, body.into()).await
                }
            },
            Kind::Issuer => {
                let id = match current {
                    Some(current) => current.id.clone(),
                    None => {
                        new_issuer::create(self.api, address, &mut body, &mut self.warnings).await?
                    }
                };

                if address.name != issuer::DEFAULT {
                    body.insert("issuer_name".to_owned(), json!(address.name));
                }

                // The issuer's chain starts with itself, and it may have no name yet.
                if let Some(first) = body
                    .get_mut("manual_chain")
                    .and_then(|chain| chain.get_mut(0))
                    && *first == address.name
                {
                    *first = json!("self");
                }

                self.post(
                    &format!("{}/{}/{id}", address.mount, issuer::PARENT),
                    body.into(),
                )
                .await
            }
            Kind::Secret
                if self
                    .plan
                    .mounts
                    .0
                    .get(&address.mount)
                    .is_some_and(|kv| kv.version == Some(2)) =>
            {
                let version = current.and_then(|secret| secret.data["current_version"].as_u64());
                let request = json!({ "data": body, "options": { "cas": version.unwrap_or(0) } });
                self.post(&format!("{}/data/{}", address.mount, address.name), request)
                    .await
            }
            _ if current.is_some() => {
                let suffix = address.r#type.resource.update_suffix.unwrap_or_default();
                self.post(&join(&path, suffix), body.into()).await
            }
            _ => {
                for (suffix, body) in creation_writes(address, body) {
                    self.post(&join(&path, suffix), body).await?;
                }
                Ok(())
            }
        }
    }

    async fn write_mount(&mut self, change: &Change, mut body: Map<String, Value>) -> Result<()> {
        let path = change.address.path();
        let lockout: Map<_, _> = LOCKOUT
            .iter()
            .filter_map(|field| body.remove_entry(field.name))
            .collect();

        if change.before.is_none() {
            let mut mount: Map<_, _> = MOUNT_ATTRIBUTES
                .iter()
                .filter_map(|field| body.remove_entry(field.name))
                .collect();
            mount.insert("config".to_owned(), std::mem::take(&mut body).into());
            self.post(&path, mount.into()).await?;
        } else if !change.changed_fields().any(|field| field.name == "options") {
            body.remove("options");
        }

        if !lockout.is_empty() {
            body.insert("user_lockout_config".to_owned(), lockout.into());
        }

        if body.is_empty() {
            Ok(())
        } else {
            self.post(&join(&path, "tune"), body.into()).await
        }
    }

    async fn delete(&mut self, stored: &Stored) -> Result<()> {
        let address = &stored.address;
        if !self.options.allows_deleting(address) && prune::holds_data(self.api, stored).await? {
            return Err(Error::transient("received data since the plan; plan again"));
        }
        let path = match address.kind() {
            Kind::EntityAlias | Kind::GroupAlias => alias_path(address.kind(), Some(&stored.id)),
            Kind::MfaMethod => join(mfa::METHODS_PATH, &stored.id),
            _ => address.path(),
        };
        let reply = self.api.send(Method::Delete, &path, String::new()).await?;
        self.warnings.extend(reply.warnings);
        Ok(())
    }
}

fn alias_path(kind: Kind, id: Option<&str>) -> String {
    let owner = if kind == Kind::EntityAlias {
        "entity"
    } else {
        "group"
    };
    match id {
        Some(id) => format!("identity/{owner}-alias/id/{id}"),
        None => format!("identity/{owner}-alias"),
    }
}

/// Describes how an object differs from what the plan saw.
fn difference(change: &Change, current: Option<&Stored>) -> Option<String> {
    let (before, current) = match (&change.before, current) {
        (None, None) => return None,
        (None, Some(_)) => return Some("was created".to_owned()),
        (Some(_), None) => return Some("was deleted".to_owned()),
        (Some(before), Some(current)) => (before, current),
    };
    if before.id != current.id || before.data["current_version"] != current.data["current_version"]
    {
        return Some("was replaced".to_owned());
    }
    let mut fields = change
        .address
        .r#type
        .readable_fields()
        .filter(|field| !change.volatile.contains(&field.name));
    let changed = fields.find(|field| differs(field, &before.values, &current.values));
    changed.map(|field| format!("{}: has changed", field.name))
}
