//! The `sign`, `verify` and `hmac` endpoints.

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use serde_json::json;
use tenure_core::{request_error::RequestError, types::text};

use super::{
    batch::{BATCH_INPUT, Batch, CONTEXT, INPUT, Item, KEY_VERSION, fields, required},
    encrypt::required_context,
    execute::run,
    hash::{HMAC_HASHES, Hash, SIGNED_HASHES},
    job::{Job, Scheme, Task},
    key::LoadedKey,
    key_type::KeyType,
    material::SecretBytes,
    unsupported,
};
use crate::{
    Comparison,
    backend::Reply,
    fields::{Field, FieldKind},
    request::Request,
};

pub(super) const HASH_ALGORITHM: Field = Field::new(
    "hash_algorithm",
    FieldKind::Choice(SIGNED_HASHES),
    "Hash algorithm: sha2-256 (the default), sha2-224, sha2-384, sha2-512, sha3-224, \
     sha3-256, sha3-384, sha3-512 or sha1. RSA keys verify all of these, and none with \
     prehashed pkcs1v15, but sign only with sha2-256, sha2-384 and sha2-512. Ed25519 uses its \
     own. An algorithm in the path takes precedence.",
);
pub(super) const OLD_HASH_ALGORITHM: Field = Field::new(
    "algorithm",
    FieldKind::Choice(SIGNED_HASHES),
    "Deprecated name of hash_algorithm.",
)
.compared_as(Comparison::AliasOf(HASH_ALGORITHM.name));
pub(super) const HMAC_ALGORITHM: Field = Field::new(
    "algorithm",
    FieldKind::Choice(HMAC_HASHES),
    "Hash algorithm: sha2-256 (the default), sha2-224, sha2-384, sha2-512, sha3-224, \
     sha3-256, sha3-384, sha3-512 or sha1. An algorithm in the path takes precedence.",
);
pub(super) const PREHASHED: Field = Field::new(
    "prehashed",
    FieldKind::Bool,
    "Whether the input is already hashed with the hash algorithm.",
);
pub(super) const SIGNATURE_ALGORITHM: Field = Field::new(
    "signature_algorithm",
    FieldKind::Choice(&["pss", "pkcs1v15"]),
    "RSA signature scheme: pss (the default) or pkcs1v15.",
);
pub(super) const MARSHALING_ALGORITHM: Field = Field::new(
    "marshaling_algorithm",
    FieldKind::Choice(&["asn1", "jws"]),
    "Signature encoding: asn1 (the default) or jws, which is URL-safe.",
);
pub(super) const SALT_LENGTH: Field = Field::new(
    "salt_length",
    FieldKind::Text,
    "Salt length for pss: auto (or 0) for the maximum, hash (or -1) for the digest length, \
     or a number of bytes. Verification detects the length unless a number of bytes is given.",
)
.compared_as(Comparison::Converted(canonical_salt_length));
pub(super) const SIGNATURE: Field = Field::new(
    "signature",
    FieldKind::Text,
    "Signature returned by the sign endpoint.",
)
.compared_as(super::key::VERSIONED)
.secret()
.unmasked();
pub(super) const HMAC: Field = Field::new(
    "hmac",
    FieldKind::Text,
    "HMAC returned by the hmac endpoint.",
)
.compared_as(super::key::VERSIONED)
.secret()
.unmasked();

/// The signature options of a request, which apply to all of its items.
struct SignatureOptions {
    key_type: KeyType,
    scheme: Scheme,
}

fn canonical_salt_length(text: &str) -> String {
    match (text, text.parse::<u32>()) {
        ("", _) | (_, Ok(0)) => "auto".to_owned(),
        ("-1", _) => "hash".to_owned(),
        (_, Ok(bytes)) => bytes.to_string(),
        _ => text.to_lowercase(),
    }
}

impl SignatureOptions {
    fn read(request: &Request<'_>, loaded: &LoadedKey, task: Task) -> Result<Self, RequestError> {
        let key_type = loaded.key.checked_type()?;
        if !key_type.signs() {
            let message = format!("key type {} does not support signing", key_type.name());
            return Err(RequestError::invalid(message));
        }

        let hash_fields = [&HASH_ALGORITHM, &OLD_HASH_ALGORITHM];
        let field_equals =
            |field, text| Ok::<_, RequestError>(request.text(field)?.as_deref() == Some(text));
        let pkcs1 = field_equals(&SIGNATURE_ALGORITHM, "pkcs1v15")?;
        let prehashed = request.boolean(&PREHASHED)?.unwrap_or(false);
        let is_raw_rsa = key_type.rsa().is_some() && task == Task::Verify && pkcs1 && prehashed;
        let allowed = if key_type == KeyType::Ed25519 || is_raw_rsa {
            SIGNED_HASHES
        } else {
            HMAC_HASHES
        };
        let hash = Hash::from_request(request, &hash_fields, allowed)?;

        let salt_length = canonical_salt_length(&request.text(&SALT_LENGTH)?.unwrap_or_default());
        let (short_salt, salt_bytes) = match (salt_length.as_str(), salt_length.parse::<u32>()) {
            ("auto", _) => (false, 0),
            ("hash", _) => (true, 0),
            (_, Ok(bytes)) => (false, bytes),
            _ => {
                let problem = "must be auto, hash, -1 or a number of bytes";
                return Err(RequestError::argument(SALT_LENGTH.name, problem));
            }
        };

        if let Some(size) = key_type.rsa().filter(|_| task == Task::Sign && !pkcs1) {
            // RFC 8017, section 9.1.1.
            let bytes_max = size.len().saturating_sub(hash.digest(&[]).len() + 2);
            if salt_bytes as usize > bytes_max {
                let problem =
                    format!("must be at most {bytes_max} for this key and hash algorithm");
                return Err(RequestError::argument(SALT_LENGTH.name, problem));
            }
        }

        Ok(Self {
            key_type,
            scheme: Scheme {
                hash: hash.into(),
                pkcs1,
                short_salt,
                salt_bytes,
                jws_encoding: field_equals(&MARSHALING_ALGORITHM, "jws")?,
                prehashed,
            },
        })
    }

    /// Builds the job for an item. With a derived key, verification needs the private key too.
    fn job(
        &self,
        request: &Request<'_>,
        loaded: &mut LoadedKey,
        (task, version): (Task, u32),
        item: &Item<'_>,
    ) -> Result<Job, RequestError> {
        let input = required(item.bytes(&INPUT)?, &INPUT)?;
        let context = if loaded.key.derived {
            required_context(item.bytes(&CONTEXT)?)?
        } else {
            Vec::new()
        };

        let material = &loaded.version(request, version)?.material;
        let key = if task == Task::Verify && context.is_empty() {
            SecretBytes::new(material.public.clone())
        } else {
            material.private.clone()
        };

        Ok(Job {
            task: task.into(),
            key_type: self.key_type.into(),
            key,
            context,
            input,
            scheme: self.scheme,
            version,
            ..Job::default()
        })
    }

    fn encode_signature(&self, signature: &[u8]) -> String {
        if self.scheme.jws_encoding {
            URL_SAFE_NO_PAD.encode(signature)
        } else {
            STANDARD.encode(signature)
        }
    }

    fn decode_signature(&self, signature: &str) -> Result<Vec<u8>, RequestError> {
        let signature = text::join_lines(signature);
        let bytes = if self.scheme.jws_encoding {
            URL_SAFE_NO_PAD.decode(signature.as_bytes())
        } else {
            STANDARD.decode(signature.as_bytes())
        };
        bytes.map_err(|_| RequestError::invalid("invalid base64 signature value"))
    }
}

pub(super) fn sign(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let item_fields = [INPUT, CONTEXT];
    let batch = Batch::from_request(request, &item_fields, unsupported::SIGN)?;
    let mut loaded = LoadedKey::require(request)?;
    let options = SignatureOptions::read(request, &loaded, Task::Sign)?;
    let version = loaded.key.version_to_use(request.number(&KEY_VERSION)?)?;

    let jobs =
        batch.map_items(|item| options.job(request, &mut loaded, (Task::Sign, version), item))?;
    let outcomes = run(request, jobs)?.into_iter().map(|signed| {
        let signed = signed?;
        let signature = options.encode_signature(signed.bytes.expose());
        let signature = format!("vault:v{version}:{signature}");
        let mut result = fields(json!({ "signature": signature, "key_version": version }));
        if !signed.public_key.is_empty() {
            let key = STANDARD.encode(signed.public_key);
            result.insert("public_key".to_owned(), key.into());
        }
        Ok(result)
    });

    batch.reply(outcomes.collect())
}

pub(super) fn verify(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let item_fields = [INPUT, CONTEXT, SIGNATURE, HMAC];
    let batch = Batch::from_request(request, &item_fields, unsupported::VERIFY)?;
    let mut loaded = LoadedKey::require(request)?;

    let hmacs = batch.items.iter().filter(|item| item.has(&HMAC)).count();
    let jobs = match hmacs {
        1.. if hmacs < batch.items.len() => {
            let problem = "cannot mix signatures and HMACs";
            return Err(RequestError::argument(BATCH_INPUT.name, problem));
        }
        1.. => hmacs_to_verify(request, &mut loaded, &batch)?,
        0 => {
            let options = SignatureOptions::read(request, &loaded, Task::Verify)?;
            batch.map_items(|item| {
                let signature = required(item.text(&SIGNATURE)?, &SIGNATURE)?;
                let (version, signature) = loaded.key.split_version(&signature, "signature")?;
                let signature = options.decode_signature(signature)?;
                let job = options.job(request, &mut loaded, (Task::Verify, version), item)?;
                Ok(Job { signature, ..job })
            })?
        }
    };

    let outcomes = run(request, jobs)?
        .into_iter()
        .map(|output| Ok(fields(json!({ "valid": output?.is_valid() }))));
    batch.reply(outcomes.collect())
}

pub(super) fn hmac(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let batch = Batch::from_request(request, &[INPUT], unsupported::HASH)?;
    let mut loaded = LoadedKey::require(request)?;
    let hash = Hash::from_request(request, &[&HMAC_ALGORITHM], HMAC_HASHES)?;
    let version = loaded.key.version_to_use(request.number(&KEY_VERSION)?)?;
    let jobs = batch.map_items(|item| {
        let input = required(item.bytes(&INPUT)?, &INPUT)?;
        hmac_job(request, &mut loaded, (Task::Hmac, version), hash, input)
    })?;
    let outcomes = run(request, jobs)?.into_iter().map(|tag| {
        let tag = STANDARD.encode(tag?.bytes.expose());
        Ok(fields(json!({ "hmac": format!("vault:v{version}:{tag}") })))
    });
    batch.reply(outcomes.collect())
}

fn hmacs_to_verify(
    request: &Request<'_>,
    loaded: &mut LoadedKey,
    batch: &Batch<'_>,
) -> Result<Vec<Result<Job, RequestError>>, RequestError> {
    let hash_fields = [&HASH_ALGORITHM, &OLD_HASH_ALGORITHM];
    let hash = Hash::from_request(request, &hash_fields, HMAC_HASHES)?;
    batch.map_items(|item| {
        if item.has(&SIGNATURE) {
            let problem = "cannot be combined with hmac";
            return Err(RequestError::argument(SIGNATURE.name, problem));
        }
        let tag = required(item.text(&HMAC)?, &HMAC)?;
        let (version, tag) = loaded.key.split_version(&tag, "HMAC")?;
        let signature = text::decode_base64(tag)
            .ok_or_else(|| RequestError::invalid("invalid HMAC: could not decode base64"))?;
        let input = required(item.bytes(&INPUT)?, &INPUT)?;
        let job = hmac_job(request, loaded, (Task::VerifyHmac, version), hash, input)?;
        Ok(Job { signature, ..job })
    })
}

fn hmac_job(
    request: &Request<'_>,
    loaded: &mut LoadedKey,
    (task, version): (Task, u32),
    hash: Hash,
    input: SecretBytes,
) -> Result<Job, RequestError> {
    let key = loaded.version(request, version)?.material.hmac.clone();
    if key.expose().is_empty() {
        let message = format!("key version {version} has no HMAC key");
        return Err(RequestError::invalid(message));
    }
    Ok(Job {
        task: task.into(),
        key,
        input,
        scheme: Scheme {
            hash: hash.into(),
            ..Scheme::default()
        },
        version,
        ..Job::default()
    })
}
