//! `ClusterService` calls. `Administer` defines the permissions that they need. `Join` needs none,
//! because it runs on an uninitialized node.

use std::{net::SocketAddr, time::Duration};

use futures_util::future::try_join_all;
use tenure_core::{
    state::RunVersions,
    token::{Administer, Permit},
    types::UnixMillis,
};
use tenure_edge::config::ApiUrl;
use tenure_proto::v1;
use tenure_raft::node::{
    JoinCredential, JoinError, MemberStatus, NodeStatus, TransferLeadershipError,
};
use tonic::Code;
use zeroize::Zeroizing;

use super::{
    UnauthenticatedCall,
    convert::{page_rows, page_start, page_token, timestamp, ttl},
    seal::problem_to_proto,
    state_check::to_finished_check,
};
use crate::{
    error::Error,
    expiration::expiration_hold,
    instance::Instance,
    pipeline::{Access, Call, Effect, EffectContext, ListCall, ListHooks, Planned, Scope},
    seal,
    state::StateView,
};

/// The default TTL of a join token.
const JOIN_TOKEN_TTL_DEFAULT: Duration = Duration::from_secs(15 * 60);
/// The maximum TTL of a join token.
const JOIN_TOKEN_TTL_MAX: Duration = Duration::from_secs(24 * 3600);
/// The maximum number of addresses that one join tries.
const JOIN_ADDRESSES_MAX: usize = 16;

fn check_not_standalone(instance: &Instance) -> Result<(), Error> {
    if instance.state.node.is_standalone() {
        return Err(Error::invalid_argument(
            "this is a single node without a peer port; to form a cluster, change its storage stanza \
             to \"raft\", set api_addr and cluster_addr, and restart it",
        ));
    }

    Ok(())
}

impl UnauthenticatedCall for v1::JoinRequest {
    async fn execute(
        mut self,
        instance: &Instance,
        _remote: Option<SocketAddr>,
    ) -> Result<v1::JoinResponse, Error> {
        instance.state.check_not_frozen()?;
        check_not_standalone(instance)?;

        let node = &instance.state.node;
        let (field, members) = match self.leader_api_address.as_str() {
            "" => ("peer_addresses", std::mem::take(&mut self.peer_addresses)),
            leader => {
                let invalid = |problem| format!("invalid leader_api_address: {problem}");
                ApiUrl::parse(leader)
                    .map_err(invalid)
                    .map_err(Error::invalid_argument)?;
                ("leader_api_address", vec![leader.to_owned()])
            }
        };

        let is_valid = (1..=JOIN_ADDRESSES_MAX).contains(&members.len())
            && members.iter().all(|a| (3..=255).contains(&a.len()));
        if !is_valid {
            let message = format!(
                "{field}: must have 1 to {JOIN_ADDRESSES_MAX} peer addresses (host:port) or API URLs"
            );
            return Err(Error::invalid_argument(message));
        }
        if node.is_initialized() {
            return Err((&JoinError::Initialized).into());
        }

        let resolve = |member| seal::resolve_peer_addresses(field, member);
        let addresses = try_join_all(members.iter().map(String::as_str).map(resolve));
        let addresses = addresses.await?.concat();
        let role = instance.sealer.join_role(self.non_voter);

        if self.join_token.is_empty() {
            instance
                .sealer
                .join_by_challenge(addresses, Some(role))
                .await?;
            return Ok(v1::JoinResponse { node_id: None });
        }

        let token = JoinCredential::Token(Zeroizing::new(self.join_token).into());
        let joined = node.join(&addresses, &token, role).await;
        joined.map_err(|error| Error::from(&error))?;

        instance.sealer.wait_for_seal_config().await;
        Ok(v1::JoinResponse { node_id: node.id() })
    }
}

impl Call for v1::ListVersionsRequest {
    const ACCESS: Access = Access::Read;
    const LIST: Option<ListHooks<Self>> = Self::HOOKS;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::ListVersions)
    }

    fn plan(
        &self,
        permit: &Permit<'_, Administer>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let row = permit.context().view.get::<RunVersions>(&())?;
        let version_history = row.map(|row| row.value).unwrap_or_default();
        // Versions are never removed, so the page token is simply an offset.
        let parse_offset = |token: &[u8]| std::str::from_utf8(token).ok()?.parse().ok();
        let start: usize = page_start(&self.page_token, parse_offset)?.unwrap_or(0);
        let end = start.saturating_add(page_rows(self.page_size));
        let next = (end < version_history.len()).then(|| end.to_string());
        let versions = version_history.into_iter().take(end).skip(start);
        let versions = versions.map(|run| v1::RunVersion {
            version: run.version,
            first_active: Some(timestamp(run.first_active)),
        });
        Ok(Planned::read_only(v1::ListVersionsResponse {
            versions: versions.collect(),
            next_page_token: page_token(next.as_deref().map(str::as_bytes)),
        }))
    }
}

pagination!(v1::ListVersionsRequest, versions, |run| run.version.clone());

impl Call for v1::GetMetricsRequest {
    const ACCESS: Access = Access::Local;
    type Action = Administer;
    const ALLOWS_STALE_STATE: bool = true;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::ShowMetrics)
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let text = context
                .instance
                .metrics
                .edge
                .encode()
                .map_err(|_| Error::internal("failed to encode the metrics"))?;
            Ok(Some(v1::GetMetricsResponse { text }))
        }))
    }
}

impl Call for v1::GetActiveNodeMetricsRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::ShowMetrics)
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let instance = context.instance;
            let text = instance
                .metrics
                .edge
                .encode()
                .map_err(|_| Error::internal("failed to encode the metrics"))?;
            let problems = instance.problems.all().into_iter();
            Ok(Some(v1::GetActiveNodeMetricsResponse {
                node_id: instance.state.node.id().unwrap_or_default(),
                text: without_histograms(&text),
                problems: problems.map(problem_to_proto).collect(),
            }))
        }))
    }
}

/// Removes the histograms, which make up most of the text.
fn without_histograms(metrics: &str) -> String {
    let mut is_histogram = false;
    let lines = metrics.split_inclusive('\n').filter(|line| {
        if line.starts_with("# TYPE ") || line.starts_with("# EOF") {
            is_histogram = line.ends_with(" histogram\n");
        }
        // A family's help precedes its type.
        !is_histogram && !line.starts_with("# HELP ")
    });
    lines.collect()
}

impl Call for v1::GetClusterStatusRequest {
    const ACCESS: Access = Access::Read;
    type Action = Administer;
    const ALLOWS_STALE_STATE: bool = true;

    fn action(&self) -> Result<Administer, Error> {
        Ok(match v1::ClusterLook::try_from(self.look) {
            Ok(v1::ClusterLook::Unspecified) => Administer::ShowMembers,
            Ok(v1::ClusterLook::Ha) => Administer::ShowHa,
            Ok(v1::ClusterLook::Health) => Administer::ShowHealth,
            Ok(v1::ClusterLook::Watch) => Administer::ShowAutopilotConfig,
            Ok(v1::ClusterLook::Version) => Administer::ShowClusterVersion,
            Err(_) => return Err(Error::invalid_argument("look: unknown value")),
        })
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let status = context
                .instance
                .state
                .node
                .status()
                .ok_or_else(Error::not_initialized)?;
            let paused_since = expiration_hold(&StateView(context.instance.state.node.view()?))?;
            let skew = status.clock_skew_ms;
            let failure_tolerance = status.failure_tolerance(MemberStatus::is_healthy);

            let members = status.members.iter().cloned().map(|entry| v1::Member {
                node_id: entry.id,
                role: member_role(&status, &entry).into(),
                healthy: Some(entry.is_healthy()),
                name: entry.member.name,
                peer_address: entry.member.peer_address,
                api_address: entry.member.api_address,
                leader: entry.leader,
                active: entry.leader && entry.unsealed == Some(true),
                state: entry.unsealed.map(|unsealed| v1::MemberState {
                    sealed: !unsealed,
                    applied_index: entry.applied_index.unwrap_or(0),
                    clock_skew: (entry.id == status.id).then(|| prost_types::Duration {
                        seconds: skew / 1_000,
                        nanos: i32::try_from(skew % 1_000 * 1_000_000).unwrap_or(0),
                    }),
                    version: entry.version.unwrap_or_default(),
                    supported_cluster_version: entry.supported_cluster_version.unwrap_or(0),
                    disk_stalled: entry.impairments.is_some_and(|found| found.disk_stalled),
                    lagging: entry.impairments.is_some_and(|found| found.lagging),
                    suspect: entry.is_suspect,
                }),
            });

            Ok(Some(v1::GetClusterStatusResponse {
                cluster_id: context
                    .instance
                    .state
                    .node
                    .cluster_id()
                    .map_or_else(String::new, hex::encode),
                cluster_name: context.instance.cluster_name.clone(),
                members: members.collect(),
                failure_tolerance: u32::try_from(failure_tolerance).ok(),
                last_state_check: context
                    .instance
                    .state
                    .node
                    .last_state_check()
                    .map(to_finished_check),
                term: status.term,
                cluster_version: status.cluster_version,
                committed_index: status.committed_index,
                cluster_time: Some(timestamp(UnixMillis::new(status.cluster_time_ms))),
                expiration_held_since: paused_since.map(timestamp),
                without_quorum: !context.requester.is_quorum_confirmed,
            }))
        }))
    }
}

/// A new voter is listed as one only once the cluster can rely on its vote.
fn member_role(status: &NodeStatus, member: &MemberStatus) -> v1::MemberRole {
    if member.is_non_voter() {
        v1::MemberRole::NonVoter
    } else if member.voter && !status.is_being_promoted(member) {
        v1::MemberRole::Voter
    } else {
        v1::MemberRole::Learner
    }
}

impl Call for v1::CreateJoinTokenRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::MintJoinToken)
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            check_not_standalone(context.instance)?;

            let ttl = match ttl("ttl", self.ttl.as_ref())?.requested() {
                None => JOIN_TOKEN_TTL_DEFAULT,
                Some(requested) => Duration::from_secs(requested.as_seconds()),
            };
            if ttl > JOIN_TOKEN_TTL_MAX {
                return Err(Error::invalid_argument("ttl: must be at most 24 hours"));
            }

            let now = context.instance.state.node.cluster_time_ms();
            let token = context
                .instance
                .state
                .node
                .mint_join_token(ttl, context.requester.deadline)
                .await?;

            let ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
            Ok(Some(v1::CreateJoinTokenResponse {
                join_token: token.to_string(),
                expire_time: Some(timestamp(UnixMillis::new(now.saturating_add(ms)))),
            }))
        }))
    }
}

impl Call for v1::StepDownRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::StepDown)
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            // A single-node cluster has no other node to transfer leadership to.
            if context
                .instance
                .state
                .node
                .status()
                .is_some_and(|status| status.members.len() == 1)
            {
                return Ok(None);
            }

            // A separate task finishes the transfer even if the caller disconnects.
            let node = context.instance.state.node.clone();
            let transfer = tokio::spawn(async move { node.transfer_leadership(None).await });
            let transfer = transfer
                .await
                .unwrap_or(Err(TransferLeadershipError::Failed));

            let (code, reason) = match &transfer {
                Ok(_) => return Ok(None),
                Err(TransferLeadershipError::NotLeader) => return Err(Error::no_active_node()),
                Err(TransferLeadershipError::NoTarget) => (Code::FailedPrecondition, "NO_TARGET"),
                Err(TransferLeadershipError::Busy) => {
                    (Code::FailedPrecondition, "HAND_OVER_UNDER_WAY")
                }
                Err(TransferLeadershipError::Failed) => (Code::Unavailable, "HAND_OVER_FAILED"),
            };
            let message = transfer
                .err()
                .map_or_else(String::new, |error| error.to_string());
            Err(Error::new(code, reason, message))
        }))
    }
}
