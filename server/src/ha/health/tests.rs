//! Tests of Check and Watch with healthy, failing and hung disks.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};

use tenure_testing::time_limit;
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tonic_types::StatusExt;

use super::*;
use crate::frozen_clock::FrozenClock;

const TEST_TIMEOUT: Duration = Duration::from_secs(20);

/// A probe that returns a preset result and counts its calls.
struct MockProbe {
    calls: AtomicUsize,
    result: Mutex<Result<(), String>>,
}

impl DiskProbe for MockProbe {
    fn probe(&self) -> Result<(), String> {
        self.calls.fetch_add(1, Ordering::SeqCst);
        self.result.lock().unwrap().clone()
    }
}

/// A probe that blocks until it is released.
struct HangingProbe(Mutex<Receiver<()>>, AtomicUsize);

impl DiskProbe for HangingProbe {
    fn probe(&self) -> Result<(), String> {
        self.1.fetch_add(1, Ordering::SeqCst);
        let _ = self.0.lock().unwrap().recv();
        Ok(())
    }
}

struct Setup {
    health: HealthService,
    state: watch::Sender<HealthState>,
    stop: CancellationToken,
}

fn setup(probe: Arc<dyn DiskProbe>) -> Setup {
    let (state, receiver) = watch::channel(HealthState::default());
    let stop = CancellationToken::new();
    let health = HealthService::new(receiver, probe, stop.clone()).unwrap();
    Setup {
        health,
        state,
        stop,
    }
}

fn mock_probe() -> Arc<MockProbe> {
    Arc::new(MockProbe {
        calls: AtomicUsize::new(0),
        result: Mutex::new(Ok(())),
    })
}

async fn check(health: &HealthService, service: &str) -> Result<ServingStatus, Status> {
    let request = Request::new(HealthCheckRequest {
        service: service.to_owned(),
    });
    Ok(health.check(request).await?.into_inner().status())
}

#[tokio::test]
async fn each_service_reports_its_own_status() {
    let _frozen = FrozenClock::start();
    let disk = mock_probe();
    let Setup {
        health,
        state,
        stop,
    } = setup(disk.clone());
    use ServingStatus::{NotServing, Serving};
    for (health_state, ready, active) in [
        (
            HealthState {
                ready: false,
                active: false,
            },
            NotServing,
            NotServing,
        ),
        (
            HealthState {
                ready: true,
                active: false,
            },
            Serving,
            NotServing,
        ),
        (
            HealthState {
                ready: true,
                active: true,
            },
            Serving,
            Serving,
        ),
    ] {
        state.send_replace(health_state);
        assert_eq!(check(&health, SERVICE_READY).await.unwrap(), ready);
        assert_eq!(check(&health, SERVICE_ACTIVE).await.unwrap(), active);
        assert_eq!(
            check(&health, SERVICE_LIVE).await.unwrap(),
            Serving,
            "the node must be live whether or not it is sealed"
        );
    }
    let unknown = check(&health, "tenure.v1.TokenService").await.unwrap_err();
    assert_eq!(unknown.code(), Code::NotFound);
    assert_eq!(
        unknown.get_details_error_info().unwrap().reason,
        "SERVICE_UNKNOWN"
    );
    stop.cancel();
    assert_eq!(check(&health, SERVICE_READY).await.unwrap(), NotServing);
    assert_eq!(
        check(&health, SERVICE_LIVE).await.unwrap(),
        Serving,
        "the node must stay live while draining"
    );
}

#[tokio::test]
async fn failing_disk_is_reported_and_probes_are_cached() {
    let frozen = FrozenClock::start();
    let disk = mock_probe();
    let Setup { health, .. } = setup(disk.clone());
    for _ in 0..100 {
        assert_eq!(
            check(&health, SERVICE_LIVE).await.unwrap(),
            ServingStatus::Serving
        );
    }
    assert!(
        disk.calls.load(Ordering::SeqCst) <= 10,
        "probe results must be cached"
    );
    drop(frozen);
    *disk.result.lock().unwrap() = Err("input/output error".into());
    let deadline = Instant::now() + time_limit(TEST_TIMEOUT);
    while check(&health, SERVICE_LIVE).await.unwrap() != ServingStatus::NotServing {
        assert!(Instant::now() < deadline, "disk failure was never reported");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
#[ignore = "system: real time"]
async fn hung_disk_is_reported_in_time_and_probed_once() {
    let (release, wait): (Sender<()>, _) = channel();
    let disk = Arc::new(HangingProbe(Mutex::new(wait), AtomicUsize::new(0)));
    let Setup { health, .. } = setup(disk.clone());
    let started = Instant::now();
    let checks = (0..50).map(|_| check(&health, SERVICE_LIVE));
    for result in futures_util::future::join_all(checks).await {
        assert_eq!(result.unwrap(), ServingStatus::NotServing);
    }
    let took = started.elapsed();
    assert!(
        took < Duration::from_millis(DISK_PROBE_MS_MAX) + TEST_TIMEOUT / 2,
        "{took:?}"
    );
    // While the probe hangs, later checks fail immediately.
    let started = Instant::now();
    assert_eq!(
        check(&health, SERVICE_LIVE).await.unwrap(),
        ServingStatus::NotServing
    );
    assert!(started.elapsed() < Duration::from_millis(DISK_PROBE_MS_MAX));
    assert_eq!(disk.1.load(Ordering::SeqCst), 1);
    drop(release);
    let deadline = Instant::now() + time_limit(TEST_TIMEOUT);
    while check(&health, SERVICE_LIVE).await.unwrap() != ServingStatus::Serving {
        assert!(
            Instant::now() < deadline,
            "disk recovery was never reported"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn open_watch(
    health: &HealthService,
    service: &str,
) -> <HealthService as Health>::WatchStream {
    let request = Request::new(HealthCheckRequest {
        service: service.to_owned(),
    });
    health.watch(request).await.unwrap().into_inner()
}

async fn next(stream: &mut <HealthService as Health>::WatchStream) -> Option<ServingStatus> {
    let next = tokio::time::timeout(time_limit(TEST_TIMEOUT), stream.next())
        .await
        .expect("timed out waiting for a health update");
    next.map(|item| item.unwrap().status())
}

#[tokio::test]
async fn watches_follow_changes_and_close_on_shutdown() {
    let frozen = FrozenClock::start();
    let disk = mock_probe();
    let Setup {
        health,
        state,
        stop,
    } = setup(disk.clone());
    let mut ready = open_watch(&health, SERVICE_READY).await;
    let mut live = open_watch(&health, SERVICE_LIVE).await;
    let mut unknown = open_watch(&health, "nobody").await;
    assert_eq!(next(&mut ready).await, Some(ServingStatus::NotServing));
    assert_eq!(next(&mut live).await, Some(ServingStatus::Serving));
    assert_eq!(
        next(&mut unknown).await,
        Some(ServingStatus::ServiceUnknown)
    );
    state.send_replace(HealthState {
        ready: true,
        active: false,
    });
    assert_eq!(next(&mut ready).await, Some(ServingStatus::Serving));
    drop(frozen);
    *disk.result.lock().unwrap() = Err("gone".into());
    assert_eq!(next(&mut live).await, Some(ServingStatus::NotServing));
    stop.cancel();
    assert_eq!(next(&mut ready).await, Some(ServingStatus::NotServing));
    for stream in [&mut ready, &mut live, &mut unknown] {
        assert_eq!(next(stream).await, None);
    }
}

#[tokio::test]
async fn excess_watch_is_rejected_and_evicts_none() {
    let Setup { health, .. } = setup(mock_probe());
    let per_client_limit = health.watches.limits().per_client;
    assert!(per_client_limit < HEALTH_WATCHES_MAX);
    let mut streams = Vec::new();
    for _ in 0..per_client_limit {
        streams.push(open_watch(&health, SERVICE_READY).await);
    }
    let excess = health.watch(Request::new(HealthCheckRequest::default()));
    let code = excess.await.err().map(|status| status.code());
    assert_eq!(code, Some(Code::ResourceExhausted));
    for stream in &mut streams {
        assert!(stream.next().await.is_some_and(|update| update.is_ok()));
        let more = timeout(Duration::from_millis(1), stream.next()).await;
        assert!(more.is_err(), "a watch was closed: {more:?}");
    }
    drop(streams);
    let deadline = Instant::now() + time_limit(TEST_TIMEOUT);
    while health.watches.in_use() > 0 {
        assert!(Instant::now() < deadline, "a watch slot was never released");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
