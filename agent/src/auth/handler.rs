//! Keeps the agent logged in. It renews the token, and logs in again before the token expires or as
//! soon as it is revoked. An unreachable server never causes a valid token to be discarded.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tenure_client::proto;
use tenure_client::{Client, Error, ErrorKind, INVALID_TOKEN, RenewalEvent, Renewer, Secret};
use tokio::sync::watch;
use tokio::time::sleep;

use super::config::MethodConfig;
use super::methods::Proof;
use super::resume;
use super::token_end::ended;
use crate::limits::{LOGIN_ROOM_PART, OPENING_LOOK_MS};
use crate::session::{Clients, Publisher, Session};
use crate::sink::config::SinkConfig;
use crate::sink::{Issued, wrap_info_text};
use crate::wait::{Backoff, part, until};

/// The auto-auth task.
pub(crate) struct Handler {
    pub method: MethodConfig,
    /// Sinks that may hold a token from a previous run of the agent.
    pub sinks: Vec<SinkConfig>,
    pub clients: Clients,
    pub sessions: Publisher,
    /// Publishes tokens to the sinks.
    pub issued: watch::Sender<Option<Arc<Issued>>>,
}

/// The result of a login.
enum Login {
    Held(Token),
    /// A wrapped login response: the wrapping token, its TTL, and the content for the sink.
    Wrapped(Secret, Duration, Issued),
}

/// A token and its expiry time.
struct Token {
    session: Arc<Session>,
    /// The expiry time, if renewals cannot extend it.
    ends: Option<Instant>,
}

/// The previous token, which is renewed during the next login.
struct Old {
    renewer: Renewer,
    ends: Option<Instant>,
}

/// The reason that renewal of a token stopped.
enum Held {
    /// It is time to log in again.
    Over(Old),
    /// The token has expired or was revoked.
    Gone(String),
    /// The client was replaced.
    Elsewhere(Client),
}

impl Handler {
    /// Runs until the future is dropped.
    ///
    /// # Errors
    /// A login failed and `exit_on_err` is set.
    pub(crate) async fn run(mut self) -> Result<Infallible, String> {
        tracing::info!("starting auth handler");
        let (min, max) = (self.method.min_backoff, self.method.max_backoff);
        let mut backoff = Backoff::new(min, max);
        let mut old = None;
        loop {
            let withdraw = withdraw(self.sessions.clone(), old.take());
            let login = tokio::select! {
                login = self.log_in() => login?,
                never = withdraw => match never {},
            };
            let begun = Instant::now();
            match login {
                // `token_file` may return the same token again. The sinks already have it; reread
                // the file at most once per `min_backoff`.
                Login::Held(token) if self.is_issued(&token.session) => {
                    self.sessions.send_replace(Some(Arc::clone(&token.session)));
                    old = self.hold(token).await;
                    sleep(min.saturating_sub(begun.elapsed())).await;
                }
                Login::Held(token) => {
                    self.publish(&token.session);
                    self.method.method.accepted().await;
                    old = self.hold(token).await;
                }
                Login::Wrapped(token, ttl, issued) => {
                    self.issued.send_replace(Some(Arc::new(issued)));
                    self.method.method.accepted().await;
                    self.await_opening(token, ttl).await;
                    continue;
                }
            }
            // Back off if tokens become invalid right after login, as use-limited ones do.
            if old.is_some() || begun.elapsed() > max {
                backoff = Backoff::new(min, max);
            } else {
                sleep(backoff.next()).await;
            }
        }
    }

    /// Logs in, retrying until it succeeds. Does not publish the token.
    async fn log_in(&mut self) -> Result<Login, String> {
        let mut backoff = Backoff::new(self.method.min_backoff, self.method.max_backoff);
        loop {
            tracing::info!("authenticating");
            let client = self.clients.borrow_and_update().clone();
            let problem = match self.try_login(&client).await {
                Ok(login) => return Ok(login),
                Err(problem) => problem,
            };
            // Before the first successful login, a sink may hold a valid token from a previous run.
            if self.issued.borrow().is_none()
                && self.method.wrap_ttl.is_none()
                && let Some(token) = self.resume(&client).await
            {
                tracing::warn!(
                    error = problem,
                    "error authenticating; reusing the token from the previous run, which \
                     is still valid"
                );
                return Ok(Login::Held(token));
            }
            if self.method.exit_on_err {
                tracing::error!(error = problem, "error authenticating");
                return Err(problem);
            }
            let wait = backoff.next();
            tracing::error!(error = problem, backoff = ?wait, "error authenticating");
            sleep(wait).await;
        }
    }

    async fn try_login(&mut self, client: &Client) -> Result<Login, String> {
        let text = |error: Error| error.to_string();
        let (path, data) = match self.method.method.prove(client).await? {
            Proof::Login { path, data } => (path, data),
            Proof::Token(token) => {
                let holder = client.with_token(token).map_err(text)?;
                let found = holder.lookup_self().await.map_err(text)?;
                tracing::info!("authentication successful, sending token to sinks");
                return Ok(Login::Held(Token::found(holder, found)));
            }
        };
        let path = format!("{}/{path}", self.method.mount);
        if let Some(ttl) = self.method.wrap_ttl {
            let login = async |client: Client| client.login(&path, &data).await;
            let info = client.wrap(ttl, login).await.map_err(text)?;
            tracing::info!("authentication successful, sending wrapped token to sinks and pausing");
            let issued = Issued {
                text: wrap_info_text(&info, &info.wrapped_accessor),
                holder: None,
            };
            return Ok(Login::Wrapped(Secret::new(info.token), ttl, issued));
        }
        let login = client.login(&path, &data).await.map_err(text)?;
        for warning in &login.auth.warnings {
            tracing::warn!(warning, "the server returned a warning for the login");
        }
        tracing::info!("authentication successful, sending token to sinks");
        let auth = login.auth;
        if auth.num_uses.is_some() {
            tracing::warn!(
                "the token has a use limit, and the agent's renewals count against it; set \
                 token_num_uses=0"
            );
        }
        let session = Session {
            client: login.client,
            token: Secret::new(auth.client_token),
            accessor: auth.accessor,
        };
        Ok(Login::Held(Token::new(
            session,
            auth.renewable,
            auth.lease_duration,
        )))
    }

    async fn resume(&self, client: &Client) -> Option<Token> {
        let (holder, found) = resume::find(client, &self.method.mount, &self.sinks).await?;
        Some(Token::found(holder, found))
    }

    /// Returns whether this is the token last published to the sinks. The session cannot be used
    /// for this, because it is withdrawn just before it expires.
    fn is_issued(&self, session: &Session) -> bool {
        let issued = self.issued.borrow();
        issued
            .as_ref()
            .is_some_and(|issued| issued.text.expose() == session.token.expose())
    }

    /// Publishes a token to the sinks and as the current session.
    fn publish(&self, session: &Arc<Session>) {
        let issued = Issued {
            text: session.token.clone(),
            holder: Some((session.client.clone(), session.accessor.clone())),
        };
        self.issued.send_replace(Some(Arc::new(issued)));
        self.sessions.send_replace(Some(Arc::clone(session)));
    }

    /// Renews a token until it is time to log in again. Returns it if it is still valid.
    async fn hold(&mut self, token: Token) -> Option<Old> {
        tracing::info!("starting renewal process");
        let Token {
            mut session,
            mut ends,
        } = token;
        loop {
            let client = match self.renew(&session, &mut ends).await {
                Held::Over(old) => return Some(old),
                Held::Gone(reason) => {
                    tracing::warn!(
                        reason,
                        "the token has expired or was revoked, re-authenticating"
                    );
                    // Stop other tasks from using it.
                    self.sessions.send_replace(None);
                    return None;
                }
                Held::Elsewhere(client) => client,
            };
            // Move the token to the new client. This cannot fail, because the token was usable
            // before.
            if let Ok(client) = client.with_token(session.token.clone()) {
                session = Arc::new(Session {
                    client,
                    token: session.token.clone(),
                    accessor: session.accessor.clone(),
                });
                self.sessions.send_replace(Some(Arc::clone(&session)));
            }
        }
    }

    /// Renews a token until one of the [`RenewalExit`] conditions occurs. Sets `expires_at` once
    /// renewals can no longer extend it.
    async fn renew(&mut self, session: &Session, ends: &mut Option<Instant>) -> Held {
        let mut renewer = session.client.renewer();
        if ends.is_none() {
            renewer = renewer.and_token(None);
        }
        let mut leave = ends.map(before);
        let ended = ended(&session.client, &session.accessor);
        tokio::pin!(ended);
        loop {
            tokio::select! {
                (_, event) = renewer.next() => match event {
                    RenewalEvent::Gone { reason } => return Held::Gone(reason),
                    RenewalEvent::ReachedMax { ends_at }
                    | RenewalEvent::NotRenewable { ends_at: Some(ends_at) } => {
                        tracing::info!("the token cannot be extended further; the agent will log in \
                             again before it expires");
                        *ends = Some(ends_at);
                        leave = Some(before(ends_at));
                    }
                    event => tell(event),
                },
                () = &mut ended => return Held::Gone(INVALID_TOKEN.to_owned()),
                () = until(leave) => break,
                () = self.method.method.changed(), if self.method.follows_credentials => {
                    tracing::info!("auth method found new credentials, re-authenticating");
                    break;
                }
                changed = self.clients.changed() => match changed {
                    Ok(()) => return Held::Elsewhere(self.clients.borrow_and_update().clone()),
                    // The agent is shutting down.
                    Err(_) => pending().await,
                },
            }
        }
        Held::Over(Old {
            renewer,
            ends: *ends,
        })
    }

    /// Waits until the wrapping token has nearly expired, and returns if it is still unused. Once
    /// it has been unwrapped, returns only for new credentials.
    async fn await_opening(&mut self, token: Secret, ttl: Duration) {
        let expires = Instant::now() + ttl;
        sleep(ttl * 9 / 10).await;
        while Instant::now() < expires {
            let client = self.clients.borrow_and_update().clone();
            match client.lookup_wrapped(token.clone()).await {
                Ok(_) => break,
                // The server no longer knows the token, so it was unwrapped.
                Err(error) if error.kind() == ErrorKind::Server && !error.is_transient() => {
                    match self.method.follows_credentials {
                        true => self.method.method.changed().await,
                        false => pending().await,
                    }
                    tracing::info!("auth method found new credentials, re-authenticating");
                    return;
                }
                // A failed request says nothing about the token.
                Err(_) => sleep(Duration::from_millis(OPENING_LOOK_MS)).await,
            }
        }
        tracing::info!("the wrapping token was not unwrapped within its TTL, re-authenticating");
    }
}

impl Token {
    fn new(session: Session, renewable: bool, life: Option<proto::Duration>) -> Self {
        let life = life.and_then(|life| Duration::try_from(life).ok());
        let ends = life.and_then(|life| Instant::now().checked_add(life));
        Self {
            session: Arc::new(session),
            ends: ends.filter(|_| !renewable),
        }
    }

    /// Creates a token from the lookup of an existing one.
    fn found(client: Client, found: proto::TokenInfo) -> Self {
        let session = Session {
            client,
            token: Secret::new(found.id),
            accessor: found.accessor,
        };
        Self::new(session, found.renewable, found.ttl)
    }
}

/// Logs a renewal event that needs no action.
fn tell(event: RenewalEvent) {
    match event {
        RenewalEvent::Renewed { warnings, .. } => {
            tracing::info!("renewed auth token");
            for warning in warnings {
                tracing::warn!(warning, "the server returned a warning for the renewal");
            }
        }
        RenewalEvent::Failing { error, .. } => {
            tracing::warn!(%error, "error renewing token; retrying until it expires");
        }
        _ => tracing::info!("the token has no known expiry time and will not be renewed"),
    }
}

/// Renews the previous token during a login, and withdraws the session if that token becomes
/// invalid first.
async fn withdraw(sessions: Publisher, old: Option<Old>) -> Infallible {
    let Some(Old { renewer, mut ends }) = old else {
        return pending().await;
    };
    loop {
        tokio::select! {
            (_, event) = renewer.next() => match event {
                RenewalEvent::Gone { .. } => break,
                RenewalEvent::ReachedMax { ends_at }
                | RenewalEvent::NotRenewable { ends_at: Some(ends_at) } => ends = Some(ends_at),
                _ => {}
            },
            () = until(ends) => break,
        }
    }
    tracing::error!("the token has expired or was revoked, and no new token is available yet");
    sessions.send_replace(None);
    pending().await
}

/// Returns when to log in again. It leaves time for many retries, with jitter to spread out agents
/// that started together.
fn before(ends: Instant) -> Instant {
    let now = Instant::now();
    let left = ends.saturating_duration_since(now);
    let room = left / LOGIN_ROOM_PART;
    now + (left - room - part(room / 2))
}
