//! Reads DER keys and writes PEM. Parsing borrows from its input and never copies a key.

use der::{
    Decode,
    asn1::{AnyRef, BitStringRef, OctetStringRef, UintRef},
};
use pem::{EncodeConfig, LineEnding, Pem};
use zeroize::Zeroize;

/// Returns the big-endian bytes of each number in a sequence of unsigned integers.
pub(super) fn integers(der: &[u8]) -> Option<Vec<&[u8]>> {
    let integers = Vec::<UintRef<'_>>::from_der(der).ok()?;
    Some(integers.iter().map(UintRef::as_bytes).collect())
}

/// Returns the algorithm-specific private key inside a PKCS#8 structure.
pub(super) fn inner_key(pkcs8: &[u8]) -> Option<&[u8]> {
    // The key follows the version and the algorithm.
    let fields = Vec::<AnyRef<'_>>::from_der(pkcs8).ok()?;
    let key: OctetStringRef<'_> = fields.get(2)?.decode_as().ok()?;
    Some(key.as_bytes())
}

/// Returns the algorithm-specific public key inside a SubjectPublicKeyInfo structure.
pub(super) fn inner_public_key(info: &[u8]) -> Option<&[u8]> {
    let fields = Vec::<AnyRef<'_>>::from_der(info).ok()?;
    let key: BitStringRef<'_> = fields.get(1)?.decode_as().ok()?;
    key.as_bytes()
}

/// Encodes DER as PEM with the given label, formatted as OpenSSL does.
pub(super) fn pem(label: &str, der: &[u8]) -> String {
    let block = Pem::new(label, der);
    let text = pem::encode_config(&block, EncodeConfig::new().set_line_ending(LineEnding::LF));
    // The block holds a copy of the input, which may be a private key.
    block.into_contents().zeroize();
    text
}
