//! The `encrypt`, `decrypt`, `rewrap` and `datakey` endpoints.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, json};
use tenure_core::request_error::RequestError;

use super::{
    batch::{Batch, CONTEXT, Item, KEY_VERSION, Outcome, fields, required},
    config::Settings,
    execute::{Output, run},
    job::{Job, Task},
    key::{Key, LoadedKey, key_not_found, no_such_key},
    key_type::{KeyType, TYPES},
    material::SecretBytes,
    unsupported,
};
use crate::{
    backend::Reply,
    fields::{Field, FieldKind},
    json::base64,
    limits::TRANSIT_INPUT_BYTES_MAX,
    request::{Request, Scope},
};

pub(super) const PLAINTEXT: Field =
    Field::new("plaintext", FieldKind::Text, "Base64-encoded plaintext.")
        .base64()
        .secret();
pub(super) const CIPHERTEXT: Field = Field::new(
    "ciphertext",
    FieldKind::Text,
    "Ciphertext returned by encrypt, in the form `vault:v1:…`.",
)
.compared_as(super::key::VERSIONED)
.secret()
.unmasked();
pub(super) const ASSOCIATED_DATA: Field = Field::new(
    "associated_data",
    FieldKind::Text,
    "Base64-encoded associated data. The same value is required for decryption.",
)
.base64()
.secret();
pub(super) const PADDING_SCHEME: Field = Field::new(
    "padding_scheme",
    FieldKind::Choice(&["oaep", "pkcs1v15"]),
    "Padding of an RSA ciphertext: oaep (the default), or pkcs1v15 for a ciphertext from Vault. \
     pkcs1v15 requires an exportable key, which every migrated key is.",
);
pub(super) const DECRYPT_PADDING_SCHEME: Field = Field::new(
    "decrypt_padding_scheme",
    PADDING_SCHEME.kind,
    PADDING_SCHEME.help,
);
pub(super) const NEW_TYPE: Field = Field::new(
    "type",
    FieldKind::Choice(&TYPES),
    "Type of key to create if it does not exist: aes256-gcm96 (the default), aes128-gcm96, \
     chacha20-poly1305 or xchacha20-poly1305.",
);
pub(super) const NEW_CONVERGENT: Field = Field::new(
    "convergent_encryption",
    FieldKind::Bool,
    "Whether a key created by this request uses convergent encryption, in which equal \
     plaintexts produce equal ciphertexts.",
);
pub(super) const BITS: Field = Field::new(
    "bits",
    FieldKind::Number,
    "Size of the data key in bits: 128, 256 or 512.",
)
.default("256");

/// Returns the response fields for a ciphertext.
fn ciphertext_fields(ciphertext: &Output) -> Map<String, Value> {
    let text = STANDARD.encode(ciphertext.bytes.expose());
    let text = format!("vault:v{}:{text}", ciphertext.version);
    fields(json!({ "ciphertext": text, "key_version": ciphertext.version }))
}

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    scope.contains::<Key>(scope.segment("name"))
}

/// Returns the key, creating it unless the mount sets `disable_upsert`.
fn find_or_create(request: &mut Request<'_>, batch: &Batch<'_>) -> Result<LoadedKey, RequestError> {
    if let Some(loaded) = LoadedKey::find(request)? {
        return Ok(loaded);
    }
    if Settings::load(request)?.disable_upsert {
        return Err(no_such_key(request));
    }

    let key_type = request.text(&NEW_TYPE)?.unwrap_or_default();
    let key_type = KeyType::parse(&key_type).unwrap_or(KeyType::Aes256Gcm);
    if key_type.aead().is_none() {
        let problem = "encrypt can create only AES and ChaCha20 keys";
        return Err(RequestError::argument(NEW_TYPE.name, problem));
    }

    let with_context = batch.items.iter().filter(|item| item.has(&CONTEXT)).count();
    let derived = with_context > 0;
    let convergent = request.boolean(&NEW_CONVERGENT)?.unwrap_or(false);
    if derived && with_context < batch.items.len() || convergent && !derived {
        let problem = "to create a key, either all items or none must have a context, and convergent \
             encryption requires one";
        return Err(RequestError::argument(CONTEXT.name, problem));
    }

    let key = Key {
        key_type: key_type.into(),
        derived,
        convergent,
        ..Key::default()
    };
    let mut loaded = LoadedKey::new(request.segment("name").to_owned(), key);
    loaded.rotate(request)?;
    Ok(loaded)
}

pub(super) fn encrypt(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let item_fields = [PLAINTEXT, CONTEXT, ASSOCIATED_DATA, KEY_VERSION];
    let batch = Batch::from_request(request, &item_fields, unsupported::ENCRYPT)?;
    let plaintexts = batch.map_items(|item| required(item.bytes(&PLAINTEXT)?, &PLAINTEXT))?;
    if plaintexts.iter().all(Result::is_err) {
        // Do not create a key if no item is valid.
        let errors = plaintexts.into_iter().map(|text| text.map(|_| Map::new()));
        return batch.reply_with_status(request, errors.collect());
    }
    let mut loaded = find_or_create(request, &batch)?;
    let outcomes = encrypt_each(request, &mut loaded, &batch, plaintexts)?;
    batch.reply_with_status(request, outcomes)
}

pub(super) fn decrypt(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let item_fields = [CIPHERTEXT, CONTEXT, ASSOCIATED_DATA, PADDING_SCHEME];
    let batch = Batch::from_request(request, &item_fields, unsupported::DECRYPT)?;
    let mut loaded = LoadedKey::require(request)?;
    let plaintexts = decrypt_each(request, &mut loaded, &batch, &PADDING_SCHEME)?;
    let outcomes = plaintexts.into_iter().map(|text| {
        let text = STANDARD.encode(text?.expose());
        Ok(fields(json!({ "plaintext": text })))
    });
    batch.reply_with_status(request, outcomes.collect())
}

pub(super) fn rewrap(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let item_fields = [
        CIPHERTEXT,
        CONTEXT,
        ASSOCIATED_DATA,
        KEY_VERSION,
        DECRYPT_PADDING_SCHEME,
    ];
    let batch = Batch::from_request(request, &item_fields, unsupported::ENCRYPT)?;
    let mut loaded = LoadedKey::require(request)?;
    let plaintexts = decrypt_each(request, &mut loaded, &batch, &DECRYPT_PADDING_SCHEME)?;
    let outcomes = encrypt_each(request, &mut loaded, &batch, plaintexts)?;
    batch.reply(outcomes)
}

pub(super) fn datakey(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let include_plaintext = match request.segment("kind") {
        "plaintext" => true,
        "wrapped" => false,
        _ => {
            return Err(RequestError::argument(
                "path",
                "must be datakey/plaintext or datakey/wrapped",
            ));
        }
    };
    let bytes = match request.value_or_default::<u64>(&BITS)? {
        bits @ (128 | 256 | 512) => bits / 8,
        _ => return Err(RequestError::argument(BITS.name, "must be 128, 256 or 512")),
    };

    let mut loaded = LoadedKey::require(request)?;
    let version = loaded.key.version_to_use(request.number(&KEY_VERSION)?)?;
    let mut key = SecretBytes::new(vec![0; usize::try_from(bytes).unwrap_or_default()]);
    request.random.fill(key.expose_mut());
    let text = STANDARD.encode(key.expose());

    let item = Item::from_request(request);
    let job = build_job(request, &mut loaded, &item, Task::Encrypt, version, key)?;
    // Encrypt here instead of on the compute pool. This handler runs again once the pool returns a
    // result, and would then generate a different key. The input is small, so this is cheap.
    let mut response = ciphertext_fields(&job.result(request)?);
    if include_plaintext {
        response.insert(PLAINTEXT.name.to_owned(), text.into());
    }
    Ok(Reply::json(Value::from(response).to_string()))
}

/// Encrypts each item's plaintext.
fn encrypt_each(
    request: &Request<'_>,
    loaded: &mut LoadedKey,
    batch: &Batch<'_>,
    plaintexts: Vec<Result<SecretBytes, RequestError>>,
) -> Result<Vec<Outcome>, RequestError> {
    let mut plaintexts = plaintexts.into_iter();
    let jobs = batch.map_items(|item| {
        let text = plaintexts.next().unwrap_or_else(|| Err(key_not_found()));
        let requested = match item.number(&KEY_VERSION)? {
            None => request.number(&KEY_VERSION)?,
            requested => requested,
        };
        let version = loaded.key.version_to_use(requested)?;

        let job = build_job(request, loaded, item, Task::Encrypt, version, text?)?;
        if job.bytes() > TRANSIT_INPUT_BYTES_MAX {
            let problem = format!(
                "must be at most {TRANSIT_INPUT_BYTES_MAX} bytes including context and associated \
                 data, so that the ciphertext fits in a decrypt request"
            );
            return Err(RequestError::argument(PLAINTEXT.name, problem));
        }
        Ok(job)
    })?;

    let outputs = run(request, jobs)?.into_iter();
    Ok(outputs
        .map(|output| Ok(ciphertext_fields(&output?)))
        .collect())
}

/// Decrypts each item's ciphertext.
fn decrypt_each(
    request: &Request<'_>,
    loaded: &mut LoadedKey,
    batch: &Batch<'_>,
    padding: &Field,
) -> Result<Vec<Result<SecretBytes, RequestError>>, RequestError> {
    let jobs = batch.map_items(|item| {
        let text = required(item.text(&CIPHERTEXT)?, &CIPHERTEXT)?;
        let (version, text) = loaded.key.split_version(&text, "ciphertext")?;
        let bytes = base64(text)
            .ok_or_else(|| RequestError::invalid("invalid ciphertext: could not decode base64"))?;

        let input = SecretBytes::new(bytes);
        let mut job = build_job(request, loaded, item, Task::Decrypt, version, input)?;
        job.scheme.pkcs1 = item.text(padding)?.as_deref() == Some("pkcs1v15");
        // Whether this padding is valid is an oracle, with which a caller can forge signatures and
        // decrypt any ciphertext of the key. Keys that never left the server do not need it.
        if job.scheme.pkcs1 && !(loaded.key.exportable && job.key_type().rsa().is_some()) {
            let problem =
                "pkcs1v15 is accepted only for an exportable RSA key, such as a migrated one";
            return Err(RequestError::argument(padding.name, problem));
        }
        Ok(job)
    })?;

    let outputs = run(request, jobs)?.into_iter();
    Ok(outputs.map(|output| Ok(output?.bytes)).collect())
}

/// Builds the job for an item.
fn build_job(
    scope: &Scope<'_>,
    loaded: &mut LoadedKey,
    item: &Item<'_>,
    task: Task,
    version: u32,
    input: SecretBytes,
) -> Result<Job, RequestError> {
    let key_type = loaded.key.checked_type()?;
    let derived = loaded.key.derived;
    let convergent = loaded.key.convergent;
    if !key_type.encrypts() {
        let message = format!("key type {} does not support encryption", key_type.name());
        return Err(RequestError::invalid(message));
    }

    let associated_data = item.bytes(&ASSOCIATED_DATA)?.unwrap_or_default();
    let context = item.bytes(&CONTEXT)?;
    let material = &loaded.version(scope, version)?.material;
    let mut job = Job {
        task: task.into(),
        key_type: key_type.into(),
        key: material.private.clone(),
        input,
        associated_data: associated_data.expose().to_vec(),
        convergent,
        version,
        ..Job::default()
    };

    if key_type.aead().is_none() {
        if !job.associated_data.is_empty() {
            let problem = format!("is not supported for key type {}", key_type.name());
            return Err(RequestError::argument(ASSOCIATED_DATA.name, problem));
        }
        if task == Task::Encrypt {
            job.key = SecretBytes::new(material.public.clone());
        }
    }
    if derived {
        job.context = required_context(context)?;
    }

    Ok(job)
}

/// Returns the context that a derived key requires.
pub(super) fn required_context(context: Option<SecretBytes>) -> Result<Vec<u8>, RequestError> {
    let context = context.map(|context| context.expose().to_vec());
    let context = context.filter(|context| !context.is_empty());
    let problem = "missing 'context' for key derivation; a derived key requires a context";
    context.ok_or_else(|| RequestError::argument(CONTEXT.name, problem))
}
