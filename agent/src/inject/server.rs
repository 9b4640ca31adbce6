//! The webhook's HTTPS server: `POST /mutate` for the API server, `GET /health/ready` for the kubelet.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use http::header::CONTENT_TYPE;
use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt;
use tenure_edge::config::{
    ListenAddress, ListenerConfig, ListenerTls, LogConfig, ProxyTrust, TlsFiles, listen_address,
};
use tenure_edge::limits::EdgeLimits;
use tenure_edge::listen::{
    BodyBudget, BoxedService, ClientListener, Edge, ListenError, Methods, OperatorMatcher,
    serve_clients,
};
use tenure_edge::signals::{Signal, Signals};
use tenure_edge::telemetry::{Metrics, install_logs};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;

use super::ca_file::ReloadingDefaults;
use super::review;
use super::values::Defaults;
use crate::limits::{REVIEW_BYTES_MAX, REVIEW_CONNECTIONS_MAX, REVIEW_MS_MAX};
use crate::proxy::http_status;

/// The webhook's path, the same as in Vault's injector.
const MUTATE: &str = "/mutate";
/// The readiness probe's path.
const READY: &str = "/health/ready";

/// The injector's command-line flags.
#[derive(Clone, Debug)]
pub struct InjectorOptions {
    /// `-listen`. A value such as `:8080` binds all interfaces.
    pub listen: String,
    /// `-tls-cert-file`.
    pub cert_file: PathBuf,
    /// `-tls-key-file`.
    pub key_file: PathBuf,
    /// `-vault-cacert-file`.
    pub ca_file: Option<PathBuf>,
    /// `-log-level`, `-log-format`.
    pub log: LogConfig,
    /// Defaults for annotations that a pod omits.
    pub defaults: Defaults,
}

/// An error from starting the webhook.
#[derive(Debug, thiserror::Error)]
pub enum InjectorError {
    /// `-listen` is not a valid address.
    #[error("-listen: {0}")]
    Address(String),
    /// The CA file is unusable.
    #[error("-vault-cacert-file: {0}")]
    CaFile(String),
    /// The listener failed.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// An operating system error.
    #[error("{what}: {source}")]
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The underlying error.
        source: std::io::Error,
    },
}

/// Serves the webhook until SIGTERM or SIGINT.
///
/// # Errors
/// See [`InjectorError`].
pub fn serve(options: InjectorOptions) -> Result<(), InjectorError> {
    let defaults = ReloadingDefaults::new(options.defaults.clone(), options.ca_file.clone())
        .map_err(InjectorError::CaFile)?;
    let io = |what| move |source| InjectorError::Io { what, source };
    let runtime =
        tokio::runtime::Runtime::new().map_err(io("failed to start the async runtime"))?;

    runtime.block_on(async {
        let metrics = Arc::new(Metrics::new());
        let logs = install_logs(options.log, &metrics).map_err(io("failed to set up logging"))?;
        let mut signals = Signals::listen().map_err(io("failed to install signal handlers"))?;

        let listener = bind(&options).await?;
        tracing::info!(address = %listener.address(), "the injector is listening");
        let stop = CancellationToken::new();
        let served = serve_clients(listener, service(defaults), edge(metrics), stop.clone());
        let served = tokio::spawn(served);

        // There is no configuration to reload.
        while let Signal::Reload = signals.next().await {}

        tracing::info!("shutting down");
        stop.cancel();
        let _ = served.await;
        logs.flush();
        Ok(())
    })
}

async fn bind(options: &InjectorOptions) -> Result<ClientListener, InjectorError> {
    let listen = match options.listen.strip_prefix(':') {
        Some(port) => format!("[::]:{port}"),
        None => options.listen.clone(),
    };
    let address: SocketAddr = listen_address(&listen).map_err(InjectorError::Address)?;
    let config = ListenerConfig {
        address: ListenAddress::Tcp(address),
        tls: ListenerTls::Files(TlsFiles::new(&options.cert_file, &options.key_file)),
        health_address: None,
        limits: EdgeLimits {
            connections_max: REVIEW_CONNECTIONS_MAX,
            request_bytes_max: REVIEW_BYTES_MAX,
            request_duration_max: Duration::from_millis(REVIEW_MS_MAX),
            ..EdgeLimits::default()
        },
        proxies: ProxyTrust::default(),
    };
    Ok(ClientListener::bind(&config).await?)
}

fn edge(metrics: Arc<Metrics>) -> Edge {
    let mut methods = Methods::default();
    methods.add_patterns([MUTATE, READY], route_pattern);
    Edge {
        metrics,
        methods: Arc::new(methods),
        bodies: BodyBudget::default(),
        operators: OperatorMatcher::default(),
        http_error: error_response,
    }
}

fn route_pattern(path: &str) -> &'static str {
    let mut known = [MUTATE, READY].into_iter();
    known.find(|known| *known == path).unwrap_or_default()
}

/// Converts a listener error to a plain-text response, which the API server logs.
fn error_response(status: &Status) -> Response<Body> {
    text_response(http_status(status), status.message().to_owned())
}

fn service(defaults: ReloadingDefaults) -> BoxedService {
    let defaults = Arc::new(defaults);
    BoxedService::new(tower::service_fn(move |request| {
        let defaults = Arc::clone(&defaults);
        async move { Ok::<_, Infallible>(respond(request, &defaults).await) }
    }))
}

async fn respond(request: Request<Body>, defaults: &ReloadingDefaults) -> Response<Body> {
    match (request.method(), request.uri().path()) {
        (&Method::GET, READY) => text_response(StatusCode::OK, "ready".to_owned()),
        (&Method::POST, MUTATE) => {
            let body = match request.into_body().collect().await {
                Ok(body) => body.to_bytes(),
                Err(error) => return error_response(&error),
            };

            let defaults = tokio::task::block_in_place(|| defaults.reload());
            match review(&body, &defaults) {
                Ok(review) => {
                    let mut response = text_response(StatusCode::OK, review.to_string());
                    let json = http::HeaderValue::from_static("application/json");
                    response.headers_mut().insert(CONTENT_TYPE, json);
                    response
                }
                Err(problem) => text_response(StatusCode::BAD_REQUEST, problem),
            }
        }
        (_, READY | MUTATE) => text_response(StatusCode::METHOD_NOT_ALLOWED, String::new()),
        _ => text_response(StatusCode::NOT_FOUND, String::new()),
    }
}

fn text_response(status: StatusCode, text: String) -> Response<Body> {
    let mut response = Response::new(Body::new(text));
    *response.status_mut() = status;
    response
}
