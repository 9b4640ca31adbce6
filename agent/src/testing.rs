//! Helpers for the agent's unit tests, which share one process under `cargo test`.

use std::env;
use std::process::Command;

use tenure_client::Client;
use tenure_edge::config::Environment;
use tokio::net::TcpSocket;

use crate::auth::config::MethodConfig;
use crate::config::{AgentConfig, Options};

/// Set in a process that runs only one test.
const OWN_PROCESS: &str = "TENURE_TEST_OWN_PROCESS";

/// Returns a client whose connections are refused. Its port stays bound, so that no server can get it.
pub(crate) fn unreachable_client() -> Client {
    let socket = Box::leak(Box::new(TcpSocket::new_v4().unwrap()));
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();

    let address = format!("http://{}", socket.local_addr().unwrap());
    Client::builder().address(address).build().unwrap()
}

/// Parses the `method` stanza of `auto_auth`.
pub(crate) fn auth_method(stanza: &str) -> MethodConfig {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("agent.hcl");
    let sink = r#"sink "file" { config = { path = "token" } }"#;
    std::fs::write(&path, format!("auto_auth {{\n{stanza}\n{sink}\n}}")).unwrap();

    let options = Options {
        config: vec![path],
        ..Options::default()
    };
    let config = AgentConfig::load(&options, &Environment::from_pairs([], None)).unwrap();
    config.auto_auth.unwrap().method
}

/// Runs the test with this full name in a new process, and returns `true` once it has passed there.
/// In that process, returns `false`. This is for tests that depend on or change process-wide state.
pub(crate) fn passed_in_own_process(test: &str) -> bool {
    if env::var_os(OWN_PROCESS).is_some() {
        return false;
    }

    let output = Command::new(env::current_exe().unwrap())
        .args(["--exact", test])
        .env(OWN_PROCESS, "1")
        .output()
        .unwrap();

    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && stdout.contains(" 1 passed"),
        "{stdout}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    true
}
