//! A server in the test's process. Requests run on the test's thread, so that their reads can be
//! recorded. Raft and the cleanup jobs, which serve all namespaces, run on other threads.

use std::{collections::BTreeMap, fmt, net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Full};
use tenure_core::state::{TAG, successor};
use tenure_edge::{
    listen::{Deadline, RequestId, ResponseBudget},
    telemetry::Metrics,
};
use tokio::{
    net::TcpListener,
    runtime::{Builder, Handle, Runtime},
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status, body::Body, service::Routes};
use tower::Service;

use crate::{
    api::ApiRouter,
    config::{Config, ConfigSources, DevOptions, UnauthenticatedAccess},
    expiration::{self, Expiration},
    ha::leadership,
    run::{
        components::Components,
        dev::{Dev, set_up},
    },
    state::State,
};

pub const ROOT_TOKEN: &str = "root";

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// After its first message, a stream is read until it is silent for this long.
const STREAM_SILENCE: Duration = Duration::from_millis(20);
/// The longest wait for the tasks that a request has started.
const TASKS_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Server {
    /// The address of every external system. It closes each connection at once.
    pub mock: SocketAddr,
    router: ApiRouter,
    budget: ResponseBudget,
    state: State,
}

/// Whether the background jobs run. Without them, only requests change rows, and a deleted namespace
/// stays closing.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Cleanup {
    Enabled,
    Disabled,
}

pub struct Response {
    /// The HTTP status, or the code and details of a gRPC status.
    pub status: String,
    pub is_success: bool,
    /// The body, and the message of a gRPC error.
    pub text: String,
    pub headers: HeaderMap,
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.200} ({})", self.text.trim(), self.status)
    }
}

impl Response {
    fn add_grpc_status(&mut self, headers: &HeaderMap) {
        if let Some(status) = Status::from_header_map(headers) {
            self.is_success &= status.code() == Code::Ok;
            self.status = format!("{:?} {}", status.code(), status.details().escape_ascii());
            self.text += status.message();
        }
    }
}

/// Runs a test on a new server.
pub fn with_server(jobs: Cleanup, test: impl AsyncFnOnce(&Server)) {
    let options = DevOptions {
        address: ([127, 0, 0, 1], 0).into(),
        cluster_port: 0,
        ..DevOptions::default()
    };
    let config = Config::dev(&options).unwrap();
    let background = Runtime::new().unwrap();
    let requests = Builder::new_current_thread().enable_all().build().unwrap();

    requests.block_on(async {
        let server = Box::pin(Server::start(&config, options, jobs, background.handle())).await;
        Box::pin(test(&server)).await;
        server.state.node.shutdown().await;
    });
}

impl Server {
    async fn start(
        config: &Config,
        options: DevOptions,
        jobs: Cleanup,
        background: &Handle,
    ) -> Self {
        let metrics = Arc::new(Metrics::new());
        let parts = Components::start(config, None, metrics, background.clone())
            .await
            .unwrap();
        let state = parts.instance.state.clone();

        let cleanup = Expiration {
            state: state.clone(),
            wakeup: Arc::clone(&parts.observers.wakeup),
            metrics: parts.instance.metrics.expiration.clone(),
            problems: Arc::clone(&parts.instance.problems),
        };
        background.spawn(leadership::run(
            state.node.clone(),
            Arc::clone(&state.keys),
            move |deactivated| {
                if jobs == Cleanup::Enabled {
                    expiration::start(cleanup.clone(), deactivated);
                }
            },
            CancellationToken::new(),
        ));

        let dev = Dev {
            options,
            config: ConfigSources::default(),
            is_lenient: false,
            kv_v1: false,
            root_token: Some(ROOT_TOKEN.to_owned()),
            on_ready: Box::new(|_| {}),
        };
        set_up(
            &parts.instance.sealer,
            &parts.services.pipeline,
            config,
            dev,
        )
        .await
        .unwrap();

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mock = listener.local_addr().unwrap();
        tokio::spawn(async move { while listener.accept().await.is_ok() {} });

        let access = UnauthenticatedAccess::default();
        let router = ApiRouter::new(parts.services, Routes::default(), access, false);
        Self {
            mock,
            router,
            budget: ResponseBudget::standalone(parts.metrics),
            state,
        }
    }

    /// Sends a request, and waits for its tasks, whose reads would otherwise count for the next one.
    pub async fn send(&self, namespace: &str, token: &str, request: Request<Bytes>) -> Response {
        let runtime = Handle::current().metrics();
        let tasks_before = runtime.num_alive_tasks();
        let response = self.exchange(namespace, token, request).await;

        let deadline = Instant::now() + TASKS_TIMEOUT;
        while runtime.num_alive_tasks() > tasks_before && Instant::now() < deadline {
            sleep(Duration::from_millis(1)).await;
        }

        response
    }

    async fn exchange(
        &self,
        namespace: &str,
        token: &str,
        mut request: Request<Bytes>,
    ) -> Response {
        let headers = request.headers_mut();
        headers.insert("x-vault-namespace", namespace.parse().unwrap());
        headers.insert("x-vault-token", token.parse().unwrap());

        let extensions = request.extensions_mut();
        extensions.insert(RequestId::next());
        extensions.insert(self.budget.clone());
        extensions.insert(Deadline(Instant::now() + REQUEST_TIMEOUT));

        let request = request.map(|body| Body::new(Full::new(body)));
        let (head, mut body) = self
            .router
            .clone()
            .call(request)
            .await
            .unwrap()
            .into_parts();
        let mut response = Response {
            status: head.status.to_string(),
            is_success: head.status.is_success(),
            text: String::new(),
            headers: head.headers.clone(),
        };
        response.add_grpc_status(&head.headers);

        let mut limit = REQUEST_TIMEOUT;
        while let Ok(Some(frame)) = timeout(limit, body.frame()).await {
            match frame.unwrap().into_data() {
                Ok(data) => response.text.push_str(&String::from_utf8_lossy(&data)),
                Err(frame) => response.add_grpc_status(frame.trailers_ref().unwrap()),
            }
            limit = STREAM_SILENCE;
        }

        response
    }

    pub fn revision(&self) -> u64 {
        self.state.node.view().unwrap().revision()
    }

    /// Returns the key of every row, and the revision that last wrote it.
    pub fn rows(&self) -> BTreeMap<Bytes, u64> {
        let view = self.state.node.view().unwrap();
        let mut rows = Vec::new();
        let mut start = Bytes::from_static(&[TAG]);

        loop {
            let page = view.scan(&start, &[TAG + 1], 1_000).unwrap();
            let Some((last, _)) = page.last() else {
                return rows.into_iter().collect();
            };

            start = successor(last);
            rows.extend(page.into_iter().map(|(key, row)| (key, row.mod_revision)));
        }
    }
}
