//! `tenure migrate` between two dev servers. `tests/migrate` has Vault and OpenBao as sources.

use crate::dev_server::{DevServer, ROOT_TOKEN};

#[test]
fn system_settings_are_reported_until_both_servers_agree() {
    let (source, target) = (DevServer::start(), DevServer::start());
    let settings = "tenure write sys/rotate/config interval=48h
        tenure write sys/quotas/config rate_limit_exempt_paths=secret/health";
    source.run(settings);
    let migrate = format!(
        "VAULT_TOKEN={ROOT_TOKEN} VAULT_ADDR={} tenure migrate",
        source.address
    );
    let is_reported = |report: String| {
        ["sys/rotate/config", "sys/quotas/config"].map(|path| report.contains(path))
    };
    assert_eq!(is_reported(target.run(&migrate)), [true; 2]);
    target.run(settings);
    assert_eq!(is_reported(target.run(&migrate)), [false; 2]);
}

#[test]
fn a_template_and_a_path_that_depend_on_an_alias_id_are_reported() {
    let source = DevServer::start();
    let target = DevServer::start();
    source.run(
        r#"tenure auth enable userpass
        accessor=$(tenure read -field=accessor sys/auth/userpass)
        entity=$(tenure write -field=id identity/entity name=ann)
        alias=$(tenure write -field=id identity/entity-alias name=ann canonical_id=$entity mount_accessor=$accessor)
        tenure kv put secret/$alias k=v
        printf 'path "secret/data/{{identity.entity.aliases.%s.id}}" { capabilities = ["read"] }' $accessor |
          tenure policy write own -"#,
    );

    let report = target.run(&format!(
        "VAULT_TOKEN={ROOT_TOKEN} VAULT_ADDR={} tenure migrate",
        source.address
    ));
    let new_id = target.run("tenure list identity/entity-alias/id | tail -n 1");

    assert!(
        report.contains("It uses identity.entity.aliases."),
        "{report}"
    );
    assert!(
        report.contains(&format!("a path with {} instead", new_id.trim())),
        "{report}"
    );
}

#[test]
fn spiffe_roles_get_the_new_accessors_and_denials_are_copied() {
    let source = DevServer::start();
    let target = DevServer::start();
    source.run(
        r#"tenure auth enable userpass
        name="{{identity.entity.aliases.$(tenure read -field=accessor sys/auth/userpass).name}}"
        tenure secrets enable spiffe
        tenure write spiffe/config trust_domain=example.org
        tenure write spiffe/role/app template="{\"sub\": \"/app/$name\"}" dns_names="$name.svc"
        tenure write -f spiffe/denied/app/orders"#,
    );

    let migrate = format!(
        "VAULT_TOKEN={ROOT_TOKEN} VAULT_ADDR={} tenure migrate",
        source.address
    );
    for command in [format!("{migrate} -dry-run"), migrate.clone(), migrate] {
        let report = target.run(&command);
        assert!(report.contains("Tenure has its own"), "{report}");
    }

    let accessor = target.run("tenure read -field=accessor sys/auth/userpass");
    let role = target.run("tenure read spiffe/role/app");
    assert_eq!(role.matches(accessor.trim()).count(), 2, "{role}");
    target.run("tenure read spiffe/denied/app/orders");
}

#[test]
fn access_that_cannot_be_compared_fails_the_run() {
    let source = DevServer::start();
    let target = DevServer::start();
    source.run(
        r#"id=$(tenure write -field=id identity/group name=admins)
        printf 'path "identity/group/id/%.13s*" { capabilities = ["deny"] }' $id |
          tenure policy write desk -"#,
    );
    let migrate = format!(
        "VAULT_TOKEN={ROOT_TOKEN} VAULT_ADDR={} tenure migrate",
        source.address
    );

    let report = target.run(&format!("{migrate} && exit 1 || test $? = 2"));

    assert!(
        report.contains("== Unverified access ==\n\nsys/policies/acl/desk\n"),
        "{report}"
    );
    target.run(&format!("{migrate} -exclude=sys/policies/acl/desk"));
}

#[test]
fn an_ldap_users_group_keeps_the_commas_of_its_dn() {
    let source = DevServer::start();
    let target = DevServer::start();
    source.run(
        r#"tenure auth enable ldap
        echo '{"groups": ["cn=a,dc=b"]}' | tenure write auth/ldap/users/ann -"#,
    );

    target.run(&format!(
        "VAULT_TOKEN={ROOT_TOKEN} VAULT_ADDR={} tenure migrate",
        source.address
    ));

    let groups = target.run("tenure read -format=json -field=group_list auth/ldap/users/ann");
    assert_eq!(groups, r#"["cn=a,dc=b"]"#);
}

#[test]
fn an_enrollment_in_tenure_does_not_count_as_an_edit_of_the_entity() {
    let source = DevServer::start();
    let target = DevServer::start();
    let migrate = format!(
        "VAULT_TOKEN={ROOT_TOKEN} VAULT_ADDR={} tenure migrate",
        source.address
    );
    source.run("tenure write identity/entity name=ann");
    target.run(&migrate);
    target.run(
        "tenure write identity/mfa/method/totp method_name=phone issuer=Example
         tenure mfa enroll -entity=$(tenure read -field=id identity/entity/name/ann) -field=url phone",
    );

    source.run("tenure write identity/entity/name/ann disabled=true");
    target.run(&migrate);

    let disabled = target.run("tenure read -field=disabled identity/entity/name/ann");
    assert_eq!(disabled.trim(), "true");
}

#[test]
fn each_side_takes_its_namespace_from_its_own_variable() {
    let source = DevServer::start();
    let target = DevServer::start();
    source.run(
        "tenure write -f sys/namespaces/admin
         tenure write -f admin/sys/namespaces/shop
         tenure write admin/shop/sys/mounts/kv type=kv
         tenure write admin/shop/kv/a k=v",
    );
    target.run("tenure write -f sys/namespaces/corp");
    let migrate = format!(
        "VAULT_NAMESPACE=admin VAULT_TOKEN={ROOT_TOKEN} VAULT_ADDR={} tenure migrate",
        source.address
    );

    target.run(&format!("TENURE_NAMESPACE=corp {migrate}"));
    assert_eq!(target.run("tenure read -field=k corp/shop/kv/a"), "v");
    target.run("! tenure read sys/namespaces/shop");

    target.run(&migrate);
    assert_eq!(target.run("tenure read -field=k shop/kv/a"), "v");
}
