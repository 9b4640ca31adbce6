//! Drops database users that lost their leases in a restore, because they were created after the
//! snapshot was taken.
//!
//! Each user carries a marker. Once an operator resumes expiration, the active node finds the
//! marked users that have no lease and drops them. The marker names this cluster, because the
//! cluster that the snapshot came from may still be running and using its own users.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use tenure_backends::{
    connections, mounts_with_passwords,
    postgres::{EndedUser, PostgresServer},
};
use tenure_core::{
    barrier::NameChain,
    state::{ConnectionKey, Credentials as Records, ExpirationHolds, RestoreMarks, View},
    token::Context,
};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::credentials::Credentials;
use crate::{
    error::Error,
    limits::{CREDENTIALS_ENDED_AT_ONCE, ORPHANS_RETRY_MS_MAX, ORPHANS_RETRY_MS_MIN},
    state::State,
};

/// The timeout for one step.
const STEP_WAIT: Duration = Duration::from_secs(10);

/// A database user's name, and the key of the lease that it was created for.
pub(super) type Marked = (String, NameChain);

/// Spawns the search, which runs until it completes or `deactivated` is cancelled. A restore starts
/// a new activation, and so a new search.
pub fn start(state: State, credentials: Arc<Credentials>, end: CancellationToken) {
    tokio::spawn(end.run_until_cancelled_owned(async move {
        let search = Search { state, credentials };
        let (mut done, mut wait) = (BTreeSet::new(), ORPHANS_RETRY_MS_MIN);
        loop {
            match search.all(&mut done).await {
                Ok(Found::Everything) => return,
                // An operator may resume expiration at any time, so poll without backoff.
                Ok(Found::Held) => wait = ORPHANS_RETRY_MS_MIN,
                Ok(Found::Something) => wait = (wait * 2).min(ORPHANS_RETRY_MS_MAX),
                Err(error) => {
                    tracing::debug!(
                        reason = error.reason,
                        "search for database users without a lease failed; retrying"
                    );
                }
            }
            sleep(Duration::from_millis(wait)).await;
        }
    }));
}

/// The result of one search pass.
enum Found {
    /// All connections have been searched.
    Everything,
    /// The search failed on some connections.
    Something,
    /// Expiration is held, so nothing is dropped yet.
    Held,
}

struct Search {
    state: State,
    credentials: Arc<Credentials>,
}

impl Search {
    async fn all(&self, done: &mut BTreeSet<ConnectionKey>) -> Result<Found, Error> {
        let (is_restored, is_held, mounts) = self
            .look(|context| {
                let is_restored = context.view.glance::<RestoreMarks>(&())?.is_some();
                let is_held = context.view.glance::<ExpirationHolds>(&())?.is_some();
                Ok((is_restored, is_held, mounts_with_passwords(context)?))
            })
            .await?;
        match (is_restored, is_held) {
            (false, _) => return Ok(Found::Everything),
            (true, true) => return Ok(Found::Held),
            (true, false) => {}
        }
        let mut found = Found::Everything;
        for mount in mounts {
            let mut after = None;
            loop {
                let page = self.look(|context| Ok(connections(context, mount, after)?));
                let (servers, next) = page.await?;
                for server in servers {
                    if done.contains(&server.connection) {
                        continue;
                    }
                    match self.at(&server).await {
                        Ok(()) => drop(done.insert(server.connection)),
                        Err(problem) => {
                            tracing::warn!(
                                problem,
                                "failed to drop database users without a lease; some may remain"
                            );
                            found = Found::Something;
                        }
                    }
                }
                if next.is_none() {
                    break;
                }
                after = next;
            }
        }
        Ok(found)
    }

    /// Drops the users that were created through this connection and have no lease.
    async fn at(&self, server: &PostgresServer) -> Result<(), String> {
        let databases = &self.credentials.databases;
        let (mut after, mut problem) = (String::new(), None);
        loop {
            let deadline = Instant::now() + STEP_WAIT;
            let cluster = self.state.node.cluster_id();
            let marked = databases.marked((server, cluster), &after, deadline);
            let marked = marked.await?;
            let Some((last, _)) = marked.last() else {
                return problem.map_or(Ok(()), Err);
            };
            after = last.clone();
            // A lease is committed before its user is created, so a new user is never mistaken for
            // an orphan.
            let lost = self.look(|context| {
                let mut lost = Vec::new();
                // Another restore has happened in the meantime.
                if context.view.glance::<ExpirationHolds>(&())?.is_some() {
                    return Ok(lost);
                }
                for (name, lease) in marked {
                    if context.view.peek_revision::<Records>(&lease)?.is_none() {
                        lost.push(EndedUser {
                            // Its role is unknown, so it shares an owner with no other user.
                            source: name.clone(),
                            is_retry: false,
                            name,
                            texts: Vec::new(),
                        });
                    }
                }
                Ok(lost)
            });
            let lost = lost.await.map_err(|error| error.message)?;
            for users in lost.chunks(CREDENTIALS_ENDED_AT_ONCE) {
                let ended = databases.end(server, users).await?;
                let gone = ended.iter().filter(|refused| refused.is_none()).count();
                tracing::info!(gone, "dropped database users without a lease");
                let late = (ended.len() < users.len())
                    .then(|| "timed out before all users were dropped".to_owned());
                problem = ended.into_iter().flatten().next().or(late).or(problem);
            }
        }
    }

    async fn look<T>(
        &self,
        rule: impl FnOnce(Context<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let pinned = self.state.pin(true, Instant::now() + STEP_WAIT).await?;
        let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
        let view = View::new(&pinned.state, &keys.barrier);
        let bounds = self.state.ttl.load_full();
        rule(pinned.context(&view, &keys, &bounds, &(), None))
    }
}
