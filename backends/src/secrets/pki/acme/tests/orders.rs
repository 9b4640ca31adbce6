//! Orders, challenges and finalization.

use std::{cell::RefCell, rc::Rc};

use tenure_core::state::BackendRows;

use super::*;
use crate::{
    acme::{ChallengeCall, ChallengeError, ChallengeKind},
    limits::{ACME_OPEN_ORDERS_MAX, ACME_ORDER_NAMES_MAX},
};

const NAME: &[&str] = &["a.shop.test"];

impl Server {
    /// Passes all challenges, and returns the list to which each is added.
    fn record_challenges(&mut self) -> Rc<RefCell<Vec<ChallengeCall>>> {
        let calls: Rc<RefCell<Vec<_>>> = Rc::default();
        let recorded = Rc::clone(&calls);
        self.0.challenges = Box::new(move |call| {
            recorded.borrow_mut().push(call.clone());
            Ok(())
        });
        calls
    }
}

#[test]
fn order_accepts_only_host_names_that_the_role_allows() {
    let mut server = Server::new();
    let client = server.account();
    for name in ["a.other.test", "shop.test", "localdomain", "a.localdomain"] {
        assert_eq!(
            server.order(&client, &["a.shop.test", name]).problem(),
            "rejectedIdentifier"
        );
    }

    server.role(
        "web",
        &json!({"allow_any_name": true, "enforce_hostnames": false}),
    );
    for name in [
        "",
        "*",
        "localhost",
        "a.LocalHost",
        "10.0.0.1",
        "10.0.0.0x1",
        "a.test.",
        "a*.b.test",
        "*.*.test",
        "a@b.test",
        "a.test/b",
        "a.test:22",
        "ü.test",
    ] {
        assert_eq!(
            server.order(&client, &[name]).problem(),
            "rejectedIdentifier",
            "{name}"
        );
    }

    let valid = json!({"identifiers": [{"type": "dns", "value": "a.test"}]});
    for (changes, expected) in [
        (json!({"identifiers": []}), "malformed"),
        (
            json!({"identifiers": [{"type": "ip", "value": "10.0.0.1"}]}),
            "unsupportedIdentifier",
        ),
        (json!({"notAfter": "2030-01-01T00:00:00Z"}), "malformed"),
        (json!({"replaces": "no dot"}), "malformed"),
        (
            json!({"profile": "long", "status": "", "notBefore": ""}),
            "",
        ),
    ] {
        let payload = merged(valid.clone(), &changes);
        assert_eq!(
            server
                .post(&client, &client.url("new-order"), &payload)
                .problem(),
            expected
        );
    }

    let payload = merged(valid, &json!({"replaces": "AQ.AIc"}));
    assert_eq!(
        server
            .post(&client, &client.url("new-order"), &payload)
            .json["replaces"],
        "AQ.AIc"
    );
}

#[test]
fn certificate_has_only_the_proven_names() {
    let mut server = Server::new();
    let (client, other, owner) = (server.account(), server.account(), Client::new());
    let names = ["WWW.shop.test", "*.eu.shop.test"];
    let order = server.order(&client, &names).ok();
    assert_eq!(order.json["identifiers"][0]["value"], names[0]);
    let csr = owner.csr(Some("www.SHOP.test"), &names[1..]);

    for authorization in order.json["authorizations"].as_array().unwrap() {
        assert_eq!(
            server.finalize(&client, &order, &csr).problem(),
            "orderNotReady"
        );
        assert_eq!(
            server.fetch(&other, text(authorization)).raw.http_status,
            404
        );
        server.prove(&client, authorization).ok();
    }
    assert_eq!(server.finalize(&other, &order, &csr).raw.http_status, 404);

    for wrong in [
        owner.csr(None, &names[1..]),
        owner.csr(None, &[names[0], names[1], "b.shop.test"]),
        owner.csr(None, &[names[0], names[1], "10.0.0.1"]),
        owner.csr(Some("b.shop.test"), &names),
        client.csr(None, &names),
        json!({"csr": "MAA"}),
    ] {
        assert_eq!(server.finalize(&client, &order, &wrong).problem(), "badCSR");
    }

    let extras = merged(
        csr.clone(),
        &json!({"alt_names": "b.shop.test", "ttl": "600h"}),
    );
    let finalized = server.finalize(&client, &order, &extras).ok();
    assert_eq!(
        server.finalize(&client, &order, &csr).problem(),
        "orderNotReady"
    );

    let download = server.fetch(&client, text(&finalized.json["certificate"]));
    let with_role = merged(download.summary(), &json!({"role": "web"}));
    assert_eq!(with_role, finalized.summary());
    let der = pem::parse(download.raw.body).unwrap().into_contents();
    let issued = Issued { der, owner };
    assert_eq!(issued.names(), ["www.shop.test", "*.eu.shop.test"]);
    assert_eq!(issued.fields().subject.to_string(), "CN=www.shop.test");
    assert_eq!(issued.not_after(), server.0.now.as_seconds() + DAY);

    let summary = finalized.summary();
    assert_eq!(
        (&summary["account"], &summary["names"]),
        (&json!(client.id()), &json!(issued.names()))
    );
    let listed = server
        .0
        .request("pki/certs/detailed", TestRequest::List("", 9))
        .unwrap();
    assert!(listed.key_info[text(&summary["serial_number"])].contains(client.id()));
}

#[test]
fn challenge_looks_for_the_accounts_proof_once() {
    let mut server = Server::new();
    let (client, calls) = (server.account(), server.record_challenges());
    let order = server
        .order(&client, &["A.shop.test", "*.b.shop.test"])
        .ok();
    let [host, wildcard] = [0, 1].map(|index| {
        server
            .fetch(&client, text(&order.json["authorizations"][index]))
            .json
    });

    let (http, dns) = (&host["challenges"][0], &wildcard["challenges"][0]);
    assert_eq!(
        (&wildcard["wildcard"], &wildcard["challenges"][1]),
        (&json!(true), &Value::Null)
    );
    let by_http = text(&dns["url"]).replace("dns-01", "http-01");
    assert_eq!(
        server.post(&client, &by_http, &json!({})).raw.http_status,
        404
    );
    assert_eq!(
        server.fetch(&client, text(&http["url"])).json["status"],
        "pending"
    );

    for challenge in [http, dns, http] {
        let response = server.post(&client, text(&challenge["url"]), &json!({}));
        assert_eq!(response.json["status"], "valid");
        assert!(response.raw.links[0].ends_with(r#">;rel="up""#));
    }

    let [in_file, in_record] = [http, dns].map(|one| client.key_authorization(text(&one["token"])));
    let calls = calls
        .take()
        .into_iter()
        .map(|call| (call.kind, call.domain, call.expected));
    let expected = [
        (ChallengeKind::Http, "a.shop.test".to_owned(), in_file),
        (
            ChallengeKind::Dns,
            "b.shop.test".to_owned(),
            encode(digest(&SHA256, in_record.as_bytes())),
        ),
    ];
    assert_eq!(Vec::from_iter(calls), expected);
}

#[test]
fn failed_or_deactivated_authorization_ends_its_order() {
    let mut server = Server::new();
    let client = server.account();
    let deactivated = server.ready_order(&client, NAME);
    let authorization = text(&deactivated.json["authorizations"][0]);
    server
        .post(&client, authorization, &json!({"status": "deactivated"}))
        .ok();

    server.0.challenges = Box::new(|_| Err(ChallengeError::Dns("no record".to_owned())));
    let failed = server.order(&client, NAME).ok();
    let attempt = server
        .prove(&client, &failed.json["authorizations"][0])
        .ok();
    assert_eq!(attempt.summary()["problem"], "dns");

    server.0.challenges = Box::new(|_| Ok(()));
    let again = server
        .prove(&client, &failed.json["authorizations"][0])
        .json;
    assert_eq!(
        (&again["status"], &again["error"]["detail"]),
        (&json!("invalid"), &json!("no record"))
    );

    for order in [deactivated, failed] {
        assert_eq!(
            server.fetch(&client, &order.raw.location).json["status"],
            "invalid"
        );
        let csr = Client::new().csr(None, NAME);
        assert_eq!(
            server.finalize(&client, &order, &csr).problem(),
            "orderNotReady"
        );
    }
}

#[test]
fn only_the_root_namespace_can_permit_loopback() {
    const ADDRESSES: [&str; 5] = [
        "127.0.0.1",
        "::ffff:127.0.0.1",
        "10.0.0.1",
        "10.1.0.1",
        "224.0.0.1",
    ];
    let allowed = |cluster, permitted: &str, excluded: &str| {
        let mut server = Server::in_cluster(cluster);
        server.configure(json!({
            "challenge_permitted_ip_ranges": permitted, "challenge_excluded_ip_ranges": excluded,
        }));
        let (client, calls) = (server.account(), server.record_challenges());
        server.ready_order(&client, NAME);
        let rules = calls.take().remove(0).addresses;
        ADDRESSES.map(|address| rules.allows(address.parse().unwrap()))
    };

    let permitted = "127.0.0.1,10.0.0.0/16";
    assert_eq!(
        allowed(TestCluster::new(1), "", ""),
        [false, false, true, true, false]
    );
    assert_eq!(
        allowed(TestCluster::new(1), permitted, ""),
        [true, true, true, false, false]
    );
    assert_eq!(
        allowed(TestCluster::new(1), permitted, "0.0.0.0/0"),
        [false; 5]
    );
    assert_eq!(
        allowed(TestCluster::in_tenant(1), permitted, ""),
        [false, false, true, false, false]
    );
}

#[test]
fn finalization_checks_the_current_settings() {
    let other_issuer =
        json!({"common_name": "B", "issuer_name": "b", "key_type": "ec", "ttl": "9h"});
    let web = |more| merged(json!({"allow_any_name": true, "key_type": "any"}), &more);
    for (path, settings, expected) in [
        (
            "roles/web",
            web(json!({"allow_any_name": false})),
            "rejectedIdentifier",
        ),
        ("roles/web", web(json!({"key_type": "rsa"})), "badCSR"),
        ("roles/web", web(json!({"no_store": true})), "unauthorized"),
        (
            "roles/web",
            web(json!({"server_flag": false})),
            "unauthorized",
        ),
        ("config/acme", json!({"enabled": false}), "malformed"),
        (
            "config/acme",
            json!({"allowed_issuers": "b"}),
            "unauthorized",
        ),
        ("config/acme", json!({"allowed_issuers": "b,ca"}), ""),
        (
            "config/acme",
            json!({"default_directory_policy": "forbid", "allowed_roles": "*"}),
            "unauthorized",
        ),
        ("issuer/ca/revoke", json!({}), "serverInternal"),
    ] {
        let mut server = Server::new();
        server.write("root/generate/internal", other_issuer.clone());
        let client = server.account();
        let order = server.ready_order(&client, NAME);

        server.write(path, settings.clone());
        let response = server.finalize(&client, &order, &Client::new().csr(None, NAME));
        assert_eq!(response.problem(), expected, "{settings}");
    }
}

#[test]
fn order_can_have_a_hundred_names() {
    let mut server = Server::new();
    let client = server.account();
    let label = "a".repeat(60);
    let names = (0..=ACME_ORDER_NAMES_MAX)
        .map(|number| format!("n{number}.{label}.{label}.{label}.shop.test"));
    let names: Vec<_> = names.collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();

    assert_eq!(server.order(&client, &names).problem(), "malformed");
    let issued = server.issue(&client, &names[1..]);
    assert_eq!(issued.names(), names[1..]);
    assert!(issued.fields().subject.is_empty());
}

#[test]
fn only_unfinished_orders_count_and_expired_ones_are_deleted() {
    let mut server = Server::new();
    let (client, other) = (server.account(), server.account());
    server.issue(&client, NAME);
    let rows = server.0.rows::<BackendRows>().len();

    let ready = server.ready_order(&client, NAME);
    let mut pending: Vec<_> = (1..ACME_OPEN_ORDERS_MAX)
        .map(|_| server.order(&client, NAME).ok())
        .collect();
    let limited = server.order(&client, NAME);
    assert_eq!(limited.problem(), "rateLimited");
    assert!(limited.raw.retry_after_seconds > 0);
    server.order(&other, NAME).ok();

    let abandoned = pending.remove(0).json["authorizations"][0].take();
    server
        .post(&client, text(&abandoned), &json!({"status": "deactivated"}))
        .ok();
    server.order(&client, NAME).ok();

    server.0.advance_seconds(DAY);
    let csr = Client::new().csr(None, NAME);
    assert_eq!(server.finalize(&client, &ready, &csr).raw.http_status, 404);
    server.order(&client, NAME).ok();

    server.0.run_periodic("pki");
    // The second account has gained a record of its activity.
    assert_eq!(server.0.rows::<BackendRows>().len(), rows + 1);
}
