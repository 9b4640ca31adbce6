//! A minimal HTTP client that, like `curl`, opens one connection per request.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use serde_json::Value;
use tenure_tests::server_cluster::Outcome;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A client for the server at this address.
pub struct Http(pub SocketAddr);

/// An HTTP response with a JSON body.
pub struct Response {
    status: u16,
    body: Value,
    /// The time from sending the request to the end of the response.
    pub took: Duration,
}

fn error_string(error: impl std::fmt::Display) -> String {
    error.to_string()
}

impl Http {
    pub async fn get(&self, path: &str, token: &str) -> Outcome<Response> {
        self.request("GET", path, token, "").await
    }

    pub async fn post(&self, path: &str, token: &str, body: &str) -> Outcome<Response> {
        self.request("POST", path, token, body).await
    }

    async fn request(
        &self,
        method: &str,
        path: &str,
        token: &str,
        body: &str,
    ) -> Outcome<Response> {
        let mut stream = TcpStream::connect(self.0).await.map_err(error_string)?;
        let token = match token {
            "" => String::new(),
            token => format!("x-vault-token: {token}\r\n"),
        };
        let request = format!(
            "{method} {path} HTTP/1.1\r\nhost: {}\r\nconnection: close\r\n{token}content-length: {}\r\n\r\n{body}",
            self.0,
            body.len()
        );
        let sent_at = Instant::now();
        stream
            .write_all(request.as_bytes())
            .await
            .map_err(error_string)?;
        let mut response = String::new();
        stream
            .read_to_string(&mut response)
            .await
            .map_err(error_string)?;
        let took = sent_at.elapsed();
        let status = response
            .split(' ')
            .nth(1)
            .and_then(|status| status.parse().ok());
        // The body is one JSON object, so transfer framing can be ignored.
        let body = response.find('{').zip(response.rfind('}'));
        let body = body.and_then(|(from, to)| response.get(from..=to));
        Ok(Response {
            status: status.ok_or("no HTTP response")?,
            body: serde_json::from_str(body.unwrap_or("null")).map_err(error_string)?,
            took,
        })
    }
}

impl Response {
    pub fn expect_status(&self, status: u16) -> Outcome<()> {
        if self.status == status {
            Ok(())
        } else {
            Err(format!(
                "got status {}, expected {status}: {}",
                self.status, self.body["errors"]
            ))
        }
    }

    pub fn string_at(&self, pointer: &str) -> Outcome<String> {
        let found = self.body.pointer(pointer).and_then(Value::as_str);
        found
            .map(str::to_owned)
            .ok_or_else(|| format!("the response has no {pointer}"))
    }
}
