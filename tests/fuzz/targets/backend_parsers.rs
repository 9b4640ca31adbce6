//! Targets for the parsers in `backends`. The keys that signed the seeds were discarded, so a
//! signature can be valid only over the bytes in a seed.

use serde_json::Value;
use tenure_backends::{fuzz, json};
use tenure_core::types::limits::{JSON_DEPTH_MAX, JSON_VALUES_MAX};

/// The targets by name.
pub const TARGETS: &[super::Target] = &[
    ("json", json_object),
    ("der", der),
    ("pem", pem),
    ("csr", csr),
    ("chain", chain),
    ("crl", crl),
    ("private_key", private_key),
    ("ocsp_request", ocsp_request),
    ("ocsp_response", ocsp_response),
    ("jwt", jwt),
    ("claim_template", claim_template),
];

const ROOT: &[u8] = include_bytes!("../corpus/der/root");
const LEAF: &[u8] = include_bytes!("../corpus/der/leaf");
const VALID_CHAINS: &[&[u8]] = &[
    include_bytes!("../corpus/chain/direct"),
    include_bytes!("../corpus/chain/constrained"),
];
const CSRS: &[&[u8]] = &[
    include_bytes!("../corpus/csr/ec"),
    include_bytes!("../corpus/csr/rsa"),
    include_bytes!("../corpus/csr/ed25519"),
];
const GOOD_RESPONSE: &[u8] = include_bytes!("../corpus/ocsp_response/good");
const JWK: &[u8] = include_bytes!("../corpus/jwt/key");
const JWT: &str = include_str!("../corpus/jwt/signed");

fn contains(whole: &[u8], part: &[u8]) -> bool {
    whole.windows(part.len()).any(|window| window == part)
}

/// Within its limits, the JSON reader accepts the same objects as `serde_json`, with the same values.
fn json_object(bytes: &[u8]) {
    // `serde_json` gives a special meaning to keys that start with its name.
    let text = std::str::from_utf8(bytes).ok();
    let Some(text) = text.filter(|text| !text.contains("$serde_json")) else {
        return;
    };
    let expected = serde_json::from_str(text).ok().filter(Value::is_object);
    let is_small =
        text.len() <= JSON_VALUES_MAX && text.matches(['[', '{']).count() <= JSON_DEPTH_MAX;
    match json::read_parameters(text) {
        Some(_) => assert_eq!(Some(json_value(text)), expected),
        None => assert!(expected.is_none() || !is_small),
    }
}

/// Builds a value from the reader's slices. Only numbers and keywords go through `serde_json`.
fn json_value(text: &str) -> Value {
    if let Some(fields) = json::inner_object(text) {
        let fields = fields.into_iter();
        return fields.map(|(name, raw)| (name, json_value(raw))).collect();
    }
    match (json::items(text), json::string(text)) {
        (Some(items), _) => items.into_iter().map(json_value).collect(),
        (_, Some(string)) => string.into(),
        _ => serde_json::from_str(text).unwrap_or_default(),
    }
}

/// A DER structure has only one encoding, so decoding and encoding it is the identity.
fn der(bytes: &[u8]) {
    if let Some(encoded) = fuzz::reencode_der(bytes) {
        assert_eq!(encoded, bytes);
    }
}

/// Any bytes survive PEM encoding, and so do the blocks of any PEM text.
fn pem(bytes: &[u8]) {
    let decoded = fuzz::decode_pem(&String::from_utf8_lossy(bytes));
    let mut blocks = decoded.unwrap_or_default();
    blocks.push(("DATA".to_owned(), bytes.to_vec()));
    let texts = blocks
        .iter()
        .map(|(label, der)| fuzz::encode_pem(label, der));
    assert_eq!(fuzz::decode_pem(&texts.collect::<String>()), Some(blocks));
}

/// The seeds verify, and no CSR verifies with trailing data. A CSR carries its own key, so a fuzzer
/// may find other valid ones.
fn csr(bytes: &[u8]) {
    if fuzz::verifies_csr(bytes) {
        assert!(!fuzz::verifies_csr(&[bytes, &[0]].concat()))
    } else {
        assert!(!CSRS.contains(&bytes))
    }
}

/// Under the seeds' root, exactly the leaves of the valid seeds are accepted. The input's last
/// certificate is also tried as the CA.
fn chain(bytes: &[u8]) {
    let _ = fuzz::verify_chain(bytes, None);
    match fuzz::verify_chain(bytes, Some(ROOT)) {
        Some(leaf) => assert!(VALID_CHAINS.iter().any(|seed| contains(seed, leaf))),
        None => assert!(!VALID_CHAINS.contains(&bytes)),
    }
}

/// A CRL lists the same serial numbers in DER and in PEM.
fn crl(bytes: &[u8]) {
    let serials = fuzz::revoked_serials(bytes);
    let in_pem = fuzz::revoked_serials(fuzz::encode_pem("X509 CRL", bytes).as_bytes());
    if in_pem.is_some() || !contains(bytes, b"-----BEGIN ") {
        assert_eq!(serials, in_pem);
    }
}

/// Both encodings in which an imported key is exported import as the same key.
fn private_key(bytes: &[u8]) {
    if let Some((public_key, encodings)) = fuzz::import_private_key(bytes) {
        for der in encodings {
            assert!(fuzz::import_private_key(&der).is_some_and(|(again, _)| again == public_key));
        }
    }
}

/// A request names at least one certificate, and the response can repeat each ID unchanged.
fn ocsp_request(bytes: &[u8]) {
    if let Some(ids) = fuzz::ocsp_request_ids(bytes) {
        assert!(!ids.is_empty() && ids.iter().all(|id| contains(bytes, id)));
    }
}

/// A certificate is good only according to the data that its issuer signed.
fn ocsp_response(bytes: &[u8]) {
    match fuzz::verify_ocsp_response(bytes, LEAF, ROOT) {
        Some(data) => assert!(contains(GOOD_RESPONSE, data)),
        None => assert!(bytes != GOOD_RESPONSE),
    }
}

/// An entity's data never changes which claims a token has.
fn claim_template(bytes: &[u8]) {
    let template = String::from_utf8_lossy(bytes);
    if let Some(claims) = fuzz::template_claims(&template, r#"\", "added": "{{time.now}}"#) {
        assert_eq!(fuzz::template_claims(&template, ""), Some(claims));
    }
}

/// A token verifies only with the header and claims that were signed. An input that is JSON is also
/// tried as a key.
fn jwt(bytes: &[u8]) {
    let key = |json| [serde_json::from_slice(json).unwrap_or_default()];
    let _ = fuzz::verify_jwt(JWT, &key(bytes));
    let token = String::from_utf8_lossy(bytes);
    let signed_part = |token: &str| Some(token.trim().rsplit_once('.')?.0.to_owned());
    match fuzz::verify_jwt(&token, &key(JWK)) {
        Some(_) => assert_eq!(signed_part(&token), signed_part(JWT)),
        None => assert!(token != JWT),
    }
}
