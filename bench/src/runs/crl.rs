//! Measures a large CRL on the active node of three.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::future::try_join_all;
use http::Method;
use serde_json::{Value, json};
use tenure_tests::server_cluster::Outcome;

use super::{format_millis, median, temp_dir};
use crate::{
    http_client::{HttpClient, HttpEndpoint},
    limits::{CRL_ENTRY_BYTES_MIN, FILL_CLIENTS},
    operation::TargetNode,
    report::{Report, format_count},
    tenure::Tenure,
};

/// The number of times that each operation is timed; the median is reported.
const ROUNDS: usize = 5;

/// Options of the CRL benchmark.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Number of revoked certificates
    #[arg(long, default_value_t = 100_000)]
    entries: usize,
}

/// Runs the benchmark and prints a table.
///
/// # Errors
/// Fails if a request fails, or the CRL is too small for its entries.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    let temp = temp_dir(dir)?;
    let mut tenure = Tenure::start(temp.path(), 3, false).await?;
    let endpoint = tenure.http_endpoint(TargetNode::Active).await?;
    let root = tenure.keys.root.expose();
    PkiClient::connect(&endpoint, root).await?.set_up().await?;

    let fill = async |first: usize| -> Outcome<()> {
        let mut client = PkiClient::connect(&endpoint, root).await?;
        for _ in (first..arguments.entries).step_by(FILL_CLIENTS) {
            client.issue_and_revoke().await?;
        }
        Ok(())
    };
    try_join_all((0..FILL_CLIENTS).map(fill)).await?;

    let mut client = PkiClient::connect(&endpoint, root).await?;
    let rotate = median_time(async || client.get("pki/crl/rotate").await).await?;
    let fetch = median_time(async || client.get("pki/crl").await).await?;

    let size = client.get("pki/crl").await?.len();
    if size < arguments.entries * CRL_ENTRY_BYTES_MIN {
        return Err(format!("the CRL has only {size} bytes"));
    }

    let mut report = Report::default();
    report.start_table("crl", &["Entries", "Size", "Rotation", "Fetch"]);
    report.add_row(&[
        format_count(arguments.entries as f64),
        format!("{} KiB", format_count((size >> 10) as f64)),
        format_millis(rotate),
        format_millis(fetch),
    ]);
    report.finish(None)
}

async fn median_time(mut request: impl AsyncFnMut() -> Outcome<Bytes>) -> Outcome<Duration> {
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        let started = Instant::now();
        request().await?;
        times.push(started.elapsed());
    }

    Ok(median(&mut times))
}

struct PkiClient<'a> {
    http: HttpClient,
    token: &'a str,
}

impl<'a> PkiClient<'a> {
    async fn connect(endpoint: &HttpEndpoint, token: &'a str) -> Outcome<Self> {
        let http = endpoint.connect().await?;
        Ok(Self { http, token })
    }

    async fn get(&mut self, path: &str) -> Outcome<Bytes> {
        let path = format!("/v1/{path}");
        let response = self.http.call(Method::GET, &path, self.token, Bytes::new());
        match response.await? {
            (200, body) => Ok(body),
            (status, _) => Err(format!("{path}: status {status}")),
        }
    }

    async fn post(&mut self, path: &str, body: Value) -> Outcome<Value> {
        let path = format!("/v1/{path}");
        self.http.json(Method::POST, &path, self.token, &body).await
    }

    async fn set_up(&mut self) -> Outcome<()> {
        let ca = json!({ "common_name": "Root", "key_type": "ec", "ttl": "700h" });
        let role = json!({ "allow_any_name": true, "key_type": "ec" });

        for (path, body) in [
            ("sys/mounts/pki", json!({ "type": "pki" })),
            ("pki/root/generate/internal", ca),
            ("pki/roles/app", role),
            ("pki/config/crl", json!({ "auto_rebuild": true })),
        ] {
            self.post(path, body).await?;
        }
        Ok(())
    }

    async fn issue_and_revoke(&mut self) -> Outcome<()> {
        let request = json!({ "common_name": "app.example.com", "ttl": "24h" });
        let issued = self.post("pki/issue/app", request).await?;

        let revocation = json!({ "serial_number": issued["data"]["serial_number"] });
        self.post("pki/revoke", revocation).await.map(drop)
    }
}
