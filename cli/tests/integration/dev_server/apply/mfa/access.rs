//! Which changes to login MFA are gains of access.

use super::{PEOPLE, STAFF, USERPASS, assert_contains, config, enforcement};
use crate::dev_server::DevServer;

const OTHERS: &str = r#"
mfa_method "spare" { qr_size = 100  issuer = "Spare" }
auth "ldap" {}
resource "auth/ldap/users/bob" { groups = ["admins"] }
group "external" { type = "external"  alias "ldap" { name = "Admins" } }
"#;

fn start() -> (DevServer, String) {
    let server = DevServer::start_empty();
    let files = config(STAFF)
        + OTHERS
        + &enforcement("x", r#"groups = ["external"]  auth_method_types = ["jwt"]"#);

    server.apply("", &files);
    (server, files)
}

/// Returns the output of `plan -no-new-access`, which must exit with `code`.
#[track_caller]
fn check(server: &DevServer, flags: &str, files: &str, code: u8) -> String {
    server.write("config/main.hcl", files);
    server.run(&format!(
        "tenure plan -no-new-access {flags} config || code=$?; test \"$code\" = {code}"
    ))
}

#[test]
fn every_way_out_of_an_enforcement_is_a_gain() {
    let (server, files) = start();

    for (old, new, label) in [
        (enforcement("e", STAFF).as_str(), "", r#"group "staff""#),
        (STAFF, r#"groups = ["ops"]"#, r#"group "staff""#),
        (r#"["phone"]"#, r#"["phone", "spare"]"#, r#"group "staff""#),
        (r#"["jwt"]"#, r#"["oidc"]"#, "every auth method of type jwt"),
        (r#"["ann"]"#, "[]", r#"entity "ann""#),
        (r#"["ops"]"#, "[]", r#"group "ops""#),
        ("Admins", "Others", r#"group "external" alias"#),
        (r#"["admins"]"#, "[]", "auth/ldap/users/bob"),
    ] {
        let plan = check(&server, "-prune", &files.replacen(old, new, 1), 1);
        let line = format!("  {label}\n      no longer needs a code from \"phone\"");
        assert_contains(&plan, &[&line]);
    }
}

#[test]
fn renaming_or_deleting_an_enforced_alias_bars_its_login() {
    let (server, files) = start();

    for (old, new) in [
        (r#"name = "ann""#, r#"name = "other""#),
        (r#"alias "userpass" { name = "ann" }"#, ""),
    ] {
        let plan = check(&server, "-prune", &files.replacen(old, new, 1), 2);
        assert_contains(
            &plan,
            &["the login \"ann\" of auth/userpass\n      is barred"],
        );
    }
}

#[test]
fn a_weaker_method_is_a_gain_and_a_stronger_one_is_not() {
    let server = DevServer::start_empty();
    let weak = config(STAFF);

    for (field, value) in [
        ("skew", "0"),
        ("period", "15"),
        ("digits", "8"),
        ("key_size", "32"),
        ("algorithm", "\"SHA256\""),
        ("max_validation_attempts", "3"),
    ] {
        let strong = weak.replace("issuer", &format!("{field} = {value}  issuer"));

        server.apply("", &weak);
        assert_contains(&check(&server, "", &strong, 2), &["is stronger"]);

        server.apply("", &strong);
        assert_contains(
            &check(&server, "", &weak, 1),
            &[&format!("is weaker, because of {field}")],
        );
    }
}

#[test]
fn stricter_and_equivalent_requirements_are_not_gains() {
    let (server, files) = start();
    let unchanged = "No access changes.";

    for (new, expected) in [
        (
            files.clone() + &enforcement("new", USERPASS),
            "now needs a code",
        ),
        (files.replace("\"e\"", "\"renamed\""), unchanged),
        (files.replace("Example", "Renamed"), unchanged),
        (files.replace("qr_size", "period"), unchanged),
        (
            files.replace(r#"["ann"]"#, "[]") + &enforcement("own", r#"entities = ["ann"]"#),
            unchanged,
        ),
    ] {
        assert_contains(&check(&server, "-prune", &new, 2), &[expected]);
    }
}

#[test]
fn a_recreated_mount_is_a_gain_unless_the_enforcement_follows_it() {
    let server = DevServer::start_empty();
    let mount = "auth \"userpass\" {}\n";
    let files = config(USERPASS).replace(PEOPLE, mount);
    server.apply("", &files);
    server.run("tenure auth disable userpass");

    assert_contains(
        &check(&server, "", mount, 1),
        &["may replace a deleted auth method"],
    );
    assert_contains(&check(&server, "", &files, 2), &["now needs a code"]);

    server.apply("", &files);
    assert_eq!(
        server.read(super::ENFORCEMENT_PATH)["auth_method_accessors"][0],
        server.read("sys/auth/userpass")["accessor"]
    );
}
