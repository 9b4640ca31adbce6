//! The server and the agent report their state to systemd.

use tenure_tests::ports::free_address;
use tenure_tests::server_cluster::{WAIT_TIMEOUT, tenure_binary};
use tenure_tests::{Process, Scenario};
use tokio::net::{TcpStream, UnixDatagram};

use crate::{TestResult, run};

#[test]
#[ignore = "system: real time"]
fn the_server_notifies_systemd() {
    run(async |scenario| {
        let storage = format!(
            r#"storage "raft" {{ path = "data" node_id = "a" }}
            api_addr = "http://127.0.0.1:1"
            cluster_addr = "https://{}""#,
            free_address()
        );
        let peer_listener = format!(r#"cluster_address = "{}""#, free_address());
        check_notifications(scenario, "server", &storage, &peer_listener).await
    });
}

#[test]
#[ignore = "system: real time"]
fn the_agent_notifies_systemd() {
    run(async |scenario| {
        let proxy = format!(r#"vault {{ address = "http://{}" }} api_proxy {{}}"#, free_address());
        check_notifications(scenario, "agent", &proxy, "").await
    });
}

/// Starts, reloads and stops `tenure COMMAND`, with `config` and one listener.
async fn check_notifications(
    scenario: &Scenario,
    command: &str,
    config: &str,
    listener_settings: &str,
) -> TestResult {
    let address = free_address();
    let listener = format!(
        r#"listener "tcp" {{ address = "{address}" tls_disable = true {listener_settings} }}"#
    );
    let file = scenario.dir().join("config.hcl");
    std::fs::write(file, format!("{config}\n{listener}"))?;
    // The scenario's directory can be too long for a socket path.
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("notify");
    let socket = UnixDatagram::bind(&path)?;
    let expect = async |prefix: &str| {
        let mut buffer = [0; 128];
        let received = tokio::time::timeout(WAIT_TIMEOUT, socket.recv(&mut buffer)).await;
        let length = received.map_err(|_| format!("no {prefix}"))??;
        let message = String::from_utf8_lossy(&buffer[..length]);
        ensure!(message.starts_with(prefix), "expected {prefix}, got {message}");
        Ok(())
    };

    let mut program = tenure_tests::command(tenure_binary()?);
    program
        .args([command, "-config=config.hcl"])
        .current_dir(scenario.dir())
        .env("NOTIFY_SOCKET", &path);
    let mut process = Process::spawn(program, &scenario.logs(), command)?;
    expect("READY=1").await?;
    drop(TcpStream::connect(address).await?);
    process.hang_up();
    expect("RELOADING=1\nMONOTONIC_USEC=").await?;
    expect("READY=1").await?;
    process.terminate();
    expect("STOPPING=1").await?;
    let status = process.wait_exit(WAIT_TIMEOUT)?;
    ensure!(status.success(), "exited with {status}");
    Ok(())
}
