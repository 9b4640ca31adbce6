//! A `syslog` device against a real syslog-ng, directly and behind HAProxy.

use std::fs;
use std::net::{SocketAddr, TcpStream};

use serde_json::json;
use tempfile::TempDir;
use tenure_tests::ports::free_address;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};
use tenure_tests::{Process, Scenario, ensure_installed};

use super::{
    FILE_DEVICE, read_records, reload_audit_config, request_path, stanza, start_with,
    wait_for_problem,
};
use crate::http_client::Http;
use crate::{TestResult, run};

/// The files and address of a syslog-ng daemon whose source expects octet counting.
struct SyslogNg {
    /// A scenario's directory can be too long for a socket path.
    dir: TempDir,
    address: SocketAddr,
}

impl SyslogNg {
    fn new() -> TestResult<Self> {
        Ok(Self { dir: TempDir::new()?, address: free_address() })
    }

    async fn start(&self, scenario: &Scenario) -> TestResult<Process> {
        let dir = self.dir.path().display();
        let config = format!(
            r#"@version: 3.38
            options {{ use-dns(no); dns-cache(no); }};
            log {{
                source {{ syslog(ip("{}") port({}) transport("tcp")); }};
                destination {{ file("{dir}/records" template("$MSG\n")); }};
            }};"#,
            self.address.ip(),
            self.address.port()
        );
        fs::write(self.dir.path().join("cfgfile"), config)?;

        let mut command = tenure_tests::command(ensure_installed("syslog-ng", &[])?);
        command.args(["--foreground", "--stderr", "--no-caps"]);
        for file in ["cfgfile", "persist-file", "pidfile", "control"] {
            command.arg(format!("--{file}={dir}/{file}"));
        }
        let process = Process::spawn(command, &scenario.logs(), "syslog-ng")?;

        wait_until("syslog-ng listens", WAIT_TIMEOUT, async || TcpStream::connect(self.address))
            .await?;
        Ok(process)
    }

    /// Starts HAProxy with its default retries. It logs each connection that it has closed.
    async fn start_proxy(
        &self,
        scenario: &Scenario,
        idle_timeout: &str,
    ) -> TestResult<(Process, SocketAddr)> {
        let address = free_address();
        let config = format!(
            "global\n maxconn 32\n\
             listen audit\n mode tcp\n bind {address}\n server collector {}\n\
             log stderr format raw local0\n log-format \"closed %ts\"\n\
             timeout connect 5s\n timeout client {idle_timeout}\n timeout server 1h\n",
            self.address
        );
        let path = self.dir.path().join("haproxy.cfg");
        fs::write(&path, config)?;

        let mut command = tenure_tests::command("haproxy");
        command.env("PATH", format!("{}:/usr/sbin", std::env::var("PATH")?));
        command.args(["-db", "-f"]).arg(path);
        let process = Process::spawn(command, &scenario.logs(), "haproxy")?;

        wait_until("HAProxy listens", WAIT_TIMEOUT, async || TcpStream::connect(address)).await?;
        Ok((process, address))
    }

    /// Reads `path`, and waits until the daemon has stored both of the request's records.
    async fn ensure_delivery(&self, http: &mut Http, path: &str) -> TestResult {
        http.request("GET", path, "").await?.must_be(404)?;

        wait_until("the records arrive", WAIT_TIMEOUT, async || {
            let mut records = read_records(&self.dir.path().join("records"))?;
            records.retain(|record| request_path(record) == path);
            ensure!(records.len() == 2, "{records:?}");
            Ok(())
        })
        .await?;
        Ok(())
    }
}

fn counted_device(address: SocketAddr) -> String {
    stanza("syslog", "syslog", &json!({ "address": address, "framing": "octet-counted" }))
}

/// A loss is reported for a minute, so this also covers the earlier steps of a test.
async fn ensure_no_audit_problem(cluster: &ServerCluster) -> TestResult {
    let problems = cluster.node(0)?.status().await?.problems;
    ensure!(!problems.iter().any(|problem| problem.kind.starts_with("audit")), "{problems:?}");
    Ok(())
}

#[test]
#[ignore = "system: other programs"]
fn the_wrong_framing_is_reported_until_it_is_corrected() {
    run(async |scenario| {
        let collector = SyslogNg::new()?;
        let _daemon = collector.start(scenario).await?;
        let device = stanza("syslog", "syslog", &json!({ "address": collector.address }));
        let (mut cluster, mut http) = start_with(scenario, &(device + FILE_DEVICE)).await?;

        wait_for_problem(&cluster, "audit_device", true).await?;
        cluster.node(0)?.wait_for_log("check the framing").await?;

        let devices = counted_device(collector.address) + FILE_DEVICE;
        reload_audit_config(&mut cluster, 0, &devices).await?;
        wait_for_problem(&cluster, "audit_device", false).await?;
        collector.ensure_delivery(&mut http, "cubbyhole/counted").await
    });
}

#[test]
#[ignore = "system: other programs"]
fn a_proxy_without_its_collector_blocks_requests_until_it_returns() {
    run(async |scenario| {
        let collector = SyslogNg::new()?;
        let mut daemon = collector.start(scenario).await?;
        let (_proxy, address) = collector.start_proxy(scenario, "1h").await?;
        let (mut cluster, mut http) = start_with(scenario, &counted_device(address)).await?;
        collector.ensure_delivery(&mut http, "cubbyhole/before").await?;

        daemon.kill();
        wait_for_problem(&cluster, "audit_blocked", true).await?;
        http.request("GET", "cubbyhole/during", "").await?.must_be(500)?;

        cluster.node_mut(0)?.reload().await?;
        http.request("GET", "cubbyhole/reloaded", "").await?.must_be(500)?;

        let _daemon = collector.start(scenario).await?;
        wait_for_problem(&cluster, "audit_blocked", false).await?;

        // A node that cannot serve for three seconds closes its client connections.
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        collector.ensure_delivery(&mut http, "cubbyhole/after").await
    });
}

#[test]
#[ignore = "system: other programs"]
fn closed_idle_connections_are_no_problem() {
    run(async |scenario| {
        let collector = SyslogNg::new()?;
        let _daemon = collector.start(scenario).await?;
        let (proxy, address) = collector.start_proxy(scenario, "1s").await?;
        let (cluster, mut http) = start_with(scenario, &counted_device(address)).await?;

        for round in 1..=5 {
            collector.ensure_delivery(&mut http, &format!("cubbyhole/{round}")).await?;

            wait_until("HAProxy closes the idle connection", WAIT_TIMEOUT, async || {
                let log = fs::read_to_string(proxy.stderr())?;
                ensure!(log.matches("closed cD").count() >= round, "{log}");
                Ok(())
            })
            .await?;
        }

        ensure_no_audit_problem(&cluster).await
    });
}
