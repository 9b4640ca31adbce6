//! The endpoints that create, read, list, configure, rotate, trim and delete keys.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, json};
use tenure_core::{request_error::RequestError, types::UnixMillis};

use super::{
    batch::{CONTEXT, Item},
    key::{AutoRotated, Key, LoadedKey, key_not_found},
    key_type::{KeyType, TYPES},
    signature::derived_public_key,
};
use crate::{
    backend::Reply,
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    json::time,
    limits::{HMAC_KEY_BYTES, KEY_VERSIONS_SHOWN_MAX},
    records::Record,
    request::{Request, Scope},
    x509::pem,
};

pub(super) const TYPE: Field = Field::new(
    "type",
    FieldKind::Choice(&TYPES),
    "Key type: aes256-gcm96 (the default), aes128-gcm96, chacha20-poly1305, \
     xchacha20-poly1305, ed25519, ecdsa-p256, ecdsa-p384, ecdsa-p521, rsa-2048, rsa-3072, rsa-4096 or hmac.",
);
pub(super) const DERIVED: Field = Field::new(
    "derived",
    FieldKind::Bool,
    "Whether to derive a separate key for each context.",
);
pub(super) const CONVERGENT_ENCRYPTION: Field = Field::new(
    "convergent_encryption",
    FieldKind::Bool,
    "Whether equal plaintexts with the same context produce equal ciphertexts. Requires \
     `derived`.",
);
pub(super) const KEY_SIZE: Field = Field::new(
    "key_size",
    FieldKind::Number,
    "Key size in bytes, from 32 to 512. Required for type hmac, and invalid for other types.",
);
pub(super) const EXPORTABLE: Field = Field::new(
    "exportable",
    FieldKind::Bool,
    "Whether the key can be exported. Once enabled, this cannot be disabled.",
);
pub(super) const ALLOW_PLAINTEXT_BACKUP: Field = Field::new(
    "allow_plaintext_backup",
    FieldKind::Bool,
    "Whether plaintext backups of the key are allowed. Once enabled, this cannot be disabled.",
);
pub(super) const AUTO_ROTATE_PERIOD: Field = Field::new(
    "auto_rotate_period",
    FieldKind::Duration,
    "Interval between automatic rotations. Must be at least one hour, or 0 to disable them.",
);
pub(super) const DELETION_ALLOWED: Field = Field::new(
    "deletion_allowed",
    FieldKind::Bool,
    "Whether the key can be deleted.",
);
pub(super) const MIN_DECRYPTION_VERSION: Field = Field::new(
    "min_decryption_version",
    FieldKind::Number,
    "Oldest key version that can decrypt and verify.",
);
pub(super) const MIN_ENCRYPTION_VERSION: Field = Field::new(
    "min_encryption_version",
    FieldKind::Number,
    "Oldest key version that can encrypt and sign. If 0, the latest version is the default \
     and older ones can be requested.",
);
pub(super) const MIN_AVAILABLE_VERSION: Field = Field::new(
    "min_available_version",
    FieldKind::Number,
    "Oldest key version to keep. Older versions are permanently deleted.",
);
pub(super) const DISABLE_UPSERT: Field = Field::new(
    "disable_upsert",
    FieldKind::Bool,
    "If true, encrypt does not create missing keys.",
);

const AUTO_ROTATE_SECONDS_MIN: u64 = 3_600;

/// The mount-wide key settings.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Settings {
    #[prost(bool, tag = "1")]
    pub disable_upsert: bool,
    /// The size in `cache-config`, which has no effect. It is 0 before cluster version 5.
    #[prost(uint64, tag = "2")]
    pub cache_size: u64,
}

impl Record for Settings {
    const KIND: u8 = 2;
}

pub(super) fn read_settings(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let settings = request.get::<Settings>("")?.unwrap_or_default();
    let data = json!({ DISABLE_UPSERT.name: settings.disable_upsert });
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write_settings(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut settings = request.get::<Settings>("")?.unwrap_or_default();
    if let Some(disable) = request.boolean(&DISABLE_UPSERT)? {
        settings.disable_upsert = disable;
    }
    request.put("", &settings)?;
    let data = json!({ DISABLE_UPSERT.name: settings.disable_upsert });
    Ok(Reply::json(data.to_string()))
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Key>()
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let loaded = LoadedKey::find(request)?.ok_or(NOT_FOUND)?;
    let context = Item::from_request(request)
        .bytes(&CONTEXT)?
        .unwrap_or_default();
    key_reply_with_context(request, loaded, context.expose())
}

/// Creates a key. An existing key is left unchanged.
pub(super) fn create(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let key_type = request.text(&TYPE)?.unwrap_or_default();
    let key_type = KeyType::parse(&key_type).unwrap_or(KeyType::Aes256Gcm);
    let key_bytes = request.number(&KEY_SIZE)?.unwrap_or(0);
    if let Some(loaded) = LoadedKey::find(request)? {
        let mut reply = key_reply(request, loaded)?;
        reply
            .warnings
            .push("the key already exists and was not changed".to_owned());
        return Ok(reply);
    }
    let boolean = |field| Ok::<_, RequestError>(request.boolean(field)?.unwrap_or(false));
    let mut key = Key {
        key_type: key_type.into(),
        derived: boolean(&DERIVED)?,
        convergent: boolean(&CONVERGENT_ENCRYPTION)?,
        exportable: boolean(&EXPORTABLE)?,
        allow_plaintext_backup: boolean(&ALLOW_PLAINTEXT_BACKUP)?,
        auto_rotate_s: auto_rotate(request)?.unwrap_or(0),
        ..Key::default()
    };
    if key.derived && !key_type.derives() {
        let problem = format!(
            "key type {} does not support key derivation",
            key_type.name()
        );
        return Err(RequestError::argument(DERIVED.name, problem));
    }
    if key.convergent && (!key.derived || key_type.aead().is_none()) {
        let problem =
            "convergent encryption requires derivation to be enabled, and an AES or ChaCha20 key";
        return Err(RequestError::argument(CONVERGENT_ENCRYPTION.name, problem));
    }
    key.key_bytes = match (key_type, key_bytes) {
        (KeyType::Hmac, bytes) if HMAC_KEY_BYTES.contains(&bytes) => {
            u32::try_from(bytes).unwrap_or_default()
        }
        (key_type, 0) if key_type != KeyType::Hmac => 0,
        _ => {
            return Err(RequestError::argument(
                KEY_SIZE.name,
                "must be 32 to 512 bytes for type hmac, and unset for other types",
            ));
        }
    };
    let mut loaded = LoadedKey::new(request.segment("name").to_owned(), key);
    loaded.rotate(request)?;
    key_reply(request, loaded)
}

fn auto_rotate(request: &Request<'_>) -> Result<Option<u64>, RequestError> {
    let period = request.duration(&AUTO_ROTATE_PERIOD)?;
    match period.map(|period| period.as_seconds()) {
        Some(1..AUTO_ROTATE_SECONDS_MIN) => {
            let problem = "must be 0 to disable, or at least an hour";
            Err(RequestError::argument(AUTO_ROTATE_PERIOD.name, problem))
        }
        seconds => Ok(seconds),
    }
}

fn require_key(scope: &Scope<'_>) -> Result<LoadedKey, RequestError> {
    LoadedKey::find(scope)?.ok_or_else(key_not_found)
}

pub(super) fn rotate(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut loaded = require_key(request)?;
    loaded.rotate(request)?;
    key_reply(request, loaded)
}

/// Rotates the keys that are due, in one page of the automatic rotation index. Until this task
/// rotates a due key, requests keep using its current version.
pub(super) fn rotate_due(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let page = match request.list::<AutoRotated>() {
        Err(error) if error.reason == NOT_FOUND.reason => return Ok(Reply::default()),
        page => page?,
    };
    for name in page.keys {
        let key = request.get::<Key>(&name)?;
        let is_due = |key: &Key| key.is_due(request.context.now) && !key.is_full();
        if let Some(key) = key.filter(is_due) {
            LoadedKey::new(name, key).rotate(request)?;
        }
    }
    Ok(Reply {
        next_page: page.next_page,
        ..Reply::default()
    })
}

pub(super) fn configure(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut loaded = require_key(request)?;
    let key = &mut loaded.key;
    let update_min_version = |field: &Field, stored: &mut u32, min: u32| {
        let Some(requested) = request.number(field)? else {
            return Ok(());
        };
        let requested = u32::try_from(requested).unwrap_or(u32::MAX).max(min);
        if requested > key.latest {
            let problem = "is higher than the latest key version";
            return Err(RequestError::argument(field.name, problem));
        }
        *stored = requested;
        Ok(())
    };
    let (mut min_decryption, mut min_encryption) = (key.min_decryption, key.min_encryption);
    update_min_version(&MIN_DECRYPTION_VERSION, &mut min_decryption, 1)?;
    update_min_version(&MIN_ENCRYPTION_VERSION, &mut min_encryption, 0)?;
    if min_encryption > 0 && min_encryption < min_decryption {
        let problem = "must not be less than min_decryption_version";
        return Err(RequestError::argument(MIN_ENCRYPTION_VERSION.name, problem));
    }
    if min_decryption < key.min_available {
        let problem =
            "must not be less than min_available_version, because older versions are deleted";
        return Err(RequestError::argument(MIN_DECRYPTION_VERSION.name, problem));
    }
    (key.min_decryption, key.min_encryption) = (min_decryption, min_encryption);
    if let Some(allowed) = request.boolean(&DELETION_ALLOWED)? {
        key.deletion_allowed = allowed;
    }
    key.exportable |= request.boolean(&EXPORTABLE)?.unwrap_or(false);
    key.allow_plaintext_backup |= request.boolean(&ALLOW_PLAINTEXT_BACKUP)?.unwrap_or(false);
    if let Some(seconds) = auto_rotate(request)? {
        key.auto_rotate_s = seconds;
    }
    loaded.save(request)?;
    key_reply(request, loaded)
}

pub(super) fn trim(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut loaded = require_key(request)?;
    let invalid = |problem| Err(RequestError::argument(MIN_AVAILABLE_VERSION.name, problem));
    let requested = request.number(&MIN_AVAILABLE_VERSION)?.unwrap_or(0);
    let requested = u32::try_from(requested).unwrap_or(u32::MAX);
    let key = &loaded.key;
    if requested < key.oldest() {
        return invalid("cannot be decreased, because trimmed versions are permanently deleted");
    }
    if key.min_encryption == 0 {
        return invalid("set min_encryption_version and min_decryption_version first");
    }
    if requested > key.min_encryption.min(key.min_decryption) {
        return invalid("must not exceed min_encryption_version or min_decryption_version");
    }
    loaded.trim(request, requested);
    loaded.key.min_available = requested;
    loaded.save(request)?;
    key_reply(request, loaded)
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut loaded = require_key(request)?;
    if !loaded.key.deletion_allowed {
        let message =
            "deletion is not allowed for this key; set deletion_allowed in its config first";
        return Err(RequestError::invalid(message));
    }
    let next_version = loaded.key.latest.saturating_add(1);
    loaded.trim(request, next_version);
    request.delete::<AutoRotated>(&loaded.name);
    request.delete::<Key>(&loaded.name);
    Ok(Reply::default())
}

fn key_reply(scope: &Scope<'_>, loaded: LoadedKey) -> Result<Reply, RequestError> {
    key_reply_with_context(scope, loaded, &[])
}

/// Returns a key's read response. For a derived key, the public keys are those for `context`.
fn key_reply_with_context(
    scope: &Scope<'_>,
    mut loaded: LoadedKey,
    context: &[u8],
) -> Result<Reply, RequestError> {
    let (key, key_type) = (loaded.key.clone(), loaded.key.checked_type()?);
    let mut out = json!({
        "name": loaded.name,
        "type": key_type.name(),
        "derived": key.derived,
        "exportable": key.exportable,
        "allow_plaintext_backup": key.allow_plaintext_backup,
        "deletion_allowed": key.deletion_allowed,
        "auto_rotate_period": key.auto_rotate_s,
        "imported_key": key.imported,
        "latest_version": key.latest,
        "min_available_version": key.min_available,
        "min_decryption_version": key.min_decryption,
        "min_encryption_version": key.min_encryption,
        "supports_encryption": key_type.encrypts(),
        "supports_decryption": key_type.encrypts(),
        "supports_signing": key_type.signs(),
        "supports_derivation": key_type.derives(),
    });
    if key.derived {
        out["kdf"] = "hkdf_sha256".into();
        out["convergent_encryption"] = key.convergent.into();
    }
    if key_type == KeyType::Hmac {
        out["key_size"] = key.key_bytes.into();
    }
    let oldest_readable = key.oldest_readable();
    let first_shown = oldest_readable.max(key.latest.saturating_sub(KEY_VERSIONS_SHOWN_MAX - 1));
    let mut versions = Map::new();
    for number in first_shown..=key.latest {
        let version = loaded.version(scope, number)?;
        let created = UnixMillis::new(version.created_ms);
        let public = &version.material.public;
        let public = match (key_type.curve(), key_type.rsa()) {
            (None, None) if key_type == KeyType::Ed25519 && key.derived => match context {
                [] => String::new(),
                context => {
                    let key = derived_public_key(&version.material.private, context);
                    STANDARD.encode(key.unwrap_or_default())
                }
            },
            (None, None) => STANDARD.encode(public),
            _ => pem::encode_file("PUBLIC KEY", public),
        };
        let entry = match key_type.signs() {
            true => json!({
                "name": key_type.curve().map_or(key_type.name(), |curve| curve.name),
                "creation_time": time(created),
                "public_key": public,
            }),
            false => created.as_seconds().into(),
        };
        versions.insert(number.to_string(), entry);
    }
    out["keys"] = Value::from(versions);
    let mut reply = Reply::json(out.to_string());
    if first_shown > oldest_readable {
        let warning = format!("only the latest {KEY_VERSIONS_SHOWN_MAX} versions are shown");
        reply.warnings.push(warning);
    }
    Ok(reply)
}
