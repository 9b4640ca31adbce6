//! Tests of issuing. They decode certificates with `x509_cert` and verify chains with `webpki`, not
//! with the engine's own parser.

mod authorities;
mod leaves;
mod name_constraints;
mod role_limits;

use std::{net::IpAddr, time::Duration};

use aws_lc_rs::{rand::SystemRandom, signature};
use der::{Decode, Encode, oid::AssociatedOid};
use rustls_pki_types::{CertificateDer, UnixTime};
use x509_cert::{
    Certificate,
    ext::pkix::{SubjectAltName, name::GeneralName},
};

use super::{
    BACKEND,
    asn1::{self, SET, UTF8_STRING, constructed, element, sequence},
    certificate::EXTENSION_REQUEST,
    private_key::KeyPair,
    public_key::{Algorithm, Hash},
};
use crate::testing::*;

const HOUR: u64 = 3_600;
const SAN: &str = "2.5.29.17";

/// A cluster with a mount at `pki`.
struct Pki(TestCluster);

impl Pki {
    fn empty() -> Self {
        let mut cluster = TestCluster::new(1);
        cluster.mount("pki", &BACKEND);
        Self(cluster)
    }

    /// Also returns the certificate of the mount's root, which is valid for 700 hours.
    fn with_root() -> (Self, Value) {
        let mut pki = Self::empty();
        let root = pki.root("root");
        (pki, root)
    }

    fn root(&mut self, name: &str) -> Value {
        let data = json!({"common_name": name, "issuer_name": name, "key_name": name, "key_type": "ec", "ttl": "700h"});
        self.post("root/generate/internal", data)["certificate"].take()
    }

    #[track_caller]
    fn post(&mut self, path: &str, data: Value) -> Value {
        self.0.write(&format!("pki/{path}"), data).unwrap()
    }

    #[track_caller]
    fn patch(&mut self, path: &str, data: Value) -> Value {
        self.0.patch(&format!("pki/{path}"), data).unwrap()
    }

    #[track_caller]
    fn get(&mut self, path: &str) -> Value {
        self.0.read(&format!("pki/{path}")).unwrap()
    }

    /// Checks that a write is a client error with this text, and changes nothing.
    #[track_caller]
    fn rejects(&mut self, path: &str, data: Value, text: &str) {
        let before = self.0.store.records().clone();
        let error = self.0.write(&format!("pki/{path}"), data).unwrap_err();
        assert!(error.message.contains(text), "{error}");
        assert_eq!(error.reason, "INVALID_ARGUMENT", "{error}");
        assert!(*self.0.store.records() == before);
    }

    /// Writes the role `r`, with EC keys unless `settings` has another type.
    fn role(&mut self, settings: Value) {
        self.post(
            "roles/r",
            merged(json!({"key_type": "ec", "ttl": "1h"}), settings),
        );
    }

    fn now(&self) -> u64 {
        self.0.now.as_seconds()
    }

    /// Returns the time in RFC 3339 that is this many seconds from now.
    fn time(&self, seconds: i64) -> String {
        super::validity::format_time(self.now().saturating_add_signed(seconds))
    }

    /// Returns whether a TLS client that trusts `root` accepts the response's certificate.
    fn verifies(&self, issued: &Value, root: &Value) -> bool {
        let certificate = |pem: &Value| CertificateDer::from(der(pem));
        let (leaf, root) = (certificate(&issued["certificate"]), certificate(root));
        let chain: Vec<_> = issued["ca_chain"]
            .as_array()
            .unwrap()
            .iter()
            .map(certificate)
            .collect();
        let anchors = [webpki::anchor_from_trusted_cert(&root).unwrap()];
        let now = UnixTime::since_unix_epoch(Duration::from_secs(self.now()));
        let (algorithms, usage) = (
            webpki::ALL_VERIFICATION_ALGS,
            webpki::KeyUsage::server_auth(),
        );
        let leaf = webpki::EndEntityCert::try_from(&leaf).unwrap();
        leaf.verify_for_usage(algorithms, &anchors, &chain, now, usage, None, None)
            .is_ok()
    }
}

fn merged(mut base: Value, more: Value) -> Value {
    base.as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    base
}

fn der(text: &Value) -> Vec<u8> {
    pem::parse(text.as_str().unwrap()).unwrap().into_contents()
}

fn decode(text: &Value) -> x509_cert::TbsCertificate {
    Certificate::from_der(&der(text)).unwrap().tbs_certificate
}

fn extension<T: AssociatedOid + for<'a> Decode<'a>>(text: &Value) -> Option<T> {
    decode(text).get::<T>().unwrap().map(|(_, value)| value)
}

/// Returns the SANs of a certificate, each with its type.
fn alt_names(text: &Value) -> Vec<String> {
    let names = extension::<SubjectAltName>(text).map(|names| names.0);
    let format = |name| match name {
        GeneralName::DnsName(name) => format!("dns:{name}"),
        GeneralName::Rfc822Name(name) => format!("email:{name}"),
        GeneralName::UniformResourceIdentifier(name) => format!("uri:{name}"),
        GeneralName::IpAddress(bytes) => match <[u8; 4]>::try_from(bytes.as_bytes()) {
            Ok(bytes) => format!("ip:{}", IpAddr::from(bytes)),
            Err(_) => format!(
                "ip:{}",
                IpAddr::from(<[u8; 16]>::try_from(bytes.as_bytes()).unwrap())
            ),
        },
        GeneralName::OtherName(name) => {
            format!(
                "other:{};{}",
                name.type_id,
                String::from_utf8_lossy(name.value.value())
            )
        }
        other => format!("unexpected:{}", hex::encode(other.to_der().unwrap())),
    };
    names.unwrap_or_default().into_iter().map(format).collect()
}

fn new_key() -> KeyPair {
    let curve = &signature::ECDSA_P256_SHA256_ASN1_SIGNING;
    let key = signature::EcdsaKeyPair::generate_pkcs8(curve, &SystemRandom::new());
    KeyPair::parse(key.unwrap().as_ref()).unwrap()
}

/// Encodes a name from the OID and value of each attribute.
fn name(attributes: &[(&str, &str)]) -> Vec<u8> {
    let set = |(id, value): &(&str, &str)| {
        let attribute = sequence(&[
            &asn1::parse_oid(id).unwrap(),
            &element(UTF8_STRING, &[value]),
        ]);
        element(SET, &[attribute])
    };
    element(
        asn1::SEQUENCE,
        &attributes.iter().map(set).collect::<Vec<_>>(),
    )
}

/// Returns a CSR for a new P-256 key, with the OID and encoded value of each extension.
fn csr(subject: &[u8], extensions: &[(&str, Vec<u8>)]) -> String {
    csr_for(&new_key(), subject, extensions)
}

fn csr_for(key: &KeyPair, subject: &[u8], extensions: &[(&str, Vec<u8>)]) -> String {
    let encode =
        |(id, value): &(&str, Vec<u8>)| asn1::extension(&id.parse().unwrap(), false, value);
    let extensions = element(
        asn1::SEQUENCE,
        &extensions.iter().map(encode).collect::<Vec<_>>(),
    );
    let attribute = sequence(&[&asn1::oid(&EXTENSION_REQUEST), &element(SET, &[extensions])]);
    let algorithm = Algorithm::Ecdsa(Hash::Sha256);
    let attributes = element(constructed(0), &[attribute]);
    let body = sequence(&[&asn1::integer(&[0]), subject, &key.public, &attributes]);
    let signature = asn1::bit_string(&key.sign_now(&Default::default(), algorithm, &body).unwrap());
    super::pem::encode(
        "CERTIFICATE REQUEST",
        &sequence(&[&body, &algorithm.identifier(), &signature]),
    )
}
