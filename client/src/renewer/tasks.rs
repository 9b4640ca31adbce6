//! A renewer's two tasks: one for the client's token, and one for leases and other tokens. Each
//! sleeps until its next renewal is due, and stops when the renewer is dropped.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep_until};
use tonic::Code;

use super::{
    Renewable, RenewalEvent,
    api::{Granted, RenewalApi},
    board::{EXPIRED, RenewerState, Work, news, over},
    plan::{Due, Plan, try_limit},
};
use crate::{
    error::{Error, INVALID_TOKEN},
    retry::chance,
};

/// Renews leases and named tokens until the task is aborted.
pub(super) async fn leases<D: RenewalApi>(board: Arc<RenewerState>, mut api: D) {
    loop {
        let now = Instant::now();
        match board.work(now) {
            Work::Renew {
                message,
                asked,
                left,
            } => {
                let answer = api.exchange(&message, try_limit(left)).await;
                board.settle(now, &asked, answer);
            }
            Work::Rest(None) => board.added.notified().await,
            Work::Rest(Some(at)) => tokio::select! {
                () = board.added.notified() => {}
                () = sleep_until(at) => {}
            },
        }
    }
}

/// Renews the client's token until it is invalid or can no longer be renewed.
pub(super) async fn token<D: RenewalApi>(
    board: Arc<RenewerState>,
    mut api: D,
    increment: Option<Duration>,
) {
    let mut plan = Plan::new(Instant::now());
    loop {
        let now = Instant::now();
        match plan.due(now) {
            Due::Now => {}
            Due::Along(at) | Due::Later(Some(at)) => {
                sleep_until(at).await;
                continue;
            }
            Due::Later(None) => return,
            Due::Ended => return board.tell(Renewable::Token, gone(EXPIRED)),
        }
        let news = match api.token(increment, try_limit(plan.left(now))).await {
            Ok(Granted { life: None, .. }) => {
                plan.over(None);
                Some(RenewalEvent::NotRenewable { ends_at: None })
            }
            Ok(Granted {
                life: Some(life),
                warnings,
            }) => news(plan.granted(now, life, chance()), &plan, warnings),
            Err(error) if error.reason() == Some(INVALID_TOKEN) => {
                return board.tell(Renewable::Token, gone(INVALID_TOKEN));
            }
            Err(error) => Some(refused(&mut plan, &mut api, now, error).await),
        };
        if let Some(news) = news {
            board.tell(Renewable::Token, news);
        }
    }
}

/// Updates the plan after a failed token renewal that was sent at `now`, and returns the event to
/// report.
async fn refused<D: RenewalApi>(
    plan: &mut Plan,
    api: &mut D,
    now: Instant,
    error: Error,
) -> RenewalEvent {
    match error.reason() {
        Some(reason @ ("NOT_RENEWABLE" | "BATCH_TOKEN" | "MAX_TTL_REACHED")) => {
            let at_max = reason == "MAX_TTL_REACHED";
            let mut ends_at = plan.ends_at().filter(|_| at_max);
            if ends_at.is_none() {
                match api.token_life(try_limit(None)).await {
                    Ok(life) => ends_at = life.map(|life| now + life),
                    // Without permission to look itself up, the token is reported with no expiry
                    // time.
                    Err(error) if error.code() == Code::PermissionDenied => {}
                    Err(error) => return failing(plan, error),
                }
            }
            plan.over(ends_at);
            over(at_max, ends_at)
        }
        _ => failing(plan, error),
    }
}

fn failing(plan: &mut Plan, error: Error) -> RenewalEvent {
    plan.failed(Instant::now(), chance());
    RenewalEvent::Failing {
        error,
        ends_at: plan.ends_at().map(Instant::into_std),
    }
}

fn gone(reason: &str) -> RenewalEvent {
    RenewalEvent::Gone {
        reason: reason.to_owned(),
    }
}
