//! The endpoints that create, read, list, configure, rotate, trim and delete keys.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, json};
use tenure_core::{request_error::RequestError, state::ExpirationHolds, types::UnixMillis};

use super::{
    batch::{CONTEXT, Item},
    key::{AutoRotated, Key, LoadedKey},
    key_type::KeyType,
    signature::derived_public_key,
};
use crate::{
    backend::Reply,
    declare::Declared,
    errors::NOT_FOUND,
    fields::Field,
    json::time,
    limits::{HMAC_KEY_BYTES, KEY_VERSIONS_SHOWN_MAX},
    request::{Request, Scope},
    x509::pem,
};

pub(super) const CREATE_FIELDS: &[Field] = &[
    Key::FIELD.key_type,
    Key::FIELD.derived,
    Key::FIELD.convergent,
    Key::FIELD.key_bytes,
    Key::FIELD.exportable,
    Key::FIELD.allow_plaintext_backup,
    Key::FIELD.auto_rotate_s,
];
pub(super) const CONFIGURE_FIELDS: &[Field] = &[
    Key::FIELD.min_decryption,
    Key::FIELD.min_encryption,
    Key::FIELD.deletion_allowed,
    Key::FIELD.exportable,
    Key::FIELD.allow_plaintext_backup,
    Key::FIELD.auto_rotate_s,
];
pub(super) const MIN_AVAILABLE_VERSION: Field = Key::FIELD.min_available.required();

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
    if let Some(loaded) = LoadedKey::find(request)? {
        let mut reply = key_reply(request, loaded)?;
        reply
            .warnings
            .push("the key already exists and was not changed".to_owned());
        return Ok(reply);
    }

    let key = new_key(request, CREATE_FIELDS)?;
    let has_valid_size = match key.key_type() {
        KeyType::Hmac => HMAC_KEY_BYTES.contains(&key.key_bytes.into()),
        _ => key.key_bytes == 0,
    };
    if !has_valid_size {
        let problem = "must be 32 to 512 bytes for type hmac, and unset for other types";
        return Err(RequestError::argument(Key::FIELD.key_bytes.name, problem));
    }

    let mut loaded = LoadedKey::new(request.segment("name").to_owned(), key);
    loaded.rotate(request)?;
    key_reply(request, loaded)
}

/// Returns the settings of a new key, from those of the request's fields that are in `fields`.
pub(super) fn new_key(request: &mut Request<'_>, fields: &[Field]) -> Result<Key, RequestError> {
    let key_type = request.text(&Key::FIELD.key_type)?.unwrap_or_default();
    let key_type = KeyType::parse(&key_type).unwrap_or(KeyType::Aes256Gcm);
    let mut key = Key::with_defaults();
    key.set_key_type(key_type);
    key.update_only(request, fields)?;

    if key.derived && !key_type.derives() {
        let problem = format!(
            "key type {} does not support key derivation",
            key_type.name()
        );
        return Err(RequestError::argument(Key::FIELD.derived.name, problem));
    }
    if key.convergent && (!key.derived || key_type.aead().is_none()) {
        let problem =
            "convergent encryption requires derivation to be enabled, and an AES or ChaCha20 key";
        return Err(RequestError::argument(Key::FIELD.convergent.name, problem));
    }

    Ok(key)
}

pub(super) fn rotate(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut loaded = LoadedKey::require(request)?;
    loaded.rotate(request)?;
    key_reply(request, loaded)
}

/// Rotates the keys that are due, in one page of the automatic rotation index. Until this task
/// rotates a due key, requests keep using its current version.
pub(super) fn rotate_due(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    // A restore or a recovery may have lost a version. Its number must not go to another key.
    if request.context.view.get::<ExpirationHolds>(&())?.is_some() {
        return Ok(Reply::default());
    }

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
    let mut loaded = LoadedKey::require(request)?;
    let old = loaded.key.clone();
    let key = &mut loaded.key;
    key.update_only(request, CONFIGURE_FIELDS)?;
    key.exportable |= old.exportable;
    key.allow_plaintext_backup |= old.allow_plaintext_backup;
    key.min_decryption = key.min_decryption.max(1);
    check_min_versions(key)?;
    if key.auto_rotate_s != old.auto_rotate_s {
        key.check_auto_rotation()?;
    }
    loaded.save(request)?;
    key_reply(request, loaded)
}

fn check_min_versions(key: &Key) -> Result<(), RequestError> {
    const TOO_HIGH: &str = "is higher than the latest key version";
    let decryption = Key::FIELD.min_decryption;
    let encryption = Key::FIELD.min_encryption;
    let (field, problem) = if key.min_decryption > key.latest {
        (decryption, TOO_HIGH)
    } else if key.min_encryption > key.latest {
        (encryption, TOO_HIGH)
    } else if (1..key.min_decryption).contains(&key.min_encryption) {
        (encryption, "must not be less than min_decryption_version")
    } else if key.min_decryption < key.min_available {
        (
            decryption,
            "must not be less than min_available_version, because older versions are deleted",
        )
    } else {
        return Ok(());
    };
    Err(RequestError::argument(field.name, problem))
}

pub(super) fn trim(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut loaded = LoadedKey::require(request)?;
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
    let mut loaded = LoadedKey::require(request)?;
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
    let key = loaded.key.clone();
    let key_type = loaded.key.checked_type()?;
    let mut out = json!({
        "name": loaded.name,
        "type": key_type.name(),
        "imported_key": key.imported,
        "latest_version": key.latest,
        "supports_encryption": key_type.encrypts(),
        "supports_decryption": key_type.encrypts(),
        "supports_signing": key_type.signs(),
        "supports_derivation": key_type.derives(),
    });
    key.add_to(&mut out);
    if key.imported {
        out["imported_key_allow_rotation"] = (!key.rotation_disallowed).into();
    }
    if key.derived {
        out["kdf"] = "hkdf_sha256".into();
        out["convergent_encryption"] = key.convergent.into();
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

        let entry = if key_type.signs() {
            json!({
                "name": key_type.curve().map_or(key_type.name(), |curve| curve.name),
                "creation_time": time(created),
                "public_key": public,
                "certificate_chain": "",
            })
        } else {
            created.as_seconds().into()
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
