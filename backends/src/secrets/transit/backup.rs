//! The `backup` and `restore` endpoints, which export and import a key with all of its versions.

use base64::{Engine, engine::general_purpose::STANDARD};
use prost::Message;
use serde_json::json;
use tenure_core::{
    refusal::Refusal,
    state::{BackendRows, ReadError, Table},
    types::{
        Path,
        limits::{PATH_SEGMENT_BYTES_MAX, SECRET_DATA_BYTES_MAX},
    },
};
use zeroize::Zeroizing;

use super::{
    backup_text::{self, KeyBackup},
    key::{Key, LoadedKey},
};
use crate::{
    backend::Reply,
    fields::{Field, FieldKind},
    json::base64,
    question::Work,
    refusals::NOT_FOUND,
    request::Request,
};

pub(super) const BACKUP: Field =
    Field::new("backup", FieldKind::Text, "Backup to restore, as returned by the backup endpoint.").secret();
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

// Converting large decimal numbers and validating RSA keys are slow, so both run in the compute
// pool.
const WRITE: Work = Work {
    name: "transit: write a backup",
    run: backup_text::write,
};
const READ: Work = Work {
    name: "transit: read a backup",
    run: backup_text::read,
};

pub(super) fn backup(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let mut loaded = LoadedKey::find(request)?.ok_or(NOT_FOUND)?;
    let key = loaded.key.clone();
    if !key.exportable {
        return Err(Refusal::invalid(
            "exporting is disallowed on the policy of this key",
        ));
    }
    if !key.allow_plaintext_backup {
        let message = "plaintext backup is disallowed on the policy of this key";
        return Err(Refusal::invalid(message));
    }
    let too_large = || {
        let message = "the key has too many versions for a backup; trim it first";
        Refusal::invalid(message)
    };
    let mut versions = Vec::new();
    for number in key.oldest()..=key.latest {
        versions.push(loaded.version(request, number)?.clone());
        if versions.len() > SECRET_DATA_BYTES_MAX / backup_text::VERSION_BYTES_MIN {
            return Err(too_large());
        }
    }
    let whole = KeyBackup {
        name: loaded.name,
        key,
        versions,
    };
    let text = request.compute(WRITE, Zeroizing::new(whole.encode_to_vec()))?;
    let text = STANDARD.encode(text);
    // Reject a backup that would be too large to restore.
    if text.len() > SECRET_DATA_BYTES_MAX - PATH_SEGMENT_BYTES_MAX {
        return Err(too_large());
    }
    Ok(Reply::json(json!({ "backup": text }).to_string()))
}

pub(super) fn restore(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let wrong = |problem| Refusal::argument(BACKUP.name, problem);
    let text = request.secret(&BACKUP)?;
    let text = text.and_then(|text| base64(text.expose()));
    let text = text.ok_or_else(|| wrong("must be valid base64"))?;
    let read = request.compute(READ, Zeroizing::new(text))?;
    if read.is_empty() {
        return Err(wrong(
            "is not a valid backup, or its key type is not supported",
        ));
    }
    let malformed = |_| ReadError::Malformed {
        table: BackendRows::NAME,
    };
    let whole = KeyBackup::decode(read).map_err(malformed)?;
    let name = match request.segment("name") {
        "" => request
            .text(&NAME)?
            .filter(|name| !name.is_empty())
            .unwrap_or(whole.name),
        name => name.to_owned(),
    };
    let path = Path::parse_logical(&name);
    if !path.is_ok_and(|path| path.segments().count() == 1) {
        return Err(wrong(
            "the key name in the backup is invalid; specify another name in the path",
        ));
    }
    if let Some(kept) = request.get::<Key>(&name)? {
        if !request.boolean(&FORCE)?.unwrap_or(false) {
            let message = "a key with this name already exists; set `force` to replace it";
            return Err(Refusal::invalid(message));
        }
        let behind = kept.latest.saturating_add(1);
        LoadedKey::new(name.clone(), kept).trim(request, behind);
    }
    let mut loaded = LoadedKey::new(name, whole.key);
    for (number, version) in (loaded.key.oldest()..).zip(whole.versions) {
        loaded.put_version(request, number, version)?;
    }
    loaded.save(request)?;
    Ok(Reply::default())
}
