//! The scripts of `make test-system`. Each is a test, so that nextest schedules it with all others.
//! They have no network: `.ci/test-tools` must install what they need.

use std::process::Command;

use tenure_tests::server_cluster::tenure_binary;

macro_rules! scripts {
    ($($name:ident: $command:literal,)+) => {$(
        #[test]
        #[ignore = "system: scripts"]
        fn $name() {
            run($command);
        }
    )+};
}

scripts! {
    acme: r#"tests/acme/run "$tenure""#,
    ci_tools: r#"tests/ci/run "$timed""#,
    responses: r#"tests/conformance/responses/run "$tenure""#,
    restrictions: r#"tests/conformance/restrictions "$tenure""#,
    conformance: r#"tests/conformance/run --tenure "$tenure" --probes tests/conformance/suite"#,
    // Both steps regenerate ui/src/gen, so they cannot overlap.
    console: r#".ci/if-changed '.ci proto ui tests/vectors' .ci/console check && .ci/console test "$tenure" --quick"#,
    go_sdk: r#"sdk/go/check "$tenure""#,
    guides: r#"tests/docs/guides "$tenure""#,
    installed_manual: r#"tests/dist/manual "$tenure""#,
    ldap: r#"tests/ldap/run "$tenure""#,
    migrate: r#"SECRETS=20 tests/migrate/run "$tenure" tenure"#,
    migrate_to_openbao: r#"tests/docs/openbao/run "$tenure""#,
    proxies: r#"tests/proxies/run "$tenure""#,
    python_clients: r#"tests/clients/python/run "$tenure""#,
    soak: r#"tests/soak/run --short "$tenure""#,
    workloads: r#"tests/sdk/workloads/run "$tenure""#,
    // A name that starts with `lint_` runs at the lowest priority.
    lint_links: "tests/docs/links",
    lint_manifests: ".ci/kubernetes-validate",
    lint_node_example: ".ci/if-changed '.ci proto examples tests/clients/node' tests/clients/node/run --lint",
    lint_proto: ".ci/buf",
    lint_sdk_guides: "tests/sdk/services --guides",
}

/// Runs a shell command in the repository's root.
fn run(command: &str) {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    // Scripts find their tools through the user's environment. `.ci/isolated` removes credentials.
    #[allow(clippy::disallowed_methods)]
    let status = Command::new(format!("{root}/.ci/isolated"))
        .args(["sh", "-c", command])
        .current_dir(root)
        .env("tenure", tenure_binary().unwrap())
        .env("timed", env!("CARGO_BIN_EXE_timed"))
        .status()
        .unwrap();
    assert!(status.success(), "{command}: {status}");
}
