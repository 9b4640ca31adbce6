//! Applies renewal responses to the plans of tokens and leases, and emits the resulting events.

use tenure_proto::v1;
use tokio::time::Instant;

use super::{BatchContents, RenewerState, State};
use crate::{
    error::{Error, INVALID_TOKEN},
    keep_alive::NOT_TRIED,
    renewer::{
        api::to_std_duration,
        event::{Renewable, RenewalEvent},
        plan::{RenewalOutcome, RenewalPlan},
    },
    retry::random_u64,
};

impl RenewerState {
    /// Applies the result of a message that was sent at `sent_at`.
    pub(in crate::renewer) fn apply_response(
        &self,
        sent_at: Instant,
        contents: &BatchContents,
        response: Result<v1::KeepAliveResponse, Error>,
    ) {
        let mut state = self.lock();
        match response {
            Ok(response) => {
                for result in response.results {
                    state.apply_lease_result(sent_at, result);
                }
                for ((name, is_renewed, _), response) in contents.tokens.iter().zip(response.tokens)
                {
                    state.apply_token_result(sent_at, name, *is_renewed, response);
                }
            }
            Err(error) => {
                if error.reason() == Some(INVALID_TOKEN) {
                    // All of the token's leases are invalid, not only those in the message.
                    state.mark_gone(&Renewable::Token, INVALID_TOKEN);
                }

                let leases_of = |(_, _, leases): &(_, _, Vec<String>)| leases.clone();
                let leases = contents.tokens.iter().flat_map(leases_of);
                for id in contents.leases.iter().cloned().chain(leases) {
                    state.record_failure(sent_at, Renewable::Lease(id), &error);
                }
                for (name, _, _) in contents
                    .tokens
                    .iter()
                    .filter(|(_, is_renewed, _)| *is_renewed)
                {
                    state.record_failure(sent_at, Renewable::NamedToken(name.clone()), &error);
                }
            }
        }

        drop(state);
        self.event_ready.notify_waiters();
    }
}

impl State {
    /// Returns the plan that a message sent at `sent_at` applies to. Returns `None` if the entry
    /// has since been removed or added again.
    fn current_plan(&mut self, sent_at: Instant, key: &Renewable) -> Option<&mut RenewalPlan> {
        let (added_at, plan) = match key {
            Renewable::Token => return None,
            Renewable::Lease(id) => {
                let lease = self.leases.get_mut(id)?;
                (lease.added_at, &mut lease.plan)
            }
            Renewable::NamedToken(name) => {
                let token = self.tokens.get_mut(name)?;
                (token.added_at, &mut token.plan)
            }
        };
        (added_at <= sent_at).then_some(plan)
    }

    fn record_failure(&mut self, sent_at: Instant, key: Renewable, error: &Error) {
        let Some(plan) = self.current_plan(sent_at, &key) else {
            return;
        };
        plan.record_failure(Instant::now(), random_u64());
        let event = RenewalEvent::Failing {
            error: error.clone(),
            ends_at: plan.ends_at().map(Instant::into_std),
        };
        self.emit(key, event);
    }

    fn apply_lease_result(&mut self, sent_at: Instant, result: v1::LeaseRenewed) {
        let key = Renewable::Lease(result.lease_id);
        let Some(plan) = self.current_plan(sent_at, &key) else {
            return;
        };

        let event = match result.reason.as_str() {
            "" => {
                let ttl = result
                    .lease_duration
                    .map(to_std_duration)
                    .unwrap_or_default();
                let outcome = plan.record_success(sent_at, ttl, random_u64());
                match renewal_event(outcome, plan, result.warnings) {
                    Some(event) => event,
                    None => return,
                }
            }
            reason @ ("LEASE_NOT_RENEWABLE" | "LEASE_MAX_TTL_REACHED") => {
                let ends_at = plan.ends_at();
                plan.stop_renewing(ends_at);
                // Stop tracking the lease: without an expiry time it would produce no more events,
                // unless the caller reported its revocation.
                if ends_at.is_none() && self.is_own_lease(&key) {
                    self.remove(&key);
                }
                not_renewable_event(reason == "LEASE_MAX_TTL_REACHED", ends_at)
            }
            reason @ ("LEASE_NOT_FOUND" | "INVALID_ARGUMENT") => {
                return self.mark_gone(&key, reason);
            }
            // The message was full, so the lease goes into the next one.
            NOT_TRIED => return,
            reason => {
                let error = Error::from_reason(reason, &result.message);
                return self.record_failure(sent_at, key, &error);
            }
        };

        self.emit(key, event);
    }

    /// Returns whether `key` is a lease of the client's own token.
    fn is_own_lease(&self, key: &Renewable) -> bool {
        let Renewable::Lease(id) = key else {
            return false;
        };
        self.leases
            .get(id)
            .is_some_and(|lease| lease.owner.is_none())
    }

    fn apply_token_result(
        &mut self,
        sent_at: Instant,
        name: &str,
        is_renewed: bool,
        response: v1::TokenRenewed,
    ) {
        let key = Renewable::NamedToken(name.to_owned());
        if response.reason == INVALID_TOKEN {
            let is_current = self.current_plan(sent_at, &key).is_some();
            if is_current {
                self.mark_gone(&key, INVALID_TOKEN);
            }
            return;
        }

        for result in response.results {
            self.apply_lease_result(sent_at, result);
        }

        let Some(plan) = self.current_plan(sent_at, &key).filter(|_| is_renewed) else {
            return;
        };
        let event = match (response.reason.as_str(), response.lease_duration) {
            ("", Some(duration)) => {
                let outcome = plan.record_success(sent_at, to_std_duration(duration), random_u64());
                renewal_event(outcome, plan, response.warnings)
            }
            ("", None) => {
                plan.stop_renewing(None);
                Some(not_renewable_event(false, None))
            }
            (reason @ ("NOT_RENEWABLE" | "BATCH_TOKEN" | "MAX_TTL_REACHED"), _) => {
                let ends_at = plan.ends_at();
                plan.stop_renewing(ends_at);
                Some(not_renewable_event(reason == "MAX_TTL_REACHED", ends_at))
            }
            (reason, _) => {
                let error = Error::from_reason(reason, &response.message);
                return self.record_failure(sent_at, key, &error);
            }
        };

        if let Some(event) = event {
            self.emit(key, event);
        }
    }
}

/// Returns the event for a token or lease that can no longer be renewed. One that was issued before
/// its max TTL was lowered may outlive that limit, so an unknown expiry time is not guessed.
pub(in crate::renewer) fn not_renewable_event(
    at_max: bool,
    ends_at: Option<Instant>,
) -> RenewalEvent {
    let ends_at = ends_at.map(Instant::into_std);
    match ends_at {
        Some(ends_at) if at_max => RenewalEvent::ReachedMax { ends_at },
        _ => RenewalEvent::NotRenewable { ends_at },
    }
}

/// Returns the event for a successful renewal, unless it would repeat the last one.
pub(in crate::renewer) fn renewal_event(
    outcome: RenewalOutcome,
    plan: &RenewalPlan,
    warnings: Vec<String>,
) -> Option<RenewalEvent> {
    let ends_at = plan.ends_at()?.into_std();
    match outcome {
        RenewalOutcome::Renewed => Some(RenewalEvent::Renewed { ends_at, warnings }),
        RenewalOutcome::ReachedMax => Some(RenewalEvent::ReachedMax { ends_at }),
        RenewalOutcome::StillAtMax => None,
    }
}
