//! A renewer's two tasks: one for the client's token, and one for leases and other tokens. Each
//! sleeps until its next renewal is due, and stops when the renewer is dropped.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep_until};
use tonic::Code;

use super::{
    api::{RenewalApi, TokenGrant},
    event::{Renewable, RenewalEvent},
    plan::{PlanStatus, RenewalPlan, attempt_timeout},
    state::{EXPIRED, NextStep, RenewerState, not_renewable_event, renewal_event},
};
use crate::{
    error::{Error, INVALID_TOKEN},
    retry::random_u64,
};

/// Renews leases and named tokens until the task is aborted.
pub(super) async fn renew_leases<D: RenewalApi>(state: Arc<RenewerState>, mut api: D) {
    loop {
        let now = Instant::now();
        match state.next_step(now) {
            NextStep::Renew {
                message,
                contents,
                remaining,
            } => {
                let response = api.exchange(&message, attempt_timeout(remaining)).await;
                state.apply_response(now, &contents, response);
            }
            NextStep::Sleep(None) => state.schedule_changed.notified().await,
            NextStep::Sleep(Some(at)) => tokio::select! {
                () = state.schedule_changed.notified() => {}
                () = sleep_until(at) => {}
            },
        }
    }
}

/// Renews the client's token until it is invalid or can no longer be renewed.
pub(super) async fn renew_own_token<D: RenewalApi>(
    state: Arc<RenewerState>,
    mut api: D,
    increment: Option<Duration>,
) {
    let mut plan = RenewalPlan::new(Instant::now());
    loop {
        let now = Instant::now();
        match plan.status_at(now) {
            PlanStatus::Now => {}
            PlanStatus::Soon(at) | PlanStatus::Later(Some(at)) => {
                sleep_until(at).await;
                continue;
            }
            PlanStatus::Later(None) => return,
            PlanStatus::Expired => return state.emit(Renewable::Token, gone_event(EXPIRED)),
        }

        let event = match api
            .renew_token(increment, attempt_timeout(plan.remaining(now)))
            .await
        {
            Ok(TokenGrant { ttl: None, .. }) => {
                plan.stop_renewing(None);
                Some(RenewalEvent::NotRenewable { ends_at: None })
            }
            Ok(TokenGrant {
                ttl: Some(ttl),
                warnings,
            }) => renewal_event(plan.record_success(now, ttl, random_u64()), &plan, warnings),
            Err(error) if error.reason() == Some(INVALID_TOKEN) => {
                return state.emit(Renewable::Token, gone_event(INVALID_TOKEN));
            }
            Err(error) => Some(handle_token_error(&mut plan, &mut api, now, error).await),
        };

        if let Some(event) = event {
            state.emit(Renewable::Token, event);
        }
    }
}

/// Updates the plan after a failed token renewal that was sent at `now`, and returns the event to
/// report.
async fn handle_token_error<D: RenewalApi>(
    plan: &mut RenewalPlan,
    api: &mut D,
    now: Instant,
    error: Error,
) -> RenewalEvent {
    match error.reason() {
        Some(reason @ ("NOT_RENEWABLE" | "BATCH_TOKEN" | "MAX_TTL_REACHED")) => {
            let at_max = reason == "MAX_TTL_REACHED";
            let mut ends_at = plan.ends_at().filter(|_| at_max);
            if ends_at.is_none() {
                match api.token_ttl(attempt_timeout(None)).await {
                    Ok(ttl) => ends_at = ttl.map(|ttl| now + ttl),
                    // Without permission to look itself up, the token is reported with no expiry
                    // time.
                    Err(error) if error.code() == Code::PermissionDenied => {}
                    Err(error) => return record_failed_renewal(plan, error),
                }
            }
            plan.stop_renewing(ends_at);
            not_renewable_event(at_max, ends_at)
        }
        _ => record_failed_renewal(plan, error),
    }
}

fn record_failed_renewal(plan: &mut RenewalPlan, error: Error) -> RenewalEvent {
    plan.record_failure(Instant::now(), random_u64());
    RenewalEvent::Failing {
        error,
        ends_at: plan.ends_at().map(Instant::into_std),
    }
}

fn gone_event(reason: &str) -> RenewalEvent {
    RenewalEvent::Gone {
        reason: reason.to_owned(),
    }
}
