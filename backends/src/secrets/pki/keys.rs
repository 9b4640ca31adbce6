//! Generates, reads, renames and deletes the private keys of CAs, and selects the default one.

use serde_json::{Value, json};
use tenure_core::request_error::RequestError;

use super::{
    issuer_set::{IssuerSet, check_name},
    output::{self, Output},
    private_key::{GENERATED_KINDS, KeyPair},
    public_key::KeyKind,
    serial::colon_hex,
    store::{Config, DEFAULT, MALFORMED, NO_SUCH_KEY},
};
use crate::{
    backend::{Endpoint, Reply, Verb},
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    request::{Request, Scope},
    unsupported::Unsupported,
};

pub(super) const KEY_TYPE: Field = Field::new(
    "key_type",
    FieldKind::Choice(&["rsa", "ec", "ed25519"]),
    "The type of key to generate. For a CA, the default is `rsa`.",
);
pub(super) const KEY_BITS: Field = Field::new(
    "key_bits",
    FieldKind::Number,
    "For `rsa`: 2048 (the default), 3072, 4096 or 8192. For `ec`: 256 (the default), 384 or 521.",
);
pub(super) const KEY_NAME: Field = Field::new(
    "key_name",
    FieldKind::Text,
    "A name for the key, which can be used in place of its ID.",
);
const NEW_DEFAULT: Field = Field::new(
    DEFAULT,
    FieldKind::Text,
    "The name or ID of the new default key.",
)
.required();
pub(super) const EXTERNAL_KEYS: Unsupported = Unsupported::rejected(
    &["managed_key_name", "managed_key_id", "external_key_ref"],
    "keys cannot be kept in an external KMS or HSM",
);
const PATH: &str = "key/{key_ref}";

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::List,
        "keys",
        list,
        "List the IDs of all keys, with their names.",
    ),
    Endpoint {
        fields: &[KEY_TYPE, KEY_BITS, KEY_NAME],
        unsupported: &[EXTERNAL_KEYS],
        ..Endpoint::new(
            Verb::Write,
            "keys/generate/{type}",
            generate,
            "Generate a key. The type `exported` returns it, and `internal` does not.",
        )
        .with_shown_once(&["private_key"])
    },
    Endpoint::new(
        Verb::Read,
        PATH,
        read,
        "Read a key's name and type, without the private key.",
    ),
    Endpoint {
        fields: &[KEY_NAME],
        unsupported: &[Unsupported::ignored(&[
            "key_id",
            "key_type",
            "subject_key_id",
        ])],
        ..Endpoint::new(Verb::Write, PATH, rename, "Rename a key.")
    },
    Endpoint::new(
        Verb::Delete,
        PATH,
        delete,
        "Delete a key that no issuer uses.",
    ),
    Endpoint::new(
        Verb::Read,
        "config/keys",
        read_default,
        "Read the ID of the default key.",
    ),
    Endpoint {
        fields: &[NEW_DEFAULT],
        ..Endpoint::new(
            Verb::Write,
            "config/keys",
            write_default,
            "Set the default key.",
        )
    },
];

/// Returns the kind of key for `key_type` and `key_bits`. Zero bits select the default size.
pub(super) fn key_kind(key_type: &str, bits: u64) -> Result<KeyKind, RequestError> {
    let kinds = || {
        GENERATED_KINDS
            .into_iter()
            .filter(|kind| kind.name() == key_type)
    };
    let has_size = |kind: &KeyKind| {
        bits == 0 || *kind == KeyKind::Ed25519 || usize::try_from(bits) == Ok(kind.bits())
    };
    kinds().find(has_size).ok_or_else(|| {
        let sizes: Vec<_> = kinds().map(|kind| kind.bits().to_string()).collect();
        let problem = format!("must be one of {} for this key type", sizes.join(", "));
        RequestError::argument(KEY_BITS.name, problem)
    })
}

/// Returns the request's name for a new key, if it is valid.
pub(super) fn new_name(request: &Request<'_>, config: &Config) -> Result<String, RequestError> {
    let name = request.text(&KEY_NAME)?.unwrap_or_default();
    check_name(&config.keys, KEY_NAME.name, ("", &name))?;
    Ok(name)
}

/// Generates the key that the request describes and adds it to the set. Returns its ID too.
pub(super) fn add_generated(
    request: &mut Request<'_>,
    set: &mut IssuerSet,
) -> Result<(String, KeyPair), RequestError> {
    let name = new_name(request, &set.config)?;
    let key_type = request.text(&KEY_TYPE)?.filter(|text| !text.is_empty());
    let bits = request.number(&KEY_BITS)?.unwrap_or(0);
    let key = KeyPair::generate(
        request,
        key_kind(key_type.as_deref().unwrap_or("rsa"), bits)?,
    )?;
    let id = set.add_key(request, &key)?.id;
    set.config.keys.insert(id.clone(), name);
    Ok((id, key))
}

pub(super) fn describe(config: &Config, id: &str, key: &KeyPair) -> Result<Value, RequestError> {
    Ok(json!({
        "key_id": id,
        "key_name": config.keys.get(id),
        "key_type": key.public_key()?.kind.name(),
    }))
}

fn key_in_path(scope: &Scope<'_>, config: &Config) -> Result<(String, KeyPair), RequestError> {
    let id = config.key_id(scope.segment("key_ref")).ok_or(NO_SUCH_KEY)?;
    Ok((id.to_owned(), scope.get(id)?.ok_or(MALFORMED)?))
}

fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = Config::load(request)?;
    let mut reply = Reply::default();
    for (id, name) in config.keys {
        let info = json!({"key_name": name, "is_default": id == config.default_key});
        reply.key_info.insert(id.clone(), info.to_string());
        reply.keys.push(id);
    }
    if reply.keys.is_empty() {
        Err(NOT_FOUND)
    } else {
        Ok(reply)
    }
}

fn generate(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let kind = request.segment("type");
    if !matches!(kind, "internal" | "exported") {
        return Err(RequestError::argument(
            "type",
            "must be internal or exported",
        ));
    }
    let mut set = IssuerSet::load(request)?;
    let (id, key) = add_generated(request, &mut set)?;
    set.save(request)?;
    let mut data = describe(&set.config, &id, &key)?;
    if kind == "exported" {
        data["private_key"] = Output::default().private_key(&key)?.into();
    }
    Ok(output::reply(data, Vec::new()))
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = Config::load(request)?;
    let (id, key) = key_in_path(request, &config)?;
    let mut data = describe(&config, &id, &key)?;
    data["subject_key_id"] = colon_hex(&key.public_key()?.id()).into();
    Ok(Reply::json(data.to_string()))
}

fn rename(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = Config::load(request)?;
    let (id, key) = key_in_path(request, &config)?;
    let name = request.text(&KEY_NAME)?.unwrap_or_default();
    check_name(&config.keys, KEY_NAME.name, (&id, &name))?;
    config.keys.insert(id.clone(), name);
    config.save(request)?;
    Ok(Reply::json(describe(&config, &id, &key)?.to_string()))
}

fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut set = IssuerSet::load(request)?;
    let mut reply = Reply::default();
    let Some(id) = set
        .config
        .key_id(request.segment("key_ref"))
        .map(str::to_owned)
    else {
        return Ok(reply);
    };

    if let Some(issuer) = set.issuers.values().find(|issuer| issuer.key_id == id) {
        let message = format!(
            "the key is in use by the issuer {}; delete that first",
            issuer.id
        );
        return Err(RequestError::invalid(message));
    }

    if id == set.config.default_key {
        reply
            .warnings
            .push("the default key was deleted; set another in config/keys".to_owned());
    }

    set.remove_key(&id);
    set.save(request)?;
    Ok(reply)
}

fn read_default(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(Reply::json(
        json!({DEFAULT: Config::load(request)?.default_key}).to_string(),
    ))
}

fn write_default(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = Config::load(request)?;
    let id = config
        .key_id(&request.text(&NEW_DEFAULT)?.unwrap_or_default())
        .ok_or_else(|| RequestError::argument(DEFAULT, NO_SUCH_KEY.message))?;
    config.default_key = id.to_owned();
    config.save(request)?;
    Ok(Reply::json(
        json!({DEFAULT: config.default_key}).to_string(),
    ))
}
