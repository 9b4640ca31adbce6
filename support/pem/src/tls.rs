//! Reads the certificates and private keys of TLS.

use encoding_rs::UTF_8;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use zeroize::Zeroizing;

use crate::{Block, Error, blocks, encode_file};

/// The label of a certificate.
pub const CERTIFICATE: &str = "CERTIFICATE";
const TRUSTED_CERTIFICATE: &str = "TRUSTED CERTIFICATE";
const PKCS1_KEY: &str = "RSA PRIVATE KEY";
const SEC1_KEY: &str = "EC PRIVATE KEY";
const PKCS8_KEY: &str = "PRIVATE KEY";
const ENCRYPTED_KEY: &str = "ENCRYPTED PRIVATE KEY";

/// Returns every certificate in `pem`, in order.
///
/// # Errors
/// A certificate is damaged, or there is none.
pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    let certificates = each_certificate(&to_text(pem)?).collect::<Result<Vec<_>, _>>()?;
    if certificates.is_empty() {
        return Err(Error::NoCertificate);
    }
    Ok(certificates)
}

/// Returns the certificates that are not damaged. Use it only for a stored configuration, which must
/// keep working, and whose writes [`certificates`] checks.
pub fn intact_certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    each_certificate(&to_text(pem).unwrap_or_default())
        .flatten()
        .collect()
}

/// Returns the certificates of one file in a CA directory as PEM, which may be empty. A system's
/// directory also has copies with trust settings, which are left out.
///
/// # Errors
/// A certificate is damaged.
pub fn directory_entry(pem: &[u8]) -> Result<String, Error> {
    each_certificate(&to_text(pem)?)
        .filter(|certificate| !matches!(certificate, Err(Error::TrustSettings(_))))
        .map(|certificate| Ok(encode_file(CERTIFICATE, &certificate?)))
        .collect()
}

/// Returns the first private key in `pem`.
///
/// # Errors
/// A key is damaged, the first is encrypted, or there is none.
pub fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, Error> {
    let key = key_block(pem)?;
    let der = key.der.to_vec();

    Ok(match key.label.as_str() {
        PKCS1_KEY => PrivateKeyDer::Pkcs1(der.into()),
        SEC1_KEY => PrivateKeyDer::Sec1(der.into()),
        _ => PrivateKeyDer::Pkcs8(der.into()),
    })
}

/// Returns `chain` and the private key in `key_pem` as PEM in the usual layout, for a library that
/// takes only PEM.
///
/// # Errors
/// See [`private_key`].
pub fn identity(chain: &[CertificateDer<'_>], key_pem: &[u8]) -> Result<Zeroizing<String>, Error> {
    let key = key_block(key_pem)?;
    let key = Zeroizing::new(encode_file(&key.label, &key.der));
    let chain: String = chain
        .iter()
        .map(|der| encode_file(CERTIFICATE, der))
        .collect();

    Ok(Zeroizing::new([chain.as_str(), key.as_str()].concat()))
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. The text between blocks may have invalid bytes.
fn to_text(pem: &[u8]) -> Result<Zeroizing<String>, Error> {
    let (text, encoding, _) = UTF_8.decode(pem);
    let text = Zeroizing::new(text.into_owned());

    // Joined files can differ in their encoding, and no block may be skipped for that.
    let has_skipped_utf8 = encoding != UTF_8 && pem.windows(5).any(|word| word == b"BEGIN");
    if has_skipped_utf8 || text.contains("B\0E\0G\0I\0N") {
        return Err(Error::Utf16);
    }
    Ok(text)
}

fn each_certificate(text: &str) -> impl Iterator<Item = Result<CertificateDer<'static>, Error>> {
    let labels = [CERTIFICATE, "X509 CERTIFICATE", TRUSTED_CERTIFICATE];
    let blocks = blocks(text, |label| labels.contains(&label));

    blocks.into_iter().map(|block| match block? {
        block if block.label == TRUSTED_CERTIFICATE => Err(Error::TrustSettings(block.line)),
        block if is_one_sequence(&block.der) => Ok(block.der.to_vec().into()),
        block => Err(Error::Damaged(block.line)),
    })
}

/// Returns whether `der` is a sequence of the length that it declares. A block that has lost a line
/// is still valid base64, and TLS would send it to peers unchecked.
fn is_one_sequence(der: &[u8]) -> bool {
    match der {
        [0x30, length @ 0..=0x7f, content @ ..] | [0x30, 0x81, length, content @ ..] => {
            content.len() == usize::from(*length)
        }
        [0x30, 0x82, high, low, content @ ..] => {
            content.len() == usize::from(u16::from_be_bytes([*high, *low]))
        }
        // TLS libraries do not accept a certificate of more than 64 KiB.
        _ => false,
    }
}

fn key_block(pem: &[u8]) -> Result<Block, Error> {
    let labels = [PKCS1_KEY, SEC1_KEY, PKCS8_KEY, ENCRYPTED_KEY];
    let keys = blocks(&to_text(pem)?, |label| labels.contains(&label));
    let keys = keys.into_iter().collect::<Result<Vec<_>, _>>()?;

    match keys.into_iter().next() {
        None => Err(Error::NoKey),
        Some(key) if key.is_encrypted || key.label == ENCRYPTED_KEY => Err(Error::EncryptedKey),
        Some(key) => Ok(key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encode;

    fn certificate() -> String {
        encode(CERTIFICATE, &[&[0x30, 0x81, 200], &[7; 200][..]].concat())
    }

    #[test]
    fn a_file_in_a_directory_may_have_other_content_but_no_damage() {
        let trusted = certificate().replace(CERTIFICATE, TRUSTED_CERTIFICATE);
        let entry = directory_entry((trusted + &certificate()).as_bytes()).unwrap();

        assert_eq!(certificates(entry.as_bytes()).unwrap().len(), 1);
        assert_eq!(directory_entry(b"README").unwrap(), "");
        assert!(directory_entry(&certificate().as_bytes()[1..]).is_err());
    }

    #[test]
    fn certificates_and_a_key_are_read_from_one_joined_file() {
        let key = encode("EC PARAMETERS", b"curve") + &encode(SEC1_KEY, b"key");
        let text = [certificate(), key, certificate()].concat();
        let pem = [b"\xe9\n", text.as_bytes()].concat();

        let chain = certificates(&pem).unwrap();
        assert_eq!(chain.len(), 2);
        assert!(matches!(private_key(&pem), Ok(PrivateKeyDer::Sec1(_))));

        let expected = format!("{0}\n{0}\n{1}\n", certificate(), encode(SEC1_KEY, b"key"));
        assert_eq!(*identity(&chain, &pem).unwrap(), expected);
    }

    #[test]
    fn only_a_stored_value_may_have_an_unusable_certificate() {
        let valid = certificate();
        let mut lines: Vec<_> = valid.lines().collect();
        lines.remove(2);

        for (other, expected) in [
            (lines.join("\n"), Error::Damaged(1)),
            (
                valid.replace(CERTIFICATE, TRUSTED_CERTIFICATE),
                Error::TrustSettings(1),
            ),
        ] {
            let pem = other + &valid;
            assert_eq!(certificates(pem.as_bytes()), Err(expected));
            assert_eq!(intact_certificates(pem.as_bytes()).len(), 1);
        }
    }

    #[test]
    fn utf16_needs_a_byte_order_mark_and_cannot_be_joined_with_utf8() {
        let utf8 = certificate().into_bytes();
        let unmarked: Vec<_> = utf8.iter().flat_map(|byte| [*byte, 0]).collect();
        let utf16 = [&[0xff, 0xfe], unmarked.as_slice()].concat();

        assert_eq!(certificates(&utf16), certificates(&utf8));
        assert_eq!(certificates(&utf16.repeat(2)).unwrap().len(), 2);
        for pem in [unmarked, [&*utf8, &*utf16].concat(), [utf16, utf8].concat()] {
            assert_eq!(certificates(&pem), Err(Error::Utf16));
        }
    }

    #[test]
    fn an_error_names_the_cause() {
        assert_eq!(certificates(b"/etc/ca.pem"), Err(Error::NoCertificate));

        let error = |text: String| private_key(text.as_bytes()).err();
        let with_header = encode(PKCS1_KEY, b"key").replacen('\n', "\nDEK-Info: a\n\n", 1);
        assert_eq!(error(certificate()), Some(Error::NoKey));
        assert_eq!(error(with_header), Some(Error::EncryptedKey));
        assert_eq!(
            error(encode(ENCRYPTED_KEY, b"a")),
            Some(Error::EncryptedKey)
        );
    }
}
