//! Tests with public keys exported from GnuPG (`keys/`), and with generated key pairs whose private
//! key decrypts the result.

use pgp::{
    composed::{
        ArmorOptions, Deserializable, EncryptionCaps, KeyType, Message, SecretKeyParamsBuilder,
        SignedPublicKey, SignedSecretKey, SubkeyParamsBuilder,
    },
    crypto::ecc_curve::ECCCurve,
    ser::Serialize,
    types::KeyDetails,
};
use rand::{rand_core::UnwrapErr, rngs::SysRng};

use super::*;

const SIGN_ONLY: &[u8] = include_bytes!("../../keys/signs.asc");
const EXPIRING: &[u8] = include_bytes!("../../keys/ends.asc");
const REVOKED: &[u8] = include_bytes!("../../keys/revoked.asc");
const SUBKEY_REVOKED: &[u8] = include_bytes!("../../keys/oldsub.asc");
const RSA: &[u8] = include_bytes!("../../keys/rsa.asc");
/// The creation time of the fixtures, 2026-11-22, in Unix seconds.
const CREATED_AT: u64 = 1_795_340_000;
const YEAR: u64 = 365 * 86_400;

fn parse(key: &[u8]) -> Result<PgpKey, PgpError> {
    PgpKey::parse(key, CREATED_AT + 86_400)
}

/// Generates a signing primary key with an encryption subkey.
fn generate_pair(key_type: KeyType) -> SignedSecretKey {
    let mut subkey = SubkeyParamsBuilder::default();
    subkey.key_type(key_type).can_encrypt(EncryptionCaps::All);
    let mut params = SecretKeyParamsBuilder::default();
    params
        .key_type(KeyType::Ed25519Legacy)
        .can_certify(true)
        .can_encrypt(EncryptionCaps::None)
        .primary_user_id("holder <holder@example.com>".into())
        .subkeys(vec![subkey.build().unwrap()]);
    params
        .build()
        .unwrap()
        .generate(&mut UnwrapErr(SysRng))
        .unwrap()
}

fn decrypt(pair: &SignedSecretKey, message: &[u8]) -> Vec<u8> {
    let message = Message::from_bytes(message).unwrap();
    let mut decrypted = message.decrypt(&"".into(), pair).unwrap();
    decrypted.as_data_vec().unwrap()
}

#[test]
fn private_key_decrypts_message() {
    let types = [
        KeyType::ECDH(ECCCurve::Curve25519Legacy),
        KeyType::ECDH(ECCCurve::P256),
        KeyType::Rsa(2048),
    ];
    for key_type in types {
        let pair = generate_pair(key_type);
        let public = pair.to_public_key();
        let mut binary = Vec::new();
        public.to_writer(&mut binary).unwrap();
        let armored = public.to_armored_bytes(ArmorOptions::default()).unwrap();
        for encoded in [binary, armored] {
            // The key was just generated.
            let key = PgpKey::parse(&encoded, 0).unwrap();
            assert_eq!(key.fingerprint(), format!("{:x}", pair.fingerprint()));
            let message = key.encrypt(b"hvs.canary").unwrap();
            assert!(!message.windows(10).any(|part| part == b"hvs.canary"));
            assert_eq!(decrypt(&pair, &message), b"hvs.canary");
            assert_ne!(message, key.encrypt(b"hvs.canary").unwrap());
        }
    }
}

/// Catches accepting a subkey that another key has bound, and overlooking a revocation.
#[test]
fn signing_only_revoked_and_expired_keys_are_rejected() {
    let parse_error = |key: &[u8]| parse(key).err();
    assert_eq!(parse_error(SIGN_ONLY), Some(PgpError::NoEncryption));
    assert_eq!(parse_error(REVOKED), Some(PgpError::NotValid));
    assert_eq!(parse_error(SUBKEY_REVOKED), Some(PgpError::NoEncryption));
    assert!(parse(RSA).is_ok());
    let rsa = parse(RSA).unwrap();
    assert_eq!(
        rsa.fingerprint(),
        "15eacfddeecfd0408a0aef1c829e167f3c94f175"
    );
    assert!(parse(EXPIRING).is_ok());
    let later = PgpKey::parse(EXPIRING, CREATED_AT + 2 * YEAR + 7 * 86_400);
    assert_eq!(later.err(), Some(PgpError::NotValid));
    // A subkey that is bound by another primary key must be ignored.
    let [mut key, other] =
        [RSA, EXPIRING].map(|key| SignedPublicKey::from_reader_single(key).unwrap().0);
    key.public_subkeys = other.public_subkeys;
    let mut grafted = Vec::new();
    key.to_writer(&mut grafted).unwrap();
    assert_eq!(parse_error(&grafted), Some(PgpError::NoEncryption));
}

#[test]
fn malformed_and_oversized_keys_are_rejected() {
    let secret = generate_pair(KeyType::ECDH(ECCCurve::Curve25519Legacy));
    let mut private = Vec::new();
    secret.to_writer(&mut private).unwrap();
    for garbage in [b"".as_slice(), b"x", b"\x99", &[0xff; 300], &private] {
        assert_eq!(parse(garbage).err(), Some(PgpError::Malformed));
    }
    let long = vec![0x99; PGP_KEY_BYTES_MAX + 1];
    assert_eq!(parse(&long).err(), Some(PgpError::TooLong));
    let (mut key, _) = SignedPublicKey::from_reader_single(RSA).unwrap();
    let user = &mut key.details.users[0];
    user.signatures = vec![user.signatures[0].clone(); PGP_SIGNATURES_MAX];
    let mut many = Vec::new();
    key.to_writer(&mut many).unwrap();
    assert!(matches!(
        parse(&many).err(),
        Some(PgpError::TooManySignatures | PgpError::TooLong)
    ));
}

/// No truncation or bit flip may panic. A damaged key that still parses has the same fingerprint.
#[test]
fn damaged_keys_do_not_panic() {
    let (key, _) = SignedPublicKey::from_reader_single(EXPIRING).unwrap();
    let mut binary = Vec::new();
    key.to_writer(&mut binary).unwrap();
    let original = parse(&binary).unwrap();
    for end in 0..binary.len() {
        let _ = parse(&binary[..end]);
    }
    for at in 0..binary.len() * 8 {
        let mut damaged = binary.clone();
        damaged[at / 8] ^= 1 << (at % 8);
        if let Ok(key) = parse(&damaged) {
            assert_eq!(key.fingerprint(), original.fingerprint(), "bit {at}");
        }
    }
}
