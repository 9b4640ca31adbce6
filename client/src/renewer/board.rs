//! The state that a renewer shares with its tasks: the tokens and leases, their renewal plans, and
//! unread events. Each token or lease has one plan and at most one unread event.

mod answers;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tenure_proto::v1;
use tokio::{sync::Notify, time::Instant};

pub(super) use self::answers::{news, over};
use super::{
    Renewable, RenewalEvent,
    plan::{Due, Plan},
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
    /// Signalled when something is added or rescheduled earlier.
    pub(super) added: Notify,
    /// Signalled when there are new events.
    told: Notify,
}

#[derive(Default)]
struct State {
    leases: BTreeMap<String, Lease>,
    /// Tokens other than the client's own, by name.
    tokens: BTreeMap<String, Token>,
    news: BTreeMap<Renewable, RenewalEvent>,
    /// The keys of `events`, oldest first.
    order: VecDeque<Renewable>,
}

struct Lease {
    /// The name of the owning token, or `None` for the client's own.
    owner: Option<String>,
    /// Responses to messages sent before this time concern an earlier entry, and are ignored.
    kept_at: Instant,
    increment: Option<prost_types::Duration>,
    plan: Plan,
}

struct Token {
    secret: Secret,
    kept_at: Instant,
    plan: Plan,
    leases: BTreeSet<String>,
}

/// The next step for the renewal task.
pub(super) enum Work {
    /// Send this message. `remaining` is the shortest remaining TTL of everything that is still
    /// being renewed, whether or not it is in the message.
    Renew {
        message: v1::KeepAliveRequest,
        asked: Asked,
        left: Option<Duration>,
    },
    /// Sleep until this time, or if `None`, until something is added.
    Rest(Option<Instant>),
}

/// The tokens and leases in a message, in order.
#[derive(Debug, Default)]
pub(super) struct Asked {
    /// Leases of the client's own token.
    pub(super) leases: Vec<String>,
    /// For each other token: its name, whether it is being renewed, and its leases.
    pub(super) tokens: Vec<(String, bool, Vec<String>)>,
}

/// The increment and plan with which a token or lease is added.
pub(super) struct Terms {
    pub(super) increment: Option<prost_types::Duration>,
    pub(super) plan: Plan,
}

impl Terms {
    /// Returns settings for an immediate first renewal.
    pub(super) fn now(increment: Option<prost_types::Duration>) -> Self {
        Self {
            increment,
            plan: Plan::new(Instant::now()),
        }
    }
}

impl RenewerState {
    /// Adds a lease of the token named `owner`, or of the client's own token.
    pub(super) fn keep(&self, id: String, owner: Option<&str>, terms: Terms) -> Result<(), Error> {
        let mut state = self.state();
        state.check_room(state.leases.contains_key(&id))?;
        if let Some(name) = owner {
            let token = state.tokens.get_mut(name);
            let token = token.ok_or_else(|| {
                Error::config("the lease's token has not been added to the renewer")
            })?;
            token.leases.insert(id.clone());
        }
        let lease = Lease {
            owner: owner.map(str::to_owned),
            kept_at: Instant::now(),
            increment: terms.increment,
            plan: terms.plan,
        };
        state.leases.insert(id, lease);
        drop(state);
        self.added.notify_one();
        Ok(())
    }

    /// Adds a token other than the client's own.
    pub(super) fn keep_token(
        &self,
        name: String,
        secret: Secret,
        terms: Terms,
    ) -> Result<(), Error> {
        let mut state = self.state();
        state.check_room(state.tokens.contains_key(&name))?;
        let before = state.tokens.remove(&name);
        let token = Token {
            secret,
            kept_at: Instant::now(),
            plan: terms.plan,
            leases: before.map(|before| before.leases).unwrap_or_default(),
        };
        state.tokens.insert(name, token);
        drop(state);
        self.added.notify_one();
        Ok(())
    }

    /// Schedules a token's leases for immediate renewal.
    pub(super) fn hasten_leases_of(&self, name: &str) {
        let (mut state, now) = (self.state(), Instant::now());
        let State { leases, tokens, .. } = &mut *state;
        for id in tokens.get(name).into_iter().flat_map(|token| &token.leases) {
            if let Some(lease) = leases.get_mut(id) {
                lease.plan.renew_by(now);
            }
        }
        drop(state);
        self.added.notify_one();
    }

    pub(super) fn forget(&self, kept: &Renewable) {
        let mut state = self.state();
        for kept in state.remove(kept) {
            if state.news.remove(&kept).is_some() {
                state.order.retain(|other| *other != kept);
            }
        }
    }

    /// Removes an invalid token or lease and reports it as gone, along with a token's leases.
    pub(super) fn end(&self, kept: &Renewable, reason: &str) {
        self.state().end(kept, reason);
        self.told.notify_waiters();
    }

    pub(super) fn leases(&self) -> usize {
        self.state().leases.len()
    }

    pub(super) async fn next(&self) -> (Renewable, RenewalEvent) {
        loop {
            let told = self.told.notified();
            tokio::pin!(told);
            // Register before checking the queue, so that no notification is missed.
            told.as_mut().enable();
            if let Some(news) = self.state().take() {
                return news;
            }
            told.await;
        }
    }

    pub(super) fn tell(&self, kept: Renewable, news: RenewalEvent) {
        self.state().tell(kept, news);
        self.told.notify_waiters();
    }

    /// Returns the next step. When any renewal is due, those that are nearly due join it, so that
    /// leases granted together stay in one message.
    pub(super) fn work(&self, now: Instant) -> Work {
        let mut state = self.state();
        let (mut wake, mut due, mut ended) = (None::<Instant>, false, Vec::new());
        let mut least = None::<Duration>;
        let mut along: Vec<(Option<Duration>, Part<'_>)> = Vec::new();
        let tokens = state.tokens.iter();
        let tokens = tokens.map(|(name, token)| (Part::Token(name), &token.plan));
        let leases = state.leases.iter();
        let leases = leases.map(|(id, lease)| (Part::Lease(id), &lease.plan));
        for (part, plan) in tokens.chain(leases) {
            // Anything that becomes due during a slow exchange must wait for it, so the shortest
            // TTL limits the timeout.
            let left = plan.left_to_renew(now);
            least = least.into_iter().chain(left).min();
            match plan.due(now) {
                Due::Ended => ended.push(part.kept()),
                Due::Now => {
                    due = true;
                    along.push((plan.left(now), part));
                }
                Due::Along(at) => {
                    along.push((plan.left(now), part));
                    wake = Some(wake.map_or(at, |wake| wake.min(at)));
                }
                Due::Later(Some(at)) => wake = Some(wake.map_or(at, |wake| wake.min(at))),
                Due::Later(None) => {}
            }
        }
        let work = if due {
            // Keep the most urgent. An unknown TTL sorts first, because it may run out at any time.
            if along.len() > KEEP_ALIVE_LEASES_MAX {
                along.select_nth_unstable(KEEP_ALIVE_LEASES_MAX);
                along.truncate(KEEP_ALIVE_LEASES_MAX);
            }
            let (message, asked) = state.message(along.into_iter().map(|(_, part)| part));
            Work::Renew {
                message,
                asked,
                left: least,
            }
        } else {
            Work::Rest(wake)
        };
        let told = !ended.is_empty();
        for kept in ended {
            state.end(&kept, EXPIRED);
        }
        drop(state);
        if told {
            self.told.notify_waiters();
        }
        work
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A token or lease in a message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Part<'a> {
    Token(&'a str),
    Lease(&'a str),
}

impl Part<'_> {
    fn kept(self) -> Renewable {
        match self {
            Self::Token(name) => Renewable::NamedToken(name.to_owned()),
            Self::Lease(id) => Renewable::Lease(id.to_owned()),
        }
    }
}

impl State {
    fn check_room(&self, is_kept: bool) -> Result<(), Error> {
        let full = self.leases.len() + self.tokens.len() >= RENEWER_LEASES_MAX && !is_kept;
        match full || self.news.len() > RENEWER_LEASES_MAX {
            true => Err(Error::config(format!(
                "the renewer is full: it holds at most {RENEWER_LEASES_MAX} leases or \
                 unread events"
            ))),
            false => Ok(()),
        }
    }

    /// Builds the message that renews these items, grouping leases by token.
    fn message<'a>(&self, parts: impl Iterator<Item = Part<'a>>) -> (v1::KeepAliveRequest, Asked) {
        let mut own = Vec::new();
        let mut tokens: BTreeMap<&str, (bool, Vec<v1::LeaseRenewal>)> = BTreeMap::new();
        for part in parts {
            match part {
                Part::Token(name) => tokens.entry(name).or_default().0 = true,
                Part::Lease(id) => {
                    let Some(lease) = self.leases.get(id) else {
                        continue;
                    };
                    let renewal = v1::LeaseRenewal {
                        lease_id: id.to_owned(),
                        increment: lease.increment,
                    };
                    match &lease.owner {
                        None => own.push(renewal),
                        Some(name) => tokens.entry(name).or_default().1.push(renewal),
                    }
                }
            }
        }
        let ids = |renewals: &[v1::LeaseRenewal]| {
            let ids = renewals.iter().map(|renewal| renewal.lease_id.clone());
            ids.collect::<Vec<_>>()
        };
        let mut asked = Asked {
            leases: ids(&own),
            tokens: Vec::new(),
        };
        let mut named = Vec::new();
        for (name, (is_renewed, renewals)) in tokens {
            let Some(token) = self.tokens.get(name) else {
                continue;
            };
            (asked.tokens).push((name.to_owned(), is_renewed, ids(&renewals)));
            named.push(v1::TokenRenewal {
                token: token.secret.expose().to_owned(),
                leases_only: !is_renewed,
                increment: None,
                renewals,
            });
        }
        let message = v1::KeepAliveRequest {
            renewals: own,
            tokens: named,
        };
        (message, asked)
    }

    fn take(&mut self) -> Option<(Renewable, RenewalEvent)> {
        let kept = self.order.pop_front()?;
        let news = self.news.remove(&kept)?;
        Some((kept, news))
    }

    fn tell(&mut self, kept: Renewable, news: RenewalEvent) {
        if self.news.insert(kept.clone(), news).is_none() {
            self.order.push_back(kept);
        }
    }

    /// Removes a lease, or a token and its leases. Returns everything that was removed.
    fn remove(&mut self, kept: &Renewable) -> Vec<Renewable> {
        let leases = match kept {
            Renewable::Token => {
                let own = self
                    .leases
                    .iter()
                    .filter(|(_, lease)| lease.owner.is_none());
                own.map(|(id, _)| id.clone()).collect()
            }
            Renewable::NamedToken(name) => match self.tokens.remove(name) {
                Some(token) => token.leases,
                None => return Vec::new(),
            },
            Renewable::Lease(id) => BTreeSet::from([id.clone()]),
        };
        let mut removed = Vec::new();
        if matches!(kept, Renewable::NamedToken(_)) {
            removed.push(kept.clone());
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
    fn end(&mut self, kept: &Renewable, reason: &str) {
        for gone in self.remove(kept) {
            let reason = reason.to_owned();
            self.tell(gone, RenewalEvent::Gone { reason });
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn refused(reason: &str) -> Result<v1::KeepAliveResponse, Error> {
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

    fn asked() -> Asked {
        Asked {
            leases: vec!["a".to_owned()],
            tokens: Vec::new(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_to_what_was_sent_before_it_was_kept_anew_is_not_its_own() {
        let (board, asked) = (RenewerState::default(), asked());
        board.keep("a".into(), None, Terms::now(None)).unwrap();
        let sent = Instant::now();
        advance(SECOND).await;
        board.keep("a".into(), None, Terms::now(None)).unwrap();
        let late = Err(Error::deadline(SECOND, "a"));
        for answer in [refused("LEASE_NOT_FOUND"), late] {
            board.settle(sent, &asked, answer);
            assert!(board.state().take().is_none());
            assert!(matches!(board.work(Instant::now()), Work::Renew { .. }));
        }
        board.settle(Instant::now(), &asked, refused("LEASE_NOT_FOUND"));
        assert_eq!(board.leases(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_beyond_its_maximum_and_was_never_renewed_is_not_gone() {
        let board = RenewerState::default();
        board.keep("a".into(), None, Terms::now(None)).unwrap();
        let answer = refused("LEASE_MAX_TTL_REACHED");
        board.settle(Instant::now(), &asked(), answer);
        let (_, news) = board.next().await;
        assert!(matches!(news, RenewalEvent::NotRenewable { ends_at: None }));
        advance(SECOND).await;
        assert!(matches!(board.work(Instant::now()), Work::Rest(None)));
        assert!(board.state().take().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_exchange_leaves_time_for_what_is_not_in_it() {
        let board = RenewerState::default();
        let given = |life: u32| {
            let now = Instant::now();
            let plan = Plan::given(now, SECOND * life, 0);
            let increment = None;
            Terms { increment, plan }
        };
        board.keep("a".into(), None, Terms::now(None)).unwrap();
        board.keep("short".into(), None, given(15)).unwrap();
        let Work::Renew { asked, left, .. } = board.work(Instant::now()) else {
            panic!("nothing is due");
        };
        assert_eq!(
            (asked.leases, left),
            (vec!["a".to_owned()], Some(SECOND * 15))
        );
    }
}
