//! Roles, and the contents and formats of leaf certificates.

use base64::{Engine, engine::general_purpose::STANDARD};
use x509_cert::ext::pkix::{
    AuthorityInfoAccessSyntax, BasicConstraints, CertificatePolicies, CrlDistributionPoints,
    KeyUsage, KeyUsages,
};

use super::*;
use crate::{Target, x509::name::DNS};

#[test]
fn post_resets_a_role_and_patch_merges() {
    let mut pki = Pki::empty();
    let defaults = pki.post("roles/r", json!({}));
    assert_eq!(
        (&defaults["key_bits"], &defaults["not_before_duration"]),
        (&json!(2048), &json!(30))
    );
    pki.post(
        "roles/r",
        json!({"allowed_domains": "z.test,a.test", "key_usage": [], "max_ttl": "2h"}),
    );
    pki.patch("roles/r", json!({"key_type": "ec", "server_flag": false}));
    let changes = json!({
        "allowed_domains": ["z.test", "a.test"],
        "key_usage": [],
        "max_ttl": 7_200,
        "key_type": "ec",
        "key_bits": 256,
        "server_flag": false,
    });
    assert_eq!(pki.get("roles/r"), merged(defaults.clone(), changes));
    assert_eq!(pki.post("roles/r", json!({})), defaults);
    assert_eq!(pki.post("roles/copy", defaults.clone()), defaults);
    for (field, value) in [
        ("key_bits", "1024"),
        ("signature_bits", "1"),
        ("key_usage", "ServerAuth"),
        ("ext_key_usage", "Everything"),
        ("ext_key_usage_oids", "1.40"),
        ("policy_identifiers", r#"[{"oid": "1.2.3", "url": "x"}]"#),
        ("allowed_other_sans", "1.2.3"),
        ("allowed_ip_sans_cidr", "10.0.0.0/33"),
        ("cn_validations", "disabled,email"),
        ("not_after", "tomorrow"),
        ("not_after_bound", "never"),
    ] {
        pki.rejects("roles/r", json!({field: value}), &format!("{field}: "));
    }
    pki.0.delete("pki/roles/r").unwrap();
    assert_eq!(pki.0.list("pki/roles").unwrap(), ["copy"]);
    pki.rejects("issue/r", json!({}), "unknown role");
}

#[test]
fn certificate_has_the_settings_of_its_role_and_mount() {
    let (mut pki, root) = Pki::with_root();
    let urls = json!({
        "enable_templating": true,
        "ocsp_servers": "{{cluster_path}}/ocsp",
        "crl_distribution_points": "{{cluster_path}}/issuer/{{issuer_id}}/crl",
    });
    pki.post("config/urls", urls);
    pki.rejects(
        "config/urls",
        json!({"enable_templating": false}),
        "not a valid URL",
    );
    pki.role(json!({
        "allow_any_name": true,
        "organization": "B,A",
        "key_usage": "digitalsignature,DecipherOnly",
        "basic_constraints_valid_for_non_ca": true,
        "policy_identifiers": r#"[{"oid": "1.2.3.4", "notice": "a, b"}, {"oid": "1.2.3.5"}]"#,
    }));
    let request = json!({"common_name": "bücher.test", "alt_names": "b.test,b.test,me@b.test", "ip_sans": "::1"});
    pki.rejects("issue/r", request.clone(), "config/cluster");
    pki.post("config/cluster", json!({"path": "http://ca.test/v1/pki"}));
    let issued = pki.post("issue/r", request);
    assert!(pki.verifies(&issued, &root));
    let certificate = &issued["certificate"];
    let names = [
        "dns:xn--bcher-kva.test",
        "dns:b.test",
        "email:me@b.test",
        "ip:::1",
    ];
    assert_eq!(alt_names(certificate), names);
    assert_eq!(
        decode(certificate).subject.to_string(),
        "CN=bücher.test,O=A+O=B"
    );
    let usage = KeyUsage(KeyUsages::DigitalSignature | KeyUsages::DecipherOnly);
    assert_eq!(extension::<KeyUsage>(certificate), Some(usage));
    assert!(!extension::<BasicConstraints>(certificate).unwrap().ca);
    assert_eq!(
        extension::<CertificatePolicies>(certificate)
            .unwrap()
            .0
            .len(),
        2
    );
    let access = format!("{:?}", extension::<AuthorityInfoAccessSyntax>(certificate));
    assert!(access.contains("http://ca.test/v1/pki/ocsp"), "{access}");
    let points = format!("{:?}", extension::<CrlDistributionPoints>(certificate));
    assert!(
        points.contains(pki.get("config/issuers")["default"].as_str().unwrap()),
        "{points}"
    );
}

#[test]
fn formats() {
    let (mut pki, _) = Pki::with_root();
    pki.role(json!({"key_type": "any", "require_cn": false}));
    pki.rejects("issue/r", json!({}), "key_type: is required");
    let labels = |text: &Value| {
        let blocks = pem::parse_many(text.as_str().unwrap()).unwrap();
        blocks
            .iter()
            .map(|block| block.tag())
            .collect::<Vec<_>>()
            .join(",")
    };
    for (request, expected) in [
        (json!({"key_type": "ec", "key_bits": 384}), "EC PRIVATE KEY"),
        (
            json!({"key_type": "ec", "private_key_format": "pkcs8"}),
            "PRIVATE KEY",
        ),
        (json!({"key_type": "ed25519"}), "PRIVATE KEY"),
    ] {
        let issued = pki.post("issue/r", merged(request, json!({"format": "pem_bundle"})));
        assert_eq!(
            labels(&issued["certificate"]),
            format!("{expected},CERTIFICATE,CERTIFICATE")
        );
        let leaf = pem::parse_many(issued["certificate"].as_str().unwrap())
            .unwrap()
            .remove(1);
        let public_key = decode(&pem::encode(&leaf).into()).subject_public_key_info;
        assert_eq!(
            KeyPair::parse(&der(&issued["private_key"])).unwrap().public,
            public_key.to_der().unwrap()
        );
    }
    let issued = pki.post(
        "issue/r",
        json!({"key_type": "ec", "format": "der", "remove_roots_from_chain": true}),
    );
    Certificate::from_der(
        &STANDARD
            .decode(issued["certificate"].as_str().unwrap())
            .unwrap(),
    )
    .unwrap();
    assert_eq!(issued.get("ca_chain"), None);
}

#[test]
fn no_store_writes_nothing_and_runs_on_standbys() {
    let (mut pki, _) = Pki::with_root();
    for no_store in [true, false] {
        pki.role(json!({"require_cn": false, "no_store": no_store}));
        let before = pki.0.store.records().clone();
        let serial = pki.post("issue/r", json!({}))["serial_number"].take();
        assert_eq!(*pki.0.store.records() == before, no_store);
        assert_eq!(
            pki.0
                .list("pki/certs")
                .unwrap()
                .iter()
                .any(|listed| serial == **listed),
            !no_store
        );
        let on_standby = pki.0.commit(|context, _| {
            let response = Target::runs_on_standby(context, "pki/issue/r");
            Ok::<_, ()>(tenure_core::token::Plan {
                txn: Default::default(),
                response,
            })
        });
        assert_eq!(on_standby, Ok(no_store));
    }
}

#[test]
fn sign_verbatim_copies_everything_but_basic_constraints() {
    let (mut pki, root) = Pki::with_root();
    let subject = name(&[("2.5.4.11", "z"), ("2.5.4.11", "a"), ("2.5.4.3", "x")]);
    let extensions = [
        (SAN, sequence(&[&element(DNS, &["any.test"])])),
        ("2.5.29.19", sequence(&[asn1::TRUE])),
        ("1.2.3.4", asn1::NULL.to_vec()),
    ];
    let issued = pki.post(
        "sign-verbatim",
        json!({"csr": csr(&subject, &extensions), "ttl": "1h"}),
    );
    assert!(pki.verifies(&issued, &root));
    let certificate = &issued["certificate"];
    assert_eq!(decode(certificate).subject.to_der().unwrap(), subject);
    assert_eq!(alt_names(certificate), ["dns:any.test"]);
    assert_eq!(extension::<BasicConstraints>(certificate), None);
    let extensions = decode(certificate).extensions.unwrap();
    assert!(
        extensions
            .iter()
            .any(|one| one.extn_id.to_string() == "1.2.3.4")
    );
}

#[test]
fn damaged_or_unsuitable_csr_is_rejected() {
    let (mut pki, _) = Pki::with_root();
    let valid = csr(
        &name(&[("2.5.4.3", "localhost")]),
        &[(SAN, sequence(&[&element(DNS, &["localhost"])]))],
    );
    for (settings, problem) in [
        (json!({"key_type": "rsa"}), "type rsa"),
        (json!({"key_bits": 384}), "384 bits"),
    ] {
        pki.role(settings);
        pki.rejects("sign/r", json!({"csr": valid}), problem);
    }
    pki.role(json!({}));
    pki.post("sign/r", json!({"csr": valid}));
    let valid = der(&valid.into());
    for index in 0..valid.len() {
        let mut damaged = valid.clone();
        damaged[index] ^= 0x81;
        for bytes in [&damaged, &valid[..index]] {
            let text = crate::secrets::pki::pem::encode("CERTIFICATE REQUEST", bytes);
            pki.rejects("sign/r", json!({"csr": text}), "csr: ");
        }
    }
}

#[test]
fn object_identifiers_have_any_size() {
    let encoded = |text| asn1::parse_oid(text).map(hex::encode);
    assert_eq!(encoded("2.999.3").unwrap(), "0603883703");
    assert_eq!(encoded("1.2.840.113549.0").unwrap(), "06072a864886f70d00");
    assert_eq!(
        encoded("2.25.340282366920938463463374607431768211455")
            .unwrap()
            .len(),
        2 * 22
    );
    for invalid in [
        "",
        "1",
        "3.1",
        "1.40",
        "1..2",
        "1.+2",
        "2.340282366920938463463374607431768211455",
    ] {
        assert_eq!(encoded(invalid), None, "{invalid}");
    }
}

#[test]
fn fields_that_accept_a_bundle_with_a_private_key_are_hashed_in_the_audit_log() {
    let names = ["csr", "certificate", "pem_bundle", "private_key"];
    for endpoint in BACKEND.endpoints {
        for field in endpoint.fields {
            let is_exposed = field.public && names.contains(&field.name);
            assert!(!is_exposed, "{} at {}", field.name, endpoint.path);
        }
    }
}
