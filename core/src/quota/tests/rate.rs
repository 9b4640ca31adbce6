use proptest::prelude::*;

use crate::{
    policy::NameInPath,
    quota::{QuotaPath, RateDecision, RateRule, RateRules, RateWindow},
    state::{RateLimitRecord, RateLimitsRecord},
    testing::cases,
    types::{Path, Ttl},
};

fn record(paths: &[&str], exempt: &[&str]) -> RateLimitsRecord {
    let limits = paths.iter().enumerate().map(|(n, path)| RateLimitRecord {
        name: Path::parse(&format!("limit-{n}")).unwrap(),
        path: QuotaPath::parse(path).unwrap(),
        inheritable: path.is_empty(),
        rate: 1,
        interval: Ttl::from_seconds(1).unwrap(),
        block: None,
        id: n as u64,
    });
    RateLimitsRecord {
        limits: limits.collect(),
        exempt: exempt
            .iter()
            .map(|path| QuotaPath::parse(path).unwrap())
            .collect(),
        ..RateLimitsRecord::default()
    }
}

/// Guards against string prefix matching, under which the exempt `a/b/free` would cover
/// `a/b/freer`.
#[test]
fn longest_whole_segment_prefix_applies() {
    let rules = RateRules::new(&record(
        &["a", "a/b/", "c/*", "auth/token/create"],
        &["a/b/free"],
    ));
    for (path, expected) in [
        ("a", Some(0)),
        ("a/x", Some(0)),
        ("a/", Some(0)),
        ("ab", None),
        ("a/b", Some(1)),
        ("a/b/", Some(1)),
        ("a/b/c/d", Some(1)),
        ("a/bc", Some(0)),
        ("a/b/free", None),
        ("a/b/free/x", None),
        ("a/b/freer", Some(1)),
        ("c/d", Some(2)),
        ("auth/token/create", Some(3)),
        ("auth/token/create-orphan", None),
        ("", None),
        ("//", None),
    ] {
        assert_eq!(rules.rule("", path).map(|rule| rule.id), expected, "{path}");
    }
    let rules = RateRules::new(&record(&["", "a"], &[]));
    for (path, expected) in [
        ("", 0),
        ("x", 0),
        ("x/y", 0),
        ("a", 1),
        ("a//b", 1),
        ("ab", 0),
    ] {
        assert_eq!(
            rules.rule("", path).map(|rule| rule.id),
            Some(expected),
            "{path}"
        );
    }
}

#[test]
fn only_inheritable_limits_cover_descendants() {
    let mut record = record(&["", "a/", "a/db/", "b/", "kv"], &["free", "a/open"]);
    record.limits[3].inheritable = true;
    let rules = RateRules::new(&record);

    for (namespace, path, expected) in [
        ("a/", "kv/x", Some(1)),
        ("a/", "", Some(1)),
        ("a/", "db/creds/x", Some(2)),
        ("a/eu/", "db/creds/x", Some(0)),
        ("b/eu/de/", "kv/x", Some(3)),
        ("c/", "kv/x", Some(0)),
        ("a/", "free", Some(1)),
        ("a/", "open/x", None),
    ] {
        assert_eq!(
            rules.rule(namespace, path).map(|rule| rule.id),
            expected,
            "{namespace} {path}"
        );
    }

    record.limits[0].inheritable = false;
    assert_eq!(RateRules::new(&record).rule("c/", "kv/x"), None);
}

#[test]
fn a_name_is_case_insensitive_but_its_namespace_is_not() {
    let rules = RateRules::new(&record(&["", "Shop/auth/ldap/login/Ann"], &[]));
    let name = NameInPath {
        segment: 3,
        is_rest: true,
        is_ascii: false,
    };

    assert!(rules.depends_on_case("auth/ldap/login/ann"));
    for (namespace, expected) in [("Shop/", 1), ("shop/", 0), ("", 0)] {
        let rule = rules.rule_for_name(namespace, "auth/ldap/login/aNN", name);

        assert_eq!(rule.map(|rule| rule.id), Some(expected), "{namespace}");
    }
}

#[test]
fn quota_paths_consist_of_whole_segments() {
    for (text, normalized) in [
        ("", ""),
        ("*", ""),
        ("/", ""),
        ("a", "a"),
        ("a/", "a"),
        ("a/*", "a"),
        ("a/b", "a/b"),
    ] {
        let path = QuotaPath::parse(text).unwrap();
        assert_eq!((path.normalized(), path.as_str()), (normalized, text));
    }
    for text in [
        "a*", "*a", "a/*/b", "+", "a/+/b", "//", "a//b", "a/**", "../a", "/a",
    ] {
        assert!(QuotaPath::parse(text).is_err(), "{text}");
    }
}

#[test]
fn a_block_outlasts_the_interval() {
    let rule = RateRule {
        id: 1,
        rate: 2,
        interval_ms: 1_000,
        block_ms: Some(5_000),
    };
    let mut window = RateWindow::default();
    let decisions =
        [0, 1, 2, 900, 1_500, 5_001, 5_002, 5_003].map(|now| window.try_acquire(&rule, now));
    use RateDecision::{Allowed, Rejected};
    let expected = [
        Allowed(1),
        Allowed(0),
        Rejected(5_000),
        Rejected(4_102),
        Rejected(3_502),
        Rejected(1),
        Allowed(1),
        Allowed(0),
    ];
    assert_eq!(decisions, expected);
}

proptest! {
    #![proptest_config(cases(300))]

    /// Compares the window with a straightforward model.
    #[test]
    fn window_matches_the_model(
        rate in 1u32..5,
        interval_ms in 1u64..50,
        block_ms in prop::option::of(1u64..100),
        waits in prop::collection::vec(0u64..30, 1..200),
    ) {
        let rule = RateRule { id: 0, rate, interval_ms, block_ms };
        let (mut window, mut now) = (RateWindow::default(), 1_000);
        let (mut began, mut served, mut blocked) = (None::<u64>, 0u32, 0u64);
        for wait in waits {
            now += wait;
            let decision = window.try_acquire(&rule, now);
            if now < blocked {
                prop_assert_eq!(decision, RateDecision::Rejected(blocked - now));
                continue;
            }
            if began.is_none_or(|at| now >= at + interval_ms) {
                (began, served) = (Some(now), 0);
            }
            let ends = began.unwrap() + interval_ms;
            if served < rate {
                served += 1;
                prop_assert_eq!(decision, RateDecision::Allowed(rate - served));
            } else {
                blocked = block_ms.map_or(0, |block| now + block);
                prop_assert_eq!(decision, RateDecision::Rejected(ends.max(blocked) - now));
            }
            // An expired window behaves like a new one.
            if window.is_expired(now) {
                prop_assert_eq!(window.try_acquire(&rule, now), RateWindow::default().try_acquire(&rule, now));
            }
        }
    }
}
