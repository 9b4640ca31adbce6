//! Records a member's cluster in the claim, so that its nodes found no other cluster if they lose
//! their data. The claim of a self-initialized cluster also mirrors the backup of its recovery
//! shares, whose holders may have no token.
//!
//! A member without a quorum may consume an available claim, because its data proves that a cluster
//! was founded. It never changes the shares or withdraws the consent to a manual initialization.

use std::{sync::Arc, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use tenure_core::{
    state::{SealConfigs, SharesBackup, SharesBackups, View, read_plain},
    token::ShareKind,
};
use tokio::time::{Instant, sleep};

use super::{
    Retries,
    claim::{Claim, ClaimState, RecoveryShare},
};
use crate::{
    config::ClaimLocation,
    problems::Problems,
    state::{Pinned, State, StateView},
};

/// The claim may not show that this cluster exists.
const FAILING: &str = "self_init_claim_failing";
/// The interval at which the local state is checked for changes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The interval at which the claim is read again, in case it was replaced with an empty one.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// The timeout for confirming that this node's state is current.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The backup of a cluster's recovery shares, which may be empty.
#[derive(PartialEq)]
pub(super) struct Shares {
    shares: Vec<RecoveryShare>,
    is_from_self_init: bool,
}

/// Keeps the claim up to date for the life of the process. It never delays serving.
pub async fn record_claim(location: ClaimLocation, state: State, problems: Arc<Problems>) {
    while !is_initialized(&state) {
        sleep(POLL_INTERVAL).await;
    }

    let local_shares = || recovery_shares(&state, &state.try_pin_local()?.0);
    loop {
        let mut retries = Retries::new(&problems, FAILING, "failed to record this cluster");
        let recorded = loop {
            match record(&location, &state).await {
                Ok(shares) => break shares,
                Err(problem) => retries.wait_after(problem.into()).await,
            }
        };
        drop(retries);

        let next = Instant::now() + REFRESH_INTERVAL;
        sleep(POLL_INTERVAL).await;
        while Instant::now() < next && local_shares().is_none_or(|now| Some(now) == recorded) {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Updates the claim once. Returns the cluster's recovery shares, if this node can read them.
pub(super) async fn record(
    location: &ClaimLocation,
    state: &State,
) -> Result<Option<Shares>, String> {
    let cluster_id = state.node.cluster_id().map(hex::encode).unwrap_or_default();
    // A conflict means that another member is recording the cluster. The next read shows it.
    for _ in 0..3 {
        // Read the claim first, so that the swap fails if a member has written newer shares.
        let stored = location.read().await?;

        let confirmed = if state.keys.is_sealed() {
            None
        } else {
            state
                .pin_confirmed(Instant::now() + READ_TIMEOUT)
                .await
                .ok()
        };

        // This node may have outlived its cluster, and any write would block the restore.
        if confirmed.is_none() && stored.allows_manual_init {
            return Ok(None);
        }

        let shares = confirmed.and_then(|pinned| recovery_shares(state, &pinned));
        let new = updated(stored.claim.as_ref(), &cluster_id, shares.as_ref());
        // A write withdraws the consent to a manual initialization, which a running cluster does
        // not need.
        let has_stale_consent = stored.allows_manual_init && new.cluster_id == cluster_id;
        let is_current = stored.claim.as_ref() == Some(&new) && !has_stale_consent;
        if is_current || location.replace(&stored, &new).await? {
            return Ok(shares);
        }
    }

    Err(format!("the claim in {location} keeps changing"))
}

fn updated(stored: Option<&Claim>, cluster_id: &str, shares: Option<&Shares>) -> Claim {
    let mut claim = stored.cloned().unwrap_or_else(|| Claim {
        cluster_id: cluster_id.to_owned(),
        ..Claim::default()
    });
    // Another cluster's claim is consumed too, which is all that matters.
    if claim.cluster_id != cluster_id {
        return claim;
    }
    claim.state = match claim.state {
        // The claim was replaced with an empty one, or the cluster was restored.
        _ if shares.is_some_and(|shares| shares.is_from_self_init) => ClaimState::Initialized,
        ClaimState::Initializing | ClaimState::Initialized => ClaimState::Initialized,
        ClaimState::InitializingManually | ClaimState::Recorded => ClaimState::Recorded,
    };
    if let (ClaimState::Initialized, Some(shares)) = (claim.state, shares) {
        claim.recovery_keys = shares.shares.clone();
    }
    claim
}

fn is_initialized(state: &State) -> bool {
    let has_seal = |view| {
        matches!(
            read_plain::<SealConfigs>(&StateView(view), &()),
            Ok(Some(_))
        )
    };
    state.node.view().is_ok_and(has_seal)
}

/// Returns the backup of the recovery shares, or `None` if it cannot be read.
fn recovery_shares(state: &State, pinned: &Pinned) -> Option<Shares> {
    let keys = state.keys.get()?;
    let view = View::root(&pinned.state, &keys.barrier);
    let backup = view.get::<SharesBackups>(&ShareKind::Recovery).ok()?;
    let is_from_self_init = backup
        .as_ref()
        .is_some_and(|row| row.value.nonce == SharesBackup::SELF_INIT_NONCE);
    let shares = backup.into_iter().flat_map(|row| row.value.shares);
    let shares = shares.map(|share| RecoveryShare {
        pgp_fingerprint: share.fingerprint,
        share_base64: STANDARD.encode(share.message),
    });
    Some(Shares {
        shares: shares.collect(),
        is_from_self_init,
    })
}
