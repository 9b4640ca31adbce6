//! Joins an uninitialized node to a cluster through the `retry_join` addresses, using a join token,
//! the seal provider or key shares.

mod peer_address;

use std::{
    sync::{Arc, PoisonError},
    time::Duration,
};

use futures_util::future::join_all;
use tenure_edge::config::{ApiUrl, HostPort};
use tenure_raft::{
    node::{JoinCredential, JoinError},
    types::Role,
};
use tokio::time::{Instant, sleep};
use tonic::Code;
use zeroize::Zeroizing;

use super::{
    JoinTarget, Sealer,
    gate::{JoinRequirement, ProviderSolver, UNREADABLE_CHALLENGE},
};
use crate::{config::RetryJoin, error::Error};

/// The delay between join attempts.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The delay after the cluster has rejected a join.
const RETRY_AFTER_REJECTION: Duration = Duration::from_secs(5);
/// The interval at which the same rejection, or the wait for a cluster, is logged again.
const LOG_REPEAT_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum size of a join token file, in bytes.
const JOIN_TOKEN_BYTES_MAX: u64 = 64 << 10;

impl Sealer {
    /// Tries the `retry_join` addresses until the node belongs to a cluster.
    pub async fn retry_join(&self) {
        if self.retry_join.is_empty() {
            return;
        }

        let mut last_logged: Option<(String, Instant)> = None;
        let mut last_waiting_log: Option<Instant> = None;
        while !self.node.is_initialized() {
            let Err(error) = self.try_to_join().await else {
                // The node has joined, or is now waiting for key shares.
                last_waiting_log = None;
                sleep(RETRY_AFTER).await;
                continue;
            };

            // An unseal can complete the join during an attempt, which then fails.
            if self.node.is_initialized() {
                break;
            }

            let is_rejected = error.code != Code::Unavailable;
            if is_rejected {
                self.set_join_error(&error.message);
            }

            let should_log = last_logged.as_ref().is_none_or(|(message, at)| {
                *message != error.message || at.elapsed() >= LOG_REPEAT_INTERVAL
            });
            if is_rejected {
                if should_log {
                    tracing::warn!("failed to join the cluster: {}", error.message);
                    last_logged = Some((error.message, Instant::now()));
                }
            } else if last_waiting_log.is_none_or(|at| at.elapsed() >= LOG_REPEAT_INTERVAL) {
                self.log_waiting(&error, last_waiting_log.is_none());
                last_waiting_log = Some(Instant::now());
            } else {
                tracing::debug!(reason = error.reason, "no cluster member is reachable yet");
            }

            // A rejection is unlikely to be resolved quickly.
            let delay = if is_rejected {
                RETRY_AFTER_REJECTION
            } else {
                RETRY_AFTER
            };
            sleep(delay).await;
        }

        self.set_join_error("");
        tracing::info!("this node belongs to a cluster");
    }

    /// Logs that no member responds. The first report is not a warning, because every node of a
    /// new cluster starts this way.
    fn log_waiting(&self, error: &Error, is_first: bool) {
        let addresses: Vec<_> = self
            .retry_join
            .iter()
            .map(|target| target.peer_addr.to_string())
            .collect();
        let retry_join = addresses.join(",");
        let cause = &error.message;
        if is_first {
            tracing::info!(%retry_join, %cause, "waiting for a cluster to join")
        } else {
            tracing::warn!(
                %retry_join,
                %cause,
                "still waiting for a cluster to join; check the retry_join addresses, or if the \
                 cluster is new, initialize and unseal one node"
            )
        }
    }

    /// Returns the role to join in. A request cannot make a configured non-voter a voter.
    pub fn join_role(&self, requests_non_voter: bool) -> Role {
        Role::from_non_voter(requests_non_voter || self.configured_role.is_non_voter())
    }

    /// Returns the role for an attempt of `retry_join`. An operator may have requested another one than
    /// the configuration, in a join that is waiting for key shares.
    fn retry_role(&self) -> Role {
        self.join_target()
            .map_or(self.configured_role, |target| target.role)
    }

    /// Tries each target once.
    async fn try_to_join(&self) -> Result<(), Error> {
        let mut result = Ok(());
        let addresses = join_all(self.retry_join.iter().map(target_addresses)).await;
        for (target, peer_addresses) in self.retry_join.iter().zip(&addresses) {
            let Some(file) = &target.join_token_file else {
                continue;
            };
            let token = match read_token(file).await {
                Ok(token) => token,
                Err(error) => {
                    // The file may appear later, so this counts as waiting and not as a rejection.
                    let message =
                        format!("failed to read join_token_file {}: {error}", file.display());
                    result = Err(Error::new(Code::Unavailable, "NO_MEMBER_REACHED", message));
                    continue;
                }
            };

            let credential = JoinCredential::Token(token.into());
            match self
                .node
                .join(peer_addresses, &credential, self.retry_role())
                .await
            {
                Ok(()) | Err(JoinError::Initialized) => return Ok(()),
                Err(error) => result = Err(Error::from(&error)),
            }
        }

        let has_no_token = |target: &RetryJoin| target.join_token_file.is_none();
        if !self.retry_join.iter().any(has_no_token) {
            return result;
        }
        self.join_by_challenge(addresses.concat(), None).await
    }

    /// Fetches a cluster's join challenge. With key shares, it stores the threshold, and the node
    /// joins once enough shares are submitted. With a seal provider, the node joins immediately.
    /// `role` is `None` for `retry_join`.
    ///
    /// # Errors
    /// The node already belongs to a cluster, no address responds, or the cluster rejects the join.
    pub async fn join_by_challenge(
        &self,
        addresses: Vec<String>,
        role: Option<Role>,
    ) -> Result<(), Error> {
        if self.node.is_initialized() {
            return Err(Error::from(&JoinError::Initialized));
        }

        let challenge = self
            .node
            .fetch_challenge(&addresses)
            .await
            .map_err(|error| Error::from(&error))?;
        let role = role.unwrap_or_else(|| self.retry_role());
        let requirement = JoinRequirement::from_challenge(&challenge)
            .ok_or_else(|| Error::internal(UNREADABLE_CHALLENGE))?;

        let (shares, threshold, digests) = match (requirement, &self.seals.provider) {
            (JoinRequirement::Shares(shares, threshold, digests), None) => {
                (shares, threshold, digests)
            }
            (JoinRequirement::Provider(_), Some(provider)) => {
                let solver = ProviderSolver::new(Arc::clone(provider));
                return self.join_with(&addresses, Arc::new(solver), role).await;
            }
            (JoinRequirement::Shares(..), Some(_)) => {
                return Err(seal_mismatch(
                    "the cluster is unsealed with key shares; remove this node's seal stanza",
                ));
            }
            (JoinRequirement::Provider(stored), None) => {
                let message = format!(
                    "the cluster uses seal {:?}; this node needs the same seal stanza",
                    stored.provider
                );
                return Err(seal_mismatch(message));
            }
        };

        let join_target = JoinTarget {
            addresses,
            role,
            shares,
            threshold,
            digests,
        };
        *self
            .join_target
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = Some(join_target);
        Ok(())
    }
}

fn seal_mismatch(message: impl Into<String>) -> Error {
    Error::new(Code::FailedPrecondition, "OTHER_SEAL", message)
}

/// Returns the peer addresses to try for a `retry_join` stanza.
async fn target_addresses(target: &RetryJoin) -> Vec<String> {
    match &target.api_addr {
        // A peer address that is the API port plus one is only a guess, so also ask the member for
        // the leader's peer address. Any other peer address was configured explicitly, and is used
        // as it is.
        Some(api) if peer_address::next_port(api).as_ref() == Some(&target.peer_addr) => {
            peer_address::candidates(api).await
        }
        _ => vec![target.peer_addr.to_string()],
    }
}

/// Returns the peer addresses to try for a member's API URL or peer address. `field` names the
/// value in errors.
///
/// # Errors
/// The value is neither.
pub async fn resolve_peer_addresses(field: &str, member: &str) -> Result<Vec<String>, Error> {
    let invalid = |problem| Error::invalid_argument(format!("invalid {field}: {problem}"));
    if !member.contains("://") {
        HostPort::parse(member, None).map_err(invalid)?;
        return Ok(vec![member.to_owned()]);
    }
    let api = ApiUrl::parse(member).map_err(invalid)?;
    Ok(peer_address::candidates(&api).await)
}

async fn read_token(path: &std::path::Path) -> std::io::Result<Zeroizing<String>> {
    if tokio::fs::metadata(path).await?.len() > JOIN_TOKEN_BYTES_MAX {
        return Err(std::io::Error::other(
            "the file is too large to be a join token",
        ));
    }
    let saved = Zeroizing::new(tokio::fs::read_to_string(path).await?);
    Ok(Zeroizing::new(
        tenure_core::types::text::trim(&saved).to_owned(),
    ))
}
