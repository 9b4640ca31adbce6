//! Tests of CRLs and OCSP, against a mock server.

use std::time::Duration;

use der::{
    Decode, Encode,
    asn1::{BitString, GeneralizedTime, Null},
    oid::ObjectIdentifier,
};
use rcgen::{CertificateRevocationListParams, KeyIdMethod, RevokedCertParams, SigningKey};
use x509_cert::spki::AlgorithmIdentifierOwned;
use x509_ocsp::{
    BasicOcspResponse, CertStatus, OcspGeneralizedTime, OcspRequest, OcspResponse, ResponderId,
    ResponseData, RevokedInfo, SingleResponse,
};

use super::*;

const CRL: &str = "auth/cert/crls/prod";
/// The time at which a test cluster starts.
const NOW: u64 = 1_700_000_000;

fn with_serial(name: &str, issuer: &Identity, serial: u64, is_ca: bool) -> Identity {
    Identity::new(name, Some(issuer), |params| {
        params.serial_number = Some(serial.into());
        if is_ca {
            make_ca(params);
        }
    })
}

/// Returns a CRL that was issued on this day of November 2023.
fn crl(
    ca: &Identity,
    day: u8,
    serials: impl IntoIterator<Item = u64>,
) -> rcgen::CertificateRevocationList {
    let revoked = serials.into_iter().map(|serial| RevokedCertParams {
        serial_number: serial.into(),
        revocation_time: date_time_ymd(2023, 11, 1),
        reason_code: None,
        invalidity_date: None,
    });
    let params = CertificateRevocationListParams {
        this_update: date_time_ymd(2023, 11, day),
        next_update: date_time_ymd(2023, 12, 1),
        crl_number: 1_u64.into(),
        issuing_distribution_point: None,
        revoked_certs: revoked.collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    params.signed_by(&ca.as_issuer()).unwrap()
}

fn upload(cluster: &mut TestCluster, ca: &Identity, serials: impl IntoIterator<Item = u64>) {
    let pem = crl(ca, 1, serials).pem().unwrap();
    cluster.write(CRL, json!({"crl": pem})).unwrap();
}

#[test]
fn a_crl_stops_logins_and_renewals_for_the_whole_chain() {
    let (mut cluster, root) = (new_cluster(), Identity::ca("root", None));
    let prod = with_serial("prod", &root, 5_000, true);
    let orders = with_serial("orders", &prod, 200, false);
    set_role(&mut cluster, &root, json!({}));
    let token = log_in(&mut cluster, &[&orders, &prod]).unwrap().id;
    for serials in [1..1_200, 5_000..5_001] {
        upload(&mut cluster, &prod, serials.clone());
        let listed = cluster.read(CRL).unwrap();
        assert_eq!(
            listed["serials"].as_object().unwrap().len(),
            serials.count()
        );
        assert_fails(log_in(&mut cluster, &[&orders, &prod]), "revoked");
        for unbound in [true, false] {
            cluster
                .write(CONFIG, json!({"disable_binding": unbound}))
                .unwrap();
            assert_fails(cluster.renew(&token), "revoked");
        }
    }
    let complete = crl(&prod, 1, [200]).pem().unwrap();
    for file in [root.pem(), format!("{complete}{}", &complete[..100])] {
        let written = cluster.write(CRL, json!({"crl": file}));
        assert_fails(written, "failed to parse CRL");
    }
    assert_fails(cluster.write(CRL, json!({})), "exactly one");
    assert_eq!(cluster.read(CRL).unwrap()["serials"], json!({"5000": {}}));
    upload(&mut cluster, &prod, []);
    cluster.renew(&token).unwrap();
    upload(&mut cluster, &prod, [200]);
    cluster.delete(CRL).unwrap();
    assert_fails(cluster.read(CRL), "no such CRL");
    log_in(&mut cluster, &[&orders, &prod]).unwrap();
}

#[test]
fn a_downloaded_crl_is_refreshed_and_survives_failures() {
    let (mut cluster, ca) = (new_cluster(), Identity::ca("ca", None));
    let orders = with_serial("orders", &ca, 7, false);
    set_role(&mut cluster, &ca, json!({}));
    let source = json!({"url": "http://crl.test/prod"});
    assert_fails(
        cluster.write(CRL, source.clone()),
        "url: failed to download",
    );
    let serve = |cluster: &mut TestCluster, file: Result<Vec<u8>, String>| {
        cluster.downloads = Box::new(move |_| file.clone());
        cluster.advance_seconds(300);
        cluster.run_periodic("auth/cert");
    };
    let empty = crl(&ca, 1, []).der().to_vec();
    serve(&mut cluster, Ok(empty.clone()));
    for path in ["auth/cert/crls/first", CRL] {
        cluster.write(path, source.clone()).unwrap();
    }
    assert_eq!(
        cluster.read(CRL).unwrap()["cdp"]["valid_until"],
        "2023-12-01T00:00:00Z"
    );
    log_in(&mut cluster, &[&orders]).unwrap();
    serve(&mut cluster, Ok(crl(&ca, 2, [7]).der().to_vec()));
    cluster.delete("auth/cert/crls/first").unwrap();
    for (file, problem) in [
        (Err("refused".to_owned()), "refused"),
        (Ok(b"<html>".to_vec()), "failed to parse"),
        (Ok(empty), "older"),
    ] {
        serve(&mut cluster, file);
        assert_fails(log_in(&mut cluster, &[&orders]), "revoked");
        let warnings = cluster.read_with(CRL, json!({})).unwrap().warnings;
        assert!(warnings[0].contains(problem), "{warnings:?}");
    }
}

/// A responder's behaviour.
#[derive(Clone)]
struct Responder {
    status: CertStatus,
    key_pem: String,
    certificate: x509_cert::Certificate,
    this_update: u64,
    /// Whether it responds about another serial number.
    is_confused: bool,
}

impl Responder {
    fn new(signer: &Identity, status: CertStatus) -> Self {
        Self {
            status,
            key_pem: signer.key.serialize_pem(),
            certificate: x509_cert::Certificate::from_der(signer.certificate.der()).unwrap(),
            this_update: NOW - 600,
            is_confused: false,
        }
    }

    fn respond(&self, request: &[u8]) -> Vec<u8> {
        let mut requests = OcspRequest::from_der(request)
            .unwrap()
            .tbs_request
            .request_list;
        let mut cert_id = requests.remove(0).req_cert;
        if self.is_confused {
            cert_id.serial_number = 1_u8.into();
        }
        let data = ResponseData {
            version: Default::default(),
            responder_id: ResponderId::ByName(self.certificate.tbs_certificate.subject.clone()),
            produced_at: time(self.this_update),
            responses: vec![SingleResponse {
                cert_id,
                cert_status: self.status,
                this_update: time(self.this_update),
                next_update: Some(time(self.this_update + 3_600)),
                single_extensions: None,
            }],
            response_extensions: None,
        };
        let key = KeyPair::from_pem(&self.key_pem).unwrap();
        let signature = key.sign(&data.to_der().unwrap()).unwrap();
        let response = BasicOcspResponse {
            tbs_response_data: data,
            // ECDSA with SHA-256.
            signature_algorithm: AlgorithmIdentifierOwned {
                oid: ObjectIdentifier::new_unwrap("1.2.840.10045.4.3.2"),
                parameters: None,
            },
            signature: BitString::from_bytes(&signature).unwrap(),
            certs: Some(vec![self.certificate.clone()]),
        };
        OcspResponse::successful(response)
            .unwrap()
            .to_der()
            .unwrap()
    }
}

fn time(seconds: u64) -> OcspGeneralizedTime {
    OcspGeneralizedTime(GeneralizedTime::from_unix_duration(Duration::from_secs(seconds)).unwrap())
}

fn revoked() -> CertStatus {
    CertStatus::Revoked(RevokedInfo {
        revocation_time: time(NOW - 900),
        revocation_reason: None,
    })
}

/// Sets the responders at `http://a.test` and `http://b.test`. `None` is unreachable.
fn set_responders(cluster: &mut TestCluster, responders: [Option<&Responder>; 2]) {
    let responders = responders.map(Option::<&Responder>::cloned);
    cluster.downloads = Box::new(move |request| {
        let responder = responders[usize::from(request.url == "http://b.test")].as_ref();
        Ok(responder
            .ok_or("refused")?
            .respond(&request.post.as_ref().unwrap().1))
    });
}

fn ocsp_role(mut fields: Value) -> Value {
    fields["ocsp_enabled"] = json!(true);
    fields["ocsp_servers_override"] = json!("http://a.test,http://b.test");
    fields
}

#[test]
fn an_ocsp_response_must_be_authentic_current_and_for_the_certificate() {
    let (mut cluster, ca) = (new_cluster(), Identity::ca("ca", None));
    let orders = Identity::client("orders", &ca);
    let delegate = |issuer| {
        Identity::new("ocsp", Some(issuer), |params| {
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::OcspSigning];
        })
    };
    let other_ca = Identity::ca("ca", None);
    let good = |signer: &Identity| Responder::new(signer, CertStatus::good());
    let at = |this_update| Responder {
        this_update,
        ..good(&ca)
    };
    set_role(
        &mut cluster,
        &ca,
        ocsp_role(json!({"ocsp_this_update_max_age": "20m"})),
    );
    for (responder, problem) in [
        (good(&ca), None),
        (good(&delegate(&ca)), None),
        (good(&orders), Some("not signed by a trusted")),
        (good(&delegate(&other_ca)), Some("not signed by a trusted")),
        (at(NOW - 1_300), Some("outdated")),
        (at(NOW + 600), Some("outdated")),
        (
            Responder {
                is_confused: true,
                ..good(&ca)
            },
            Some("another certificate"),
        ),
        (
            Responder::new(&ca, CertStatus::Unknown(Null)),
            Some("does not know"),
        ),
        (Responder::new(&ca, revoked()), Some("revoked")),
    ] {
        set_responders(&mut cluster, [Some(&responder); 2]);
        match problem {
            Some(problem) => assert_fails(log_in(&mut cluster, &[&orders]), problem),
            None => drop(log_in(&mut cluster, &[&orders]).unwrap()),
        }
    }
    // A CA that may sign responses does not become trusted for logins.
    set_role(
        &mut cluster,
        &ca,
        ocsp_role(json!({"ocsp_ca_certificates": other_ca.pem()})),
    );
    set_responders(&mut cluster, [Some(&good(&delegate(&other_ca))); 2]);
    log_in(&mut cluster, &[&orders]).unwrap();
    assert_fails(
        log_in(&mut cluster, &[&Identity::client("orders", &other_ca)]),
        UNTRUSTED,
    );
    set_responders(&mut cluster, [Some(&at(NOW - 3_700)); 2]);
    assert_fails(log_in(&mut cluster, &[&orders]), "outdated");
}

#[test]
fn ocsp_settings_decide_between_responders() {
    let (mut cluster, ca) = (new_cluster(), Identity::ca("ca", None));
    let orders = Identity::client("orders", &ca);
    let [good, revoked] = [CertStatus::good(), revoked()].map(|status| Responder::new(&ca, status));
    let (good, revoked) = (Some(&good), Some(&revoked));
    for (query_all, fail_open, responders, is_accepted) in [
        (false, false, [None, good], true),
        (false, false, [good, revoked], true),
        (false, false, [None, None], false),
        (false, true, [None, None], true),
        (false, true, [None, revoked], false),
        (true, false, [good, good], true),
        (true, false, [None, good], false),
        (true, true, [good, revoked], false),
    ] {
        let settings = json!({"ocsp_query_all_servers": query_all, "ocsp_fail_open": fail_open});
        set_role(&mut cluster, &ca, ocsp_role(settings.clone()));
        set_responders(&mut cluster, responders);
        assert_eq!(
            log_in(&mut cluster, &[&orders]).is_ok(),
            is_accepted,
            "{settings}"
        );
    }
    // A role that trusts only the client's certificate finds the issuer in the presented chain.
    set_responders(&mut cluster, [good; 2]);
    for fail_open in [true, false] {
        let role = ocsp_role(json!({"ocsp_fail_open": fail_open}));
        set_role(&mut cluster, &orders, role);
        assert_fails(log_in(&mut cluster, &[&orders]), "issuer is not known");
    }
    let token = log_in(&mut cluster, &[&orders, &ca]).unwrap().id;
    for unbound in [false, true] {
        cluster
            .write(CONFIG, json!({"disable_binding": unbound}))
            .unwrap();
        for (responder, reason) in [(None, "SYSTEM_UNREACHABLE"), (revoked, "NOT_RENEWABLE")] {
            set_responders(&mut cluster, [responder; 2]);
            assert_eq!(cluster.renew(&token).err().unwrap().reason, reason);
        }
    }
}
