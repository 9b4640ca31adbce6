//! The contents of certificates, their revocation, and renewal information.

use der::oid::db::rfc5280::{ID_KP_CLIENT_AUTH, ID_KP_SERVER_AUTH};
use x509_cert::ext::pkix::{AuthorityKeyIdentifier, ExtendedKeyUsage};

use super::*;

const NAME: &[&str] = &["a.shop.test"];

impl Server {
    fn revoke(&mut self, client: &Client, der: &[u8]) -> Response {
        let payload = json!({"certificate": encode(der), "reason": 1});
        self.post(client, &client.url("revoke-cert"), &payload)
    }

    /// Returns the suggested window, in hours from now.
    fn renewal_window(&mut self, issued: &Issued) -> [i64; 2] {
        let key_id = issued
            .extension::<AuthorityKeyIdentifier>()
            .key_identifier
            .unwrap();
        let serial = [&[0], issued.fields().serial_number.as_bytes()].concat();
        let info = self
            .get(&format!(
                "acme/renewal-info/{}.{}",
                encode(key_id),
                encode(&serial)
            ))
            .ok();
        assert_eq!(u64::from(info.raw.retry_after_seconds), HOUR);

        let other_issuer = self.get(&format!("acme/renewal-info/AQ.{}", encode(serial)));
        assert_eq!(other_issuer.raw.http_status, 404);
        ["start", "end"].map(|name| {
            let time: prost_types::Timestamp =
                text(&info.json["suggestedWindow"][name]).parse().unwrap();
            (time.seconds - self.0.now.as_seconds().cast_signed()) / HOUR.cast_signed()
        })
    }
}

#[test]
fn certificate_is_only_for_servers_unless_the_roles_usages_are_allowed() {
    let mut server = Server::new();
    server.role(
        "web",
        &json!({"ext_key_usage": "ClientAuth", "ext_key_usage_oids": "1.3.6.1.5.5.7.3.2"}),
    );
    let client = server.account();
    assert_eq!(
        server
            .issue(&client, NAME)
            .extension::<ExtendedKeyUsage>()
            .0,
        [ID_KP_SERVER_AUTH]
    );

    server.configure(json!({"allow_role_ext_key_usage": true}));
    let usages = server.issue(&client, NAME).extension::<ExtendedKeyUsage>();
    assert_eq!(usages.0, [ID_KP_SERVER_AUTH, ID_KP_CLIENT_AUTH]);
}

#[test]
fn lifetime_ends_with_max_ttl_or_the_issuer() {
    let mut server = Server::new();
    server.role("web", &json!({"ttl": "750h", "generate_lease": true}));
    let (client, now) = (server.account(), server.0.now.as_seconds());
    assert_eq!(server.issue(&client, NAME).not_after(), now + 700 * HOUR);

    server
        .0
        .patch(
            "pki/issuer/ca",
            json!({"leaf_not_after_behavior": "always_enforce_err"}),
        )
        .unwrap();
    assert_eq!(server.order(&client, NAME).problem(), "serverInternal");

    server.configure(json!({"max_ttl": "5h"}));
    assert_eq!(server.issue(&client, NAME).not_after(), now + 5 * HOUR);
    assert!(
        server
            .0
            .rows::<tenure_core::state::Credentials>()
            .is_empty()
    );
}

#[test]
fn only_its_account_or_its_key_revokes_a_certificate() {
    let mut server = Server::new();
    let (client, other) = (server.account(), server.account());
    let [first, second, expiring] = [(); 3].map(|()| server.issue(&client, NAME));
    assert_eq!(server.revoke(&other, &first.der).problem(), "unauthorized");
    assert_eq!(
        server.revoke(&second.owner, &first.der).problem(),
        "unauthorized"
    );

    // A certificate with the first one's serial number, but the second one's key.
    let serial = |issued: &Issued| hex::encode(issued.fields().serial_number.as_bytes());
    let forged = hex::encode(&second.der).replace(&serial(&second), &serial(&first));
    assert_eq!(
        server
            .revoke(&second.owner, &hex::decode(forged).unwrap())
            .raw
            .http_status,
        404
    );

    let payload = json!({"certificate": encode(&first.der), "reason": 7});
    assert_eq!(
        server
            .post(&client, &client.url("revoke-cert"), &payload)
            .problem(),
        "badRevocationReason"
    );

    assert_eq!(
        server.revoke(&client, &first.der).ok().summary()["names"],
        json!(NAME)
    );
    server.revoke(&second.owner, &second.der).ok();
    assert_eq!(
        server.revoke(&client, &second.der).problem(),
        "alreadyRevoked"
    );

    server.0.advance_seconds(2 * DAY);
    assert_eq!(
        server.revoke(&client, &expiring.der).problem(),
        "unauthorized"
    );
    let crl = hex::encode(
        server
            .0
            .read_with("pki/crl", json!({}))
            .unwrap()
            .raw
            .unwrap()
            .body,
    );
    assert_eq!(
        [first, second, expiring].map(|one| crl.contains(&serial(&one))),
        [true, true, false]
    );
}

#[test]
fn certificate_from_another_endpoint_needs_a_token_to_be_revoked() {
    let (mut server, owner) = (Server::new(), Client::new());
    let csr = URL_SAFE_NO_PAD
        .decode(text(&owner.csr(Some(NAME[0]), NAME)["csr"]))
        .unwrap();
    let csr = pem::encode(&pem::Pem::new("CERTIFICATE REQUEST", csr));
    let signed = server.write("sign/web", json!({"csr": csr}));

    let der = pem::parse(text(&signed["certificate"]))
        .unwrap()
        .into_contents();
    assert_eq!(server.revoke(&owner, &der).raw.http_status, 404);
}

#[test]
fn renewal_is_due_after_two_thirds_or_at_once_after_a_revocation() {
    let mut server = Server::new();
    server.role("web", &json!({"ttl": "90h"}));
    let client = server.account();
    let [revoked, other] = [(); 2].map(|()| server.issue(&client, NAME));
    assert_eq!(server.renewal_window(&revoked), [57, 62]);

    server.revoke(&client, &revoked.der).ok();
    assert_eq!(server.renewal_window(&revoked), [-2, -1]);
    assert_eq!(server.renewal_window(&other), [57, 62]);

    server.write("issuer/ca/revoke", json!({}));
    assert_eq!(server.renewal_window(&other), [-2, -1]);
    server.0.delete("pki/issuer/ca").unwrap();
    assert_eq!(server.renewal_window(&other), [-2, -1]);
    assert_eq!(server.get("acme/renewal-info/!").problem(), "malformed");
}
