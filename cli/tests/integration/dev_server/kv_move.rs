//! `tenure kv move`. The backend's tests cover the rules for one secret.

use serde_json::{Value, json};

use crate::dev_server::DevServer;

/// Returns a server with these secrets under `secret/`.
fn server_with(names: &str) -> DevServer {
    let server = DevServer::start();
    server.run(&format!(
        "for name in {names}; do tenure kv put secret/$name v=$name; done"
    ));
    server
}

/// Returns the names of all secrets under `secret/`.
fn names(server: &DevServer) -> String {
    let keys = server.run("tenure kv scan -format=json secret");
    serde_json::from_str::<Vec<String>>(&keys)
        .unwrap()
        .join(" ")
}

#[test]
fn a_directory_is_previewed_and_moved() {
    let server = server_with("team team/a team/sub team/sub/b teams/c");

    let preview = server.run("tenure kv move -dry-run secret/team/ secret/crew/");
    assert!(preview.contains("Would move secret/team/sub/b to secret/crew/sub/b\n"));
    assert_eq!(names(&server), "team team/a team/sub team/sub/b teams/c");

    assert_eq!(
        server.run("tenure kv move -wrap-ttl=1m -mount=secret team/ crew/"),
        "[1/3] Moved secret/team/a to secret/crew/a\n\
         [2/3] Moved secret/team/sub to secret/crew/sub\n\
         [3/3] Moved secret/team/sub/b to secret/crew/sub/b\n\
         Success! Moved 3 secrets.\n"
    );
    assert_eq!(names(&server), "crew/a crew/sub crew/sub/b team teams/c");

    let report = server.run("tenure kv move -format=json secret/teams/ secret/");
    assert_eq!(
        serde_json::from_str::<Value>(&report).unwrap(),
        json!({"dry_run": false, "moves": [{"source": "secret/teams/c", "destination": "secret/c"}]})
    );
}

#[test]
fn a_dry_run_in_the_url_moves_nothing() {
    let server = server_with("old");

    let response = server.run(
        r#"curl -s -H "X-Vault-Token: $TENURE_TOKEN" -d '{"destination": "new"}' \
             "$TENURE_ADDR/v1/secret/move/old?dry_run=true""#,
    );

    assert!(
        response.contains("takes its fields from the body"),
        "{response}"
    );
    assert_eq!(names(&server), "old");
}

#[test]
fn every_objection_is_listed_before_anything_moves() {
    let server = server_with("team/a team/b team/c crew/b");
    let token = server.token_with_policy(
        r#"path "secret/*" { capabilities = ["create", "read", "update", "delete", "list"] }
           path "secret/data/team/c" { capabilities = ["deny"] }"#,
    );

    for message in [
        "2 of 3 secrets cannot be moved",
        "secret/crew/b: destination: a secret with this name already exists",
        "secret/crew/c: permission denied: read on secret/data/team/c",
    ] {
        let command = format!("TENURE_TOKEN={token} tenure kv move secret/team/ secret/crew/");
        server.assert_fails(&command, 2, message);
    }

    assert_eq!(names(&server), "crew/b team/a team/b team/c");
}

#[test]
fn a_subdirectory_that_cannot_be_listed_stops_the_move() {
    let server = server_with("team/a team/sub/b");
    let token = server.token_with_policy(
        r#"path "secret/*" { capabilities = ["create", "read", "update", "delete", "list"] }
           path "secret/metadata/team/sub/*" { capabilities = ["read", "delete"] }"#,
    );

    let command = format!("TENURE_TOKEN={token} tenure kv move secret/team/ secret/crew/");
    server.assert_fails(&command, 2, "listing secret/metadata/team/sub/");

    assert_eq!(names(&server), "team/a team/sub/b");
}

#[test]
fn bad_arguments_change_nothing() {
    let server = server_with("a/b/b/c x");
    server.run(
        "tenure secrets enable -path=other kv-v2
         tenure secrets enable -path=old -version=1 kv
         tenure kv put old/x v=1
         tenure namespace create shop
         tenure secrets enable -namespace=shop -path=secret kv-v2",
    );

    for (arguments, code, message) in [
        ("secret/x secret/a/", 1, "only one of the paths"),
        ("secret/x other/x", 1, "another mount"),
        ("secret/x shop/secret/y", 1, "another mount"),
        ("old/x old/y", 1, "enable-versioning"),
        ("secret secret/y", 1, "is a mount"),
        ("secret/a/ secret/a/", 1, "inside the source"),
        ("secret/a/ secret/a/new/", 1, "inside the source"),
        ("secret/a/b/ secret/a/", 1, "inside the source"),
        ("secret/ secret/new/", 1, "inside the source"),
        ("-field=none secret/x secret/y", 1, "no field"),
        ("-output-policy secret/a/ secret/y/", 1, "not supported"),
        ("secret/a secret/y", 2, "end both paths with a slash"),
        ("secret/none/ secret/y/", 2, "found no secrets"),
    ] {
        server.assert_fails(&format!("tenure kv move {arguments}"), code, message);
    }

    assert_eq!(names(&server), "a/b/b/c x");
    assert!(!server.run("tenure kv list old").contains("move"));
}

#[test]
fn a_closed_pipe_does_not_stop_the_move() {
    let server = server_with("team/a team/b team/c");

    server.run("tenure kv move secret/team/ secret/crew/ | true");

    assert_eq!(names(&server), "crew/a crew/b crew/c");
}

#[test]
#[ignore = "system: real time"]
fn a_directory_waits_for_a_rate_limit_and_reports_a_late_write() {
    let server = server_with("team/a team/b");
    server.run("tenure quota rate-limit write slow -path=secret/move -rate=1 -interval=2s");

    // The limit holds back the second move while the first secret is written again.
    let errors = server.run_with_jobs(
        "tenure kv move secret/team/ secret/crew/ >progress 2>errors &
         wait_for grep -q 1/2 progress
         tenure kv put secret/team/a v=late >/dev/null
         if wait $!; then exit 1; fi
         cat errors",
    );

    assert!(
        errors.contains("team/a was written during the move"),
        "{errors}"
    );
    assert_eq!(names(&server), "crew/a crew/b team/a");
}

#[test]
fn ctrl_c_reports_every_move_in_flight() {
    let server = server_with("team/a team/b team/c");
    // The limit admits the three checks, and one of the three moves.
    server.run("tenure quota rate-limit write slow -path=secret/move -rate=4 -interval=1h");

    let output = server.run_with_jobs(
        "tenure kv move secret/team/ secret/crew/ >output 2>&1 &
         wait_for tenure kv list secret/crew
         wait_for grep -q 'seconds for a rate limit' output
         kill -INT $!
         wait $! || echo \"exit $?\"
         cat output",
    );

    for (text, count) in [
        ("exit 130", 1),
        ("seconds for a rate limit", 1),
        ("[1/3] Moved secret/team/", 1),
        ("Did not move secret/team/", 2),
        ("Moved 1 of 3 secrets", 1),
        ("Error: the move was interrupted", 1),
        ("RATE_LIMITED", 0),
        ("Equivalent Vault error", 0),
    ] {
        assert_eq!(output.matches(text).count(), count, "{text}\n{output}");
    }
    assert_eq!(names(&server).matches("crew/").count(), 1);
}

#[test]
fn access_reports_follow_a_move() {
    let server = server_with("old");
    let policy = server.run("tenure kv move -output-policy secret/old secret/new");
    let token = server.token_with_policy(&policy);
    server.run(&format!(
        "tenure audit enable file file_path=$PWD/audit.log
         TENURE_TOKEN={token} tenure kv move secret/old secret/new"
    ));

    for name in ["old", "new"] {
        let used = server.run(&format!(
            "tenure access used -audit=audit.log secret/{name}"
        ));
        assert!(used.contains("secret/move/old (to new)"), "{used}");
    }

    let unused = server.run("tenure access unused -audit=audit.log || true");
    assert!(unused.contains("secret/move/old"), "{unused}");
    assert!(!unused.contains("data/"), "{unused}");

    let who = server.run("tenure access who secret/move/old 2>&1");
    assert!(who.contains("read on secret/data/old"), "{who}");
}
