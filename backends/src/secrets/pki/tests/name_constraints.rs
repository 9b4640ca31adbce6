//! No certificate is issued that the name constraints of its chain forbid.

use super::*;
use crate::x509::name::{DNS, URI};

/// Returns a mount whose default issuer `team` has no constraints, below a root that has some.
fn below_root(constraints: Value) -> Pki {
    let mut pki = Pki::empty();
    let root = json!({"common_name": "Root", "key_type": "ec", "ttl": "10h"});
    pki.post("root/generate/internal", merged(root, constraints));
    let team = json!({"common_name": "Team CA", "key_type": "ec"});
    let csr = pki.post("intermediate/generate/internal", team);
    let signed = pki.post("root/sign-intermediate", json!({"csr": csr["csr"]}));
    let certificate = json!({"certificate": signed["certificate"]});
    let imported = pki.post("intermediate/set-signed", certificate);
    pki.post(
        "config/issuers",
        json!({"default": imported["imported_issuers"][0]}),
    );
    pki.role(json!({
        "allow_any_name": true, "require_cn": false, "allowed_uri_sans": "*",
        "cn_validations": "disabled",
    }));
    pki
}

#[test]
fn constraints_of_parents_apply_to_every_type_of_name() {
    let mut pki = below_root(json!({
        "permitted_dns_domains": "shop.test",
        "excluded_dns_domains": "pay.shop.test",
        "permitted_ip_ranges": "10.0.0.0/8",
        "permitted_email_addresses": "shop.test",
        "permitted_uri_domains": "shop.test",
    }));
    for (field, allowed, forbidden) in [
        ("alt_names", "a.shop.test", "bank.test"),
        ("alt_names", "*.a.shop.test", "*.shop.test"),
        ("alt_names", "shop.test", "pay.shop.test."),
        ("alt_names", "ann@shop.test", "ann@bank.test"),
        ("ip_sans", "10.1.1.1", "11.1.1.1"),
        ("uri_sans", "spiffe://shop.test/a", "spiffe://bank.test/a"),
        ("common_name", "a.shop.test", "bank.test"),
        ("common_name", "Ann B. Lee", "*.bank.test"),
    ] {
        let request = |name| json!({field: name, "exclude_cn_from_sans": true});
        pki.post("issue/r", request(allowed));
        pki.rejects("issue/r", request(forbidden), "name constraints");
    }
    // A name that a role would reject must not hide the others.
    let names = sequence(&[&element(DNS, &["bank.test"]), &element(DNS, &["a b"])]);
    for csr in [
        csr(&name(&[]), &[(SAN, names)]),
        csr(&name(&[("2.5.4.3", "bank.test")]), &[]),
    ] {
        let request = json!({"csr": csr, "ttl": "1h"});
        pki.rejects("sign-verbatim", request, "name constraints");
    }
}

#[test]
fn one_unconstrained_path_suffices() {
    let mut pki = below_root(json!({"permitted_dns_domains": "shop.test"}));
    let request = json!({"common_name": "bank.test"});
    pki.rejects("issue/r", request.clone(), "name constraints");
    let reissued = json!({"common_name": "Root", "ttl": "10h"});
    pki.post("root/generate/existing", reissued);
    pki.post("issue/r", request);
}

#[test]
fn a_uri_must_be_valid_and_on_the_host_of_a_pattern() {
    let (mut pki, _) = Pki::with_root();
    let patterns = "https://app.test:*/id,https://*.shop.test/*,ssh://*@git.test/*,urn:*";
    pki.role(json!({"require_cn": false, "allowed_uri_sans": patterns}));
    for uri in [
        "https://app.test:8443/id",
        "https://a.shop.test/100%25?a=b#c",
        "ssh://ann@git.test/a",
        "urn:uuid:1",
    ] {
        pki.post("issue/r", json!({"uri_sans": uri}));
    }
    for uri in [
        "https://app.test:x@other.test/id",
        "https://app.test:1@other.test:1/id",
    ] {
        pki.rejects("issue/r", json!({"uri_sans": uri}), "not allowed");
    }
    for uri in [
        "https://a.shop.test/100%zz",
        "https://a.shop.test/%1",
        "https://app.test:x/id",
        "https://other.test:.shop.test/",
        "https://other.test%2f.shop.test/",
        "https://[::1].shop.test/",
        "https://a..shop.test/",
        "ssh://a@other.test@git.test/a",
        "://a.shop.test/",
    ] {
        pki.rejects("issue/r", json!({"uri_sans": uri}), "a valid URI");
        let csr = csr(&name(&[]), &[(SAN, sequence(&[&element(URI, &[uri])]))]);
        for path in ["sign/r", "sign-verbatim/r"] {
            pki.rejects(path, json!({"csr": csr}), "malformed");
        }
    }
}
