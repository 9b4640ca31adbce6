//! `ClusterService.Fence` and `GetFence`.

use tenure_core::{token::Administer, types::UnixMillis};
use tenure_proto::{
    internal::{FenceProgress, OldMember, Recovery},
    v1,
};
use tenure_raft::{
    fence::{can_fence, is_unresolved},
    node::{FenceError, Node, OtherSurvivor, select_recovery},
};
use tonic::Code;

use super::convert::timestamp;
use crate::{
    error::Error,
    pipeline::{Access, Call, Effect, EffectContext},
};

impl Call for v1::FenceRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::Fence)
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let node = &context.instance.state.node;
            let deadline = context.requester.deadline;

            let changed = if self.dismiss {
                node.dismiss_fence(self.recovery_id, deadline).await
            } else {
                node.request_fence(self.recovery_id, deadline).await
            };

            let recoveries = changed.map_err(to_api_error)?;
            let status = Some(status(node, recoveries, self.recovery_id).await?);
            Ok(Some(v1::FenceResponse { status }))
        }))
    }
}

impl Call for v1::GetFenceRequest {
    const ACCESS: Access = Access::Read;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::ReadFence)
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let node = &context.instance.state.node;

            let status = Some(status(node, node.recoveries()?, self.recovery_id).await?);
            Ok(Some(v1::GetFenceResponse { status }))
        }))
    }
}

fn to_api_error(error: FenceError) -> Error {
    match error {
        FenceError::NotRecovered | FenceError::UnknownRecovery(_) | FenceError::Disabled(_) => {
            Error::new(Code::FailedPrecondition, "NOT_RECOVERED", error.to_string())
        }
        FenceError::Read(error) => error.into(),
        FenceError::Submit(error) => error.into(),
    }
}

/// Returns the status of all recoveries. To be confirmed, it needs the recovery `id` or the last one.
async fn status(
    node: &Node,
    recoveries: Vec<Recovery>,
    id: Option<u64>,
) -> Result<v1::FenceStatus, Error> {
    if recoveries.is_empty() && id.is_none() {
        return Ok(v1::FenceStatus::default());
    }
    let selected = select_recovery(&recoveries, id).map_err(to_api_error)?;

    // The periodic search may not have run since this node, or the other survivor, was unsealed.
    if recoveries.iter().any(is_confirmed) {
        node.search_for_survivors(&recoveries).await;
    }
    let survivors = node.other_survivors();
    let is_contested = !survivors.is_empty();

    Ok(v1::FenceStatus {
        confirmed: is_confirmed(selected) && !is_contested && !recoveries.iter().any(is_unresolved),
        recoveries: recoveries
            .into_iter()
            .map(|recovery| to_recovery(recovery, is_contested))
            .collect(),
        other_survivors: survivors.into_iter().map(to_other_survivor).collect(),
    })
}

fn is_confirmed(recovery: &Recovery) -> bool {
    recovery.progress() == FenceProgress::Confirmed
}

fn to_other_survivor(survivor: OtherSurvivor) -> v1::OtherSurvivor {
    v1::OtherSurvivor {
        name: survivor.name,
        peer_address: survivor.peer_address,
        recovery_id: survivor.recovery_id,
    }
}

fn to_recovery(recovery: Recovery, is_contested: bool) -> v1::Recovery {
    let time = |ms| timestamp(UnixMillis::new(ms));
    let fence = match recovery.progress() {
        FenceProgress::Unspecified if !can_fence(&recovery) => "disabled",
        FenceProgress::Unspecified => "not_requested",
        FenceProgress::Requested => "requested",
        FenceProgress::Confirmed if is_contested => "contested",
        FenceProgress::Confirmed => "confirmed",
        FenceProgress::Dismissed => "dismissed",
        FenceProgress::Rejected => "rejected",
    };

    v1::Recovery {
        id: recovery.id,
        survivor: recovery.survivor.unwrap_or_default().name,
        recover_time: Some(time(recovery.recovered_ms)),
        complete_until: recovery.complete_until_ms.map(time),
        fence: fence.to_owned(),
        old_members: recovery.members.into_values().map(to_old_member).collect(),
    }
}

fn to_old_member(member: OldMember) -> v1::OldMember {
    let node = member.node.unwrap_or_default();

    v1::OldMember {
        name: node.name,
        peer_address: node.peer_address,
        non_voter: node.non_voter,
        fenced: member.receipt.is_some(),
    }
}
