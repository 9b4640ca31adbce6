use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    IsCa, KeyIdMethod, KeyPair, RevocationReason, RevokedCertParams, date_time_ymd,
};

use super::{ocsp::status_of, *};
use crate::limits::PKI_IMPORTED_REVOCATIONS_MAX;

type Ca = CertifiedIssuer<'static, KeyPair>;

const CRL_NUMBER: u64 = 4_096;

fn params(name: &str, serial: u64, is_ca: bool) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(serial.into());
    if is_ca {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    params
}

fn root(name: &str) -> Ca {
    Ca::self_signed(params(name, 1, true), KeyPair::generate().unwrap()).unwrap()
}

fn with_key(ca: &Ca) -> String {
    ca.pem() + &ca.key().serialize_pem()
}

fn crl_with(ca: &Ca, serials: &[Vec<u8>], reason: RevocationReason) -> String {
    let entry = |serial: &Vec<u8>| RevokedCertParams {
        serial_number: serial.clone().into(),
        revocation_time: date_time_ymd(2020, 1, 1),
        reason_code: Some(reason),
        invalidity_date: None,
    };
    let params = CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 2),
        next_update: date_time_ymd(2020, 1, 3),
        crl_number: CRL_NUMBER.into(),
        issuing_distribution_point: None,
        revoked_certs: serials.iter().map(entry).collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    params.signed_by(ca).unwrap().pem().unwrap()
}

/// Returns an expired CRL with serial numbers of one byte.
fn crl(ca: &Ca, serials: &[u8]) -> String {
    let serials: Vec<_> = serials.iter().map(|serial| vec![*serial]).collect();
    crl_with(ca, &serials, RevocationReason::KeyCompromise)
}

fn empty_mount() -> TestCluster {
    let mut cluster = TestCluster::new(1);
    cluster.mount("pki", &BACKEND);
    cluster
}

fn import(cluster: &mut TestCluster, bundle: &str) -> Result<Value, RequestError> {
    cluster.write("pki/issuers/import/bundle", json!({"pem_bundle": bundle}))
}

#[track_caller]
fn assert_rejected(cluster: &mut TestCluster, bundle: &str, expected: &str) {
    let before = cluster.store.records().clone();
    let error = error_of(import(cluster, bundle));
    assert!(error.contains(expected), "{error}");
    assert!(*cluster.store.records() == before, "{error}");
}

#[test]
fn imported_revocations_are_published_once_and_survive_tidy() {
    let (cluster, ca) = (&mut empty_mount(), root("Old"));
    let scheduled = json!({"auto_rebuild": true});
    cluster.write("pki/config/crl", scheduled).unwrap();

    import(cluster, &(with_key(&ca) + &crl(&ca, &[2, 3]))).unwrap();
    let published = Crl::fetch(cluster, "default", "crl");
    assert_eq!(published.serials, ["02", "03"]);
    assert!(published.number > CRL_NUMBER);
    assert_eq!(status_of(cluster, "default", "02"), "revoked");
    assert_eq!(status_of(cluster, "default", "04"), "good");

    let overlapping = crl(&ca, &[3, 4]) + &crl(&ca, &[4]) + &ca.pem();
    import(cluster, &overlapping).unwrap();
    assert_eq!(listed(cluster, "default"), ["02", "03", "04"]);

    let leaf = params("app", 2, false).signed_by(&KeyPair::generate().unwrap(), &ca);
    let repeated = cluster.write("pki/revoke", json!({"certificate": leaf.unwrap().pem()}));
    let time = &repeated.unwrap()["revocation_time_rfc3339"];
    assert_eq!(time, "2020-01-01T00:00:00Z");

    let tidy = json!({"tidy_revoked_certs": true, "safety_buffer": 1});
    cluster.write("pki/tidy", tidy).unwrap();
    cluster.run_periodic("pki");
    cluster.read("pki/crl/rotate").unwrap();
    assert_eq!(listed(cluster, "default"), ["02", "03", "04"]);
}

#[test]
fn a_crl_that_cannot_be_kept_fails_the_whole_import() {
    let (cluster, ca, other) = (&mut empty_mount(), root("Old"), root("Other"));
    let cancelling = crl_with(&ca, &[vec![2]], RevocationReason::RemoveFromCrl);
    let shared_serial = other.pem() + &crl(&other, &[2]) + &crl(&ca, &[2]);

    for (crls, expected) in [
        (crl(&root("Old"), &[2]), "CRL 1 has no valid signature"),
        (crl(&ca, &[2]) + &crl(&other, &[3]), "CRL 2 has no valid"),
        (pem::encode("X509 CRL", &[0x30, 0]), "is not a valid CRL"),
        (cancelling, "cancels a revocation"),
        (shared_serial, "serial number 02, which another CA"),
    ] {
        assert_rejected(cluster, &(with_key(&ca) + &crls), expected);
    }
    assert_rejected(cluster, &crl(&ca, &[2]), "has only CRLs");

    let key = json!({"pem_bundle": ca.key().serialize_pem() + &crl(&ca, &[2])});
    assert!(error_of(cluster.write("pki/keys/import", key)).contains("nothing else"));
}

#[test]
fn a_delta_crl_is_rejected() {
    let cluster = &mut cluster();
    let text = |cluster: &mut TestCluster, path| {
        String::from_utf8(download(cluster, path).body).unwrap() + "\n"
    };
    let bundle = text(cluster, "issuer/a/pem") + &text(cluster, "issuer/a/crl/delta/pem");
    assert_rejected(cluster, &bundle, "is a delta CRL");
}

#[test]
fn a_crl_revokes_a_stored_certificate_only_of_its_own_ca() {
    let (cluster, ca) = (&mut cluster(), root("Old"));
    let serial = issue(cluster, "1h");
    let bytes = Serial::parse(&serial).unwrap().as_bytes().to_vec();
    let foreign = crl_with(&ca, &[bytes], RevocationReason::Superseded);
    assert_rejected(cluster, &(ca.pem() + &foreign), "which another CA");

    let entries = json!({"revoked_certs": [{"serial_number": serial, "revocation_time": 1}]});
    let own = cluster.write("pki/issuer/a/sign-revocation-list", entries);
    let bundle = ca.pem() + own.unwrap()["crl"].as_str().unwrap();
    import(cluster, &bundle).unwrap();
    assert_eq!(listed(cluster, "a"), [serial.as_str()]);
    assert_eq!(revoke(cluster, &serial)["revocation_time"], 1);
}

#[test]
fn an_intermediate_on_its_parents_crl_cannot_issue() {
    let (cluster, parent) = (&mut empty_mount(), root("Parent"));
    let key = KeyPair::generate().unwrap();
    let child = Ca::signed_by(params("Child", 7, true), key, &parent).unwrap();

    let bundle = with_key(&child) + &parent.pem() + &crl(&parent, &[7]);
    import(cluster, &bundle).unwrap();

    let issuer = cluster.read("pki/issuer/default").unwrap();
    assert_eq!(issuer["revoked"], true);
    assert!(!issuer["usage"].as_str().unwrap().contains("issuing"));
    assert!(listed(cluster, "default").is_empty());
}

#[test]
fn an_intermediate_that_is_imported_after_its_revocation_cannot_issue() {
    let (cluster, parent) = (&mut empty_mount(), root("Parent"));
    let key = KeyPair::generate().unwrap();
    let child = Ca::signed_by(params("Child", 7, true), key, &parent).unwrap();

    import(cluster, &(parent.pem() + &crl(&parent, &[7]))).unwrap();
    import(cluster, &with_key(&child)).unwrap();

    let issuer = cluster.read("pki/issuer/default").unwrap();
    assert_eq!(issuer["revoked"], true);
    assert!(!issuer["usage"].as_str().unwrap().contains("issuing"));
}

#[test]
fn the_limit_counts_only_new_revocations() {
    let (cluster, ca) = (&mut empty_mount(), root("Old"));
    let serials: Vec<_> = (0..=PKI_IMPORTED_REVOCATIONS_MAX)
        .map(|number| [&[1; 12][..], &number.to_be_bytes()].concat())
        .collect();
    let bundle = |serials| with_key(&ca) + &crl_with(&ca, serials, RevocationReason::Superseded);

    assert_rejected(cluster, &bundle(&serials), "exceeds the limit");
    import(cluster, &bundle(&serials[1..])).unwrap();
    import(cluster, &bundle(&serials)).unwrap();
    assert_eq!(listed(cluster, "default").len(), serials.len());
}
