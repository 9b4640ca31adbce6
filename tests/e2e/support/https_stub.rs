//! An HTTPS server for faking external services.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::Value;
use tenure_tests::server_cluster::TestCa;
use tokio::net::TcpListener;
use tokio::sync::Barrier;
use tokio_rustls::TlsAcceptor;

use crate::TestResult;
use crate::support::http_stub;

/// A server that passes each request's head and body to a handler, which returns a status such as
/// `200 OK` and a JSON body.
pub struct HttpsStub {
    /// The listen address.
    pub address: SocketAddr,
    unavailable: Arc<AtomicBool>,
    failures_left: Arc<AtomicUsize>,
    barrier: Arc<Mutex<Arc<Barrier>>>,
}

impl HttpsStub {
    /// Listens on a loopback address, with a certificate from `ca`.
    pub async fn start(
        ca: &TestCa,
        dir: &Path,
        handler: impl Fn(&str, &str) -> (&'static str, Value) + Send + Sync + 'static,
    ) -> TestResult<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let (certificate, key) = ca.issue_server_certificate(dir, address.ip())?;
        let chain = CertificateDer::pem_file_iter(certificate)?;
        let chain = chain.collect::<Result<Vec<_>, _>>()?;
        let key = PrivateKeyDer::from_pem_file(key)?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, key)?;
        let failures_left = Arc::new(AtomicUsize::default());
        let failures = Arc::clone(&failures_left);
        let handler = move |head: &str, body: &str| {
            let take_one = |left: usize| left.checked_sub(1);
            match failures.try_update(Ordering::Relaxed, Ordering::Relaxed, take_one) {
                Ok(_) => ("503 Service Unavailable", Value::Null),
                Err(_) => handler(head, body),
            }
        };
        let (tls, handler) = (TlsAcceptor::from(Arc::new(config)), Arc::new(handler));
        let unavailable = Arc::new(AtomicBool::default());
        let is_unavailable = Arc::clone(&unavailable);
        let barrier = Arc::new(Mutex::new(Arc::new(Barrier::new(1))));
        let shared_barrier = Arc::clone(&barrier);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                if is_unavailable.load(Ordering::Relaxed) {
                    continue;
                }
                let (tls, handler) = (tls.clone(), Arc::clone(&handler));
                let batch_barrier =
                    Arc::clone(&shared_barrier.lock().unwrap_or_else(PoisonError::into_inner));
                tokio::spawn(async move {
                    let mut stream = tls.accept(stream).await?;
                    batch_barrier.wait().await;
                    let handler = |head: &str, body: &str| {
                        let (status, body) = handler(head, body);
                        Ok((status, body.to_string()))
                    };
                    http_stub::serve(&mut stream, handler).await
                });
            }
        });
        Ok(Self { address, unavailable, failures_left, barrier })
    }

    /// While set, the server closes every connection immediately.
    pub fn set_unavailable(&self, unavailable: bool) {
        self.unavailable.store(unavailable, Ordering::Relaxed);
    }

    /// Responds to the next `requests` requests with 503.
    pub fn fail_next(&self, requests: usize) {
        self.failures_left.store(requests, Ordering::Relaxed);
    }

    /// Holds each request until `requests` of them have arrived, then responds to all of them.
    pub fn respond_in_batches(&self, requests: usize) {
        let mut barrier = self.barrier.lock().unwrap_or_else(PoisonError::into_inner);
        *barrier = Arc::new(Barrier::new(requests));
    }
}

/// Returns the value of a request header, or an empty string.
pub fn header<'h>(head: &'h str, name: &str) -> &'h str {
    let mut lines = head.lines().filter_map(|line| line.split_once(": "));
    let found = lines.find(|(header, _)| header.eq_ignore_ascii_case(name));
    found.map_or("", |(_, value)| value)
}
