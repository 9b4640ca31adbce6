//! Tests of the document cache, on a paused clock.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use futures_util::future::join_all;
use tenure_core::types::MountId;
use tokio::time::sleep;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// A cache in front of a server whose document is the number of requests that it has received.
#[derive(Default)]
struct Fixture {
    cache: DocumentCache,
    requests: AtomicU64,
    is_down: AtomicBool,
    delay_ms: AtomicU64,
}

fn request(mount: u8, generation: u64, refresh: bool) -> DocumentRequest {
    let mount = MountId::from_slice(&[mount; 16]).unwrap();
    DocumentRequest {
        url: "https://issuer.test/keys".to_owned(),
        ca_certs: String::new(),
        cache: Some(CacheScope { mount, generation }),
        refresh,
    }
}

impl Fixture {
    /// Returns the document or the error.
    async fn send(&self, request: &DocumentRequest) -> String {
        let fetch = || {
            let number = self.requests.fetch_add(1, Relaxed) + 1;
            let (is_down, delay_ms) = (self.is_down.load(Relaxed), self.delay_ms.load(Relaxed));
            async move {
                sleep(Duration::from_millis(delay_ms)).await;
                match is_down {
                    true => Err("down".to_owned()),
                    false => Ok(Arc::from(number.to_string().as_bytes())),
                }
            }
        };
        let deadline = Instant::now() + 10 * SECOND;
        match self.cache.get_with(request, deadline, fetch).await {
            Ok(document) => String::from_utf8_lossy(&document.body).into_owned(),
            Err(problem) => problem,
        }
    }

    async fn get(&self) -> String {
        self.send(&request(1, 1, false)).await
    }

    async fn refresh(&self) -> String {
        self.send(&request(1, 1, true)).await
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_callers_share_one_fetch_until_the_copy_is_old() {
    let fixture = Fixture::default();
    fixture.delay_ms.store(100, Relaxed);
    assert_eq!(join_all((0..50).map(|_| fixture.get())).await, ["1"; 50]);
    sleep(FRESH - SECOND).await;
    assert_eq!(fixture.get().await, "1");
    sleep(2 * SECOND).await;
    assert_eq!(join_all((0..50).map(|_| fixture.get())).await, ["2"; 50]);
}

#[tokio::test(start_paused = true)]
async fn refreshes_and_failures_spend_the_budget() {
    for is_down in [false, true] {
        let fixture = Fixture::default();
        fixture.is_down.store(is_down, Relaxed);
        for intervals in 0..3 {
            for _ in 0..100 {
                fixture.refresh().await;
            }
            let expected = u64::from(DOCUMENT_FETCH_BURST) + intervals;
            assert_eq!(fixture.requests.load(Relaxed), expected);
            sleep(FETCH_INTERVAL).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_copy_covers_an_outage_for_a_limited_time() {
    let fixture = Fixture::default();
    assert_eq!(fixture.get().await, "1");
    fixture.is_down.store(true, Relaxed);
    sleep(USABLE - SECOND).await;
    assert_eq!(fixture.get().await, "1");
    sleep(2 * SECOND).await;
    assert_eq!(fixture.get().await, "down");
    fixture.is_down.store(false, Relaxed);
    assert_eq!(fixture.refresh().await, "3");
    assert_eq!(fixture.get().await, "3");
}

#[tokio::test(start_paused = true)]
async fn only_a_refresh_waits_for_a_server_that_has_failed() {
    let fixture = Fixture::default();
    fixture.is_down.store(true, Relaxed);
    fixture.delay_ms.store(9_000, Relaxed);
    assert_eq!(fixture.get().await, "down");
    let start = Instant::now();
    assert_eq!(fixture.get().await, "down");
    assert_eq!(start.elapsed(), Duration::ZERO);
    fixture.is_down.store(false, Relaxed);
    assert_eq!(fixture.refresh().await, "2");
}

#[tokio::test(start_paused = true)]
async fn a_slow_fetch_outlives_its_caller_and_does_not_delay_others() {
    let fixture = Fixture::default();
    assert_eq!(fixture.get().await, "1");
    fixture.delay_ms.store(14_000, Relaxed);
    assert_eq!(fixture.refresh().await, "1");
    let start = Instant::now();
    assert_eq!(fixture.get().await, "1");
    assert_eq!(start.elapsed(), Duration::ZERO);
    sleep(14 * SECOND).await;
    assert_eq!(fixture.get().await, "2");
}

#[tokio::test(start_paused = true)]
async fn entries_belong_to_one_configuration_and_are_bounded() {
    let fixture = Fixture::default();
    let entries = || lock(&fixture.cache.entries).len();
    assert_eq!(fixture.send(&request(1, 1, false)).await, "1");
    assert_eq!(fixture.send(&request(2, 1, false)).await, "2");
    assert_eq!(fixture.send(&request(1, 2, false)).await, "3");
    assert_eq!(entries(), 2);
    for index in 0..100 {
        let mut other = request(1, 2, false);
        other.url.push_str(&index.to_string());
        fixture.send(&other).await;
    }
    assert_eq!(entries(), DOCUMENTS_PER_MOUNT_MAX + 1);
    assert_eq!(fixture.send(&request(2, 1, false)).await, "2");
    sleep(2 * USABLE).await;
    fixture.send(&request(3, 1, false)).await;
    assert_eq!(entries(), 1);
}
