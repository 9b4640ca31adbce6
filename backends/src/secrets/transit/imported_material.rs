//! Validates an unwrapped key, and converts it to its stored form. An error never quotes the key.

use aws_lc_rs::{
    encoding::{AsBigEndian, AsDer, EcPrivateKeyBin, Pkcs8V1Der},
    error::KeyRejected,
    rand::SystemRandom,
    rsa::{self, KeySize},
    signature::{EcdsaKeyPair, Ed25519KeyPair, KeyPair, RSA_PKCS1_SHA256},
};

use super::{
    key_type::{Curve, KeyType},
    material::{Material, SecretBytes, ed25519_private_key},
};
use crate::{limits::HMAC_KEY_BYTES, x509::asn1};

/// FIPS 186-5 requires a public exponent above 2^16, which has at least this many bytes.
const EXPONENT_BYTES_MIN: usize = 3;
/// FIPS 186-5 requires the primes to differ within about this many leading bytes.
const PRIME_PREFIX_BYTES: usize = 12;

const MALFORMED: &str = "it is not a consistent, unencrypted private key in PKCS #8 DER; convert \
     it with `openssl pkcs8 -topk8 -nocrypt -outform DER`";
const OTHER_SIZE: &str = "its modulus has another size";

/// Returns the material of a key: raw bytes for a symmetric type, and otherwise PKCS #8 in DER. The
/// error is the reason that the key is invalid for the type.
pub(super) fn parse(key_type: KeyType, key: SecretBytes) -> Result<Material, String> {
    let length = key.expose().len();
    let private = match (key_type.aead(), key_type.curve(), key_type.rsa()) {
        (Some(aead), ..) if length != aead.key_len() => {
            return Err(format!("it must have {} raw bytes", aead.key_len()));
        }
        (Some(_), ..) => key,
        (_, Some(curve), _) => parse_ecdsa(curve, key.expose())?,
        (.., Some(size)) => parse_rsa(size, key.expose())?,
        _ if key_type == KeyType::Ed25519 => {
            let pair = Ed25519KeyPair::from_pkcs8(key.expose()).map_err(describe)?;
            ed25519_private_key(&pair).ok_or(MALFORMED)?
        }
        _ if HMAC_KEY_BYTES.contains(&(length as u64)) => key,
        _ => {
            let (min, max) = HMAC_KEY_BYTES.into_inner();
            return Err(format!("it must have {min} to {max} raw bytes"));
        }
    };

    Ok(Material::with_new_hmac_key(key_type, private).ok_or(MALFORMED)?)
}

fn describe(rejection: KeyRejected) -> &'static str {
    match rejection.description_() {
        "WrongAlgorithm" => "it is for another algorithm or curve",
        "TooSmall" | "TooLarge" => OTHER_SIZE,
        _ => MALFORMED,
    }
}

fn parse_ecdsa(curve: &Curve, pkcs8: &[u8]) -> Result<SecretBytes, &'static str> {
    let pair = EcdsaKeyPair::from_pkcs8(curve.sign_asn1, pkcs8).map_err(describe)?;
    let scalar: EcPrivateKeyBin<'_> = pair.private_key().as_be_bytes().map_err(|_| MALFORMED)?;
    if asn1::without_leading_zeros(scalar.as_ref()).len() <= curve.bytes / 2 {
        return Err("it is weak, because its private scalar is too small");
    }

    // The library would keep the file's encoding, such as a compressed point.
    let point = pair.public_key().as_ref();
    let pair =
        EcdsaKeyPair::from_private_key_and_public_key(curve.sign_asn1, scalar.as_ref(), point);
    let pkcs8 = pair.map_err(describe)?.to_pkcs8v1();

    Ok(SecretBytes::new(
        pkcs8.map_err(|_| MALFORMED)?.as_ref().to_vec(),
    ))
}

fn parse_rsa(size: KeySize, pkcs8: &[u8]) -> Result<SecretBytes, &'static str> {
    let pair = rsa::KeyPair::from_pkcs8(pkcs8).map_err(describe)?;
    if pair.public_modulus_len() != size.len() {
        return Err(OTHER_SIZE);
    }

    let pkcs8: Pkcs8V1Der<'_> = pair.as_der().map_err(|_| MALFORMED)?;
    let numbers = asn1::inner_private_key(pkcs8.as_ref()).and_then(asn1::parse_integers);
    let Some(&[_, _, e, _, p, q, ..]) = numbers.as_deref() else {
        return Err(MALFORMED);
    };
    if e.len() < EXPONENT_BYTES_MIN {
        return Err("it is weak, because its public exponent is below 65537");
    }
    if p.len().min(q.len()) < size.len() / 2 - PRIME_PREFIX_BYTES {
        return Err("it is weak, because one of its primes is too small");
    }
    if p.get(..PRIME_PREFIX_BYTES) == q.get(..PRIME_PREFIX_BYTES) {
        return Err("it is weak, because its primes are too close together");
    }

    // Parsing does not test the factors for primality, but the library verifies each signature.
    let mut signature = vec![0; size.len()];
    pair.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), &[], &mut signature)
        .map_err(|_| "its factors are not prime")?;

    Ok(SecretBytes::new(pkcs8.as_ref().to_vec()))
}
