//! `syslog` and `socket` devices against a real rsyslog, with its default message size limit.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;

use serde_json::{Value, json};
use tempfile::TempDir;
use tenure_tests::ports::{free_address, loopback};
use tenure_tests::server_cluster::{TestCa, WAIT_TIMEOUT, wait_until};
use tenure_tests::{Process, Scenario, redirect};

use super::{FILE_DEVICE, reload_audit_config, request_path, stanza, start_with, wait_for_problem};
use crate::{TestResult, run};

/// Each input of `rsyslog.conf`, with the priority and tag that it should parse.
const INPUTS: [(&str, &str); 5] = [
    ("imuxsock", "auth.info tenure"),
    ("udp", "auth.info tenure"),
    ("tcp", "local3.info vault"),
    ("tls", "auth.info tenure"),
    ("socket", ""),
];

/// The files and addresses of an rsyslog daemon.
struct Rsyslog {
    /// A scenario's directory can be too long for a socket path.
    dir: TempDir,
    plain: SocketAddr,
    tls: SocketAddr,
    raw: SocketAddr,
}

impl Rsyslog {
    fn new() -> TestResult<Self> {
        let rsyslog = Self {
            dir: TempDir::new()?,
            plain: free_address(),
            tls: free_address(),
            raw: free_address(),
        };

        let ca = TestCa::new()?;
        ca.issue_server_certificate(rsyslog.dir.path(), loopback())?;
        fs::write(rsyslog.path("ca.crt"), ca.pem())?;

        let config = redirect(
            include_str!("rsyslog.conf"),
            &[
                ("{dir}", &rsyslog.dir.path().display().to_string()),
                ("{ip}", &loopback().to_string()),
                ("{plain}", &rsyslog.plain.port().to_string()),
                ("{tls}", &rsyslog.tls.port().to_string()),
                ("{raw}", &rsyslog.raw.port().to_string()),
            ],
        )?;
        fs::write(rsyslog.path("rsyslog.conf"), config)?;

        Ok(rsyslog)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    async fn start(&self, scenario: &Scenario) -> TestResult<Process> {
        let mut command = tenure_tests::command("rsyslogd");
        command.env("PATH", format!("{}:/usr/sbin", std::env::var("PATH")?));
        command.args(["-n", "-iNONE", "-f"]).arg(self.path("rsyslog.conf"));
        // By default, rsyslog sends its own messages to the machine's log socket.
        command.env("RSYSLOG_DFLT_LOG_INTERNAL", "1");
        let process = Process::spawn(command, &scenario.logs(), "rsyslog")?;

        for address in [self.plain, self.tls, self.raw] {
            wait_until("rsyslog listens", WAIT_TIMEOUT, async || TcpStream::connect(address))
                .await?;
        }

        Ok(process)
    }

    fn tls_options(&self) -> Value {
        json!({
            "address": self.tls,
            "tls": true,
            "tls_ca_cert": self.path("ca.crt"),
            "tls_client_cert": self.path("server.crt"),
            "tls_client_key": self.path("server.key"),
        })
    }

    /// Returns one device for each input.
    fn devices(&self) -> String {
        let tcp = json!({ "address": self.plain, "facility": "local3", "tag": "vault" });

        [
            stanza("syslog", "local", &json!({ "address": self.path("log") })),
            stanza("syslog", "udp", &json!({ "address": self.plain, "socket_type": "udp" })),
            stanza("syslog", "tcp", &tcp),
            stanza("syslog", "tls", &self.tls_options()),
            stanza("socket", "socket", &json!({ "address": self.raw, "max_message_size": 8_000 })),
        ]
        .concat()
    }

    /// Returns an input's two records for `path`. Every line must be a complete record.
    fn read_records(&self, input: &str, header: &str, path: &str) -> TestResult<Vec<Value>> {
        let mut records: Vec<Value> = Vec::new();
        for line in fs::read_to_string(self.path(&format!("{input}.log")))?.lines() {
            let record = line.strip_prefix(&format!("{header}|"));
            records.push(serde_json::from_str(record.ok_or_else(|| failure!("{line}"))?)?);
        }

        records.retain(|record| request_path(record) == path);
        ensure!(records.len() == 2, "{records:?}");
        Ok(records)
    }

    /// Returns the records for `path` from all inputs, in the order of [`INPUTS`].
    async fn wait_for_records(&self, path: &str) -> TestResult<Vec<Value>> {
        let mut records = Vec::new();
        for (input, header) in INPUTS {
            let read = async || self.read_records(input, header, path);
            records.extend(wait_until(&format!("{input} has {path}"), WAIT_TIMEOUT, read).await?);
        }

        Ok(records)
    }
}

#[test]
#[ignore = "system: other programs"]
fn every_transport_delivers_valid_records() {
    run(async |scenario| {
        let rsyslog = Rsyslog::new()?;
        let _daemon = rsyslog.start(scenario).await?;
        let (_cluster, mut http) = start_with(scenario, &rsyslog.devices()).await?;

        let body = r#"{"input":"plain-value"}"#;
        http.request("POST", "cubbyhole/small", body).await?.must_be(204)?;
        let hash = http.request("POST", "sys/audit-hash/local", body).await?.text("/data/hash")?;
        let records = rsyslog.wait_for_records("cubbyhole/small").await?;
        ensure!(records[0]["request"]["data"]["input"] == hash, "{records:?}");

        let body = json!({ "values": vec!["a"; 1_900] }).to_string();
        http.request("POST", "cubbyhole/large", &body).await?.must_be(204)?;
        for record in rsyslog.wait_for_records("cubbyhole/large").await? {
            ensure!(record["request"]["data"] == json!({ "truncated": true }), "{record}");
            ensure!(record["auth"]["client_token"].is_string(), "{record}");
        }

        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn requests_fail_until_rsyslog_restarts() {
    run(async |scenario| {
        let rsyslog = Rsyslog::new()?;
        let mut daemon = rsyslog.start(scenario).await?;
        let (cluster, mut http) = start_with(scenario, &rsyslog.devices()).await?;
        http.request("GET", "cubbyhole/before", "").await?.must_be(404)?;
        rsyslog.wait_for_records("cubbyhole/before").await?;

        daemon.kill();
        http.request("POST", "cubbyhole/rejected", r#"{"a":"b"}"#).await?.must_be(500)?;
        wait_for_problem(&cluster, "audit_blocked", true).await?;

        let _daemon = rsyslog.start(scenario).await?;
        wait_for_problem(&cluster, "audit_blocked", false).await?;
        wait_for_problem(&cluster, "audit_device", false).await?;
        http.request("GET", "cubbyhole/rejected", "").await?.must_be(404)?;
        rsyslog.wait_for_records("cubbyhole/rejected").await.map(drop)
    });
}

#[test]
#[ignore = "system: other programs"]
fn collector_with_the_wrong_certificate_gets_no_records() {
    run(async |scenario| {
        let rsyslog = Rsyslog::new()?;
        let _daemon = rsyslog.start(scenario).await?;
        let (mut cluster, mut http) = start_with(scenario, FILE_DEVICE).await?;

        let mut options = rsyslog.tls_options();
        options["tls_server_name"] = json!("other.test");
        reload_audit_config(&mut cluster, 0, &stanza("syslog", "tls", &options)).await?;

        http.request("GET", "cubbyhole/a", "").await?.must_be(500)?;
        ensure!(!rsyslog.path("tls.log").exists(), "the collector received a record");
        Ok(cluster.node(0)?.wait_for_log("invalid peer certificate").await?)
    });
}
