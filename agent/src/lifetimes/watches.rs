//! Watches for expirations and revocations. Each watch covers a group of tokens. To add tokens, it
//! restarts from the last revision it received, so that no event is missed.

use std::{sync::Arc, time::Duration};

use tenure_client::{
    Client, Error, INVALID_TOKEN, Renewable, Secret, Watch,
    proto::{LeaseEventKind, WatchRequest, WatchResponse, lease_event::Subject},
};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};

use super::Parts;
use crate::{
    limits::{LIFETIMES_WATCH_PACE_MS, LIFETIMES_WATCH_RETRY_MS},
    session::{Clients, Sessions},
};

/// Tracks the current session, and starts a watch for each group of tokens.
pub(super) async fn run(parts: Arc<Parts>, mut clients: Clients, mut sessions: Sessions) {
    let openers = watch::Sender::new(clients.borrow().without_token());
    let mut changes = parts.roster.changes();
    let mut watches = JoinSet::new();
    loop {
        let client = clients.borrow_and_update().without_token();
        let opener = match &*sessions.borrow_and_update() {
            Some(session) => session.client.clone(),
            None => client,
        };
        parts.renewer.set_client(opener.clone());
        openers.send_replace(opener);
        loop {
            changes.borrow_and_update();
            while watches.len() < parts.roster.watches() {
                let one = OneWatch {
                    parts: Arc::clone(&parts),
                    index: watches.len(),
                    openers: openers.subscribe(),
                    named: Vec::new(),
                    added: 0,
                    revision: None,
                };
                watches.spawn(one.run());
            }
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { return },
                Ok(()) = sessions.changed() => break,
                Ok(()) = clients.changed() => break,
            }
        }
    }
}

struct OneWatch {
    parts: Arc<Parts>,
    index: usize,
    /// The client, and so the token, that opens the stream.
    openers: watch::Receiver<Client>,
    /// The watched accessors, in request order.
    named: Vec<String>,
    /// The group's count of additions when the watch started.
    added: u64,
    /// All events up to this revision were received for the tokens marked as watched.
    revision: Option<u64>,
}

/// The reason that a watch restarts.
enum Again {
    /// The tokens or the client changed.
    Others,
    /// The watch failed, or events were compacted.
    Failed(Error),
}

impl OneWatch {
    async fn run(mut self) {
        let mut changes = self.parts.roster.changes();
        loop {
            let began = Instant::now();
            let (named, added) = self.parts.roster.of_watch(self.index);
            let (named, tokens): (Vec<_>, Vec<_>) = named.into_iter().unzip();
            (self.named, self.added) = (named, added);
            if tokens.is_empty() {
                if changes.changed().await.is_err() {
                    return;
                }
                continue;
            }
            changes.borrow_and_update();
            match self.watch(tokens, &mut changes, began).await {
                Again::Others => {}
                Again::Failed(error) => {
                    let is_compacted = error.is_compacted();
                    if is_compacted || !error.is_transient() {
                        // Events may have been missed. Unmark the tokens, so that their leases are
                        // renewed once the watch resumes.
                        self.revision = None;
                        let named = self.named.iter().map(String::as_str);
                        self.parts.roster.mark(named, false);
                    }
                    if is_compacted {
                        tracing::warn!("lease events may have been missed; rechecking all leases");
                    } else {
                        tracing::warn!(%error, "failed to watch tokens and leases; retrying");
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
        began: Instant,
    ) -> Again {
        let request = WatchRequest {
            tokens: (tokens.iter())
                .map(|token| token.expose().to_owned())
                .collect(),
            ends_only: true,
            start_revision: self.revision.map(|shown| shown.saturating_add(1)),
            ..WatchRequest::default()
        };
        self.openers.borrow_and_update();
        let mut opener = self.openers.borrow().clone();
        // Without a valid session, open the stream with any of the watched tokens.
        let mut others = tokens.into_iter();
        let (mut watch, message) = loop {
            let mut watch = opener.watch(request.clone());
            match watch.next().await {
                Ok(message) => break (watch, message),
                Err(error) if error.reason() == Some(INVALID_TOKEN) => {
                    let next = others.find_map(|token| opener.with_token(token).ok());
                    match next {
                        Some(next) => opener = next,
                        None => return self.all_ended(),
                    }
                }
                Err(error) => return Again::Failed(error),
            }
        };
        self.take(message);
        let named = self.named.iter().map(String::as_str);
        for accessor in self.parts.roster.mark(named, true) {
            self.parts.renewer.renew_leases_of(accessor);
        }
        self.follow(&mut watch, changes, began).await
    }

    async fn follow(
        &mut self,
        watch: &mut Watch,
        changes: &mut watch::Receiver<u64>,
        began: Instant,
    ) -> Again {
        let pace = began + Duration::from_millis(LIFETIMES_WATCH_PACE_MS);
        loop {
            let has_others = self.parts.roster.has_others(self.index, self.added);
            tokio::select! {
                biased;
                message = watch.next() => match message {
                    Ok(message) => self.take(message),
                    Err(error) if error.is_transient() => {
                        sleep(Duration::from_millis(LIFETIMES_WATCH_PACE_MS)).await;
                    }
                    // The token that opened the stream is invalid. Reopen it with another.
                    Err(error) if error.reason() == Some(INVALID_TOKEN) => return Again::Others,
                    Err(error) => return Again::Failed(error),
                },
                () = sleep_until(pace), if has_others => return Again::Others,
                Ok(()) = changes.changed(), if !has_others => {}
                Ok(()) = self.openers.changed() => return Again::Others,
            }
        }
    }

    /// Reports all tokens as invalid, after the cluster has rejected each of them.
    fn all_ended(&self) -> Again {
        for accessor in &self.named {
            self.end(Renewable::NamedToken(accessor.clone()), INVALID_TOKEN);
        }
        Again::Others
    }

    fn take(&mut self, message: WatchResponse) {
        self.revision = Some(message.revision);
        for token in message.tokens {
            let accessor = self.named.get(token.position as usize);
            match accessor {
                Some(accessor) if token.reason == INVALID_TOKEN => {
                    self.end(Renewable::NamedToken(accessor.clone()), INVALID_TOKEN);
                }
                Some(accessor) => tracing::warn!(
                    accessor,
                    reason = token.reason,
                    "the token's policies do not allow watching its leases; revocations \
                     will be detected only at the next renewal"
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
                self.end(Renewable::Lease(id), reason);
            }
        }
    }

    fn end(&self, kept: Renewable, reason: &str) {
        if let Renewable::NamedToken(accessor) = &kept {
            self.parts.roster.remove(accessor);
        }
        self.parts.renewer.end(&kept, reason);
    }
}
