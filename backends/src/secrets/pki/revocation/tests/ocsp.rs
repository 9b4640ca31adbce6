use aws_lc_rs::digest::{SHA256, digest};
use base64::{Engine, engine::general_purpose::STANDARD};
use der::oid::db::rfc5912;
use x509_ocsp::{BasicOcspResponse, CertStatus, OcspResponse, OcspResponseStatus};

use super::*;
use crate::secrets::pki::{
    asn1::{self, OCTET_STRING, element, sequence},
    public_key::PublicKey,
};

/// Returns a request in base64 for certificates of the CA.
fn request(ca: &[u8], serials: &[&str]) -> String {
    let ca = Certificate::parse(ca).unwrap();
    let hash = |bytes: &[u8]| element(OCTET_STRING, &[digest(&SHA256, bytes)]);
    let single = |serial: &&str| {
        sequence(&[&sequence(&[
            &sequence(&[&asn1::oid(&rfc5912::ID_SHA_256), asn1::NULL]),
            &hash(ca.subject),
            &hash(PublicKey::parse(ca.public_key).unwrap().bytes),
            &asn1::integer(Serial::parse(serial).unwrap().as_bytes()),
        ])])
    };
    let list: Vec<_> = serials.iter().flat_map(single).collect();
    STANDARD.encode(sequence(&[&sequence(&[&sequence(&[&list])])]))
}

/// Returns the statuses in a response that `signer` must have signed.
fn statuses(reply: Result<Reply, RequestError>, signer: &[u8]) -> Vec<&'static str> {
    let response = OcspResponse::from_der(&reply.unwrap().raw.unwrap().body).unwrap();
    let basic = response.response_bytes.unwrap().response;
    let key = Certificate::parse(signer).unwrap().public_key;
    assert!(Signed::parse(basic.as_bytes()).unwrap().is_signed_by(key));
    let basic = BasicOcspResponse::from_der(basic.as_bytes()).unwrap();
    let responses = basic.tbs_response_data.responses.into_iter();
    let statuses = responses.map(|single| match single.cert_status {
        CertStatus::Good(_) => "good",
        CertStatus::Revoked(_) => "revoked",
        CertStatus::Unknown(_) => "unknown",
    });
    statuses.collect()
}

/// Returns the status of one certificate of an issuer.
pub(super) fn status_of(cluster: &mut TestCluster, issuer: &str, serial: &str) -> &'static str {
    let ca = download(cluster, &format!("issuer/{issuer}/der")).body;
    statuses(post(cluster, &request(&ca, &[serial])), &ca)[0]
}

fn post(cluster: &mut TestCluster, request: &str) -> Result<Reply, RequestError> {
    send(cluster, Verb::Write, "ocsp", &json!({"request": request}))
}

#[test]
fn each_issuer_answers_for_its_own_certificates() {
    let cluster = &mut cluster();
    let a = download(cluster, "ca").body;
    let b = der_of(&add_root(cluster, "b", "700h")["certificate"]);
    let (good, revoked) = (issue(cluster, "1h"), issue_and_revoke(cluster, "1h"));
    let both = request(&a, &[good.as_str(), revoked.as_str()]);
    assert_eq!(statuses(post(cluster, &both), &a), ["good", "revoked"]);
    let get = send(cluster, Verb::Read, "ocsp", &json!({"request": both}));
    assert_eq!(statuses(get, &a), ["good", "revoked"]);
    assert_eq!(
        statuses(post(cluster, &request(&b, &[revoked.as_str()])), &b),
        ["unknown"]
    );
    cluster.delete("pki/issuer/b").unwrap();
    assert_eq!(
        statuses(post(cluster, &request(&b, &["01"])), &a),
        ["unknown"]
    );
}

#[test]
fn failures_are_ocsp_responses() {
    let cluster = &mut cluster();
    let ca = download(cluster, "ca").body;
    let valid = request(&ca, &["01"]);
    let failure = |cluster: &mut TestCluster, request: &str| {
        let raw = post(cluster, request).unwrap().raw.unwrap();
        (
            raw.http_status,
            OcspResponse::from_der(&raw.body).unwrap().response_status,
        )
    };
    let der = STANDARD.decode(&valid).unwrap();
    let truncated = (0..der.len()).map(|length| STANDARD.encode(&der[..length]));
    for request in truncated.chain(["!".to_owned(), request(&ca, &[])]) {
        assert_eq!(
            failure(cluster, &request),
            (400, OcspResponseStatus::MalformedRequest)
        );
    }
    let unauthorized = (401, OcspResponseStatus::Unauthorized);
    (cluster.write("pki/config/crl", json!({"ocsp_disable": true}))).unwrap();
    assert_eq!(failure(cluster, &valid), unauthorized);
    (cluster.write("pki/config/crl", json!({"ocsp_disable": false}))).unwrap();
    (cluster.patch("pki/issuer/a", json!({"usage": "read-only"}))).unwrap();
    assert_eq!(failure(cluster, &valid), unauthorized);
    assert!(error_of(cluster.read("pki/crl")).contains("crl-signing"));
}
