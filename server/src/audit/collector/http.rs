//! Posts audit records to an HTTP collector, in order. Only a 2xx status acknowledges them.

use std::time::{Duration, Instant};

use tenure_core::outbound::HttpsRequest;
use tenure_outbound::https::{Delivery, EgressPolicy, HttpClient};
use zeroize::Zeroizing;

use super::records;
use crate::{audit::record::test_line, config::HttpCollector};

/// Minimum interval at which a failing device reads its credentials and certificates again.
const REREAD_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct HttpSender {
    config: HttpCollector,
    endpoint: Option<Endpoint>,
    /// Whether the collector acknowledged the last request.
    is_working: bool,
}

/// A client and a request, with all files and variables resolved.
struct Endpoint {
    client: HttpClient,
    request: HttpsRequest,
    created_at: Instant,
}

impl HttpSender {
    pub(super) fn new(config: HttpCollector) -> Self {
        Self {
            config,
            endpoint: None,
            is_working: false,
        }
    }

    pub(super) fn accepts_batches(&self) -> bool {
        self.config.batch
    }

    /// Posts the lines. Without any, it posts a test record unless the collector is known to work.
    pub(super) async fn send(&mut self, lines: &[u8]) -> Result<(), String> {
        if lines.is_empty() && !self.is_working {
            return self.post(&test_line()).await;
        }
        if !lines.is_empty() && self.config.batch {
            return self.post(lines).await;
        }

        for record in records(lines) {
            self.post(record).await?;
        }

        Ok(())
    }

    async fn post(&mut self, body: &[u8]) -> Result<(), String> {
        let was_working = std::mem::take(&mut self.is_working);
        let endpoint = match self.endpoint.take() {
            Some(old) if was_working || old.created_at.elapsed() < REREAD_INTERVAL => old,
            _ => Endpoint::new(&self.config)?,
        };
        let endpoint = self.endpoint.insert(endpoint);
        endpoint.request.body = Zeroizing::new(body.to_vec());

        // A duplicate record is better than a missing one.
        let (status, _) = endpoint
            .client
            .request(&endpoint.request, Delivery::Repeatable, self.config.timeout)
            .await
            .map_err(|error| error.problem)?;

        // The response body may echo a credential, so the error omits it.
        if !(200..300).contains(&status) {
            return Err(format!("the collector responded with status {status}"));
        }

        self.is_working = true;
        Ok(())
    }
}

impl Endpoint {
    fn new(config: &HttpCollector) -> Result<Self, String> {
        let url = config.url().map_err(|problem| format!("uri: {problem}"))?;
        let client = HttpClient::new(
            &url,
            EgressPolicy::Unrestricted,
            || config.tls.load(),
            config.tls.server_name.clone(),
        )?;

        let mut headers = Vec::new();
        for (name, source) in &config.headers {
            let value = source
                .text()
                .map_err(|problem| format!("headers: {name}: {problem}"))?;
            headers.push((name.clone(), Zeroizing::new(value.expose().clone())));
        }

        let content_type = if config.batch {
            "application/x-ndjson"
        } else {
            "application/json"
        };
        for (name, value) in [("content-type", content_type), ("user-agent", "tenure")] {
            if !headers
                .iter()
                .any(|(set, _)| set.eq_ignore_ascii_case(name))
            {
                headers.push((name.to_owned(), Zeroizing::new(value.to_owned())));
            }
        }

        Ok(Self {
            client,
            request: HttpsRequest {
                method: "POST",
                url: url.uri().to_string(),
                headers,
                body: Zeroizing::default(),
                ca_certs: String::new(),
            },
            created_at: Instant::now(),
        })
    }
}
