//! The local HTTP listener to which a browser delivers an OIDC provider's response.

use std::{collections::BTreeMap, convert::Infallible, io, time::Duration};

use http_body_util::{BodyExt, Limited};
use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use tokio::{
    net::{TcpListener, TcpStream, lookup_host},
    sync::{mpsc, oneshot},
    task::JoinSet,
    time::{sleep, timeout},
};

/// The path of the redirect URI.
pub(super) const PATH: &str = "/oidc/callback";
/// Maximum size of a posted form.
const FORM_BYTES_MAX: usize = 1 << 20;
/// How long the browser may take to receive the final page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a connection could not be accepted.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Decodes a query or a form.
pub(super) fn parse_parameters(text: &str) -> BTreeMap<String, String> {
    let decode = |text: &str| {
        let text = text.replace('+', " ");
        percent_decode_str(&text).decode_utf8_lossy().into_owned()
    };
    text.split('&')
        .filter_map(|pair| pair.split_once('='))
        .map(|(name, value)| (decode(name), decode(value)))
        .collect()
}

/// A request to the redirect URI, whose browser is waiting for a page.
pub(super) struct Callback {
    /// The parameters of the query or form.
    pub(super) parameters: BTreeMap<String, String>,
    page: oneshot::Sender<(StatusCode, String)>,
    /// Ends when the connection is closed.
    connection: mpsc::Sender<()>,
}

impl Callback {
    /// Shows a message in the browser, and waits briefly until it has been sent.
    pub(super) async fn respond(self, status: StatusCode, message: &str) {
        let _ = self.page.send((status, message.to_owned()));
        let _ = timeout(PAGE_TIMEOUT, self.connection.closed()).await;
    }
}

/// Accepts connections until it is dropped.
pub(super) struct CallbackListener {
    /// The port that was bound.
    pub(super) port: u16,
    callbacks: mpsc::Receiver<Callback>,
    _tasks: JoinSet<()>,
}

impl CallbackListener {
    /// Listens on every address of `host`, because a browser may use either IP version for
    /// `localhost`. Port 0 selects a free port.
    pub(super) async fn bind(host: &str, mut port: u16) -> io::Result<Self> {
        let mut addresses: Vec<_> = lookup_host((host, port)).await?.collect();
        addresses.sort_unstable();
        addresses.dedup();

        let (sender, callbacks) = mpsc::channel(1);
        let mut tasks = JoinSet::new();
        let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
        for address in addresses {
            match TcpListener::bind((address.ip(), port)).await {
                Ok(listener) => {
                    port = listener.local_addr()?.port();
                    tasks.spawn(accept(listener, sender.clone()));
                }
                // The program that has the port could receive the provider's response.
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
                // For example, IPv6 is disabled.
                Err(error) => failure = error,
            }
        }

        if tasks.is_empty() {
            Err(failure)
        } else {
            Ok(Self {
                port,
                callbacks,
                _tasks: tasks,
            })
        }
    }

    /// Waits for the response to the login with this state. Any web page can send requests to the
    /// listener, so other requests must not end the login.
    pub(super) async fn wait(&mut self, state: &str) -> Option<Callback> {
        loop {
            let callback = self.callbacks.recv().await?;
            if callback.parameters.get("state").is_some_and(|s| s == state) {
                return Some(callback);
            }
            let message = "This response belongs to another login.";
            callback.respond(StatusCode::BAD_REQUEST, message).await;
        }
    }
}

/// Serves connections concurrently, because browsers open some that they never use.
async fn accept(listener: TcpListener, callbacks: mpsc::Sender<Callback>) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => drop(tokio::spawn(serve(stream, callbacks.clone()))),
            Err(_) => sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}

async fn serve(stream: TcpStream, callbacks: mpsc::Sender<Callback>) {
    let (connection, _is_open) = mpsc::channel(1);
    let service = service_fn(move |request| {
        let callbacks = callbacks.clone();
        let connection = connection.clone();
        async move {
            let (page, reply) = oneshot::channel();
            if let Some(parameters) = read_parameters(request).await {
                let callback = Callback {
                    parameters,
                    page,
                    connection,
                };
                let _ = callbacks.send(callback).await;
            } else {
                drop(page);
            }

            let not_found = (StatusCode::NOT_FOUND, "Not found.".to_owned());
            let (status, message) = reply.await.unwrap_or(not_found);
            Ok::<_, Infallible>(html_page(status, &message))
        }
    });

    let served = http1::Builder::new()
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    let _ = served.await;
}

/// Returns the parameters of a request to the redirect URI, or `None` for any other request.
async fn read_parameters(request: Request<Incoming>) -> Option<BTreeMap<String, String>> {
    if request.uri().path() != PATH {
        return None;
    }
    if request.method() != Method::POST {
        return Some(parse_parameters(request.uri().query()?));
    }
    let form = Limited::new(request.into_body(), FORM_BYTES_MAX).collect();
    let form = form.await.ok()?.to_bytes();
    Some(parse_parameters(&String::from_utf8_lossy(&form)))
}

fn html_page(status: StatusCode, message: &str) -> Response<String> {
    let text = message.replace('&', "&amp;").replace('<', "&lt;");
    let mut response = Response::new(format!(
        "<!DOCTYPE html>\n<html lang=\"en\"><title>Tenure</title>\n\
         <p style=\"font: 1.2em sans-serif; margin: 3em; white-space: pre-wrap\">{text}</p></html>\n"
    ));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    let html = HeaderValue::from_static("text/html; charset=utf-8");
    headers.insert(CONTENT_TYPE, html);
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
