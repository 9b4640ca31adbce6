//! The session rules of docs/reference/sdks.md, for the agent and the CLI.

use crate::dev_server::{APPROLE, DevServer};

/// Starts an agent, and defines `get`, which reads `secret/app` through it and prints the status.
const AGENT: &str = r#"
cat >agent.hcl <<'HCL'
auto_auth {
  method "approle" {
    min_backoff = "100ms"
    max_backoff = "200ms"
    config = { role_id_file_path = "role-id", secret_id_file_path = "secret-id" }
  }
  sink "file" { config = { path = "token" } }
}
api_proxy { use_auto_auth_token = true }
listener "unix" { address = "agent.sock", tls_disable = true }
HCL
tenure agent -config=agent.hcl >log 2>&1 &
wait_for test -s token
get() { curl -s -o body -w '%{http_code} ' --unix-socket agent.sock http://localhost/v1/secret/data/${1:-app}; }
revoke() { tenure token revoke - <token >/dev/null; }
"#;

#[test]
#[ignore = "system: other programs"]
fn proxied_requests_wait_for_the_agents_next_login() {
    let server = DevServer::start();
    server.run(APPROLE);
    let script =
        "for _ in 1 2 3; do cp token old; revoke; get; wait_for sh -c '! cmp old token'; done
         cp token old; get denied; cmp old token";
    assert_eq!(
        server.run_with_jobs(&format!("{AGENT}{script}")),
        "200 200 200 403 "
    );
    // Without the right to watch its token, the agent learns of the revocation from the request.
    server.run(
        "tenure write auth/approle/role/app token_no_default_policy=true; rm token
         tenure write -f -field=secret_id auth/approle/role/app/secret-id >secret-id",
    );
    let agent = AGENT.replace("agent.sock", "second.sock");
    assert_eq!(server.run_with_jobs(&format!("{agent}revoke; get")), "200 ");
}

#[test]
#[ignore = "system: other programs"]
fn an_agent_with_a_spent_secret_id_does_not_lock_out_its_role() {
    let server = DevServer::start();
    server.run(APPROLE);
    let create = "tenure write -f -field=secret_id auth/approle/role/app/secret-id";
    server.run(&format!(
        r#"echo '{{"user_lockout_config": {{"lockout_threshold": "2"}}}}' | tenure write sys/auth/approle/tune -
           tenure write auth/approle/role/app secret_id_num_uses=1; {create} >secret-id"#
    ));
    let script = format!(
        "revoke; get; wait_for grep 'waiting for others' log
         cp token old; {create} >new; mv new secret-id; wait_for sh -c '! cmp old token'; get"
    );
    assert_eq!(
        server.run_with_jobs(&format!("{AGENT}{script}")),
        "403 200 "
    );
}

#[test]
#[ignore = "system: other programs"]
fn an_agent_retries_rejected_credentials_at_its_start_and_on_sighup() {
    let server = DevServer::start();
    server.run(APPROLE);
    server.run("tenure write auth/approle/role/app secret_id_num_uses=1; echo late >secret-id");
    let register = "wait_for grep 'waiting for others' log
         tenure write auth/approle/role/app/custom-secret-id secret_id=late >/dev/null";
    let start = AGENT
        .replace(">log", ">>log")
        .replace("wait_for test -s", &format!("{register}\nwait_for test -s"));
    let script = format!(
        "{start}cp token old; : >log; revoke; {register}
         kill -HUP $!; wait_for sh -c '! cmp old token'; get"
    );
    assert_eq!(server.run_with_jobs(&script), "200 ");
}

#[test]
fn generic_commands_print_raw_bodies_and_the_details_of_a_list() {
    let server = DevServer::start();
    server.run(
        "tenure secrets enable pki
         tenure write pki/root/generate/internal common_name=Root key_type=ec issuer_name=first",
    );
    assert!(
        server
            .run("tenure read pki/ca/pem")
            .starts_with("-----BEGIN CERTIFICATE")
    );
    let table = server.run("tenure list -detailed pki/issuers");
    assert!(
        table.contains("issuer_name") && table.contains("first"),
        "{table}"
    );
    let json = server.run("tenure list -detailed -format=json pki/issuers");
    assert!(
        json.contains("key_info") && json.contains("\"is_default\": true"),
        "{json}"
    );
}

#[test]
fn a_new_client_reaches_the_agents_cache_while_the_server_is_down() {
    let server = DevServer::start();
    server.run(APPROLE);

    server.run_with_jobs(&format!(
        r#"echo 'cache {{}} listener "tcp" {{ address = "127.0.0.1:0", tls_disable = true }}' >agent.hcl
           tenure agent -config=agent.hcl >log 2>&1 &
           wait_for grep 'starting listener' log
           export TENURE_ADDR=http://$(grep 'starting listener' log | grep -o '127.0.0.1:[0-9]*')

           unset TENURE_TOKEN
           login() {{ tenure write -field=token auth/approle/login role_id=app secret_id=@secret-id; }}
           login >first; kill -STOP {}; login >second; cmp first second"#,
        server.process.id()
    ));
}
