//! Verifies the RSA signatures that Vault can create and aws-lc-rs cannot verify: those over SHA-1,
//! SHA-224 and SHA-3 digests or without a named digest, and PSS with any salt length (RFC 8017,
//! section 9). All inputs are public, so nothing here needs to run in constant time.

use num_bigint::BigUint;

use super::{hash::Hash, job::Scheme};
use crate::x509::asn1::{self, NULL, OCTET_STRING, OID, element, sequence};

/// Returns whether `signature` is a valid signature of `digest`. `key` is a SubjectPublicKeyInfo.
pub(super) fn verify(key: &[u8], scheme: &Scheme, digest: &[u8], signature: &[u8]) -> bool {
    let hash = scheme.hash();
    if digest.is_empty() || hash != Hash::None && digest.len() != hash.digest(&[]).len() {
        return false;
    }
    let Some((encoded, modulus_bits)) = recover(key, signature) else {
        return false;
    };
    if scheme.pkcs1 {
        return pkcs1_encoding(hash, digest, encoded.len()) == Some(encoded);
    }
    let required = scheme.salt_bytes as usize;
    hash != Hash::None
        && pss_salt_bytes(hash, digest, &encoded, modulus_bits)
            .is_some_and(|found| required == 0 || found == required)
}

/// Applies the public key. Returns the encoded message, as long as the modulus, and the number of
/// bits in the modulus.
fn recover(key: &[u8], signature: &[u8]) -> Option<(Vec<u8>, u64)> {
    let [modulus, exponent] = asn1::parse_integers(asn1::inner_public_key(key)?)?[..] else {
        return None;
    };
    if signature.len() != modulus.len() {
        return None;
    }
    let [n, e, s] = [modulus, exponent, signature].map(BigUint::from_bytes_be);
    if s >= n {
        return None;
    }

    // For an exponent this short, square-and-multiply is several times faster than `modpow`.
    let mut power = BigUint::from(1_u8);
    for bit in (0..e.bits()).rev() {
        power = &power * &power % &n;
        if e.bit(bit) {
            power = power * &s % &n;
        }
    }

    let mut encoded = power.to_bytes_le();
    encoded.resize(modulus.len(), 0);
    encoded.reverse();
    Some((encoded, n.bits()))
}

/// Returns the only valid PKCS #1 v1.5 encoding of a digest. Comparing whole encodings leaves no
/// parser for a forged signature to exploit.
fn pkcs1_encoding(hash: Hash, digest: &[u8], length: usize) -> Option<Vec<u8>> {
    const PADDING_BYTES_MIN: usize = 8;

    let nist = |number| vec![0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02, number];
    let oid = match hash {
        Hash::None => Vec::new(),
        Hash::Sha1 => vec![0x2b, 0x0e, 0x03, 0x02, 0x1a],
        Hash::Sha256 => nist(1),
        Hash::Sha384 => nist(2),
        Hash::Sha512 => nist(3),
        Hash::Sha224 => nist(4),
        Hash::Sha3With224 => nist(7),
        Hash::Sha3With256 => nist(8),
        Hash::Sha3With384 => nist(9),
        Hash::Sha3With512 => nist(10),
    };

    let content = match hash {
        Hash::None => digest.to_vec(),
        _ => {
            // DigestInfo ::= SEQUENCE { SEQUENCE { OID, NULL }, OCTET STRING }
            let algorithm = sequence(&[&element(OID, &[oid]), NULL]);
            sequence(&[&algorithm, &element(OCTET_STRING, &[digest])])
        }
    };

    let padding = length.checked_sub(content.len() + 3)?;
    (padding >= PADDING_BYTES_MIN)
        .then(|| [vec![0, 1], vec![0xff; padding], vec![0], content].concat())
}

/// Returns the salt length if `encoded` is a valid PSS encoding of the digest.
fn pss_salt_bytes(hash: Hash, digest: &[u8], encoded: &[u8], modulus_bits: u64) -> Option<usize> {
    // The encoding has one bit less than the modulus, so its leading bits must be zero.
    let unused_bits = (encoded.len() as u64 * 8).checked_sub(modulus_bits.checked_sub(1)?)?;
    if u64::from(encoded.first()?.leading_zeros()) < unused_bits {
        return None;
    }
    let encoded = encoded.get(usize::from(unused_bits == 8)..)?;
    let encoded = encoded.strip_suffix(&[0xbc])?;
    let (masked, seed) = encoded.split_at_checked(encoded.len().checked_sub(digest.len())?)?;
    // MGF1.
    let mask = (0_u32..).flat_map(|counter| hash.digest(&[seed, &counter.to_be_bytes()].concat()));
    let mut block: Vec<u8> = masked.iter().zip(mask).map(|(a, b)| a ^ b).collect();
    *block.first_mut()? &= 0xff >> (unused_bits % 8);
    let separator = block.iter().position(|byte| *byte != 0)?;
    let salt = block.get(separator..)?.strip_prefix(&[1])?;
    (hash.digest(&[&[0; 8], digest, salt].concat()) == seed).then_some(salt.len())
}
