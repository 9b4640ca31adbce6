//! `socket` and `http` devices whose collectors are down, stall or reject records.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tenure_tests::Scenario;
use tenure_tests::ports::free_address;
use tenure_tests::server_cluster::{ServerCluster, TestCa, WAIT_TIMEOUT, wait_until};

use super::{FILE_DEVICE, reload_audit_config, request_path, stanza, start_with, wait_for_problem};
use crate::http_client::Http;
use crate::support::https_stub::{HttpsStub, header};
use crate::{TestResult, ensure_in_time, run};

const KEY: &str = "collector-key-canary";
const BODY: &str = r#"{"password":"plain-value"}"#;

/// An HTTPS collector that requires [`KEY`].
struct HttpCollector {
    stub: HttpsStub,
    /// The bodies of the accepted requests.
    bodies: Arc<Mutex<Vec<String>>>,
    /// The options of a device that uses this collector.
    options: Value,
}

impl HttpCollector {
    async fn start(scenario: &Scenario) -> TestResult<Self> {
        let ca = TestCa::new()?;
        let dir = scenario.dir().join("collector");
        let bodies = Arc::new(Mutex::new(Vec::new()));

        let accepted = Arc::clone(&bodies);
        let handler = move |head: &str, body: &str| match accepted.lock() {
            Ok(mut bodies) if header(head, "x-key") == KEY => {
                bodies.push(body.to_owned());
                ("200 OK", Value::Null)
            }
            _ => ("401 Unauthorized", json!(head)),
        };
        let stub = HttpsStub::start(&ca, &dir, handler).await?;

        fs::write(dir.join("ca.crt"), ca.pem())?;
        let options = json!({
            "uri": format!("https://{}/in", stub.address),
            "tls_ca_cert": dir.join("ca.crt"),
            "headers": json!({ "X-Key": [KEY] }).to_string(),
        });

        Ok(Self { stub, bodies, options })
    }

    /// Returns the number of records for `path` in each request that had any.
    fn record_counts(&self, path: &str) -> TestResult<Vec<usize>> {
        let mut counts = Vec::new();
        for body in self.bodies.lock().map_err(|_| "the collector panicked")?.iter() {
            ensure!(!body.contains("plain-value"), "{body}");
            let records: Vec<Value> =
                body.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
            counts.push(records.iter().filter(|record| request_path(record) == path).count());
        }

        counts.retain(|count| *count > 0);
        Ok(counts)
    }
}

/// Returns a `socket` and an `http` device for the same address.
fn both_devices(address: SocketAddr) -> String {
    let socket = json!({ "address": address, "write_timeout": "5s" });
    let http = json!({ "uri": format!("http://{address}"), "write_timeout": "5s" });

    stanza("socket", "socket", &socket) + &stanza("http", "http", &http)
}

async fn ensure_blocked(cluster: &ServerCluster, http: &mut Http) -> TestResult {
    http.request("POST", "cubbyhole/rejected", BODY).await?.must_be(500)?;
    wait_for_problem(cluster, "audit_blocked", true).await
}

#[test]
#[ignore = "system: real time"]
fn http_collector_must_acknowledge_each_record() {
    run(async |scenario| {
        let collector = HttpCollector::start(scenario).await?;
        let device = stanza("http", "http", &collector.options);
        let (cluster, mut http) = start_with(scenario, &device).await?;

        let listing = http.request("GET", "sys/audit", "").await?.must_be(200)?.body;
        ensure!(listing.contains("X-Key") && !listing.contains(KEY), "{listing}");
        ensure!(collector.record_counts("sys/audit")? == [1, 1], "not one record per request");

        collector.stub.fail_next(usize::MAX);
        ensure_blocked(&cluster, &mut http).await?;
        collector.stub.set_unavailable(true);
        collector.stub.fail_next(0);
        ensure_blocked(&cluster, &mut http).await?;

        collector.stub.set_unavailable(false);
        wait_for_problem(&cluster, "audit_blocked", false).await?;
        http.request("GET", "cubbyhole/rejected", "").await?.must_be(404)?;
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn reload_switches_only_to_a_working_collector() {
    run(async |scenario| {
        let mut collector = HttpCollector::start(scenario).await?;
        let device = stanza("http", "http", &collector.options);
        let (mut cluster, mut http) = start_with(scenario, &device).await?;

        let key_file = scenario.dir().join("key");
        let headers = json!({ "X-Key": [format!("file://{}", key_file.display())] });
        collector.options["headers"] = json!(headers.to_string());
        collector.options["batch"] = json!(true);
        let device = stanza("http", "http", &collector.options);

        fs::write(&key_file, "wrong-canary")?;
        reload_audit_config(&mut cluster, 0, &device).await?;
        wait_for_problem(&cluster, "audit_device", true).await?;
        http.request("GET", "cubbyhole/old", "").await?.must_be(404)?;
        ensure!(collector.record_counts("cubbyhole/old")? == [1, 1], "the old device is gone");

        fs::write(&key_file, format!("{KEY}\n"))?;
        reload_audit_config(&mut cluster, 0, &device).await?;
        wait_for_problem(&cluster, "audit_device", false).await?;
        http.request("GET", "cubbyhole/new", "").await?.must_be(404)?;
        ensure!(collector.record_counts("cubbyhole/new")? == [2], "the records were not batched");

        let log = fs::read_to_string(cluster.node_mut(0)?.process()?.stderr())?;
        ensure!(log.contains("status 401") && !log.contains("canary"), "{log}");
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn node_starts_with_unreachable_collectors() {
    run(async |scenario| {
        let devices = both_devices(free_address()) + FILE_DEVICE;
        let (cluster, mut http) = start_with(scenario, &devices).await?;

        http.request("POST", "cubbyhole/a", BODY).await?.must_be(204)?;
        wait_for_problem(&cluster, "audit_device", true).await?;
        wait_for_problem(&cluster, "audit_records_dropped", true).await?;
        http.request("GET", "sys/health", "").await?.must_be(200)?;
        Ok(())
    });
}

/// A request that waited for a stalled collector would take three seconds.
#[test]
#[ignore = "system: real time"]
fn stalled_collectors_delay_no_request() {
    run(async |scenario| {
        // The kernel accepts connections and fills their buffers, but nothing reads them.
        let listener = TcpListener::bind(free_address())?;
        let (mut cluster, mut http) = start_with(scenario, FILE_DEVICE).await?;
        let devices = both_devices(listener.local_addr()?) + FILE_DEVICE;
        reload_audit_config(&mut cluster, 0, &devices).await?;

        let body = json!({ "values": vec!["a"; 1_900] }).to_string();
        let mut slowest = Duration::ZERO;
        wait_until("both devices drop records", WAIT_TIMEOUT, async || {
            let started = Instant::now();
            let response = http.request("POST", "cubbyhole/large", &body).await?;
            slowest = slowest.max(started.elapsed());

            let problems = format!("{:?}", cluster.node(0)?.status().await?.problems);
            ensure!(response.status != 204 || problems.contains("socket/, http/"), "{problems}");
            Ok(response)
        })
        .await?
        .must_be(204)?;

        ensure_in_time("the slowest request", slowest, Duration::from_secs(3))
    });
}

#[test]
#[ignore = "system: real time"]
fn udp_does_not_count_as_recorded() {
    run(async |scenario| {
        let collector = HttpCollector::start(scenario).await?;
        let udp = UdpSocket::bind(free_address())?;
        udp.set_read_timeout(Some(WAIT_TIMEOUT))?;

        let options = json!({ "address": udp.local_addr()?, "socket_type": "udp" });
        let devices =
            stanza("socket", "udp", &options) + &stanza("http", "http", &collector.options);
        let (cluster, mut http) = start_with(scenario, &devices).await?;

        let mut datagram = vec![0; 1 << 16];
        let length = udp.recv(&mut datagram)?;
        let record: Value = serde_json::from_slice(&datagram[..length])?;
        ensure!(record["type"] == "request", "{record}");

        collector.stub.set_unavailable(true);
        ensure_blocked(&cluster, &mut http).await
    });
}

/// Every write to this collector succeeds, but later and later.
#[test]
#[ignore = "system: real time"]
fn a_slow_collector_is_reported() {
    run(async |scenario| {
        let listener = TcpListener::bind(free_address())?;
        let options = json!({ "uri": format!("http://{}", listener.local_addr()?) });
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                std::thread::sleep(Duration::from_millis(200));

                let _ = stream.write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n");
                let _ = stream.read_to_end(&mut Vec::new());
            }
        });

        let devices = stanza("http", "http", &options) + FILE_DEVICE;
        let (cluster, mut http) = start_with(scenario, &devices).await?;

        wait_until("the backlog is reported", WAIT_TIMEOUT, async || {
            for _ in 0..5 {
                http.request("GET", "cubbyhole/a", "").await?.must_be(404)?;
            }

            let problems = format!("{:?}", cluster.node(0)?.status().await?.problems);
            ensure!(problems.contains("faster than the collector"), "{problems}");
            Ok(())
        })
        .await?;
        Ok(())
    });
}
