//! The workloads over HTTP/1.1, with one connection for each client.

use ::http::Method;
use bytes::Bytes;
use serde_json::{Value, json};
use tenure_tests::server_cluster::Outcome;

use super::{Fixture, VALUE_BYTES, Workload, fixture::secret};
use crate::{
    closed_loop::{Repeat, Sample, Window, measure},
    http_client::HttpEndpoint,
};

impl Fixture {
    /// Measures a workload over HTTP.
    ///
    /// # Errors
    /// Fails if no request completed.
    pub async fn measure_http(
        &self,
        workload: Workload,
        endpoint: &HttpEndpoint,
        clients: usize,
        window: Window,
    ) -> Outcome<Sample> {
        let (method, body) = match self.body(workload) {
            Some(body) => (Method::POST, Bytes::from(body.to_string())),
            None => (Method::GET, Bytes::new()),
        };
        let mut workers = Vec::new();
        for _ in 0..clients {
            let mut http = endpoint.connect().await?;
            let (fixture, method, body) = (self.clone(), method.clone(), body.clone());
            workers.push(Repeat(async move || {
                let path = fixture.next_path(workload);
                let sent = http.call(method.clone(), &path, &fixture.token, body.clone());
                match sent.await? {
                    (200, _) => Ok(()),
                    (status, _) => Err(format!("{path}: status {status}")),
                }
            }));
        }
        measure(workers, window).await
    }

    fn next_path(&self, workload: Workload) -> String {
        match workload {
            Workload::KvRead | Workload::KvWriteNew | Workload::KvWriteOneKey => {
                format!("/v1/kv/data/{}", self.next_secret(workload))
            }
            Workload::TokenLookup => "/v1/auth/token/lookup-self".to_owned(),
            Workload::TransitEncrypt => "/v1/transit/encrypt/k".to_owned(),
            Workload::TokenCreate => "/v1/auth/token/create".to_owned(),
            Workload::RenewOneToken => "/v1/auth/token/renew-self".to_owned(),
            Workload::Login | Workload::LoginCounted | Workload::LoginUnderQuota => {
                format!("/v1/auth/{}/login", self.role(workload).mount)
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
