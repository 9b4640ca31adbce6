//! The workloads over HTTP/1.1, with one connection for each client.

use bytes::Bytes;
use serde_json::{Value, json};
use tenure_tests::server_cluster::Outcome;

use super::{Fixture, VALUE_BYTES, Workload, fixture::secret};
use crate::{
    closed_loop::{Repeat, Window, measure},
    http_client::HttpEndpoint,
    request::{Connection, Request},
    sample::Sample,
};

impl Fixture {
    /// Measures a workload over HTTP.
    ///
    /// # Errors
    /// Fails if a connection cannot be established.
    pub async fn measure_http(
        &self,
        workload: Workload,
        endpoint: &HttpEndpoint,
        clients: usize,
        window: Window,
    ) -> Outcome<Sample> {
        let body = self
            .body(workload)
            .map(|body| Bytes::from(body.to_string()));

        let mut workers = Vec::new();
        for _ in 0..clients {
            let mut connection = Connection::open(endpoint).await?;
            let fixture = self.clone();
            let body = body.clone();
            workers.push(Repeat(async move || {
                let request =
                    Request::new(&fixture.next_path(workload), &fixture.token, body.clone());
                connection
                    .send(&request.expecting(expected_content(workload)))
                    .await
                    .map(drop)
            }));
        }

        measure(workers, window).await
    }

    fn next_path(&self, workload: Workload) -> String {
        match workload {
            Workload::KvRead | Workload::KvWriteNew | Workload::KvWriteOneKey => {
                format!("kv/data/{}", self.next_secret(workload))
            }
            Workload::TokenLookup => "auth/token/lookup-self".to_owned(),
            Workload::TransitEncrypt => "transit/encrypt/k".to_owned(),
            Workload::TokenCreate => "auth/token/create".to_owned(),
            Workload::RenewOneToken => "auth/token/renew-self".to_owned(),
            Workload::Login | Workload::LoginCounted | Workload::LoginUnderQuota => {
                format!("auth/{}/login", self.role(workload).mount)
            }
        }
    }

    fn body(&self, workload: Workload) -> Option<Value> {
        Some(match workload {
            Workload::KvRead | Workload::TokenLookup => return None,
            Workload::KvWriteNew | Workload::KvWriteOneKey => json!({ "data": secret() }),
            Workload::TransitEncrypt => json!({ "plaintext": "eHh4".repeat(VALUE_BYTES / 3) }),
            Workload::TokenCreate => json!({ "ttl": "12h" }),
            Workload::RenewOneToken => json!({}),
            Workload::Login | Workload::LoginCounted | Workload::LoginUnderQuota => {
                self.role(workload).credentials()
            }
        })
    }
}

fn expected_content(workload: Workload) -> &'static str {
    match workload {
        Workload::KvRead => r#""password":"xxx"#,
        Workload::TokenLookup => r#""policies""#,
        Workload::TransitEncrypt => "vault:v1:",
        Workload::KvWriteNew | Workload::KvWriteOneKey => r#""version""#,
        Workload::TokenCreate
        | Workload::RenewOneToken
        | Workload::Login
        | Workload::LoginCounted
        | Workload::LoginUnderQuota => r#""client_token""#,
    }
}
