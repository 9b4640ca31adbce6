//! Tests of OCSP, against mock responders.

use std::{sync::mpsc, time::Duration};

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::{Engine, engine::general_purpose::STANDARD};
use der::{
    Decode, Encode,
    asn1::{BitString, GeneralizedTime, Null},
    oid::ObjectIdentifier,
};
use rcgen::SigningKey;
use tenure_core::token::Plan;
use x509_cert::spki::AlgorithmIdentifierOwned;
use x509_ocsp::{
    BasicOcspResponse, CertStatus, OcspGeneralizedTime, OcspRequest, OcspResponse, ResponderId,
    ResponseData, RevokedInfo, SingleResponse,
};

use super::*;
use crate::{
    Target, Verb,
    external_call::HttpError,
    x509::asn1::{self, element, sequence},
};

/// The time at which a test cluster starts.
const NOW: u64 = 1_700_000_000;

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
            .ok_or_else(connection_refused)?
            .respond(&request.body))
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
fn only_an_outage_fails_open() {
    let (mut cluster, ca) = (new_cluster(), Identity::ca("ca", None));
    let orders = Identity::client("orders", &ca);
    set_role(
        &mut cluster,
        &ca,
        ocsp_role(json!({"ocsp_fail_open": true})),
    );
    let good = Responder::new(&ca, CertStatus::good());
    for responder in [
        Responder::new(&Identity::ca("ca", None), revoked()),
        Responder::new(&ca, CertStatus::Unknown(Null)),
        Responder {
            is_confused: true,
            ..Responder::new(&ca, revoked())
        },
        Responder {
            this_update: NOW - 3_700,
            ..good
        },
    ] {
        for responders in [[Some(&responder), None], [None, Some(&responder)]] {
            set_responders(&mut cluster, responders);
            assert_fails(log_in(&mut cluster, &[&orders]), "OCSP status");
        }
    }
    let error = |status| Ok(vec![0x30, 3, 0x0a, 1, status]);
    let rejected = HttpError {
        is_outage: false,
        ..connection_refused()
    };
    for (response, is_accepted) in [
        (Err(connection_refused()), true),
        (error(2), true),
        (error(3), true),
        (error(0), false),
        (error(1), false),
        (error(6), false),
        (Ok(b"<html>".to_vec()), false),
        (Err(rejected), false),
    ] {
        let description = format!("{response:?}");
        cluster.downloads = Box::new(move |_| response.clone());
        assert_eq!(
            log_in(&mut cluster, &[&orders]).is_ok(),
            is_accepted,
            "{description}"
        );
    }
    set_role(
        &mut cluster,
        &ca,
        json!({"ocsp_enabled": true, "ocsp_fail_open": true}),
    );
    assert_fails(log_in(&mut cluster, &[&orders]), "names no responder");
}

#[test]
fn a_later_role_does_not_override_an_ocsp_check() {
    let (mut cluster, ca) = (new_cluster(), Identity::ca("ca", None));
    let orders = Identity::client("orders", &ca);
    set_role(&mut cluster, &ca, ocsp_role(json!({})));
    let unchecked = json!({"certificate": ca.pem()});
    cluster.write("auth/cert/certs/later", unchecked).unwrap();
    assert_fails(log_in(&mut cluster, &[&orders]), "unreachable");
    set_responders(&mut cluster, [Some(&Responder::new(&ca, revoked())); 2]);
    assert_fails(log_in(&mut cluster, &[&orders]), "is revoked");
}

#[test]
fn a_query_hashes_the_name_as_the_issuer_encodes_it() {
    let unit = |text| {
        let id = asn1::parse_oid("2.5.4.11").unwrap();
        sequence(&[&id, &element(asn1::UTF8_STRING, &[text])])
    };
    let unsorted = sequence(&[&element(asn1::SET, &[unit("Platform"), unit("IT")])]);
    let (mut cluster, ca) = (new_cluster(), Identity::ca("ca", None));
    // Replaces fields of the signed part, in which 3 is the issuer and 5 the subject.
    let renamed = |identity: &Identity, indexes: &[usize]| {
        let outer = asn1::parse_sequence(identity.certificate.der()).unwrap();
        let fields = asn1::parse_sequence(outer[0].der).unwrap();
        let mut fields: Vec<_> = fields.iter().map(|field| field.der).collect();
        for index in indexes {
            fields[*index] = &unsorted;
        }
        let body = sequence(&fields);
        let signature = asn1::bit_string(&ca.key.sign(&body).unwrap());
        sequence(&[&body, outer[1].der, &signature])
    };
    let certificate = crate::x509::pem::encode("CERTIFICATE", &renamed(&ca, &[3, 5]));
    let role = ocsp_role(json!({"certificate": certificate}));
    cluster.write("auth/cert/certs/app", role).unwrap();
    cluster.client_certificates = vec![renamed(&Identity::client("orders", &ca), &[3]).into()];
    let responder = Responder::new(&ca, CertStatus::good());
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, &unsorted);
    cluster.downloads = Box::new(move |download| {
        let body = &download.body;
        let requests = OcspRequest::from_der(body)
            .unwrap()
            .tbs_request
            .request_list;
        assert_eq!(
            requests[0].req_cert.issuer_name_hash.as_bytes(),
            hash.as_ref()
        );
        Ok(responder.respond(body))
    });
    cluster.log_in("auth/cert/login", json!({})).unwrap();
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
        sender.send(download.body.to_vec()).unwrap();
        Err(connection_refused())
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
