//! The commands evaluate only the root namespace, and report it if there are others.

use super::assert_contains;
use crate::dev_server::DevServer;

const INCOMPLETE: &str = "only the root namespace is evaluated";

#[test]
fn no_report_is_complete_while_a_namespace_exists() {
    let server = DevServer::start();
    server.run("tenure write identity/entity name=ann; tenure access who shop/kv/app");
    server.run("tenure write -f sys/namespaces/shop");

    for query in ["who shop/kv/app", "what entity/ann"] {
        let script = format!("tenure access {query} 2>&1 || code=$?; test \"$code\" = 2");

        assert_contains(&server.run(&script), &[INCOMPLETE]);
    }

    assert_contains(&server.plan("", "entity \"bob\" {}"), &[INCOMPLETE]);
    assert_contains(
        &server.run("tenure export out 2>&1"),
        &["left out the namespaces"],
    );
}

#[test]
fn a_mount_in_a_namespace_is_rejected() {
    let server = DevServer::start();
    server.run("tenure write -f sys/namespaces/shop");
    server.write("config/main.hcl", r#"secrets "shop/kv" { type = "kv" }"#);

    let output = server.run("tenure apply config 2>&1 || code=$?; test \"$code\" = 1");

    assert_contains(&output, &["belongs to the namespace shop/"]);
}

#[test]
fn a_quota_keeps_its_inheritance_unless_the_file_sets_it() {
    let server = DevServer::start();

    for (fields, expected) in [
        ("rate = 10  inheritable = true", "true"),
        ("rate = 20", "true"),
        ("rate = 20  inheritable = false", "false"),
    ] {
        let file = format!(r#"resource "sys/quotas/rate-limit/a" {{ path = "shop/"  {fields} }}"#);
        server.apply("", &file);

        let stored = server.run("tenure read -field=inheritable sys/quotas/rate-limit/a");
        assert_eq!(stored.trim(), expected, "{fields}");
    }
}
