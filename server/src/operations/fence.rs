//! `ClusterService.Fence` and `GetFence`.

use tenure_core::{token::Administer, types::UnixMillis};
use tenure_proto::{
    internal::{FenceProgress, OldMember, Recovery},
    v1,
};
use tenure_raft::{fence::awaits_fence, node::FenceError};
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
                node.dismiss_fence(deadline).await
            } else {
                node.request_fence(deadline).await
            };

            let status = Some(to_status(changed.map_err(to_api_error)?));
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
            let status = Some(to_status(context.instance.state.node.recoveries()?));
            Ok(Some(v1::GetFenceResponse { status }))
        }))
    }
}

fn to_api_error(error: FenceError) -> Error {
    match error {
        FenceError::NotRecovered => {
            Error::new(Code::FailedPrecondition, "NOT_RECOVERED", error.to_string())
        }
        FenceError::Read(error) => error.into(),
        FenceError::Submit(error) => error.into(),
    }
}

fn to_status(recoveries: Vec<Recovery>) -> v1::FenceStatus {
    let last = recoveries.last().map(Recovery::progress);

    v1::FenceStatus {
        confirmed: last == Some(FenceProgress::Confirmed) && !recoveries.iter().any(awaits_fence),
        recoveries: recoveries.into_iter().map(to_recovery).collect(),
    }
}

fn to_recovery(recovery: Recovery) -> v1::Recovery {
    let time = |ms| timestamp(UnixMillis::new(ms));
    let fence = match recovery.progress() {
        FenceProgress::Unspecified => "not_requested",
        FenceProgress::Requested => "requested",
        FenceProgress::Confirmed => "confirmed",
        FenceProgress::Dismissed => "dismissed",
        FenceProgress::Rejected => "rejected",
    };

    v1::Recovery {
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
