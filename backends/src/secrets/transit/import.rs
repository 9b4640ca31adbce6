//! The `wrapping_key`, `import` and `import_version` endpoints, which accept keys that were generated
//! elsewhere. The private half of the wrapping key decrypts only imports, and is never returned.

use prost::Message;
use serde_json::json;
use tenure_core::{
    cluster_version::{self, ClusterVersion},
    request_error::RequestError,
    state::{BackendRows, ReadError, Table},
};
use zeroize::Zeroizing;

use super::{
    imported_material,
    key::{Key, LoadedKey},
    key_type::KeyType,
    key_wrap::{self, OaepHash},
    manage::new_key,
    material::{Material, SecretBytes},
};
use crate::{
    Comparison,
    backend::Reply,
    external_call::Computation,
    fields::{Field, FieldKind},
    json::base64,
    records::Record,
    request::Request,
    x509::pem,
};

const CIPHERTEXT: Field = Field::new(
    "ciphertext",
    FieldKind::Text,
    "Wrapped key in base64: an ephemeral AES-256 key encrypted with the wrapping key (RSA-OAEP), \
     followed by the key, wrapped with the ephemeral key (RFC 5649). An asymmetric key must be \
     PKCS #8 in DER.",
)
.compared_as(Comparison::BASE64)
.secret()
.required();
const HASH_FUNCTION: Field = Field::new(
    "hash_function",
    FieldKind::Text,
    "Hash function of RSA-OAEP and MGF1: SHA1, SHA256, SHA384 or SHA512.",
)
.compared_as(Comparison::ANY_CASE)
.default(r#""SHA256""#);
const ALLOW_ROTATION: Field = Field::new(
    "allow_rotation",
    FieldKind::Bool,
    "Whether Tenure may generate new versions of the key. This cannot be changed later.",
);

pub(super) const IMPORT_FIELDS: &[Field] = &[
    CIPHERTEXT,
    HASH_FUNCTION,
    Key::FIELD.key_type,
    ALLOW_ROTATION,
    Key::FIELD.derived,
    Key::FIELD.exportable,
    Key::FIELD.allow_plaintext_backup,
    Key::FIELD.auto_rotate_s,
];
pub(super) const IMPORT_VERSION_FIELDS: &[Field] = &[CIPHERTEXT, HASH_FUNCTION];

const UNWRAP: Computation = Computation {
    name: "transit: unwrap an imported key",
    run: unwrap,
};
const NOT_UNWRAPPED: &str = "failed to unwrap the key; check that it was wrapped with this \
     mount's wrapping_key, the given hash_function and an ephemeral AES-256 key";

/// The mount's RSA-4096 key, with which clients wrap the keys that they import.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
pub(super) struct WrappingKey {
    /// PKCS #8.
    #[prost(message, required, tag = "1")]
    pub private: SecretBytes,
    /// SubjectPublicKeyInfo.
    #[prost(bytes = "vec", tag = "2")]
    pub public: Vec<u8>,
}

impl Record for WrappingKey {
    const KIND: u8 = 4;
}

/// The input of [`UNWRAP`].
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
struct WrappedKey {
    #[prost(message, required, tag = "1")]
    wrapping_key: SecretBytes,
    #[prost(string, tag = "2")]
    hash_function: String,
    #[prost(bytes = "vec", tag = "3")]
    ciphertext: Vec<u8>,
    #[prost(enumeration = "KeyType", tag = "4")]
    key_type: i32,
}

/// The output of [`UNWRAP`]: the material, or the problem with the ciphertext.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
struct UnwrappedKey {
    #[prost(message, optional, tag = "1")]
    material: Option<Material>,
    #[prost(string, tag = "2")]
    problem: String,
}

fn require_cluster_version(request: &Request<'_>) -> Result<(), RequestError> {
    cluster_version::require(request.context.view, ClusterVersion::V10, "key import")?;
    Ok(())
}

/// Returns the public wrapping key, which the first read creates. Concurrent first reads conflict
/// when they commit, so all of them return the key that was stored.
pub(super) fn read_wrapping_key(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    require_cluster_version(request)?;

    let key = match request.get::<WrappingKey>("")? {
        Some(key) => key,
        None => {
            let mut settings = Key::default();
            settings.set_key_type(KeyType::Rsa4096);
            let Material {
                private, public, ..
            } = Material::new(request, "", &settings)?;
            let key = WrappingKey { private, public };
            request.put("", &key)?;
            key
        }
    };

    let public_key = pem::encode_file("PUBLIC KEY", &key.public);
    Ok(Reply::json(json!({ "public_key": public_key }).to_string()))
}

/// Creates a key whose first version is imported.
pub(super) fn import(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    require_cluster_version(request)?;
    if LoadedKey::find(request)?.is_some() {
        return Err(RequestError::invalid(
            "the import path cannot be used with an existing key; choose another name, or add a \
             version to an imported key with import_version",
        ));
    }

    let mut key = new_key(request, IMPORT_FIELDS)?;
    key.imported = true;
    key.rotation_disallowed = !request.boolean(&ALLOW_ROTATION)?.unwrap_or(false);
    key.check_auto_rotation()?;

    let loaded = LoadedKey::new(request.segment("name").to_owned(), key);
    add_version(request, loaded)
}

/// Adds an imported version to an imported key.
pub(super) fn import_version(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    require_cluster_version(request)?;

    let loaded = LoadedKey::require(request)?;
    if !loaded.key.imported {
        return Err(RequestError::invalid(
            "import_version can only be used with an imported key, and this key's latest version \
             was generated by the server",
        ));
    }

    add_version(request, loaded)
}

/// Unwraps the request's key in the compute pool, and stores it as the next version.
fn add_version(request: &mut Request<'_>, mut loaded: LoadedKey) -> Result<Reply, RequestError> {
    let key_type = loaded.key.checked_type()?;
    let input = Zeroizing::new(wrapped_key(request, key_type)?.encode_to_vec());
    let malformed = |_| ReadError::Malformed {
        table: BackendRows::NAME,
    };
    let UnwrappedKey { material, problem } =
        UnwrappedKey::decode(request.compute(UNWRAP, input)?).map_err(malformed)?;
    let material = material.ok_or_else(|| RequestError::argument(CIPHERTEXT.name, problem))?;

    if key_type == KeyType::Hmac {
        let length = material.private.expose().len();
        loaded.key.key_bytes = u32::try_from(length).unwrap_or(u32::MAX);
    }
    loaded.add(request, material)?;

    Ok(Reply::default())
}

/// Reads the wrapped key, and checks everything that needs no private key operation.
fn wrapped_key(request: &Request<'_>, key_type: KeyType) -> Result<WrappedKey, RequestError> {
    let hash_function = request.text(&HASH_FUNCTION)?.unwrap_or_default();
    OaepHash::parse(&hash_function)
        .map_err(|problem| RequestError::argument(HASH_FUNCTION.name, problem))?;

    let invalid = |problem| RequestError::argument(CIPHERTEXT.name, problem);
    let ciphertext = request
        .secret(&CIPHERTEXT)?
        .and_then(|text| base64(text.expose()))
        .ok_or_else(|| invalid("must be valid base64"))?;
    if !key_wrap::is_valid_length(ciphertext.len()) {
        return Err(invalid(
            "has an invalid length; it must have the 512 bytes of the encrypted ephemeral key, \
             followed by at least two 8-byte blocks of the wrapped key",
        ));
    }

    let wrapping_key = request.get::<WrappingKey>("")?.ok_or_else(|| {
        invalid("this mount has no wrapping key yet; read wrapping_key, and wrap the key with it")
    })?;

    Ok(WrappedKey {
        wrapping_key: wrapping_key.private,
        hash_function,
        ciphertext,
        key_type: key_type.into(),
    })
}

/// Converts an encoded [`WrappedKey`] to an encoded [`UnwrappedKey`].
fn unwrap(input: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let input = WrappedKey::decode(input).ok()?;
    let hash = OaepHash::parse(&input.hash_function).ok()?;
    let key_type = input.key_type();

    let mut output = UnwrappedKey::default();
    let key = key_wrap::unwrap(input.wrapping_key.expose(), hash, &input.ciphertext);
    match key.map(|key| imported_material::parse(key_type, key)) {
        Some(Ok(material)) => output.material = Some(material),
        Some(Err(reason)) => {
            output.problem = format!("the key is invalid for type {}: {reason}", key_type.name());
        }
        None => output.problem = NOT_UNWRAPPED.to_owned(),
    }

    Some(Zeroizing::new(output.encode_to_vec()))
}
