//! encrypt, decrypt, rewrap and datakey.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, json};
use tenure_core::refusal::Refusal;

use super::{
    batch::{Batch, Item, Outcome, fields, required},
    job::{Job, Output, Task, run},
    key::{Key, LoadedKey, unknown},
    key_type::{KeyType, TYPES},
    manage::Settings,
    material::SecretBytes,
    unsupported,
};
use crate::{
    backend::Reply,
    fields::{Field, FieldKind},
    limits::KEY_USE_BYTES_MAX,
    request::{Request, Scope},
};

pub(super) const PLAINTEXT: Field = Field::new(
    "plaintext",
    FieldKind::Text,
    "What is encrypted, in base64.",
)
.secret();
pub(super) const CIPHERTEXT: Field = Field::new(
    "ciphertext",
    FieldKind::Text,
    "What encrypt answered, `vault:v1:…`.",
)
.secret();
pub(super) const CONTEXT: Field = Field::new(
    "context",
    FieldKind::Text,
    "Names the key that is derived, in base64. Keys with `derived` need it.",
)
.secret();
pub(super) const ASSOCIATED_DATA: Field = Field::new(
    "associated_data",
    FieldKind::Text,
    "Bytes in base64 that must be there again to decrypt.",
)
.secret();
pub(super) const KEY_VERSION: Field = Field::new(
    "key_version",
    FieldKind::Number,
    "The version of the key; 0: the latest.",
);
pub(super) const NEW_TYPE: Field = Field::new(
    "type",
    FieldKind::Choice(&TYPES),
    "The type of the key if there is none yet: aes256-gcm96, by default, aes128-gcm96 or chacha20-poly1305.",
);
pub(super) const NEW_CONVERGENT: Field = Field::new(
    "convergent_encryption",
    FieldKind::Bool,
    "Whether the key, if there is none yet, encrypts equal texts to equal ones.",
);
pub(super) const BITS: Field = Field::new(
    "bits",
    FieldKind::Number,
    "The size of the new key: 128, 256 or 512 bits; 256 by default.",
);

/// A ciphertext as clients see it.
fn shown(ciphertext: &Output) -> Map<String, Value> {
    let text = STANDARD.encode(ciphertext.bytes.expose());
    let text = format!("vault:v{}:{text}", ciphertext.version);
    fields(json!({ "ciphertext": text, "key_version": ciphertext.version }))
}

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, Refusal> {
    Ok(LoadedKey::find(scope)?.is_some())
}

/// A key that isn't there is made, unless the mount's configuration says otherwise.
fn find_or_create(request: &mut Request<'_>, batch: &Batch<'_>) -> Result<LoadedKey, Refusal> {
    if let Some(loaded) = LoadedKey::find(request)? {
        return Ok(loaded);
    }
    if request
        .get::<Settings>("")?
        .unwrap_or_default()
        .disable_upsert
    {
        return Err(unknown());
    }
    let of = request.text(&NEW_TYPE)?.unwrap_or_default();
    let of = KeyType::parse(&of).unwrap_or(KeyType::Aes256Gcm);
    if of.aead().is_none() {
        let problem = "only keys of the types aes and chacha20 are made here";
        return Err(Refusal::argument(NEW_TYPE.name, problem));
    }
    let with_context = batch.items.iter().filter(|item| item.has(&CONTEXT));
    let with_context = with_context.count();
    let (derived, convergent) = (with_context > 0, request.boolean(&NEW_CONVERGENT)?);
    let convergent = convergent.unwrap_or(false);
    if derived && with_context < batch.items.len() || convergent && !derived {
        let problem = "a new key is derived for the context of each text, or for none";
        return Err(Refusal::argument(CONTEXT.name, problem));
    }
    let key = Key {
        key_type: of.into(),
        derived,
        convergent,
        ..Key::default()
    };
    let mut loaded = LoadedKey::new(request.segment("name").to_owned(), key);
    loaded.rotate(request)?;
    Ok(loaded)
}

pub(super) fn encrypt(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let item_fields = [PLAINTEXT, CONTEXT, ASSOCIATED_DATA, KEY_VERSION];
    let batch = Batch::of(request, &item_fields, unsupported::ENCRYPT)?;
    let texts = batch.each(|item| required(item.bytes(&PLAINTEXT)?, &PLAINTEXT))?;
    if texts.iter().all(Result::is_err) {
        // No key is made for nothing.
        let refused = texts.into_iter().map(|text| text.map(|_| Map::new()));
        return batch.reply_with_status(request, refused.collect());
    }
    let mut loaded = find_or_create(request, &batch)?;
    let outcomes = encrypt_each(request, &mut loaded, &batch, texts)?;
    batch.reply_with_status(request, outcomes)
}

pub(super) fn decrypt(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let item_fields = [CIPHERTEXT, CONTEXT, ASSOCIATED_DATA];
    let batch = Batch::of(request, &item_fields, unsupported::DECRYPT)?;
    let mut loaded = LoadedKey::find(request)?.ok_or_else(unknown)?;
    let texts = decrypt_each(request, &mut loaded, &batch)?;
    let outcomes = texts.into_iter().map(|text| {
        let text = STANDARD.encode(text?.expose());
        Ok(fields(json!({ "plaintext": text })))
    });
    batch.reply_with_status(request, outcomes.collect())
}

pub(super) fn rewrap(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let item_fields = [CIPHERTEXT, CONTEXT, ASSOCIATED_DATA, KEY_VERSION];
    let batch = Batch::of(request, &item_fields, unsupported::ENCRYPT)?;
    let mut loaded = LoadedKey::find(request)?.ok_or_else(unknown)?;
    let texts = decrypt_each(request, &mut loaded, &batch)?;
    let outcomes = encrypt_each(request, &mut loaded, &batch, texts)?;
    batch.reply(outcomes)
}

pub(super) fn datakey(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let is_shown = match request.segment("kind") {
        "plaintext" => true,
        "wrapped" => false,
        _ => {
            return Err(Refusal::argument(
                "path",
                "it is datakey/plaintext or datakey/wrapped",
            ));
        }
    };
    let bytes = match request.number(&BITS)?.unwrap_or(256) {
        bits @ (128 | 256 | 512) => bits / 8,
        _ => return Err(Refusal::argument(BITS.name, "128, 256 or 512")),
    };
    let mut loaded = LoadedKey::find(request)?.ok_or_else(unknown)?;
    let version = loaded.key.version_to_use(request.number(&KEY_VERSION)?)?;
    let mut key = SecretBytes::new(vec![0; usize::try_from(bytes).unwrap_or_default()]);
    request.random.fill(key.expose_mut());
    let text = STANDARD.encode(key.expose());
    let item = Item::of(request);
    let job = job(request, &mut loaded, &item, Task::Encrypt, version, key)?;
    // A few bytes are encrypted at once: the pool would have to be asked for the same key in each run.
    let mut answer = shown(&job.result()?);
    if is_shown {
        answer.insert(PLAINTEXT.name.to_owned(), text.into());
    }
    Ok(Reply::json(Value::from(answer).to_string()))
}

/// Encrypts a text for each item.
fn encrypt_each(
    request: &Request<'_>,
    loaded: &mut LoadedKey,
    batch: &Batch<'_>,
    texts: Vec<Result<SecretBytes, Refusal>>,
) -> Result<Vec<Outcome>, Refusal> {
    let mut texts = texts.into_iter();
    let jobs = batch.each(|item| {
        let text = texts.next().unwrap_or_else(|| Err(unknown()));
        let asked = match item.number(&KEY_VERSION)? {
            None => request.number(&KEY_VERSION)?,
            asked => asked,
        };
        let version = loaded.key.version_to_use(asked)?;
        let job = job(request, loaded, item, Task::Encrypt, version, text?)?;
        if job.bytes() > KEY_USE_BYTES_MAX {
            let problem = format!(
                "with context and associated data at most {KEY_USE_BYTES_MAX} bytes, or it couldn't be decrypted"
            );
            return Err(Refusal::argument(PLAINTEXT.name, problem));
        }
        Ok(job)
    })?;
    let outputs = run(request, jobs)?.into_iter();
    Ok(outputs.map(|output| Ok(shown(&output?))).collect())
}

/// Decrypts the text of each item.
fn decrypt_each(
    request: &Request<'_>,
    loaded: &mut LoadedKey,
    batch: &Batch<'_>,
) -> Result<Vec<Result<SecretBytes, Refusal>>, Refusal> {
    let jobs = batch.each(|item| {
        let text = required(item.text(&CIPHERTEXT)?, &CIPHERTEXT)?;
        let (version, text) = loaded.key.split_version(&text, "ciphertext")?;
        let bytes = STANDARD.decode(text);
        let bytes = bytes.map_err(|_| Refusal::invalid("invalid ciphertext: not base64"))?;
        let input = SecretBytes::new(bytes);
        job(request, loaded, item, Task::Decrypt, version, input)
    })?;
    let outputs = run(request, jobs)?.into_iter();
    Ok(outputs.map(|output| Ok(output?.bytes)).collect())
}

/// What is to be done for an item.
fn job(
    scope: &Scope<'_>,
    loaded: &mut LoadedKey,
    item: &Item<'_>,
    task: Task,
    version: u32,
    input: SecretBytes,
) -> Result<Job, Refusal> {
    let (of, derived, convergent) = (
        loaded.key.of_type()?,
        loaded.key.derived,
        loaded.key.convergent,
    );
    if !of.encrypts() {
        let message = format!("keys of the type {} don't encrypt", of.name());
        return Err(Refusal::invalid(message));
    }
    let associated_data = item.bytes(&ASSOCIATED_DATA)?.unwrap_or_default();
    let context = item.bytes(&CONTEXT)?;
    let material = &loaded.version(scope, version)?.material;
    let mut job = Job {
        task: task.into(),
        key_type: of.into(),
        key: material.private.clone(),
        input,
        associated_data: associated_data.expose().to_vec(),
        convergent,
        version,
        ..Job::default()
    };
    if of.aead().is_none() {
        if !job.associated_data.is_empty() {
            let problem = format!("keys of the type {} take none", of.name());
            return Err(Refusal::argument(ASSOCIATED_DATA.name, problem));
        }
        if task == Task::Encrypt {
            job.key = SecretBytes::new(material.public.clone());
        }
    }
    if derived {
        job.context = needed_context(context)?;
    }
    Ok(job)
}

/// The context without which a derived key can't be used.
pub(super) fn needed_context(context: Option<SecretBytes>) -> Result<Vec<u8>, Refusal> {
    let context = context.map(|context| context.expose().to_vec());
    let context = context.filter(|context| !context.is_empty());
    let problem = "missing 'context' for key derivation: each context has a key of its own";
    context.ok_or_else(|| Refusal::argument(CONTEXT.name, problem))
}
