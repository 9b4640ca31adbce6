//! Verifies tokens with the cluster's public keys, without calling Kubernetes.

use super::claims::Claims;
use crate::{
    jose::jws::{PublicKey, UnverifiedToken},
    limits::KUBERNETES_KEY_BYTES_MAX,
};

/// Splits the entries of `pem_keys` into one string per PEM block. Text before an entry's first
/// block is returned as a block too.
pub fn pem_blocks(entries: &[String]) -> impl Iterator<Item = &str> {
    entries.iter().flat_map(|entry| {
        let starts = entry.match_indices("-----BEGIN ").map(|(start, _)| start);
        let mut previous = 0;
        let blocks = starts
            .chain([entry.len()])
            .filter_map(move |end| entry.get(std::mem::replace(&mut previous, end)..end))
            .map(|block| block.trim_matches('\u{feff}').trim());
        blocks.filter(|block| !block.is_empty())
    })
}

/// Returns the public key in one PEM block, which holds a key or a certificate.
pub fn parse_public_key(pem: &str) -> Option<PublicKey> {
    let is_block = pem.starts_with("-----BEGIN ") && pem.len() <= KUBERNETES_KEY_BYTES_MAX;
    let key = PublicKey::from_pem(pem).filter(|_| is_block)?.pop()?;
    key.is_well_formed().then_some(key)
}

/// Returns the claims of a token signed by one of `keys`. The caller must check the times and
/// audience.
pub fn verify(jwt: &str, keys: &[String]) -> Option<Claims> {
    let token = UnverifiedToken::parse(jwt, &[]).ok()?;
    Claims::read(&token.verify(pem_blocks(keys).filter_map(parse_public_key))?)
}
