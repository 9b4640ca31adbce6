//! Verifies tokens with the cluster's public keys, without calling Kubernetes.

use jsonwebtoken::{Algorithm, DecodingKey, Validation, decode};
use serde_json::Value;

use super::claims::Claims;
use crate::limits::KUBERNETES_KEY_BYTES_MAX;

/// The accepted PEM labels.
const PUBLIC_PEM_LABELS: [&str; 3] = ["PUBLIC KEY", "RSA PUBLIC KEY", "CERTIFICATE"];

/// Splits the entries of `pem_keys` into one string per PEM block. Text before an entry's first
/// block is returned as a block too.
pub fn pem_blocks(entries: &[String]) -> impl Iterator<Item = &str> {
    entries.iter().flat_map(|entry| {
        let starts = entry.match_indices("-----BEGIN ").map(|(start, _)| start);
        let mut previous = 0;
        let blocks = starts
            .chain([entry.len()])
            .filter_map(move |end| entry.get(std::mem::replace(&mut previous, end)..end));
        let blocks = blocks.map(|block| block.trim_matches('\u{feff}').trim());
        blocks.filter(|block| !block.is_empty())
    })
}

/// Returns the public key in a PEM key or certificate, and its signature algorithms. The algorithm
/// is derived from the key, never from the token.
pub fn parse_public_key(pem: &str) -> Option<(DecodingKey, &'static [Algorithm])> {
    let pem = tenure_core::types::text::without_bom(pem);
    // Reject private keys. Also limit the size, because the library parses nested DER recursively
    // and could overflow the stack.
    let has_label = |kind: &str| {
        pem.trim_start()
            .starts_with(&format!("-----BEGIN {kind}-----"))
    };
    PUBLIC_PEM_LABELS.into_iter().find(|kind| has_label(kind))?;
    let pem = (pem.len() <= KUBERNETES_KEY_BYTES_MAX).then_some(pem.as_bytes())?;
    if let Ok(key) = DecodingKey::from_rsa_pem(pem) {
        return Some((key, &[Algorithm::RS256]));
    }
    let key = DecodingKey::from_ec_pem(pem).ok()?;
    // The length of an uncompressed curve point, including its format byte.
    let algorithms: &[Algorithm] = match key.try_get_as_bytes().ok()?.len() {
        65 => &[Algorithm::ES256],
        97 => &[Algorithm::ES384],
        _ => return None,
    };
    Some((key, algorithms))
}

/// Returns the claims of a token signed by one of `keys`. The caller must check the times and
/// audience, because the library would use the local clock instead of cluster time.
pub fn verify(jwt: &str, keys: &[String]) -> Option<Claims> {
    let claims = pem_blocks(keys)
        .filter_map(parse_public_key)
        .find_map(|(key, algorithms)| {
            let rules = Validation {
                algorithms: algorithms.to_vec(),
                required_spec_claims: Default::default(),
                validate_exp: false,
                validate_aud: false,
                ..Validation::default()
            };
            decode::<Value>(jwt, &key, &rules).ok()
        });
    Claims::read(&claims?.claims)
}
