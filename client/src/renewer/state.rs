//! The state that a renewer shares with its tasks: the tokens and leases, their renewal plans, and
//! unread events. Each token or lease has one plan and at most one unread event.

mod responses;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tenure_proto::v1;
use tokio::{sync::Notify, time::Instant};

pub(super) use self::responses::{not_renewable_event, renewal_event};
use super::{
    event::{Renewable, RenewalEvent},
    plan::{PlanStatus, RenewalPlan},
};
use crate::{
    error::Error,
    limits::{KEEP_ALIVE_LEASES_MAX, RENEWER_LEASES_MAX},
    secret::Secret,
};

/// The reason reported when a TTL runs out locally.
pub(super) const EXPIRED: &str = "EXPIRED";

#[derive(Default)]
pub(super) struct RenewerState {
    state: Mutex<State>,
    /// Signalled when a token or lease is added, or its renewal is moved earlier.
    pub(super) schedule_changed: Notify,
    /// Signalled when there are new events.
    event_ready: Notify,
}

#[derive(Default)]
struct State {
    leases: BTreeMap<String, Lease>,
    /// Tokens other than the client's own, by name.
    tokens: BTreeMap<String, Token>,
    events: BTreeMap<Renewable, RenewalEvent>,
    /// The keys of `events`, oldest first.
    event_order: VecDeque<Renewable>,
}

struct Lease {
    /// The name of the owning token, or `None` for the client's own.
    owner: Option<String>,
    /// Responses to messages sent before this time concern an earlier entry, and are ignored.
    added_at: Instant,
    increment: Option<prost_types::Duration>,
    plan: RenewalPlan,
}

struct Token {
    secret: Secret,
    added_at: Instant,
    plan: RenewalPlan,
    leases: BTreeSet<String>,
}

/// The next step for the renewal task.
pub(super) enum NextStep {
    /// Send this message. `remaining` is the shortest remaining TTL of everything that is still
    /// being renewed, whether or not it is in the message.
    Renew {
        message: v1::KeepAliveRequest,
        contents: BatchContents,
        remaining: Option<Duration>,
    },
    /// Sleep until this time, or if `None`, until something is added.
    Sleep(Option<Instant>),
}

/// The tokens and leases in a message, in order.
#[derive(Debug, Default)]
pub(super) struct BatchContents {
    /// Leases of the client's own token.
    pub(super) leases: Vec<String>,
    /// For each other token: its name, whether it is being renewed, and its leases.
    pub(super) tokens: Vec<(String, bool, Vec<String>)>,
}

/// The increment and plan with which a token or lease is added.
pub(super) struct RenewalSettings {
    pub(super) increment: Option<prost_types::Duration>,
    pub(super) plan: RenewalPlan,
}

impl RenewalSettings {
    /// Returns settings for an immediate first renewal.
    pub(super) fn immediate(increment: Option<prost_types::Duration>) -> Self {
        Self {
            increment,
            plan: RenewalPlan::new(Instant::now()),
        }
    }
}

impl RenewerState {
    /// Adds a lease of the token named `owner`, or of the client's own token.
    pub(super) fn add_lease(
        &self,
        id: String,
        owner: Option<&str>,
        settings: RenewalSettings,
    ) -> Result<(), Error> {
        let mut state = self.lock();
        state.check_capacity(state.leases.contains_key(&id))?;
        if let Some(name) = owner {
            let token = state.tokens.get_mut(name);
            let token = token.ok_or_else(|| {
                Error::config("the lease's token has not been added to the renewer")
            })?;
            token.leases.insert(id.clone());
        }

        let lease = Lease {
            owner: owner.map(str::to_owned),
            added_at: Instant::now(),
            increment: settings.increment,
            plan: settings.plan,
        };
        let previous = state.leases.insert(id.clone(), lease);
        if let Some(name) = previous.and_then(|lease| lease.owner)
            && owner != Some(name.as_str())
            && let Some(token) = state.tokens.get_mut(&name)
        {
            token.leases.remove(&id);
        }
        drop(state);

        self.schedule_changed.notify_one();
        Ok(())
    }

    /// Adds a token other than the client's own.
    pub(super) fn add_token(
        &self,
        name: String,
        secret: Secret,
        settings: RenewalSettings,
    ) -> Result<(), Error> {
        let mut state = self.lock();
        state.check_capacity(state.tokens.contains_key(&name))?;
        let previous = state.tokens.remove(&name);
        let token = Token {
            secret,
            added_at: Instant::now(),
            plan: settings.plan,
            leases: previous.map(|previous| previous.leases).unwrap_or_default(),
        };
        state.tokens.insert(name, token);
        drop(state);
        self.schedule_changed.notify_one();
        Ok(())
    }

    /// Schedules a token's leases for immediate renewal.
    pub(super) fn renew_leases_now(&self, name: &str) {
        let mut state = self.lock();
        let now = Instant::now();
        let State { leases, tokens, .. } = &mut *state;
        for id in tokens.get(name).into_iter().flat_map(|token| &token.leases) {
            if let Some(lease) = leases.get_mut(id) {
                lease.plan.renew_by(now);
            }
        }
        drop(state);
        self.schedule_changed.notify_one();
    }

    pub(super) fn forget(&self, key: &Renewable) {
        let mut state = self.lock();
        for key in state.remove(key) {
            if state.events.remove(&key).is_some() {
                state.event_order.retain(|other| *other != key);
            }
        }
    }

    /// Removes an invalid token or lease and reports it as gone, along with a token's leases.
    pub(super) fn mark_gone(&self, key: &Renewable, reason: &str) {
        self.lock().mark_gone(key, reason);
        self.event_ready.notify_waiters();
    }

    pub(super) fn lease_count(&self) -> usize {
        self.lock().leases.len()
    }

    pub(super) async fn next(&self) -> (Renewable, RenewalEvent) {
        loop {
            let notified = self.event_ready.notified();
            tokio::pin!(notified);
            // Register before checking the queue, so that no notification is missed.
            notified.as_mut().enable();
            if let Some(event) = self.lock().pop_event() {
                return event;
            }
            notified.await;
        }
    }

    pub(super) fn emit(&self, key: Renewable, event: RenewalEvent) {
        self.lock().emit(key, event);
        self.event_ready.notify_waiters();
    }

    /// Returns the next step. When any renewal is due, those that are nearly due join it, so that
    /// leases granted together stay in one message.
    pub(super) fn next_step(&self, now: Instant) -> NextStep {
        let mut state = self.lock();
        let mut wake_at = None::<Instant>;
        let mut any_due = false;
        let mut expired = Vec::new();
        let mut min_ttl = None::<Duration>;
        let mut batch: Vec<(Option<Duration>, BatchItem<'_>)> = Vec::new();

        let tokens = state
            .tokens
            .iter()
            .map(|(name, token)| (BatchItem::Token(name), &token.plan));
        let leases = state
            .leases
            .iter()
            .map(|(id, lease)| (BatchItem::Lease(id), &lease.plan));
        for (item, plan) in tokens.chain(leases) {
            // A renewal that becomes due while a request is in flight must wait for that request,
            // so the shortest remaining TTL of all entries limits the request's timeout.
            let remaining = plan.remaining_if_renewable(now);
            min_ttl = min_ttl.into_iter().chain(remaining).min();

            match plan.status_at(now) {
                PlanStatus::Expired => expired.push(item.to_renewable()),
                PlanStatus::Now => {
                    any_due = true;
                    batch.push((plan.remaining(now), item));
                }
                PlanStatus::Soon(at) => {
                    batch.push((plan.remaining(now), item));
                    wake_at = Some(wake_at.map_or(at, |wake_at| wake_at.min(at)));
                }
                PlanStatus::Later(Some(at)) => {
                    wake_at = Some(wake_at.map_or(at, |wake_at| wake_at.min(at)))
                }
                PlanStatus::Later(None) => {}
            }
        }

        let step = if any_due {
            // Keep the most urgent. An unknown TTL sorts first, because it may run out at any time.
            if batch.len() > KEEP_ALIVE_LEASES_MAX {
                batch.select_nth_unstable(KEEP_ALIVE_LEASES_MAX);
                batch.truncate(KEEP_ALIVE_LEASES_MAX);
            }
            let (message, contents) = state.build_message(batch.into_iter().map(|(_, item)| item));
            NextStep::Renew {
                message,
                contents,
                remaining: min_ttl,
            }
        } else {
            NextStep::Sleep(wake_at)
        };

        let has_events = !expired.is_empty();
        for key in expired {
            state.mark_gone(&key, EXPIRED);
        }
        drop(state);

        if has_events {
            self.event_ready.notify_waiters();
        }
        step
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A token or lease in a message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum BatchItem<'a> {
    Token(&'a str),
    Lease(&'a str),
}

impl BatchItem<'_> {
    fn to_renewable(self) -> Renewable {
        match self {
            Self::Token(name) => Renewable::NamedToken(name.to_owned()),
            Self::Lease(id) => Renewable::Lease(id.to_owned()),
        }
    }
}

impl State {
    fn check_capacity(&self, is_present: bool) -> Result<(), Error> {
        let full = self.leases.len() + self.tokens.len() >= RENEWER_LEASES_MAX && !is_present;
        if full || self.events.len() > RENEWER_LEASES_MAX {
            return Err(Error::config(format!(
                "the renewer is full: it holds at most {RENEWER_LEASES_MAX} leases or \
                 unread events"
            )));
        }
        Ok(())
    }

    /// Builds the message that renews these items, grouping leases by token.
    fn build_message<'a>(
        &self,
        items: impl Iterator<Item = BatchItem<'a>>,
    ) -> (v1::KeepAliveRequest, BatchContents) {
        let mut own_leases = Vec::new();
        let mut tokens: BTreeMap<&str, (bool, Vec<v1::LeaseRenewal>)> = BTreeMap::new();
        for item in items {
            match item {
                BatchItem::Token(name) => tokens.entry(name).or_default().0 = true,
                BatchItem::Lease(id) => {
                    let Some(lease) = self.leases.get(id) else {
                        continue;
                    };
                    let renewal = v1::LeaseRenewal {
                        lease_id: id.to_owned(),
                        increment: lease.increment,
                    };
                    match &lease.owner {
                        None => own_leases.push(renewal),
                        Some(name) => tokens.entry(name).or_default().1.push(renewal),
                    }
                }
            }
        }

        let ids = |renewals: &[v1::LeaseRenewal]| {
            renewals
                .iter()
                .map(|renewal| renewal.lease_id.clone())
                .collect::<Vec<_>>()
        };
        let mut contents = BatchContents {
            leases: ids(&own_leases),
            tokens: Vec::new(),
        };

        let mut token_renewals = Vec::new();
        for (name, (is_renewed, renewals)) in tokens {
            let Some(token) = self.tokens.get(name) else {
                continue;
            };
            contents
                .tokens
                .push((name.to_owned(), is_renewed, ids(&renewals)));
            token_renewals.push(v1::TokenRenewal {
                token: token.secret.expose().to_owned(),
                leases_only: !is_renewed,
                increment: None,
                renewals,
            });
        }

        let message = v1::KeepAliveRequest {
            renewals: own_leases,
            tokens: token_renewals,
        };
        (message, contents)
    }

    fn pop_event(&mut self) -> Option<(Renewable, RenewalEvent)> {
        let key = self.event_order.pop_front()?;
        let event = self.events.remove(&key)?;
        Some((key, event))
    }

    fn emit(&mut self, key: Renewable, event: RenewalEvent) {
        if self.events.insert(key.clone(), event).is_none() {
            self.event_order.push_back(key);
        }
    }

    /// Removes a lease, or a token and its leases. Returns everything that was removed.
    fn remove(&mut self, key: &Renewable) -> Vec<Renewable> {
        let leases = match key {
            Renewable::Token => self
                .leases
                .iter()
                .filter(|(_, lease)| lease.owner.is_none())
                .map(|(id, _)| id.clone())
                .collect(),
            Renewable::NamedToken(name) => match self.tokens.remove(name) {
                Some(token) => token.leases,
                None => return Vec::new(),
            },
            Renewable::Lease(id) => BTreeSet::from([id.clone()]),
        };

        let mut removed = Vec::new();
        if matches!(key, Renewable::NamedToken(_)) {
            removed.push(key.clone());
        }
        for id in leases {
            let Some(lease) = self.leases.remove(&id) else {
                continue;
            };
            if let Some(token) = lease.owner.and_then(|name| self.tokens.get_mut(&name)) {
                token.leases.remove(&id);
            }
            removed.push(Renewable::Lease(id));
        }

        removed
    }

    /// Removes a lease, or a token and its leases, and emits `Gone` for each.
    fn mark_gone(&mut self, key: &Renewable, reason: &str) {
        for gone in self.remove(key) {
            let reason = reason.to_owned();
            self.emit(gone, RenewalEvent::Gone { reason });
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn failed_renewal(reason: &str) -> Result<v1::KeepAliveResponse, Error> {
        let result = v1::LeaseRenewed {
            lease_id: "a".to_owned(),
            reason: reason.to_owned(),
            ..v1::LeaseRenewed::default()
        };
        Ok(v1::KeepAliveResponse {
            results: vec![result],
            tokens: Vec::new(),
        })
    }

    fn batch_contents() -> BatchContents {
        BatchContents {
            leases: vec!["a".to_owned()],
            tokens: Vec::new(),
        }
    }

    #[tokio::test]
    async fn a_lease_is_removed_only_with_its_current_token() {
        let settings = || RenewalSettings::immediate(None);

        for (new_owner, remaining) in [(None, 1), (Some("old"), 0)] {
            let state = RenewerState::default();
            state
                .add_token("old".into(), Secret::new("token".to_owned()), settings())
                .unwrap();
            state
                .add_lease("a".into(), Some("old"), settings())
                .unwrap();
            state.add_lease("a".into(), new_owner, settings()).unwrap();

            state.lock().remove(&Renewable::NamedToken("old".into()));
            assert_eq!(state.lease_count(), remaining);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stale_response_is_ignored_after_a_lease_is_added_again() {
        let (state, contents) = (RenewerState::default(), batch_contents());
        state
            .add_lease("a".into(), None, RenewalSettings::immediate(None))
            .unwrap();
        let sent = Instant::now();
        advance(SECOND).await;
        state
            .add_lease("a".into(), None, RenewalSettings::immediate(None))
            .unwrap();
        let timed_out = Err(Error::deadline(SECOND, "a"));
        for response in [failed_renewal("LEASE_NOT_FOUND"), timed_out] {
            state.apply_response(sent, &contents, response);
            assert!(state.lock().pop_event().is_none());
            assert!(matches!(
                state.next_step(Instant::now()),
                NextStep::Renew { .. }
            ));
        }
        state.apply_response(Instant::now(), &contents, failed_renewal("LEASE_NOT_FOUND"));
        assert_eq!(state.lease_count(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn lease_at_max_ttl_with_unknown_expiry_is_not_reported_gone() {
        let state = RenewerState::default();
        state
            .add_lease("a".into(), None, RenewalSettings::immediate(None))
            .unwrap();
        let response = failed_renewal("LEASE_MAX_TTL_REACHED");
        state.apply_response(Instant::now(), &batch_contents(), response);
        let (_, event) = state.next().await;
        assert!(matches!(
            event,
            RenewalEvent::NotRenewable { ends_at: None }
        ));
        advance(SECOND).await;
        assert!(matches!(
            state.next_step(Instant::now()),
            NextStep::Sleep(None)
        ));
        assert!(state.lock().pop_event().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn exchange_timeout_accounts_for_leases_outside_the_message() {
        let state = RenewerState::default();
        let with_ttl = |seconds: u32| {
            let now = Instant::now();
            let plan = RenewalPlan::from_ttl(now, SECOND * seconds, 0);
            let increment = None;
            RenewalSettings { increment, plan }
        };
        state
            .add_lease("a".into(), None, RenewalSettings::immediate(None))
            .unwrap();
        state.add_lease("short".into(), None, with_ttl(15)).unwrap();
        let NextStep::Renew {
            contents,
            remaining,
            ..
        } = state.next_step(Instant::now())
        else {
            panic!("nothing is due");
        };
        assert_eq!(
            (contents.leases, remaining),
            (vec!["a".to_owned()], Some(SECOND * 15))
        );
    }
}
