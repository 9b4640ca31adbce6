//! Handles that hold the current value of a secret. A watch reports changes, and each change is
//! followed by a read. While no watch can be opened, the secret is polled.

use tenure_proto::v1;

use super::{
    Session,
    credential::DatabaseCredential,
    handle::{Handle, Publisher},
    task::{BACKOFF, wait_after, wait_at_most},
    token::Token,
};
use crate::{
    call::Client,
    error::{Error, INVALID_TOKEN},
    limits::SECRET_POLL_MS_MAX,
    secret::Secret,
};

/// A value that can be read and watched by mount and name.
trait Watchable: PartialEq + Send + Sync + Sized + 'static {
    const DEFAULT_MOUNT: &'static str;

    fn read(
        client: &Client,
        mount: &str,
        name: &str,
    ) -> impl Future<Output = Result<Self, Error>> + Send;
}

impl Watchable for v1::KvSecret {
    const DEFAULT_MOUNT: &'static str = "secret";

    async fn read(client: &Client, mount: &str, name: &str) -> Result<Self, Error> {
        client.get_secret(mount, name).await
    }
}

impl Watchable for DatabaseCredential {
    const DEFAULT_MOUNT: &'static str = "database";

    async fn read(client: &Client, mount: &str, name: &str) -> Result<Self, Error> {
        let credential = client.get_static_credential(mount, name).await?;
        Ok(Self {
            username: credential.username,
            password: Secret::new(credential.password),
            lease_id: None,
        })
    }
}

impl Session {
    /// Reads a kv secret, and returns a handle that always holds its latest version.
    ///
    /// The server pushes changes. If it cannot, the secret is read about every 10 seconds.
    ///
    /// # Errors
    /// Fails if the first read does, for example because the secret does not exist.
    pub async fn track_secret(
        &self,
        mount: &str,
        path: &str,
    ) -> Result<Handle<v1::KvSecret>, Error> {
        self.track(mount, path).await
    }

    /// Like [`Session::track_secret`], for the user and password of a static database role.
    ///
    /// A rotation can change both, so take both from one value of the handle.
    pub async fn track_static_credential(
        &self,
        mount: &str,
        role: &str,
    ) -> Result<Handle<DatabaseCredential>, Error> {
        self.track(mount, role).await
    }

    async fn track<T: Watchable>(&self, mount: &str, name: &str) -> Result<Handle<T>, Error> {
        let mount = if mount.is_empty() {
            T::DEFAULT_MOUNT
        } else {
            mount
        };
        let value = T::read(&self.client(), mount, name).await?;

        let request = v1::KvServiceWatchRequest {
            mount: mount.to_owned(),
            path: name.to_owned(),
            omit_data: true,
            ..v1::KvServiceWatchRequest::default()
        };

        Ok(Handle::start(self, value, Vec::new(), |publisher| {
            let session = self.clone();
            Tracker {
                session,
                request,
                publisher,
            }
            .run()
        }))
    }
}

struct Tracker<T> {
    session: Session,
    request: v1::KvServiceWatchRequest,
    publisher: Publisher<T>,
}

impl<T: Watchable> Tracker<T> {
    /// Keeps the handle current until the task is aborted.
    async fn run(self) {
        loop {
            let token = self.session.token();
            tokio::select! {
                () = self.follow(&token) => {}
                () = self.session.replaced(&token) => {}
            }
        }
    }

    /// Watches the secret with one token. After each failure, it reads the secret and tries again.
    async fn follow(&self, token: &Token) {
        let mut backoff = BACKOFF;
        loop {
            let mut watch = self
                .session
                .client_for(token)
                .kv_watch(self.request.clone())
                .without_retries();
            let error = loop {
                match watch.next().await {
                    Ok(message) => {
                        let is_change = message.state_complete || !message.events.is_empty();
                        if is_change || self.publisher.has_error() {
                            self.refresh(token).await;
                        }

                        // Only a watch that stays open resets the backoff.
                        if !message.state_complete {
                            backoff.reset();
                        }
                    }
                    Err(error) => break error,
                }
            };

            tracing::debug!(%error, path = self.request.path, "failed to watch a secret; polling it");
            self.refresh(token).await;
            wait_at_most(&mut backoff, SECRET_POLL_MS_MAX).await;
        }
    }

    /// Reads the secret into the handle, retrying until the server returns it or rejects the read.
    async fn refresh(&self, token: &Token) {
        let client = self.session.client_for(token);
        let mut backoff = BACKOFF;
        loop {
            let error = match T::read(&client, &self.request.mount, &self.request.path).await {
                Ok(value) => return self.publisher.publish_if_changed(value),
                Err(error) => error,
            };

            token.check_error(&error);
            let is_token_invalid = error.reason() == Some(INVALID_TOKEN);
            match self.session.last_error() {
                Some(cause) if is_token_invalid && cause.is_rejection() => {
                    self.publisher.withdraw(&cause)
                }
                _ if !is_token_invalid && error.is_rejection() => {
                    return self.publisher.withdraw(&error);
                }
                // The value stays while the cluster is unavailable or the session logs in again.
                _ => self.publisher.report(&error),
            }

            tracing::warn!(%error, path = self.request.path, "failed to read a secret");
            wait_after(&mut backoff, &error).await;
        }
    }
}
