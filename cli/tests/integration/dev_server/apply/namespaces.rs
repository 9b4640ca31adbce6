//! `plan`, `apply` and `export` in namespaces, and files that declare them.

use tenure_apply::{BoxFuture, Cluster, Request, Response};

use super::{APPLY, SAMPLE, assert_contains, faults::send};
use crate::dev_server::DevServer;

const MFA: &str = r#"mfa_method "phone" { issuer = "Example" }
mfa_enforcement "all" {
  mfa_methods       = ["phone"]
  auth_method_types = ["userpass"]
}"#;
const ALL: &str = r#"create", "read", "update", "delete", "list", "sudo"#;

/// Starts a server with the namespaces `shop`, `shop/eu` and `bank`.
fn start_with_tree() -> DevServer {
    let server = DevServer::start_empty();
    server.apply("", "namespace \"shop\" {}\nnamespace \"bank\" {}");
    server.run("tenure write -f shop/sys/namespaces/eu");
    server
}

fn rules(rules: &[(&str, &str)]) -> String {
    let lines = rules.iter().map(|(path, capability)| {
        format!("path \"{path}\" {{ capabilities = [\"{capability}\"] }}")
    });
    Vec::from_iter(lines).join("\n")
}

/// Returns a policy block, and a group that has the policy.
fn held_policy(paths: &[(&str, &str)]) -> String {
    format!(
        "policy \"p\" {{ policy = {:?} }}\ngroup \"g\" {{ policies = [\"p\"] }}\n",
        rules(paths)
    )
}

/// Returns a command that selects `shop`, with the token of its administrator.
fn as_tenant(server: &DevServer) -> String {
    server.write("admin.hcl", &rules(&[("*", ALL)]));
    let token = server.run(
        "tenure policy write -namespace=shop admin admin.hcl >&2
         tenure token create -namespace=shop -policy=admin -field=token",
    );

    format!("export TENURE_NAMESPACE=shop TENURE_TOKEN={}", token.trim())
}

#[test]
fn a_tenant_applies_exports_and_prunes_only_its_namespace() {
    let server = start_with_tree();
    server.apply("", MFA);
    let root = server.export();
    let tenant = as_tenant(&server);

    let (sample, _) = SAMPLE.split_once("resource \"sys/config/auditing").unwrap();
    let sample = sample.replace(
        "  token_reviewer_jwt",
        "  disable_local_ca_jwt = true\n  token_reviewer_jwt",
    );
    server.write(
        "shop/main.hcl",
        &format!("{sample}{MFA}\nnamespace \"us\" {{}}"),
    );

    let output = server.run(&format!(
        "{tenant}; {APPLY} -prune shop; tenure plan -prune shop
         tenure export copy; tenure plan -prune copy; cat copy/namespaces.hcl"
    ));

    assert_contains(
        &output,
        &[
            "Namespace: shop/\n",
            "created mfa_method \"phone\"",
            "may be reached by rules in the ancestors of shop/",
            "policy \"admin\" is not pruned",
            "ignores the namespace shop/eu/",
            "Success! The namespace shop/ matches",
            "namespace \"eu\" {",
        ],
    );
    assert!(!output.contains("incomplete"), "{output}");
    assert_eq!(server.export(), root);
}

#[test]
fn a_child_is_updated_and_exported_but_never_pruned() {
    let server = start_with_tree();
    server.apply(
        "",
        r#"namespace "shop" { custom_metadata = { owner = "ann" } }"#,
    );
    assert_contains(&server.export(), &["namespace \"shop\"", "\"ann\""]);

    server.apply(
        "-prune -delete=sys/namespaces/bank",
        "namespace \"shop\" {}",
    );

    assert!(!server.export().contains("\"ann\""));
    assert_eq!(server.read("sys/namespaces/bank")["tainted"], false);
}

#[test]
fn a_block_that_leaves_the_namespace_changes_nothing() {
    let server = start_with_tree();
    server.run("tenure secrets enable -namespace=shop -path=used/kv kv");

    for (block, message) in [
        (
            r#"secrets "eu/kv" { type = "kv" }"#,
            "belongs to the namespace shop/eu/",
        ),
        (
            r#"resource "/eu/auth/token/roles/a" {}"#,
            "belongs to the namespace shop/eu/",
        ),
        (
            r#"secret "eu/kv/a" { a = { env = "A" } }"#,
            "belongs to the namespace shop/eu/",
        ),
        (
            "namespace \"kv\" {}\nsecrets \"kv\" {}",
            "belongs to the namespace shop/kv/",
        ),
        (
            r#"resource "sys/quotas/config" {}"#,
            "exists only in the root namespace",
        ),
        (
            r#"resource "sys/config/auditing/request-headers/a" {}"#,
            "exists only in the root namespace",
        ),
        (r#"namespace "used" {}"#, "in use by secrets \"used/kv\""),
        (r#"namespace "eu/de" {}"#, "must be a direct child"),
        (r#"namespace "root" {}"#, "is reserved"),
        (
            r#"namespace "us" { secrets "kv" {} }"#,
            "need their own files",
        ),
        (
            "target \"shop\" {}\ntarget \"bank\" {}",
            "a run manages one namespace",
        ),
    ] {
        server.write("config/main.hcl", &format!("entity \"ann\" {{}}\n{block}"));

        server.assert_fails("tenure apply -namespace=shop config", 1, message);
    }

    server.run("! tenure read shop/identity/entity/name/ann");
}

#[test]
fn a_plan_id_is_valid_only_in_its_namespace() {
    let server = start_with_tree();
    let plan = server.plan("-namespace=bank", "entity \"ann\" {}");
    let id = &plan.rsplit_once("Plan ").unwrap().1[..32];
    let apply = format!("tenure apply -plan-id={id} config");

    for other in ["root", "shop"] {
        server.assert_fails(
            &format!("TENURE_NAMESPACE={other} {apply}"),
            1,
            "the plan differs",
        );
    }
    server.run(&format!("TENURE_NAMESPACE=bank/ {apply}"));

    server.run_with_jobs(
        "tenure delete sys/namespaces/bank; wait_for tenure write -f sys/namespaces/bank",
    );
    server.assert_fails(
        &format!("TENURE_NAMESPACE=bank {apply}"),
        1,
        "the plan differs",
    );
}

#[test]
fn a_wrong_namespace_is_named() {
    let server = start_with_tree();
    let tenant = as_tenant(&server);
    server
        .run("tenure export -namespace=shop shop; tenure export root; tenure plan -validate shop");

    for (command, message) in [
        (
            "tenure apply shop",
            "for the namespace shop/, but root is selected",
        ),
        (
            "tenure apply -namespace=shop root",
            "for the namespace root, but shop/ is selected",
        ),
        (
            "tenure export -namespace=typo new",
            "check that the namespace typo/ exists",
        ),
        (
            format!("{tenant}; tenure export -namespace=root new").as_str(),
            "use -namespace=shop/",
        ),
    ] {
        server.assert_fails(command, 1, message);
    }
}

#[test]
fn an_ancestors_token_does_not_spare_the_namesake_of_its_policy() {
    let server = start_with_tree();
    let tenant = as_tenant(&server);
    server.write("config/main.hcl", "");

    let output = server.run(&format!(
        "{tenant}; TENURE_NAMESPACE=shop/eu; tenure policy write admin admin.hcl; tenure apply -prune config"
    ));

    assert_contains(&output, &["deleted policy \"admin\""]);
}

#[test]
fn a_new_namespace_is_a_gain_for_each_rule_that_reaches_it() {
    let server = DevServer::start_empty();

    for (path, gain) in [
        ("*", "shop/*"),
        ("sh*", "shop/*"),
        ("+/sys/mounts", "shop/sys/mounts"),
        ("shop/kv/left-over", "shop/kv/left-over"),
        ("{{identity.entity.metadata.team}}/kv/*", "shop/kv/*"),
    ] {
        let policy = rules(&[(path, "read"), ("sys/*", "deny")]);
        server.apply("", &format!("policy \"p\" {{ policy = {policy:?} }}"));

        let plan = server.plan("", "namespace \"shop\" {}");

        assert_contains(
            &plan,
            &["has the policy \"p\"", &format!("gains read on {gain}")],
        );
        server.assert_fails("tenure plan -no-new-access config", 1, "adds access");
    }
}

#[test]
fn a_denial_is_written_before_its_namespace_exists() {
    let server = DevServer::start_empty();
    server.apply("", &held_policy(&[("*", "read")]));
    let files = held_policy(&[("*", "read"), ("shop/*", "deny")]) + "namespace \"shop\" {}";

    assert_contains(
        &server.plan("-no-new-access", &files),
        &["No access changes."],
    );
    assert_contains(
        &server.apply("", &files),
        &["updated policy \"p\"\ncreated namespace"],
    );
}

#[test]
fn a_gain_names_the_descendants_that_it_reaches() {
    let server = start_with_tree();

    for (rule, names) in [
        (("*", "read"), "namespaces bank/, shop/, shop/eu/\n"),
        (("+/kv/*", "update"), "namespaces bank/, shop/\n"),
        (("shop/eu/kv/*", "read"), "namespace shop/eu/\n"),
        (
            ("shop/sys/policies/acl/*", "update"),
            "namespace shop/, including those that grant further access",
        ),
    ] {
        assert_contains(&server.plan("", &held_policy(&[rule])), &[names]);
    }
}

#[test]
fn names_in_a_descendant_match_in_any_case() {
    let server = start_with_tree();
    server.run("tenure auth enable -namespace=shop/eu userpass");

    for directory in ["shop/sys/policies/acl", "shop/eu/auth/userpass/users"] {
        let grant = format!("{directory}/a*");
        let limit = format!("{directory}/Admin");
        server.apply("", &held_policy(&[(&grant, "update"), (&limit, "read")]));

        let plan = server.plan("", &held_policy(&[(&grant, "update")]));

        assert_contains(&plan, &[&format!("gains update on {directory}/admin")]);
    }
}

#[test]
fn an_unreadable_descendant_is_reported_where_it_matters() {
    let server = start_with_tree();
    let token = server.token_with_policy(&rules(&[("*", ALL), ("shop/*", "deny")]));
    let plan = format!(
        "TENURE_TOKEN={} tenure plan config || test $? = 2",
        token.trim()
    );

    for (rule, is_incomplete) in [
        (("shop/kv/App", "read"), false),
        (("shop/auth/userpass/users/Ann", "read"), true),
    ] {
        server.apply("", &held_policy(&[rule, ("kv/a", "read")]));
        server.write("config/main.hcl", &held_policy(&[("kv/a", "read")]));

        let output = server.run(&plan);

        assert_eq!(output.contains("incomplete"), is_incomplete, "{output}");
    }

    server.apply("", &held_policy(&[("kv/a", "read")]));
    server.write("config/main.hcl", &held_policy(&[("*", "read")]));
    assert_contains(&server.run(&plan), &["failed to list shop/sys/namespaces"]);
}

#[test]
fn weakened_mfa_names_the_descendants_that_inherit_it() {
    let server = start_with_tree();
    server.apply("", MFA);

    for (old, new, line) in [
        (
            "userpass",
            "ldap",
            "no longer needs a code from \"phone\" to log in (mfa_enforcement \"all\")",
        ),
        (
            "issuer",
            "period = 60 issuer",
            "is weaker, because of period",
        ),
    ] {
        let plan = server.plan("", &MFA.replace(old, new));

        assert_contains(
            &plan,
            &[&format!(
                "{line}; also in the namespaces bank/, shop/, shop/eu/"
            )],
        );
    }
}

#[test]
fn the_loss_of_an_inherited_second_factor_is_reported() {
    let server = start_with_tree();
    server.apply("", MFA);
    server.run(
        "method=$(tenure list identity/mfa/method/totp | tail -1)
         entity=$(tenure write -field=id shop/identity/entity name=ann)
         tenure write shop/identity/mfa/method/totp/admin-generate method_id=$method entity_id=$entity",
    );

    let plan = server.plan("-namespace=shop -prune", "");

    assert_contains(
        &plan,
        &["loses the second factor \"/phone\"", "1 to delete"],
    );
}

/// Selects `eu`, behind a proxy that prepends `shop`.
struct PrependingProxy(DevServer);

impl Cluster for PrependingProxy {
    fn send(&self, mut request: Request) -> BoxFuture<'_, Result<Response, String>> {
        request.namespace = Some("shop/eu/".to_owned());
        Box::pin(std::future::ready(Ok(send(&self.0, &request))))
    }

    fn namespace(&self) -> &'static str {
        "eu/"
    }
}

#[tokio::test]
async fn a_proxy_that_changes_the_namespace_is_detected() {
    let result = tenure_apply::export(&PrependingProxy(start_with_tree())).await;

    assert_contains(
        &result.err().unwrap().to_string(),
        &["arrive in another one"],
    );
}

#[test]
fn hidden_children_are_not_taken_for_none() {
    let server = start_with_tree();
    server.apply("", r#"mfa_method "phone" { issuer = "Example" }"#);
    server.write("config/main.hcl", "");

    for listing in [
        r#"capabilities = ["deny"]"#,
        r#"capabilities = ["list"] list_scan_response_keys_filter_path = "hidden/{{ .key }}""#,
    ] {
        let others = rules(&[("*", ALL), ("hidden/*", "deny")]);
        let token = server.token_with_policy(&format!(
            "{others}\npath \"sys/namespaces*\" {{ {listing} }}"
        ));

        let output = server.run(&format!(
            "TENURE_TOKEN={}; rm -rf out; tenure export out 2>&1; tenure plan -prune config || test $? = 2",
            token.trim()
        ));

        assert_contains(
            &output,
            &[
                "child namespaces: ",
                "from people in any descendants that could not be listed",
            ],
        );
    }
}

#[test]
fn an_export_has_inheritable_only_if_it_is_not_the_default() {
    let server = DevServer::start_empty();

    for (kind, limit) in [("rate-limit", "rate"), ("lease-count", "max_leases")] {
        for (path, default) in [("", true), ("*", true), ("shop/", false)] {
            let write = format!("tenure write sys/quotas/{kind}/a path='{path}' {limit}=100000");

            server.run(&format!("{write} inheritable={}", !default));
            let export = server.export().replace(' ', "");
            assert_contains(&export, &[&format!("inheritable={}", !default)]);

            server.run(&format!("{write} inheritable={default}"));
            let export = server.export();
            assert!(!export.contains("inheritable"), "{export}");
        }
    }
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
