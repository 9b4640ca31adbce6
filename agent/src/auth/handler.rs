//! Keeps the agent logged in. It renews the token, and logs in again before the token expires or as
//! soon as it is revoked. An unreachable server never causes a valid token to be discarded.

mod single_login;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tenure_client::proto;
use tenure_client::{Client, Code, Error, ErrorKind, INVALID_TOKEN, RenewalEvent, Renewer, Secret};
use tokio::sync::watch;
use tokio::time::sleep;

use super::config::MethodConfig;
use super::methods::LoginCredentials;
use super::rejected::RejectedCredentials;
use super::resume;
use super::revocation::wait_until_revoked;
use crate::limits::{
    REJECTED_LOGIN_POLL_MS_MAX, RELOGIN_TTL_DIVISOR, UNWRAP_POLL_MS, USABLE_TOKEN_MS_MIN,
};
use crate::session::{Clients, Relogin, Session, SessionSender};
use crate::sink::config::SinkConfig;
use crate::sink::{SinkToken, wrap_info_json};
use crate::wait::{backoff_between, jitter, until};

/// The auto-auth task.
pub(crate) struct AuthHandler {
    pub method: MethodConfig,
    /// The namespace of the auth method. `clients` are in the namespace of the secrets.
    pub login_namespace: String,
    /// Sinks that may hold a token from a previous run of the agent.
    pub sinks: Vec<SinkConfig>,
    pub clients: Clients,
    pub sessions: SessionSender,
    /// Publishes tokens to the sinks.
    pub sink_tokens: watch::Sender<Option<Arc<SinkToken>>>,
    pub relogin: Relogin,
    /// Whether a failure of the first login is fatal, even without `exit_on_err`.
    pub requires_first_login: bool,
    /// Changes on SIGHUP, which retries a failed login at once.
    pub reloads: watch::Receiver<()>,
}

/// The result of a login.
enum Login {
    Unwrapped(Token),
    /// A wrapped login response: the wrapping token, its TTL, and the content for the sink.
    Wrapped(Secret, Duration, Arc<SinkToken>),
}

/// A failed login.
struct LoginError {
    problem: String,
    /// Whether the cluster rejected it, as opposed to an outage. `None` if it was never sent.
    is_rejection: Option<bool>,
}

impl From<String> for LoginError {
    fn from(problem: String) -> Self {
        Self {
            problem,
            is_rejection: None,
        }
    }
}

impl LoginError {
    fn new(error: &Error, problem: String) -> Self {
        let is_rejection = error.kind() == ErrorKind::Server
            && matches!(
                error.code(),
                Code::InvalidArgument | Code::PermissionDenied | Code::Unauthenticated
            );
        Self {
            problem,
            is_rejection: Some(is_rejection),
        }
    }
}

/// A token and its expiry time.
struct Token {
    session: Arc<Session>,
    /// The expiry time, if renewals cannot extend it.
    expires_at: Option<Instant>,
}

/// The previous token, which is renewed during the next login.
struct PreviousToken {
    renewer: Renewer,
    expires_at: Option<Instant>,
}

/// The reason that renewal of a token stopped.
enum RenewalExit {
    /// It is time to log in again.
    Relogin(PreviousToken),
    /// The token has expired or was revoked.
    Invalid(String),
    /// The client was replaced.
    ClientChanged(Box<Client>),
}

impl AuthHandler {
    /// Runs until the future is dropped.
    ///
    /// # Errors
    /// A login failed and `exit_on_err` is set, or a required first login failed.
    pub(crate) async fn run(mut self) -> Result<Infallible, String> {
        tracing::info!("starting auth handler");

        let min = self.method.min_backoff;
        let mut backoff = backoff_between(min, self.method.max_backoff);
        let mut previous = None;
        let mut rejected = RejectedCredentials::default();

        loop {
            let withdraw =
                renew_previous_token(self.sessions.clone(), self.relogin.clone(), previous.take());
            let login = tokio::select! {
                login = self.log_in(&mut rejected) => login?,
                never = withdraw => match never {},
            };

            let started = Instant::now();
            match login {
                // The `token_file` method may return the same token again. The sinks already have
                // that token, so only restore the session. Reread the file at most once per
                // `min_backoff`.
                Login::Unwrapped(token) if self.is_published_to_sinks(&token.session) => {
                    self.sessions.send_replace(Some(Arc::clone(&token.session)));
                    self.relogin.succeed();
                    previous = self.keep_token_alive(token).await;
                    sleep(min.saturating_sub(started.elapsed())).await;
                }
                Login::Unwrapped(token) => {
                    self.publish(&token.session);
                    self.method.method.after_login().await;
                    previous = self.keep_token_alive(token).await;
                }
                Login::Wrapped(token, ttl, issued) => {
                    self.sink_tokens.send_replace(Some(issued));
                    self.method.method.after_login().await;
                    self.wait_for_unwrap(token, ttl).await;
                    continue;
                }
            }

            // Back off if tokens become invalid right after login, as use-limited ones can.
            let was_usable = started.elapsed() >= Duration::from_millis(USABLE_TOKEN_MS_MIN);
            if previous.is_some() || was_usable {
                backoff.reset();
            } else {
                sleep(backoff.next_delay()).await;
            }
        }
    }

    /// Logs in, retrying until it succeeds. Does not publish the token.
    async fn log_in(&mut self, rejected: &mut RejectedCredentials) -> Result<Login, String> {
        let mut backoff = backoff_between(self.method.min_backoff, self.method.max_backoff);

        loop {
            // The signal may have arrived just as the backoff elapsed, or between two logins.
            if self.reloads.borrow_and_update().has_changed() {
                rejected.clear();
            }

            tracing::info!("authenticating");
            let client = self.login_client()?;
            let error = match self.try_login(&client, rejected).await {
                Ok(login) => return Ok(login),
                Err(error) => error,
            };
            let problem = match client.namespace() {
                "" => error.problem,
                namespace => format!("in the namespace {namespace}: {}", error.problem),
            };

            // Waiting requests get the cluster's error, instead of waiting through the backoff.
            self.relogin.fail();
            if self.requires_first_login && self.sink_tokens.borrow().is_none() {
                return Err(problem);
            }

            // Before the first successful login, a sink may hold a valid token from a previous run.
            if self.sink_tokens.borrow().is_none()
                && self.method.wrap_ttl.is_none()
                && let Some(token) = self.resume_from_sinks(&client).await
            {
                tracing::warn!(
                    error = problem,
                    "error authenticating; reusing the token from the previous run, which \
                     is still valid"
                );
                return Ok(Login::Unwrapped(token));
            }

            // Before the first login, missing credentials may just not be there yet.
            if error
                .is_rejection
                .unwrap_or(self.sink_tokens.borrow().is_some())
            {
                self.relogin.reject();
            }

            if self.method.exit_on_err {
                tracing::error!(error = problem, "error authenticating");
                return Err(problem);
            }

            let mut wait = backoff.next_delay();
            if !rejected.is_empty() {
                wait = wait.min(Duration::from_millis(REJECTED_LOGIN_POLL_MS_MAX));
            }
            tracing::error!(error = problem, backoff = ?wait, "error authenticating");
            tokio::select! {
                () = sleep(wait) => {}
                Ok(()) = self.reloads.changed() => rejected.clear(),
            }
        }
    }

    /// Returns the latest client, in the auth method's namespace.
    fn login_client(&mut self) -> Result<Client, String> {
        let client = self.clients.borrow_and_update();
        client
            .with_namespace(&self.login_namespace)
            .map_err(|error| error.to_string())
    }

    fn secrets_namespace(&self) -> String {
        self.clients.borrow().namespace().to_owned()
    }

    async fn try_login(
        &mut self,
        client: &Client,
        rejected: &mut RejectedCredentials,
    ) -> Result<Login, LoginError> {
        let error_text = |error: Error| LoginError::new(&error, error.to_string());
        let (path, data) = match self.method.method.credentials(client).await? {
            LoginCredentials::Login { path, data } => (path, data),
            LoginCredentials::Token(token) => {
                let authenticated = client.with_token(token).map_err(error_text)?;
                let found = authenticated.lookup_self().await.map_err(error_text)?;
                let token = Token::from_lookup(&authenticated, found, self.secrets_namespace())
                    .map_err(error_text)?;

                tracing::info!("authentication successful, sending token to sinks");
                return Ok(Login::Unwrapped(token));
            }
        };

        let path = format!("{}/{path}", self.method.mount);
        let client = self.method.method.connect(client)?;
        let hash = rejected.hash(&path, data.as_slice());
        if let Some(delay) = rejected.delay(hash) {
            return Err(format!(
                "the server rejected these credentials (WRONG_CREDENTIALS); waiting for others, \
                 because resending them could cause a lockout. They are retried in {} s, or when \
                 `tenure agent` receives SIGHUP",
                delay.as_secs()
            )
            .into());
        }

        let is_first_login = self.sink_tokens.borrow().is_none();
        let has_lockout = self.method.method.has_lockout();
        let mut error_text = |error: Error| {
            if has_lockout && error.reason() == Some("WRONG_CREDENTIALS") {
                rejected.insert(hash, is_first_login);
            }
            LoginError::new(&error, describe_login_error(&error))
        };

        if let Some(ttl) = self.method.wrap_ttl {
            let login = async |client: Client| client.login(&path, &data).await;
            let info = client.wrap(ttl, login).await.map_err(&mut error_text)?;
            tracing::info!("authentication successful, sending wrapped token to sinks and pausing");
            let issued = SinkToken {
                text: wrap_info_json(&info, &info.wrapped_accessor),
                authenticated: None,
            };
            return Ok(Login::Wrapped(
                Secret::new(info.token),
                ttl,
                Arc::new(issued),
            ));
        }

        let login = client.login(&path, &data).await.map_err(error_text)?;
        for warning in &login.auth.warnings {
            tracing::warn!(warning, "the server returned a warning for the login");
        }
        tracing::info!("authentication successful, sending token to sinks");

        let auth = login.auth;
        // `tenure run` warns only if it goes on using the token.
        if auth.num_uses.is_some() && !self.requires_first_login {
            tracing::warn!(
                "the token has a use limit, and the agent's renewals count against it; set \
                 token_num_uses=0"
            );
        }

        let session = Session {
            secrets_namespace: self.secrets_namespace(),
            client: login.client,
            token: Secret::new(auth.client_token),
            accessor: auth.accessor,
            is_use_limited: auth.num_uses.is_some(),
            initial_ttl: auth.lease_duration.and_then(|ttl| ttl.try_into().ok()),
        };
        Ok(Login::Unwrapped(Token::new(session, auth.renewable)))
    }

    async fn resume_from_sinks(&self, client: &Client) -> Option<Token> {
        let connected = self.method.method.connect(client);
        let client = connected.as_ref().unwrap_or(client);
        let (authenticated, info) = resume::find(client, &self.method.mount, &self.sinks).await?;
        Token::from_lookup(&authenticated, info, self.secrets_namespace()).ok()
    }

    /// Returns whether this is the token last published to the sinks. The published session cannot
    /// be used for this comparison, because it is cleared when the token expires or is revoked.
    fn is_published_to_sinks(&self, session: &Session) -> bool {
        let issued = self.sink_tokens.borrow();
        issued
            .as_ref()
            .is_some_and(|issued| issued.text.expose() == session.token.expose())
    }

    /// Publishes a token to the sinks and as the current session.
    fn publish(&self, session: &Arc<Session>) {
        let issued = SinkToken {
            text: session.token.clone(),
            authenticated: Some((session.client.clone(), session.accessor.clone())),
        };
        self.sink_tokens.send_replace(Some(Arc::new(issued)));
        self.sessions.send_replace(Some(Arc::clone(session)));
        self.relogin.succeed();
    }

    /// Renews a token until it is time to log in again. Returns the token if it is still valid.
    async fn keep_token_alive(&mut self, token: Token) -> Option<PreviousToken> {
        tracing::info!("starting renewal process");
        let Token {
            mut session,
            mut expires_at,
        } = token;

        loop {
            let client = match self.renew(&session, &mut expires_at, true).await {
                RenewalExit::Relogin(previous) => return Some(previous),
                RenewalExit::Invalid(reason) => {
                    tracing::warn!(
                        reason,
                        "the token has expired or was revoked, re-authenticating"
                    );

                    // Stop other tasks from using the invalid token.
                    self.relogin.begin();
                    self.sessions.send_replace(None);
                    return None;
                }
                RenewalExit::ClientChanged(client) => *client,
            };
            session = self.move_to_client(session, client);
        }
    }

    /// Publishes the session with a new client. This cannot fail, because the token was usable before.
    fn move_to_client(&self, session: Arc<Session>, client: Client) -> Arc<Session> {
        let client = self.method.method.connect(&client).unwrap_or(client);
        let client = client.with_namespace(session.client.namespace());
        let Ok(client) = client.and_then(|client| client.with_token(session.token.clone())) else {
            return session;
        };
        let session = Arc::new(Session {
            client,
            secrets_namespace: session.secrets_namespace.clone(),
            token: session.token.clone(),
            accessor: session.accessor.clone(),
            is_use_limited: session.is_use_limited,
            initial_ttl: session.initial_ttl,
        });
        self.sessions.send_replace(Some(Arc::clone(&session)));
        session
    }

    /// Renews a token until one of the [`RenewalExit`] conditions occurs. Sets `expires_at` once
    /// renewals can no longer extend it, if `may_log_in` again.
    async fn renew(
        &mut self,
        session: &Session,
        expires_at: &mut Option<Instant>,
        may_log_in: bool,
    ) -> RenewalExit {
        let mut renewer = session.client.renewer();
        if expires_at.is_none() {
            renewer = renewer.and_token(None);
        }
        let mut relogin_at = expires_at.map(relogin_time);
        let revoked = wait_until_revoked(&session.client, &session.accessor);
        tokio::pin!(revoked);

        loop {
            tokio::select! {
                (_, event) = renewer.next() => match event {
                    RenewalEvent::Gone { reason } => return RenewalExit::Invalid(reason),
                    // A lowered TTL looks the same, and the next renewal then extends the token again.
                    RenewalEvent::ReachedMax { .. } if !may_log_in => {}
                    RenewalEvent::ReachedMax { ends_at }
                    | RenewalEvent::NotRenewable { ends_at: Some(ends_at) } => {
                        tracing::info!("the token cannot be extended further; the agent will log in \
                             again before it expires");
                        *expires_at = Some(ends_at);
                        relogin_at = Some(relogin_time(ends_at));
                    }
                    event => log_renewal_event(event),
                },
                () = &mut revoked => return RenewalExit::Invalid(INVALID_TOKEN.to_owned()),
                () = self.relogin.wait_until_pending(true) => return RenewalExit::Invalid(INVALID_TOKEN.to_owned()),
                () = until(relogin_at) => break,
                () = self.method.method.changed(), if self.method.reauth_on_new_credentials => {
                    tracing::info!("auth method found new credentials, re-authenticating");
                    break;
                }
                changed = self.clients.changed() => match changed {
                    Ok(()) => return RenewalExit::ClientChanged(Box::new(self.clients.borrow_and_update().clone())),
                    // The agent is shutting down.
                    Err(_) => pending().await,
                },
            }
        }

        RenewalExit::Relogin(PreviousToken {
            renewer,
            expires_at: *expires_at,
        })
    }

    /// Waits until the wrapping token has nearly expired, and returns if it is still unused. If the
    /// wrapping token has been unwrapped, returns only when the auth method finds new credentials.
    async fn wait_for_unwrap(&mut self, token: Secret, ttl: Duration) {
        let expires = Instant::now() + ttl;
        sleep(ttl * 9 / 10).await;

        while Instant::now() < expires {
            let Ok(client) = self.login_client() else {
                break;
            };
            match client.lookup_wrapped(token.clone()).await {
                Ok(_) => break,
                // The server no longer knows the token, so it was unwrapped.
                Err(error) if error.kind() == ErrorKind::Server && !error.is_transient() => {
                    if self.method.reauth_on_new_credentials {
                        self.method.method.changed().await;
                    } else {
                        pending::<()>().await;
                    }
                    tracing::info!("auth method found new credentials, re-authenticating");
                    return;
                }
                // A failed request says nothing about the token.
                Err(_) => sleep(Duration::from_millis(UNWRAP_POLL_MS)).await,
            }
        }

        tracing::info!("the wrapping token was not unwrapped within its TTL, re-authenticating");
    }
}

impl Token {
    fn new(session: Session, renewable: bool) -> Self {
        let expires_at = session
            .initial_ttl
            .and_then(|ttl| Instant::now().checked_add(ttl));
        Self {
            session: Arc::new(session),
            expires_at: expires_at.filter(|_| !renewable),
        }
    }

    /// Creates a token from the lookup of an existing one.
    fn from_lookup(
        client: &Client,
        info: proto::TokenInfo,
        secrets_namespace: String,
    ) -> Result<Self, Error> {
        let session = Session {
            client: client.with_namespace(&info.namespace_path)?,
            secrets_namespace,
            token: Secret::new(info.id),
            accessor: info.accessor,
            is_use_limited: info.num_uses.is_some(),
            initial_ttl: info.ttl.and_then(|ttl| ttl.try_into().ok()),
        };
        Ok(Self::new(session, info.renewable))
    }
}

/// Returns the message for a failed login.
fn describe_login_error(error: &Error) -> String {
    // A login has no token. The server requires one for a path that is not a login's.
    if error.reason() == Some(INVALID_TOKEN) {
        return format!("{error}; check that the namespace and the auth method's mount exist");
    }

    let Some(requirement) = error.mfa_requirement() else {
        return error.to_string();
    };

    let enforcements = Vec::from_iter(requirement.constraints.keys().map(String::as_str));
    format!(
        "the login needs a second factor (MFA_REQUIRED), which an automatic login cannot supply; \
         use an existing token, or credentials that these login enforcements do not cover: {}",
        enforcements.join(", ")
    )
}

/// Logs a renewal event that needs no action.
fn log_renewal_event(event: RenewalEvent) {
    match event {
        RenewalEvent::Renewed { warnings, .. } => {
            tracing::info!("renewed auth token");
            // A capped TTL is routine, and `tenure run` shares standard error with its program.
            for warning in warnings {
                tracing::info!(warning, "the server returned a warning for the renewal");
            }
        }
        RenewalEvent::Failing { error, .. } => {
            tracing::warn!(%error, "error renewing token; retrying until it expires");
        }
        _ => tracing::info!("the token has no known expiry time and will not be renewed"),
    }
}

/// Renews the previous token during a login, and clears the published session if that token becomes
/// invalid before the login completes.
async fn renew_previous_token(
    sessions: SessionSender,
    relogin: Relogin,
    previous: Option<PreviousToken>,
) -> Infallible {
    let Some(PreviousToken {
        renewer,
        mut expires_at,
    }) = previous
    else {
        pending::<!>().await
    };

    loop {
        tokio::select! {
            (_, event) = renewer.next() => match event {
                RenewalEvent::Gone { .. } => break,
                RenewalEvent::ReachedMax { ends_at }
                | RenewalEvent::NotRenewable { ends_at: Some(ends_at) } => expires_at = Some(ends_at),
                _ => {}
            },
            () = until(expires_at) => break,
        }
    }

    tracing::error!("the token has expired or was revoked, and no new token is available yet");
    relogin.begin();
    sessions.send_replace(None);
    pending().await
}

/// Returns when to log in again. The time is early enough for many retries, and has jitter to
/// spread out agents that started together.
fn relogin_time(expires_at: Instant) -> Instant {
    let now = Instant::now();
    let remaining = expires_at.saturating_duration_since(now);
    let margin = remaining / RELOGIN_TTL_DIVISOR;
    now + (remaining - margin - jitter(margin / 2))
}
