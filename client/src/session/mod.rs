//! Stays logged in, and keeps secrets and credentials current, in background tasks.
//!
//! A token or lease is renewed until the server grants less time than before, which means that its
//! max TTL is near. At least a third of a TTL is left then, and it is replaced at once. A lease is
//! revoked with its token, so every new token also replaces the credentials of the old one. Nothing
//! is revoked early: the application has the remaining time to switch.

mod auth_method;
mod credential;
mod handle;
mod identity_token;
mod lifetime;
mod maintained_lease;
mod secret;
mod shared_watch;
mod task;
mod token;

use std::{fmt, sync::Arc};

use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

pub(crate) use self::shared_watch::SharedWatches;
pub use self::{
    auth_method::AuthMethod,
    credential::{AwsCredential, DatabaseCredential},
    handle::Handle,
    identity_token::IdentityToken,
    maintained_lease::{LeaseLoss, MaintainedLease},
};
use self::{
    task::Task,
    token::{LoginState, Token},
};
use crate::{
    call::Client,
    error::{Error, INVALID_TOKEN},
    namespace::NamespacePath,
    secret::Secret,
};

/// A login that renews its token, and logs in again before the token's max TTL or after its
/// revocation. See [`Client::session`].
///
/// Clones are cheap. The session runs until it, its clients and its handles are all dropped. Its
/// token then expires at the end of its TTL.
#[derive(Clone)]
pub struct Session {
    state: watch::Receiver<LoginState>,
    task: Arc<Task>,
    /// Whether the auth method can replace the token.
    issues_tokens: bool,
    /// The namespace of the session's clients and handles. The token may belong to an ancestor.
    namespace: NamespacePath,
}

/// The origin of the token that a client sends.
#[derive(Clone)]
pub(crate) enum TokenSource {
    Fixed(Arc<Secret>),
    Session(Session),
}

impl TokenSource {
    pub(crate) fn current(&self) -> Arc<Secret> {
        match self {
            Self::Fixed(token) => Arc::clone(token),
            Self::Session(session) => Arc::clone(&session.token().secret),
        }
    }
}

impl Client {
    /// Logs in, and returns a session that stays logged in. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Fails if the first login does. Later logins are retried until they succeed, but a secret ID
    /// or password that the server rejected is never sent again.
    pub async fn session(&self, method: AuthMethod) -> Result<Session, Error> {
        // Resending a used code would lock the user out.
        if !self.settings.mfa_codes.is_empty() {
            return Err(Error::config(
                "a session cannot reuse an MFA code; supply a new one for each login with \
                 AuthMethod::custom",
            ));
        }

        let mut client = self.without_token();
        client.settings.rejected_logins = Some(Arc::default());
        let issues_tokens = method.issues_tokens();
        let (token, revocations) = Token::log_in(&client, &method).await?;
        let (sender, state) = watch::channel(LoginState { token, error: None });
        let task = Task::spawn(token::stay_logged_in(client, method, sender, revocations));
        Ok(Session {
            state,
            task,
            issues_tokens,
            namespace: self.settings.namespace.clone(),
        })
    }
}

impl Session {
    /// Returns a client that always sends the session's current token. A lease that the client
    /// obtains belongs to that token, and is revoked when the token expires.
    ///
    /// While the session logs in again, calls wait until their deadline. If the server rejected that
    /// login, they fail at once with its error.
    pub fn client(&self) -> Client {
        let mut client = self.client_for(&self.token());
        client.settings.token = Some(TokenSource::Session(self.clone()));
        client.settings.rejected_logins = None;
        client
    }

    /// Returns a session that shares this login, and whose clients and handles work in another
    /// namespace. `path` starts at the root.
    ///
    /// # Errors
    /// Fails unless the path is well-formed, and is the token's namespace or a descendant.
    pub fn with_namespace(&self, path: &str) -> Result<Session, Error> {
        let namespace = NamespacePath::parse(path)?;
        self.token().require_usable_in(&namespace)?;

        Ok(Self {
            namespace,
            ..self.clone()
        })
    }

    /// Returns why the session could not log in again, or `None` if its last login succeeded.
    pub fn last_error(&self) -> Option<Error> {
        self.state.borrow().error.clone()
    }

    /// Stops the session and its handles, and revokes the current token with its leases. If the
    /// session has just logged in again, the previous token expires by itself.
    pub async fn logout(&self) -> Result<(), Error> {
        self.task.abort();
        self.stopped().await;
        let token = self.token();
        token.lifetime.invalidate();
        token.client.revoke_self().await.map(drop)
    }

    /// Returns the client of the current login, which always sends that login's token.
    pub(crate) fn login_client(&self) -> Client {
        self.token().client.clone()
    }

    /// Returns whether the session's token can be used in `namespace`.
    pub(crate) fn is_usable_in(&self, namespace: &NamespacePath) -> bool {
        self.token().namespace().contains(namespace)
    }

    /// Returns a client that sends `token` in the session's namespace.
    fn client_for(&self, token: &Token) -> Client {
        token.client.in_namespace(&self.namespace)
    }

    /// Waits until the token is valid or no login can follow.
    ///
    /// # Errors
    /// The last login was rejected, or `deadline` has passed.
    pub(crate) async fn wait_for_login(&self, deadline: Instant) -> Result<(), Error> {
        let mut receiver = self.state.clone();
        while self.can_log_in() {
            let error = {
                let state = receiver.borrow_and_update();
                if state.token.lifetime.is_valid() {
                    break;
                }
                state.error.clone()
            };
            if let Some(error) = error.as_ref().filter(|error| !error.is_transient()) {
                return Err(error.clone());
            }
            if timeout_at(deadline, receiver.changed()).await.is_err() {
                return Err(Error::login_timeout(error.as_ref()));
            }
        }
        Ok(())
    }

    /// Starts the next login if `error` rejects `used` and that is still the current token. Returns
    /// whether the call can be repeated with another token.
    pub(crate) fn will_replace(&self, used: &Arc<Secret>, error: &Error) -> bool {
        let current = self.token();
        if Arc::ptr_eq(&current.secret, used) {
            current.check_error(error);
        }
        error.reason() == Some(INVALID_TOKEN) && self.can_log_in()
    }

    fn can_log_in(&self) -> bool {
        self.issues_tokens && self.state.has_changed().is_ok()
    }

    fn token(&self) -> Arc<Token> {
        Arc::clone(&self.state.borrow().token)
    }

    /// Waits until `token` is no longer the session's current token.
    async fn replaced(&self, token: &Arc<Token>) {
        let mut state = self.state.clone();
        let is_replaced = |state: &LoginState| !Arc::ptr_eq(&state.token, token);
        let is_stopped = state.wait_for(is_replaced).await.is_err();
        if is_stopped {
            std::future::pending().await
        }
    }

    /// Waits until the session's task has stopped.
    async fn stopped(&self) {
        let mut state = self.state.clone();
        while state.changed().await.is_ok() {}
    }

    /// Runs a handle's task until the session stops.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) -> Arc<Task> {
        let session = self.clone();
        Task::spawn(async move {
            tokio::select! {
                () = work => {}
                () = session.stopped() => {}
            }
        })
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session")
            .field("client", &self.client_for(&self.token()))
            .finish_non_exhaustive()
    }
}
