//! Drops database users that lost their leases in a snapshot restore or a quorum recovery.
//!
//! Each user that Tenure creates carries a marker in the database, which identifies its cluster
//! and connection. A restore pauses lease expiration. Once an operator resumes it, the active
//! node finds the marked users that have no lease and drops them. Only users marked with this
//! cluster's ID are dropped, because the cluster that the snapshot came from may still be running
//! and using its own users.
//!
//! A cluster that is recovered from this one has the same ID, so its users look like orphans here.
//! Each connection is therefore searched only once, which an [`OrphanSearch`] records.

mod selection;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tenure_backends::{connections, database::DatabaseServer, rotating_backends};
use tenure_core::{
    state::{
        ConnectionKey, ExpirationHolds, OrphanSearch, OrphanSearches, RestoreMarks, Txn, View,
    },
    token::Context,
    types::UnixMillis,
};
use tenure_edge::listen::Applied;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use self::selection::{is_issued_later, without_lease};
use super::credentials::CredentialManager;
use crate::{
    error::Error,
    limits::{CREDENTIAL_REVOCATION_BATCH, ORPHANS_RETRY_MS_MAX, ORPHANS_RETRY_MS_MIN},
    problems::Problems,
    state::State,
};

/// The timeout for one state read, commit or database query.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// How often the task checks whether expiration was resumed, or repeats a failed commit.
const POLL_INTERVAL: Duration = Duration::from_millis(ORPHANS_RETRY_MS_MIN);

/// Problem kind: the search has failed on a connection.
const UNLEASED_USERS: &str = "unleased_database_users";

/// Spawns the search, which runs until its completion is stored or `deactivated` is cancelled. After
/// a restore the node becomes active again, which starts a new search.
pub fn start(
    state: State,
    credentials: Arc<CredentialManager>,
    problems: Arc<Problems>,
    deactivated: CancellationToken,
) {
    tokio::spawn(async move {
        let task = SearchTask { state, credentials };
        deactivated.run_until_cancelled(task.run(&problems)).await;
        problems.clear(UNLEASED_USERS);
    });
}

/// How far the search for the latest restore or recovery has come.
enum SearchStage {
    NeverRestored,
    /// Expiration is still paused, so nothing is dropped yet.
    ExpirationPaused,
    Due {
        restore_revision: u64,
        now: UnixMillis,
    },
    Stored(OrphanSearch),
}

impl SearchStage {
    fn read(context: Context<'_>) -> Result<Self, Error> {
        let Some(restore_revision) = context.view.peek_revision::<RestoreMarks>(&())? else {
            return Ok(Self::NeverRestored);
        };

        if context.view.peek_row::<ExpirationHolds>(&())?.is_some() {
            return Ok(Self::ExpirationPaused);
        }

        Ok(match context.view.peek_row::<OrphanSearches>(&())? {
            Some(row) if row.value.restore_revision == restore_revision => Self::Stored(row.value),
            _ => Self::Due {
                restore_revision,
                now: context.now,
            },
        })
    }
}

struct SearchTask {
    state: State,
    credentials: Arc<CredentialManager>,
}

impl SearchTask {
    async fn run(&self, problems: &Problems) {
        let mut search = loop {
            match self.begin().await {
                Ok(Some(search)) => break search,
                Ok(None) => return,
                Err(error) => log_retry(&error),
            }

            sleep(POLL_INTERVAL).await;
        };

        let mut backoff_ms = ORPHANS_RETRY_MS_MIN;
        let mut retry_at = Instant::now();
        let mut is_stored = self.store(&search).await;

        loop {
            if !search.pending.is_empty() && Instant::now() >= retry_at {
                match self.search_pending(&mut search).await {
                    Ok(()) if search.pending.is_empty() => problems.clear(UNLEASED_USERS),
                    Ok(()) => {
                        problems.set(
                            UNLEASED_USERS,
                            "Database users whose leases were lost in a restore or quorum recovery \
                             may still work, because they could not be found or dropped. See the \
                             log for the cause. Repair a failing connection in place: deleting it \
                             ends its search.",
                        );
                        backoff_ms = (backoff_ms * 2).min(ORPHANS_RETRY_MS_MAX);
                        retry_at = Instant::now() + Duration::from_millis(backoff_ms);
                    }
                    Err(error) => log_retry(&error),
                }

                is_stored = false;
            }

            is_stored = is_stored || self.store(&search).await;
            if is_stored && search.pending.is_empty() {
                return;
            }

            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until expiration runs, and returns the stored search or a new one. Returns `None` if
    /// the cluster was never restored or recovered.
    async fn begin(&self) -> Result<Option<OrphanSearch>, Error> {
        loop {
            match self.read_state(SearchStage::read).await? {
                SearchStage::NeverRestored => return Ok(None),
                SearchStage::ExpirationPaused => sleep(POLL_INTERVAL).await,
                SearchStage::Stored(search) => return Ok(Some(search)),
                SearchStage::Due {
                    restore_revision,
                    now,
                } => {
                    return Ok(Some(OrphanSearch {
                        restore_revision,
                        started_at: now,
                        pending: self.servers().await?.into_keys().collect(),
                    }));
                }
            }
        }
    }

    /// Tries each pending connection once, with its current settings.
    async fn search_pending(&self, search: &mut OrphanSearch) -> Result<(), Error> {
        let servers = self.servers().await?;

        for connection in search.pending.clone() {
            let Some(server) = servers.get(&connection) else {
                tracing::warn!(
                    mount_id = %connection.mount,
                    namespace_id = self.state.namespace_label(connection.mount),
                    connection_hash = hex::encode(connection.name.as_bytes()),
                    "a database connection was deleted before it was searched; drop its users \
                     without a lease by hand"
                );
                search.pending.remove(&connection);
                continue;
            };

            match self.drop_orphans(search, server).await {
                Ok(()) => {
                    search.pending.remove(&connection);
                    self.store(search).await;
                }
                Err(problem) => tracing::warn!(
                    problem,
                    namespace_id = self.state.namespace_label(connection.mount),
                    "failed to drop database users without a lease; some may remain"
                ),
            }
        }

        Ok(())
    }

    /// Returns the database connections of all mounts, in all namespaces. [`Self::begin`] has
    /// confirmed that the local state includes the restore.
    async fn servers(&self) -> Result<BTreeMap<ConnectionKey, DatabaseServer>, Error> {
        let mut servers = BTreeMap::new();

        for mount in self.state.all_mounts(rotating_backends()).await? {
            let mut after = None;
            loop {
                let page = self.read_state(|context| Ok(connections(context, mount, after)?));
                let (page, next_page) = page.await?;
                servers.extend(page.into_iter().map(|server| (server.connection, server)));

                if next_page.is_none() {
                    break;
                }
                after = next_page;
            }
        }

        Ok(servers)
    }

    /// Stores the progress if it has changed. Returns whether the stored record is now current.
    async fn store(&self, search: &OrphanSearch) -> bool {
        let deadline = Instant::now() + STEP_TIMEOUT;
        let committed = self.state.commit(deadline, |Context { view, .. }| {
            check_not_restored_again(view, search)?;

            let stored = view.get::<OrphanSearches>(&())?;
            if stored.is_some_and(|row| row.value == *search) {
                return Ok(None);
            }

            let mut txn = Txn::default();
            txn.insert_plain::<OrphanSearches>(&(), search)?;
            Ok(Some(txn))
        });
        let committed = committed.await.inspect_err(log_retry);

        if matches!(committed, Ok(true)) && search.pending.is_empty() {
            tracing::info!("the search for database users without a lease is complete");
        }

        committed.is_ok()
    }

    /// Drops the users that were created through this connection and have no lease.
    async fn drop_orphans(
        &self,
        search: &OrphanSearch,
        server: &DatabaseServer,
    ) -> Result<(), String> {
        let driver = self.credentials.drivers.database(server)?;
        let mut after = String::new();
        let mut problem = None;

        loop {
            let deadline = Instant::now() + STEP_TIMEOUT;
            let cluster = self.state.node.cluster_id();
            let marked = driver.list_users(server, cluster, &after, deadline);
            let mut marked = marked.await?;
            let Some(last) = marked.last() else {
                return problem.map_or(Ok(()), Err);
            };
            after = last.name.clone();
            marked.retain(|user| !is_issued_later(user, search));

            // A lease is committed before its user is created, so a new user is never mistaken for
            // an orphan.
            let orphans = self.read_state(|context| {
                check_not_restored_again(context.view, search)?;
                without_lease(context, &server.connection, marked)
            });
            let orphans = orphans.await.map_err(|error| error.message)?;

            for users in orphans.chunks(CREDENTIAL_REVOCATION_BATCH) {
                let results = driver.drop_users(server, users).await?;
                let dropped = results.iter().filter(|refused| refused.is_none()).count();
                tracing::info!(
                    users_dropped = dropped,
                    namespace_id = self.state.namespace_label(server.connection.mount),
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
        self.state.read(&pinned, read)
    }
}

/// Fails if another restore has replaced the state, which also ends this node's activation.
fn check_not_restored_again(view: &View<'_>, search: &OrphanSearch) -> Result<(), Error> {
    if view.mod_revision::<RestoreMarks>(&())? == Some(search.restore_revision) {
        Ok(())
    } else {
        Err(Error::active_node_lost(Applied::No))
    }
}

fn log_retry(error: &Error) {
    tracing::debug!(
        reason = error.reason,
        "search for database users without a lease failed; retrying"
    );
}
