//! Tests the renewal schedule against a model of the server, with a paused clock.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use tenure_proto::v1;
use tokio::time::{Instant, advance, sleep, timeout};

use super::{
    Renewer,
    api::{RenewalApi, TokenGrant},
    event::{Renewable, RenewalEvent},
    plan::{PlanStatus, RenewalOutcome, RenewalPlan, attempt_timeout},
    state::{RenewalSettings, RenewerState},
    tasks,
};
use crate::{call::Client, error::Error, secret::Secret};

const SECOND: Duration = Duration::from_secs(1);

/// A model of the server: leases by ID, and the token under the empty ID.
#[derive(Default)]
struct Model {
    leases: BTreeMap<String, ModelLease>,
    /// Whether all renewals time out.
    down: bool,
    /// The number of TTL lookups that will time out.
    lookup_timeouts: usize,
    /// The error reason with which renewals are rejected, if any.
    reject_reason: Option<&'static str>,
    messages: usize,
    renewals: usize,
}

#[derive(Clone, Copy)]
struct ModelLease {
    ttl: Duration,
    expires_at: Instant,
    max_expires_at: Instant,
}

#[derive(Clone, Default)]
struct Server(Arc<Mutex<Model>>);

impl Server {
    fn grant(&self, id: &str, ttl: Duration, max: Duration) {
        let now = Instant::now();
        let (end, max) = (now + ttl, now + max);
        let lease = ModelLease {
            ttl,
            expires_at: end,
            max_expires_at: max,
        };
        self.0.lock().unwrap().leases.insert(id.to_owned(), lease);
    }

    fn valid_count(&self) -> usize {
        let now = Instant::now();
        let model = self.0.lock().unwrap();
        model
            .leases
            .values()
            .filter(|lease| lease.expires_at > now)
            .count()
    }
}

impl Model {
    fn renew(&mut self, id: &str) -> Result<Duration, &'static str> {
        let now = Instant::now();
        let lease = self
            .leases
            .get_mut(id)
            .filter(|lease| lease.expires_at > now);
        let lease = lease.ok_or("LEASE_NOT_FOUND")?;
        lease.expires_at = (now + lease.ttl).min(lease.max_expires_at);
        self.renewals += 1;
        // Like the server, round down to whole seconds.
        Ok(Duration::from_secs((lease.expires_at - now).as_secs()))
    }

    fn renew_all(&mut self, renewals: &[v1::LeaseRenewal]) -> Vec<v1::LeaseRenewed> {
        let results = renewals.iter().map(|renewal| {
            let (ttl, reason) = match self.renew(&renewal.lease_id) {
                Ok(ttl) => (prost_types::Duration::try_from(ttl).ok(), ""),
                Err(reason) => (None, reason),
            };
            v1::LeaseRenewed {
                lease_id: renewal.lease_id.clone(),
                lease_duration: ttl,
                reason: reason.to_owned(),
                ..v1::LeaseRenewed::default()
            }
        });
        results.collect()
    }
}

impl RenewalApi for Server {
    async fn exchange(
        &mut self,
        message: &v1::KeepAliveRequest,
        limit: Duration,
    ) -> Result<v1::KeepAliveResponse, Error> {
        if self.0.lock().unwrap().down {
            sleep(limit).await;
            return Err(Error::deadline(limit, "a"));
        }
        sleep(Duration::from_millis(5)).await;
        let mut model = self.0.lock().unwrap();
        model.messages += 1;
        if let Some(reason) = model.reject_reason {
            return Err(Error::from_reason(reason, "no"));
        }
        let results = model.renew_all(&message.renewals);
        let tokens = message.tokens.iter().map(|entry| {
            let ttl = if entry.leases_only {
                Ok(None)
            } else {
                model.renew(&entry.token).map(Some)
            };
            let (ttl, reason) = match ttl {
                Ok(ttl) => (ttl, ""),
                Err(_) => (None, "INVALID_TOKEN"),
            };
            v1::TokenRenewed {
                reason: reason.to_owned(),
                lease_duration: ttl.and_then(|ttl| ttl.try_into().ok()),
                results: model.renew_all(&entry.renewals),
                ..v1::TokenRenewed::default()
            }
        });
        let tokens = tokens.collect();
        Ok(v1::KeepAliveResponse { results, tokens })
    }

    async fn renew_token(
        &mut self,
        _increment: Option<Duration>,
        limit: Duration,
    ) -> Result<TokenGrant, Error> {
        if self.0.lock().unwrap().down {
            sleep(limit).await;
            return Err(Error::deadline(limit, "a"));
        }
        let mut model = self.0.lock().unwrap();
        if let Some(reason) = model.reject_reason {
            return Err(Error::from_reason(reason, "no"));
        }
        let ttl = model.renew("");
        Ok(TokenGrant {
            ttl: Some(ttl.map_err(|_| Error::from_reason("INVALID_TOKEN", "no"))?),
            warnings: Vec::new(),
        })
    }

    async fn token_ttl(&mut self, limit: Duration) -> Result<Option<Duration>, Error> {
        let mut model = self.0.lock().unwrap();
        if model.lookup_timeouts > 0 {
            model.lookup_timeouts -= 1;
            return Err(Error::deadline(limit, "a"));
        }
        Ok(model
            .leases
            .get("")
            .map(|lease| lease.expires_at - Instant::now()))
    }
}

/// Spawns the lease renewal task against `server`, and returns its shared state.
fn spawn_lease_task(server: &Server) -> (Arc<RenewerState>, tokio::task::JoinHandle<()>) {
    let state = Arc::new(RenewerState::default());
    let task = tokio::spawn(tasks::renew_leases(Arc::clone(&state), server.clone()));
    (state, task)
}

async fn next_event(state: &RenewerState) -> (Renewable, RenewalEvent) {
    timeout(Duration::from_secs(86_400), state.next())
        .await
        .unwrap()
}

#[tokio::test(start_paused = true)]
async fn renewal_is_due_before_two_thirds_of_the_ttl_with_time_for_failover() {
    for seconds in (1..120).chain([3_600, 2_764_800]) {
        for random in [0, 1, u64::MAX / 3, u64::MAX] {
            let (now, ttl) = (Instant::now(), Duration::from_secs(seconds));
            let mut plan = RenewalPlan::new(now);
            assert_eq!(plan.status_at(now), PlanStatus::Now);
            assert_eq!(
                plan.record_success(now, ttl, random),
                RenewalOutcome::Renewed
            );
            let PlanStatus::Later(Some(at)) = plan.status_at(now) else {
                panic!("{seconds} s: {:?}", plan.status_at(now));
            };
            let wait = at - now;
            let max = ttl * 2 / 3 + Duration::from_nanos(1);
            assert!(wait <= max, "{seconds} s: after {wait:?}");
            assert!(wait >= ttl / 4, "{seconds} s: after {wait:?}");
            let margin = ttl - wait;
            assert!(
                margin >= Duration::from_secs(5).min(ttl * 2 / 3),
                "{seconds} s: {margin:?} left"
            );
            assert_eq!(plan.status_at(at), PlanStatus::Now);
            // Slightly earlier, the renewal may join a batch.
            assert_eq!(plan.status_at(at - wait / 20), PlanStatus::Soon(at));
            assert_eq!(plan.status_at(now + ttl), PlanStatus::Expired);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn max_ttl_is_reported_when_the_ttl_shrinks_and_cleared_when_expiry_advances() {
    let now = Instant::now();
    let mut plan = RenewalPlan::new(now);
    let at = |seconds| now + Duration::from_secs(seconds);
    let secs = Duration::from_secs;
    assert_eq!(
        plan.record_success(at(0), secs(60), 0),
        RenewalOutcome::Renewed
    );
    assert_eq!(
        plan.record_success(at(40), secs(60), 0),
        RenewalOutcome::Renewed
    );
    assert_eq!(
        plan.record_success(at(80), secs(40), 0),
        RenewalOutcome::ReachedMax
    );
    assert_eq!(
        plan.record_success(at(107), secs(13), 0),
        RenewalOutcome::StillAtMax
    );
    // The max TTL is reported again after a failure.
    plan.record_failure(at(110), 0);
    assert_eq!(
        plan.record_success(at(111), secs(8), 0),
        RenewalOutcome::ReachedMax
    );
    assert_eq!(
        plan.record_success(at(118), secs(1), 0),
        RenewalOutcome::StillAtMax
    );
    // This close to the expiry, there is no further renewal.
    assert_eq!(plan.status_at(at(118)), PlanStatus::Later(Some(at(119))));
    // A lowered TTL looks like the max TTL for one renewal only.
    let mut plan = RenewalPlan::new(now);
    assert_eq!(
        plan.record_success(at(0), secs(600), 0),
        RenewalOutcome::Renewed
    );
    assert_eq!(
        plan.record_success(at(400), secs(60), 0),
        RenewalOutcome::ReachedMax
    );
    assert_eq!(
        plan.record_success(at(440), secs(60), 0),
        RenewalOutcome::Renewed
    );
    assert_eq!(
        plan.record_success(at(480), secs(60), 0),
        RenewalOutcome::Renewed
    );
}

#[tokio::test(start_paused = true)]
async fn retries_back_off_and_stop_at_expiry() {
    for (ttl, max) in [(6, 40), (60, 40), (3_600, 140), (2_764_800, 190_000)] {
        let now = Instant::now();
        let mut plan = RenewalPlan::new(now);
        plan.record_success(now, Duration::from_secs(ttl), 7);
        let end = plan.ends_at().unwrap();
        let (mut tries, mut at) = (0, now);
        loop {
            match plan.status_at(at) {
                PlanStatus::Now => {
                    tries += 1;
                    plan.record_failure(at, (u64::MAX / 7).wrapping_mul(tries));
                }
                PlanStatus::Later(Some(next)) | PlanStatus::Soon(next) => {
                    assert!(next > at && next <= end, "{next:?} after {at:?}, {end:?}");
                    at = next;
                }
                PlanStatus::Later(None) => panic!("no retry is scheduled"),
                PlanStatus::Expired => break,
            }
        }
        assert!(at == end && tries > 5 && tries < max, "{ttl} s: {tries}");
    }
    assert_eq!(attempt_timeout(None), Duration::from_secs(10));
    assert_eq!(attempt_timeout(Some(SECOND)), SECOND);
}

#[tokio::test(start_paused = true)]
async fn thousands_of_leases_are_renewed_in_few_messages() {
    let server = Server::default();
    let (state, _task) = spawn_lease_task(&server);
    for number in 0..2_000 {
        let id = format!("{number:04}");
        // Vary the TTLs and start times.
        server.grant(&id, Duration::from_secs(20 + number % 20), 86_400 * SECOND);
        state
            .add_lease(id, None, RenewalSettings::immediate(None))
            .unwrap();
        advance(Duration::from_millis(1)).await;
    }
    for _ in 0..600 {
        sleep(SECOND).await;
        assert_eq!(server.valid_count(), 2_000);
    }
    let (messages, renewals) = {
        let model = server.0.lock().unwrap();
        (model.messages, model.renewals)
    };
    // Over 10 minutes, TTLs of 20 to 39 s are renewed about every 15 to 26 s.
    assert!(renewals > 2_000 * 20 && renewals < 2_000 * 50, "{renewals}");
    assert!(
        messages * 40 < renewals,
        "{renewals} renewals in {messages} messages"
    );
    // Only the latest unread event of each lease is kept.
    let mut event_count = 0;
    while let Ok((_, event)) = timeout(Duration::ZERO, state.next()).await {
        assert!(matches!(event, RenewalEvent::Renewed { .. }), "{event:?}");
        event_count += 1;
    }
    assert_eq!(event_count, 2_000);
}

#[tokio::test(start_paused = true)]
async fn lease_survives_short_outages_and_expires_in_a_long_one() {
    let server = Server::default();
    let (state, _task) = spawn_lease_task(&server);
    server.grant("a", 9 * SECOND, 86_400 * SECOND);
    state
        .add_lease("a".into(), None, RenewalSettings::immediate(None))
        .unwrap();
    assert!(matches!(
        next_event(&state).await.1,
        RenewalEvent::Renewed { .. }
    ));
    // Start the outage at various points in the TTL.
    for wait in 0..40 {
        sleep(Duration::from_millis(100 * wait)).await;
        server.0.lock().unwrap().down = true;
        sleep(Duration::from_millis(3_000)).await;
        server.0.lock().unwrap().down = false;
        sleep(4 * SECOND).await;
        assert_eq!(server.valid_count(), 1, "round {wait}");
        let (_, event) = next_event(&state).await;
        assert!(
            matches!(event, RenewalEvent::Renewed { .. }),
            "{wait}: {event:?}"
        );
    }
    server.0.lock().unwrap().down = true;
    let start = Instant::now();
    let (_, event) = next_event(&state).await;
    let RenewalEvent::Failing { ends_at, .. } = event else {
        panic!("{event:?}");
    };
    let end = loop {
        match next_event(&state).await {
            (_, RenewalEvent::Failing { .. }) => {}
            (_, RenewalEvent::Gone { reason }) => {
                assert_eq!(reason, "EXPIRED");
                break Instant::now();
            }
            event => panic!("{event:?}"),
        }
    };
    let late = end.into_std() - ends_at.unwrap();
    assert!(late <= SECOND && end - start < 10 * SECOND, "{late:?}");
    assert!(end.into_std() >= ends_at.unwrap());
    // The lease expires on the server at the same time or slightly later.
    sleep(Duration::from_millis(10)).await;
    assert_eq!((server.valid_count(), state.lease_count()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn invalid_lease_is_reported_once_and_removed() {
    let server = Server::default();
    let (state, _task) = spawn_lease_task(&server);
    for id in ["a", "b", "c"] {
        server.grant(id, 30 * SECOND, 86_400 * SECOND);
        state
            .add_lease(id.into(), None, RenewalSettings::immediate(None))
            .unwrap();
    }
    state
        .add_lease("never-was".into(), None, RenewalSettings::immediate(None))
        .unwrap();
    sleep(SECOND).await;
    let mut events = BTreeMap::new();
    for _ in 0..4 {
        let (key, event) = next_event(&state).await;
        events.insert(key, event);
    }
    let RenewalEvent::Gone { reason } = &events[&Renewable::Lease("never-was".into())] else {
        panic!("{events:?}");
    };
    assert_eq!(reason, "LEASE_NOT_FOUND");
    // Another client revokes the lease.
    server.0.lock().unwrap().leases.remove("b");
    state.forget(&Renewable::Lease("c".into()));
    let gone = loop {
        match next_event(&state).await {
            (key, RenewalEvent::Gone { reason }) => break (key, reason),
            (_, RenewalEvent::Renewed { .. }) => {}
            event => panic!("{event:?}"),
        }
    };
    let b = (
        Renewable::Lease("b".to_owned()),
        "LEASE_NOT_FOUND".to_owned(),
    );
    assert_eq!(gone, b);
    assert_eq!(state.lease_count(), 1);
    // An invalid token removes all its leases, and no more messages are sent.
    server.0.lock().unwrap().reject_reason = Some("INVALID_TOKEN");
    state
        .add_lease("d".into(), None, RenewalSettings::immediate(None))
        .unwrap();
    sleep(60 * SECOND).await;
    assert_eq!(state.lease_count(), 0);
    let messages = server.0.lock().unwrap().messages;
    sleep(600 * SECOND).await;
    assert_eq!(server.0.lock().unwrap().messages, messages);
}

#[tokio::test(start_paused = true)]
async fn token_is_renewed_to_its_max_ttl_and_then_reported_expired() {
    let server = Server::default();
    server.grant("", 30 * SECOND, 100 * SECOND);
    let (start, state) = (Instant::now(), Arc::new(RenewerState::default()));
    let task = tokio::spawn(tasks::renew_own_token(
        Arc::clone(&state),
        server.clone(),
        None,
    ));
    let mut renewed = 0;
    let ends_at = loop {
        match next_event(&state).await {
            (Renewable::Token, RenewalEvent::Renewed { .. }) => renewed += 1,
            (Renewable::Token, RenewalEvent::ReachedMax { ends_at }) => break ends_at,
            event => panic!("{event:?}"),
        }
    };
    // The last full 30 s TTL is granted within the first 70 s.
    assert!(renewed >= 4, "{renewed}");
    let reported_after = Instant::now() - start;
    assert!(
        reported_after > 70 * SECOND && reported_after < 91 * SECOND,
        "{reported_after:?}"
    );
    let expires_after = ends_at.duration_since(start.into_std());
    assert!(
        expires_after > 98 * SECOND && expires_after <= 100 * SECOND,
        "{expires_after:?}"
    );
    let (_, event) = next_event(&state).await;
    assert!(matches!(&event, RenewalEvent::Gone { reason } if reason == "EXPIRED"));
    let end = Instant::now() - start;
    assert!(end > 98 * SECOND && end <= 101 * SECOND, "{end:?}");
    task.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn non_renewable_token_is_reported() {
    for (ttl, reason) in [
        (None, "NOT_RENEWABLE"),
        (Some(40), "BATCH_TOKEN"),
        // The token was issued before the max TTL was lowered.
        (Some(40), "MAX_TTL_REACHED"),
    ] {
        let server = Server::default();
        server.0.lock().unwrap().reject_reason = Some(reason);
        if let Some(ttl) = ttl {
            server.grant("", ttl * SECOND, ttl * SECOND);
        }
        let (start, state) = (Instant::now(), Arc::new(RenewerState::default()));
        let task = tokio::spawn(tasks::renew_own_token(Arc::clone(&state), server, None));
        let (_, event) = next_event(&state).await;
        let ends_at = match event {
            RenewalEvent::NotRenewable { ends_at } => ends_at,
            RenewalEvent::ReachedMax { ends_at } if reason == "MAX_TTL_REACHED" => Some(ends_at),
            event => panic!("{event:?}"),
        };
        let remaining = ends_at.map(|end| end.duration_since(start.into_std()));
        assert_eq!(remaining, ttl.map(|ttl| ttl * SECOND));
        if ttl.is_some() {
            let (_, event) = next_event(&state).await;
            assert!(matches!(event, RenewalEvent::Gone { .. }), "{event:?}");
        }
        task.await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn failed_ttl_lookup_is_retried() {
    let server = Server::default();
    server.grant("", 40 * SECOND, 40 * SECOND);
    {
        let mut model = server.0.lock().unwrap();
        (model.reject_reason, model.lookup_timeouts) = (Some("BATCH_TOKEN"), 1);
    }
    let state = Arc::new(RenewerState::default());
    let _task = tokio::spawn(tasks::renew_own_token(Arc::clone(&state), server, None));
    let (_, event) = next_event(&state).await;
    assert!(matches!(event, RenewalEvent::Failing { .. }), "{event:?}");
    let (_, event) = next_event(&state).await;
    let has_expiry = matches!(event, RenewalEvent::NotRenewable { ends_at: Some(_) });
    assert!(has_expiry, "{event:?}");
}

#[tokio::test(start_paused = true)]
async fn a_dropped_renewer_leaves_no_task() {
    // The port is reserved, and refuses connections.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let client = Client::builder()
        .address(format!("http://{}", socket.local_addr().unwrap()))
        .token(Secret::new("hvs.canary"))
        .build()
        .unwrap();
    let renewer: Renewer = client.renewer().and_token(None);
    renewer.add_lease("a/lease", None).unwrap();
    let output = format!("{renewer:?}");
    assert!(
        !output.contains("canary") && output.contains("leases: 1"),
        "{output}"
    );
    let state = Arc::downgrade(&renewer.state);
    tokio::task::yield_now().await;
    assert!(state.strong_count() > 1);
    drop(renewer);
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert_eq!(state.strong_count(), 0);
}
