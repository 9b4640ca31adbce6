use tenure_core::{
    lease::credential::{self, ChangeOutcome},
    state::{CredentialQueue, Credentials},
};

use super::*;
use crate::{CredentialRevocation, credential_revocation, revoke_local_credentials};

#[test]
fn revoking_again_keeps_the_first_time() {
    let cluster = &mut cluster();
    let serial = issue(cluster, "1h");
    let first = revoke(cluster, &serial);
    assert_eq!(first["revocation_time"], cluster.now.as_seconds());
    cluster.advance_seconds(10);
    assert_eq!(
        revoke(cluster, &serial.to_uppercase().replace(':', "-")),
        first
    );
    let read = cluster.read(&format!("pki/cert/{serial}")).unwrap();
    assert_eq!(
        read["revocation_time_rfc3339"],
        first["revocation_time_rfc3339"]
    );
    assert_eq!(
        cluster.list("pki/certs/revoked").unwrap(),
        sorted([&serial])
    );
    assert_eq!(listed(cluster, "a"), sorted([&serial]));
}

#[test]
fn presented_certificate_must_be_from_this_mount() {
    let mut other = TestCluster::new(2);
    other.mount("pki", &BACKEND);
    let foreign = add_root(&mut other, "a", "700h")["certificate"].take();
    let cluster = &mut cluster();
    let issued = issue_with(cluster, "issue/unstored", "1h");
    let (serial, certificate) = (serial_of(&issued), &issued["certificate"]);
    let own = cluster.read("pki/cert/ca").unwrap()["certificate"].take();
    let before = cluster.store.records().clone();
    for (data, problem) in [
        (json!({}), "exactly one"),
        (
            json!({"serial_number": serial, "certificate": certificate}),
            "exactly one",
        ),
        (json!({"serial_number": serial}), "not found"),
        (json!({"serial_number": "xy"}), "hexadecimal"),
        (json!({"certificate": "app.pem"}), "in PEM"),
        (json!({"certificate": foreign}), "not signed"),
        (json!({"certificate": own}), "is an issuer"),
    ] {
        let error = error_of(cluster.write("pki/revoke", data));
        assert!(error.contains(problem), "{problem}: {error}");
    }
    assert!(*cluster.store.records() == before);
    (cluster.write("pki/revoke", json!({"certificate": certificate}))).unwrap();
    assert_eq!(listed(cluster, "a"), sorted([&serial]));
    assert!(cluster.read(&format!("pki/cert/{serial}")).is_ok());
}

#[test]
fn revoke_with_key_needs_the_certificates_key() {
    let cluster = &mut cluster();
    let [own, other] = [(); 2].map(|()| issue_with(cluster, "issue/web", "1h"));
    let mut revoke_with = |key: &Value| {
        let data = json!({"serial_number": own["serial_number"], "private_key": key});
        cluster.write("pki/revoke-with-key", data)
    };
    for key in [&other["private_key"], &own["certificate"], &json!("")] {
        assert!(error_of(revoke_with(key)).starts_with("private_key: "));
    }
    assert_eq!(
        revoke_with(&own["private_key"]).unwrap()["state"],
        "revoked"
    );
    assert_eq!(listed(cluster, "a"), [serial_of(&own)]);
}

#[test]
fn expired_certificate_is_revoked_only_if_allowed() {
    let cluster = &mut cluster();
    let serial = issue(cluster, "1h");
    cluster.advance_seconds(2 * HOUR);
    assert_eq!(revoke(cluster, &serial), Value::Null);
    assert!(listed(cluster, "a").is_empty());
    let config = json!({"allow_expired_cert_revocation": true});
    cluster.write("pki/config/crl", config).unwrap();
    assert_eq!(revoke(cluster, &serial)["state"], "revoked");
}

#[test]
fn revoked_issuer_stops_issuing_and_is_on_its_parents_crl() {
    let cluster = &mut cluster();
    let subject = json!({"common_name": "Sub", "key_type": "ec"});
    let csr = cluster.write("pki/intermediate/generate/internal", subject);
    let request = json!({"csr": csr.unwrap()["csr"], "common_name": "Sub", "ttl": "100h"});
    let signed = cluster
        .write("pki/root/sign-intermediate", request)
        .unwrap();
    let request = json!({"certificate": signed["certificate"]});
    let imported = cluster
        .write("pki/intermediate/set-signed", request)
        .unwrap();
    let id = imported["imported_issuers"][0].as_str().unwrap();
    (cluster.write("pki/config/crl", json!({"auto_rebuild": true}))).unwrap();

    for issuer in [id, id, "a"] {
        let revoked = cluster.write(&format!("pki/issuer/{issuer}/revoke"), json!({}));
        assert_eq!(revoked.unwrap()["revoked"], true);
        assert_eq!(listed(cluster, "a"), [serial_of(&signed)]);
    }
    assert!(listed(cluster, id).is_empty());
    let request = json!({"common_name": "app.test", "ttl": "1h"});
    assert!(
        cluster
            .write(&format!("pki/issuer/{id}/issue/web"), request)
            .is_err()
    );
}

/// Ends every lease, and processes the revocation queue in one transaction.
fn end_leases(cluster: &mut TestCluster) {
    let credentials = cluster.rows::<Credentials>();
    for row in &credentials {
        let ended = cluster.commit(|context, random| {
            let txn = credential::abandon(
                context,
                &row.key,
                ChangeOutcome::Interrupted,
                &Default::default(),
                random,
            );
            txn.map(|txn| Plan { txn, response: () })
        });
        ended.unwrap();
    }
    let queue = cluster.rows::<CredentialQueue>();
    let revoked = cluster.commit(|context, random| {
        let CredentialRevocation::Local(hook) =
            credential_revocation(context, &credentials[0].value)?
        else {
            panic!("a certificate must be revoked locally");
        };
        let batch: Vec<_> = queue.into_iter().map(|row| (row.key, hook)).collect();
        revoke_local_credentials(context, &batch, random).map(|txn| Plan { txn, response: () })
    });
    revoked.unwrap();
    assert!(
        cluster.rows::<Credentials>().is_empty() && cluster.rows::<CredentialQueue>().is_empty()
    );
}

#[test]
fn end_of_lease_revokes_a_certificate_that_is_still_valid() {
    let cluster = &mut cluster();
    let data = br#"{"common_name": "app.test", "ttl": "5h"}"#;
    let mut reply = (cluster.request("pki/issue/leased", TestRequest::Write(data))).unwrap();
    let lease = reply.lease.take().unwrap();
    assert!(lease.id.text().starts_with("pki/issue/leased/") && !lease.renewable);
    assert_eq!(lease.ttl.unwrap().as_seconds(), 5 * HOUR);
    let first = serial_of(&reply_json(reply));
    let [second, revoked, _expired] =
        ["5h", "5h", "1h"].map(|ttl| serial_of(&issue_with(cluster, "issue/leased", ttl)));
    revoke(cluster, &revoked);
    cluster.run_periodic("pki");
    cluster.advance_seconds(HOUR);
    end_leases(cluster);
    assert_eq!(listed(cluster, "a"), sorted([&first, &second, &revoked]));
}

#[test]
fn a_negative_serial_number_is_not_reported_as_revoked() {
    use rcgen::SigningKey;

    use crate::x509::asn1::{self, sequence};

    let (cluster, key) = (&mut cluster(), rcgen::KeyPair::generate().unwrap());
    let mut params = rcgen::CertificateParams::default();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let ca = params.self_signed(&key).unwrap();
    let bundle = json!({"pem_bundle": ca.pem() + &key.serialize_pem()});
    let imported = cluster.write("pki/issuers/import/bundle", bundle).unwrap();
    let issuer = imported["imported_issuers"][0].as_str().unwrap();
    let leaf = der_of(
        &issue_with(cluster, &format!("issuer/{issuer}/issue/unstored"), "1h")["certificate"],
    );
    let signed = Signed::parse(&leaf).unwrap();
    let fields = asn1::parse_sequence(signed.body).unwrap();
    let mut fields: Vec<_> = fields.iter().map(|field| field.der).collect();
    fields[1] = &[asn1::INTEGER, 2, 0xe3, 0xfb];
    let body = sequence(&fields);
    let signature = asn1::bit_string(&key.sign(&body).unwrap());
    let negative = pem::encode(
        pem::CERTIFICATE,
        &sequence(&[&body, signed.algorithm, &signature]),
    );
    let revoked = cluster.write("pki/revoke", json!({"certificate": negative}));
    assert!(error_of(revoked).contains("negative"));
    assert!(listed(cluster, issuer).is_empty());
    assert_eq!(Serial::parse("-1c05"), None);
}
