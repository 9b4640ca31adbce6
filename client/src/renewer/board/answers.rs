//! Applies renewal responses to the plans of tokens and leases, and emits the resulting events.

use tenure_proto::v1;
use tokio::time::Instant;

use super::{Asked, RenewerState, State};
use crate::{
    error::{Error, INVALID_TOKEN},
    keep_alive::NOT_TRIED,
    renewer::{
        Renewable, RenewalEvent,
        api::life,
        plan::{Answer, Plan},
    },
    retry::chance,
};

impl RenewerState {
    /// Applies the result of a message that was sent at `sent`.
    pub(in crate::renewer) fn settle(
        &self,
        sent: Instant,
        asked: &Asked,
        answer: Result<v1::KeepAliveResponse, Error>,
    ) {
        let mut state = self.state();
        match answer {
            Ok(answer) => {
                for result in answer.results {
                    state.settle(sent, result);
                }
                for ((name, is_renewed, _), answer) in asked.tokens.iter().zip(answer.tokens) {
                    state.settle_token(sent, name, *is_renewed, answer);
                }
            }
            Err(error) => {
                if error.reason() == Some(INVALID_TOKEN) {
                    // All of the token's leases are invalid, not only those in the message.
                    state.end(&Renewable::Token, INVALID_TOKEN);
                }
                let leases_of = |(_, _, leases): &(_, _, Vec<String>)| leases.clone();
                let leases = asked.tokens.iter().flat_map(leases_of);
                for id in asked.leases.iter().cloned().chain(leases) {
                    state.failing(sent, Renewable::Lease(id), &error);
                }
                for (name, _, _) in asked.tokens.iter().filter(|(_, is_renewed, _)| *is_renewed) {
                    state.failing(sent, Renewable::NamedToken(name.clone()), &error);
                }
            }
        }
        drop(state);
        self.told.notify_waiters();
    }
}

impl State {
    /// Returns the plan that a message sent at `sent` applies to. Returns `None` if the entry has
    /// since been removed or added again.
    fn asked(&mut self, sent: Instant, kept: &Renewable) -> Option<&mut Plan> {
        let (kept_at, plan) = match kept {
            Renewable::Token => return None,
            Renewable::Lease(id) => {
                let lease = self.leases.get_mut(id)?;
                (lease.kept_at, &mut lease.plan)
            }
            Renewable::NamedToken(name) => {
                let token = self.tokens.get_mut(name)?;
                (token.kept_at, &mut token.plan)
            }
        };
        (kept_at <= sent).then_some(plan)
    }

    fn failing(&mut self, sent: Instant, kept: Renewable, error: &Error) {
        let Some(plan) = self.asked(sent, &kept) else {
            return;
        };
        plan.failed(Instant::now(), chance());
        let news = RenewalEvent::Failing {
            error: error.clone(),
            ends_at: plan.ends_at().map(Instant::into_std),
        };
        self.tell(kept, news);
    }

    fn settle(&mut self, sent: Instant, result: v1::LeaseRenewed) {
        let kept = Renewable::Lease(result.lease_id);
        let Some(plan) = self.asked(sent, &kept) else {
            return;
        };
        let news = match result.reason.as_str() {
            "" => {
                let life = result.lease_duration.map(life).unwrap_or_default();
                let answer = plan.granted(sent, life, chance());
                match news(answer, plan, result.warnings) {
                    Some(news) => news,
                    None => return,
                }
            }
            reason @ ("LEASE_NOT_RENEWABLE" | "LEASE_MAX_TTL_REACHED") => {
                let ends_at = plan.ends_at();
                plan.over(ends_at);
                // Without an expiry time there will be no more events, unless the caller reports
                // the revocation.
                if ends_at.is_none() && self.is_own(&kept) {
                    self.remove(&kept);
                }
                over(reason == "LEASE_MAX_TTL_REACHED", ends_at)
            }
            reason @ ("LEASE_NOT_FOUND" | "INVALID_ARGUMENT") => return self.end(&kept, reason),
            // The message was full, so the lease goes into the next one.
            NOT_TRIED => return,
            reason => {
                let error = Error::of_reason(reason, &result.message);
                return self.failing(sent, kept, &error);
            }
        };
        self.tell(kept, news);
    }

    /// Returns whether `key` is a lease of the client's own token.
    fn is_own(&self, kept: &Renewable) -> bool {
        let Renewable::Lease(id) = kept else {
            return false;
        };
        (self.leases.get(id)).is_some_and(|lease| lease.owner.is_none())
    }

    fn settle_token(
        &mut self,
        sent: Instant,
        name: &str,
        is_renewed: bool,
        answer: v1::TokenRenewed,
    ) {
        let kept = Renewable::NamedToken(name.to_owned());
        if answer.reason == INVALID_TOKEN {
            let is_kept = self.asked(sent, &kept).is_some();
            return if is_kept {
                self.end(&kept, INVALID_TOKEN)
            };
        }
        for result in answer.results {
            self.settle(sent, result);
        }
        let Some(plan) = self.asked(sent, &kept).filter(|_| is_renewed) else {
            return;
        };
        let news = match (answer.reason.as_str(), answer.lease_duration) {
            ("", Some(duration)) => {
                let given = plan.granted(sent, life(duration), chance());
                news(given, plan, answer.warnings)
            }
            ("", None) => {
                plan.over(None);
                Some(over(false, None))
            }
            (reason @ ("NOT_RENEWABLE" | "BATCH_TOKEN" | "MAX_TTL_REACHED"), _) => {
                let ends_at = plan.ends_at();
                plan.over(ends_at);
                Some(over(reason == "MAX_TTL_REACHED", ends_at))
            }
            (reason, _) => {
                let error = Error::of_reason(reason, &answer.message);
                return self.failing(sent, kept, &error);
            }
        };
        if let Some(news) = news {
            self.tell(kept, news);
        }
    }
}

/// Returns the event for a token or lease that can no longer be renewed. One that was issued before
/// its max TTL was lowered may outlive that limit, so an unknown expiry time is not guessed.
pub(in crate::renewer) fn over(at_max: bool, ends_at: Option<Instant>) -> RenewalEvent {
    let ends_at = ends_at.map(Instant::into_std);
    match ends_at {
        Some(ends_at) if at_max => RenewalEvent::ReachedMax { ends_at },
        _ => RenewalEvent::NotRenewable { ends_at },
    }
}

/// Returns the event for a successful renewal, unless it would repeat the last one.
pub(in crate::renewer) fn news(
    answer: Answer,
    plan: &Plan,
    warnings: Vec<String>,
) -> Option<RenewalEvent> {
    let ends_at = plan.ends_at()?.into_std();
    match answer {
        Answer::Renewed => Some(RenewalEvent::Renewed { ends_at, warnings }),
        Answer::ReachedMax => Some(RenewalEvent::ReachedMax { ends_at }),
        Answer::StillAtMax => None,
    }
}
