//! The JSON backup format of Vault and OpenBao, which lets keys move between servers. Large numbers
//! are written in decimal.

use aws_lc_rs::{
    encoding::{AsBigEndian, AsDer, EcPrivateKeyBin, Pkcs8V1Der},
    rsa::{self, KeyPairComponents, PublicKeyComponents},
    signature::{EcdsaKeyPair, KeyPair},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use prost::Message;
use serde_json::Value;
use tenure_core::types::UnixMillis;
use zeroize::Zeroizing;

use super::{
    key::{Key, Version},
    key_type::{Curve, KeyType},
    material::{Material, SecretBytes},
};
use crate::{
    json::{self, DATA_BOUNDS, Object, Reader, base64, inner_object, items},
    limits::{HMAC_KEY_BYTES, TRANSIT_VERSION_COUNT_MAX, TRANSIT_VERSION_NUMBER_MAX},
    x509::{asn1, decimal, pem},
};

/// A lower bound on the size of one version in a backup.
pub(super) const VERSION_BYTES_MIN: usize = 200;
/// The `kdf` value for HKDF-SHA256.
const HKDF_SHA256: &str = "1";
/// The `convergent_version` value for the supported nonce derivation.
const CONVERGENT_VERSION: &str = "3";
/// A field that only Tenure reads: a version's private key in PEM, instead of its numbers. It lets
/// `tenure migrate` restore a key that the source exports but does not back up.
const PEM_KEY: &str = "pem_key";
const ALLOW_ROTATION: &str = "AllowImportedKeyRotation";
/// Maximum size of an RSA key component.
const RSA_BYTES_MAX: usize = 512;

/// A key and its remaining versions, oldest first.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
pub(super) struct KeyBackup {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, required, tag = "2")]
    pub key: Key,
    #[prost(message, repeated, tag = "3")]
    pub versions: Vec<Version>,
}

/// Converts an encoded [`KeyBackup`] to the JSON backup format.
pub(crate) fn write(encoded: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let KeyBackup {
        name,
        key,
        versions,
    } = KeyBackup::decode(encoded).ok()?;
    let key_type = KeyType::try_from(key.key_type).ok()?;

    let mut entries = Zeroizing::new(String::new());
    for (number, version) in (key.oldest()..).zip(&versions) {
        if !entries.is_empty() {
            entries.push(',');
        }
        entries.push_str(&format!("\"{number}\":"));
        entries.push_str(&format_version(key_type, key.convergent, version)?);
    }

    let kdf = u8::from(key.derived);
    let convergent_version = if key.convergent { -1 } else { 0 };
    let nanoseconds = key.auto_rotate_s.saturating_mul(1_000_000_000);
    let out = format!(
        "{{\"policy\":{{\"name\":{name},\"key_size\":{key_size},\"keys\":{{{entries}}},\"derived\":{derived},\
         \"kdf\":{kdf},\"convergent_encryption\":{convergent},\"exportable\":{exportable},\
         \"min_decryption_version\":{min_decryption},\"min_encryption_version\":{min_encryption},\
         \"latest_version\":{latest},\"archive_version\":{archived},\"archive_min_version\":{min_available},\
         \"min_available_version\":{min_available},\"deletion_allowed\":{deletion_allowed},\
         \"convergent_version\":{convergent_version},\"type\":{key_type},\"backup_info\":null,\
         \"restore_info\":null,\"allow_plaintext_backup\":{allow_plaintext_backup},\"version_template\":\"\",\
         \"storage_prefix\":\"\",\"auto_rotate_period\":{nanoseconds},\"Imported\":{imported},\
         \"AllowImportedKeyRotation\":{allow_rotation}}},\"archived_keys\":null}}",
        name = Value::from(name),
        key_size = key.key_bytes,
        entries = *entries,
        derived = key.derived,
        convergent = key.convergent,
        exportable = key.exportable,
        min_decryption = key.min_decryption,
        min_encryption = key.min_encryption,
        latest = key.latest,
        // The backup has no archive. A restore archives all versions after this one.
        archived = key.min_available.saturating_sub(1),
        min_available = key.min_available,
        deletion_allowed = key.deletion_allowed,
        key_type = key.key_type,
        allow_plaintext_backup = key.allow_plaintext_backup,
        imported = key.imported,
        allow_rotation = !key.rotation_disallowed,
    );

    Some(Zeroizing::new(out.into_bytes()))
}

fn format_version(
    key_type: KeyType,
    convergent: bool,
    version: &Version,
) -> Option<Zeroizing<String>> {
    let Version {
        created_ms,
        material,
    } = version;
    let created = UnixMillis::new(*created_ms);
    let private = material.private.expose();

    let key_fields = match (key_type.curve(), key_type.rsa()) {
        (Some(curve), _) => {
            let pair = EcdsaKeyPair::from_pkcs8(curve.sign_asn1, private).ok()?;
            let number: EcPrivateKeyBin<'_> = pair.private_key().as_be_bytes().ok()?;
            let point = pair.public_key().as_ref().get(1..)?;
            let (x, y) = point.split_at_checked(curve.bytes)?;
            let [d, x, y] = [number.as_ref(), x, y].map(decimal::format);
            let public = Value::from(pem::encode_file("PUBLIC KEY", &material.public));
            format!(
                "\"ec_x\":{},\"ec_y\":{},\"ec_d\":{},\"public_key\":{public}",
                *x, *y, *d
            )
        }
        (_, Some(_)) => {
            let numbers: Vec<_> = asn1::parse_integers(asn1::inner_private_key(private)?)?
                .into_iter()
                .map(decimal::format)
                .collect();
            let [_, n, e, d, p, q, dp, dq, qinv] = numbers.as_slice() else {
                return None;
            };
            format!(
                "\"rsa_key\":{{\"N\":{},\"E\":{},\"D\":{},\"Primes\":[{},{}],\"Precomputed\":{{\"Dp\":{},\
                 \"Dq\":{},\"Qinv\":{},\"CRTValues\":[]}}}},\"public_key\":\"\"",
                **n, **e, **d, **p, **q, **dp, **dq, **qinv
            )
        }
        _ => {
            let private = STANDARD.encode(private);
            let public = STANDARD.encode(&material.public);
            format!("\"key\":\"{private}\",\"public_key\":\"{public}\"")
        }
    };

    let key_fields = Zeroizing::new(key_fields);
    Some(Zeroizing::new(format!(
        "{{{key_fields},\"hmac_key\":\"{hmac}\",\"time\":\"{time}\",\"creation_time\":{seconds},\
         \"convergent_version\":{convergent_version}}}",
        key_fields = *key_fields,
        hmac = STANDARD.encode(material.hmac.expose()),
        time = json::time(created),
        seconds = created.as_seconds(),
        convergent_version = if convergent { CONVERGENT_VERSION } else { "0" },
    )))
}

/// Converts a JSON backup to an encoded [`KeyBackup`]. The output is empty if the backup is
/// invalid.
pub(crate) fn read(text: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let backup = parse_backup(text).map(|backup| backup.encode_to_vec());
    Some(Zeroizing::new(backup.unwrap_or_default()))
}

fn parse_backup(text: &[u8]) -> Option<KeyBackup> {
    let text = std::str::from_utf8(text).ok()?;
    // Skip values instead of parsing them, because the numbers are too large.
    let top_level = json::object(text, DATA_BOUNDS, Reader::skip).ok()??;
    let policy = inner_object(top_level.get("policy")?)?;
    let archived = top_level
        .get("archived_keys")
        .and_then(|keys| inner_object(keys));
    let archived = archived
        .and_then(|archived| items(archived.get("keys")?))
        .unwrap_or_default();

    let number = |name| policy.get(name).and_then(|text| text.parse::<u32>().ok());
    let boolean = |name| policy.get(name) == Some(&"true");
    let key_type = KeyType::try_from(i32::try_from(number("type")?).ok()?).ok()?;
    // Vault numbers its hmac type as OpenBao does xchacha20-poly1305. Only hmac keys have a size.
    let key_type = match key_type {
        KeyType::XChaCha20Poly1305 if number("key_size").unwrap_or(0) > 0 => KeyType::Hmac,
        key_type => key_type,
    };

    let nanoseconds = policy
        .get("auto_rotate_period")
        .and_then(|text| text.parse::<u64>().ok());
    let mut key = Key {
        key_type: key_type.into(),
        derived: boolean("derived"),
        convergent: boolean("convergent_encryption"),
        exportable: boolean("exportable"),
        allow_plaintext_backup: boolean("allow_plaintext_backup"),
        deletion_allowed: boolean("deletion_allowed"),
        latest: number("latest_version")?,
        min_available: number("min_available_version").unwrap_or(0),
        min_decryption: number("min_decryption_version")?,
        min_encryption: number("min_encryption_version").unwrap_or(0),
        auto_rotate_s: nanoseconds.unwrap_or(0) / 1_000_000_000,
        rotated_ms: 0,
        key_bytes: 0,
        imported: boolean("Imported"),
        // Every server writes the field. Only `tenure migrate` before 0.9.0 omits it.
        rotation_disallowed: boolean("Imported")
            && policy.contains_key(ALLOW_ROTATION)
            && !boolean(ALLOW_ROTATION),
    };

    let is_supported = (1..=key.latest).contains(&key.oldest())
        && (key.oldest()..=key.latest).contains(&key.min_decryption)
        && key.min_encryption <= key.latest
        && key.latest - key.oldest() < TRANSIT_VERSION_COUNT_MAX
        && key.latest <= TRANSIT_VERSION_NUMBER_MAX
        && (!key.derived || key_type.derives() && policy.get("kdf") == Some(&HKDF_SHA256))
        && (!key.convergent || key.derived && key_type.aead().is_some());
    let is_default_template =
        |template: &&str| ["\"\"", "\"vault:v{{version}}:\""].contains(template);
    if !is_supported
        || !policy
            .get("version_template")
            .is_none_or(is_default_template)
    {
        return None;
    }

    let current = inner_object(policy.get("keys")?)?;
    let mut versions = Vec::new();
    for number in key.oldest()..=key.latest {
        // Versions below `min_decryption_version` are only in the archive.
        let index = usize::try_from(number - key.min_available).ok()?;
        let entry = current
            .get(&number.to_string())
            .or_else(|| archived.get(index));
        versions.push(parse_version(
            key_type,
            key.convergent,
            &inner_object(entry?)?,
        )?);
    }

    let last = versions.last()?;
    key.rotated_ms = last.created_ms;
    if key_type == KeyType::Hmac {
        key.key_bytes = u32::try_from(last.material.private.expose().len()).ok()?;
    }

    let name = json::string(policy.get("name")?)?.into_owned();
    Some(KeyBackup {
        name,
        key,
        versions,
    })
}

fn parse_version(key_type: KeyType, convergent: bool, entry: &Object<'_>) -> Option<Version> {
    let text = |name| entry.get(name).and_then(|text| json::string(text));
    let bytes = |name| {
        text(name)
            .and_then(|text| base64(&text))
            .map(SecretBytes::new)
    };

    if convergent && entry.get("convergent_version") != Some(&CONVERGENT_VERSION) {
        return None;
    }

    let private = match (key_type.curve(), key_type.rsa()) {
        (None, None) => bytes("key")?,
        _ if entry.contains_key(PEM_KEY) => parse_pem_key(key_type, &text(PEM_KEY)?)?,
        (Some(curve), _) => parse_ecdsa_key(curve, entry)?,
        (_, Some(_)) => parse_rsa_key(&inner_object(entry.get("rsa_key")?)?)?,
    };
    let length = u64::try_from(private.expose().len()).ok()?;
    if key_type == KeyType::Hmac && !HMAC_KEY_BYTES.contains(&length) {
        return None;
    }

    let hmac = match key_type {
        KeyType::Hmac => private.clone(),
        // The oldest keys have no HMAC key.
        _ if matches!(entry.get("hmac_key"), None | Some(&"null")) => SecretBytes::default(),
        _ => bytes("hmac_key")?,
    };
    let created_ms = match text("time") {
        Some(time) => UnixMillis::from_rfc3339(&time)?.get(),
        None => u64::from(entry.get("creation_time")?.parse::<u32>().ok()?) * 1_000,
    };

    Some(Version {
        created_ms,
        material: Material::from_private(key_type, private, hmac)?,
    })
}

/// Converts an ECDSA or RSA key from the format of the `export` endpoint.
fn parse_pem_key(key_type: KeyType, text: &str) -> Option<SecretBytes> {
    let der = pem::decode(text).ok()?.into_iter().next()?.der;
    let pkcs8 = match key_type.curve() {
        Some(curve) => {
            let pair = EcdsaKeyPair::from_private_key_der(curve.sign_asn1, &der).ok()?;
            pair.to_pkcs8v1().ok()?.as_ref().to_vec()
        }
        None => {
            let pkcs8: Pkcs8V1Der<'_> = rsa::KeyPair::from_der(&der).ok()?.as_der().ok()?;
            pkcs8.as_ref().to_vec()
        }
    };
    Some(SecretBytes::new(pkcs8))
}

fn parse_ecdsa_key(curve: &Curve, entry: &Object<'_>) -> Option<SecretBytes> {
    let number = |name| decimal::parse(entry.get(name)?, curve.bytes);
    let d = number("ec_d")?;
    let x = number("ec_x")?;
    let y = number("ec_y")?;
    let point = [&[4], x.as_slice(), y.as_slice()].concat();
    let pair = EcdsaKeyPair::from_private_key_and_public_key(curve.sign_asn1, &d, &point);
    Some(SecretBytes::new(
        pair.ok()?.to_pkcs8v1().ok()?.as_ref().to_vec(),
    ))
}

fn parse_rsa_key(key: &Object<'_>) -> Option<SecretBytes> {
    let primes = items(key.get("Primes")?)?;
    let [p, q] = primes.as_slice() else {
        return None;
    };
    let precomputed = inner_object(key.get("Precomputed")?)?;

    let number = |digits: Option<&&str>| {
        let bytes = decimal::parse(digits?, RSA_BYTES_MAX)?;
        let first = bytes.iter().position(|byte| *byte > 0)?;
        Some(Zeroizing::new(bytes.get(first..)?.to_vec()))
    };
    let components = KeyPairComponents {
        public_key: PublicKeyComponents {
            n: number(key.get("N"))?,
            e: number(key.get("E"))?,
        },
        d: number(key.get("D"))?,
        p: number(Some(p))?,
        q: number(Some(q))?,
        dP: number(precomputed.get("Dp"))?,
        dQ: number(precomputed.get("Dq"))?,
        qInv: number(precomputed.get("Qinv"))?,
    };

    let pair = rsa::KeyPair::from_components(&components).ok()?;
    let der: Pkcs8V1Der<'_> = pair.as_der().ok()?;
    Some(SecretBytes::new(der.as_ref().to_vec()))
}
