//! An HTTPS server for faking external services.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::Value;
use tenure_tests::server_cluster::{Authority, Outcome};
use tokio::net::TcpListener;
use tokio::sync::Barrier;
use tokio_rustls::TlsAcceptor;

use crate::{http_stub, text};

/// A server that passes each request's head and body to a handler, which returns a status such as
/// `200 OK` and a JSON body.
pub struct HttpsStub {
    /// The listen address.
    pub address: SocketAddr,
    away: Arc<AtomicBool>,
    step: Arc<Mutex<Arc<Barrier>>>,
}

impl HttpsStub {
    /// Listens on a loopback address, with a certificate from `authority`.
    pub async fn start(
        authority: &Authority,
        dir: &Path,
        answer: impl Fn(&str, &str) -> (&'static str, Value) + Send + Sync + 'static,
    ) -> Outcome<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.map_err(text)?;
        let address = listener.local_addr().map_err(text)?;
        let (certificate, key) = authority.server(dir, address.ip())?;
        let chain = CertificateDer::pem_file_iter(certificate).map_err(text)?;
        let chain = chain.collect::<Result<Vec<_>, _>>().map_err(text)?;
        let key = PrivateKeyDer::from_pem_file(key).map_err(text)?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(text)?
            .with_no_client_auth()
            .with_single_cert(chain, key)
            .map_err(text)?;
        let (tls, answer) = (TlsAcceptor::from(Arc::new(config)), Arc::new(answer));
        let away = Arc::new(AtomicBool::default());
        let hangs_up = Arc::clone(&away);
        let step = Arc::new(Mutex::new(Arc::new(Barrier::new(1))));
        let waits_for = Arc::clone(&step);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                if hangs_up.load(Ordering::Relaxed) {
                    continue;
                }
                let (tls, answer) = (tls.clone(), Arc::clone(&answer));
                let all = Arc::clone(&waits_for.lock().unwrap_or_else(PoisonError::into_inner));
                tokio::spawn(async move {
                    let mut stream = tls.accept(stream).await.map_err(text)?;
                    all.wait().await;
                    let answer = |head: &str, body: &str| {
                        let (status, body) = answer(head, body);
                        Ok((status, body.to_string()))
                    };
                    http_stub::serve(&mut stream, answer).await
                });
            }
        });
        Ok(Self {
            address,
            away,
            step,
        })
    }

    /// While set, the server closes every connection immediately.
    pub fn set_away(&self, away: bool) {
        self.away.store(away, Ordering::Relaxed);
    }

    /// Holds each request until `requests` of them have arrived, then responds to all of them.
    pub fn answer_together(&self, requests: usize) {
        let mut step = self.step.lock().unwrap_or_else(PoisonError::into_inner);
        *step = Arc::new(Barrier::new(requests));
    }
}

/// Returns the value of a request header, or an empty string.
pub fn header<'h>(head: &'h str, name: &str) -> &'h str {
    let mut lines = head.lines().filter_map(|line| line.split_once(": "));
    let found = lines.find(|(header, _)| header.eq_ignore_ascii_case(name));
    found.map_or("", |(_, value)| value)
}
