//! TLS for client listeners. Certificates are loaded from files and reloaded at runtime. Invalid
//! new files never replace working ones, and keys are never logged.

use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, SupportedCipherSuite};
use tokio_util::sync::CancellationToken;
use x509_cert::{Certificate, der::Decode};

use super::client_certificate::AnyIssuer;
use crate::config::{TlsFiles, TlsVersion, suite_has_name};
use crate::limits::FILE_BYTES_MAX;

/// The application protocols offered through ALPN, in order of preference.
const ALPN: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// An error from loading the TLS configuration.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file could not be read.
    #[error("{key}: failed to read {}: {source}", path.display())]
    Read {
        /// The configuration key that names the file.
        key: &'static str,
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
    /// A file's content is invalid.
    #[error("{key}: {}: {problem}", path.display())]
    Content {
        /// The configuration key that names the file.
        key: &'static str,
        /// The file.
        path: PathBuf,
        /// A description of the problem.
        problem: String,
    },
    /// rustls rejected the configuration, for example because the key does not match the
    /// certificate.
    #[error(
        "invalid TLS certificate or key: {0}; check that tls_key_file holds the private key of \
         the first certificate in tls_cert_file, and that the certificate is X.509 version 3, as one \
         with a subjectAltName is"
    )]
    Mismatch(#[from] rustls::Error),
    /// The task that loads the files was cancelled or panicked.
    #[error("loading the TLS files was interrupted")]
    Interrupted,
}

/// The validity period of a certificate, as times since the Unix epoch.
#[derive(Clone, Copy, Debug)]
pub struct CertificateValidity {
    /// When it becomes valid.
    pub not_before: Duration,
    /// When it expires.
    pub not_after: Duration,
}

/// The result of loading the files.
struct LoadedTls {
    config: Arc<ServerConfig>,
    validity: Vec<CertificateValidity>,
}

/// The modification time, size and inode of each file, for detecting changes.
type FileStamps = Vec<Option<(SystemTime, u64, u64)>>;

/// A listener's reloadable TLS configuration. Clones share it, so any clone can trigger a reload.
#[derive(Clone)]
pub struct TlsReload {
    inner: Arc<Inner>,
}

struct Inner {
    files: ArcSwap<TlsFiles>,
    current: ArcSwap<LoadedTls>,
    last_stamps: Mutex<FileStamps>,
}

impl std::fmt::Debug for TlsReload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsReload")
            .field("files", &self.inner.files.load())
            .finish_non_exhaustive()
    }
}

impl TlsReload {
    /// Loads the files for the first time. Performs blocking I/O.
    pub fn load(files: TlsFiles) -> Result<Self, TlsError> {
        let last_stamps = read_file_stamps(&files);
        let config = build(&files)?;
        warn_if_readable_by_all(&files.key_file);
        let inner = Inner {
            files: ArcSwap::from_pointee(files),
            current: ArcSwap::from_pointee(config),
            last_stamps: Mutex::new(last_stamps),
        };
        Ok(Self {
            inner: Arc::new(inner),
        })
    }

    /// Returns the configuration for the next handshake.
    pub(super) fn current(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.inner.current.load().config)
    }

    /// Returns the validity period of each certificate in the chain that is being served.
    pub fn validity(&self) -> Vec<CertificateValidity> {
        self.inner.current.load().validity.clone()
    }

    /// Reloads the current files, as on SIGHUP, or switches to `replacement`. On failure, the old
    /// certificate stays in use and its files are still watched.
    pub async fn reload(&self, replacement: Option<TlsFiles>) -> Result<(), TlsError> {
        let this = self.clone();
        let reloaded = tokio::task::spawn_blocking(move || {
            let old = this.inner.files.load_full();
            let files = replacement.map_or_else(|| Arc::clone(&old), Arc::new);
            this.inner.files.store(Arc::clone(&files));
            let reloaded = this.reload_now(read_file_stamps(&files));
            if reloaded.is_err() {
                this.inner.files.store(old);
            }
            reloaded
        });
        reloaded.await.unwrap_or(Err(TlsError::Interrupted))
    }

    fn reload_now(&self, stamp: FileStamps) -> Result<(), TlsError> {
        // Record the stamp even on failure, so that a bad file is reported once and not on every
        // poll.
        *self
            .inner
            .last_stamps
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = stamp;
        let config = build(&self.inner.files.load())?;
        self.inner.current.store(Arc::new(config));
        Ok(())
    }

    fn reload_if_changed(&self) -> Option<Result<(), TlsError>> {
        let now = read_file_stamps(&self.inner.files.load());
        if *self
            .inner
            .last_stamps
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            == now
        {
            return None;
        }
        Some(self.reload_now(now))
    }

    /// Polls the files for changes until `stop` is cancelled.
    pub(super) async fn watch(self, stop: CancellationToken) {
        let interval = || self.inner.files.load().reload_interval;
        while stop
            .run_until_cancelled(tokio::time::sleep(interval()))
            .await
            .is_some()
        {
            let this = self.clone();
            match tokio::task::spawn_blocking(move || this.reload_if_changed()).await {
                Ok(Some(Ok(()))) => tracing::info!("reloaded the TLS certificate"),
                Ok(Some(Err(error))) => {
                    tracing::error!(%error, "failed to reload the TLS files; the previous certificate stays in use");
                }
                Ok(None) | Err(_) => {}
            }
        }
    }
}

fn read_file_stamps(files: &TlsFiles) -> FileStamps {
    let all = [
        Some(&files.cert_file),
        Some(&files.key_file),
        files.client_ca_file.as_ref(),
    ];
    let file_stamp = |path: &PathBuf| {
        let meta = std::fs::metadata(path).ok()?;
        Some((meta.modified().ok()?, meta.len(), meta.ino()))
    };
    all.into_iter().flatten().map(file_stamp).collect()
}

fn warn_if_readable_by_all(key: &Path) {
    let mode = std::fs::metadata(key).map(|meta| meta.permissions().mode());
    if mode.is_ok_and(|mode| mode & 0o004 != 0) {
        tracing::warn!(file = %key.display(), "the TLS key file is readable by all users");
    }
}

fn build(files: &TlsFiles) -> Result<LoadedTls, TlsError> {
    let chain = read("tls_cert_file", &files.cert_file, tenure_pem::certificates)?;
    let key = read("tls_key_file", &files.key_file, tenure_pem::private_key)?;

    let mut provider = rustls::crypto::aws_lc_rs::default_provider();
    if let Some(names) = &files.cipher_suites {
        let is_enabled = |suite: &SupportedCipherSuite| {
            suite.tls13().is_some() || names.iter().any(|name| suite_has_name(suite, name))
        };
        provider.cipher_suites.retain(is_enabled);
    }
    let provider = Arc::new(provider);

    let mut versions: Vec<&rustls::SupportedProtocolVersion> = Vec::new();
    if files.max_version == TlsVersion::Tls13 {
        versions.push(&rustls::version::TLS13);
    }
    if files.min_version == TlsVersion::Tls12 {
        versions.push(&rustls::version::TLS12);
    }

    let builder =
        ServerConfig::builder_with_provider(provider.clone()).with_protocol_versions(&versions)?;
    let builder = match &files.client_ca_file {
        None if files.request_client_cert => {
            let algorithms = provider.signature_verification_algorithms;
            builder.with_client_cert_verifier(Arc::new(AnyIssuer(algorithms)))
        }
        None => builder.with_no_client_auth(),
        Some(path) => {
            let problem = |problem: String| TlsError::Content {
                key: "tls_client_ca_file",
                path: path.clone(),
                problem,
            };

            let mut roots = RootCertStore::empty();
            for certificate in read("tls_client_ca_file", path, tenure_pem::certificates)? {
                roots.add(certificate).map_err(|e| problem(e.to_string()))?;
            }

            let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider);
            let verifier = if files.require_client_cert {
                verifier
            } else {
                verifier.allow_unauthenticated()
            };
            builder.with_client_cert_verifier(verifier.build().map_err(|e| problem(e.to_string()))?)
        }
    };

    let validity = chain.iter().filter_map(|der| validity(der)).collect();
    let mut config = builder.with_single_cert(chain, key)?;
    config.alpn_protocols = ALPN.iter().map(|name| name.to_vec()).collect();
    Ok(LoadedTls {
        config: Arc::new(config),
        validity,
    })
}

/// Reads a certificate's validity period. If the X.509 parser rejects a certificate that rustls
/// accepts, the certificate is still served.
fn validity(der: &[u8]) -> Option<CertificateValidity> {
    let certificate = Certificate::from_der(der).inspect_err(|error| {
        tracing::warn!(%error, "failed to parse a certificate in tls_cert_file; its expiry is not monitored");
    });
    let validity = certificate.ok()?.tbs_certificate.validity;
    Some(CertificateValidity {
        not_before: validity.not_before.to_unix_duration(),
        not_after: validity.not_after.to_unix_duration(),
    })
}

/// Reads and parses the PEM file that the configuration key `key` names.
fn read<T>(
    key: &'static str,
    path: &Path,
    parse: fn(&[u8]) -> Result<T, tenure_pem::Error>,
) -> Result<T, TlsError> {
    let error = |source| TlsError::Read {
        key,
        path: path.to_owned(),
        source,
    };
    if std::fs::metadata(path).map_err(error)?.len() > FILE_BYTES_MAX {
        return Err(error(std::io::Error::other("the file is too large")));
    }
    let pem = std::fs::read(path).map_err(error)?;

    parse(&pem).map_err(|error| TlsError::Content {
        key,
        path: path.to_owned(),
        problem: error.to_string(),
    })
}
