//! Tests of CRLs and OCSP, against a mock server.

use std::{sync::mpsc, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use der::{
    Decode, Encode,
    asn1::{BitString, GeneralizedTime, Null},
    oid::ObjectIdentifier,
};
use rcgen::{
    CertificateRevocationListParams, CrlDistributionPoint, CrlIssuingDistributionPoint,
    KeyIdMethod, RevokedCertParams, SerialNumber, SigningKey,
};
use tenure_core::token::{Plan, identify};
use x509_cert::spki::AlgorithmIdentifierOwned;
use x509_ocsp::{
    BasicOcspResponse, CertStatus, OcspGeneralizedTime, OcspRequest, OcspResponse, ResponderId,
    ResponseData, RevokedInfo, SingleResponse,
};

use super::*;
use crate::{Target, Verb};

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
    let params = crl_params(day, serials.into_iter().map(SerialNumber::from));
    params.signed_by(&ca.as_issuer()).unwrap()
}

fn crl_params(
    day: u8,
    serials: impl Iterator<Item = SerialNumber>,
) -> CertificateRevocationListParams {
    let revoked = serials.map(|serial_number| RevokedCertParams {
        serial_number,
        revocation_time: date_time_ymd(2023, 11, 1),
        reason_code: None,
        invalidity_date: None,
    });
    CertificateRevocationListParams {
        this_update: date_time_ymd(2023, 11, day),
        next_update: date_time_ymd(2023, 12, 1),
        crl_number: 1_u64.into(),
        issuing_distribution_point: None,
        revoked_certs: revoked.collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    }
}

/// Serves a file at every URL, and lets the mount refresh its CRLs.
fn serve(cluster: &mut TestCluster, file: Result<Vec<u8>, String>) {
    cluster.downloads = Box::new(move |_| file.clone());
    cluster.advance_seconds(300);
    cluster.run_periodic("auth/cert");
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
    for serials in [0..1_200, 5_000..5_001] {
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

#[test]
fn over_plain_http_only_the_ca_can_undo_a_revocation() {
    let (mut cluster, ca) = (new_cluster(), Identity::ca("ca", None));
    let (namesake, other) = (Identity::ca("ca", None), Identity::ca("other", None));
    let role = json!({"certificate": ca.pem() + &other.pem()});
    cluster.write("auth/cert/certs/app", role).unwrap();
    serve(&mut cluster, Ok(crl(&ca, 1, [7]).der().to_vec()));
    let secure = "auth/cert/crls/secure";
    for (path, url) in [(CRL, "http://crl.test"), (secure, "https://crl.test")] {
        cluster.write(path, json!({"url": url})).unwrap();
    }
    let mut partition = crl_params(2, std::iter::empty());
    partition.issuing_distribution_point = Some(CrlIssuingDistributionPoint {
        distribution_point: CrlDistributionPoint {
            uris: vec!["http://crl.test/2".to_owned()],
        },
        scope: None,
    });
    for file in [
        crl(&ca, 1, [8]),
        crl(&other, 2, []),
        partition.signed_by(&ca.as_issuer()).unwrap(),
        crl(&namesake, 30, []),
    ] {
        serve(&mut cluster, Ok(file.der().to_vec()));
        let read = cluster.read_with(CRL, json!({})).unwrap();
        assert!(read.warnings[0].contains("stay revoked"));
        assert_eq!(reply_json(read)["serials"], json!({"7": {}, "8": {}}));
    }
    assert_eq!(cluster.read(secure).unwrap()["serials"], json!({}));
    serve(&mut cluster, Ok(crl(&ca, 2, [9]).der().to_vec()));
    let read = cluster.read_with(CRL, json!({})).unwrap();
    assert!(read.warnings.is_empty(), "{:?}", read.warnings);
    assert_eq!(reply_json(read)["serials"], json!({"9": {}}));
}

#[test]
fn a_crl_holds_100_000_serial_numbers_of_20_bytes() {
    let (mut cluster, ca) = (new_cluster(), Identity::ca("ca", None));
    set_role(&mut cluster, &ca, json!({}));
    let serial =
        |index: u32| SerialNumber::from([&[0x40; 16][..], &index.to_be_bytes()[..]].concat());
    let file = crl_params(1, (0..100_000).map(serial)).signed_by(&ca.as_issuer());
    serve(&mut cluster, Ok(file.unwrap().der().to_vec()));
    let source = json!({"url": "https://crl.test"}).to_string();
    let root = cluster.root.clone();
    let written = cluster.execute(|context, random, calls| {
        let (caller, request) = (
            identify(context, &root)?,
            TestRequest::Write(source.as_bytes()),
        );
        let planned = plan_with(context, &caller, (CRL, request), random, calls)?;
        // The replicated store allows 2 MiB.
        assert!(planned.txn.size_bytes() < (2 << 20) - (32 << 10));
        Ok(planned)
    });
    written.unwrap();
    for (index, is_accepted) in [(0, false), (99_999, false), (100_000, true)] {
        let client = Identity::new("orders", Some(&ca), |params| {
            params.serial_number = Some(serial(index));
        });
        assert_eq!(log_in(&mut cluster, &[&client]).is_ok(), is_accepted);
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

#[test]
fn the_pki_engine_serves_as_a_responder() {
    let mut cluster = new_cluster();
    cluster.mount("pki", &crate::secrets::pki::BACKEND);
    let root = json!({"common_name": "ca", "key_type": "ec", "ttl": "24h"});
    let root = cluster.write("pki/root/generate/internal", root).unwrap();
    let urls = json!({"ocsp_servers": "http://pki.test/v1/pki/ocsp"});
    cluster.write("pki/config/urls", urls).unwrap();
    let role = json!({"allow_any_name": true, "key_type": "ec", "ttl": "1h"});
    cluster.write("pki/roles/app", role).unwrap();
    let issued = cluster
        .write("pki/issue/app", json!({"common_name": "orders"}))
        .unwrap();
    let role = json!({"certificate": root["certificate"], "ocsp_enabled": true});
    cluster.write("auth/cert/certs/app", role).unwrap();
    let leaf = pem::parse(issued["certificate"].as_str().unwrap()).unwrap();
    cluster.client_certificates = vec![leaf.into_contents().into()];

    // The mock cannot call the cluster, so a first login only records the query.
    let (sender, queries) = mpsc::channel();
    cluster.downloads = Box::new(move |download| {
        sender.send(download.post.clone().unwrap().1).unwrap();
        Err("refused".to_owned())
    });
    assert_fails(cluster.log_in("auth/cert/login", json!({})), "unreachable");
    let query = json!({"request": STANDARD.encode(queries.try_recv().unwrap())}).to_string();
    let log_in = |cluster: &mut TestCluster| {
        let reply = cluster.execute(|context, random, calls| {
            let target =
                Target::find_unauthenticated(context, "pki/ocsp", Verb::Write, query.as_bytes());
            let planned = target
                .unwrap()
                .run_unauthenticated(context, random, calls)?;
            Ok(Plan {
                txn: planned.txn,
                response: planned.reply,
            })
        });
        let response = reply.unwrap().raw.unwrap().body;
        cluster.downloads = Box::new(move |_| Ok(response.clone()));
        cluster.log_in("auth/cert/login", json!({}))
    };
    log_in(&mut cluster).unwrap();
    let serial = json!({"serial_number": issued["serial_number"]});
    cluster.write("pki/revoke", serial).unwrap();
    assert_fails(log_in(&mut cluster), "is revoked");
}
