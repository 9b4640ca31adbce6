//! Tests of CRLs, against a mock server.

use rcgen::{
    CertificateRevocationListParams, CrlDistributionPoint, CrlIssuingDistributionPoint,
    KeyIdMethod, RevokedCertParams, SerialNumber,
};
use tenure_core::token::identify;

use super::*;
use crate::external_call::HttpError;

const CRL: &str = "auth/cert/crls/prod";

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
fn serve(cluster: &mut TestCluster, file: Result<Vec<u8>, HttpError>) {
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
        (Err(connection_refused()), "refused"),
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
    assert_eq!(
        cluster.read(secure).unwrap()["serials"],
        json!({"7": {}, "8": {}})
    );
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

#[test]
fn rotating_a_ca_undoes_no_revocation() {
    for (url, next_name) in [
        ("https://crl.test", "next"),
        ("https://crl.test", "ca"),
        ("http://crl.test", "ca"),
    ] {
        let (mut cluster, ca) = (new_cluster(), Identity::ca("ca", None));
        let next = Identity::ca(next_name, None);
        let role = json!({"certificate": ca.pem() + &next.pem()});
        cluster.write("auth/cert/certs/app", role).unwrap();
        serve(&mut cluster, Ok(crl(&ca, 2, [6, 7]).der().to_vec()));
        cluster.write(CRL, json!({"url": url})).unwrap();
        serve(&mut cluster, Ok(crl(&ca, 3, [7]).der().to_vec()));
        assert_eq!(cluster.read(CRL).unwrap()["serials"], json!({"7": {}}));
        // The first CRL of the next CA was signed before the last one of the old CA.
        for file in [crl(&next, 1, [8]), crl(&next, 4, [8])] {
            serve(&mut cluster, Ok(file.der().to_vec()));
            let read = cluster.read_with(CRL, json!({})).unwrap();
            assert!(read.warnings[0].contains("stay revoked"));
            assert_eq!(reply_json(read)["serials"], json!({"7": {}, "8": {}}));
        }
        let stolen = with_serial("laptop", &ca, 7, false);
        assert_fails(log_in(&mut cluster, &[&stolen]), "revoked");
    }
}

#[test]
fn every_crl_in_a_file_counts() {
    let (mut cluster, ca) = (new_cluster(), Identity::ca("ca", None));
    let [first, second] = [7, 8].map(|serial| crl(&ca, 1, [serial]).pem().unwrap());
    let file = first.replace("-----END", "\n-----END") + &second.replace("X509 CRL", "CRL");
    cluster.write(CRL, json!({"crl": file})).unwrap();
    assert_eq!(
        cluster.read(CRL).unwrap()["serials"],
        json!({"7": {}, "8": {}})
    );
    let headless = format!("{}{second}", &first[40..]);
    assert_fails(
        cluster.write(CRL, json!({"crl": headless})),
        "failed to parse CRL",
    );
}

#[test]
fn a_restore_revives_no_certificate_that_a_later_crl_lists() {
    for has_earlier_crl in [false, true] {
        let (mut cluster, root) = (new_cluster(), Identity::ca("root", None));
        let [stolen, other] = [7, 8].map(|serial| with_serial("orders", &root, serial, false));
        set_role(&mut cluster, &root, json!({}));
        if has_earlier_crl {
            upload(&mut cluster, &root, 100..2_000);
        }
        let snapshot = cluster.store.clone();

        upload(&mut cluster, &root, [7]);
        cluster.restore(&snapshot);

        assert!(log_in(&mut cluster, &[&stolen]).is_err());
        assert!(log_in(&mut cluster, &[&other]).is_ok());
    }
}
