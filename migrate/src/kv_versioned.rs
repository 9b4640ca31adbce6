//! Copies the versions and metadata of one secret in a kv version 2 mount.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};
use tenure_core::types::limits::KV_VERSIONS_DEFAULT;
use zeroize::Zeroizing;

use crate::{
    compare::{Fields, is_empty, select, without_html_escapes},
    decision::{Comparison, Observed},
    error::{Error, Result},
    fields::limit_versions,
    http::Data,
    kv_plan::{History, PLACEHOLDER, Plan, VERSIONS_MAX, Version},
    migration::Migration,
    recovery,
    report::Outcome,
    state::Entry,
};

/// The writable fields of a secret's metadata.
const SETTINGS: [&str; 5] = [
    "cas_required",
    "custom_metadata",
    "delete_version_after",
    "max_versions",
    "metadata_cas_required",
];

/// Returns how Tenure's secret compares with the source's, given the plan that makes them equal.
fn compare_history(exists: bool, plan: &Plan) -> Comparison {
    if !exists {
        Comparison::Missing
    } else if plan.is_empty() {
        Comparison::Equal
    } else if plan.highest_removed == 0 && !plan.write_settings {
        Comparison::Incomplete
    } else {
        Comparison::Different
    }
}

/// A secret in a kv version 2 mount.
pub(crate) struct VersionedSecret<'a> {
    pub(crate) migration: &'a Migration,
    pub(crate) name: &'a str,
    pub(crate) mount: &'a str,
    pub(crate) path: &'a str,
    /// `max_versions` of Tenure's mount.
    pub(crate) mount_limit: u64,
}

impl VersionedSecret<'_> {
    fn endpoint(&self, endpoint: &str) -> String {
        format!("{}{endpoint}/{}", self.mount, self.path)
    }

    fn fingerprint(&self, metadata: Option<&Data>) -> String {
        let fingerprint = |data: &Data| self.migration.state.fingerprint(self.name, data.text());
        metadata.map(fingerprint).unwrap_or_default()
    }

    pub(crate) async fn copy(&self) -> Result<Outcome> {
        let migration = self.migration;
        let name = self.name;
        let path = self.endpoint("metadata");
        let metadata = migration
            .source
            .read(&path)
            .await?
            .ok_or_else(Error::source_changed)?;
        let found = migration.target.read(&path).await?;

        let mut source = parse_history(&metadata)?;
        limit_versions(migration, name, &mut source.settings);
        let mut source_print = self.fingerprint(Some(&metadata));
        let target_print = self.fingerprint(found.as_ref());
        let last = migration.state.get(name);

        // Every write changes the metadata, so unchanged secrets need no further requests.
        let is_unchanged =
            |last: &Entry| last.source == source_print && last.target == target_print;
        let is_timed = |version: &Version| !version.destroyed && !version.deletion_time.is_empty();
        if last.as_ref().is_some_and(is_unchanged) && !source.versions.values().any(is_timed) {
            return Ok(Outcome::Unchanged);
        }

        self.load_source(&mut source).await?;

        // A scheduled deletion takes effect without a change to the metadata.
        for (number, version) in &source.versions {
            if is_timed(version) && version.data.is_none() {
                source_print.push_str(&format!(" {number}"));
            }
        }

        let target = self.load_target(found.as_ref()).await?;
        self.report_deletions(&source, &target);
        if source.span() > VERSIONS_MAX {
            return Err(Error::new(
                format!("Its readable versions span more than Tenure's limit of {VERSIONS_MAX}."),
                "Destroy the oldest versions on the source, or skip the secret with -exclude.",
            ));
        }

        let plan = Plan::new(&source, &target);
        // An interrupted run changed the secret without recording its fingerprint.
        let resumed = last.as_ref().filter(|last| last.source.is_empty());
        let can_resume = resumed.is_some_and(|last| plan.highest_removed <= last.versions);
        let observed = Observed {
            source: &source_print,
            target: &target_print,
            comparison: compare_history(found.is_some(), &plan),
        };

        let paths = Some((path.clone(), path));
        let decided = if can_resume {
            migration
                .options
                .dry_run
                .then_some(Outcome::written(found.is_some()))
        } else {
            migration.resolve(name, &observed, paths.clone())?
        };
        if let Some(outcome) = decided {
            return Ok(outcome);
        }

        let unfinished = Entry {
            // This is no valid fingerprint, so it never matches.
            target: "unfinished".to_owned(),
            versions: match resumed {
                Some(last) if can_resume => last.versions,
                _ => target.current_version,
            },
            paths: paths.clone(),
            ..Entry::default()
        };
        migration.state.set(name, Some(unfinished))?;

        let written = self
            .write(&source, found.is_some().then_some(&target), &plan)
            .await;

        // Part of a history would present an old version or a placeholder as the current one.
        if written.as_ref().is_err_and(|error| error.is_rejection)
            && (found.is_none() || plan.rebuild)
        {
            self.remove_partial_copy(&source).await?;
        }

        let written = written?;
        migration.remember(
            name,
            &source_print,
            &self.fingerprint(Some(&written)),
            paths,
        )?;
        Ok(Outcome::written(found.is_some()))
    }

    /// Copies the secret from a snapshot. It has a state entry only while its copy is unfinished.
    /// A failed copy is not deleted, because that could delete a client's concurrent write.
    pub(crate) async fn recover(&self) -> Result<Outcome> {
        let migration = self.migration;
        let name = self.name;
        let path = self.endpoint("metadata");

        let metadata = migration.source.read(&path).await?;
        let mut source = parse_history(&metadata.ok_or_else(Error::source_changed)?)?;
        self.load_source(&mut source).await?;
        if recovery::report_if_unreadable(migration, name, &source) {
            return Ok(Outcome::Skipped);
        }

        let found = migration.target.read(&path).await?;
        let target = self.load_target(found.as_ref()).await?;
        let plan = Plan::new(&source, &target);

        let can_resume = recovery::can_resume(migration.state.get(name), &source, &target)?;
        let comparison = if can_resume {
            Comparison::Missing
        } else {
            compare_history(found.is_some(), &plan)
        };

        let decided = recovery::resolve(migration, comparison)?;
        if comparison == Comparison::Missing {
            recovery::report_deletions(migration, name, &source);
        }
        if let Some(outcome) = decided {
            return Ok(outcome);
        }

        migration
            .state
            .set(name, Some(recovery::unfinished_entry(&target)))?;
        let existing = found.is_some().then_some(&target);

        let Err(mut error) = self.write(&source, existing, &plan).await else {
            migration.state.set(name, None)?;
            return Ok(Outcome::Created);
        };

        // After a timeout or a 5xx, the write may still be applied.
        let was_rejected = matches!(error.status, Some(400..500));
        if was_rejected && matches!(migration.target.read(&path).await, Ok(None)) {
            migration.state.set(name, None)?;
        } else {
            error.remedy = "Tenure may serve an old version or a placeholder as the current one. \
                Fix the cause, and run the command again to finish the copy."
                .into();
        }

        Err(error)
    }

    /// Records which secret this recovery has created, so that no later run appends to another.
    async fn record_partial_recovery(&self) -> Result<()> {
        let metadata = self
            .migration
            .target
            .read(&self.endpoint("metadata"))
            .await?;
        let metadata = metadata.ok_or_else(|| Error::not_verified("its metadata"))?;

        let entry = recovery::unfinished_entry(&parse_history(&metadata)?);
        self.migration.state.set(self.name, Some(entry))
    }

    /// Deletes the versions that a rejected copy has written.
    async fn remove_partial_copy(&self, source: &History) -> Result<()> {
        let migration = self.migration;
        let path = self.endpoint("metadata");
        let metadata = migration.target.read(&path).await?;
        let copy = self.load_target(metadata.as_ref()).await?;

        // A client's concurrent write also causes a rejection, and must survive.
        if metadata.is_some() && Plan::new(source, &copy).highest_removed == 0 {
            migration.target.delete(&path).await?;
        }

        migration.state.set(self.name, None)
    }

    async fn load_source(&self, history: &mut History) -> Result<()> {
        let source = &self.migration.source;
        let path = self.endpoint("data");
        load_data(history, async |number| {
            source.read_version(&path, number).await
        })
        .await
    }

    async fn load_target(&self, metadata: Option<&Data>) -> Result<History> {
        let mut history = metadata.map(parse_history).transpose()?.unwrap_or_default();
        let target = &self.migration.target;
        let path = self.endpoint("data");
        load_data(&mut history, async |number| {
            target.read_version(&path, number).await
        })
        .await?;
        Ok(history)
    }

    fn report_deletions(&self, source: &History, target: &History) {
        for (number, version) in source
            .versions
            .iter()
            .filter(|(_, version)| !version.destroyed)
        {
            let copy = target.versions.get(number);
            let is_copied = copy.is_some_and(|copy| !copy.destroyed)
                && target.data(*number) != Some(PLACEHOLDER);
            match version.data {
                None if !is_copied => self.migration.not_copied(
                    self.name,
                    "It has deleted versions, which cannot be read. Their numbers are destroyed \
                     in Tenure.",
                    "If you need them, undelete them on the source and run the migration again.",
                ),
                Some(_) if !version.deletion_time.is_empty() => self.migration.differs(
                    self.name,
                    "It has versions with a deletion time. In Tenure, delete_version_after \
                     counts from the copy.",
                    "Run the migration again after that time, or delete the versions yourself.",
                ),
                _ => {}
            }
        }
    }

    /// Carries out the plan and verifies the result. Returns the secret's metadata in Tenure.
    async fn write(
        &self,
        source: &History,
        mut existing: Option<&History>,
        plan: &Plan,
    ) -> Result<Data> {
        let target = &self.migration.target;
        let metadata_path = self.endpoint("metadata");
        if plan.rebuild {
            target.delete(&metadata_path).await?;
            existing = None;
        }

        // The source can have more versions than its limit, which appending must not prune.
        let mut settings = source.settings.clone();
        let own_limit = settings.get("max_versions").and_then(Value::as_u64);
        let limit = match own_limit.unwrap_or(0).max(self.mount_limit) {
            0 => u64::from(KV_VERSIONS_DEFAULT),
            limit => limit,
        };
        let needs_room = source.span() > limit && !plan.append.is_empty();
        if needs_room {
            settings.insert("max_versions".into(), source.span().into());
        }

        let needs_settings = match existing {
            Some(_) => plan.write_settings,
            None => source.current_version == 0 || !settings.values().all(is_empty),
        };
        if needs_room || needs_settings {
            self.write_settings(settings, existing).await?;
        }

        for number in plan.append.clone() {
            let data = source.data(number).unwrap_or(PLACEHOLDER);
            let cas = number - 1;
            let data = without_html_escapes(data);
            let data = data.as_str();
            let body = Zeroizing::new(format!(r#"{{"options":{{"cas":{cas}}},"data":{data}}}"#));
            target.write_text(&self.endpoint("data"), &body).await?;

            if number == 1 && self.migration.source.is_snapshot {
                self.record_partial_recovery().await?;
            }
        }

        // The new versions may need changes too, so plan again from what Tenure returns.
        for is_final in [false, true] {
            let metadata = target.read(&metadata_path).await?;
            let copy = self.load_target(metadata.as_ref()).await?;
            let rest = Plan::new(source, &copy);
            match metadata {
                Some(metadata) if rest.is_empty() => return Ok(metadata),
                Some(_) if !is_final && !rest.writes_versions() => {
                    self.finish(source, &copy, &rest).await?
                }
                _ => break,
            }
        }

        Err(Error::not_verified("its versions or metadata"))
    }

    async fn finish(&self, source: &History, copy: &History, plan: &Plan) -> Result<()> {
        let changes = [
            ("destroy", &plan.destroy),
            ("delete", &plan.delete),
            ("undelete", &plan.undelete),
        ];
        for (endpoint, versions) in changes
            .into_iter()
            .filter(|(_, versions)| !versions.is_empty())
        {
            let body = json!({ "versions": versions });
            self.migration
                .target
                .write(&self.endpoint(endpoint), &body)
                .await?;
        }

        if self.migration.source.is_snapshot && !plan.undelete.is_empty() {
            recovery::report_undeleted(self.migration, self.name);
        }

        // A recovery keeps the metadata that a client wrote meanwhile, and fails verification.
        let may_replace =
            !self.migration.source.is_snapshot || recovery::has_copied_settings(source, copy);

        if plan.write_settings && may_replace {
            self.write_settings(source.settings.clone(), Some(copy))
                .await
        } else {
            Ok(())
        }
    }

    async fn write_settings(&self, mut settings: Fields, existing: Option<&History>) -> Result<()> {
        let version = existing.map_or(0, |existing| existing.current_metadata_version);
        settings.insert("metadata_cas".into(), version.into());
        let path = self.endpoint("metadata");
        self.migration
            .target
            .write(&path, &settings.into())
            .await
            .map(drop)
    }
}

/// Parses a secret's metadata. The versions have no data yet.
fn parse_history(metadata: &Data) -> Result<History> {
    #[derive(Deserialize)]
    struct Versions {
        versions: Option<BTreeMap<u64, Version>>,
    }
    let mut settings = select(metadata.parse()?, &SETTINGS);
    let custom = settings.entry("custom_metadata").or_insert(Value::Null);
    if custom.is_null() {
        *custom = json!({});
    }
    Ok(History {
        versions: metadata.parse::<Versions>()?.versions.unwrap_or_default(),
        settings,
        ..metadata.parse()?
    })
}

/// Reads the data of each version that is not destroyed.
async fn load_data(
    history: &mut History,
    read: impl AsyncFn(u64) -> Result<Option<Data>>,
) -> Result<()> {
    for (number, version) in history
        .versions
        .iter_mut()
        .filter(|(_, version)| !version.destroyed)
    {
        let Some(response) = read(*number).await? else {
            if version.deletion_time.is_empty() {
                return Err(Error::source_changed());
            }
            continue;
        };

        let content = tenure_json::object(response.text()).ok_or_else(Error::malformed)?;
        let data = content.get("data").filter(|data| **data != "null");
        version.data = Some(Data::new(*data.unwrap_or(&"{}")));
    }

    Ok(())
}
