use der::Decode;
use tenure_core::types::Namespace;

use super::*;
use crate::x509::{certificate::Certificate, private_key::KeyPair};

fn alt_names(svid: &Value) -> Vec<String> {
    let der = der(&svid["certificate"]);
    let names = Certificate::parse(&der)
        .unwrap()
        .extensions
        .alt_names()
        .unwrap();
    names
        .iter()
        .map(|name| str::from_utf8(name.content).unwrap().to_owned())
        .collect()
}

#[test]
fn certificate_is_named_by_the_login_and_stores_nothing() {
    let mut fixture = Fixture::new();
    fixture.write(
        "spiffe/role/app",
        json!({"dns_names": "{{identity.entity.name}}.svc"}),
    );
    let orders = fixture.log_in("orders");
    let revision = fixture
        .cluster
        .rows::<tenure_core::state::BackendRows>()
        .len();

    let svid = fixture.x509(&orders);
    let trust = fixture.trust();
    assert!(fixture.is_trusted(&svid, &trust));
    assert_eq!(
        alt_names(&svid),
        ["spiffe://example.org/service/orders", "orders.svc"]
    );
    assert_eq!(svid["expiration"], fixture.cluster.now.as_seconds() + 3600);
    assert_eq!(
        fixture
            .cluster
            .rows::<tenure_core::state::BackendRows>()
            .len(),
        revision
    );

    let leaf = der(&svid["certificate"]);
    let key = KeyPair::parse(&der(&svid["private_key"])).unwrap();
    assert_eq!(Certificate::parse(&leaf).unwrap().public_key, key.public);

    let subject = x509_cert::Certificate::from_der(&leaf)
        .unwrap()
        .tbs_certificate
        .subject;
    let expected = format!(
        "DNQUALIFIER={},SERIALNUMBER={}",
        trust["sequence"], orders.entity
    );
    assert_eq!(subject.to_string().to_uppercase(), expected.to_uppercase());
}

#[test]
fn only_the_key_of_a_csr_is_used() {
    let mut fixture = Fixture::new();
    let orders = fixture.log_in("orders");
    let key = rcgen::KeyPair::generate().unwrap();
    let request = rcgen::CertificateParams::new(["bank.svc".to_owned()]).unwrap();
    let csr = request.serialize_request(&key).unwrap();

    let svid = fixture
        .mint(&orders, "x509", json!({"csr": csr.pem().unwrap()}))
        .unwrap();
    assert_eq!(alt_names(&svid), ["spiffe://example.org/service/orders"]);
    assert_eq!(svid["private_key"], Value::Null);
    let public = KeyPair::parse(&key.serialize_der()).unwrap().public;
    assert_eq!(
        Certificate::parse(&der(&svid["certificate"]))
            .unwrap()
            .public_key,
        public
    );

    let mut forged = csr.der().to_vec();
    *forged.last_mut().unwrap() ^= 1;
    let forged = tenure_pem::encode("CERTIFICATE REQUEST", &forged);
    for (csr, problem) in [
        (&*forged, "signature is invalid"),
        ("text", "must be a PEM block"),
    ] {
        let error = fixture
            .mint(&orders, "x509", json!({"csr": csr}))
            .unwrap_err();
        assert!(error.to_string().contains(problem), "{error}");
    }
}

#[test]
fn jwt_has_the_claims_of_its_role() {
    let mut fixture = Fixture::new();
    let template = r#"{"sub": "spiffe://example.org/{{identity.entity.name}}", "who": {{identity.entity.name}}}"#;
    fixture.write(
        "spiffe/role/app",
        json!({"template": template, "use_jti_claim": true}),
    );
    fixture.write("spiffe/config", json!({"jwt_signing_algorithm": "RS256"}));
    fixture.wait(3 * 3600);
    let orders = fixture.log_in("orders");

    let token = fixture.jwt(&orders);
    assert_eq!(
        (&header(&token)["alg"], &header(&token)["typ"]),
        (&json!("RS256"), &json!("JWT"))
    );
    let mut claims = fixture.verify(&token).unwrap();
    assert_eq!(text(&claims["jti"].take()).len(), 40);

    let now = fixture.cluster.now.as_seconds();
    let discovery = fixture.public("spiffe/.well-known/openid-configuration");
    assert_eq!(discovery["issuer"], "https://tenure.test/v1/spiffe");
    let expected = json!({
        "sub": "spiffe://example.org/orders", "who": "orders", "aud": ["a"], "jti": null,
        "iss": discovery["issuer"], "iat": now, "exp": now + 300,
        "vault": {"entity": {"id": orders.entity}, "sequence": fixture.trust()["sequence"]},
    });
    assert_eq!(claims, expected);
}

#[test]
fn every_audience_must_be_allowed() {
    let mut fixture = Fixture::new();
    let orders = fixture.log_in("orders");
    fixture.write("spiffe/role/app", json!({"allowed_audiences": "a,b"}));

    assert!(
        fixture
            .mint(&orders, "jwt", json!({"audience": ["a", "b"]}))
            .is_ok()
    );
    for audience in [
        json!(["a", "c"]),
        json!("*"),
        json!([]),
        json!(" "),
        json!(null),
    ] {
        let error = fixture
            .mint(&orders, "jwt", json!({"audience": audience}))
            .unwrap_err();
        assert!(error.to_string().starts_with("audience"), "{error}");
    }
}

#[test]
fn caller_needs_an_entity_of_the_mount_namespace() {
    let mut fixture = Fixture::new();
    let refusal = fixture.refusal("spiffe/role/app/mintx509", json!({}));
    assert!(refusal.contains("has no entity"), "{refusal}");

    let everything = r#"path "*" { capabilities = ["update"] }"#;
    fixture.cluster.write_policy("service", everything);
    let parent = fixture.log_in("orders");
    fixture.cluster.enter_new_namespace("team");
    let mut fixture = Fixture::on(fixture.cluster);

    let error = fixture.mint(&parent, "x509", json!({})).unwrap_err();
    assert!(
        error.to_string().contains("belongs to a parent namespace"),
        "{error}"
    );

    let tenant = fixture.trust();
    let root = fixture
        .cluster
        .in_namespace(&Namespace::ROOT, |root| root.read("spiffe/trust/current"));
    assert_ne!(
        tenant["x509_authorities"],
        root.unwrap()["x509_authorities"]
    );
}

#[test]
fn configuration_is_validated() {
    let mut fixture = Fixture::new();
    for (data, problem) in [
        (
            json!({"trust_domain": "other.org"}),
            "trust_domain: cannot change",
        ),
        (
            json!({"trust_domain": "Example.org"}),
            "trust_domain: must be",
        ),
        (json!({"trust_domain": ""}), "trust_domain: is required"),
        (
            json!({"bundle_refresh_hint": "3h"}),
            "bundle_refresh_hint: must be 1 to 8640",
        ),
        (json!({"ca_lifetime": "1m"}), "ca_lifetime: must be"),
        (
            json!({"jwt_signing_algorithm": "EdDSA"}),
            "jwt_signing_algorithm",
        ),
    ] {
        let refusal = fixture.refusal("spiffe/config", data);
        assert!(refusal.starts_with(problem), "{refusal}");
    }

    let before = fixture.trust();
    fixture.write("spiffe/config", json!({"trust_domain": "example.org"}));
    assert_eq!(fixture.trust(), before);
}
