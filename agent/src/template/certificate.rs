//! The certificates of `pkiCert`: converts a newly issued one, or finds the one that an earlier run
//! of the agent wrote, so that a restart does not issue another.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use rustls::crypto::aws_lc_rs::default_provider;
use rustls::sign::CertifiedKey;
use tenure_pem::Block;
use x509_cert::TbsCertificate;
use x509_cert::der::{Decode, Encode, oid::ObjectIdentifier};
use x509_cert::ext::pkix::{
    AuthorityKeyIdentifier, BasicConstraints, SubjectAltName, SubjectKeyIdentifier,
    name::GeneralName,
};
use zeroize::Zeroizing;

use super::language::{Value, pem_encoded};
use super::response::{Fetched, Validity, lookup};

const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");

/// The parameters of a request for a certificate.
type Parameters = BTreeMap<String, String>;

struct Certificate {
    block: Block,
    fields: TbsCertificate,
}

/// The PEM blocks in some text.
#[derive(Default)]
struct Blocks {
    leaves: Vec<Certificate>,
    cas: Vec<Certificate>,
    keys: Vec<Zeroizing<String>>,
}

impl Blocks {
    /// Adds the certificates and keys in `text`, which may be embedded in another format.
    fn add(&mut self, text: &[u8]) {
        let text = Zeroizing::new(String::from_utf8_lossy(text).into_owned());
        for block in tenure_pem::decode(&text).unwrap_or_default() {
            if block.label.ends_with("PRIVATE KEY") {
                self.keys.push(Zeroizing::new(encode(&block)));
            } else if let Ok(parsed) = x509_cert::Certificate::from_der(&block.der) {
                let fields = parsed.tbs_certificate;
                let list = match fields.get::<BasicConstraints>() {
                    Ok(Some((_, constraints))) if constraints.ca => &mut self.cas,
                    // `x509-cert` cannot decode a CA's path length above 255.
                    Err(_) => &mut self.cas,
                    _ => &mut self.leaves,
                };
                if list.iter().all(|known| known.block.der != block.der) {
                    list.push(Certificate { block, fields });
                }
            }
        }
    }

    fn key_of(&self, leaf: &Certificate) -> Option<&str> {
        let provider = default_provider();
        let matches = |key: &&Zeroizing<String>| {
            let chain = vec![leaf.block.der.to_vec().into()];
            let key = tenure_pem::private_key(key.as_bytes());
            key.is_ok_and(|key| CertifiedKey::from_der(chain, key, &provider).is_ok())
        };
        self.keys.iter().find(matches).map(|key| key.as_str())
    }

    /// Returns the CAs above `leaf`, nearest first. The text may also hold unrelated ones.
    fn issuers_of(&self, leaf: &Certificate) -> Vec<String> {
        let mut unused: Vec<_> = self.cas.iter().collect();
        let mut issuers = Vec::new();
        let mut names = vec![&leaf.fields.issuer];
        while let Some(at) = unused
            .iter()
            .position(|ca| names.contains(&&ca.fields.subject))
        {
            let ca = unused.remove(at);
            names.push(&ca.fields.issuer);
            issuers.push(encode(&ca.block));
        }
        issuers
    }

    fn to_fetched(&self, leaf: &Certificate, key: &str, is_new: bool) -> Fetched {
        let validity = &leaf.fields.validity;
        let [start, end] = [validity.not_before, validity.not_after];
        let start = start.to_unix_duration();
        let end = end.to_unix_duration();
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Fetched {
            value: pem_encoded(&encode(&leaf.block), key, &self.issuers_of(leaf)),
            validity: Validity::Certificate(Lifetime {
                total: end.saturating_sub(start),
                remaining: end.saturating_sub(now),
                is_new,
            }),
        }
    }
}

fn encode(block: &Block) -> String {
    tenure_pem::encode_file(&block.label, &block.der)
}

/// A certificate's validity period, at the time it was fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lifetime {
    total: Duration,
    remaining: Duration,
    is_new: bool,
}

impl Lifetime {
    /// Returns the time until `threshold` of the validity period has passed.
    pub fn until_renewal(self, threshold: f64) -> Duration {
        let margin = self.total.mul_f64((1.0 - threshold).max(0.0));
        let wait = self.remaining.saturating_sub(margin);
        // Certificates are backdated, so a short-lived one can be past the threshold at once.
        if self.is_new && wait.is_zero() {
            self.remaining.mul_f64(threshold)
        } else {
            wait
        }
    }
}

/// Converts the response of a PKI engine's `issue` or `sign` endpoint.
pub(super) fn from_response(response: &Value) -> Result<Fetched, String> {
    let mut blocks = Blocks::default();
    for field in ["certificate", "private_key", "issuing_ca", "ca_chain"] {
        let values = match lookup(response, &["data", field]) {
            Value::List(values) => values.to_vec(),
            value => vec![value],
        };
        for text in values.iter().filter_map(Value::as_str) {
            blocks.add(text.as_bytes());
        }
    }

    let leaf = blocks.leaves.first().ok_or(
        "the response contains no PEM end-entity certificate; use the issue or sign path of a PKI \
         engine, with the default format",
    )?;
    let key = blocks.keys.first().map_or("", |key| key.as_str());
    let fetched = blocks.to_fetched(leaf, key, true);

    match fetched.validity {
        Validity::Certificate(lifetime) if lifetime.remaining.is_zero() => {
            Err("the new certificate has already expired; check this machine's clock".to_owned())
        }
        _ => Ok(fetched),
    }
}

/// Returns the certificate in a template's files, if it can serve as the result of this request: no
/// file is missing, it has the requested names and its key, and it is not yet due for renewal.
pub(super) async fn from_files(
    files: &[PathBuf],
    parameters: &Parameters,
    threshold: f64,
) -> Option<Fetched> {
    let mut blocks = Blocks::default();
    for file in files {
        blocks.add(&Zeroizing::new(tokio::fs::read(file).await.ok()?));
    }

    let mut matching = blocks
        .leaves
        .iter()
        .filter(|leaf| has_names(&leaf.fields, parameters));
    let (Some(leaf), None) = (matching.next(), matching.next()) else {
        return None;
    };
    let key = match parameters.get("csr") {
        Some(csr) => is_for_csr(&leaf.fields, csr).then_some("")?,
        None => blocks.key_of(leaf)?,
    };

    let fetched = blocks.to_fetched(leaf, key, false);
    let is_current = matches!(
        fetched.validity,
        Validity::Certificate(lifetime) if !lifetime.until_renewal(threshold).is_zero()
    );
    is_current.then_some(fetched)
}

/// Returns whether a certificate names the key of the CA in a response of `issuer/ID/json`, or
/// `None` if it names no key, or the CA is unreadable.
pub(super) fn is_issued_by(certificate: &Value, issuer: &Value) -> Option<bool> {
    let mut blocks = Blocks::default();
    blocks.add(lookup(certificate, &["Cert"]).to_string().as_bytes());
    blocks.add(
        lookup(issuer, &["data", "certificate"])
            .to_string()
            .as_bytes(),
    );

    let leaf = blocks.leaves.first()?;
    let (_, authority) = leaf.fields.get::<AuthorityKeyIdentifier>().ok()??;
    let named = authority.key_identifier?;

    // A CA without an identifier has issued no certificate that names one.
    let ca = blocks.cas.first()?;
    let key = ca.fields.get::<SubjectKeyIdentifier>().ok()?;
    Some(key.is_some_and(|(_, key)| key.0 == named))
}

/// Returns whether a certificate has the names that a request asks for, and no others. The role may
/// also take names from a CSR.
fn has_names(certificate: &TbsCertificate, parameters: &Parameters) -> bool {
    let normalize = |name: &str| match name.parse::<IpAddr>() {
        Ok(address) => address.to_canonical().to_string(),
        Err(_) => to_punycode(&name.to_lowercase()),
    };

    let common_names: Vec<_> = certificate
        .subject
        .0
        .iter()
        .flat_map(|set| set.0.iter())
        .filter(|attribute| attribute.oid == COMMON_NAME)
        .map(|attribute| normalize(&String::from_utf8_lossy(attribute.value.value())))
        .collect();

    let found: Vec<_> = certificate
        .get::<SubjectAltName>()
        .ok()
        .flatten()
        .into_iter()
        .flat_map(|(_, names)| names.0)
        .filter_map(name_text)
        .map(|name| normalize(&name))
        .chain(common_names.iter().cloned())
        .collect();

    let common_name = parameters.get("common_name").map(|name| normalize(name));
    let common_name = common_name.filter(|name| !name.is_empty());
    let lists = ["alt_names", "ip_sans", "uri_sans"].map(|key| parameters.get(key));
    let requested: Vec<_> = lists
        .into_iter()
        .flatten()
        .flat_map(|list| list.split(','))
        .map(|name| normalize(name.trim()))
        .filter(|name| !name.is_empty())
        .chain(common_name.clone())
        .collect();

    common_name.is_none_or(|name| common_names.contains(&name))
        && requested.iter().all(|name| found.contains(name))
        && (parameters.contains_key("csr") || found.iter().all(|name| requested.contains(name)))
}

/// Converts the internationalized labels of a name to Punycode, as the PKI engine does for SANs.
fn to_punycode(name: &str) -> String {
    let (local, domain) = name.split_at(name.rfind('@').map_or(0, |at| at + 1));
    let encode = |label: &str| match idna::punycode::encode_str(label) {
        Some(encoded) if !label.is_ascii() => format!("xn--{encoded}"),
        _ => label.to_owned(),
    };
    let labels: Vec<_> = domain.split('.').map(encode).collect();
    format!("{local}{}", labels.join("."))
}

fn name_text(name: GeneralName) -> Option<String> {
    match name {
        GeneralName::DnsName(name)
        | GeneralName::Rfc822Name(name)
        | GeneralName::UniformResourceIdentifier(name) => Some(name.to_string()),
        GeneralName::IpAddress(octets) => {
            let address = <[u8; 4]>::try_from(octets.as_bytes())
                .map(IpAddr::from)
                .or_else(|_| <[u8; 16]>::try_from(octets.as_bytes()).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    }
}

/// Returns whether a certificate has the public key of a PEM certificate signing request.
fn is_for_csr(certificate: &TbsCertificate, csr: &str) -> bool {
    match (
        tenure_pem::decode(csr).as_deref(),
        certificate.subject_public_key_info.to_der(),
    ) {
        (Ok([csr, ..]), Ok(key)) => csr.der.windows(key.len()).any(|part| part == key),
        _ => false,
    }
}
