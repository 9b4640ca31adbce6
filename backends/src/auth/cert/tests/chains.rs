//! Tests of path validation: policies, critical extensions, name constraints and unusual encodings.

use super::*;
use crate::x509::{
    asn1::{self, SEQUENCE, constructed, element, primitive, sequence},
    name::{EMAIL, URI},
};

const GOLD: &str = "1.3.6.1.4.1.32473.1";
const SILVER: &str = "2.999.2";
const ANY: &str = "2.5.29.32.0";

/// Returns a critical extension below the OID 2.5.29.
fn critical(number: u64, value: Vec<u8>) -> CustomExtension {
    let mut extension = CustomExtension::from_oid_content(&[2, 5, 29, number], value);
    extension.set_criticality(true);
    extension
}

fn oid(text: &str) -> Vec<u8> {
    asn1::parse_oid(text).unwrap()
}

fn policy(id: &str) -> CustomExtension {
    critical(32, sequence(&[&sequence(&[&oid(id)])]))
}

fn mapping(from: &str, to: &str) -> CustomExtension {
    critical(33, sequence(&[&sequence(&[&oid(from), &oid(to)])]))
}

fn require_policy(after: u8) -> CustomExtension {
    critical(36, sequence(&[&element(primitive(0), &[[after]])]))
}

/// Logs in through a root and an intermediate. Each certificate has the given extensions.
fn log_in_with(extensions: [Vec<CustomExtension>; 3]) -> Result<CreatedToken, RequestError> {
    let [for_root, for_ca, for_leaf] = extensions;
    let ca = |name, issuer, extensions: Vec<CustomExtension>| {
        Identity::new(name, issuer, |params| {
            if extensions
                .iter()
                .any(|one| one.oid_components().eq([2, 5, 29, 19]))
            {
                params.is_ca = IsCa::NoCa;
            } else {
                make_ca(params);
            }
            params.custom_extensions = extensions;
        })
    };
    let root = ca("root", None, for_root);
    let staff = ca("staff", Some(&root), for_ca);
    let leaf = Identity::new("ann", Some(&staff), |params| {
        params.custom_extensions = for_leaf;
    });
    let mut cluster = new_cluster();
    set_role(&mut cluster, &root, json!({}));
    log_in(&mut cluster, &[&leaf, &staff])
}

#[test]
fn certificate_policies_are_processed() {
    let required = || vec![require_policy(0)];
    let no_mapping = vec![critical(36, sequence(&[&[0x80, 1, 0], &[0x81, 1, 0]]))];
    let no_any = vec![require_policy(0), critical(54, asn1::integer(&[0]))];
    let mapped = || vec![policy(GOLD), mapping(GOLD, SILVER)];
    for (root, ca, leaf, is_accepted) in [
        (vec![], vec![], Some(GOLD), true),
        (vec![], vec![policy(GOLD)], Some(SILVER), true),
        (
            vec![],
            vec![policy(GOLD), require_policy(0)],
            Some(GOLD),
            true,
        ),
        (
            vec![],
            vec![policy(GOLD), require_policy(0)],
            Some(SILVER),
            false,
        ),
        (vec![], vec![policy(GOLD), require_policy(1)], None, false),
        (vec![], vec![policy(GOLD), require_policy(2)], None, true),
        (required(), vec![], Some(GOLD), false),
        (required(), vec![policy(ANY)], Some(GOLD), true),
        (required(), vec![policy(GOLD)], Some(ANY), true),
        (
            vec![policy(GOLD), require_policy(0)],
            vec![policy(ANY)],
            Some(SILVER),
            false,
        ),
        (no_any, vec![policy(ANY)], Some(GOLD), false),
        (required(), mapped(), Some(SILVER), true),
        (required(), mapped(), Some(GOLD), false),
        (no_mapping, mapped(), Some(SILVER), false),
    ] {
        let result = log_in_with([root, ca, Vec::from_iter(leaf.map(policy))]);
        if is_accepted {
            drop(result.unwrap())
        } else {
            assert_fails(result, "lacks a certificate policy")
        }
    }
}

#[test]
fn an_extension_that_cannot_be_enforced_denies_at_every_level() {
    let junk = || b"junk".to_vec();
    for (extension, levels, problem) in [
        (
            critical(99, vec![5, 0]),
            0..3,
            "unsupported critical extension",
        ),
        (critical(30, junk()), 0..2, "name constraints"),
        (critical(32, junk()), 1..3, "policy extension"),
        (mapping(ANY, GOLD), 1..2, "policy extension"),
        (require_policy(0xff), 0..3, "policy extension"),
        (critical(54, junk()), 0..3, "policy extension"),
        (critical(19, junk()), 1..2, "no valid chain"),
        (critical(17, junk()), 2..3, "malformed"),
        (critical(37, junk()), 2..3, "malformed"),
    ] {
        for level in levels {
            let mut extensions = [const { Vec::new() }; 3];
            extensions[level].push(extension.clone());
            assert_fails(log_in_with(extensions), problem);
        }
    }
}

#[test]
fn name_constraints_apply_to_uris_and_email_addresses() {
    for (tag, name, is_accepted) in [
        (URI, "spiffe://prod.test/orders", true),
        (URI, "spiffe://dev.test/orders", false),
        (EMAIL, "ann@prod.test", true),
        (EMAIL, "ann@dev.test", false),
    ] {
        let subtree = sequence(&[&element(tag, &["prod.test"])]);
        let constraints = critical(30, sequence(&[&element(constructed(0), &[subtree])]));
        let names = critical(17, element(SEQUENCE, &[element(tag, &[name])]));
        let result = log_in_with([vec![constraints], vec![], vec![names]]);
        if is_accepted {
            drop(result.unwrap())
        } else {
            assert_fails(result, "name constraints")
        }
    }
}

#[test]
fn an_incomplete_search_for_a_chain_is_reported() {
    let mut cluster = new_cluster();
    let root = Identity::ca("ca", None);
    set_role(&mut cluster, &root, json!({}));

    // All CAs have one name, and each copy of an intermediate multiplies the chains.
    let a = Identity::ca("ca", Some(&root));
    let b = Identity::ca("ca", Some(&a));
    let c = Identity::ca("ca", Some(&b));
    let d = Identity::ca("ca", Some(&c));
    let leaf = Identity::client("web", &Identity::ca("ca", None));

    let result = log_in(&mut cluster, &[&leaf, &a, &a, &a, &b, &b, &b, &c, &c, &d]);
    assert_fails(result, "more possible chains than Tenure checks");
}

#[test]
fn large_path_lengths_and_oids_are_valid() {
    let wide = || {
        vec![critical(
            19,
            sequence(&[asn1::TRUE, &asn1::integer(&[0x7f; 9])]),
        )]
    };
    let usages = sequence(&[&oid("2.999.1"), &oid("1.3.6.1.5.5.7.3.2")]);
    log_in_with([wide(), wide(), vec![critical(37, usages)]]).unwrap();

    let (mut cluster, ca) = (new_cluster(), Identity::ca("ca", None));
    let leaf = Identity::new("ann", Some(&ca), |params| {
        params.custom_extensions = vec![
            CustomExtension::from_oid_content(&[2, 999, 1], b"\x0c\x04blue".to_vec()),
            CustomExtension::from_oid_content(&[2, 25, u64::MAX], asn1::NULL.to_vec()),
        ];
    });
    let large = format!("2.25.{}", u64::MAX);
    let required = json!(["2.999.1:blue", format!("{large}:*")]);
    set_role(&mut cluster, &ca, json!({"required_extensions": required}));
    log_in(&mut cluster, &[&leaf]).unwrap();
    // A value that is not text is not the empty string.
    set_role(
        &mut cluster,
        &ca,
        json!({"required_extensions": format!("{large}:")}),
    );
    assert_fails(log_in(&mut cluster, &[&leaf]), "required_extensions");
}

#[test]
fn a_blank_pattern_does_not_match_a_missing_name() {
    use prost::Message;

    use crate::auth::cert::{certificate::Certificate, constraints::Constraints};

    let nameless = Identity::new("", None, |_| {});
    let leaf = Certificate::parse(nameless.certificate.der()).unwrap();
    // Stored constraints with one empty string in field 1 or 2.
    for (stored, field) in [
        ([0x0a, 0], "allowed_names"),
        ([0x12, 0], "allowed_common_names"),
    ] {
        let constraints = Constraints::decode(&stored[..]).unwrap();
        assert_eq!(constraints.first_violation(&leaf), Some(field));
    }
}

#[test]
fn no_damaged_certificate_logs_in() {
    let (mut cluster, ca) = (new_cluster(), Identity::ca("ca", None));
    set_role(&mut cluster, &ca, json!({}));
    let der = detailed_client(&ca).certificate.der().to_vec();
    for index in 0..der.len() {
        let mut damaged = der.clone();
        damaged[index] ^= 1 << (index % 8);
        cluster.client_certificates = vec![damaged.into()];
        assert_fails(cluster.log_in("auth/cert/login", json!({})), UNTRUSTED);
    }
}
