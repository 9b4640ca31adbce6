//! Extracts the serial numbers and dates from a CRL, and checks its signature.

use prost::Message;
use zeroize::Zeroizing;

use super::certificate::{Bundle, Certificate, without_leading_zeros};
use crate::{
    external_call::Computation,
    limits::CERT_SERIAL_BYTES_MAX,
    x509::{asn1::Element, crl::Crl, pem},
};

/// Parses an encoded [`CrlFile`] into an encoded [`ParsedCrl`], or into nothing if it is malformed.
/// A large CRL takes too long to parse in a handler.
pub(super) const PARSE_CRL: Computation = Computation {
    name: "cert-parse-crl",
    run: |input| {
        let parsed = parse_file(&CrlFile::decode(input).ok()?);
        let encoded = parsed.map(|parsed| parsed.encode_to_vec());
        Some(Zeroizing::new(encoded.unwrap_or_default()))
    },
};

/// A file to parse.
#[derive(prost::Message)]
pub(crate) struct CrlFile {
    /// One CRL in DER, or any number in PEM.
    #[prost(bytes = "vec", tag = "1")]
    pub content: Vec<u8>,
    /// The PEM bundles of the CAs that may have signed it.
    #[prost(string, repeated, tag = "2")]
    pub trusted: Vec<String>,
}

/// The contents of one or more CRLs. Times are in seconds since the Unix epoch.
#[derive(prost::Message)]
pub(crate) struct ParsedCrl {
    /// The revoked serial numbers, sorted and without leading zeros.
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub serials: Vec<Vec<u8>>,
    #[prost(uint64, required, tag = "2")]
    pub this_update: u64,
    #[prost(uint64, optional, tag = "3")]
    pub next_update: Option<u64>,
    /// Identifies the certificates that the CRL covers: its issuer's name, followed by its critical
    /// extensions, which mark a delta CRL or one of several partitions.
    #[prost(bytes = "vec", tag = "4")]
    pub scope: Vec<u8>,
    /// Whether the file has one CRL, and a trusted CA signed it.
    #[prost(bool, tag = "5")]
    pub is_verified: bool,
    /// Tells CAs with the same name apart: the authority key identifier, or else the key of the
    /// trusted CA that signed the CRL. Empty if there is neither.
    #[prost(bytes = "vec", tag = "6")]
    pub signer: Vec<u8>,
}

impl ParsedCrl {
    /// Returns the value that all successive versions of one CRL share.
    pub fn identity(&self) -> Vec<u8> {
        [&self.scope[..], &self.signer].concat()
    }
}

pub(crate) fn parse_file(file: &CrlFile) -> Option<ParsedCrl> {
    let (text, blocks);
    let crls = match Element::parse(&file.content) {
        Some(crl) => vec![crl.der],
        None => {
            text = String::from_utf8_lossy(&file.content);
            blocks = pem::decode(&text).ok()?;
            // A CRL that is commented out must not be taken to revoke nothing.
            if blocks.len() != text.matches("-----END ").count() {
                return None;
            }
            let crls = blocks.iter().filter(|block| block.label.ends_with("CRL"));
            crls.map(|block| block.der.as_slice()).collect()
        }
    };

    let bundles: Vec<_> = file
        .trusted
        .iter()
        .filter_map(|text| Bundle::decode(text))
        .collect();
    let trusted: Vec<_> = bundles.iter().filter_map(Bundle::parse).flatten().collect();

    let mut all = ParsedCrl {
        is_verified: crls.len() == 1,
        ..ParsedCrl::default()
    };
    for crl in &crls {
        add_crl(crl, &trusted, &mut all)?;
    }

    all.serials.sort_unstable();
    all.serials.dedup();
    (!crls.is_empty()).then_some(all)
}

fn add_crl(der: &[u8], trusted: &[Certificate<'_>], all: &mut ParsedCrl) -> Option<()> {
    let crl = Crl::parse(der)?;
    all.this_update = all.this_update.max(crl.this_update);
    all.next_update = all.next_update.into_iter().chain(crl.next_update).min();
    all.scope.extend(crl.issuer);
    let critical = crl.extensions.0.iter().filter(|one| one.is_critical);
    all.scope.extend(critical.flat_map(|one| one.der));

    let signer = trusted
        .iter()
        .find(|ca| ca.is_ca() && ca.fields.subject == crl.issuer && ca.has_signed(&crl.signed));
    all.is_verified &= signer.is_some();
    let key = crl
        .extensions
        .authority_key_id()
        .or(signer.map(|ca| ca.fields.public_key));
    all.signer.extend(key.unwrap_or_default());

    for entry in crl.entries {
        let serial = entry.serial.content;
        if serial.len() > CERT_SERIAL_BYTES_MAX {
            return None;
        }
        all.serials.push(without_leading_zeros(serial).to_vec());
    }

    Some(())
}
