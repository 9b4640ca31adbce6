//! Measures P-256 certificate issuance and a large CRL, with the same HTTP requests for Tenure and
//! OpenBao. All requests go to the active node.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::future::try_join_all;
use http::Method;
use serde_json::{Value, json};
use tenure_tests::server_cluster::Outcome;

use super::{format_millis, median, temp_dir};
use crate::{
    closed_loop::{Repeat, Sample, Window, measure},
    http_client::{HttpClient, HttpEndpoint},
    openbao::{self, Product},
    operation::TargetNode,
    tenure::Tenure,
};

/// The roles, each with its value of `no_store`.
const ROLES: [(&str, bool); 2] = [("no_store", true), ("stored", false)];
const ISSUE_BODY: &str = r#"{"common_name":"app.example.com","ttl":"24h"}"#;
/// The number of times that each CRL operation is timed; the median is reported.
const CRL_ROUNDS: usize = 5;
/// The least that one entry adds to a CRL.
const CRL_ENTRY_BYTES_MIN: usize = 30;

/// Options of the pki benchmark.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Path to the `bao` executable
    #[arg(long)]
    openbao: Option<PathBuf>,
    /// Number of nodes
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Number of concurrent clients
    #[arg(long, default_value_t = 64)]
    clients: usize,
    /// Duration of each measurement of issuance, in seconds
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Number of entries in Tenure's CRL, or 0 to skip it
    #[arg(long, default_value_t = 100_000)]
    crl_entries: usize,
    /// Number of entries in OpenBao's CRL, or 0 to skip it
    #[arg(long, default_value_t = 0)]
    openbao_crl_entries: usize,
}

/// A server with a pki mount.
struct Server {
    name: &'static str,
    endpoint: HttpEndpoint,
    token: String,
}

impl Server {
    async fn post(&self, http: &mut HttpClient, path: &str, body: Value) -> Outcome<Value> {
        let path = format!("/v1/{path}");
        let response = http.json(Method::POST, &path, &self.token, &body).await;
        response.map_err(|error| format!("{}: {error}", self.name))
    }

    async fn set_up(&self) -> Outcome<()> {
        let http = &mut self.endpoint.connect().await?;
        let mount = json!({ "type": "pki", "config": { "max_lease_ttl": "8760h" } });
        self.post(http, "sys/mounts/pki", mount).await?;
        let root = json!({ "common_name": "Root", "key_type": "ec", "ttl": "8760h" });
        self.post(http, "pki/root/generate/internal", root).await?;
        for (name, no_store) in ROLES {
            let role = json!({ "allow_any_name": true, "key_type": "ec", "no_store": no_store });
            self.post(http, &format!("pki/roles/{name}"), role).await?;
        }
        Ok(())
    }

    async fn measure_issuance(&self, arguments: &Arguments, role: &str) -> Outcome<Sample> {
        let mut workers = Vec::new();
        for _ in 0..arguments.clients {
            let mut http = self.endpoint.connect().await?;
            let (path, token) = (format!("/v1/pki/issue/{role}"), self.token.clone());
            workers.push(Repeat(async move || {
                let body = Bytes::from_static(ISSUE_BODY.as_bytes());
                match http.call(Method::POST, &path, &token, body).await? {
                    (200, _) => Ok(()),
                    (status, _) => Err(format!("{path}: status {status}")),
                }
            }));
        }
        let window = Window {
            warm_up: Duration::from_secs(1),
            measured: Duration::from_secs(arguments.seconds),
        };
        let sample = measure(workers, window).await?;
        match &sample.first_failure {
            Some(reason) => Err(format!("{}: {reason}", self.name)),
            None => Ok(sample),
        }
    }

    /// Issues a certificate, and returns the request that revokes it.
    async fn issue(&self, http: &mut HttpClient) -> Outcome<Value> {
        let request = json!({ "common_name": "app.example.com", "ttl": "24h" });
        let issued = self.post(http, "pki/issue/stored", request).await?;
        Ok(json!({ "serial_number": issued["data"]["serial_number"] }))
    }

    /// Returns the duration of a GET and the size of its response.
    async fn time_get(&self, http: &mut HttpClient, path: &str) -> Outcome<(Duration, usize)> {
        let started = Instant::now();
        match http
            .call(Method::GET, path, &self.token, Bytes::new())
            .await?
        {
            (200, body) => Ok((started.elapsed(), body.len())),
            (status, _) => Err(format!("{}: {path}: status {status}", self.name)),
        }
    }

    /// Revokes `entries` certificates, and prints one row of the CRL table.
    async fn measure_crl(&self, entries: usize, clients: usize) -> Outcome<()> {
        // Otherwise OpenBao would rebuild the CRL for every revocation.
        let config = json!({ "auto_rebuild": true });
        let http = &mut self.endpoint.connect().await?;
        self.post(http, "pki/config/crl", config).await?;
        let fill = async |client: usize| -> Outcome<()> {
            let http = &mut self.endpoint.connect().await?;
            for _ in (client..entries).step_by(clients) {
                let revocation = self.issue(http).await?;
                self.post(http, "pki/revoke", revocation).await?;
            }
            Ok(())
        };
        let started = Instant::now();
        try_join_all((0..clients).map(fill)).await?;
        let rate = entries as f64 / started.elapsed().as_secs_f64();

        // The first connection may have been closed as idle.
        let http = &mut self.endpoint.connect().await?;
        let (mut builds, mut fetches, mut updates) = (Vec::new(), Vec::new(), Vec::new());
        let mut size = 0;
        for _ in 0..CRL_ROUNDS {
            builds.push(self.time_get(http, "/v1/pki/crl/rotate").await?.0);
            let (time, bytes) = self.time_get(http, "/v1/pki/crl").await?;
            fetches.push(time);
            size = bytes;
        }
        if size < entries * CRL_ENTRY_BYTES_MIN {
            return Err(format!("{}: the CRL has only {size} bytes", self.name));
        }
        let config = json!({ "auto_rebuild": false });
        self.post(http, "pki/config/crl", config).await?;
        for _ in 0..CRL_ROUNDS {
            let revocation = self.issue(http).await?;
            let started = Instant::now();
            self.post(http, "pki/revoke", revocation).await?;
            self.time_get(http, "/v1/pki/crl").await?;
            updates.push(started.elapsed());
        }
        let [build, fetch, update] =
            [builds, fetches, updates].map(|mut times| format_millis(median(&mut times)));
        let (name, kib) = (self.name, size >> 10);
        println!("| {name} | {entries} | {kib} KiB | {rate:.0} | {build} | {fetch} | {update} |");
        Ok(())
    }
}

/// Runs the benchmark and prints its two tables.
///
/// # Errors
/// Fails if a request fails.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    let temp = temp_dir(dir)?;
    let mut tenure = Tenure::start(&temp.path().join("tenure"), arguments.nodes, false).await?;
    let mut servers = vec![Server {
        name: "Tenure",
        endpoint: tenure.http_endpoint(TargetNode::Active).await?,
        token: tenure.keys.root.expose().to_owned(),
    }];
    // Keeps OpenBao running until the end.
    let mut clusters = Vec::new();
    if let Some(program) = &arguments.openbao {
        let options = openbao::Options {
            product: Product::OpenBao,
            ca: None,
            audit: None,
        };
        let dir = temp.path().join("openbao");
        let cluster = openbao::Cluster::start_with(program, &dir, arguments.nodes, options).await?;
        servers.push(Server {
            name: "OpenBao",
            endpoint: cluster.endpoint(cluster.active().await?),
            token: cluster.root.clone(),
        });
        clusters.push(cluster);
    }
    for server in &servers {
        server.set_up().await?;
    }

    println!(
        "| role | server | certificates/s (p50 / p99 ms) | Tenure ÷ server |\n|---|---|---|---|"
    );
    for (role, _) in ROLES {
        let mut tenure_rate = None;
        for server in &servers {
            let sample = server.measure_issuance(&arguments, role).await?;
            let ratio = *tenure_rate.get_or_insert(sample.rate) / sample.rate;
            println!(
                "| {role} | {} | {:.0} ({:.2} / {:.1}) | {ratio:.1}× |",
                server.name, sample.rate, sample.p50_ms, sample.p99_ms
            );
        }
    }

    println!(
        "\n| server | CRL entries | size | issued and revoked/s | rotate | fetch | revoke and \
         fetch |\n|---|---|---|---|---|---|---|"
    );
    let sizes = [arguments.crl_entries, arguments.openbao_crl_entries];
    for (server, entries) in servers.iter().zip(sizes) {
        if entries > 0 {
            server.measure_crl(entries, arguments.clients).await?;
        }
    }
    Ok(())
}
