//! `SealService` calls. A sealed node serves init, status and unseal without a token. `Seal` needs
//! authorization.

use std::{net::SocketAddr, sync::Arc};

use tenure_core::{
    token::Administer,
    types::{Secret, UnixMillis},
};
use tenure_proto::v1;
use tenure_raft::{limits::CLUSTER_VERSION, node::Quorum};
use tonic::Code;

use super::{UnauthenticatedCall, convert::timestamp};
use crate::{
    error::Error,
    expiration::EXPIRATION_HELD,
    instance::Instance,
    pipeline::{Access, Call, Effect, EffectContext},
    problems::Problem,
    seal::{self, InitPlan, parse_client_ip},
};

/// An upper bound on the length of a key share.
const SHARE_BYTES_MAX: usize = 64;

impl UnauthenticatedCall for v1::InitRequest {
    async fn execute(
        self,
        instance: &Instance,
        _remote: Option<SocketAddr>,
    ) -> Result<v1::InitResponse, Error> {
        instance.state.check_not_frozen()?;

        // A separate task finishes initialization even if the caller disconnects.
        let sealer = Arc::clone(&instance.sealer);
        let founding = instance.founding.clone();
        let plan = InitPlan {
            shares: self.secret_shares,
            threshold: self.secret_threshold,
            recovery_shares: self.recovery_shares,
            recovery_threshold: self.recovery_threshold,
            pgp_keys: self.pgp_keys,
            recovery_pgp_keys: self.recovery_pgp_keys,
            root_token_pgp_key: self.root_token_pgp_key,
        };

        let initialized = tokio::spawn(async move {
            match founding {
                Some(founding) => founding.init_manually(plan).await,
                None => sealer.init(plan).await,
            }
        });
        let initialized = initialized
            .await
            .map_err(|_| Error::internal("initialization was interrupted"))??;

        let shares: Vec<Vec<u8>> = initialized
            .shares
            .iter()
            .map(|s| s.expose().clone())
            .collect();
        let root_token = initialized.root_token.expose().clone();
        let mut response = v1::InitResponse {
            root_token,
            ..v1::InitResponse::default()
        };
        if initialized.recovery {
            response.recovery_shares = shares;
        } else {
            response.shares = shares;
        }

        Ok(response)
    }
}

impl UnauthenticatedCall for v1::GetSealStatusRequest {
    async fn execute(
        self,
        instance: &Instance,
        _remote: Option<SocketAddr>,
    ) -> Result<v1::GetSealStatusResponse, Error> {
        // After an auto-unseal, scripts learn only from the status that the node is unsealed.
        instance.sealer.wait_until_active().await;

        let status = Some(status_to_proto(instance, instance.sealer.status()?));
        Ok(v1::GetSealStatusResponse { status })
    }
}

impl UnauthenticatedCall for v1::UnsealRequest {
    async fn execute(
        mut self,
        instance: &Instance,
        remote: Option<SocketAddr>,
    ) -> Result<v1::UnsealResponse, Error> {
        instance.state.check_not_frozen()?;

        let share = Secret::new(std::mem::take(&mut self.share));
        let reset = self.reset;
        let migrate = self.migrate;
        let recover = self.recover;
        if share.expose().len() > SHARE_BYTES_MAX {
            return Err(Error::invalid_argument("share: too long to be a key share"));
        }

        let remote = remote.map_or_else(String::new, |address| address.to_string());
        let source_address = parse_client_ip(&remote);
        if !reset {
            instance.sealer.wait_for_cluster(source_address).await?;
        }

        // This call needs no token, so submissions and resets are rate-limited and only a few may
        // wait at once. A call that changes nothing is not counted. Shares that this node
        // recognizes as valid are limited separately, so that invalid shares cannot delay them.
        let is_known_share = !reset && instance.sealer.knows_share(&share);
        if instance.sealer.accepts_shares(migrate || recover) {
            instance.share_rate.spend(&remote, is_known_share)?;
        }
        let permit = instance
            .sealer
            .try_acquire_unseal_permit(is_known_share)
            .ok_or_else(|| {
                let message = "too many concurrent unseal requests on this node; retry later";
                Error::new(Code::ResourceExhausted, "BUSY", message)
            })?;

        let sealer = Arc::clone(&instance.sealer);
        let task = tokio::spawn(async move {
            let _permit = permit;
            if reset {
                sealer.reset(source_address).await
            } else if recover {
                sealer.recover(share, source_address).await
            } else {
                sealer.unseal(share, source_address, migrate).await
            }
        });
        let status = task
            .await
            .map_err(|_| Error::internal("unsealing was interrupted"))??;

        let status = Some(status_to_proto(instance, status));
        Ok(v1::UnsealResponse { status })
    }
}

impl Call for v1::SealRequest {
    const ACCESS: Access = Access::Local;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::Seal)
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let node = context.instance.state.node.clone();
            let keys = context.instance.state.keys.clone();
            let sealed = tokio::spawn(async move { seal::seal(&node, &keys).await });
            sealed
                .await
                .map_err(|_| Error::internal("sealing was interrupted"))?;
            Ok(None)
        }))
    }
}

fn status_to_proto(instance: &Instance, status: seal::SealStatus) -> v1::SealStatus {
    // The expiration manager clears this problem a moment after the hold has ended.
    let is_held = status.ha.as_ref().is_some_and(|ha| ha.expiration_held);
    let mut problems = instance.problems.all();
    problems.retain(|problem| is_held || problem.kind != EXPIRATION_HELD);

    let snapshot_time = instance.state.node.frozen_time_ms().map(UnixMillis::new);

    v1::SealStatus {
        snapshot_time: snapshot_time.map(timestamp),
        problems: problems.into_iter().map(problem_to_proto).collect(),
        recovery_seal: status.provider.is_some(),
        r#type: status.provider.unwrap_or_else(|| "shamir".to_owned()),
        migration: status.migration,
        recovery_unseal: status.recovery_unseal,
        initialized: status.initialized,
        sealed: status.sealed,
        shares: status.shares.into(),
        threshold: status.threshold.into(),
        progress: status.progress.into(),
        nonce: status.nonce,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        cluster_name: status.cluster_name,
        cluster_id: status.cluster_id,
        storage_type: "raft".to_owned(),
        join_error: status.join_error,
        ha: status.ha.map(|ha| v1::HaStatus {
            active: ha.active,
            active_since: ha.active_since.map(timestamp),
            leader_address: ha.leader_address,
            leader_cluster_address: ha.leader_cluster_address,
            committed_index: ha.committed_index,
            applied_index: ha.applied_index,
            expiration_held: ha.expiration_held,
            complete_until: ha.complete_until.map(timestamp),
            no_quorum: ha.quorum == Quorum::Lost,
            removed: ha.quorum == Quorum::Removed,
            non_voter: ha.non_voter,
            cluster_version: ha.cluster_version.unwrap_or(0),
            pending_cluster_version: match ha.cluster_version {
                Some(version) if version < CLUSTER_VERSION => CLUSTER_VERSION,
                _ => 0,
            },
        }),
    }
}

pub(super) fn problem_to_proto(problem: Problem) -> v1::Problem {
    v1::Problem {
        kind: problem.kind.to_owned(),
        text: problem.text,
        since: Some(problem.since.into()),
    }
}
