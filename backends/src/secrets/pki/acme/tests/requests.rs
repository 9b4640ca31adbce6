//! The settings, the directories, and what every signed request must satisfy.

use super::*;
use crate::{jose::jws, secrets::pki::acme::is_protocol_path};

#[test]
fn defaults_require_a_binding_and_expose_only_the_default_role() {
    let mut cluster = TestCluster::new(1);
    cluster.mount("pki", &BACKEND);
    let mut server = Server(cluster);
    server.role("web", &json!({}));
    server.role("other", &json!({}));
    assert_eq!(server.get("acme/directory").raw.http_status, 404);

    server.write("config/cluster", json!({"path": format!("{ORIGIN}pki")}));
    server.configure(json!({"enabled": true, "default_directory_policy": "role:web"}));
    let directory = server.get("acme/directory").ok().json;
    assert_eq!(directory["newOrder"], format!("{ORIGIN}pki/acme/new-order"));
    assert_eq!(directory["meta"]["externalAccountRequired"], true);

    let rejected = server.register(&mut Client::new(), &json!({}));
    assert_eq!(rejected.problem(), "externalAccountRequired");
    let detail = text(&rejected.json["detail"]);
    assert!(detail.contains("new-eab") && detail.contains("eab_policy"));

    server.get("roles/web/acme/directory").ok();
    assert_eq!(
        server.get("roles/other/acme/directory").problem(),
        "unauthorized"
    );
}

#[test]
fn invalid_settings_are_rejected_with_their_cause() {
    let mut server = Server::new();
    server.role("fleeting", &json!({"no_store": true}));
    server.role("clients", &json!({"server_flag": false}));
    let before = server.0.store.records().clone();

    for (settings, cause) in [
        (
            json!({"default_directory_policy": "sign-verbatim"}),
            "through a role",
        ),
        (json!({"default_directory_policy": "role:"}), "role:NAME"),
        (
            json!({"default_directory_policy": "role:fleeting"}),
            "no_store",
        ),
        (
            json!({"default_directory_policy": "role:clients"}),
            "server_flag",
        ),
        (
            json!({"default_directory_policy": "forbid"}),
            "needs a role",
        ),
        (json!({"allowed_roles": "clients"}), "must include"),
        (json!({"allowed_issuers": ""}), "must not be empty"),
        (json!({"base_url": ""}), "base_url"),
        (json!({"base_url": "tenure.test/v1/pki"}), "must begin with"),
        (
            json!({"base_url": "https://tenure.test/v1/pki?a=b"}),
            "query",
        ),
        (json!({"eab_policy": "never"}), "eab_policy"),
        (json!({"max_ttl": 0}), "greater than zero"),
        (json!({"dns_resolver": "10.0.0.2"}), "and a port"),
        (
            json!({"challenge_excluded_ip_ranges": "10.0.0.0/33"}),
            "CIDR",
        ),
    ] {
        let error = server.0.write("pki/config/acme", settings).unwrap_err();
        assert!(error.message.contains(cause), "{error}");
    }
    assert!(*server.0.store.records() == before);
}

#[test]
fn settings_that_would_reject_clients_get_a_warning() {
    let mut server = Server::in_cluster(TestCluster::in_tenant(1));
    let mut warnings = |settings: Value| {
        let settings = settings.to_string();
        let reply = server
            .0
            .request("pki/config/acme", TestRequest::Write(settings.as_bytes()));
        reply.unwrap().warnings.join("\n")
    };
    assert!(warnings(json!({})).contains("does not end in /v1/shop/pki"));
    assert_eq!(
        warnings(json!({"base_url": format!("{ORIGIN}shop/pki")})),
        ""
    );

    server.role("web", &json!({"key_type": "rsa"}));
    let reply = server
        .0
        .request("pki/config/acme", TestRequest::Write(b"{}"));
    assert!(reply.unwrap().warnings[0].contains("key_type=any"));
}

#[test]
fn role_directory_has_its_own_accounts_and_encoded_urls() {
    let mut server = Server::new();
    server.role("a b", &json!({"allowed_domains": "lab.test"}));
    server.configure(json!({"allowed_roles": "*"}));
    assert_eq!(server.get("roles/none/acme/directory").raw.http_status, 404);

    let mut client = Client::for_directory("roles/a%20b/acme/");
    server.register(&mut client, &json!({})).ok();
    assert_eq!(
        server.issue(&client, &["a.lab.test"]).names(),
        ["a.lab.test"]
    );
    assert_eq!(
        server.order(&client, &["a.shop.test"]).problem(),
        "rejectedIdentifier"
    );

    client.directory = Client::new().directory;
    assert_eq!(
        server.order(&client, &["a.shop.test"]).problem(),
        "accountDoesNotExist"
    );
}

#[test]
fn nonce_works_once() {
    let mut server = Server::new();
    let client = server.account();
    let url = client.account.clone().unwrap();

    let nonce = server.get("acme/new-nonce").raw.replay_nonce;
    let body = client.sign(&url, &nonce, &Value::Null, &json!({}));
    server.send(Verb::Write, &url, &body).ok();
    let replayed = server.send(Verb::Write, &url, &body);
    assert_eq!(replayed.problem(), "badNonce");

    let body = client.sign(&url, &replayed.raw.replay_nonce, &Value::Null, &json!({}));
    server.send(Verb::Write, &url, &body).ok();
}

#[test]
fn request_needs_its_own_url_and_its_accounts_signature() {
    let mut server = Server::new();
    let (client, other) = (server.account(), server.account());
    let url = client.url("new-order");
    let payload = json!({"identifiers": [{"type": "dns", "value": "a.shop.test"}]});

    for (changes, expected) in [
        (json!({"nonce": null}), "badNonce"),
        (json!({"url": client.url("new-account")}), "unauthorized"),
        (
            json!({"url": url.replace("tenure.test", "other.test")}),
            "unauthorized",
        ),
        (json!({"alg": "none"}), "badSignatureAlgorithm"),
        (json!({"alg": "HS256"}), "badSignatureAlgorithm"),
        (json!({"alg": "ES384"}), "malformed"),
        (json!({"crit": ["b64"]}), "malformed"),
        (json!({"kid": other.account}), "malformed"),
        (
            json!({"kid": client.url("account/0")}),
            "accountDoesNotExist",
        ),
        (json!({"kid": "0"}), "accountDoesNotExist"),
        (json!({"kid": null}), "malformed"),
        (json!({"jwk": client.jwk()}), "malformed"),
        (json!({"kid": null, "jwk": client.jwk()}), "malformed"),
        (
            json!({"kid": null, "jwk": {"kty": "RSA", "n": "3w", "e": "AQAB"}}),
            "badPublicKey",
        ),
        (json!({"unknown": 1}), ""),
    ] {
        let body = client.sign(&url, &server.nonce(), &payload, &changes);
        assert_eq!(
            server.send(Verb::Write, &url, &body).problem(),
            expected,
            "{changes}"
        );
    }

    let other_payload = encode(payload.to_string().replace("a.shop", "b.shop"));
    for (part, value) in [
        ("payload", other_payload.as_str()),
        ("payload", "W10"),
        ("protected", "!"),
        ("signature", ""),
    ] {
        let mut body = client.sign(&url, &server.nonce(), &payload, &json!({}));
        body[part] = value.into();
        assert_eq!(
            server.send(Verb::Write, &url, &body).problem(),
            "malformed",
            "{part}"
        );
    }
}

#[test]
fn thumbprint_has_only_the_required_members_in_order() {
    let jwk = json!({"n": "AA", "kid": "1", "kty": "RSA", "e": "AQAB"});
    let expected = digest(&SHA256, br#"{"e":"AQAB","kty":"RSA","n":"AA"}"#);
    assert_eq!(jws::thumbprint(&jwk), Some(encode(expected)));
}

#[test]
fn only_the_protocols_paths_count_as_acme() {
    for (path, expected) in [
        ("pki/acme/directory", true),
        ("pki/acme/directory/", true),
        ("acme/team/ca/roles/web/acme/order/1/finalize", true),
        ("pki/acme/renewal-info/a.b", true),
        ("pki/acme/new-eab", false),
        ("acme/directory", false),
        ("acme/auth/approle/login", false),
        ("auth/acme/account/login", false),
        ("shop/auth/my/acme/order/login", false),
    ] {
        assert_eq!(is_protocol_path(path), expected, "{path}");
    }
}
