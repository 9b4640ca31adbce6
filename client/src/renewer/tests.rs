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
    Renewable, RenewalEvent, Renewer,
    api::{Granted, RenewalApi},
    board::{RenewerState, Terms},
    plan::{Answer, Due, Plan, try_limit},
    tasks,
};
use crate::{call::Client, error::Error, secret::Secret};

const SECOND: Duration = Duration::from_secs(1);

/// A model of the server: leases by ID, and the token under the empty ID.
#[derive(Default)]
struct Model {
    ends: BTreeMap<String, Life>,
    /// Whether all renewals time out.
    down: bool,
    /// The number of TTL lookups that will time out.
    silences: usize,
    /// The error reason with which renewals are rejected, if any.
    refuses: Option<&'static str>,
    messages: usize,
    renewals: usize,
}

#[derive(Clone, Copy)]
struct Life {
    ttl: Duration,
    end: Instant,
    max: Instant,
}

#[derive(Clone, Default)]
struct Server(Arc<Mutex<Model>>);

impl Server {
    fn grant(&self, id: &str, ttl: Duration, max: Duration) {
        let now = Instant::now();
        let (end, max) = (now + ttl, now + max);
        let life = Life { ttl, end, max };
        self.0.lock().unwrap().ends.insert(id.to_owned(), life);
    }

    fn lives(&self) -> usize {
        let now = Instant::now();
        let model = self.0.lock().unwrap();
        model.ends.values().filter(|life| life.end > now).count()
    }
}

impl Model {
    fn renew(&mut self, id: &str) -> Result<Duration, &'static str> {
        let now = Instant::now();
        let life = self.ends.get_mut(id).filter(|life| life.end > now);
        let life = life.ok_or("LEASE_NOT_FOUND")?;
        life.end = (now + life.ttl).min(life.max);
        self.renewals += 1;
        // Like the server, round down to whole seconds.
        Ok(Duration::from_secs((life.end - now).as_secs()))
    }

    fn renew_all(&mut self, renewals: &[v1::LeaseRenewal]) -> Vec<v1::LeaseRenewed> {
        let results = renewals.iter().map(|renewal| {
            let (life, reason) = match self.renew(&renewal.lease_id) {
                Ok(life) => (prost_types::Duration::try_from(life).ok(), ""),
                Err(reason) => (None, reason),
            };
            v1::LeaseRenewed {
                lease_id: renewal.lease_id.clone(),
                lease_duration: life,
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
        if let Some(reason) = model.refuses {
            return Err(Error::of_reason(reason, "no"));
        }
        let results = model.renew_all(&message.renewals);
        let tokens = message.tokens.iter().map(|part| {
            let life = match part.leases_only {
                true => Ok(None),
                false => model.renew(&part.token).map(Some),
            };
            let (life, reason) = match life {
                Ok(life) => (life, ""),
                Err(_) => (None, "INVALID_TOKEN"),
            };
            v1::TokenRenewed {
                reason: reason.to_owned(),
                lease_duration: life.and_then(|life| life.try_into().ok()),
                results: model.renew_all(&part.renewals),
                ..v1::TokenRenewed::default()
            }
        });
        let tokens = tokens.collect();
        Ok(v1::KeepAliveResponse { results, tokens })
    }

    async fn token(
        &mut self,
        _increment: Option<Duration>,
        limit: Duration,
    ) -> Result<Granted, Error> {
        if self.0.lock().unwrap().down {
            sleep(limit).await;
            return Err(Error::deadline(limit, "a"));
        }
        let mut model = self.0.lock().unwrap();
        if let Some(reason) = model.refuses {
            return Err(Error::of_reason(reason, "no"));
        }
        let life = model.renew("");
        Ok(Granted {
            life: Some(life.map_err(|_| Error::of_reason("INVALID_TOKEN", "no"))?),
            warnings: Vec::new(),
        })
    }

    async fn token_life(&mut self, limit: Duration) -> Result<Option<Duration>, Error> {
        let mut model = self.0.lock().unwrap();
        if model.silences > 0 {
            model.silences -= 1;
            return Err(Error::deadline(limit, "a"));
        }
        Ok(model.ends.get("").map(|life| life.end - Instant::now()))
    }
}

/// Spawns the lease renewal task against `server`, and returns its shared state.
fn keeping(server: &Server) -> (Arc<RenewerState>, tokio::task::JoinHandle<()>) {
    let board = Arc::new(RenewerState::default());
    let task = tokio::spawn(tasks::leases(Arc::clone(&board), server.clone()));
    (board, task)
}

async fn next(board: &RenewerState) -> (Renewable, RenewalEvent) {
    timeout(Duration::from_secs(86_400), board.next())
        .await
        .unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_life_is_renewed_before_two_thirds_and_leaves_room_for_a_failover() {
    for seconds in (1..120).chain([3_600, 2_764_800]) {
        for chance in [0, 1, u64::MAX / 3, u64::MAX] {
            let (now, life) = (Instant::now(), Duration::from_secs(seconds));
            let mut plan = Plan::new(now);
            assert_eq!(plan.due(now), Due::Now);
            assert_eq!(plan.granted(now, life, chance), Answer::Renewed);
            let Due::Later(Some(at)) = plan.due(now) else {
                panic!("{seconds} s: {:?}", plan.due(now));
            };
            let wait = at - now;
            let most = life * 2 / 3 + Duration::from_nanos(1);
            assert!(wait <= most, "{seconds} s: after {wait:?}");
            assert!(wait >= life / 4, "{seconds} s: after {wait:?}");
            let room = life - wait;
            assert!(
                room >= Duration::from_secs(5).min(life * 2 / 3),
                "{seconds} s: {room:?} left"
            );
            assert_eq!(plan.due(at), Due::Now);
            // Slightly earlier, the renewal may join a batch.
            assert_eq!(plan.due(at - wait / 20), Due::Along(at));
            assert_eq!(plan.due(now + life), Due::Ended);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_maximum_is_told_when_an_answer_gives_less_and_taken_back_when_the_end_moves() {
    let now = Instant::now();
    let mut plan = Plan::new(now);
    let at = |seconds| now + Duration::from_secs(seconds);
    let lives = Duration::from_secs;
    assert_eq!(plan.granted(at(0), lives(60), 0), Answer::Renewed);
    assert_eq!(plan.granted(at(40), lives(60), 0), Answer::Renewed);
    assert_eq!(plan.granted(at(80), lives(40), 0), Answer::ReachedMax);
    assert_eq!(plan.granted(at(107), lives(13), 0), Answer::StillAtMax);
    // The max TTL is reported again after a failure.
    plan.failed(at(110), 0);
    assert_eq!(plan.granted(at(111), lives(8), 0), Answer::ReachedMax);
    assert_eq!(plan.granted(at(118), lives(1), 0), Answer::StillAtMax);
    // This close to the expiry, there is no further renewal.
    assert_eq!(plan.due(at(118)), Due::Later(Some(at(119))));
    // A lowered TTL looks like the max TTL for one renewal only.
    let mut plan = Plan::new(now);
    assert_eq!(plan.granted(at(0), lives(600), 0), Answer::Renewed);
    assert_eq!(plan.granted(at(400), lives(60), 0), Answer::ReachedMax);
    assert_eq!(plan.granted(at(440), lives(60), 0), Answer::Renewed);
    assert_eq!(plan.granted(at(480), lives(60), 0), Answer::Renewed);
}

#[tokio::test(start_paused = true)]
async fn failures_are_tried_again_ever_later_and_never_past_the_end() {
    for (life, most) in [(6, 40), (60, 40), (3_600, 140), (2_764_800, 190_000)] {
        let now = Instant::now();
        let mut plan = Plan::new(now);
        plan.granted(now, Duration::from_secs(life), 7);
        let end = plan.ends_at().unwrap();
        let (mut tries, mut at) = (0, now);
        loop {
            match plan.due(at) {
                Due::Now => {
                    tries += 1;
                    plan.failed(at, (u64::MAX / 7).wrapping_mul(tries));
                }
                Due::Later(Some(next)) | Due::Along(next) => {
                    assert!(next > at && next <= end, "{next:?} after {at:?}, {end:?}");
                    at = next;
                }
                Due::Later(None) => panic!("no retry is scheduled"),
                Due::Ended => break,
            }
        }
        assert!(at == end && tries > 5 && tries < most, "{life} s: {tries}");
    }
    assert_eq!(try_limit(None), Duration::from_secs(10));
    assert_eq!(try_limit(Some(SECOND)), SECOND);
}

#[tokio::test(start_paused = true)]
async fn thousands_live_on_in_few_messages() {
    let server = Server::default();
    let (board, _task) = keeping(&server);
    for number in 0..2_000 {
        let id = format!("{number:04}");
        // Vary the TTLs and start times.
        server.grant(&id, Duration::from_secs(20 + number % 20), 86_400 * SECOND);
        board.keep(id, None, Terms::now(None)).unwrap();
        advance(Duration::from_millis(1)).await;
    }
    for _ in 0..600 {
        sleep(SECOND).await;
        assert_eq!(server.lives(), 2_000);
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
    let mut told = 0;
    while let Ok((_, news)) = timeout(Duration::ZERO, board.next()).await {
        assert!(matches!(news, RenewalEvent::Renewed { .. }), "{news:?}");
        told += 1;
    }
    assert_eq!(told, 2_000);
}

#[tokio::test(start_paused = true)]
async fn an_outage_is_told_and_outlived() {
    let server = Server::default();
    let (board, _task) = keeping(&server);
    server.grant("a", 9 * SECOND, 86_400 * SECOND);
    board.keep("a".into(), None, Terms::now(None)).unwrap();
    assert!(matches!(next(&board).await.1, RenewalEvent::Renewed { .. }));
    // Start the outage at various points in the TTL.
    for wait in 0..40 {
        sleep(Duration::from_millis(100 * wait)).await;
        server.0.lock().unwrap().down = true;
        sleep(Duration::from_millis(3_000)).await;
        server.0.lock().unwrap().down = false;
        sleep(4 * SECOND).await;
        assert_eq!(server.lives(), 1, "round {wait}");
        let (_, news) = next(&board).await;
        assert!(
            matches!(news, RenewalEvent::Renewed { .. }),
            "{wait}: {news:?}"
        );
    }
    server.0.lock().unwrap().down = true;
    let began = Instant::now();
    let (_, news) = next(&board).await;
    let RenewalEvent::Failing { ends_at, .. } = news else {
        panic!("{news:?}");
    };
    let end = loop {
        match next(&board).await {
            (_, RenewalEvent::Failing { .. }) => {}
            (_, RenewalEvent::Gone { reason }) => {
                assert_eq!(reason, "EXPIRED");
                break Instant::now();
            }
            news => panic!("{news:?}"),
        }
    };
    let late = end.into_std() - ends_at.unwrap();
    assert!(late <= SECOND && end - began < 10 * SECOND, "{late:?}");
    assert!(end.into_std() >= ends_at.unwrap());
    // The lease expires on the server at the same time or slightly later.
    sleep(Duration::from_millis(10)).await;
    assert_eq!((server.lives(), board.leases()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn what_is_gone_is_told_once_and_kept_no_longer() {
    let server = Server::default();
    let (board, _task) = keeping(&server);
    for id in ["a", "b", "c"] {
        server.grant(id, 30 * SECOND, 86_400 * SECOND);
        board.keep(id.into(), None, Terms::now(None)).unwrap();
    }
    board
        .keep("never-was".into(), None, Terms::now(None))
        .unwrap();
    sleep(SECOND).await;
    let mut told = BTreeMap::new();
    for _ in 0..4 {
        let (kept, news) = next(&board).await;
        told.insert(kept, news);
    }
    let RenewalEvent::Gone { reason } = &told[&Renewable::Lease("never-was".into())] else {
        panic!("{told:?}");
    };
    assert_eq!(reason, "LEASE_NOT_FOUND");
    // Another client revokes the lease.
    server.0.lock().unwrap().ends.remove("b");
    board.forget(&Renewable::Lease("c".into()));
    let gone = loop {
        match next(&board).await {
            (kept, RenewalEvent::Gone { reason }) => break (kept, reason),
            (_, RenewalEvent::Renewed { .. }) => {}
            news => panic!("{news:?}"),
        }
    };
    let b = (
        Renewable::Lease("b".to_owned()),
        "LEASE_NOT_FOUND".to_owned(),
    );
    assert_eq!(gone, b);
    assert_eq!(board.leases(), 1);
    // An invalid token removes all its leases, and no more messages are sent.
    server.0.lock().unwrap().refuses = Some("INVALID_TOKEN");
    board.keep("d".into(), None, Terms::now(None)).unwrap();
    sleep(60 * SECOND).await;
    assert_eq!(board.leases(), 0);
    let messages = server.0.lock().unwrap().messages;
    sleep(600 * SECOND).await;
    assert_eq!(server.0.lock().unwrap().messages, messages);
}

#[tokio::test(start_paused = true)]
async fn a_token_is_renewed_up_to_its_maximum_and_told_when_it_ends() {
    let server = Server::default();
    server.grant("", 30 * SECOND, 100 * SECOND);
    let (began, board) = (Instant::now(), Arc::new(RenewerState::default()));
    let task = tokio::spawn(tasks::token(Arc::clone(&board), server.clone(), None));
    let mut renewed = 0;
    let ends_at = loop {
        match next(&board).await {
            (Renewable::Token, RenewalEvent::Renewed { .. }) => renewed += 1,
            (Renewable::Token, RenewalEvent::ReachedMax { ends_at }) => break ends_at,
            news => panic!("{news:?}"),
        }
    };
    // The last full 30 s TTL is granted within the first 70 s.
    assert!(renewed >= 4, "{renewed}");
    let told = Instant::now() - began;
    assert!(told > 70 * SECOND && told < 91 * SECOND, "{told:?}");
    let far = ends_at.duration_since(began.into_std());
    assert!(far > 98 * SECOND && far <= 100 * SECOND, "{far:?}");
    let (_, news) = next(&board).await;
    assert!(matches!(&news, RenewalEvent::Gone { reason } if reason == "EXPIRED"));
    let end = Instant::now() - began;
    assert!(end > 98 * SECOND && end <= 101 * SECOND, "{end:?}");
    task.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_token_that_cant_be_renewed_says_so() {
    for (life, reason) in [
        (None, "NOT_RENEWABLE"),
        (Some(40), "BATCH_TOKEN"),
        // The token was issued before the max TTL was lowered.
        (Some(40), "MAX_TTL_REACHED"),
    ] {
        let server = Server::default();
        server.0.lock().unwrap().refuses = Some(reason);
        if let Some(life) = life {
            server.grant("", life * SECOND, life * SECOND);
        }
        let (began, board) = (Instant::now(), Arc::new(RenewerState::default()));
        let task = tokio::spawn(tasks::token(Arc::clone(&board), server, None));
        let (_, news) = next(&board).await;
        let ends_at = match news {
            RenewalEvent::NotRenewable { ends_at } => ends_at,
            RenewalEvent::ReachedMax { ends_at } if reason == "MAX_TTL_REACHED" => Some(ends_at),
            news => panic!("{news:?}"),
        };
        let left = ends_at.map(|end| end.duration_since(began.into_std()));
        assert_eq!(left, life.map(|life| life * SECOND));
        if life.is_some() {
            let (_, news) = next(&board).await;
            assert!(matches!(news, RenewalEvent::Gone { .. }), "{news:?}");
        }
        task.await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_life_that_nobody_tells_is_asked_for_again() {
    let server = Server::default();
    server.grant("", 40 * SECOND, 40 * SECOND);
    {
        let mut model = server.0.lock().unwrap();
        (model.refuses, model.silences) = (Some("BATCH_TOKEN"), 1);
    }
    let board = Arc::new(RenewerState::default());
    let _task = tokio::spawn(tasks::token(Arc::clone(&board), server, None));
    let (_, news) = next(&board).await;
    assert!(matches!(news, RenewalEvent::Failing { .. }), "{news:?}");
    let (_, news) = next(&board).await;
    let has_end = matches!(news, RenewalEvent::NotRenewable { ends_at: Some(_) });
    assert!(has_end, "{news:?}");
}

#[tokio::test(start_paused = true)]
async fn a_dropped_renewer_leaves_no_task() {
    let client = Client::builder()
        .address("http://127.0.0.1:1")
        .token(Secret::new("hvs.canary"))
        .build()
        .unwrap();
    let renewer: Renewer = client.renewer().and_token(None);
    renewer.add_lease("a/lease", None).unwrap();
    let shown = format!("{renewer:?}");
    assert!(
        !shown.contains("canary") && shown.contains("leases: 1"),
        "{shown}"
    );
    let board = Arc::downgrade(&renewer.board);
    tokio::task::yield_now().await;
    assert!(board.strong_count() > 1);
    drop(renewer);
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert_eq!(board.strong_count(), 0);
}
