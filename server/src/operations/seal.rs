//! `SealService` calls. A sealed node serves init, status and unseal without a token. `Seal` needs
//! authorization.

use std::{net::SocketAddr, sync::Arc};

use tenure_core::{token::Administer, types::Secret};
use tenure_proto::v1;
use tenure_raft::{limits::CLUSTER_VERSION, node::Quorum};
use tonic::Code;

use super::{UnauthenticatedCall, convert::timestamp};
use crate::{
    error::Error,
    instance::Instance,
    pipeline::{Access, Call, Effect, EffectContext},
    problems::Problem,
    seal::{self, InitPlan, address_of},
};

/// An upper bound on the length of a key share.
const SHARE_BYTES_MAX: usize = 64;

impl UnauthenticatedCall for v1::InitRequest {
    async fn answer(
        self,
        on: &Instance,
        _remote: Option<SocketAddr>,
    ) -> Result<v1::InitResponse, Error> {
        // A separate task finishes initialization even if the caller disconnects.
        let sealer = Arc::clone(&on.sealer);
        let plan = InitPlan {
            shares: self.secret_shares,
            threshold: self.secret_threshold,
            recovery_shares: self.recovery_shares,
            recovery_threshold: self.recovery_threshold,
            pgp_keys: self.pgp_keys,
            recovery_pgp_keys: self.recovery_pgp_keys,
            root_token_pgp_key: self.root_token_pgp_key,
        };
        let made = tokio::spawn(async move { sealer.init(plan).await });
        let made = made
            .await
            .map_err(|_| Error::internal("initialization was interrupted"))??;
        let shares: Vec<Vec<u8>> = made.shares.iter().map(|s| s.expose().clone()).collect();
        let root_token = made.root_token.expose().clone();
        let mut answer = v1::InitResponse {
            root_token,
            ..v1::InitResponse::default()
        };
        if made.recovery {
            answer.recovery_shares = shares;
        } else {
            answer.shares = shares;
        }
        Ok(answer)
    }
}

impl UnauthenticatedCall for v1::GetSealStatusRequest {
    async fn answer(
        self,
        on: &Instance,
        _remote: Option<SocketAddr>,
    ) -> Result<v1::GetSealStatusResponse, Error> {
        let status = Some(on_wire(on, on.sealer.status()?));
        Ok(v1::GetSealStatusResponse { status })
    }
}

impl UnauthenticatedCall for v1::UnsealRequest {
    async fn answer(
        mut self,
        on: &Instance,
        remote: Option<SocketAddr>,
    ) -> Result<v1::UnsealResponse, Error> {
        let (share, reset) = (Secret::new(std::mem::take(&mut self.share)), self.reset);
        if share.expose().len() > SHARE_BYTES_MAX {
            return Err(Error::invalid_argument("share: too long to be a key share"));
        }
        let remote = remote.map_or_else(String::new, |address| address.to_string());
        let by = address_of(&remote);
        if !reset {
            on.sealer.wait_for_cluster(by).await?;
        }
        // This call needs no token, so submissions and resets are rate-limited and only a few may
        // wait at once. A call that changes nothing is not counted, and invalid shares cannot delay
        // the holders of valid ones.
        let is_holder = !reset && on.sealer.knows_share(&share);
        if on.sealer.takes_shares() {
            on.share_rate.spend(&remote, is_holder)?;
        }
        let turn = on.sealer.turn(is_holder).ok_or_else(|| {
            let message = "too many concurrent unseal requests on this node; retry later";
            Error::new(Code::ResourceExhausted, "BUSY", message)
        })?;
        let sealer = Arc::clone(&on.sealer);
        let opened = tokio::spawn(async move {
            let _turn = turn;
            if reset {
                sealer.reset(by).await
            } else {
                sealer.unseal(share, by).await
            }
        });
        let status = opened
            .await
            .map_err(|_| Error::internal("unsealing was interrupted"))??;
        let status = Some(on_wire(on, status));
        Ok(v1::UnsealResponse { status })
    }
}

impl Call for v1::SealRequest {
    const ACCESS: Access = Access::Here;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::Seal)
    }

    fn effect<'a>(&'a self, on: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let (node, keys) = (
                on.instance.state.node.clone(),
                on.instance.state.keys.clone(),
            );
            let sealed = tokio::spawn(async move { seal::seal(&node, &keys).await });
            sealed
                .await
                .map_err(|_| Error::internal("sealing was interrupted"))?;
            Ok(None)
        }))
    }
}

fn on_wire(on: &Instance, status: seal::Status) -> v1::SealStatus {
    let problems = on.problems.all();
    v1::SealStatus {
        problems: problems.into_iter().map(problem).collect(),
        r#type: status.provider.unwrap_or("shamir").to_owned(),
        recovery_seal: status.provider.is_some(),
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
            no_quorum: ha.quorum == Quorum::Lost,
            removed: ha.quorum == Quorum::Removed,
            cluster_version: ha.cluster_version.unwrap_or(0),
            pending_cluster_version: match ha.cluster_version {
                Some(version) if version < CLUSTER_VERSION => CLUSTER_VERSION,
                _ => 0,
            },
        }),
    }
}

fn problem(known: Problem) -> v1::Problem {
    v1::Problem {
        kind: known.kind.to_owned(),
        text: known.text,
        since: Some(known.since.into()),
    }
}
