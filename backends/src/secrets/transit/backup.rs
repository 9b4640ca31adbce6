//! The `backup` and `restore` endpoints, which export and import a key with all of its versions.

use base64::{Engine, engine::general_purpose::STANDARD};
use prost::Message;
use serde_json::json;
use tenure_core::{
    cluster_version::{self, ClusterVersion},
    request_error::RequestError,
    state::{BackendRows, ReadError, Table},
    token::ErrorKind,
    types::{
        Path,
        limits::{PATH_SEGMENT_BYTES_MAX, SECRET_DATA_BYTES_MAX},
    },
};
use zeroize::Zeroizing;

use super::{
    backup_format::{self, KeyBackup},
    key::{Key, LoadedKey},
};
use crate::{
    Comparison,
    backend::Reply,
    errors::NOT_FOUND,
    external_call::Computation,
    fields::{Field, FieldKind},
    json::base64,
    request::Request,
};

pub(super) const BACKUP: Field = Field::new(
    "backup",
    FieldKind::Text,
    "Backup to restore, as returned by the backup endpoint.",
)
.compared_as(Comparison::BASE64)
.secret();
pub(super) const NAME: Field = Field::new(
    "name",
    FieldKind::Text,
    "Name of the restored key. Defaults to the name in the backup; a name in the path takes precedence.",
);
pub(super) const FORCE: Field = Field::new(
    "force",
    FieldKind::Bool,
    "Whether to replace an existing key with the same name.",
);

const BACKUP_DISALLOWED: RequestError = RequestError::new(
    ErrorKind::InvalidArgument,
    "TRANSIT_BACKUP_DISALLOWED",
    "plaintext backup is disallowed on the policy of this key",
);
const KEY_EXISTS: RequestError = RequestError::new(
    ErrorKind::InvalidArgument,
    "TRANSIT_KEY_EXISTS",
    "a key with this name already exists; set `force` to replace it",
);

// Converting large decimal numbers and validating RSA keys are slow, so both run in the compute
// pool.
const ENCODE_BACKUP: Computation = Computation {
    name: "transit: write a backup",
    run: backup_format::write,
};
const DECODE_BACKUP: Computation = Computation {
    name: "transit: read a backup",
    run: backup_format::read,
};

pub(super) fn backup(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut loaded = LoadedKey::find(request)?.ok_or(NOT_FOUND)?;
    let key = loaded.key.clone();
    if !key.exportable {
        return Err(
            BACKUP_DISALLOWED.with_message("exporting is disallowed on the policy of this key")
        );
    }
    if !key.allow_plaintext_backup {
        return Err(BACKUP_DISALLOWED);
    }

    let too_large = || {
        let message = "the key has too many versions for a backup; trim it first";
        RequestError::invalid(message)
    };
    let mut versions = Vec::new();
    for number in key.oldest()..=key.latest {
        versions.push(loaded.version(request, number)?.clone());
        if versions.len() > SECRET_DATA_BYTES_MAX / backup_format::VERSION_BYTES_MIN {
            return Err(too_large());
        }
    }

    let key_backup = KeyBackup {
        name: loaded.name,
        key,
        versions,
    };
    let text = request.compute(ENCODE_BACKUP, Zeroizing::new(key_backup.encode_to_vec()))?;
    let text = STANDARD.encode(text);
    // Reject a backup that would be too large to restore.
    if text.len() > SECRET_DATA_BYTES_MAX - PATH_SEGMENT_BYTES_MAX {
        return Err(too_large());
    }

    Ok(Reply::json(json!({ "backup": text }).to_string()))
}

pub(super) fn restore(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let invalid = |problem| RequestError::argument(BACKUP.name, problem);
    let text = request.secret(&BACKUP)?;
    let text = text
        .and_then(|text| base64(text.expose()))
        .ok_or_else(|| invalid("must be valid base64"))?;

    let read = request.compute(DECODE_BACKUP, Zeroizing::new(text))?;
    if read.is_empty() {
        return Err(invalid(
            "is not a valid backup, or its key type is not supported",
        ));
    }
    let malformed = |_| ReadError::Malformed {
        table: BackendRows::NAME,
    };
    let key_backup = KeyBackup::decode(read).map_err(malformed)?;
    if key_backup.key.rotation_disallowed {
        let feature = "restoring a key that was imported without allow_rotation";
        cluster_version::require(request.context.view, ClusterVersion::V10, feature)?;
    }

    let name = match request.segment("name") {
        "" => request
            .text(&NAME)?
            .filter(|name| !name.is_empty())
            .unwrap_or(key_backup.name),
        name => name.to_owned(),
    };
    let path = Path::parse_logical(&name);
    if !path.is_ok_and(|path| path.segments().count() == 1) {
        return Err(invalid(
            "the key name in the backup is invalid; specify another name in the path",
        ));
    }

    if let Some(existing) = request.get::<Key>(&name)? {
        if !request.boolean(&FORCE)?.unwrap_or(false) {
            return Err(KEY_EXISTS);
        }
        let next_version = existing.latest.saturating_add(1);
        LoadedKey::new(name.clone(), existing).trim(request, next_version);
    }

    let mut loaded = LoadedKey::new(name, key_backup.key);
    for (number, version) in (loaded.key.oldest()..).zip(key_backup.versions) {
        loaded.put_version(request, number, version)?;
    }
    loaded.save(request)?;
    Ok(Reply::default())
}
