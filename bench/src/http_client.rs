//! An HTTP/1.1 client on one keep-alive connection, like OpenBao's own clients.

use std::net::SocketAddr;

use bytes::Bytes;
use http::{Method, Request, header::HOST};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tenure_tests::server_cluster::Outcome;
use tokio::net::TcpStream;

/// An HTTP connection.
pub struct HttpClient {
    send: SendRequest<Full<Bytes>>,
    host: String,
}

impl HttpClient {
    /// Opens a connection.
    ///
    /// # Errors
    /// Fails if the connection cannot be established.
    pub async fn connect(address: SocketAddr) -> Outcome<Self> {
        let failed =
            |error: &dyn std::fmt::Display| format!("failed to connect to {address}: {error}");
        let stream = TcpStream::connect(address).await;
        let stream = stream.map_err(|error| failed(&error))?;
        stream.set_nodelay(true).map_err(|error| failed(&error))?;
        let opened = handshake(TokioIo::new(stream)).await;
        let (send, connection) = opened.map_err(|error| failed(&error))?;
        tokio::spawn(async move {
            let _ = connection.await;
        });
        Ok(Self {
            send,
            host: address.to_string(),
        })
    }

    /// Sends a request, and returns the response's status and body.
    ///
    /// # Errors
    /// Fails if the connection fails.
    pub async fn call(
        &mut self,
        method: Method,
        path: &str,
        token: &str,
        body: Bytes,
    ) -> Outcome<(u16, Bytes)> {
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header(HOST, &self.host);
        if !token.is_empty() {
            request = request.header("x-vault-token", token);
        }
        let request = request
            .body(Full::new(body))
            .map_err(|error| error.to_string())?;
        let ready = self.send.ready().await;
        ready.map_err(|error| error.to_string())?;
        let response = self.send.send_request(request).await;
        let response = response.map_err(|error| error.to_string())?;
        let status = response.status().as_u16();
        let body = response.into_body().collect().await;
        let body = body.map_err(|error| error.to_string())?.to_bytes();
        Ok((status, body))
    }

    /// Sends a JSON request and returns the JSON response, or `null` if it is empty.
    ///
    /// # Errors
    /// Fails if the connection fails, the status is not 2xx, or the body is not JSON.
    pub async fn json(
        &mut self,
        method: Method,
        path: &str,
        token: &str,
        body: &Value,
    ) -> Outcome<Value> {
        let sent = match body {
            Value::Null => Bytes::new(),
            body => body.to_string().into(),
        };
        let (status, body) = self.call(method, path, token, sent).await?;
        if !(200..300).contains(&status) {
            return Err(format!("{path}: status {status}"));
        }
        if body.is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&body).map_err(|error| format!("{path}: {error}"))
    }

    /// Sends a GET request and returns the body as a string.
    ///
    /// # Errors
    /// Fails if the connection fails or the status is not 200.
    pub async fn get(&mut self, path: &str) -> Outcome<String> {
        let (status, body) = self.call(Method::GET, path, "", Bytes::new()).await?;
        match status {
            200 => Ok(String::from_utf8_lossy(&body).into_owned()),
            status => Err(format!("{path}: status {status}")),
        }
    }
}
