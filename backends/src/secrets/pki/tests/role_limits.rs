//! A request can never obtain a name, usage or lifetime beyond its role.

use std::cell::{Cell, RefCell};

use proptest::{collection::vec, option, prelude::*, sample::select, test_runner::TestRunner};
use tenure_core::policy::Identity;
use x509_cert::ext::pkix::{ExtendedKeyUsage, KeyUsage, KeyUsages};

use super::*;
use crate::declare::Declared;
use crate::{
    secrets::pki::{
        name_rules::NameRules,
        names::{AltNames, Names, OtherName, ip_bytes},
        role::Role,
    },
    x509::name::{DNS, EMAIL, IP, URI},
};

const FLAGS: [&str; 10] = [
    "allow_bare_domains",
    "allow_subdomains",
    "allow_glob_domains",
    "allow_wildcard_certificates",
    "allow_localhost",
    "allow_ip_sans",
    "enforce_hostnames",
    "use_csr_common_name",
    "use_csr_sans",
    "client_flag",
];
const PREFIXES: &[&str] = &[
    "",
    "",
    "a.",
    "a.",
    "A.b.",
    "*.",
    "w*.",
    "a.*.",
    "*.*.",
    "x",
    ".",
    "pr-1.",
    "pr-*.",
    "ü.",
    "me@",
    "me@a.",
    "me@*.",
    "pr-1@x.",
    "a@evil.test@",
    "evil.test\0.",
    "evil.test,",
    "evil.test .",
];
const DOMAINS: &[&str] = &[
    "shop.test",
    "shop.test",
    "SHOP.test",
    "ci.test",
    "bücher.test",
    "xn--bcher-kva.test",
    "localhost",
    "shop.test.evil.test",
    "shop.test@evil.test",
    "shop。test",
    "ѕhop.test",
    "test",
];
const URIS: &[&str] = &[
    "spiffe://td/shop/a",
    "https://a.shop.test/x",
    "spiffe://td/shopping/a",
    "spiffe://td/shop/../bank",
    "spiffe://td/shop/%2e%2E/bank",
    "https://evil.test/.shop.test/x",
    "https://evil.test?.shop.test/x",
    "https://evil.test\\.shop.test/x",
];
const IPS: &[&str] = &["10.1.2.3", "::ffff:10.1.2.3", "11.0.0.1", "::1"];
const OTHERS: &[&str] = &[
    "1.2.3.4;UTF8:a@shop.test",
    "1.2.3.4;UTF8:a@bank.test",
    "1.2.3.5;UTF8:a@shop.test",
];
const MAX_TTL: u64 = 10 * HOUR;

#[derive(Debug)]
struct Case {
    flags: [bool; FLAGS.len()],
    common_name: Option<String>,
    /// The type of each SAN, and its text.
    names: Vec<(&'static str, String)>,
    /// Whether the names are in a CSR, which also asks to be a CA that signs code.
    is_csr: bool,
    /// A field that sets the lifetime, and hours from now.
    lifetime: Option<(&'static str, i64)>,
    backdated_hours: Option<i64>,
}

fn cases() -> impl Strategy<Value = Case> {
    let host =
        || (select(PREFIXES), select(DOMAINS)).prop_map(|(left, right)| [left, right].concat());
    let listed = |kind, texts: &'static [&'static str]| {
        select(texts).prop_map(move |text| (kind, text.to_owned()))
    };
    let name = prop_oneof![
        4 => (select(&["dns", "dns", "email"][..]), host()),
        1 => listed("uri", URIS),
        1 => listed("ip", IPS),
        1 => listed("other", OTHERS),
    ];
    let lifetime = option::weighted(0.4, (select(&["ttl", "not_after"][..]), 1..20_i64));
    let flags = proptest::array::uniform10(proptest::bool::weighted(0.6));
    let names = (option::weighted(0.3, host()), vec(name, 1..=2));
    (
        flags,
        names,
        any::<bool>(),
        lifetime,
        option::weighted(0.1, 0..20_i64),
    )
        .prop_map(
            |(flags, (common_name, names), is_csr, lifetime, backdated_hours)| Case {
                flags,
                common_name,
                names,
                is_csr,
                lifetime,
                backdated_hours,
            },
        )
}

impl Case {
    fn has(&self, flag: &str) -> bool {
        self.flags[FLAGS.iter().position(|known| *known == flag).unwrap()]
    }

    fn role(&self) -> Value {
        let mut role = json!({
            "allowed_domains": ["shop.test", "bücher.test", "pr-*.ci.test"],
            "allowed_uri_sans": ["spiffe://td/shop/*", "https://*.shop.test/x"],
            "allowed_ip_sans_cidr": "10.0.0.0/8",
            "allowed_other_sans": "1.2.3.4;UTF8:*@shop.test",
            "key_usage": "DigitalSignature",
            "organization": "Shop",
            "require_cn": false,
            "no_store": true,
            "max_ttl": MAX_TTL,
        });
        for flag in FLAGS {
            role[flag] = self.has(flag).into();
        }
        role
    }

    fn request(&self, pki: &Pki) -> Value {
        let texts = |kinds: &[&str]| {
            let names = self.names.iter().filter(|(kind, _)| kinds.contains(kind));
            names.map(|(_, text)| text.clone()).collect::<Vec<_>>()
        };
        let mut data = json!({ "common_name": self.common_name });
        match self.lifetime {
            Some(("ttl", hours)) => data["ttl"] = (hours * 3_600).into(),
            Some((field, hours)) => data[field] = pki.time(hours * 3_600).into(),
            None => {}
        }
        if let Some(hours) = self.backdated_hours {
            data["not_before"] = pki.time(-hours * 3_600).into();
        }
        if self.is_csr {
            return merged(data, json!({"csr": self.csr()}));
        }
        let names = json!({
            "alt_names": texts(&["dns", "email"]),
            "uri_sans": texts(&["uri"]),
            "ip_sans": texts(&["ip"]),
            "other_sans": texts(&["other"]),
        });
        merged(data, names)
    }

    fn csr(&self) -> String {
        let encode = |(kind, text): &(&str, String)| match *kind {
            "dns" => element(DNS, &[text]),
            "email" => element(EMAIL, &[text]),
            "uri" => element(URI, &[text]),
            "ip" => element(IP, &[ip_bytes(text.parse().unwrap())]),
            _ => OtherName::parse(text).unwrap().encode(),
        };
        let mut names: Vec<_> = self.names.iter().map(encode).collect();
        // A directory name, which no role allows.
        names.push(element(constructed(4), &[name(&[("2.5.4.3", "admin")])]));
        let mut subject = vec![("2.5.4.10", "Administrators")];
        if let Some(common_name) = &self.common_name {
            subject.extend([("2.5.4.3", "evil.test"), ("2.5.4.3", common_name.as_str())]);
        }
        let extensions = [
            (SAN, element(asn1::SEQUENCE, &names)),
            ("2.5.29.19", sequence(&[asn1::TRUE])),
            ("2.5.29.15", vec![3, 2, 1, 6]),
            (
                "2.5.29.37",
                sequence(&[&asn1::parse_oid("1.3.6.1.5.5.7.3.3").unwrap()]),
            ),
            ("1.3.6.1.4.1.311.25.2", sequence(&[])),
        ];
        csr(&name(&subject), &extensions)
    }

    /// States the role's rule for hosts and addresses again, on labels instead of on text.
    fn allows(&self, name: &str) -> bool {
        let name = name.to_lowercase().replace("xn--bcher-kva", "bücher");
        let (is_email, host) = match name.split('@').collect::<Vec<_>>()[..] {
            [host] => (false, host),
            [_, host] => (true, host),
            _ => return false,
        };
        let labels: Vec<_> = host.split('.').collect();
        let is_wildcard_allowed = self.has("allow_wildcard_certificates")
            && !is_email
            && !labels[1..].concat().contains('*');
        let is_in_domain = match labels[..] {
            ["localhost"] => self.has("allow_localhost"),
            [.., "localhost"] => self.has("allow_localhost") && self.has("allow_subdomains"),
            ["shop" | "bücher", "test"] => self.has("allow_bare_domains"),
            [.., "shop" | "bücher", "test"] => self.has("allow_subdomains"),
            ["pr-*", "ci", "test"] if self.has("allow_bare_domains") => true,
            [first, .., "ci", "test"] => self.has("allow_glob_domains") && first.starts_with("pr-"),
            _ => false,
        };
        let is_tidy = !labels.contains(&"") && !host.contains([' ', ',']);
        is_in_domain
            && (is_wildcard_allowed || !host.contains('*'))
            && (is_tidy || !self.has("enforce_hostnames"))
            && !name.contains('\0')
    }

    fn check(&self, certificate: &Value, now: u64) {
        for name in alt_names(certificate) {
            let is_allowed = match name.split_once(':').unwrap() {
                ("dns", host) => self.allows(host) && !host.contains('@'),
                ("email", address) => self.allows(address) && address.contains('@'),
                ("uri", uri) => URIS[..2].contains(&uri),
                ("ip", ip) => self.has("allow_ip_sans") && ip == "10.1.2.3",
                _ => name == "other:1.2.3.4;a@shop.test",
            };
            assert!(is_allowed, "{name:?}");
        }
        let decoded = decode(certificate);
        for attribute in decoded.subject.0.iter().flat_map(|set| set.0.iter()) {
            let value = std::str::from_utf8(attribute.value.value()).unwrap();
            let is_allowed = match attribute.oid.to_string().as_str() {
                "2.5.4.3" => self.allows(value),
                id => (id, value) == ("2.5.4.10", "Shop"),
            };
            assert!(is_allowed, "{value:?}");
        }
        let start = decoded.validity.not_before.to_unix_duration().as_secs();
        let end = decoded.validity.not_after.to_unix_duration().as_secs();
        assert!(end <= now + MAX_TTL && end - start <= MAX_TTL + 30);
        let usage = KeyUsage(KeyUsages::DigitalSignature.into());
        assert_eq!(extension::<KeyUsage>(certificate), Some(usage));
        let extended = extension::<ExtendedKeyUsage>(certificate).unwrap().0;
        let extended: Vec<_> = extended.iter().map(ToString::to_string).collect();
        let server_and_client = ["1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2"];
        assert_eq!(
            extended,
            server_and_client[..=usize::from(self.has("client_flag"))]
        );
        for extension in decoded.extensions.unwrap() {
            let expected = ["2.5.29.14", "2.5.29.15", SAN, "2.5.29.35", "2.5.29.37"];
            assert!(
                expected.contains(&extension.extn_id.to_string().as_str()),
                "{extension:?}"
            );
        }
    }
}

#[test]
fn no_request_obtains_more_than_its_role_allows() {
    let (pki, issued) = (RefCell::new(Pki::with_root().0), Cell::new(0));
    let config = ProptestConfig {
        cases: 1_500,
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    let mut runner = TestRunner::new_with_rng(config, TestRunner::deterministic().new_rng());
    let outcome = runner.run(&cases(), |case| {
        let pki = &mut *pki.borrow_mut();
        pki.role(case.role());
        let (path, data) = (
            if case.is_csr {
                "pki/sign/r"
            } else {
                "pki/issue/r"
            },
            case.request(pki),
        );
        match pki.0.write(path, data) {
            Ok(response) => {
                issued.set(issued.get() + 1);
                case.check(&response["certificate"], pki.now());
            }
            Err(error) => assert_eq!(error.reason, "INVALID_ARGUMENT", "{error}"),
        }
        Ok(())
    });
    outcome.unwrap();
    assert!(
        issued.get() > 150,
        "only {} requests succeeded",
        issued.get()
    );
}

#[test]
fn a_request_cannot_set_what_only_its_role_can() {
    let (mut pki, _) = Pki::with_root();
    pki.role(json!({}));

    for (field, value) in [
        ("key_usage", "CertSign"),
        ("ext_key_usage", "CodeSigning"),
        ("organization", "Administrators"),
    ] {
        let request = json!({"common_name": "localhost", field: value});
        pki.rejects("issue/r", request, &format!("unknown field: {field}"));
    }
}

#[test]
fn names_follow_the_role() {
    let (mut pki, _) = Pki::with_root();
    for (flags, allowed, rejected) in [
        (
            "",
            "localhost me@localdomain",
            "shop.test a.shop.test *.localhost a.localhost",
        ),
        (
            "allow_bare_domains",
            "shop.test SHOP.TEST me@shop.test bücher.test",
            "*.shop.test a.shop.test",
        ),
        (
            "allow_subdomains",
            "a.b.shop.test *.shop.test w*.shop.test me@a.Shop.test ü.xn--bcher-kva.test",
            "shop.test myshop.test a.*.shop.test me@*.shop.test a_b.shop.test me@shop.test",
        ),
        (
            "allow_glob_domains",
            "pr-1.ci.test pr-1.a.ci.test",
            "a.ci.test *.ci.test pr-1@a.ci.test",
        ),
        (
            "allow_any_name",
            "anything.test a.test. * 10.0.0.1",
            "-a.test a.test.. . a..test a@b@c \u{212a}.test",
        ),
    ] {
        pki.role(json!({"allowed_domains": "shop.test,bücher.test,pr-*.ci.test", flags: !flags.is_empty()}));
        for name in allowed.split(' ') {
            let issued = pki.post("issue/r", json!({"common_name": name}));
            assert_eq!(alt_names(&issued["certificate"]).len(), 1, "{name}");
        }
        for name in rejected.split(' ') {
            pki.rejects(
                "issue/r",
                json!({"common_name": name}),
                "not allowed by this role",
            );
        }
    }
    pki.role(json!({"cn_validations": "disabled", "allowed_user_ids": "u*", "allowed_serial_numbers": "s*"}));
    let request = json!({"common_name": "Ann Lee", "user_ids": "u1,u2", "serial_number": "s1"});
    let issued = pki.post("issue/r", request.clone());
    assert_eq!(decode(&issued["certificate"]).subject.0.len(), 4);
    for change in [
        json!({"common_name": "bank.test"}),
        json!({"user_ids": "x"}),
        json!({"serial_number": "x"}),
    ] {
        pki.rejects(
            "issue/r",
            merged(request.clone(), change),
            "not allowed by this role",
        );
    }
}

#[test]
fn identity_values_are_never_patterns() {
    let role = Role {
        allowed_domains: vec!["{{identity.entity.name}}.shop.test".to_owned()],
        allowed_uri_sans: vec!["spiffe://td/{{ identity.entity.name }}/*".to_owned()],
        allowed_domains_template: true,
        allowed_uri_sans_template: true,
        allow_bare_domains: true,
        allow_glob_domains: true,
        enforce_hostnames: false,
        require_cn: false,
        ..Role::with_defaults()
    };
    for (entity, name, is_allowed) in [
        (Some("ann"), "ann", true),
        (Some("ann"), "bob", false),
        (Some("*"), "bob", false),
        (Some("b*"), "b*", false),
        (Some(""), "", false),
        (None, "{{identity.entity.name}}", false),
    ] {
        let identity = entity.map(|name| Identity {
            name: name.to_owned(),
            ..Identity::default()
        });
        let rules = NameRules::new(&role, identity.as_ref());
        let dns = AltNames {
            dns: vec![format!("{name}.shop.test")],
            ..AltNames::default()
        };
        let uri = AltNames {
            uris: vec![format!("spiffe://td/{name}/a")],
            ..AltNames::default()
        };
        for alt in [dns, uri] {
            let names = Names {
                alt,
                ..Names::default()
            };
            assert_eq!(
                rules.check(&names).is_ok(),
                is_allowed,
                "{entity:?} {names:?}"
            );
        }
    }
}

#[test]
fn blank_entries_and_values_that_change_the_host_allow_nothing() {
    let role = Role {
        allowed_domains: vec![String::new()],
        allowed_user_ids: vec![String::new()],
        allowed_uri_sans: vec!["https://{{identity.entity.name}}.shop.test/id".to_owned()],
        allowed_uri_sans_template: true,
        allow_subdomains: true,
        require_cn: false,
        ..Role::with_defaults()
    };
    let allows = |entity: &str, edit: &dyn Fn(&mut Names)| {
        let (mut names, mut identity) = (Names::default(), Identity::default());
        entity.clone_into(&mut identity.name);
        edit(&mut names);
        NameRules::new(&role, Some(&identity)).check(&names).is_ok()
    };
    assert!(!allows("ann", &|names| names
        .alt
        .dns
        .push("bank.test.".to_owned())));
    assert!(!allows("ann", &|names| names.user_ids.push(String::new())));
    for (entity, is_allowed) in [("ann", true), ("bank.test/", false), ("bank.test#", false)] {
        let uri = format!("https://{entity}.shop.test/id");
        assert_eq!(
            allows(entity, &|names| names.alt.uris.push(uri.clone())),
            is_allowed
        );
    }
}

#[test]
fn an_ed25519_role_keeps_its_key_bits() {
    let (mut pki, _) = Pki::with_root();
    pki.role(json!({"key_type": "ed25519", "key_bits": 2048, "require_cn": false}));
    assert_eq!(pki.get("roles/r")["key_bits"], 2048);
    pki.post("issue/r", json!({}));
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    let csr = params.serialize_request(&key).unwrap().pem().unwrap();
    pki.post("sign/r", json!({"csr": csr}));
}

#[test]
fn lifetimes_follow_the_role_and_the_issuer() {
    let (mut pki, _) = Pki::with_root();
    let (now, [soon, late]) = (pki.now(), [2, 11].map(|hours| pki.time(hours * 3_600)));
    let hours = |pki: &mut Pki, data| {
        (pki.post("issue/r", data)["expiration"].as_u64().unwrap() - now) / HOUR
    };
    let open = |settings| merged(json!({"require_cn": false, "max_ttl": "10h"}), settings);
    pki.role(open(json!({})));
    assert_eq!(hours(&mut pki, json!({})), 1);
    assert_eq!(hours(&mut pki, json!({"ttl": "11h"})), 10);
    assert_eq!(hours(&mut pki, json!({"not_after": soon})), 2);
    pki.rejects("issue/r", json!({"not_after": late}), "nothing later than");
    pki.rejects(
        "issue/r",
        json!({"not_after": pki.time(-1)}),
        "in the future",
    );
    pki.rejects(
        "issue/r",
        json!({"not_after": soon, "ttl": "1h"}),
        "cannot be combined",
    );
    pki.rejects(
        "issue/r",
        json!({"not_before": pki.time(-36_000)}),
        "nothing earlier than",
    );
    pki.rejects("issue/r", json!({"ttl": "-1h"}), "negative");
    let verbatim = json!({"csr": csr(&name(&[]), &[]), "not_after": late});
    pki.rejects("sign-verbatim/r", verbatim, "nothing later than");
    for bound in ["forbid", "ttl-limited", &pki.time(5_000)] {
        pki.role(open(json!({"not_after_bound": bound})));
        pki.rejects("issue/r", json!({"not_after": soon}), "not_after: ");
    }
    pki.role(open(json!({"not_after": late})));
    assert_eq!(hours(&mut pki, json!({})), 11);
    pki.rejects(
        "issue/r",
        json!({"not_after": pki.time(50_000)}),
        "nothing later than",
    );

    pki.role(open(json!({"ttl": "800h", "max_ttl": "800h"})));
    pki.rejects("issue/r", json!({}), "beyond the expiration of the CA");
    for (behavior, expected) in [("truncate", 700), ("permit", 800)] {
        pki.patch("issuer/root", json!({"leaf_not_after_behavior": behavior}));
        assert_eq!(hours(&mut pki, json!({})), expected);
    }
    pki.0.advance_seconds(700 * HOUR);
    pki.rejects("issue/r", json!({}), "has expired");
}

#[test]
fn only_the_path_overrides_the_issuer_of_a_role() {
    let (mut pki, root) = Pki::with_root();
    let other = pki.root("other");
    pki.role(json!({"require_cn": false}));
    assert_eq!(
        pki.post("issue/r", json!({"issuer_ref": "other"}))["issuing_ca"],
        root
    );
    let request = json!({"csr": csr(&name(&[]), &[]), "issuer_ref": "other", "ttl": "1h"});
    assert_eq!(
        pki.post("sign-verbatim/r", request.clone())["issuing_ca"],
        root
    );
    assert_eq!(pki.post("sign-verbatim", request)["issuing_ca"], other);
    assert_eq!(
        pki.post("issuer/other/issue/r", json!({}))["issuing_ca"],
        other
    );
}

#[test]
fn sign_verbatim_warns_that_it_ignores_the_names_of_a_role() {
    let (mut pki, _) = Pki::with_root();
    pki.role(json!({"allowed_domains": "shop.test"}));
    let data = json!({"csr": csr(&name(&[("2.5.4.3", "bank.test")]), &[]), "ttl": "1h"});
    pki.rejects("sign/r", data.clone(), "not allowed by this role");
    let data = data.to_string();
    for (path, warns) in [("pki/sign-verbatim/r", true), ("pki/sign-verbatim", false)] {
        let request = TestRequest::Write(data.as_bytes());
        let warnings = pki.0.request(path, request).unwrap().warnings.concat();
        assert_eq!(
            warnings.contains("ignores the role's names"),
            warns,
            "{path}"
        );
    }
}

#[test]
fn patches_cannot_grow_a_role_or_an_issuer_beyond_the_limits_of_a_write() {
    let mut pki = Pki::empty();
    let root = json!({"common_name": "Root", "key_type": "ec"});
    pki.post("root/generate/internal", root);
    let urls = vec!["http://a.test"; tenure_core::types::limits::JSON_VALUES_MAX / 2];

    for (path, first, second) in [
        ("pki/roles/a", "allowed_domains", "allowed_uri_sans"),
        ("pki/issuer/default", "ocsp_servers", "issuing_certificates"),
    ] {
        pki.0.write(path, json!({first: urls})).unwrap();
        let error = pki.0.patch(path, json!({second: urls})).unwrap_err();
        assert!(error.message.contains("limits of a write"), "{error}");

        let moved = json!({first: [], second: urls});
        pki.0.patch(path, moved).unwrap();
    }
}
