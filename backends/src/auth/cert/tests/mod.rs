//! Tests of cert logins: chains, constraints, metadata and renewal.

mod chains;
mod ocsp;
mod revocation;

use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer, KeyPair, NameConstraints, SanType,
    date_time_ymd,
};
use tenure_core::{request_error::RequestError, token::CreatedToken};

use super::{BACKEND, certificate::decimal};
use crate::testing::*;

const CONFIG: &str = "auth/cert/config";
const UNTRUSTED: &str = "invalid certificate or no client certificate supplied";

/// A certificate with its key.
struct Identity {
    params: CertificateParams,
    key: KeyPair,
    certificate: rcgen::Certificate,
}

impl Identity {
    /// Creates a certificate, which is self-signed if it has no issuer.
    fn new(name: &str, issuer: Option<&Self>, edit: impl FnOnce(&mut CertificateParams)) -> Self {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::ExplicitNoCa;
        edit(&mut params);
        let certificate = match issuer {
            Some(issuer) => params.signed_by(&key, &issuer.as_issuer()),
            None => params.self_signed(&key),
        };
        let certificate = certificate.unwrap();
        Self {
            params,
            key,
            certificate,
        }
    }

    fn ca(name: &str, issuer: Option<&Self>) -> Self {
        Self::new(name, issuer, make_ca)
    }

    fn client(name: &str, issuer: &Self) -> Self {
        Self::new(name, Some(issuer), |_| {})
    }

    fn as_issuer(&self) -> Issuer<'_, &KeyPair> {
        Issuer::from_params(&self.params, &self.key)
    }

    fn pem(&self) -> String {
        self.certificate.pem()
    }
}

fn make_ca(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

fn expire(params: &mut CertificateParams) {
    params.not_after = date_time_ymd(2020, 1, 1);
}

fn new_cluster() -> TestCluster {
    let mut cluster = TestCluster::new(1);
    cluster.mount("auth/cert", &BACKEND);
    cluster
}

/// Replaces the role `app`.
fn set_role(cluster: &mut TestCluster, trusted: &Identity, mut fields: Value) {
    fields["certificate"] = json!(trusted.pem());
    cluster.delete("auth/cert/certs/app").unwrap();
    cluster.write("auth/cert/certs/app", fields).unwrap();
}

fn present(cluster: &mut TestCluster, chain: &[&Identity]) {
    let chain = chain
        .iter()
        .map(|one| one.certificate.der().to_vec().into());
    cluster.client_certificates = chain.collect();
}

fn log_in(cluster: &mut TestCluster, chain: &[&Identity]) -> Result<CreatedToken, RequestError> {
    present(cluster, chain);
    cluster.log_in("auth/cert/login", json!({}))
}

#[track_caller]
fn assert_fails<T>(result: Result<T, RequestError>, expected: &str) {
    let message = result.err().expect("the request succeeded").to_string();
    assert!(message.contains(expected), "{message}");
}

#[test]
fn a_login_needs_a_valid_chain_to_the_role() {
    let (mut cluster, root) = (new_cluster(), Identity::ca("root", None));
    let prod = Identity::ca("prod", Some(&root));
    let orders = Identity::client("orders", &prod);
    set_role(&mut cluster, &root, json!({}));
    log_in(&mut cluster, &[&orders, &prod]).unwrap();
    log_in(&mut cluster, &[&orders, &root, &prod]).unwrap();
    let team = Identity::ca("team", Some(&prod));
    log_in(&mut cluster, &[&Identity::client("a", &team), &team, &prod]).unwrap();
    assert_fails(log_in(&mut cluster, &[]), "no TLS client certificate");
    assert_fails(log_in(&mut cluster, &[&orders]), UNTRUSTED);
    assert_fails(log_in(&mut cluster, &[&orders; 11]), "too many");

    // Only the first certificate was proved in the handshake.
    let untrusted = Identity::new("orders", None, |_| {});
    assert_fails(
        log_in(&mut cluster, &[&untrusted, &orders, &prod]),
        UNTRUSTED,
    );
    let namesake = Identity::ca("root", None);
    for edit in [make_ca, |_: &mut CertificateParams| {}] {
        let forged = Identity::new("orders", Some(&namesake), edit);
        assert_fails(log_in(&mut cluster, &[&forged, &namesake]), UNTRUSTED);
    }
    assert_fails(log_in(&mut cluster, &[&team, &prod]), "issued directly");
    let delegated = Identity::client("admin", &orders);
    assert_fails(
        log_in(&mut cluster, &[&delegated, &orders, &prod]),
        UNTRUSTED,
    );

    let expired = Identity::new("orders", Some(&root), expire);
    assert_fails(log_in(&mut cluster, &[&expired]), "expired");
    let with_usage = |usage| {
        Identity::new("a", Some(&root), |params| {
            params.extended_key_usages = vec![usage]
        })
    };
    let server = with_usage(ExtendedKeyUsagePurpose::ServerAuth);
    assert_fails(log_in(&mut cluster, &[&server]), "extended key usages");
    log_in(&mut cluster, &[&with_usage(ExtendedKeyUsagePurpose::Any)]).unwrap();

    cluster.client_certificates = vec![b"junk".to_vec().into()];
    assert_fails(cluster.log_in("auth/cert/login", json!({})), "malformed");
}

#[test]
fn the_limits_of_every_issuer_apply() {
    let limits: [fn(&mut CertificateParams); 3] = [
        expire,
        |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth],
        |params| {
            params.name_constraints = Some(NameConstraints {
                permitted_subtrees: vec![GeneralSubtree::DnsName("other.test".into())],
                excluded_subtrees: Vec::new(),
            });
        },
    ];
    let (mut cluster, root) = (new_cluster(), Identity::ca("root", None));
    for limit in limits {
        let limited = Identity::new("limited", Some(&root), |params| {
            make_ca(params);
            limit(params);
        });
        for is_ca in [IsCa::NoCa, IsCa::Ca(BasicConstraints::Unconstrained)] {
            let leaf = Identity::new("orders", Some(&limited), |params| {
                params.subject_alt_names = vec![SanType::DnsName("a.test".try_into().unwrap())];
                params.is_ca = is_ca;
            });
            for trusted in [&root, &limited] {
                set_role(&mut cluster, trusted, json!({}));
                assert_fails(log_in(&mut cluster, &[&leaf, &limited]), UNTRUSTED);
            }
        }
    }
    let last = Identity::new("last", None, |params| {
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    });
    let below = Identity::ca("below", Some(&last));
    set_role(&mut cluster, &last, json!({}));
    log_in(&mut cluster, &[&Identity::client("a", &last)]).unwrap();
    assert_fails(
        log_in(&mut cluster, &[&Identity::client("a", &below), &below]),
        UNTRUSTED,
    );
}

#[test]
fn a_role_can_trust_one_certificate() {
    let mut cluster = new_cluster();
    for edit in [make_ca, |_: &mut CertificateParams| {}] {
        let [trusted, namesake] = [(); 2].map(|()| Identity::new("backup", None, edit));
        set_role(&mut cluster, &trusted, json!({}));
        log_in(&mut cluster, &[&trusted]).unwrap();
        assert_fails(log_in(&mut cluster, &[&namesake, &trusted]), UNTRUSTED);
    }
    let trusted = Identity::new("backup", None, |_| {});
    set_role(&mut cluster, &trusted, json!({}));
    assert_fails(
        log_in(&mut cluster, &[&Identity::client("a", &trusted)]),
        UNTRUSTED,
    );
}

fn detailed_client(ca: &Identity) -> Identity {
    Identity::new("orders.prod.test", Some(ca), |params| {
        params
            .distinguished_name
            .push(DnType::OrganizationName, "Shop");
        params
            .distinguished_name
            .push(DnType::OrganizationalUnitName, "payments");
        params.subject_alt_names = vec![
            SanType::DnsName("orders.svc".try_into().unwrap()),
            SanType::Rfc822Name("ops@prod.test".try_into().unwrap()),
            SanType::URI("spiffe://prod.test/orders".try_into().unwrap()),
        ];
        params.serial_number = Some(256_u64.into());
        // The UTF8String "eu:1".
        let region = b"\x0c\x04eu:1".to_vec();
        params.custom_extensions = vec![CustomExtension::from_oid_content(&[2, 1, 1, 128], region)];
    })
}

#[test]
fn each_constraint_is_checked() {
    let (mut cluster, ca) = (new_cluster(), Identity::ca("ca", None));
    let client = detailed_client(&ca);
    for (field, allowing, denying) in [
        ("allowed_common_names", "x,orders.*", "orders.svc"),
        ("allowed_dns_sans", "*.svc", "orders.prod.test"),
        ("allowed_email_sans", "*@prod.test", "dev@*"),
        (
            "allowed_uri_sans",
            "spiffe://prod.test/*",
            "spiffe://prod.test/order",
        ),
        ("allowed_organizational_units", "pay*", "Shop"),
        ("allowed_organizations", "Shop", "payments"),
        ("allowed_names", "ops@prod.test", "spiffe://*"),
        (
            "required_extensions",
            "2.1.1.128:eu:*",
            "2.1.1.128:eu:*,2.1.1.2:*",
        ),
        (
            "required_extensions",
            "hex:2.1.1.128:0C0465753A31",
            "2.1.1.128:us*",
        ),
    ] {
        set_role(&mut cluster, &ca, json!({field: allowing}));
        log_in(&mut cluster, &[&client]).unwrap();
        set_role(&mut cluster, &ca, json!({field: denying}));
        assert_fails(log_in(&mut cluster, &[&client]), field);
    }
}

#[test]
fn a_login_selects_a_role_and_reports_metadata() {
    let (mut cluster, ca) = (new_cluster(), Identity::ca("ca", None));
    for (name, allowed) in [("a", "search.*"), ("B", "orders.*"), ("c", "*")] {
        let role = json!({
            "certificate": ca.pem(), "allowed_common_names": allowed,
            "allowed_metadata_extensions": "2.1.1.128,2.1.1.2",
        });
        cluster
            .write(&format!("auth/cert/certs/{name}"), role)
            .unwrap();
    }
    cluster
        .write(CONFIG, json!({"enable_identity_alias_metadata": true}))
        .unwrap();
    present(&mut cluster, &[&detailed_client(&ca)]);
    let mut alias = |name: &str| {
        let token = cluster.log_in("auth/cert/login", json!({"name": name}))?;
        let entity = token.info.entity.unwrap();
        let entity = cluster.read(&format!("identity/entity/id/{entity}"))?;
        Ok::<_, RequestError>(entity["aliases"][0].clone())
    };
    let found = alias("").unwrap();
    assert_eq!(found["name"], "orders.prod.test");
    assert_eq!(found["metadata"]["cert_name"], "b");
    assert_eq!(found["metadata"]["serial_number"], "256");
    assert_eq!(found["metadata"]["2-1-1-128"], "eu:1");
    assert_eq!(found["metadata"].get("2-1-1-2"), None);
    assert_eq!(alias("C").unwrap()["metadata"]["cert_name"], "c");
    assert_fails(alias("a"), "allowed_common_names");
    assert_fails(alias("missing"), UNTRUSTED);
    cluster
        .write(CONFIG, json!({"enable_metadata_on_failures": true}))
        .unwrap();
    let failed = cluster.log_in("auth/cert/login", json!({"name": "a"}));
    assert_fails(failed, "\"orders.prod.test\", serial_number 256");
}

#[test]
fn renewal_needs_the_same_certificate_and_a_role_that_accepts_it() {
    let (mut cluster, ca) = (new_cluster(), Identity::ca("ca", None));
    let [orders, reissued] = [(); 2].map(|()| Identity::client("orders", &ca));
    set_role(&mut cluster, &ca, json!({}));
    let token = log_in(&mut cluster, &[&orders]).unwrap().id;
    cluster.renew(&token).unwrap();
    for chain in [&[][..], &[&reissued], &[&reissued, &orders]] {
        present(&mut cluster, chain);
        assert_fails(
            cluster.renew(&token),
            "only with the TLS client certificate",
        );
    }
    cluster
        .write(CONFIG, json!({"disable_binding": true}))
        .unwrap();
    cluster.renew(&token).unwrap();
    cluster
        .write(CONFIG, json!({"disable_binding": false}))
        .unwrap();
    present(&mut cluster, &[&orders]);
    set_role(&mut cluster, &ca, json!({"allowed_common_names": "search"}));
    assert_fails(cluster.renew(&token), "allowed_common_names");
    cluster.delete("auth/cert/certs/app").unwrap();
    assert_eq!(cluster.renew(&token).err().unwrap().reason, "NOT_RENEWABLE");
}

#[test]
fn a_role_is_validated_and_keeps_omitted_fields() {
    let (mut cluster, ca) = (new_cluster(), Identity::ca("ca", None));
    let path = "auth/cert/certs/app";
    assert_fails(cluster.write(path, json!({})), "certificate: ");
    set_role(
        &mut cluster,
        &ca,
        json!({"allowed_dns_sans": "a,b", "lease": 60}),
    );
    let before = cluster.read(path).unwrap();
    assert_eq!(before["allowed_dns_sans"], json!(["a", "b"]));
    assert_eq!(
        (&before["token_ttl"], &before["display_name"]),
        (&json!(60), &json!("app"))
    );
    assert_eq!(before["ocsp_max_retries"], 4);
    let server = Identity::new("server", None, |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    });
    for (field, value) in [
        ("certificate", "@ca.pem".to_owned()),
        ("certificate", ca.pem() + &ca.key.serialize_pem()),
        ("certificate", server.pem()),
        ("certificate", ca.pem() + &ca.pem()[..100]),
        ("required_extensions", "2.1.1".to_owned()),
        ("allowed_metadata_extensions", "region".to_owned()),
        ("ocsp_servers_override", "ldap://ocsp.test".to_owned()),
        ("ocsp_ca_certificates", "none".to_owned()),
    ] {
        assert_fails(cluster.write(path, json!({field: value})), field);
    }
    cluster.write(path, json!({"name": "app"})).unwrap();
    assert_eq!(cluster.read(path).unwrap(), before);
}

#[test]
fn serial_numbers_are_decimal() {
    for number in [0, 9, 10, 256, u128::MAX] {
        assert_eq!(decimal(&number.to_be_bytes()), number.to_string());
    }
}

#[test]
fn each_of_many_roles_has_its_own_ca_and_constraints() {
    let mut cluster = new_cluster();
    let [namesake, root] = [(); 2].map(|()| Identity::ca("root", None));

    // Only roles 30 and up have both the right key and the right name.
    for number in 10..40 {
        let (ca, name) = match number {
            30.. => (&root, "orders"),
            _ if number % 2 == 0 => (&root, "billing"),
            _ => (&namesake, "orders"),
        };
        let fields = json!({ "certificate": ca.pem(), "allowed_common_names": name });
        cluster
            .write(&format!("auth/cert/certs/{number}"), fields)
            .unwrap();
    }

    let token = log_in(&mut cluster, &[&Identity::client("orders", &root)]).unwrap();
    assert!(
        token
            .info
            .meta
            .iter()
            .any(|entry| entry == ("cert_name", "30"))
    );
}
