//! Converts keys between OpenSSH's formats and PKCS #8, in which they are stored and used.

use aws_lc_rs::signature::{self as lc, EcdsaKeyPair, Ed25519KeyPair};
use base64::{Engine, engine::general_purpose::STANDARD};
use num_bigint::BigUint;
use prost::Message;
use ssh_key::{
    EcdsaCurve, LineEnding, Mpint, PrivateKey, PublicKey,
    private::{Ed25519Keypair, Ed25519PrivateKey, KeypairData, RsaKeypair},
    public::{EcdsaPublicKey, Ed25519PublicKey, KeyData, RsaPublicKey},
};
use tenure_core::{request_error::RequestError, token::ErrorKind};
use zeroize::Zeroizing;

use crate::{
    external_call::Computation,
    fields::{Field, FieldKind},
    request::Request,
    x509::private_key::KeyPair,
    x509::{
        asn1::{self, Element, OCTET_STRING},
        pem,
        public_key::KeyKind,
    },
};

/// A key or certificate that the engine built itself cannot be encoded.
pub(super) const NOT_ENCODED: RequestError = RequestError::new(
    ErrorKind::Storage,
    "STORAGE",
    "failed to encode an SSH key or certificate",
);

pub(super) const KEY_TYPE: Field = Field::new(
    "key_type",
    FieldKind::Text,
    "Type of key to generate: `rsa`, `ec`, `ed25519`, or an OpenSSH name such as `ssh-ed25519`.",
);
pub(super) const KEY_BITS: Field = Field::new(
    "key_bits",
    FieldKind::Number,
    "Size of the key to generate. RSA: 2048, 3072, 4096 (default) or 8192. `ec`: 256 (default), \
     384 or 521.",
);

/// Returns the encoded [`KeyPair`], or nothing if the key is invalid.
const PARSE: Computation = Computation {
    name: "ssh: parse a key",
    run: |der| {
        let key = match PrivateKey::from_bytes(der) {
            Ok(key) => from_openssh(key.key_data()),
            Err(_) => KeyPair::parse(der),
        };
        Some(key.map_or_else(Vec::new, |key| key.encode_to_vec()).into())
    },
};

/// Returns the kind of key that the fields `key_type` and `key_bits` select.
pub(super) fn requested_kind(
    request: &Request<'_>,
    key_type: &Field,
) -> Result<KeyKind, RequestError> {
    let name: String = request.value_or_default(key_type)?;
    let bits = request.number(&KEY_BITS)?.unwrap_or(0);
    let invalid = |problem| Err(RequestError::argument(KEY_BITS.name, problem));

    match (name.as_str(), bits) {
        ("rsa" | "ssh-rsa", 2048) => Ok(KeyKind::Rsa(2048)),
        ("rsa" | "ssh-rsa", 3072) => Ok(KeyKind::Rsa(3072)),
        ("rsa" | "ssh-rsa", 0 | 4096) => Ok(KeyKind::Rsa(4096)),
        ("rsa" | "ssh-rsa", 8192) => Ok(KeyKind::Rsa(8192)),
        ("rsa" | "ssh-rsa", _) => invalid("must be 2048, 3072, 4096 or 8192 for an RSA key"),
        ("ec", 0 | 256) | ("ecdsa-sha2-nistp256", _) => Ok(KeyKind::P256),
        ("ec", 384) | ("ecdsa-sha2-nistp384", _) => Ok(KeyKind::P384),
        ("ec", 521) | ("ecdsa-sha2-nistp521", _) => Ok(KeyKind::P521),
        ("ec", _) => invalid("must be 256, 384 or 521 for an EC key"),
        ("ed25519" | "ssh-ed25519", _) => Ok(KeyKind::Ed25519),
        _ => Err(RequestError::argument(
            key_type.name,
            "must be rsa, ec, ed25519, ssh-rsa, ssh-ed25519, or ecdsa-sha2-nistp256, 384 or 521",
        )),
    }
}

/// Parses a line of a `.pub` file, or only its base64 part.
pub(crate) fn parse_public(field: &Field, text: &str) -> Result<KeyData, RequestError> {
    let invalid = |problem| Err(RequestError::argument(field.name, problem));
    let encoded = text.split_whitespace().take(2).last();
    let bytes = encoded.and_then(|encoded| STANDARD.decode(encoded).ok());
    let key = bytes.and_then(|bytes| PublicKey::from_bytes(&bytes).ok());
    match key.map(KeyData::from) {
        Some(KeyData::Certificate(_)) => invalid("is a certificate; send the plain public key"),
        Some(KeyData::Other(_)) => invalid("has an unsupported key type"),
        Some(key) => Ok(key),
        None => invalid("is not a valid OpenSSH public key; send the contents of a .pub file"),
    }
}

/// Returns a public key as a line of a `.pub` file.
pub(crate) fn format_public(key: KeyData) -> Result<String, RequestError> {
    let line = PublicKey::from(key).to_openssh();
    Ok(line.map_err(|_| NOT_ENCODED)? + "\n")
}

/// Returns the public key of a pair.
pub(super) fn public_data(pair: &KeyPair) -> Result<KeyData, RequestError> {
    let key = pair.public_key()?;
    let rsa = || {
        let [n, e] = asn1::parse_integers(key.bytes)?[..] else {
            return None;
        };
        RsaPublicKey::new(Mpint::from_bytes(e).ok()?, Mpint::from_bytes(n).ok()?).ok()
    };
    let data = match key.kind {
        KeyKind::Rsa(_) => rsa().map(KeyData::from),
        KeyKind::Ed25519 => Ed25519PublicKey::try_from(key.bytes)
            .ok()
            .map(KeyData::from),
        _ => EcdsaPublicKey::from_sec1_bytes(key.bytes)
            .ok()
            .map(KeyData::from),
    };
    data.ok_or(NOT_ENCODED)
}

/// Returns a private key as Vault does: in OpenSSH's format for Ed25519, and otherwise in
/// traditional PEM.
pub(super) fn format_private(pair: &KeyPair) -> Option<Zeroizing<String>> {
    let KeyData::Ed25519(public) = public_data(pair).ok()? else {
        let (label, der) = pair.traditional()?;
        return Some(pem::encode_file(label, &der).into());
    };
    let seed = Element::parse(asn1::inner_private_key(pair.private.expose())?)?;
    let private = Ed25519PrivateKey::try_from(seed.content_of(OCTET_STRING)?).ok()?;
    let key = PrivateKey::new(Ed25519Keypair { public, private }.into(), "").ok()?;
    key.to_openssh(LineEnding::LF).ok()
}

/// Parses and validates a private key in OpenSSH's format, PKCS #1, SEC 1 or PKCS #8.
pub(super) fn import(
    request: &Request<'_>,
    field: &Field,
    text: &str,
) -> Result<KeyPair, RequestError> {
    let invalid = |problem| Err(RequestError::argument(field.name, problem));
    let blocks = pem::read(field, text, |label| label.ends_with("PRIVATE KEY"))?;
    let [block] = &blocks[..] else {
        return invalid("must contain one private key; send the file's contents, not its name");
    };
    if block.is_encrypted
        || block.label == "ENCRYPTED PRIVATE KEY"
        || PrivateKey::from_bytes(&block.der).is_ok_and(|key| key.is_encrypted())
    {
        return invalid("has a passphrase; remove it with ssh-keygen -p");
    }
    match request.compute(PARSE, block.der.clone())? {
        [] => invalid("is not a valid RSA (2048 to 8192 bits), P-256, P-384, P-521 or Ed25519 key"),
        key => KeyPair::decode(key).map_err(|_| NOT_ENCODED),
    }
}

fn from_openssh(key: &KeypairData) -> Option<KeyPair> {
    let pkcs8 = match key {
        KeypairData::Rsa(key) => return KeyPair::parse(&to_pkcs1(key)?),
        KeypairData::Ed25519(key) => {
            Ed25519KeyPair::from_seed_and_public_key(key.private.as_ref(), &key.public.0)
                .ok()?
                .to_pkcs8v1()
        }
        KeypairData::Ecdsa(key) => {
            let curve = match key.curve() {
                EcdsaCurve::NistP256 => &lc::ECDSA_P256_SHA256_ASN1_SIGNING,
                EcdsaCurve::NistP384 => &lc::ECDSA_P384_SHA384_ASN1_SIGNING,
                EcdsaCurve::NistP521 => &lc::ECDSA_P521_SHA512_ASN1_SIGNING,
            };
            let private = key.private_key_bytes();
            let public = key.public_key_bytes();
            EcdsaKeyPair::from_private_key_and_public_key(curve, private, public)
                .ok()?
                .to_pkcs8v1()
        }
        _ => return None,
    };

    KeyPair::parse(pkcs8.ok()?.as_ref())
}

/// Encodes an RSA key in PKCS #1, which also has two exponents that OpenSSH omits.
fn to_pkcs1(key: &RsaKeypair) -> Option<Zeroizing<Vec<u8>>> {
    let public = key.public();
    let private = key.private();
    let exponent = |prime: &Mpint| {
        let [d, prime] = [private.d(), prime].map(|one| BigUint::from_bytes_be(one.as_bytes()));
        (prime.bits() > 1).then(|| Zeroizing::new((d % (prime - 1_u8)).to_bytes_be()))
    };
    let dp = exponent(private.p())?;
    let dq = exponent(private.q())?;

    let numbers: [&[u8]; 9] = [
        &[0],
        public.n().as_bytes(),
        public.e().as_bytes(),
        private.d().as_bytes(),
        private.p().as_bytes(),
        private.q().as_bytes(),
        &dp,
        &dq,
        private.iqmp().as_bytes(),
    ];
    let numbers = numbers.map(|number| Zeroizing::new(asn1::integer(number)));
    Some(asn1::element(asn1::SEQUENCE, &numbers).into())
}
