//! Loads and stores a versioned secret's metadata. Callers decide which versions may be returned.

use serde_json::{Map, Value, json};
use tenure_core::{
    event::{reschedule_deletions, scheduled_deletions},
    names::NameError,
    random::Random,
    request_error::RequestError,
    state::{
        KvMetadataRecord, KvMetadatas, KvVersionInfo, KvVersions, ReadError, Row, SecretKey,
        SecretOperation, Secrets, Txn, View,
    },
    types::{Meta, Secret, UnixMillis},
};

use super::{record_change, secret_path};
use crate::{
    json::time,
    request::{Request, Scope},
    watch::LatestVersion,
};

/// A secret's metadata, without the data of its versions.
pub(super) struct VersionedSecret {
    pub(super) key: SecretKey,
    pub(super) record: KvMetadataRecord,
    origin: Origin,
    /// The versions that had a future deletion time when the secret was loaded.
    scheduled: Vec<(u64, UnixMillis)>,
}

/// Where the secret is currently stored.
enum Origin {
    /// The secret is not stored yet.
    New,
    /// In a row that kv version 1 wrote at this revision.
    Version1(u64),
    /// In a metadata row with this create revision.
    Row(u64),
}

impl VersionedSecret {
    /// Returns the secret at the request's path, if it exists.
    pub(super) fn load(scope: &Scope<'_>) -> Result<Option<Self>, ReadError> {
        Self::load_by_key(scope, secret_path(scope).key())
    }

    /// Returns whether the secret at the request's path exists, without decrypting it.
    pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, ReadError> {
        let view = scope.context.view;
        let key = secret_path(scope).key();
        Ok(view.get_stored::<KvMetadatas>(&key)?.is_some()
            || view.get_stored::<Secrets>(&key)?.is_some())
    }

    /// Returns the secret with this key, if it exists.
    pub(super) fn load_by_key(
        scope: &Scope<'_>,
        key: SecretKey,
    ) -> Result<Option<Self>, ReadError> {
        let view = scope.context.view;
        if let Some(row) = view.get::<KvMetadatas>(&key)? {
            return Ok(Some(Self {
                key,
                scheduled: scheduled_deletions(&row.value.versions, scope.context.now),
                record: row.value,
                origin: Origin::Row(row.create_revision),
            }));
        }

        let Some(row) = view.get::<Secrets>(&key)? else {
            return Ok(None);
        };
        let mut secret = Self::new(key, row.value.written);
        secret.record.current = 1;
        secret.record.versions.push(KvVersionInfo {
            version: 1,
            created: row.value.written,
            deletion: None,
            destroyed: false,
        });
        secret.origin = Origin::Version1(row.mod_revision);
        Ok(Some(secret))
    }

    /// Returns the secret at the request's path, or a new one.
    pub(super) fn load_or_new(scope: &Scope<'_>) -> Result<Self, ReadError> {
        let key = secret_path(scope).key();
        let new = || Self::new(key, scope.context.now);
        Ok(Self::load_by_key(scope, key)?.unwrap_or_else(new))
    }

    fn new(key: SecretKey, now: UnixMillis) -> Self {
        Self {
            key,
            record: KvMetadataRecord {
                created: now,
                updated: now,
                current: 0,
                oldest: 0,
                versions: Vec::new(),
                max_versions: None,
                cas_required: false,
                delete_after: None,
                custom: Meta::default(),
                metadata_version: 0,
                metadata_cas_required: false,
            },
            origin: Origin::New,
            scheduled: Vec::new(),
        }
    }

    /// Returns whether the secret is not stored yet.
    pub(super) fn is_new(&self) -> bool {
        matches!(self.origin, Origin::New)
    }

    /// Returns the version with this number, or the latest for 0.
    pub(super) fn version(&self, number: u64) -> Option<&KvVersionInfo> {
        let number = self.number(number);
        let mut versions = self.record.versions.iter();
        versions.find(|info| info.version == number)
    }

    pub(super) fn version_mut(&mut self, number: u64) -> Option<&mut KvVersionInfo> {
        let number = self.number(number);
        let mut versions = self.record.versions.iter_mut();
        versions.find(|info| info.version == number)
    }

    fn number(&self, number: u64) -> u64 {
        match number {
            0 => self.record.current,
            number => number,
        }
    }

    /// Returns a version's data, if it is stored.
    pub(super) fn data(
        &self,
        view: &View<'_>,
        version: u64,
    ) -> Result<Option<Secret<Vec<u8>>>, ReadError> {
        if matches!(self.origin, Origin::Version1(_)) {
            let row = view.get::<Secrets>(&self.key)?;
            return Ok(row.map(|row| row.value.data));
        }
        let row = view.get::<KvVersions>(&(self.key, version))?;
        Ok(row.map(|row| row.value))
    }

    /// Writes the metadata, migrates a kv version 1 value, and records the change to `versions` for
    /// watchers. Call this before the secret's other writes, so that they can delete the migrated
    /// version.
    pub(super) fn store(
        self,
        request: &mut Request<'_>,
        operation: SecretOperation,
        versions: &[u64],
    ) -> Result<(), RequestError> {
        let context = request.context;
        let before = &self.scheduled;
        let after = &scheduled_deletions(&self.record.versions, context.now);
        if before != after {
            let path = secret_path(request);
            reschedule_deletions(&mut request.txn, &path, before, after);
        }
        record_change(request, operation, versions, self.record.current)?;
        Ok(self.write_metadata(context.view, &mut request.txn, request.random)?)
    }

    fn write_metadata(
        self,
        view: &View<'_>,
        txn: &mut Txn,
        random: &mut dyn Random,
    ) -> Result<(), NameError> {
        let barrier = view.barrier();
        let create_revision = match self.origin {
            Origin::Row(create_revision) => create_revision,
            Origin::New => {
                return Ok(txn.insert::<KvMetadatas>(barrier, &self.key, &self.record, random)?);
            }
            // The create revision tells watchers that this is still the same secret.
            Origin::Version1(written) => {
                let is_retained = self.version(1).is_some_and(|info| !info.destroyed);
                if let Some(data) = self.data(view, 1)?
                    && is_retained
                {
                    txn.insert::<KvVersions>(barrier, &(self.key, 1), &data, random)?;
                }
                txn.delete::<Secrets>(&self.key);
                written
            }
        };

        let row = Row {
            key: self.key,
            value: self.record,
            create_revision,
            mod_revision: 0,
        };
        Ok(txn.update::<KvMetadatas>(barrier, &row, random)?)
    }

    /// Deletes the secret and all of its versions.
    pub(super) fn delete(&self, request: &mut Request<'_>) -> Result<(), RequestError> {
        let path = secret_path(request);
        let txn = &mut request.txn;
        reschedule_deletions(txn, &path, &self.scheduled, &[]);
        txn.delete::<Secrets>(&self.key);
        txn.delete::<KvMetadatas>(&self.key);
        for info in self.record.versions.iter().filter(|info| !info.destroyed) {
            txn.delete::<KvVersions>(&(self.key, info.version));
        }
        record_change(request, SecretOperation::Remove, &[], 0)
    }

    /// Returns the custom metadata as it appears in responses.
    pub(super) fn custom_metadata_json(&self) -> Value {
        if self.record.custom.is_empty() {
            Value::Null
        } else {
            let entries = self
                .record
                .custom
                .iter()
                .map(|(key, value)| (key.to_owned(), value.into()));
            Value::Object(entries.collect::<Map<_, _>>())
        }
    }

    /// Returns a version's metadata as it appears in responses.
    pub(super) fn version_json(&self, info: &KvVersionInfo) -> String {
        let deleted = info.deletion.map_or_else(String::new, time);
        let parts = [
            r#"{"created_time":""#,
            &time(info.created),
            r#"","custom_metadata":"#,
            &self.custom_metadata_json().to_string(),
            r#","deletion_time":""#,
            &deleted,
            r#"","destroyed":"#,
            if info.destroyed { "true" } else { "false" },
            r#","version":"#,
            &info.version.to_string(),
            "}",
        ];
        parts.concat()
    }
}

/// Returns the latest version of the secret at the request's path, for watchers.
pub(super) fn latest(scope: &Scope<'_>) -> Result<Option<LatestVersion>, RequestError> {
    let Some(secret) = VersionedSecret::load(scope)? else {
        return Ok(None);
    };
    let since_revision = match secret.origin {
        Origin::New => 0,
        Origin::Version1(revision) | Origin::Row(revision) => revision,
    };
    Ok(secret.version(0).map(|info| LatestVersion {
        version: info.version,
        since_revision,
        is_deleted: !info.is_readable(scope.context.now),
    }))
}

/// Returns a version's creation time, deletion time and destroyed flag.
pub(super) fn version_times(info: &KvVersionInfo) -> Value {
    json!({
        "created_time": time(info.created),
        "deletion_time": info.deletion.map_or_else(String::new, time),
        "destroyed": info.destroyed,
    })
}
