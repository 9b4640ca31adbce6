//! Drops database users that lost their leases in a snapshot restore or a quorum recovery.
//!
//! Each user that Tenure creates carries a marker in the database, which identifies its cluster
//! and connection. A restore pauses lease expiration. Once an operator resumes it, the active
//! node finds the marked users that have no lease and drops them. Only users marked with this
//! cluster's ID are dropped, because the cluster that the snapshot came from may still be running
//! and using its own users.

use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc, time::Duration};

use tenure_backends::{
    CredentialRevocation, connections, credential_revocation,
    database::{DatabaseServer, DatabaseUserRevocation},
    mounts_with_passwords,
};
use tenure_core::{
    state::{
        ConnectionKey, CredentialQueue, Credentials as Records, ExpirationHolds, RestoreMarks,
        View, key_of, successor,
    },
    token::Context,
    types::limits::PAGE_ROWS_MAX,
};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{credentials::CredentialManager, driver::MarkedUser};
use crate::{
    error::Error,
    limits::{CREDENTIAL_REVOCATION_BATCH, ORPHANS_RETRY_MS_MAX, ORPHANS_RETRY_MS_MIN},
    problems::Problems,
    state::State,
};

/// The timeout for one state read or database query.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Problem kind: the search has failed on a connection.
const UNLEASED_USERS: &str = "unleased_database_users";

/// Spawns the search, which runs until it completes or `deactivated` is cancelled. After a restore
/// the node becomes active again, which starts a new search.
pub fn start(
    state: State,
    credentials: Arc<CredentialManager>,
    problems: Arc<Problems>,
    deactivated: CancellationToken,
) {
    tokio::spawn(async move {
        let search = OrphanSearch { state, credentials };
        deactivated.run_until_cancelled(search.run(&problems)).await;
        problems.clear(UNLEASED_USERS);
    });
}

/// The result of one search pass.
enum SearchOutcome {
    /// All connections have been searched.
    Complete,
    /// The search failed on some connections.
    Partial,
    /// Expiration is still paused after the restore, so nothing is dropped yet.
    ExpirationPaused,
}

struct OrphanSearch {
    state: State,
    credentials: Arc<CredentialManager>,
}

impl OrphanSearch {
    async fn run(&self, problems: &Problems) {
        let mut searched = BTreeSet::new();
        let mut backoff_ms = ORPHANS_RETRY_MS_MIN;

        loop {
            match self.search_all(&mut searched).await {
                Ok(SearchOutcome::Complete) => return,
                // An operator may resume expiration at any time, so poll without backoff.
                Ok(SearchOutcome::ExpirationPaused) => backoff_ms = ORPHANS_RETRY_MS_MIN,
                Ok(SearchOutcome::Partial) => {
                    problems.set(
                        UNLEASED_USERS,
                        "Database users whose leases were lost in a restore or quorum recovery may \
                         still work, because they could not be found or dropped. See the log for \
                         the cause.",
                    );
                    backoff_ms = (backoff_ms * 2).min(ORPHANS_RETRY_MS_MAX);
                }
                Err(error) => {
                    tracing::debug!(
                        reason = error.reason,
                        "search for database users without a lease failed; retrying"
                    );
                }
            }

            sleep(Duration::from_millis(backoff_ms)).await;
        }
    }

    async fn search_all(
        &self,
        searched: &mut BTreeSet<ConnectionKey>,
    ) -> Result<SearchOutcome, Error> {
        let start = self.read_state(|context| {
            // There is nothing to do unless a snapshot has been restored.
            if context.view.peek_row::<RestoreMarks>(&())?.is_none() {
                return Ok(ControlFlow::Break(SearchOutcome::Complete));
            }
            if context.view.peek_row::<ExpirationHolds>(&())?.is_some() {
                return Ok(ControlFlow::Break(SearchOutcome::ExpirationPaused));
            }
            Ok(ControlFlow::Continue(mounts_with_passwords(context)?))
        });
        let mounts = match start.await? {
            ControlFlow::Break(outcome) => return Ok(outcome),
            ControlFlow::Continue(mounts) => mounts,
        };

        let mut outcome = SearchOutcome::Complete;
        for mount in mounts {
            let mut after = None;
            loop {
                let page = self.read_state(|context| Ok(connections(context, mount, after)?));
                let (servers, next_page) = page.await?;
                for server in servers {
                    if searched.contains(&server.connection) {
                        continue;
                    }
                    match self.drop_orphans(&server).await {
                        Ok(()) => drop(searched.insert(server.connection)),
                        Err(problem) => {
                            tracing::warn!(
                                problem,
                                "failed to drop database users without a lease; some may remain"
                            );
                            outcome = SearchOutcome::Partial;
                        }
                    }
                }

                if next_page.is_none() {
                    break;
                }
                after = next_page;
            }
        }

        Ok(outcome)
    }

    /// Drops the users that were created through this connection and have no lease.
    async fn drop_orphans(&self, server: &DatabaseServer) -> Result<(), String> {
        let driver = self.credentials.drivers.database(server)?;
        let mut after = String::new();
        let mut problem = None;

        loop {
            let deadline = Instant::now() + STEP_TIMEOUT;
            let cluster = self.state.node.cluster_id();
            let marked = driver.list_users(server, cluster, &after, deadline);
            let marked = marked.await?;
            let Some(last) = marked.last() else {
                return problem.map_or(Ok(()), Err);
            };
            after = last.name.clone();

            // A lease is committed before its user is created, so a new user is never mistaken for
            // an orphan.
            let orphans =
                self.read_state(|context| without_lease(context, &server.connection, marked));
            let orphans = orphans.await.map_err(|error| error.message)?;

            for users in orphans.chunks(CREDENTIAL_REVOCATION_BATCH) {
                let results = driver.drop_users(server, users).await?;
                let dropped = results.iter().filter(|refused| refused.is_none()).count();
                tracing::info!(
                    users_dropped = dropped,
                    "dropped database users without a lease"
                );

                let timed_out = (results.len() < users.len())
                    .then(|| "timed out before all users were dropped".to_owned());
                problem = results
                    .into_iter()
                    .flatten()
                    .next()
                    .or(timed_out)
                    .or(problem);
            }
        }
    }

    async fn read_state<T>(
        &self,
        read: impl FnOnce(Context<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let pinned = self
            .state
            .pin_confirmed(Instant::now() + STEP_TIMEOUT)
            .await?;
        let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
        let view = View::new(&pinned.state, &keys.barrier);
        let ttl = self.state.ttl.load_full();
        read(pinned.context(&view, &keys, &ttl, &(), None))
    }
}

/// Returns the revocations of the marked users that have no lease.
fn without_lease(
    context: Context<'_>,
    connection: &ConnectionKey,
    marked: Vec<MarkedUser>,
) -> Result<Vec<DatabaseUserRevocation>, Error> {
    let mut orphans = Vec::new();
    // Expiration is paused again, so another restore has happened in the meantime.
    if context.view.peek_row::<ExpirationHolds>(&())?.is_some() {
        return Ok(orphans);
    }

    let leased_names = if marked.iter().any(|user| user.lease.is_none()) {
        leased_names(context, connection)?
    } else {
        BTreeSet::new()
    };

    for user in marked {
        let has_lease = match &user.lease {
            Some(lease) => context.view.peek_revision::<Records>(lease)?.is_some(),
            None => leased_names.contains(&user.name),
        };
        if !has_lease {
            orphans.push(DatabaseUserRevocation {
                companions: Vec::new(),
                // Revocation reassigns the objects of all users with the same issuing path to one
                // owner. This user's path is unknown, so use its name, which gives its objects an
                // owner of their own.
                issuing_path: user.name.clone(),
                is_retry: false,
                name: user.name,
                templates: Vec::new(),
                creation: Vec::new(),
                hosts: user.hosts,
            });
        }
    }

    Ok(orphans)
}

/// Returns the names of the connection's users that have a lease. All are read from one view,
/// because a renewal moves its row in the queue, so that a scan across views could miss it.
fn leased_names(
    context: Context<'_>,
    connection: &ConnectionKey,
) -> Result<BTreeSet<String>, Error> {
    let view = context.view;
    let mut names = BTreeSet::new();
    let (mut start, end) = CredentialQueue::connection_range(connection);
    loop {
        let rows = view.peek_keys::<CredentialQueue>((start, end.clone()), PAGE_ROWS_MAX)?;
        let Some((last, _)) = rows.last() else {
            return Ok(names);
        };
        start = successor(&key_of::<CredentialQueue>(last));
        for (queued, _) in rows {
            if let Some(row) = view.peek_row::<Records>(&queued.lease)?
                && let CredentialRevocation::Database(_, user) =
                    credential_revocation(context, &row.value)?
            {
                names.insert(user.name);
            }
        }
    }
}
