//! The `export` endpoint, which returns key material by version. Private material requires an
//! exportable key.

use aws_lc_rs::{
    encoding::{AsDer, EcPrivateKeyRfc5915Der},
    signature::EcdsaKeyPair,
};
use base64::{Engine, engine::general_purpose::STANDARD};
use prost::Message;
use serde_json::{Map, Value, json};
use tenure_core::{
    mount::UseSecrets,
    policy::Operation,
    request_error::RequestError,
    token::{TokenError, authorize},
    types::Path,
};
use zeroize::Zeroizing;

use super::{
    key::{LoadedKey, key_not_found},
    key_type::KeyType,
    material::Material,
};
use crate::{
    backend::Reply,
    errors::NOT_FOUND,
    external_call::Computation,
    limits::KEY_VERSIONS_EXPORTED_MAX,
    request::Request,
    x509::{asn1, pem},
};

/// The kind of key material to export.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
enum ExportType {
    Encryption = 0,
    Signing = 1,
    Hmac = 2,
    Public = 3,
}

// Parsing an ECDSA key validates it, which is slow, so formatting runs in the compute pool.
const FORMAT_KEYS: Computation = Computation {
    name: "transit: write keys",
    run: format_keys,
};

/// The key versions to export.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
struct Versions {
    #[prost(enumeration = "KeyType", tag = "1")]
    key_type: i32,
    #[prost(enumeration = "ExportType", tag = "2")]
    part: i32,
    #[prost(message, repeated, tag = "3")]
    versions: Vec<Material>,
}

/// Converts encoded [`Versions`] to a JSON list of strings.
fn format_keys(versions: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let versions = Versions::decode(versions).ok()?;
    let key_type = versions.key_type();
    let part = versions.part();
    let texts = versions
        .versions
        .iter()
        .map(|material| format_key(key_type, part, material))
        .collect::<Option<Vec<_>>>()?;
    Some(Zeroizing::new(serde_json::to_vec(&texts).ok()?))
}

/// Applies the rules for version `1` to its other spellings, such as `01`.
fn authorize_canonical_version(request: &Request<'_>) -> Result<(), RequestError> {
    let [part, name, sent] = ["part", "name", "version"].map(|name| request.segment(name));
    let version = sent.parse::<u32>().ok().map(|number| number.to_string());
    let Some(version) = version.filter(|version| version != sent) else {
        return Ok(());
    };
    let path = [request.mount.path.as_str(), "export", part, name, &version].join("/");
    let action = UseSecrets {
        operation: Operation::Read,
        path: Path::parse_logical(&path).map_err(|error| RequestError::argument("path", error))?,
        root_protected: false,
    };
    let caller = request.caller.ok_or(TokenError::InvalidToken)?;
    authorize(request.context, caller, action)?;
    Ok(())
}

pub(super) fn export(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    authorize_canonical_version(request)?;
    let part = match request.segment("part") {
        "encryption-key" => ExportType::Encryption,
        "signing-key" => ExportType::Signing,
        "hmac-key" => ExportType::Hmac,
        "public-key" => ExportType::Public,
        _ => {
            let problem =
                "the export type must be encryption-key, signing-key, hmac-key or public-key";
            return Err(RequestError::argument("path", problem));
        }
    };

    let mut loaded = LoadedKey::find(request)?.ok_or(NOT_FOUND)?;
    let key = loaded.key.clone();
    let key_type = loaded.key.checked_type()?;
    if !key.exportable && part != ExportType::Public {
        return Err(RequestError::invalid(
            "private key material is not exportable",
        ));
    }

    let is_supported = match part {
        ExportType::Encryption => key_type.encrypts(),
        ExportType::Signing => key_type.signs(),
        ExportType::Hmac => true,
        // A derived key's own public key verifies no signature.
        ExportType::Public => key_type.signs() && !key.derived,
    };
    if !is_supported {
        let message = format!(
            "key type {} does not support this export type",
            key_type.name()
        );
        return Err(RequestError::invalid(message));
    }

    let oldest = key.oldest_readable();
    let versions = match request.segment("version") {
        "" => oldest..=key.latest,
        "latest" => key.latest..=key.latest,
        version => match version.parse() {
            Ok(version) if (oldest..=key.latest).contains(&version) => version..=version,
            _ => {
                return Err(RequestError::argument(
                    "version",
                    "does not exist or is below min_decryption_version",
                ));
            }
        },
    };
    if versions.clone().count() > KEY_VERSIONS_EXPORTED_MAX {
        let problem = format!(
            "at most {KEY_VERSIONS_EXPORTED_MAX} versions can be exported at once; specify \
             a version"
        );
        return Err(RequestError::argument("version", problem));
    }

    let mut materials = Vec::new();
    for number in versions.clone() {
        materials.push(loaded.version(request, number)?.material.clone());
    }
    let input = Versions {
        key_type: key_type.into(),
        part: part.into(),
        versions: materials,
    };
    let texts = request.compute(FORMAT_KEYS, Zeroizing::new(input.encode_to_vec()))?;
    let texts = serde_json::from_slice::<Vec<Value>>(texts).map_err(|_| key_not_found())?;

    let keys = versions
        .map(|number| number.to_string())
        .zip(texts)
        .collect::<Map<_, _>>();
    let data = json!({ "name": loaded.name, "type": key_type.name(), "keys": keys });
    Ok(Reply::json(data.to_string()))
}

fn format_key(key_type: KeyType, part: ExportType, material: &Material) -> Option<String> {
    let private = material.private.expose();
    Some(match (part, key_type.curve(), key_type.rsa()) {
        (ExportType::Hmac, ..) => STANDARD.encode(material.hmac.expose()),
        (ExportType::Public, None, None) => STANDARD.encode(&material.public),
        (ExportType::Public, Some(_), _) => pem::encode("PUBLIC KEY", &material.public),
        (ExportType::Public, ..) => pem::encode_file("PUBLIC KEY", &material.public),
        (_, Some(curve), _) => {
            let pair = EcdsaKeyPair::from_pkcs8(curve.sign_asn1, private).ok()?;
            let der: EcPrivateKeyRfc5915Der<'_> = pair.private_key().as_der().ok()?;
            pem::encode("EC PRIVATE KEY", der.as_ref())
        }
        (_, _, Some(_)) => pem::encode_file("RSA PRIVATE KEY", asn1::inner_private_key(private)?),
        _ => STANDARD.encode(private),
    })
}
