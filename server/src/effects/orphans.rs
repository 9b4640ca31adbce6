//! A restored state knows nothing of what was made since its snapshot: users in databases whose leases are gone with it.
//! Each bears a mark, by which the active node finds and ends them, once somebody has said that the restored state is in
//! force. The mark names this cluster: the one that a snapshot was taken of may live on, and its users with it.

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

/// How long one step may wait.
const STEP_WAIT: Duration = Duration::from_secs(10);

/// A user of a database, and the key of the lease that it was made for.
pub(super) type Marked = (String, NameChain);

/// Ends what has no lease for one activation, which a restore ends, too; it ends with `end`.
pub fn start(state: State, credentials: Arc<Credentials>, end: CancellationToken) {
    tokio::spawn(end.run_until_cancelled_owned(async move {
        let search = Search { state, credentials };
        let (mut done, mut wait) = (BTreeSet::new(), ORPHANS_RETRY_MS_MIN);
        loop {
            match search.all(&mut done).await {
                Ok(Found::Everything) => return,
                // Somebody may say any time that it is in force.
                Ok(Found::Held) => wait = ORPHANS_RETRY_MS_MIN,
                Ok(Found::Something) => wait = (wait * 2).min(ORPHANS_RETRY_MS_MAX),
                Err(error) => {
                    tracing::debug!(
                        reason = error.reason,
                        "users without a lease are looked for again"
                    );
                }
            }
            sleep(Duration::from_millis(wait)).await;
        }
    }));
}

/// How far a search has come.
enum Found {
    /// All connections are searched.
    Everything,
    /// Some are, and the others can't be reached.
    Something,
    /// Nothing is ended before somebody says so.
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
                                "users without a lease may be left in a database"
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

    /// Ends what a connection has made and no lease is known of.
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
            // What is made now has had its lease before.
            let lost = self.look(|context| {
                let mut lost = Vec::new();
                // Another restore has come meanwhile.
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
                tracing::info!(gone, "users that no lease is known of are ended");
                let late = (ended.len() < users.len()).then(|| "it takes longer".to_owned());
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
