//! Sends the requests of a plan over HTTP. It never resends a write that may have been applied.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::{Duration, Instant},
};

use serde_json::Value;
use tenure_apply::{BoxFuture, Cluster, Method, Request, Response};
use tenure_client::Secret;
use tenure_core::outbound::HttpsRequest;
use tenure_outbound::https::{Delivery, HttpClient};
use zeroize::Zeroizing;

use crate::{connection::ConnectionArgs, env::Env, failure::Failure};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
const STATUS_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request is retried while the cluster is unavailable or limits the rate.
const RETRY_WINDOW: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The maximum size of a response, which is enough to list millions of names.
const RESPONSE_BYTES_MAX: usize = 512 << 20;

pub(super) struct HttpCluster {
    /// Each node's base URL and client.
    nodes: Vec<(String, HttpClient)>,
    /// The index of the node in use.
    current: AtomicUsize,
    headers: Vec<(String, Zeroizing<String>)>,
}

impl HttpCluster {
    pub fn new(connection: &ConnectionArgs, env: &Env) -> Result<Self, Failure> {
        let header = |name: &str, value: &str| (name.to_owned(), Zeroizing::new(value.to_owned()));
        Ok(Self {
            nodes: connection
                .tls(env)
                .http_clients("the client", &connection.addresses(env)?)?,
            current: AtomicUsize::new(0),
            headers: vec![
                header("X-Vault-Request", "true"),
                header("Content-Type", "application/json"),
            ],
        })
    }

    pub fn set_token(&mut self, token: Option<&Secret>) -> Result<(), Failure> {
        let Some(token) = token.map(|token| token.expose().trim()) else {
            return Ok(());
        };
        if token.contains(char::is_control) {
            return Err(Failure::local(
                "Error: the token contains a control character",
            ));
        }
        self.headers
            .push(("X-Vault-Token".to_owned(), Zeroizing::new(token.to_owned())));
        Ok(())
    }

    /// Selects the first node that is unsealed.
    pub async fn find_unsealed_node(&self) -> Result<(), Failure> {
        let mut problem = String::new();
        for (index, (base, client)) in self.nodes.iter().enumerate() {
            let request = self.request("GET", format!("{base}/v1/sys/seal-status"), "");
            problem = match client
                .request(&request, Delivery::Repeatable, STATUS_TIMEOUT)
                .await
            {
                Err(error) => format!("{base}: {}", error.problem),
                Ok((code, body)) => match serde_json::from_slice::<Value>(&body) {
                    Ok(status) if status["sealed"] == false => {
                        self.current.store(index, Ordering::Relaxed);
                        return Ok(());
                    }
                    Ok(status) if status["sealed"] == true => {
                        format!("{base} is sealed or uninitialized")
                    }
                    _ => format!("{base} returned HTTP {code} and no seal status"),
                },
            };
        }

        Err(Failure::local(format!("Error connecting: {problem}")))
    }

    fn request(&self, method: &'static str, url: String, body: &str) -> HttpsRequest {
        HttpsRequest {
            method,
            url,
            headers: self.headers.clone(),
            body: Zeroizing::new(body.as_bytes().to_vec()),
            ca_certs: String::new(),
        }
    }

    async fn send_with_retries(&self, request: Request) -> Result<Response, String> {
        let is_read = matches!(request.method, Method::Get | Method::List);
        let delivery = if is_read {
            Delivery::Repeatable
        } else {
            Delivery::AtMostOnce
        };
        let target = request.target();

        let started = Instant::now();
        loop {
            let index = self.current.load(Ordering::Relaxed);
            let (base, client) = self.nodes.get(index).ok_or("no server address")?;
            let http = self.request(
                request.method.http_name(),
                format!("{base}{target}"),
                &request.body,
            );
            let result = client
                .request_up_to(&http, delivery, RESPONSE_BYTES_MAX, REQUEST_TIMEOUT)
                .await;

            let may_retry = match &result {
                Ok((status, _)) => *status == 429 || (is_read && matches!(status, 412 | 502..=504)),
                Err(error) => !error.was_sent || (is_read && !error.is_too_large),
            };
            if !may_retry || started.elapsed() > RETRY_WINDOW {
                let response = result.map(|(status, body)| Response { status, body });
                return response.map_err(|error| error.problem);
            }

            self.current
                .store((index + 1) % self.nodes.len(), Ordering::Relaxed);
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

impl Cluster for HttpCluster {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, String>> {
        Box::pin(self.send_with_retries(request))
    }
}
