//! `used` and `unused` on the records of several namespaces.

use serde_json::json;

use super::{ADMIN, Login, NAMESPACES, Tenants, distinct};
use crate::dev_server::apply::assert_contains;

impl Tenants {
    fn start_audited() -> Self {
        let tenants = Self::start();
        tenants
            .0
            .run("tenure audit enable file file_path=\"$PWD/audit.log\"");
        tenants
    }

    fn read_as(&self, login: &Login, path: &str) {
        self.0
            .run(&format!("TENURE_TOKEN={} tenure read {path}", login.token));
    }

    fn readers(&self, query: &str) -> Vec<String> {
        let report = self.report(&format!("used -audit=audit.log {query}"));
        distinct(&report["reads"], &["/caller_namespace", "/caller"])
    }

    fn unused_rules(&self, query: &str) -> Vec<String> {
        let report = self.report(&format!("unused -audit=audit.log {query}"));
        distinct(&report["unused"], &["/namespace", "/rule"])
    }
}

#[test]
fn used_matches_full_paths_and_separates_namesakes() {
    let tenants = Tenants::start_audited();
    let logins = NAMESPACES.map(|namespace| tenants.user(namespace, "ann", "*=read"));
    for (login, namespace) in logins.iter().zip(NAMESPACES) {
        tenants.read_as(login, &format!("{namespace}kv/data/app"));
    }
    let [in_root, in_a, _, in_b] = &logins;
    tenants.read_as(in_root, "-namespace=a kv/data/app");

    for (query, expected) in [
        ("kv/app", "userpass-ann"),
        ("a/kv/app", "a/userpass-ann userpass-ann"),
        ("-namespace=a eu/kv/app", "a/eu/userpass-ann"),
        ("-entity=ann", "userpass-ann"),
        ("-namespace=a -entity=ann", "a/userpass-ann"),
        (&format!("-entity={}", in_a.entity), "a/userpass-ann"),
        (
            &format!("-namespace=b -accessor={}", in_a.accessor),
            "a/userpass-ann",
        ),
    ] {
        assert_eq!(tenants.readers(query).join(" "), expected, "{query}");
    }

    tenants.0.assert_fails(
        &format!("TENURE_TOKEN={} tenure read a/kv/data/app", in_b.token),
        2,
        "permission denied",
    );
    let report = tenants.report("used -audit=audit.log a/kv/app");
    assert_eq!(distinct(&report["failures"], &["/path"]), ["a/kv/data/app"]);
}

#[test]
fn unused_credits_the_policy_of_the_tokens_namespace() {
    let tenants = Tenants::start_audited();
    let in_root = tenants.user("", "ann", "kv/data/app=read a/kv/*=read");
    let in_b = tenants.user("b/", "ann", "kv/*=read");
    tenants.user("a/", "ann", "kv/data/*=read");

    tenants.read_as(&in_root, "-namespace=a kv/data/app");
    tenants.read_as(&in_b, "b/kv/data/app");

    assert_eq!(tenants.unused_rules(""), ["a/kv/data/*", "kv/data/app"]);
    assert_eq!(tenants.unused_rules("-no-descendants"), ["kv/data/app"]);
    assert_eq!(tenants.unused_rules("-namespace=a"), ["a/kv/data/*"]);
    assert_eq!(tenants.unused_rules("a/ann"), ["a/kv/data/*"]);

    // An edited rule is matched by the request's path.
    tenants.policy("", "ann", "kv/data/app=read +/kv/data/app=read");
    assert_eq!(tenants.unused_rules("ann"), ["kv/data/app"]);
}

#[test]
fn a_recreated_namespace_inherits_no_records() {
    let tenants = Tenants::start_audited();
    let old = tenants.user("b/", "ann", "kv/*=read");
    tenants.read_as(&old, "b/kv/data/app");

    tenants
        .0
        .run_with_jobs("tenure delete sys/namespaces/b; wait_for tenure write -f sys/namespaces/b");
    tenants.seed("b/");
    let new = tenants.user("b/", "ann", "kv/*=read");

    assert_eq!(tenants.unused_rules(""), ["b/kv/*"]);
    assert_eq!(tenants.unused_rules("-namespace=b"), ["b/kv/*"]);
    assert!(tenants.readers("-namespace=b -entity=ann").is_empty());
    assert_eq!(
        tenants.readers(&format!("-entity={}", old.entity)),
        ["b/userpass-ann"]
    );

    let admin = tenants.user("b/", "admin", ADMIN);
    let report = tenants.report_as(&admin.token, "unused -audit=audit.log -namespace=b ann", 0);
    assert_eq!(report["unused"][0]["capabilities"], json!(["read"]));

    tenants.read_as(&new, "b/kv/data/app");
    let table = tenants
        .0
        .run("tenure access used -audit=audit.log b/kv/app");
    assert_contains(&table, &["b/kv/data/app (namespace ", "userpass-ann in b/"]);
}

#[test]
fn a_mistaken_namespace_gets_a_warning() {
    let tenants = Tenants::start_audited();
    tenants.0.run("tenure read a/kv/data/app");

    for (query, path, warning) in [
        ("-namespace=a a/kv/app", "a/a/kv/app", "-namespace=root"),
        ("-namespace=c kv/app", "c/kv/app", "check its spelling"),
    ] {
        let report = tenants.report(&format!("used -audit=audit.log {query}"));

        assert_eq!(report["path"], path);
        assert_contains(&report["warnings"].to_string(), &[warning]);
    }
}

#[test]
fn used_names_the_readable_namesakes_in_descendants() {
    let tenants = Tenants::start_audited();
    let in_root = tenants.user("", "ann", "*=read");
    let nested = tenants.user("a/eu/", "ann", "*=read");
    let other = tenants.user("a/", "bob", "*=read");
    tenants.post("b/identity/entity", json!({ "name": "Ann" }));
    tenants.read_as(&nested, "a/eu/kv/data/app");

    for (query, code, expected) in [
        ("ann", 0, "a/eu/ b/"),
        (&in_root.entity, 0, "a/eu/ b/"),
        (&other.entity, 0, ""),
        ("ann -namespace=a", 2, "a/eu/"),
    ] {
        let report = tenants.report_as(
            "$TENURE_TOKEN",
            &format!("used -audit=audit.log -entity={query}"),
            code,
        );

        let found = distinct(&report["namesakes"], &["/namespace_path"]);
        assert_eq!(found.join(" "), expected, "{query}");
    }

    let query = "used -audit=audit.log -entity=ann";
    let table = tenants.0.run(&format!("tenure access {query}"));
    assert_contains(&table, &["same name in other namespaces"]);

    let command = table
        .lines()
        .find_map(|line| line.get(line.find("tenure access")?..));
    assert_contains(&tenants.0.run(command.unwrap()), &["a/eu/kv/data/app"]);

    for (denied, hidden) in [("a/eu/identity/*", nested.entity.as_str()), ("a/*", "a/eu")] {
        let auditor = tenants.user("", "auditor", &format!("{ADMIN} {denied}=deny"));

        let report = tenants.report_as(&auditor.token, query, 2).to_string();

        assert!(!report.contains(hidden), "{report}");
        assert_contains(
            &report,
            &[
                "cannot search all descendants",
                "same name in other namespaces",
            ],
        );
    }
}
