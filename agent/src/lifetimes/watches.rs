//! Watches for expirations and revocations. Each watch covers a group of tokens. To add tokens, it
//! restarts from the last revision it received, so that no event is missed.

use std::{sync::Arc, time::Duration};

use tenure_client::{
    Client, Code, Error, INVALID_TOKEN, Renewable, Secret, Watch,
    proto::{LeaseEventKind, WatchRequest, WatchResponse, lease_event::Subject},
};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};

use super::{NAMESPACE_CLOSING, namespace::Shared};
use crate::{
    limits::{LIFETIMES_WATCH_PACE_MS, LIFETIMES_WATCH_RETRY_MS},
    session::{Clients, Sessions},
};

/// Tracks the current session, and starts a watch for each group of tokens.
pub(super) async fn run(shared: Arc<Shared>, mut clients: Clients, mut sessions: Sessions) {
    let stream_clients = watch::Sender::new(clients.borrow().without_token());
    let mut changes = shared.roster.changes();
    let mut watches = JoinSet::new();

    loop {
        let client = clients.borrow_and_update().without_token();
        let scope = &shared.scope;
        let client = match &*sessions.borrow_and_update() {
            Some(session) if session.client.namespace() == scope.token_namespace => {
                session.client.clone()
            }
            _ => client,
        };

        let renewing = client.with_namespace(&scope.token_namespace);
        let watching = client.with_namespace(&scope.lease_namespace);
        let (Ok(renewing), Ok(watching)) = (renewing, watching) else {
            return tracing::error!("cannot watch leases: their namespace is malformed");
        };

        if !scope.is_descendant() {
            shared.renewer.set_client(renewing);
        }
        stream_clients.send_replace(watching);

        loop {
            changes.borrow_and_update();
            while watches.len() < shared.roster.watch_count() {
                let group_watch = GroupWatch {
                    shared: Arc::clone(&shared),
                    index: watches.len(),
                    stream_clients: stream_clients.subscribe(),
                    accessors: Vec::new(),
                    added_count: 0,
                    revision: None,
                };
                watches.spawn(group_watch.run());
            }

            tokio::select! {
                changed = changes.changed() => if changed.is_err() { return },
                Ok(()) = sessions.changed() => break,
                Ok(()) = clients.changed() => break,
            }
        }
    }
}

struct GroupWatch {
    shared: Arc<Shared>,
    index: usize,
    /// The client that opens the watch stream. Its token authenticates the stream.
    stream_clients: watch::Receiver<Client>,
    /// The watched accessors, in request order.
    accessors: Vec<String>,
    /// The number of tokens ever added to the group, as of the start of the watch.
    added_count: u64,
    /// All events up to this revision were received for the tokens marked as watched.
    revision: Option<u64>,
}

/// The reason that a watch restarts.
enum Restart {
    /// The tokens or the client changed.
    Changed,
    /// The watch failed, or events were compacted.
    Failed(Error),
}

impl GroupWatch {
    async fn run(mut self) {
        let mut changes = self.shared.roster.changes();
        loop {
            let started_at = Instant::now();
            let (accessors, added) = self.shared.roster.tokens_for_watch(self.index);
            let (accessors, tokens): (Vec<_>, Vec<_>) = accessors.into_iter().unzip();
            (self.accessors, self.added_count) = (accessors, added);
            if tokens.is_empty() {
                if changes.changed().await.is_err() {
                    return;
                }
                continue;
            }

            changes.borrow_and_update();
            match self.watch(tokens, &mut changes, started_at).await {
                Restart::Changed => {}
                Restart::Failed(error) => {
                    let is_compacted = error.is_compacted();
                    if is_compacted || !error.is_transient() {
                        // Events may have been missed. Mark the tokens as not watched, so that
                        // their leases are renewed, and thereby checked, once the watch resumes.
                        self.revision = None;
                        let accessors = self.accessors.iter().map(String::as_str);
                        let unwatched = self.shared.roster.set_watched(accessors, false);

                        // The watch of a deleted namespace never resumes, so check them now.
                        if self.may_be_deleted(&error) {
                            for accessor in unwatched {
                                self.shared.renewer.renew_leases_of(accessor);
                            }
                        }
                    }

                    if is_compacted {
                        tracing::warn!("lease events may have been missed; rechecking all leases");
                    } else {
                        let namespace = self.namespace_for_log();
                        tracing::warn!(namespace, %error, "failed to watch tokens and leases; retrying");
                        sleep(Duration::from_millis(LIFETIMES_WATCH_RETRY_MS)).await;
                    }
                }
            }
        }
    }

    /// Runs one watch stream until it must restart.
    async fn watch(
        &mut self,
        tokens: Vec<Secret>,
        changes: &mut watch::Receiver<u64>,
        started_at: Instant,
    ) -> Restart {
        let request = WatchRequest {
            tokens: tokens
                .iter()
                .map(|token| token.expose().to_owned())
                .collect(),
            ends_only: true,
            start_revision: self.revision.map(|seen| seen.saturating_add(1)),
            ..WatchRequest::default()
        };

        self.stream_clients.borrow_and_update();
        let mut stream_client = self.stream_clients.borrow().clone();

        // Without a session that can use the namespace, open the stream with any of the watched
        // tokens.
        let mut fallback_tokens = tokens.into_iter();
        let mut denial = None;
        let (mut watch, message) = loop {
            let mut watch = stream_client.watch(request.clone());
            match watch.next().await {
                Ok(message) => break (watch, message),
                Err(error) if error.reason() == Some(INVALID_TOKEN) => {}
                Err(error) if self.may_be_deleted(&error) => denial = Some(error),
                Err(error) => return Restart::Failed(error),
            }

            match fallback_tokens.find_map(|token| stream_client.with_token(token).ok()) {
                Some(next) => stream_client = next,
                None => return denial.map_or_else(|| self.terminate_all(), Restart::Failed),
            }
        };

        self.handle_message(message);
        let accessors = self.accessors.iter().map(String::as_str);
        for accessor in self.shared.roster.set_watched(accessors, true) {
            self.shared.renewer.renew_leases_of(accessor);
        }

        self.receive_events(&mut watch, changes, started_at).await
    }

    async fn receive_events(
        &mut self,
        watch: &mut Watch,
        changes: &mut watch::Receiver<u64>,
        started_at: Instant,
    ) -> Restart {
        let earliest_restart = started_at + Duration::from_millis(LIFETIMES_WATCH_PACE_MS);
        loop {
            let has_new_tokens = self
                .shared
                .roster
                .has_new_tokens(self.index, self.added_count);

            tokio::select! {
                biased;
                message = watch.next() => match message {
                    Ok(message) => self.handle_message(message),
                    Err(error) if error.is_transient() => {
                        sleep(Duration::from_millis(LIFETIMES_WATCH_PACE_MS)).await;
                    }
                    // The token that opened the stream is invalid. Reopen it with another.
                    Err(error) if error.reason() == Some(INVALID_TOKEN) => return Restart::Changed,
                    Err(error) => return Restart::Failed(error),
                },
                () = sleep_until(earliest_restart), if has_new_tokens => return Restart::Changed,
                Ok(()) = changes.changed(), if !has_new_tokens => {}
                Ok(()) = self.stream_clients.changed() => return Restart::Changed,
            }
        }
    }

    /// Returns whether an error can mean that the watched descendant was deleted. An unknown
    /// namespace gets the same error as a forbidden one.
    fn may_be_deleted(&self, error: &Error) -> bool {
        self.shared.scope.is_descendant()
            && (error.code() == Code::PermissionDenied || error.reason() == Some(NAMESPACE_CLOSING))
    }

    fn namespace_for_log(&self) -> Option<&str> {
        Some(self.shared.scope.lease_namespace.as_str()).filter(|path| !path.is_empty())
    }

    /// Reports all tokens as invalid, after the cluster has rejected each of them.
    fn terminate_all(&self) -> Restart {
        for accessor in &self.accessors {
            self.terminate(Renewable::NamedToken(accessor.clone()), INVALID_TOKEN);
        }
        Restart::Changed
    }

    fn handle_message(&mut self, message: WatchResponse) {
        self.revision = Some(message.revision);

        for token in message.tokens {
            let accessor = self.accessors.get(token.position as usize);
            match accessor {
                Some(accessor) if token.reason == INVALID_TOKEN => {
                    self.terminate(Renewable::NamedToken(accessor.clone()), INVALID_TOKEN);
                }
                Some(accessor) => tracing::warn!(
                    accessor,
                    namespace = self.namespace_for_log(),
                    reason = token.reason,
                    "the token's policies do not allow watching its leases; revocations \
                     will be detected only at the next renewal. Grant it read on \
                     {}sys/leases/watch-self",
                    self.shared.scope.relative_path()
                ),
                None => {}
            }
        }

        for event in message.events {
            let reason = match event.kind() {
                LeaseEventKind::Expired => "EXPIRED",
                LeaseEventKind::Revoked => "REVOKED",
                _ => continue,
            };
            if let Some(Subject::LeaseId(id)) = event.subject {
                self.terminate(Renewable::Lease(id), reason);
            }
        }
    }

    fn terminate(&self, renewable: Renewable, reason: &str) {
        if let Renewable::NamedToken(accessor) = &renewable {
            self.shared.roster.remove(accessor);
        }
        self.shared.renewer.end(&renewable, reason);
    }
}
