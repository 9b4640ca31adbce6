//! `unix://` addresses, here those of an agent.

use crate::dev_server::DevServer;

/// Starts an agent, and points the CLI at its socket.
const AGENT: &str = r#"
tenure kv put secret/app password=canary >/dev/null
cat >agent.hcl <<'HCL'
cache {}
listener "unix" { address = "my agent.sock", tls_disable = true }
HCL
tenure agent -config=agent.hcl >log 2>&1 &
export TENURE_ADDR="unix://$PWD/my agent.sock"
wait_for tenure status
"#;

#[test]
fn commands_reach_a_unix_socket() {
    let server = DevServer::start();
    let script = r#"
        tenure kv get -field=password secret/app; echo
        tenure run -env KEY=secret/app#password -- printenv KEY
        tenure access who secret/data/app >/dev/null
        tenure read -output-curl-string secret/data/app | grep -c -- '--unix-socket .*http://localhost/v1/'
    "#;

    let output = server.run_with_jobs(&format!("{AGENT}{script}"));

    assert_eq!(output, "canary\ncanary\n1\n");
}
