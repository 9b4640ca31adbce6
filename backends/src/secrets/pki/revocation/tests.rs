//! Tests of revocation, CRLs, OCSP and tidy. Results are decoded with the `x509-cert` and
//! `x509-ocsp` crates, which the engine does not use to encode them.

mod crl;
mod import;
mod ocsp;
mod restore;
mod revoke;
mod tidy;

use der::{Decode, oid::db::rfc5280};
use tenure_core::{
    request_error::RequestError,
    token::{Plan, TokenError},
};
use x509_cert::crl::CertificateList;

use crate::{
    RawBody, Reply, Target, Verb,
    secrets::pki::{
        BACKEND,
        certificate::{Certificate, Signed},
        pem,
        serial::Serial,
    },
    testing::*,
};

const HOUR: u64 = 3_600;

/// Returns a cluster with the root `a` as its default issuer, and the roles `web`, `unstored` and
/// `leased`.
fn cluster() -> TestCluster {
    let mut cluster = TestCluster::new(1);
    cluster.mount("pki", &BACKEND);
    add_root(&mut cluster, "a", "700h");
    for (name, flag) in [
        ("web", "allow_localhost"),
        ("unstored", "no_store"),
        ("leased", "generate_lease"),
    ] {
        let role = json!({"allow_any_name": true, "key_type": "ec", flag: true});
        cluster.write(&format!("pki/roles/{name}"), role).unwrap();
    }
    cluster
}

/// Adds a root. All roots have the same subject.
fn add_root(cluster: &mut TestCluster, name: &str, ttl: &str) -> Value {
    let root = json!({"common_name": "Root", "issuer_name": name, "key_type": "ec", "ttl": ttl});
    cluster.write("pki/root/generate/internal", root).unwrap()
}

fn issue_with(cluster: &mut TestCluster, path: &str, ttl: &str) -> Value {
    let request = json!({"common_name": "app.test", "ttl": ttl});
    cluster.write(&format!("pki/{path}"), request).unwrap()
}

fn serial_of(issued: &Value) -> String {
    issued["serial_number"].as_str().unwrap().to_owned()
}

/// Issues a stored certificate, and returns its serial number.
fn issue(cluster: &mut TestCluster, ttl: &str) -> String {
    serial_of(&issue_with(cluster, "issue/web", ttl))
}

fn revoke(cluster: &mut TestCluster, serial: &str) -> Value {
    let request = json!({"serial_number": serial});
    cluster.write("pki/revoke", request).unwrap()
}

fn issue_and_revoke(cluster: &mut TestCluster, ttl: &str) -> String {
    let serial = issue(cluster, ttl);
    revoke(cluster, &serial);
    serial
}

fn sorted<const N: usize>(serials: [&String; N]) -> Vec<String> {
    let mut serials = serials.map(String::clone).to_vec();
    serials.sort();
    serials
}

fn error_of<T>(result: Result<T, RequestError>) -> String {
    result.err().unwrap().to_string()
}

/// Sends a request without a token.
fn send(
    cluster: &mut TestCluster,
    verb: Verb,
    path: &str,
    data: &Value,
) -> Result<Reply, RequestError> {
    let (path, data) = (format!("pki/{path}"), data.to_string());
    cluster.execute(|context, random, calls| {
        let target = Target::find_unauthenticated(context, &path, verb, data.as_bytes());
        let target = target.ok_or(TokenError::InvalidToken)?;
        let planned = target.run_unauthenticated(context, random, calls)?;
        Ok(Plan {
            txn: planned.txn,
            response: planned.reply,
        })
    })
}

fn download(cluster: &mut TestCluster, path: &str) -> RawBody {
    let reply = send(cluster, Verb::Read, path, &json!({}));
    reply.unwrap().raw.unwrap()
}

fn der_of(pem: &Value) -> Vec<u8> {
    pem::decode(pem.as_str().unwrap()).unwrap()[0].der.to_vec()
}

/// A decoded CRL.
#[derive(Debug, PartialEq)]
struct Crl {
    /// The serial numbers, sorted.
    serials: Vec<String>,
    number: u64,
    base_number: Option<u64>,
    this_update: u64,
    next_update: u64,
}

impl Crl {
    fn decode(der: &[u8]) -> Self {
        let list = CertificateList::from_der(der).unwrap().tbs_cert_list;
        let extension = |id| {
            let mut all = list.crl_extensions.iter().flatten();
            let found = all.find(|extension| extension.extn_id == id)?;
            Some(u64::from_der(found.extn_value.as_bytes()).unwrap())
        };
        let entries = list.revoked_certificates.iter().flatten();
        let serials = entries.map(|entry| Serial::new(entry.serial_number.as_bytes()).to_string());
        let mut serials: Vec<_> = serials.collect();
        serials.sort();
        Self {
            serials,
            number: extension(rfc5280::ID_CE_CRL_NUMBER).unwrap(),
            base_number: extension(rfc5280::ID_CE_DELTA_CRL_INDICATOR),
            this_update: list.this_update.to_unix_duration().as_secs(),
            next_update: list.next_update.unwrap().to_unix_duration().as_secs(),
        }
    }

    /// Fetches an issuer's `crl` or `crl/delta`, and checks its signature and validity period.
    fn fetch(cluster: &mut TestCluster, issuer: &str, kind: &str) -> Self {
        let ca = download(cluster, &format!("issuer/{issuer}/der")).body;
        let der = download(cluster, &format!("issuer/{issuer}/{kind}/der")).body;
        let key = Certificate::parse(&ca).unwrap().public_key;
        assert!(Signed::parse(&der).unwrap().is_signed_by(key));
        let crl = Self::decode(&der);
        assert!((crl.this_update..crl.next_update).contains(&cluster.now.as_seconds()));
        crl
    }
}

/// Returns the serial numbers in an issuer's complete CRL.
fn listed(cluster: &mut TestCluster, issuer: &str) -> Vec<String> {
    Crl::fetch(cluster, issuer, "crl").serials
}
