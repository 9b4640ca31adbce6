//! Sends the requests of a plan over HTTP. It never resends a write that may have been applied.

use std::{sync::Once, time::Duration};

use tenure_apply::{BoxFuture, Cluster, Method, Pause, Request, ResendRules, Response};
use tenure_client::{APPLIED_HEADER, Secret, scanned_share};
use tenure_outbound::{
    api_transport::ApiTransport,
    https::Delivery,
    retry::{RetryPolicy, Verdict, retry_after},
};

use crate::{
    commands::bulk,
    connection::ConnectionArgs,
    console::Console,
    env::Env,
    failure::Failure,
    interrupt,
    progress::{Counter, Progress, Unit},
};

const STATUS_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request is retried while the cluster is unavailable or limits the rate.
const RETRY_WINDOW: Duration = Duration::from_secs(30);

pub(super) struct HttpCluster {
    /// It has no namespace header, because a request can select its own.
    transport: ApiTransport,
    namespace: String,
    scanned_tokens: Counter,
    rate_limit_notice: Once,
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
                rate_limit_notice: Once::new(),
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

    /// Prints a notice for the first rate limit whose delay is short enough to wait for.
    fn report_rate_limit(&self, verdict: Verdict) {
        if verdict.retry_after().unwrap_or_default() < RETRY_WINDOW {
            self.rate_limit_notice
                .call_once(|| Console::new().error(Pause::NOTICE));
        }
    }

    async fn send_with_retries(
        &self,
        request: Request,
        rules: ResendRules<'_>,
    ) -> Result<Response, String> {
        let is_read = matches!(request.method, Method::Get | Method::List | Method::Scan);
        let delivery = if is_read {
            Delivery::Repeatable
        } else {
            Delivery::AtMostOnce
        };
        let target = request.target();
        let namespace = request.namespace.as_ref().unwrap_or(&self.namespace);

        let attempt = || async {
            let scoped = match self.transport.in_namespace(namespace) {
                Ok(scoped) => scoped,
                Err(problem) => return (Err(problem), Verdict::Final),
            };
            let (Some(node), Some(attempt)) = (self.transport.attempt(), scoped.attempt()) else {
                return (Err("no server address".to_owned()), Verdict::Final);
            };
            let method = request.method.http_name();
            let sent = attempt.send(method, &target, &request.body, delivery).await;

            // Unlike other services, the API also uses status 500 for errors that last.
            let verdict = match sent.as_ref().map(|response| response.status().as_u16()) {
                Ok(412) => Verdict::MayHaveEffect(None),
                Ok(429) if !rules.includes_rate_limits => Verdict::Final,
                Ok(429) => {
                    let verdict = Verdict::for_result(&sent);
                    self.report_rate_limit(verdict);
                    verdict
                }
                Ok(502..=504) | Err(_) => Verdict::for_result(&sent),
                Ok(_) => Verdict::Final,
            };
            if verdict.allows_retry(delivery) {
                node.fail_over();
            }

            let response = sent.map(|response| Response {
                status: response.status().as_u16(),
                may_be_applied: response
                    .headers()
                    .get(APPLIED_HEADER)
                    .map(|applied| applied != "no"),
                retry_after: retry_after(response.headers()),
                body: response.into_body(),
            });
            (response.map_err(|error| error.problem), verdict)
        };

        let policy = RetryPolicy::within(delivery, u32::MAX, RETRY_WINDOW);
        policy.only_while(rules.may_continue).run(attempt).await
    }
}

impl Cluster for HttpCluster {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, String>> {
        let rules = ResendRules {
            may_continue: &|| !interrupt::is_requested(),
            includes_rate_limits: true,
        };
        self.send_with_rules(request, rules)
    }

    fn send_with_rules<'a>(
        &'a self,
        request: Request,
        rules: ResendRules<'a>,
    ) -> BoxFuture<'a, Result<Response, String>> {
        Box::pin(self.send_with_retries(request, rules))
    }

    fn wait(&self, pause: Pause) -> BoxFuture<'static, ()> {
        bulk::wait(pause)
    }

    fn namespace(&self) -> &str {
        &self.namespace
    }

    fn report_token_page(&self, tokens: u64, next_page_token: &str) {
        self.scanned_tokens
            .add_page(tokens, scanned_share(next_page_token));
    }

    fn is_interrupted(&self) -> bool {
        interrupt::is_requested()
    }
}
