use tenure_core::state::{BackendRows, Store};

use super::*;
use crate::external_call::{ExternalCall, ExternalCalls, Planning};

/// Plans a fetch of the default CRL once, and commits what it writes.
fn plan_fetch(cluster: &mut TestCluster, calls: &ExternalCalls) -> Result<Crl, RequestError> {
    cluster.commit(|context, random| {
        let target = Target::find_unauthenticated(context, "pki/crl", Verb::Read, b"{}").unwrap();
        let planned = target.run_unauthenticated(context, random, calls)?;
        Ok(Plan {
            txn: planned.txn,
            response: Crl::decode(&planned.reply.raw.unwrap().body),
        })
    })
}

fn fetch_is_slow_plan(cluster: &mut TestCluster) -> bool {
    let mut calls = ExternalCalls::default();
    let planning = calls.plan(|calls| plan_fetch(cluster, calls));
    assert!(!calls.login.is_authorized());
    matches!(planning, Planning::Suspended(ExternalCall::SlowPlan))
}

#[test]
fn repeated_plan_omits_only_revocations_after_a_confirmed_revision() {
    let cluster = &mut cluster();
    let (unconfirmed, mut confirmed) = (ExternalCalls::default(), ExternalCalls::default());
    assert!(
        plan_fetch(cluster, &unconfirmed)
            .unwrap()
            .serials
            .is_empty()
    );
    confirmed.confirm_revision(cluster.store.revision());
    let serial = issue_and_revoke(cluster, "1h");
    confirmed.confirm_revision(cluster.store.revision());
    assert!(plan_fetch(cluster, &confirmed).unwrap().serials.is_empty());
    // The first plan may have run on a node that had lost its leadership.
    assert_eq!(plan_fetch(cluster, &unconfirmed).unwrap().serials, [serial]);
}

#[test]
fn crl_lists_each_revocation_at_once_and_is_otherwise_unchanged() {
    let cluster = &mut cluster();
    let empty = Crl::fetch(cluster, "a", "crl");
    assert!(empty.serials.is_empty() && empty.base_number.is_none());
    assert_eq!(empty.next_update - empty.this_update, 72 * HOUR);
    let first = issue_and_revoke(cluster, "1h");
    assert_eq!(listed(cluster, "a"), sorted([&first]));
    let second = issue_and_revoke(cluster, "1h");
    let crl = Crl::fetch(cluster, "a", "crl");
    assert_eq!(crl.serials, sorted([&first, &second]));
    assert_eq!(crl.number, empty.number + 2);
    assert!(!fetch_is_slow_plan(cluster));

    // Neither time, nor issuing, nor packing the entries makes a fetch write anything.
    let der = download(cluster, "crl").body;
    cluster.advance_seconds(HOUR);
    issue(cluster, "1h");
    cluster.run_periodic("pki");
    let before = cluster.store.records().clone();
    assert_eq!(download(cluster, "crl").body, der);
    assert!(*cluster.store.records() == before);
}

/// Fetches one of the CRLs of issuer `a` until it is served without reading its entries.
fn cached(cluster: &mut TestCluster, kind: &str) -> Crl {
    let [built, _] = [(); 2].map(|()| Crl::fetch(cluster, "a", kind));

    cluster.store.take_scanned_rows();
    assert_eq!(Crl::fetch(cluster, "a", kind), built);
    assert_eq!(cluster.store.take_scanned_rows(), 0);
    built
}

#[test]
fn cached_crl_is_never_stale() {
    let cluster = &mut cluster();
    let short = issue_and_revoke(cluster, "1h");
    let first = cached(cluster, "crl");

    issue(cluster, "1h");
    cluster.store.take_scanned_rows();
    assert_eq!(Crl::fetch(cluster, "a", "crl"), first);
    assert_eq!(cluster.store.take_scanned_rows(), 0);

    let long = issue_and_revoke(cluster, "600h");
    assert_eq!(cached(cluster, "crl").serials, sorted([&short, &long]));

    cluster.run_periodic("pki");
    let packed = cached(cluster, "crl");
    cluster.read("pki/crl/rotate").unwrap();
    assert_eq!(cached(cluster, "crl").number, packed.number + 1);

    // Tidy changes only the chunks.
    cluster.advance_seconds(2 * HOUR);
    let tidy = json!({"tidy_revoked_certs": true, "safety_buffer": "1s"});
    cluster.write("pki/tidy", tidy).unwrap();
    cluster.run_periodic("pki");
    let tidied = cached(cluster, "crl");
    assert_eq!(tidied.serials, sorted([&long]));

    cluster.advance_seconds(36 * HOUR);
    assert_eq!(cached(cluster, "crl").number, tidied.number + 1);

    cluster
        .write("pki/config/crl", json!({"expiry": "60h"}))
        .unwrap();
    let shorter = cached(cluster, "crl");
    assert_eq!(shorter.next_update - shorter.this_update, 60 * HOUR);

    cluster
        .patch("pki/issuer/a", json!({"usage": "read-only"}))
        .unwrap();
    let denied = error_of(send(cluster, Verb::Read, "crl", &json!({})));
    assert!(denied.contains("crl-signing"), "{denied}");
}

#[test]
fn crl_whose_signature_was_not_committed_is_not_cached() {
    let cluster = &mut cluster();
    let calls = &ExternalCalls::default();
    let serial = issue_and_revoke(cluster, "1h");
    let before = cluster.store.records().clone();

    let discarded: Result<(), RequestError> = cluster.commit(|context, random| {
        let target = Target::find_unauthenticated(context, "pki/crl", Verb::Read, b"{}").unwrap();
        let planned = target.run_unauthenticated(context, random, calls).unwrap();
        assert!(!planned.txn.is_empty());

        Err(RequestError::invalid("the transaction is discarded"))
    });
    assert!(discarded.is_err() && *cluster.store.records() == before);

    assert_eq!(plan_fetch(cluster, calls).unwrap().serials, [serial]);
    assert!(*cluster.store.records() != before, "no signature is stored");
}

#[test]
fn cached_delta_crl_is_replaced_with_its_base() {
    let cluster = &mut cluster();
    let config = json!({"auto_rebuild": true, "enable_delta": true});
    cluster.write("pki/config/crl", config).unwrap();
    let base = cached(cluster, "crl");
    assert!(cached(cluster, "crl/delta").serials.is_empty());

    cluster.advance_seconds(30 * HOUR);
    let serial = issue_and_revoke(cluster, "600h");
    assert_eq!(cached(cluster, "crl/delta").serials, [serial]);
    assert_eq!(cached(cluster, "crl"), base);

    cluster.advance_seconds(31 * HOUR);
    assert!(cached(cluster, "crl/delta").base_number > Some(base.number));
}

#[test]
fn crl_is_replaced_before_it_expires_and_follows_its_settings() {
    let cluster = &mut cluster();
    let serial = issue_and_revoke(cluster, "600h");
    let first = Crl::fetch(cluster, "a", "crl");
    cluster.advance_seconds(37 * HOUR);
    let second = Crl::fetch(cluster, "a", "crl");
    assert!(second.number > first.number && second.next_update > first.next_update);
    cluster.advance_seconds(200 * HOUR);
    assert_eq!(listed(cluster, "a"), sorted([&serial]));

    let config = cluster.write("pki/config/crl", json!({"expiry": "60m", "disable": true}));
    assert_eq!(config.unwrap()["expiry"], "60m");
    let disabled = Crl::fetch(cluster, "a", "crl");
    assert_eq!(disabled.next_update - disabled.this_update, HOUR);
    assert!(disabled.serials.is_empty());
    (cluster.write("pki/config/crl", json!({"disable": false}))).unwrap();
    assert_eq!(listed(cluster, "a"), sorted([&serial]));
}

#[test]
fn contradictory_settings_are_rejected() {
    let cluster = &mut cluster();
    let before = cluster.read("pki/config/crl").unwrap();
    assert_eq!(before["expiry"], "72h");
    for (data, field) in [
        (json!({"expiry": "0s"}), "expiry"),
        (json!({"ocsp_expiry": "-1h"}), "ocsp_expiry"),
        (json!({"enable_delta": true}), "enable_delta"),
        (
            json!({"auto_rebuild": true, "expiry": "12h"}),
            "auto_rebuild_grace_period",
        ),
        (json!({"unified_crl": true}), "unified_crl"),
    ] {
        let error = error_of(cluster.write("pki/config/crl", data));
        assert!(error.starts_with(&format!("{field}: ")), "{error}");
    }
    assert_eq!(cluster.read("pki/config/crl").unwrap(), before);
}

#[test]
fn auto_rebuild_keeps_the_complete_crl_and_the_delta_has_the_rest() {
    let cluster = &mut cluster();
    assert!(listed(cluster, "a").is_empty());
    let early = issue_and_revoke(cluster, "600h");
    let config = json!({"auto_rebuild": true, "enable_delta": true});
    cluster.write("pki/config/crl", config).unwrap();
    let late = issue_and_revoke(cluster, "600h");
    cluster.run_periodic("pki");
    let (base, delta) = (
        Crl::fetch(cluster, "a", "crl"),
        Crl::fetch(cluster, "a", "crl/delta"),
    );
    assert_eq!(
        (base.serials, delta.serials),
        (sorted([&early]), sorted([&late]))
    );
    assert!(delta.base_number == Some(base.number) && delta.number > base.number);

    cluster.read("pki/crl/rotate").unwrap();
    assert_eq!(listed(cluster, "a"), sorted([&early, &late]));
    assert!(Crl::fetch(cluster, "a", "crl/delta").serials.is_empty());

    let last = issue_and_revoke(cluster, "600h");
    cluster.advance_seconds(59 * HOUR);
    assert_eq!(listed(cluster, "a").len(), 2);
    cluster.advance_seconds(2 * HOUR);
    assert_eq!(listed(cluster, "a"), sorted([&early, &late, &last]));
}

#[test]
fn each_key_has_its_own_crl_which_survives_deleting_the_issuer() {
    let cluster = &mut cluster();
    let root = add_root(cluster, "b", "700h");
    let of_a = issue_and_revoke(cluster, "1h");
    let [of_b, later] =
        [(); 2].map(|()| serial_of(&issue_with(cluster, "issuer/b/issue/web", "1h")));
    revoke(cluster, &of_b);
    assert_eq!(listed(cluster, "a"), sorted([&of_a]));
    let before = Crl::fetch(cluster, "b", "crl");
    assert_eq!(before.serials, sorted([&of_b]));

    cluster.delete("pki/issuer/b").unwrap();
    revoke(cluster, &later);
    let bundle = json!({"pem_bundle": root["certificate"]});
    let imported = cluster.write("pki/issuers/import/cert", bundle).unwrap();
    let after = Crl::fetch(
        cluster,
        imported["imported_issuers"][0].as_str().unwrap(),
        "crl",
    );
    assert_eq!(after.serials, sorted([&of_b, &later]));
    assert!(after.number > before.number);
}

#[test]
fn entries_are_packed_into_few_rows() {
    let cluster = &mut cluster();
    let mut serials: Vec<_> = (0..1_100)
        .map(|_| issue_and_revoke(cluster, "1h"))
        .collect();
    serials.sort();
    let (unpacked, der) = (
        cluster.rows::<BackendRows>().len(),
        download(cluster, "crl").body,
    );
    assert_eq!(Crl::decode(&der).serials, serials);
    assert!(fetch_is_slow_plan(cluster));
    cluster.run_periodic("pki");
    assert!(fetch_is_slow_plan(cluster));
    // The fetch has added its signature, and packing has added two chunks.
    assert_eq!(cluster.rows::<BackendRows>().len(), unpacked - 1_100 + 3);
    assert_eq!(download(cluster, "crl").body, der);
}

#[test]
fn every_format_has_the_same_content() {
    let cluster = &mut cluster();
    let serial = issue_and_revoke(cluster, "1h");
    let certificate = format!("cert/{}", serial.replace(':', "-").to_uppercase());
    let (raw, raw_pem) = (
        format!("{certificate}/raw"),
        format!("{certificate}/raw/pem"),
    );
    for (der, pem, json, field) in [
        ("ca", "ca/pem", "cert/ca", "certificate"),
        ("ca", "ca_chain", "cert/ca_chain", "ca_chain"),
        (
            "issuer/a/der",
            "issuer/a/pem",
            "issuer/a/json",
            "certificate",
        ),
        ("crl", "crl/pem", "cert/crl", "certificate"),
        (
            "crl/delta",
            "crl/delta/pem",
            "cert/delta-crl",
            "certificate",
        ),
        ("crl", "issuer/default/crl/pem", "issuer/a/crl", "crl"),
        (
            raw.as_str(),
            raw_pem.as_str(),
            certificate.as_str(),
            "certificate",
        ),
    ] {
        let der = download(cluster, der).body;
        let text = String::from_utf8(download(cluster, pem).body).unwrap();
        let data = reply_json(send(cluster, Verb::Read, json, &json!({})).unwrap());
        assert!(
            der_of(&json!(text)) == der && der_of(&data[field]) == der,
            "{pem}"
        );
    }
    assert_eq!(
        download(cluster, "crl").content_type,
        "application/pkix-crl"
    );
    assert_eq!(download(cluster, "cert/01/raw").http_status, 204);
    assert_eq!(
        reason(send(cluster, Verb::Read, "cert/01", &json!({}))),
        "SECRET_NOT_FOUND"
    );
    for path in ["crl/rotate", "config/crl", "issuer/a", "tidy-status"] {
        assert!(
            send(cluster, Verb::Read, path, &json!({})).is_err(),
            "{path}"
        );
    }
}

#[test]
fn supplied_entries_are_signed_and_combined() {
    let cluster = &mut cluster();
    add_root(cluster, "b", "700h");
    let serial = issue_and_revoke(cluster, "1h");
    let entry = json!({"serial_number": "01:02", "revocation_time": "2020-01-01T00:00:00Z",
        "extensions": [{"id": "2.5.29.21", "value": "CgEB"}]});
    let path = "pki/issuer/a/sign-revocation-list";
    let signed = cluster.write(path, json!({"crl_number": 7, "revoked_certs": [entry]}));
    let signed = signed.unwrap()["crl"].take();
    assert_eq!(Crl::decode(&der_of(&signed)).number, 7);
    let repeated = cluster.write(path, json!({"revoked_certs": [entry, entry]}));
    assert!(error_of(repeated).starts_with("revoked_certs: entry 2"));
    let mut misspelled = entry.clone();
    misspelled["extensions"][0]["critcal"] = true.into();
    let misspelled = cluster.write(path, json!({"revoked_certs": [misspelled]}));
    assert_eq!(
        error_of(misspelled),
        "unknown field: critcal (did you mean critical?)"
    );

    let own = cluster.read("pki/issuer/a/crl").unwrap()["crl"].take();
    let request = json!({"crl_number": 8, "delta_crl_base_number": 7, "crls": [signed, own, own]});
    let combined = cluster.write("pki/issuer/a/resign-crls", request.clone());
    let combined = Crl::decode(&der_of(&combined.unwrap()["crl"]));
    assert_eq!(combined.serials, sorted([&"01:02".to_owned(), &serial]));
    assert_eq!((combined.number, combined.base_number), (8, Some(7)));
    let foreign = error_of(cluster.write("pki/issuer/b/resign-crls", request));
    assert!(foreign.contains("not signed by this issuer"), "{foreign}");
}

#[test]
fn only_the_complete_crl_names_the_delta_crl() {
    let cluster = &mut cluster();
    let freshest = |cluster: &mut TestCluster, path| {
        let list = CertificateList::from_der(&download(cluster, path).body).unwrap();
        let mut extensions = list.tbs_cert_list.crl_extensions.unwrap().into_iter();
        let found = extensions.find(|one| one.extn_id == rfc5280::ID_CE_FRESHEST_CRL)?;
        x509_cert::ext::pkix::FreshestCrl::from_der(found.extn_value.as_bytes()).unwrap();
        Some(found.extn_value.into_bytes())
    };
    let urls = json!({"delta_crl_distribution_points": "{{cluster_path}}/delta", "enable_templating": true});
    cluster.write("pki/config/urls", urls).unwrap();
    assert_eq!(freshest(cluster, "crl"), None);
    let path = json!({"path": "http://pki.test"});
    cluster.write("pki/config/cluster", path).unwrap();
    assert!(
        freshest(cluster, "crl")
            .unwrap()
            .ends_with(b"http://pki.test/delta")
    );
    assert_eq!(freshest(cluster, "crl/delta"), None);
}
