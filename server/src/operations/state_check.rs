//! `ClusterService.StartStateCheck` and `GetStateCheck`.

use tenure_core::{token::Administer, types::UnixMillis};
use tenure_proto::{
    internal::{CheckOutcome, MemberCheck, StateCheckResult},
    v1,
};
use tenure_raft::state_check::Verdict;

use super::convert::timestamp;
use crate::{
    error::Error,
    pipeline::{Access, Call, Effect, EffectContext},
};

impl Call for v1::StartStateCheckRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::StartStateCheck)
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let node = &context.instance.state.node;

            let id = node.start_state_check(context.requester.deadline).await?;
            Ok(Some(v1::StartStateCheckResponse { id }))
        }))
    }
}

impl Call for v1::GetStateCheckRequest {
    // The active node collects the results.
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::ReadStateCheck)
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let node = &context.instance.state.node;

            // In this order, a check that finishes in between is not missing from both.
            let running = node.running_state_check().map(to_running_check);
            let last = node.last_state_check().map(to_finished_check);
            Ok(Some(v1::GetStateCheckResponse { running, last }))
        }))
    }
}

pub(super) fn to_finished_check(check: StateCheckResult) -> v1::StateCheck {
    v1::StateCheck {
        verdict: Verdict::for_check(&check).name().to_owned(),
        finish_time: Some(timestamp(UnixMillis::new(check.finished_ms))),
        last_complete_time: check.last_complete_ms.map(UnixMillis::new).map(timestamp),
        ..to_running_check(check)
    }
}

fn to_running_check(check: StateCheckResult) -> v1::StateCheck {
    v1::StateCheck {
        id: check.id,
        verdict: "running".to_owned(),
        log_index: check.log_index,
        start_time: Some(timestamp(UnixMillis::new(check.started_ms))),
        finish_time: None,
        last_complete_time: None,
        members: check.members.into_iter().map(to_member).collect(),
    }
}

fn to_member(member: MemberCheck) -> v1::CheckedMember {
    let result = match member.outcome() {
        CheckOutcome::Damaged => "damaged",
        _ if member.diverged => "diverged",
        CheckOutcome::Running => "running",
        CheckOutcome::Hashed => "hashed",
        CheckOutcome::Agrees => "agrees",
        CheckOutcome::Outvoted | CheckOutcome::NoMajority => "differs",
        CheckOutcome::Missing | CheckOutcome::Unspecified => "missing",
    };

    v1::CheckedMember {
        node_id: member.node_id,
        name: member.name,
        result: result.to_owned(),
        detail: member.detail,
        digest: hex::encode(member.digest),
        rows: member.rows,
        bytes: member.bytes,
        expected_bytes: member.expected_bytes,
    }
}
