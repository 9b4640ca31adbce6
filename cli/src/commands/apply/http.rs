//! Sends the requests of a plan over HTTP. It never resends a write that may have been applied.

use std::time::{Duration, Instant};

use tenure_apply::{BoxFuture, Cluster, Method, Request, Response};
use tenure_client::{Secret, scanned_share};
use tenure_outbound::{api_transport::ApiTransport, https::Delivery};

use crate::{
    connection::ConnectionArgs,
    env::Env,
    failure::Failure,
    progress::{Counter, Progress, Unit},
};

const STATUS_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request is retried while the cluster is unavailable or limits the rate.
const RETRY_WINDOW: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(250);

pub(super) struct HttpCluster {
    /// It has no namespace header, because a request can select its own.
    transport: ApiTransport,
    namespace: String,
    scanned_tokens: Counter,
}

impl HttpCluster {
    pub fn new(connection: &ConnectionArgs, env: &Env) -> Result<Self, Failure> {
        let addresses = connection.addresses(env);
        let namespace = connection.namespace(env)?;

        connection
            .tls(env)
            .http_transport("the client", &addresses)
            .map(|transport| Self {
                transport,
                namespace,
                scanned_tokens: Counter::default(),
            })
    }

    /// Awaits a task that reads this cluster, and shows the progress of its token scan meanwhile.
    pub async fn with_progress<F: Future>(&self, task: F) -> F::Output {
        let counter = self.scanned_tokens.clone();
        let _progress =
            Progress::with_counter("Reading the cluster", Unit::Scan("tokens"), counter);
        task.await
    }

    pub fn set_token(&mut self, token: Option<&Secret>) -> Result<(), Failure> {
        let Some(token) = token else {
            return Ok(());
        };

        self.transport
            .add_token(token.expose())
            .map_err(|problem| Failure::local(format!("Error: {problem}")))
    }

    /// Selects the first node that is unsealed.
    pub async fn find_unsealed_node(&self) -> Result<(), Failure> {
        match self.transport.find_unsealed_node(STATUS_TIMEOUT).await {
            Ok(_) => Ok(()),
            Err(problem) => Err(Failure::local(format!("Error connecting: {problem}"))),
        }
    }

    async fn send_with_retries(&self, request: Request) -> Result<Response, String> {
        let is_read = matches!(request.method, Method::Get | Method::List | Method::Scan);
        let delivery = if is_read {
            Delivery::Repeatable
        } else {
            Delivery::AtMostOnce
        };
        let target = request.target();
        let namespace = request.namespace.as_ref().unwrap_or(&self.namespace);

        let started = Instant::now();
        loop {
            let attempt = self.transport.attempt().ok_or("no server address")?;
            let scoped = self.transport.in_namespace(namespace)?;
            let result = scoped
                .attempt()
                .ok_or("no server address")?
                .send(request.method.http_name(), &target, &request.body, delivery)
                .await;

            let may_retry = match &result {
                Ok((status, _)) => *status == 429 || (is_read && matches!(status, 412 | 502..=504)),
                Err(error) => !error.was_sent || (is_read && !error.is_too_large),
            };
            if !may_retry || started.elapsed() > RETRY_WINDOW {
                let response = result.map(|(status, body)| Response { status, body });
                return response.map_err(|error| error.problem);
            }

            attempt.fail_over();
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

impl Cluster for HttpCluster {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, String>> {
        Box::pin(self.send_with_retries(request))
    }

    fn namespace(&self) -> &str {
        &self.namespace
    }

    fn report_token_page(&self, tokens: u64, next_page_token: &str) {
        self.scanned_tokens
            .add_page(tokens, scanned_share(next_page_token));
    }
}
