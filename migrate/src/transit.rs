//! Copies exportable transit keys, by exporting their versions and restoring them as a backup.

use std::{collections::BTreeMap, time::UNIX_EPOCH};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tenure_backends::limits::KEY_VERSIONS_EXPORTED_MAX;
use tenure_core::cluster_version::{ClusterVersion, RAISE_COMMAND};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use crate::{
    compare::{Fields, is_set, select, text},
    decision::{Comparison, Observed},
    error::{Error, Result},
    http::Data,
    kv::report_ids_in_path,
    migration::Migration,
    mounts::Mount,
    report::{Kind, Outcome},
};

/// The supported key types, in the order of their numbers in a backup.
const TYPES: [&str; 12] = [
    "aes256-gcm96",
    "ecdsa-p256",
    "ed25519",
    "rsa-2048",
    "rsa-4096",
    "chacha20-poly1305",
    "ecdsa-p384",
    "ecdsa-p521",
    "aes128-gcm96",
    "rsa-3072",
    "hmac",
    "xchacha20-poly1305",
];
/// The settings that have the same name and value in a key's response and in its backup.
const SETTINGS: [&str; 8] = [
    "allow_plaintext_backup",
    "convergent_encryption",
    "deletion_allowed",
    "derived",
    "exportable",
    "latest_version",
    "min_decryption_version",
    "min_encryption_version",
];

/// The material of one version, in the formats of the `export` endpoint.
#[derive(PartialEq, Serialize, Zeroize, ZeroizeOnDrop)]
struct Material {
    key: String,
    hmac_key: String,
}

/// An exportable key, with the versions that are enabled.
struct Key {
    info: Fields,
    versions: BTreeMap<u64, Material>,
}

pub(crate) async fn copy(migration: &Migration, mount: &Mount) {
    let directory = format!("{}keys/", mount.path);
    let copy_one = async |key: &String| {
        let name = format!("{directory}{key}");
        report_ids_in_path(migration, &name);
        migration
            .copy(
                Kind::Keys,
                &name,
                copy_key(migration, &mount.path, key, &name),
            )
            .await;
    };
    let keys = migration.walk(&directory, &directory).await;
    migration.for_each(&directory, &keys, copy_one).await;
}

async fn copy_key(migration: &Migration, mount: &str, key: &str, name: &str) -> Result<Outcome> {
    let info = migration.source.fields(name).await?;
    if let Some((problem, remedy)) = obstacle(&info) {
        migration.not_copied(name, &problem, remedy);
        return Ok(Outcome::Skipped);
    }

    let source = Key::export(info, mount, key, async |path| {
        migration.source.read(path).await
    })
    .await?;
    source.report_differences(migration, name);

    let read_target = async || -> Result<Option<Key>> {
        let Some(info) = migration.target.read(name).await? else {
            return Ok(None);
        };
        let read = async |path: &str| migration.target.read(path).await;
        Key::export(info.parse()?, mount, key, read).await.map(Some)
    };
    let fingerprint = |key: &Key| migration.state.fingerprint(name, &key.content());
    let target = read_target().await?;

    let mut observed = Observed {
        source: &fingerprint(&source),
        target: &target.as_ref().map(fingerprint).unwrap_or_default(),
        comparison: match &target {
            None => Comparison::Missing,
            Some(target) if target.content() == source.content() => Comparison::Equal,
            Some(_) => Comparison::Different,
        },
    };

    let last = migration.state.get(name).unwrap_or_default();
    let is_untouched = last.target == observed.target;
    let is_kept = last.source == observed.source && !migration.overwrites(name);
    if !is_kept
        && target
            .as_ref()
            .is_some_and(|target| !source.includes(target, is_untouched))
    {
        return Err(Error::new(
            "Conflict: Tenure's key has versions that the source's lacks. Replacing it would \
             make their ciphertexts unreadable.",
            "Skip the key with -exclude. If it has encrypted nothing, delete it in Tenure and \
             run the migration with -overwrite-path=PATH.",
        ));
    }

    // The fingerprints omit the restriction, because a copy from before the raise cannot have it.
    let lacks_restriction = |copy: &Key| copy.allows_rotation() && !source.allows_rotation();
    let is_unrestricted = target.as_ref().is_some_and(lacks_restriction);
    if is_unrestricted && migration.overwrites(name) {
        observed.target = "unrestricted";
        observed.comparison = Comparison::Different;
    }

    if let Some(outcome) = migration.resolve(name, &observed, None)? {
        let is_lost = if outcome.is_write() {
            !source.allows_rotation() && is_below_version_10(migration).await?
        } else {
            is_unrestricted
        };
        if is_lost {
            report_lost_restriction(migration, name);
        }
        return Ok(outcome);
    }

    restore(migration, mount, key, &source, target.is_some()).await?;

    let written = read_target()
        .await?
        .filter(|written| written.content() == source.content())
        .ok_or_else(|| Error::not_verified("its versions or settings"))?;
    if lacks_restriction(&written) {
        report_lost_restriction(migration, name);
    }

    migration.remember(name, observed.source, &fingerprint(&written), None)?;
    Ok(Outcome::written(target.is_some()))
}

/// Restores the source's key in Tenure. Below cluster version 10, the copy is always rotatable.
async fn restore(
    migration: &Migration,
    mount: &str,
    key: &str,
    source: &Key,
    force: bool,
) -> Result<()> {
    // Only a backup has the disabled versions. The source notes its time in the key, so it is not
    // used otherwise.
    let needs_backup =
        source.has_disabled_versions() && is_set(&source.info, "allow_plaintext_backup");
    let backup = if needs_backup && !migration.is_rehearsal {
        let response = migration
            .source
            .fields(&format!("{mount}backup/{key}"))
            .await?;
        let backup = Zeroizing::new(text(&response, "backup").to_owned());
        if source.allows_rotation() {
            backup
        } else {
            // An earlier release ignores the restriction, and would then act on the period.
            edit_backup(&backup, without_period).unwrap_or(backup)
        }
    } else {
        source.backup(key)
    };

    let path = format!("{mount}restore/{key}");
    let write = async |backup: &str| {
        let body = json!({ "backup": backup, "force": force });
        migration.target.write(&path, &body).await.map(drop)
    };

    // A namespace's token cannot read the cluster version, so the rejection has to reveal it.
    match write(&backup).await {
        Err(error) if error.problem.contains("requires cluster version") => {
            write(&edit_backup(&backup, with_rotation_allowed).ok_or(error)?).await
        }
        result => result,
    }
}

/// Changes a backup's JSON. It is edited as text, because its numbers are too large for a JSON value.
fn edit_backup(backup: &str, edit: fn(&str) -> String) -> Option<Zeroizing<String>> {
    let json = Zeroizing::new(STANDARD.decode(backup).ok()?);
    let json = Zeroizing::new(edit(str::from_utf8(&json).ok()?));

    Some(Zeroizing::new(STANDARD.encode(json.as_bytes())))
}

fn with_rotation_allowed(json: &str) -> String {
    json.replace(
        r#""AllowImportedKeyRotation":false"#,
        r#""AllowImportedKeyRotation":true"#,
    )
}

fn without_period(json: &str) -> String {
    const PERIOD: &str = r#""auto_rotate_period":"#;

    let Some((before, after)) = json.split_once(PERIOD) else {
        return json.to_owned();
    };
    let after = after.trim_start_matches(|c: char| c.is_ascii_digit());
    [before, PERIOD, "0", after].concat()
}

/// Returns whether Tenure is known to be below cluster version 10.
async fn is_below_version_10(migration: &Migration) -> Result<bool> {
    let status = migration.target.read_in_root("sys/cluster-version").await?;
    let status = status.map(|data| data.parse::<Value>()).transpose()?;
    let version = status.and_then(|status| status["cluster_version"].as_u64());

    Ok(version.is_some_and(|version| version < u64::from(ClusterVersion::V10.get())))
}

fn report_lost_restriction(migration: &Migration, name: &str) {
    migration.differs(
        name,
        "The source refuses to rotate this imported key, but a copy from before cluster version \
         10 can be rotated.",
        &format!(
            "Upgrade every node, run `{RAISE_COMMAND}`, and run the migration again with \
             -overwrite-path=PATH."
        ),
    );
}

/// Returns why a key cannot be copied, and the remedy.
fn obstacle(info: &Fields) -> Option<(String, &'static str)> {
    let reencrypt =
        "Create a new key in Tenure. Decrypt the data on the source, and encrypt it with that key.";
    let key_type = text(info, "type");
    let is_old_derivation = is_set(info, "derived") && text(info, "kdf") != "hkdf_sha256"
        || matches!(
            info.get("convergent_encryption_version")
                .and_then(Value::as_i64),
            Some(0..=2)
        );

    if !TYPES.contains(&key_type) {
        Some((
            format!("Tenure does not support the key type {key_type}."),
            reencrypt,
        ))
    } else if is_old_derivation {
        Some((
            "The key uses the key derivation or convergent encryption of an old Vault release."
                .to_owned(),
            reencrypt,
        ))
    } else if is_set(info, "soft_deleted") {
        Some((
            "The key is soft-deleted.".to_owned(),
            "If you need it, restore it on the source and run the migration again.",
        ))
    } else if !is_set(info, "exportable") {
        let remedy = "Set exportable=true in its config on the source, which cannot be undone, \
         and run the migration again. Or re-encrypt the data with a new key.";
        Some(("The key is not exportable.".to_owned(), remedy))
    } else {
        None
    }
}

impl Key {
    /// Reads the key's material. A key that is not exportable gets no versions.
    async fn export(
        info: Fields,
        mount: &str,
        name: &str,
        read: impl AsyncFn(&str) -> Result<Option<Data>>,
    ) -> Result<Self> {
        #[derive(Deserialize)]
        struct Export {
            keys: BTreeMap<u64, String>,
        }

        let number = |field: &str| info.get(field).and_then(Value::as_u64).unwrap_or(0);
        let oldest = number("min_decryption_version").max(number("min_available_version"));
        let enabled = oldest.max(1)..=number("latest_version");
        // Tenure exports a limited number of versions at once.
        let suffixes: Vec<_> = match enabled.clone().nth(KEY_VERSIONS_EXPORTED_MAX) {
            Some(_) => enabled.map(|version| format!("/{version}")).collect(),
            None => vec![String::new()],
        };

        let export = async |part: &str| -> Result<BTreeMap<u64, String>> {
            let mut keys = BTreeMap::new();
            for suffix in &suffixes {
                let data = read(&format!("{mount}export/{part}/{name}{suffix}")).await?;
                keys.extend(
                    data.ok_or_else(Error::source_changed)?
                        .parse::<Export>()?
                        .keys,
                );
            }
            Ok(keys)
        };

        let mut versions = BTreeMap::new();
        if is_set(&info, "exportable") {
            let part = match text(&info, "type") {
                "hmac" => "hmac-key",
                _ if is_set(&info, "supports_signing") => "signing-key",
                _ => "encryption-key",
            };
            let mut hmac_keys = export("hmac-key").await?;
            for (number, mut key) in export(part).await? {
                key.truncate(key.trim_end().len());
                let hmac_key = hmac_keys
                    .remove(&number)
                    .ok_or_else(Error::source_changed)?;
                versions.insert(number, Material { key, hmac_key });
            }
        }

        let mut key = Self { info, versions };
        // The period has no effect here, but would rotate a copy that lacks the restriction.
        if !key.allows_rotation() {
            key.info.remove("auto_rotate_period");
        }

        Ok(key)
    }

    fn number(&self, field: &str) -> u64 {
        self.info.get(field).and_then(Value::as_u64).unwrap_or(0)
    }

    /// Returns false for a key that was imported without `allow_rotation`.
    fn allows_rotation(&self) -> bool {
        self.info.get("imported_key_allow_rotation") != Some(&Value::Bool(false))
    }

    fn has_disabled_versions(&self) -> bool {
        self.number("min_decryption_version") > self.number("min_available_version").max(1)
    }

    /// Returns a text that is equal for keys that behave equally.
    fn content(&self) -> Zeroizing<String> {
        let mut settings = select(self.info.clone(), &SETTINGS);
        settings.retain(|_, value| *value != false);
        let period = self.number("auto_rotate_period");
        let content = (text(&self.info, "type"), settings, period, &self.versions);
        Zeroizing::new(serde_json::to_string(&content).unwrap_or_default())
    }

    /// Returns whether this key is `other` or a later state of it. Versions that this key has since
    /// disabled cannot be compared, so they must be known to be copies.
    fn includes(&self, other: &Self, is_copy: bool) -> bool {
        let is_included = |(number, material)| match self.versions.get::<u64>(number) {
            Some(own) => own == material,
            None => is_copy && *number < self.number("min_decryption_version"),
        };
        !other.versions.is_empty() && other.versions.iter().all(is_included)
    }

    /// Returns a backup that has the enabled versions.
    fn backup(&self, name: &str) -> Zeroizing<String> {
        let key_type = text(&self.info, "type");
        let is_pem = key_type.starts_with("ecdsa") || key_type.starts_with("rsa");
        let created = self.info.get("keys").unwrap_or(&Value::Null);
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();

        let versions = self.versions.iter().map(|(number, material)| {
            // A symmetric version is described by a Unix time, and others by an object. Vault does
            // not describe the versions of an hmac key.
            let created = &created[number.to_string()];
            let entry = json!({
                (if is_pem { "pem_key" } else { "key" }): material.key,
                "hmac_key": material.hmac_key,
                "time": created["creation_time"],
                "creation_time": created.as_u64().unwrap_or(now),
                "convergent_version": 3,
            });
            (number.to_string(), entry)
        });

        let mut policy = Value::from(select(self.info.clone(), &SETTINGS));
        policy["name"] = name.into();
        policy["type"] = TYPES.iter().position(|known| *known == key_type).into();
        policy["keys"] = versions.collect::<Fields>().into();
        policy["kdf"] = u8::from(is_set(&self.info, "derived")).into();
        policy["Imported"] = is_set(&self.info, "imported_key").into();
        policy["AllowImportedKeyRotation"] = self.allows_rotation().into();
        policy["auto_rotate_period"] = self
            .number("auto_rotate_period")
            .saturating_mul(1_000_000_000)
            .into();
        policy["min_available_version"] = if self.has_disabled_versions() {
            self.number("min_decryption_version").into()
        } else {
            self.number("min_available_version").into()
        };

        let text = Zeroizing::new(json!({ "policy": policy }).to_string());
        Zeroizing::new(STANDARD.encode(text.as_bytes()))
    }

    fn report_differences(&self, migration: &Migration, name: &str) {
        if self.has_disabled_versions() && !is_set(&self.info, "allow_plaintext_backup") {
            migration.not_copied(
                name,
                "Its versions below min_decryption_version cannot be exported.",
                "If you need them, lower min_decryption_version or set allow_plaintext_backup on \
                 the source, and run the migration again.",
            );
        }

        if is_set(&self.info, "convergent_encryption") {
            migration.differs(
                name,
                "With associated_data, convergent encryption produces other ciphertexts than the \
                 source does. Old ones still decrypt.",
                "If you use associated_data and look data up by its ciphertext, rewrap the \
                 stored ciphertexts in Tenure.",
            );
        }

        if is_set(&self.info, "auto_rotate_period") {
            migration.differs(
                name,
                "Both servers now rotate the key, so later versions with the same number differ.",
                "Move its clients before the next rotation, or turn rotation off on the source \
                 and run the migration again.",
            );
        }

        if text(&self.info, "type").starts_with("rsa") {
            migration.differs(
                name,
                "RSA keys decrypt and verify all old data, but encrypt only with OAEP, and sign \
                 only SHA-256, SHA-384 and SHA-512 digests with the auto or hash salt length.",
                "Change the clients that use other options.",
            );
        }
    }
}
