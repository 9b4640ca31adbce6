//! Keeps the agent logged in: a login, renewals, and the next login before the token ends, or as soon as
//! somebody has ended it. A server that doesn't answer never costs a token that lives.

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

/// What keeps the agent logged in.
pub(crate) struct Handler {
    pub method: MethodConfig,
    /// Where the token of an agent before this one may be.
    pub sinks: Vec<SinkConfig>,
    pub clients: Clients,
    pub sessions: Publisher,
    /// What sinks are given.
    pub issued: watch::Sender<Option<Arc<Issued>>>,
}

/// What came of a login.
enum Login {
    Held(Token),
    /// The token is in an answer that waits for somebody else: by this token, for so long.
    Wrapped(Secret, Duration, Issued),
}

/// A token, and what is known of its life.
struct Token {
    session: Arc<Session>,
    /// When it ends, if no renewal can move that.
    ends: Option<Instant>,
}

/// A token that is kept alive while another one is looked for.
struct Old {
    renewer: Renewer,
    ends: Option<Instant>,
}

/// Why a token is held no longer.
enum Held {
    /// It is time for another one.
    Over(Old),
    /// It has ended.
    Gone(String),
    /// There is another client to call with.
    Elsewhere(Client),
}

impl Handler {
    /// Runs until it is dropped.
    ///
    /// # Errors
    /// A login has failed, and `exit_on_err` is set.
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
                // `token_file` may give the same token again: the sinks have it, and the file is read once per `min_backoff`.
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
            // Tokens that are lost as soon as they are there, such as those of few uses, must not keep the cluster
            // busy.
            if old.is_some() || begun.elapsed() > max {
                backoff = Backoff::new(min, max);
            } else {
                sleep(backoff.next()).await;
            }
        }
    }

    /// Logs in, however often it takes. It publishes nothing.
    async fn log_in(&mut self) -> Result<Login, String> {
        let mut backoff = Backoff::new(self.method.min_backoff, self.method.max_backoff);
        loop {
            tracing::info!("authenticating");
            let client = self.clients.borrow_and_update().clone();
            let problem = match self.try_login(&client).await {
                Ok(login) => return Ok(login),
                Err(problem) => problem,
            };
            // There was none yet: an agent before this one may have left a token that lives.
            if self.issued.borrow().is_none()
                && self.method.wrap_ttl.is_none()
                && let Some(token) = self.resume(&client).await
            {
                tracing::warn!(
                    error = problem,
                    "error authenticating: the token of before still lives, and is used"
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
            tracing::warn!(warning, "the server has a word about the login");
        }
        tracing::info!("authentication successful, sending token to sinks");
        let auth = login.auth;
        if auth.num_uses.is_some() {
            tracing::warn!(
                "the token is limited in uses, and the agent's own renewals spend them: set token_num_uses=0"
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

    /// Whether the sinks were given this token last. The session doesn't tell: it is withdrawn a moment before its end.
    fn is_issued(&self, session: &Session) -> bool {
        let issued = self.issued.borrow();
        issued
            .as_ref()
            .is_some_and(|issued| issued.text.expose() == session.token.expose())
    }

    /// Tells everybody of a token, the sinks too.
    fn publish(&self, session: &Arc<Session>) {
        let issued = Issued {
            text: session.token.clone(),
            holder: Some((session.client.clone(), session.accessor.clone())),
        };
        self.issued.send_replace(Some(Arc::new(issued)));
        self.sessions.send_replace(Some(Arc::clone(session)));
    }

    /// Keeps a token alive until it is time for another one, and gives it back if it still lives.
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
                    tracing::warn!(reason, "the token has ended, re-authenticating");
                    // Nobody is to call with it any more.
                    self.sessions.send_replace(None);
                    return None;
                }
                Held::Elsewhere(client) => client,
            };
            // The same token over other connections. It was sent before, so it can be sent.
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

    /// Renews a token as long as that helps. `ends`: when it ends, once no renewal moves that.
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
                        tracing::info!("the token's end can't be moved: another login follows before it");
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
                    // The agent ends.
                    Err(_) => pending().await,
                },
            }
        }
        Held::Over(Old {
            renewer,
            ends: *ends,
        })
    }

    /// Waits until the answer with the token has waited for nearly as long as it may. Once it was opened, the
    /// agent has nothing more to do.
    async fn await_opening(&mut self, token: Secret, ttl: Duration) {
        let expires = Instant::now() + ttl;
        sleep(ttl * 9 / 10).await;
        while Instant::now() < expires {
            let client = self.clients.borrow_and_update().clone();
            match client.lookup_wrapped(token.clone()).await {
                Ok(_) => break,
                // The server knows it no more.
                Err(error) if error.kind() == ErrorKind::Server && !error.is_transient() => {
                    match self.method.follows_credentials {
                        true => self.method.method.changed().await,
                        false => pending().await,
                    }
                    tracing::info!("auth method found new credentials, re-authenticating");
                    return;
                }
                // It says nothing of the token that nobody answers.
                Err(_) => sleep(Duration::from_millis(OPENING_LOOK_MS)).await,
            }
        }
        tracing::info!("nobody has opened the wrapped token in its time, re-authenticating");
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

    /// One that was there before.
    fn found(client: Client, found: proto::TokenInfo) -> Self {
        let session = Session {
            client,
            token: Secret::new(found.id),
            accessor: found.accessor,
        };
        Self::new(session, found.renewable, found.ttl)
    }
}

/// What becomes of renewals that needs nothing to be done.
fn tell(event: RenewalEvent) {
    match event {
        RenewalEvent::Renewed { warnings, .. } => {
            tracing::info!("renewed auth token");
            for warning in warnings {
                tracing::warn!(warning, "the server has a word about the renewal");
            }
        }
        RenewalEvent::Failing { error, .. } => {
            tracing::warn!(%error, "error renewing token: it is tried again as long as the token lives");
        }
        _ => tracing::info!("the token has no end that is known, and isn't renewed"),
    }
}

/// Keeps the old token alive, and takes it back when it ends, if there is no new one by then.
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
    tracing::error!("the token has ended, and there is no other one yet");
    sessions.send_replace(None);
    pending().await
}

/// When to log in again: there is time for many tries, and agents that were started together don't come together.
fn before(ends: Instant) -> Instant {
    let now = Instant::now();
    let left = ends.saturating_duration_since(now);
    let room = left / LOGIN_ROOM_PART;
    now + (left - room - part(room / 2))
}
