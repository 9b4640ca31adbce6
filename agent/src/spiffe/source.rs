//! Mints identities and follows the trust list. It is the only module that calls the cluster.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tenure_client::{Client, Code, INVALID_TOKEN, proto};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout};
use zeroize::Zeroizing;

use super::config::SpiffeConfig;
use super::leaf::Leaf;
use super::retry_backoff;
use super::state::{State, Svid};
use super::trust::{Page, Trust};
use crate::limits::SPIFFE_RETRY_MS_MIN;
use crate::session::{Relogin, Session, Sessions};
use crate::wait::{Backoff, jitter, until};

#[derive(Debug, thiserror::Error)]
pub(super) enum SourceError {
    #[error(transparent)]
    Cluster(#[from] tenure_client::Error),
    #[error("failed to create a certificate request: {0}")]
    Key(#[from] rcgen::Error),
    #[error("unusable response: {0}")]
    Response(String),
}

pub(super) fn unusable(problem: impl ToString) -> SourceError {
    SourceError::Response(problem.to_string())
}

/// Returns whether a policy denies a call, or its mount is gone. A proxy's error has no reason.
fn is_lost_access(error: &tenure_client::Error) -> bool {
    matches!(error.code(), Code::PermissionDenied | Code::NotFound)
        && error.reason().is_some_and(|reason| reason != INVALID_TOKEN)
}

pub(super) struct Source {
    pub config: SpiffeConfig,
    pub sessions: Sessions,
    pub relogin: Relogin,
    pub state: watch::Sender<State>,
    /// Held during a read of the list, so that an older list never replaces a newer one.
    pub reading: Mutex<()>,
}

impl Source {
    /// Keeps the state up to date.
    pub async fn run(&self) -> Infallible {
        tokio::select! {
            never = self.follow_sessions() => never,
            never = self.withdraw_without_cluster() => never,
        }
    }

    /// Starts again with each session, because a new login may have another identity.
    async fn follow_sessions(&self) -> Infallible {
        let mut sessions = self.sessions.clone();
        loop {
            let session = sessions.borrow_and_update().clone();
            let work = async {
                let Some(session) = &session else {
                    return pending().await;
                };
                tokio::select! {
                    never = self.follow_trust(session) => never,
                    never = self.renew(session) => never,
                }
            };
            tokio::select! {
                never = work => return never,
                Ok(()) = sessions.changed() => {}
            }
        }
    }

    /// Withdraws the identity when it expires or the agent is locked out, whatever calls are pending.
    async fn withdraw_without_cluster(&self) -> Infallible {
        let mut states = self.state.subscribe();
        loop {
            let State {
                svid, is_denied, ..
            } = states.borrow_and_update().clone();
            tokio::select! {
                () = until(svid.map(|svid| Instant::now() + svid.leaf.remaining())) => self.update(|_| {}),
                () = self.locked_out(), if !is_denied => self.update(|state| state.is_denied = true),
                _ = states.changed() => {}
            }
        }
    }

    /// Waits until the agent has no token and its login is rejected. A disabled entity looks like
    /// this, and gets no list that could report its denial.
    async fn locked_out(&self) {
        let mut sessions = self.sessions.clone();
        loop {
            self.relogin.wait_until_rejected().await;
            let _ = sessions.wait_for(Option::is_none).await;
            if self.relogin.is_rejected() {
                return;
            }
        }
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        self.state.send_modify(|state| {
            change(state);
            state.withdraw_if_rejected();
        });
    }

    /// Logs a failed call, and withdraws the identity if the failure amounts to a denial.
    pub fn report(&self, session: &Session, operation: &str, error: &SourceError) {
        tracing::warn!(%error, "failed to {operation}");
        let SourceError::Cluster(error) = error else {
            return;
        };

        // The borrow keeps a new session from being published in between.
        let current = self.sessions.borrow();
        let is_token_invalid = error.reason() == Some(INVALID_TOKEN)
            && current.iter().any(|now| now.has_same_token(session));
        if is_token_invalid {
            self.relogin.begin();
        }
        drop(current);

        if error.reason() == Some("IDENTITY_DENIED")
            || is_token_invalid && self.relogin.is_rejected()
        {
            self.update(|state| state.is_denied = true);
        }
    }

    async fn follow_trust(&self, session: &Session) -> Infallible {
        let client = &session.client;
        let mut backoff = retry_backoff();
        loop {
            let Err(error) = self.watch_trust(client, &mut backoff).await;
            self.report(session, "watch the trust list", &error);
            // Denials must also arrive while no watch can be opened.
            if let Err(error) = self.read_trust(client, true).await {
                self.report(session, "read the trust list", &error);
            }
            sleep(backoff.next_delay()).await;
        }
    }

    async fn watch_trust(
        &self,
        client: &Client,
        backoff: &mut Backoff,
    ) -> Result<Infallible, SourceError> {
        let mut watch = client.kv_watch(proto::KvServiceWatchRequest {
            path: format!("{}/trust/current", self.config.mount),
            omit_data: true,
            ..Default::default()
        });
        loop {
            let message = watch.next().await?;
            // An event's version is its sequence, so one read covers a burst of changes.
            let known = 1..=self.state.borrow().sequence().unwrap_or(0);
            let mut versions = message.events.iter().map(|event| event.version);
            if message.state_complete || versions.any(|version| !known.contains(&version)) {
                self.read_trust(client, message.state_complete).await?;
            }
            if !message.state_complete {
                backoff.reset();
            }
        }
    }

    /// Reads the whole list or only its new entries, and publishes it once it is complete.
    async fn read_trust(&self, client: &Client, from_start: bool) -> Result<(), SourceError> {
        let _reading = self.reading.lock().await;
        let known = self.state.borrow().trust.clone().filter(|_| !from_start);
        let mut trust = known.map_or_else(Trust::default, Arc::unwrap_or_clone);
        let path = format!("{}/trust/current", self.config.mount);

        let mut has_more = true;
        while has_more {
            let parameters = json!({ "since": trust.sequence }).to_string();
            let response = client.read(&path, parameters.as_bytes()).await;
            if response.as_ref().is_err_and(is_lost_access) {
                self.update(State::lose_trust);
            }
            let response = response?;
            let page: Page = serde_json::from_slice(&response.data).map_err(unusable)?;
            has_more = page.has_more;
            trust.apply(page).map_err(unusable)?;
        }

        self.update(|state| state.trust = Some(Arc::new(trust)));
        Ok(())
    }

    /// Reads the list if it is older than an identity, whose issuer it may lack.
    pub async fn catch_up(&self, client: &Client, sequence: u64) -> Result<(), SourceError> {
        if self.state.borrow().sequence() < Some(sequence) {
            self.read_trust(client, false).await?;
        }
        Ok(())
    }

    async fn renew(&self, session: &Session) -> Infallible {
        let mut states = self.state.subscribe();
        let mut backoff = retry_backoff();
        loop {
            let sequence = states.borrow().sequence();
            match self.mint_x509(&session.client).await {
                Ok(lifetime) => {
                    backoff.reset();
                    let wait = lifetime / 2 - jitter(lifetime / 10);
                    let wait = wait.max(Duration::from_millis(SPIFFE_RETRY_MS_MIN));
                    let _ = timeout(wait, states.wait_for(|state| state.svid.is_none())).await;
                }
                Err(error) => {
                    self.report(session, "mint an X.509 identity", &error);
                    let changed = states
                        .wait_for(|state| state.sequence() != sequence && state.may_be_issued());
                    let _ = timeout(backoff.next_delay(), changed).await;
                }
            }
        }
    }

    /// Publishes an identity with a new key, and returns its lifetime.
    async fn mint_x509(&self, client: &Client) -> Result<Duration, SourceError> {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let csr = rcgen::CertificateParams::default().serialize_request(&key)?;
        let data = json!({ "csr": csr.pem()? });
        let pem = self.mint(client, "mintx509", &data, "certificate").await?;
        let leaf = Leaf::from_pem(pem.as_bytes()).ok_or_else(|| unusable("invalid certificate"))?;
        self.catch_up(client, leaf.subject.sequence).await?;

        let (id, lifetime) = (leaf.subject.spiffe_id.clone(), leaf.remaining());
        let key = Zeroizing::new(key.serialize_der());
        self.update(|state| state.accept(Arc::new(Svid { leaf, key })));
        if self.state.borrow().svid.is_none() {
            return Err(unusable("the new identity was withdrawn at once"));
        }
        tracing::info!(id, ttl = lifetime.as_secs(), "obtained an X.509 identity");
        Ok(lifetime)
    }

    /// Writes to an endpoint of the role, and returns one field of the response.
    pub async fn mint(
        &self,
        client: &Client,
        endpoint: &str,
        data: &Value,
        field: &str,
    ) -> Result<String, SourceError> {
        let SpiffeConfig { mount, role, .. } = &self.config;
        let response = client.write(proto::WriteRequest {
            path: format!("{mount}/role/{role}/{endpoint}"),
            data: data.to_string().into_bytes(),
            request_id: String::new(),
        });
        let response: Value = serde_json::from_slice(&response.await?.data).map_err(unusable)?;
        let text = response[field].as_str().map(str::to_owned);
        text.ok_or_else(|| unusable(format!("no {field}")))
    }
}
