//! An ACME account with a P-256 key, which sends signed requests on one connection.

use std::{cell::Cell, rc::Rc};

use aws_lc_rs::{
    digest::{SHA256, digest},
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair},
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use bytes::Bytes;
use http::{Request, Response, Uri, header::CONTENT_TYPE, request::Builder};
use serde_json::{Value, json};
use tenure_tests::server_cluster::Outcome;

use crate::{
    http_client::{HttpClient, HttpEndpoint},
    request::string_at,
};

const DIRECTORY: &str = "/v1/pki/acme/directory";

/// A registered account.
pub struct Account {
    http: HttpClient,
    key: EcdsaKeyPair,
    /// The field of the JWS header that identifies the key: `jwk` at first, and then `kid`.
    key_field: (&'static str, Value),
    thumbprint: String,
    directory: Value,
    /// The nonce of the last response, which saves a request for each order.
    nonce: Option<String>,
    requests: Rc<Cell<u64>>,
}

impl Account {
    /// Registers an account with a new key. It counts every request in `requests`.
    pub async fn register(api: &HttpEndpoint, requests: Rc<Cell<u64>>) -> Outcome<Self> {
        let key = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING)
            .map_err(|error| format!("failed to generate an account key: {error}"))?;
        // The point is uncompressed: one byte for the format, and two coordinates.
        let (x, y) = key.public_key().as_ref()[1..].split_at(32);
        // A thumbprint requires this order of fields (RFC 7638).
        let jwk = json!({ "crv": "P-256", "kty": "EC", "x": encode(x), "y": encode(y) });

        let mut account = Self {
            http: api.connect().await?,
            key,
            thumbprint: encoded_digest(&jwk.to_string()),
            key_field: ("jwk", jwk),
            directory: Value::Null,
            nonce: None,
            requests,
        };
        let directory = account.send(Request::builder(), DIRECTORY, Bytes::new());
        account.directory = parse(&directory.await?)?;

        let payload = json!({ "termsOfServiceAgreed": true });
        let url = account.url("newAccount")?;
        let response = account.post(&url, Some(&payload)).await?;
        account.key_field = ("kid", header(&response, "location")?.into());
        Ok(account)
    }

    /// Returns a URL from the directory.
    pub fn url(&self, name: &str) -> Outcome<String> {
        string_at(&self.directory, &format!("/{name}"))
    }

    /// Returns the value of the TXT record for a dns-01 challenge.
    pub fn proof(&self, token: &str) -> String {
        encoded_digest(&format!("{token}.{}", self.thumbprint))
    }

    /// Sends a signed request, which is a POST-as-GET if it has no payload.
    pub async fn post(&mut self, url: &str, payload: Option<&Value>) -> Outcome<Response<Bytes>> {
        if self.nonce.is_none() {
            let (request, url) = (Request::builder().method("HEAD"), self.url("newNonce")?);
            self.send(request, &url, Bytes::new()).await?;
        }
        let nonce = self.nonce.take().ok_or("newNonce returned no nonce")?;

        let (field, key) = &self.key_field;
        let protected = json!({ "alg": "ES256", "nonce": nonce, "url": url, *field: key });
        let protected = encode(protected.to_string());
        let payload = encode(payload.map(Value::to_string).unwrap_or_default());
        let signed = format!("{protected}.{payload}");
        let signature = self.key.sign(&SystemRandom::new(), signed.as_bytes());
        let signature = encode(signature.map_err(|error| format!("failed to sign: {error}"))?);

        let body = json!({ "protected": protected, "payload": payload, "signature": signature });
        let request = Request::builder()
            .method("POST")
            .header(CONTENT_TYPE, "application/jose+json");
        self.send(request, url, body.to_string().into()).await
    }

    /// Like [`post`](Self::post), but parses the body.
    pub async fn post_json(&mut self, url: &str, payload: Option<&Value>) -> Outcome<Value> {
        parse(&self.post(url, payload).await?)
    }

    async fn send(&mut self, request: Builder, url: &str, body: Bytes) -> Outcome<Response<Bytes>> {
        let uri: Uri = url.parse().map_err(|error| format!("{url}: {error}"))?;
        let path = uri.path();

        self.requests.update(|count| count + 1);
        let response = self.http.exchange(request.uri(path), body).await?;
        self.nonce = header(&response, "replay-nonce").ok();

        if !response.status().is_success() {
            let body = String::from_utf8_lossy(response.body());
            let status = response.status().as_u16();
            return Err(format!("{path}: status {status}: {:.200}", body.trim()));
        }
        Ok(response)
    }
}

/// Encodes bytes as base64url.
pub fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

fn encoded_digest(text: &str) -> String {
    encode(digest(&SHA256, text.as_bytes()))
}

/// Returns the JSON body of a response.
pub fn parse(response: &Response<Bytes>) -> Outcome<Value> {
    serde_json::from_slice(response.body())
        .map_err(|error| format!("the response is not valid JSON: {error}"))
}

/// Returns a header of a response.
pub fn header(response: &Response<Bytes>, name: &str) -> Outcome<String> {
    let value = response.headers().get(name);
    value
        .and_then(|value| value.to_str().ok())
        .map(str::to_owned)
        .ok_or_else(|| format!("the response has no {name} header"))
}
