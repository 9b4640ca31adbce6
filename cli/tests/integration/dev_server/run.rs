//! `tenure run`. Its leases need a database, and are tested in `tests/e2e/sdk/run.rs`.

use crate::dev_server::{APPROLE, DevServer};

#[test]
fn fields_of_both_kv_versions_become_variables() {
    let server = DevServer::start();
    server.run(
        r#"tenure secrets enable -path=old -version=1 kv
           echo '{"data": {"k": "v"}, "metadata": "m"}' | tenure write old/app -
           tenure kv put secret/app password=first
           tenure kv put secret/app password='a b"$c' PORT=5432 MODE=theirs
           tenure kv put 'secret/100%41' k=percent"#,
    );
    let printed = server.run(
        "echo input | APP_MODE=mine tenure run -env A=secret/app#password \
           -env 'B=secret/data/app?version=1#password' -env C=old/app#data \
           -env 'D=secret/100%41#k' -env-all APP_=secret/app \
           -- sh -c 'cat; printenv A B C D APP_PORT APP_MODE; echo $0 $1' -flag -env",
    );
    let expected = "input\na b\"$c\nfirst\n{\"k\":\"v\"}\npercent\n5432\nmine\n-flag -env\n";
    assert_eq!(printed, expected);
}

#[test]
fn the_program_does_not_start_without_all_its_variables() {
    let server = DevServer::start();
    server.run(
        r#"tenure kv put secret/app PRELOAD=canary
           tenure kv put secret/name tls.crt=canary
           printf %s '{"k": "canary\u0000"}' | tenure kv put secret/nul -
           tenure kv put secret/deleted k=canary; tenure kv delete secret/deleted"#,
    );
    for (flags, code, message) in [
        ("-env A=secret/missing#k", 2, "secret/missing: no secret"),
        ("-env-all A_=secret/deleted", 2, "secret/deleted: no secret"),
        ("-env A=secret/app#other", 1, "no field \"other\""),
        ("-env A=secret/nul#k", 1, "NUL"),
        ("-env-all A_=secret/name", 1, "not a valid variable name"),
        ("-env-all =secret/app", 1, "prefix is required"),
        ("-env-all LD_=secret/app", 1, "execute code"),
        ("-env-all A_=secret/app -login role=a", 1, "require -method"),
        ("-env-all A_=secret/app -splay=1s", 1, "requires -restart"),
        ("-env-all A_=secret/app -method=other", 1, "is not one of"),
    ] {
        let output = server.shell(&format!("tenure run {flags} -- echo started"));
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{flags}: {error}");
        assert!(
            error.contains(message) && !error.contains("canary"),
            "{flags}: {error}"
        );
        assert!(output.stdout.is_empty(), "{flags}");
    }
    let unknown_token = "TENURE_TOKEN=unknown tenure run -env-all A_=secret/app -- true";
    server.assert_fails(unknown_token, 2, "failed to log in");
}

#[test]
fn a_secret_cannot_select_the_program() {
    let server = DevServer::start();
    server.run(
        "mkdir theirs; printf '#!/bin/sh\\necho theirs' >theirs/printenv; chmod +x theirs/printenv
         cp theirs/printenv theirs/only-theirs; touch plain; tenure kv put secret/app path=theirs",
    );
    let run = "tenure run -env PATH=secret/app#path --";
    assert_eq!(server.run(&format!("{run} printenv PATH")), "theirs\n");
    assert_eq!(
        server.run(&format!("{run} printenv UNSET || echo $?")),
        "1\n"
    );
    server.assert_fails(&format!("{run} only-theirs"), 127, "not found");
    server.assert_fails(&format!("{run} ./plain"), 126, "not an executable");
}

#[test]
fn only_its_own_token_is_revoked_and_no_credential_is_inherited() {
    let server = DevServer::start();
    server.run(APPROLE);
    let run = "tenure run -log-level=trace -env A=secret/app#password";
    let program = r#"-- sh -c 'env | cut -d= -f1 | grep -E "^(A|ID|TENURE_.*|VAULT_.*)$" | sort | paste -sd" " -' 2>>log"#;
    for login in [
        format!("VAULT_TOKEN=other {run}"),
        format!("TENURE_ROLE_ID=app TENURE_SECRET_ID=$(cat secret-id) {run}"),
        format!(
            "ID=app {run} -method=approle -path=auth/approle -login role_id_file_path=env://ID \
               -login secret_id_file_path=secret-id"
        ),
        format!("{run} -method=token_file"),
    ] {
        assert_eq!(
            server.run(&format!("{login} {program}")),
            "A TENURE_ADDR\n",
            "{login}"
        );
        // Only the given root token is left.
        let tokens = "tenure list -format=json auth/token/accessors | grep -c '\"'";
        assert_eq!(server.run(tokens), "1\n", "{login}");
    }
    // Nothing was written but the log, and that has no secret.
    server.run("grep -q 'started the child' log; test -s secret-id");
    assert_eq!(
        server.run("grep -ls -e canary -e $(cat secret-id) * || true"),
        "secret-id\n"
    );
}

#[test]
fn signals_are_forwarded_and_the_exit_code_is_the_programs() {
    let server = DevServer::start();
    let printed = server.run_with_jobs(
        r#"tenure kv put secret/app k=v >/dev/null
           run='tenure run -env A=secret/app#k --'
           $run sh -c 'exit 42' || echo $?
           $run sh -c 'kill -KILL $$' || echo $?
           $run sh -c 'for s in HUP INT QUIT USR1 USR2 WINCH; do trap "touch $s" $s; done
             trap "exit 7" TERM; touch ready; while :; do sleep 0.1; done' 2>/dev/null &
           wait_for test -e ready
           for s in HUP INT QUIT USR1 USR2 WINCH; do kill -$s $!; wait_for test -e $s; done
           kill $!; wait $! || echo $?
           nohup $run sh -c 'kill -HUP $$ $PPID; echo survived'
           $run sh -c 'trap "touch orphaned; exit" TERM; kill -KILL $PPID
             for _ in $(seq $POLLS); do sleep 0.1; done' || wait_for test -e orphaned"#,
    );
    assert_eq!(printed, "42\n137\n7\nsurvived\n");
}

#[test]
fn only_a_usable_change_restarts_the_program() {
    let server = DevServer::start();
    let printed = server.run_with_jobs(
        r#"put() { tenure kv put secret/app "$@" >/dev/null; }
           put k=one
           tenure run -env A=secret/app#k -- sh -c 'echo $A >>fixed; exec sleep 600' &
           fixed=$!
           tenure run -restart -splay=0 -env A=secret/app#k -- sh -c 'echo $A >>seen; exec sleep 600' 2>log &
           wait_for grep one fixed; wait_for grep one seen
           put k=two; wait_for grep two seen
           put k=two unused=1
           put other=1; wait_for grep 'no field' log
           tenure kv delete secret/app >/dev/null; wait_for grep 'no secret' log
           put k=three; wait_for grep three seen
           kill $! $fixed; wait $! || echo $?
           cat seen fixed"#,
    );
    assert_eq!(printed, "143\none\ntwo\nthree\none\n");
}

#[test]
fn a_restart_and_an_exit_wait_for_the_whole_process_group() {
    let server = DevServer::start();
    let printed = server.run_with_jobs(
        r#"tenure kv put secret/app k=one >/dev/null
           echo 'trap "sleep 1; echo stop $A >>seen; exit" TERM; echo start $A >>seen
             for _ in $(seq $POLLS); do sleep 0.1; done' >server
           tenure run -restart -splay=1s -env A=secret/app#k -- sh -c 'sh server; echo done' &
           wait_for grep one seen
           tenure kv put secret/app k=two >/dev/null; wait_for grep two seen
           kill $!; wait $! || cat seen"#,
    );
    assert_eq!(printed, "start one\nstop one\nstart two\nstop two\n");
}

#[test]
fn an_interrupted_program_is_not_restarted() {
    let server = DevServer::start();
    let printed = server.run_with_jobs(
        r#"tenure kv put secret/app k=one >/dev/null
           tenure run -restart -splay=0 -env A=secret/app#k -- sh -c 'trap "touch interrupted" INT
             echo $A >>seen; until test -e finish; do sleep 0.1; done' 2>log &
           wait_for grep one seen; kill -INT $!; wait_for test -e interrupted
           tenure kv put secret/app k=two >/dev/null; wait_for grep 'not restarted' log
           touch finish; wait $!; cat seen"#,
    );
    assert_eq!(printed, "one\n");
}

#[test]
fn reload_signals_reach_only_the_program() {
    let server = DevServer::start();
    let printed = server.run_with_jobs(
        r#"tenure kv put secret/app k=v >/dev/null
           echo 'trap "echo winch" WINCH; touch ready; until test -e finish; do sleep 0.1; done; echo done' >worker
           tenure run -env A=secret/app#k -- sh -c 'for s in HUP USR1 USR2 WINCH; do trap "touch $s" $s; done
             sh worker & until wait; do :; done' &
           wait_for test -e ready
           for s in HUP USR1 USR2 WINCH; do kill -$s $!; wait_for test -e $s; done
           touch finish; wait $!"#,
    );
    assert_eq!(printed, "done\n");
}

#[test]
fn only_a_terminating_signal_cancels_a_restart() {
    let server = DevServer::start();
    let printed = server.run_with_jobs(
        r#"tenure kv put secret/app k=one >/dev/null
           echo 'await() { until test -e $1; do sleep 0.1; done; }
             echo $A >>seen; await start-$A
             trap "touch reloaded-$A" HUP; trap "touch draining-$A; await exit-$A; exit" TERM
             touch ready-$A; await never' >server
           touch start-one
           tenure run -restart -splay=0 -env A=secret/app#k -- sh server 2>log &
           wait_for test -e ready-one
           tenure kv put secret/app k=two >/dev/null; wait_for test -e draining-one
           kill -HUP $!; wait_for test -e reloaded-one
           touch exit-one; wait_for grep two seen
           # The new program has no handler yet.
           kill -HUP $!; wait_for grep 'dropped signal' log
           touch start-two; wait_for test -e ready-two
           kill -HUP $!; wait_for test -e reloaded-two
           tenure kv put secret/app k=three >/dev/null; wait_for test -e draining-two
           kill $!; touch exit-two; wait $! || echo $?
           cat seen"#,
    );
    assert_eq!(printed, "143\none\ntwo\n");
}

#[test]
#[ignore = "system: real time"]
fn a_token_that_nothing_depends_on_expires_silently() {
    let server = DevServer::start();
    server.run(APPROLE);
    let printed = server.run_with_jobs(
        r#"tenure write auth/approle/role/app token_ttl=4s token_max_ttl=1h >/dev/null
           TENURE_ROLE_ID=app TENURE_SECRET_ID=$(cat secret-id) tenure run -env A=secret/app#password \
             -- sh -c 'touch ready; until test -e finish; do sleep 0.1; done' 2>&1 &
           wait_for test -e ready
           is_expired() { test "$(tenure list -format=json auth/token/accessors | grep -c '"')" = 1; }
           wait_for is_expired; touch finish; wait $!"#,
    );
    assert_eq!(printed, "");
}

#[test]
fn a_token_that_the_program_gets_is_renewed_but_not_replaced() {
    let server = DevServer::start();
    server.run(APPROLE);
    let printed = server.run_with_jobs(
        r#"tenure write auth/approle/role/app token_ttl=1h >/dev/null
           TENURE_ROLE_ID=app TENURE_SECRET_ID=$(cat secret-id) tenure run -log-level=info \
             -env T=auth/token/lookup-self#id -- sh -c 'echo $T >token; exec sleep 600' 2>log &
           wait_for test -s token; wait_for grep 'renewed auth token' log
           tenure token revoke $(cat token) >/dev/null; wait_for grep 'was revoked' log
           kill $!; wait $! || grep -c authenticating log"#,
    );
    assert_eq!(printed, "1\n");
}

#[test]
#[ignore = "system: real time"]
fn a_given_token_is_renewed_even_after_its_period_is_lowered() {
    let server = DevServer::start();
    server.run(APPROLE);
    server.run_with_jobs(
        r#"tenure write auth/token/roles/app allowed_policies=app token_period=12s >/dev/null
           token=$(tenure token create -role=app -field=token)
           TENURE_TOKEN=$token tenure run -log-level=info -env A=secret/app#password -- sleep 600 2>log &
           wait_for grep 'renewed auth token' log
           tenure write auth/token/roles/app token_period=6s >/dev/null
           # More renewals than fit into the first shorter period.
           is_renewed() {
             tenure token lookup $token | grep last_renewal_time >>renewals; test $(sort -u renewals | wc -l) -gt 6
           }
           wait_for is_renewed; kill $!; wait $! || true"#,
    );
}

#[test]
fn a_reload_signal_that_kills_the_program_also_ends_its_workers() {
    let server = DevServer::start();
    server.run_with_jobs(
        r#"tenure kv put secret/app k=v >/dev/null
           echo 'trap "touch ended; exit" USR1; touch ready; for _ in $(seq $POLLS); do sleep 0.1; done' >worker
           tenure run -env A=secret/app#k -- sh -c 'sh worker; true' &
           wait_for test -e ready; kill -USR1 $!; wait_for test -e ended"#,
    );
}

#[test]
fn a_use_limit_suffices_or_is_reported() {
    let server = DevServer::start();
    server.run(APPROLE);
    let run = |uses: u32, flags: &str| {
        format!(
            "TENURE_TOKEN=$(tenure token create -policy=app -use-limit={uses} -field=token) \
               tenure run {flags} -env A=secret/app#password -- printenv A"
        )
    };
    assert_eq!(server.run(&(run(2, "") + " 2>&1")), "canary\n");
    for (uses, flags) in [(1, ""), (1, "-restart")] {
        server.assert_fails(&run(uses, flags), 2, "use limit");
    }
}

#[test]
fn a_hidden_variable_does_not_count_as_inherited() {
    let server = DevServer::start();
    server.run("tenure kv put secret/app TOKEN=stored");
    let run = "VAULT_TOKEN=mine tenure run -env-all VAULT_=secret/app -- printenv VAULT_TOKEN";
    assert_eq!(server.run(run), "stored\n");
}

#[test]
#[ignore = "system: other programs"]
fn a_pending_request_does_not_delay_the_revocation_of_the_token() {
    let server = DevServer::start();
    server.run(APPROLE);
    server.run_with_jobs(
        r#"python3 -c 'import pathlib, socket, time
listener = socket.create_server(("127.0.0.1", 0))
pathlib.Path("port").write_text(str(listener.getsockname()[1]))
connection = listener.accept(); pathlib.Path("connected").touch(); time.sleep(120)' >/dev/null 2>&1 &
           database=$!; wait_for test -s port
           echo 'path "database/creds/*" { capabilities = ["read"] }' | tenure policy write app -
           tenure secrets enable database
           tenure write database/config/silent plugin_name=postgresql-database-plugin allowed_roles=app \
             verify_connection=false username=u password=p \
             connection_url="postgresql://{{username}}:{{password}}@127.0.0.1:$(cat port)/db?sslmode=disable"
           tenure write database/roles/app db_name=silent creation_statements='CREATE ROLE "{{name}}"'
           TENURE_ROLE_ID=app TENURE_SECRET_ID=$(cat secret-id) \
             tenure run -env A=database/creds/app#username -- true &
           wait_for test -e connected; kill $!
           is_revoked() { test "$(tenure list -format=json auth/token/accessors | grep -c '"')" = 1; }
           wait_for is_revoked
           # The command is still waiting for its request.
           grep -q '^State:.[^Z]' /proc/$!/status
           kill $database; wait $! || test $? = 143"#,
    );
}

#[test]
#[ignore = "system: other programs"]
fn the_program_gets_the_terminal() {
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/integration/dev_server/terminal.py"
    );
    DevServer::start().run(&format!(
        "tenure kv put secret/app k=one; python3 '{script}'"
    ));
}
