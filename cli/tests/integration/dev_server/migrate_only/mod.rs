//! `tenure migrate -only`, from an open snapshot and from another server.

mod namesakes;

use std::{
    io::{BufRead, BufReader, Write},
    process::{Child, Command, Stdio},
};

use crate::dev_server::{DevServer, ROOT_TOKEN, binary};

/// A server with a source to copy from.
struct Migration<'a> {
    target: &'a DevServer,
    /// The variables that select the source.
    variables: String,
    /// The process that serves the source, if that is a snapshot. It is killed on drop.
    snapshot: Option<Child>,
}

impl<'a> Migration<'a> {
    fn from_server(source: &DevServer, target: &'a DevServer) -> Self {
        Self {
            target,
            variables: format!("VAULT_ADDR={} VAULT_TOKEN={ROOT_TOKEN}", source.address),
            snapshot: None,
        }
    }

    /// Opens the target's `backup.snap`.
    fn from_snapshot(target: &'a DevServer) -> Self {
        let process = Command::new(binary())
            .args(["operator", "raft", "snapshot", "open", "backup.snap"])
            .current_dir(target.home.path())
            .env_clear()
            .env("TMPDIR", target.home.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut migration = Self {
            target,
            variables: String::new(),
            snapshot: Some(process),
        };

        let process = migration.snapshot.as_mut().unwrap();
        writeln!(process.stdin.take().unwrap(), "{}", target.unseal_key).unwrap();

        let output = BufReader::new(process.stdout.as_mut().unwrap());
        let exports: Vec<_> = output.lines().map_while(Result::ok).take(2).collect();
        assert_eq!(exports.len(), 2, "the snapshot did not open");

        migration.variables = exports.join(" ").replace("export TENURE_", "VAULT_");
        migration
    }

    /// Runs the command, which must exit with `code` and print `message`.
    #[track_caller]
    fn check(&self, flags: &str, code: i32, message: &str) {
        self.check_as(ROOT_TOKEN, flags, code, message);
    }

    #[track_caller]
    fn check_as(&self, token: &str, flags: &str, code: i32, message: &str) {
        let output = self.target.shell(&format!(
            "{} TENURE_TOKEN={} tenure migrate {flags} 2>&1",
            self.variables,
            token.trim()
        ));
        let printed = String::from_utf8_lossy(&output.stdout);

        assert_eq!(output.status.code(), Some(code), "{flags}\n{printed}");
        assert!(printed.contains(message), "{flags}\n{printed}");
    }
}

impl Drop for Migration<'_> {
    fn drop(&mut self) {
        if let Some(process) = &mut self.snapshot {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

/// Starts a server, and saves its snapshot between two scripts.
fn server_with_snapshot(before: &str, after: &str) -> DevServer {
    let server = DevServer::start();

    server.run(before);
    server.run("tenure operator raft snapshot save backup.snap");
    server.run(after);
    server
}

fn value(server: &DevServer, arguments: &str) -> String {
    server.run(&format!("tenure kv get -field=k {arguments}"))
}

fn field(server: &DevServer, path: &str, name: &str) -> String {
    server.run(&format!("tenure read -field={name} {path}"))
}

#[track_caller]
fn assert_missing(server: &DevServer, path: &str) {
    let output = server.shell(&format!("tenure read {path}"));
    assert_eq!(output.status.code(), Some(2), "{path}");
}

#[test]
fn only_the_selected_secrets_are_recovered() {
    let server = server_with_snapshot(
        "for name in app app/db app2; do tenure kv put secret/$name k=one; done
         tenure kv put secret/app k=two",
        "for name in app app/db app2; do tenure kv metadata delete secret/$name; done",
    );
    let migration = Migration::from_snapshot(&server);

    migration.check("-only=secret/app/", 0, "Success!");
    assert_eq!(value(&server, "secret/app/db"), "one");
    assert_missing(&server, "secret/metadata/app");

    migration.check("-only=secret/app -only=/secret/app", 0, "Success!");
    assert_eq!(value(&server, "-version=1 secret/app"), "one");
    assert_missing(&server, "secret/metadata/app2");

    let metadata = server.run("tenure kv metadata get secret/app");
    migration.check("-only=secret/app", 0, "Success!");
    assert_eq!(server.run("tenure kv metadata get secret/app"), metadata);

    server.run("tenure kv metadata delete secret/app");
    migration.check("-only=secret/app", 0, "Success!");
    assert_eq!(value(&server, "secret/app"), "two");
}

#[test]
fn invalid_arguments_and_dry_runs_write_nothing() {
    let server = server_with_snapshot(
        "tenure kv put secret/app k=one",
        "tenure secrets disable secret",
    );
    let migration = Migration::from_snapshot(&server);

    migration.check("", 1, "-only=PATH is required");

    for (flag, code, message) in [
        ("-overwrite", 1, "are not allowed"),
        ("-overwrite-path=secret/app", 1, "are not allowed"),
        ("-prune", 1, "are not allowed"),
        ("-only=/", 1, "requires a path"),
        ("-only=secret/../sys", 1, "requires a path"),
        ("-only=secret/ap", 2, "matches no secret"),
        ("-only=secret/data/app", 2, "matches no secret"),
        ("-exclude=secret", 2, "matches no secret"),
        ("-exclude=secret/data/app", 2, "matches none of the secrets"),
        ("-exclude='secret/a*'", 2, "matches none of the secrets"),
        ("-only=sec", 2, "not in a kv mount"),
        ("-only=auth/token", 2, "not in a kv mount"),
        ("-only=sys/policies", 2, "not in a kv mount"),
        ("-dry-run", 0, "nothing was written"),
    ] {
        migration.check(&format!("-only=secret/app {flag}"), code, message);
    }

    let reversed = format!(
        "{} tenure migrate -only=secret -source-address={} -source-token={ROOT_TOKEN}",
        migration.variables.replace("VAULT_", "TENURE_"),
        server.address
    );
    server.assert_fails(&reversed, 1, "the target is a read-only snapshot");
    assert_missing(&server, "secret/config");
}

#[test]
fn existing_secrets_are_never_changed() {
    let server = server_with_snapshot(
        "tenure secrets enable -path=plain -version=1 kv
         for name in newer deleted shorter gone; do tenure kv put secret/$name k=one; done
         tenure kv put secret/shorter k=two
         for name in newer gone; do tenure kv put plain/$name k=one; done",
        "for mount in secret plain; do tenure kv put $mount/newer k=new; done
         for path in secret/deleted plain/gone; do tenure kv delete $path; done
         for name in shorter gone; do tenure kv metadata delete secret/$name; done
         tenure kv put secret/shorter k=one",
    );
    let read = "for name in newer deleted shorter; do tenure kv metadata get secret/$name; done";
    let before = server.run(read);
    let migration = Migration::from_snapshot(&server);

    for path in ["secret/deleted", "secret/shorter", "secret", "plain"] {
        migration.check(&format!("-only={path}"), 2, "Conflict");
    }

    assert_eq!(server.run(read), before);
    assert_eq!(value(&server, "plain/newer"), "new");
    assert_eq!(value(&server, "secret/gone"), "one");
    assert_eq!(value(&server, "plain/gone"), "one");
}

#[test]
fn a_history_is_recovered_into_a_mount_with_stricter_settings() {
    let server = server_with_snapshot(
        "tenure kv metadata put -max-versions=3 -delete-version-after=1h secret/app
         for number in 1 2 3 4; do tenure kv put secret/app k=v$number; done
         tenure kv metadata put -max-versions=1 -cas-required secret/app
         tenure kv put secret/hidden k=one
         tenure kv delete secret/hidden",
        "for name in app hidden; do tenure kv metadata delete secret/$name; done
         tenure write secret/config max_versions=2 cas_required=true metadata_cas_required=true",
    );
    let migration = Migration::from_snapshot(&server);

    migration.check("-only=secret", 0, "may have passed since the snapshot");
    assert_eq!(value(&server, "-version=2 secret/app"), "v2");
    assert_eq!(field(&server, "secret/metadata/app", "max_versions"), "1");
    assert_eq!(
        field(&server, "secret/metadata/app", "cas_required"),
        "true"
    );

    migration.check("-only=secret", 0, "The existing mount keeps its own");
    assert_eq!(field(&server, "secret/config", "max_versions"), "2");

    migration.check("-only=secret/hidden", 2, "open an older snapshot");
    assert_missing(&server, "secret/metadata/hidden");
}

#[test]
fn an_interrupted_recovery_resumes_after_the_snapshot_is_reopened() {
    let server = server_with_snapshot(
        "for k in one two; do tenure kv put secret/a k=$k; tenure kv put secret/b k=$k; done
         tenure write secret/config max_versions=7",
        "tenure secrets disable secret",
    );
    let policy = r#"
        path "*" { capabilities = ["read"] }
        path "sys/*" { capabilities = ["create", "read", "update", "sudo"] }
        path "secret/data/*" { capabilities = ["create", "read"] }
    "#;
    let migration = Migration::from_snapshot(&server);

    // This token can create the mount, but cannot configure it.
    let token = server.token_with_policy(policy);
    migration.check_as(&token, "-only=secret", 2, "sys/mounts/secret/config");
    assert_missing(&server, "secret/metadata/a");

    // This one can write only the first version of each secret.
    let config = r#"path "secret/config" { capabilities = ["create", "read", "update"] }"#;
    let token = server.token_with_policy(&format!("{policy}{config}"));
    migration.check_as(&token, "-only=secret", 2, "to finish the copy");
    assert_eq!(field(&server, "secret/config", "max_versions"), "7");
    assert_eq!(value(&server, "secret/a"), "one");

    drop(migration);
    server.run("tenure kv put secret/b k=mine");

    Migration::from_snapshot(&server).check("-only=secret", 2, "Conflict");
    assert_eq!(value(&server, "secret/a"), "two");
    assert_eq!(value(&server, "secret/b"), "mine");
}

#[test]
fn a_failed_recovery_does_not_resume_on_another_secret() {
    let server = server_with_snapshot(
        "for k in good bad; do tenure kv put secret/app k=$k; done",
        "true",
    );
    let migration = Migration::from_snapshot(&server);

    // The first token writes nothing, and the second writes one version.
    for capabilities in [r#"["read"]"#, r#"["read", "create"]"#] {
        let policy = format!(r#"path "*" {{ capabilities = {capabilities} }}"#);
        let token = server.token_with_policy(&policy);
        server.run("tenure kv metadata delete secret/app");
        migration.check_as(&token, "-only=secret/app", 2, "HTTP 403");

        server.run("tenure kv metadata delete secret/app; tenure kv put secret/app k=good");
        migration.check("-only=secret/app", 2, "Conflict");
        assert_eq!(value(&server, "secret/app"), "good");
    }
}

#[test]
fn exclusions_may_overlap() {
    let server = server_with_snapshot(
        "for name in app old/db; do tenure kv put secret/$name k=one; done",
        "tenure secrets disable secret",
    );

    let flags = "-only=secret -exclude=secret/old/db -exclude=/secret/old/";
    Migration::from_snapshot(&server).check(flags, 0, "Success!");

    assert_eq!(value(&server, "secret/app"), "one");
    assert_missing(&server, "secret/metadata/old/db");
}

#[test]
fn a_version_that_escapes_a_newer_deletion_rule_is_reported() {
    let server = server_with_snapshot(
        "tenure kv put secret/app k=one",
        "tenure kv metadata delete secret/app
         tenure write secret/config delete_version_after=1h",
    );

    Migration::from_snapshot(&server).check("-only=secret/app", 0, "without a deletion time");
}

#[test]
fn a_moved_mount_is_not_recreated() {
    let server = server_with_snapshot(
        "tenure kv put secret/app k=one",
        "tenure secrets move secret moved",
    );
    let migration = Migration::from_snapshot(&server);

    migration.check("-only=secret/app", 2, "has moved to moved/");

    server.run("tenure secrets enable -path=secret -version=1 kv");
    migration.check("-only=secret/app", 2, "has another kv version");

    server.run("tenure kv enable-versioning secret");
    migration.check("-only=secret/app", 0, "has moved to moved/");
    assert_eq!(value(&server, "secret/app"), "one");
}

#[test]
fn a_selective_run_keeps_the_state_of_a_full_migration_valid() {
    let source = DevServer::start();
    let target = DevServer::start();
    let migration = Migration::from_server(&source, &target);
    source.run("for name in app app2 gone; do tenure kv put secret/$name k=one; done");
    migration.check("-exclude=secert", 0, "-exclude=secert skipped nothing");

    source.run(
        "for name in app app2; do tenure kv put secret/$name k=two; done
         tenure kv metadata delete secret/gone",
    );
    migration.check("-only=secret/app -prune", 1, "cannot be used with");
    migration.check("-only=secret/app", 0, "Success!");
    assert_eq!(value(&target, "secret/app"), "two");
    assert_eq!(value(&target, "secret/app2"), "one");

    source.run("tenure kv put secret/app k=three");
    migration.check("-prune", 0, "Pruned: 1");
    assert_eq!(value(&target, "secret/app"), "three");
    assert_eq!(value(&target, "secret/app2"), "two");
}

#[test]
fn a_secret_is_recovered_into_its_own_namespace() {
    let server = DevServer::start();
    server.run(
        "tenure write -f sys/namespaces/team
         tenure write team/sys/mounts/kv type=kv
         tenure write team/kv/a k=first
         tenure write team/kv/b k=second
         tenure operator raft snapshot save backup.snap
         tenure delete team/kv/a
         tenure delete team/kv/b",
    );
    let migration = Migration::from_snapshot(&server);

    migration.check("-source-namespace=team -only=kv/a", 1, "set both");
    migration.check("-namespace=team -only=kv/a", 1, "set both");
    migration.check("-only=team/kv/a", 0, "Success!");
    migration.check(
        "-source-namespace=team -namespace=team -only=kv/b",
        0,
        "Success!",
    );

    assert_eq!(server.run("tenure read -field=k team/kv/a"), "first");
    assert_eq!(server.run("tenure read -field=k team/kv/b"), "second");
}

#[test]
fn only_the_namespaces_of_valid_paths_are_created() {
    let source = DevServer::start();
    let target = DevServer::start();
    source.run(
        "tenure write -f sys/namespaces/other
         tenure write -f sys/namespaces/team
         tenure write -f team/sys/namespaces/eu
         tenure write team/eu/sys/mounts/kv type=kv
         tenure write team/eu/kv/a k=first",
    );
    let migration = Migration::from_server(&source, &target);

    migration.check("-only=team/eu/kv -only=team/typo", 2, "-only=team/typo");
    migration.check("-only=team/eu", 2, "is a namespace");
    migration.check("-only=team/eu/kv -dry-run", 0, "nothing was written");
    target.run("! tenure read sys/namespaces/team");

    migration.check("-only=team/eu/kv", 0, "Success!");
    assert_eq!(target.run("tenure read -field=k team/eu/kv/a"), "first");
    target.run("! tenure read sys/namespaces/other");
}
