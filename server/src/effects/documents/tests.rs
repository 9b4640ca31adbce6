//! Tests of the document cache, on a paused clock.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use futures_util::future::join_all;
use tenure_backends::document::DocumentKind;
use tenure_core::types::MountId;

use super::*;
use crate::effects::mock_server::mock_server;

const SECOND: Duration = Duration::from_secs(1);

/// A cache in front of a server whose document is the number of requests that it has received.
#[derive(Default)]
struct Fixture {
    cache: DocumentCache,
    requests: Arc<AtomicU64>,
    is_down: Arc<AtomicBool>,
    delay_ms: Arc<AtomicU64>,
}

fn options(mount: u8, generation: u64, refresh: bool) -> DocumentOptions {
    let mount = MountId::from_slice(&[mount; 16]).unwrap();
    DocumentOptions {
        kind: DocumentKind {
            name: "number",
            check: |json, _| json.as_u64().map(drop).ok_or("not a number".to_owned()),
        },
        cache: Some(CacheScope { mount, generation }),
        refresh,
    }
}

impl Fixture {
    async fn send(&self, options: DocumentOptions) -> String {
        self.send_to("https://issuer.test/keys", options).await
    }

    /// Returns the document or the error.
    async fn send_to(&self, url: &str, options: DocumentOptions) -> String {
        let requests = Arc::clone(&self.requests);
        let (is_down, delay_ms) = (Arc::clone(&self.is_down), Arc::clone(&self.delay_ms));
        let fetch = Box::new(move || {
            let number = requests.fetch_add(1, Relaxed) + 1;
            let (is_down, delay_ms) = (is_down.load(Relaxed), delay_ms.load(Relaxed));
            let response = async move {
                sleep(Duration::from_millis(delay_ms)).await;
                if is_down {
                    Err(HttpError::outage("down"))
                } else {
                    Ok(HttpResponse::new(200, number.to_string().into_bytes()))
                }
            };
            response.boxed()
        });
        let deadline = Instant::now() + 10 * SECOND;
        match self.cache.get_with(url, options, deadline, fetch).await {
            Ok(document) => String::from_utf8_lossy(&document.body).into_owned(),
            Err(error) => error.problem,
        }
    }

    async fn get(&self) -> String {
        self.send(options(1, 1, false)).await
    }

    /// Like `get`, but fails if it has to wait.
    async fn get_at_once(&self) -> String {
        let start = Instant::now();
        let document = self.get().await;
        assert_eq!(start.elapsed(), Duration::ZERO);
        document
    }

    async fn refresh(&self) -> String {
        self.send(options(1, 1, true)).await
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_callers_share_one_fetch() {
    let fixture = Fixture::default();
    fixture.delay_ms.store(100, Relaxed);
    assert_eq!(join_all((0..50).map(|_| fixture.get())).await, ["1"; 50]);
    sleep(REFRESH - SECOND).await;
    assert_eq!(fixture.get_at_once().await, "1");
    assert_eq!(fixture.requests.load(Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_replaced_in_time_however_slowly_the_server_responds() {
    let fixture = Fixture::default();
    assert_eq!(fixture.get().await, "1");
    fixture.delay_ms.store(OUTBOUND_REQUEST_MS_MAX, Relaxed);
    for _ in 0..30 {
        let requests_before = fixture.requests.load(Relaxed);
        sleep(FRESH).await;
        let copy: u64 = fixture.get_at_once().await.parse().unwrap();
        assert!(copy > requests_before, "copy {copy} is too old");
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_that_hangs_delays_no_caller_and_its_recovery_is_noticed() {
    let fixture = Fixture::default();
    assert_eq!(fixture.get().await, "1");
    fixture.is_down.store(true, Relaxed);
    fixture.delay_ms.store(OUTBOUND_REQUEST_MS_MAX, Relaxed);
    sleep(FRESH + SECOND).await;
    for _ in 0..100 {
        assert_eq!(fixture.get_at_once().await, "1");
        sleep(SECOND).await;
    }
    fixture.is_down.store(false, Relaxed);
    fixture.delay_ms.store(0, Relaxed);
    sleep(Duration::from_millis(OUTBOUND_REQUEST_MS_MAX) + FETCH_INTERVAL).await;
    assert_ne!(fixture.get_at_once().await, "1");
}

/// The background task is late if the process was suspended.
#[tokio::test(start_paused = true)]
async fn an_old_copy_is_not_returned_before_a_fetch_has_failed() {
    let fixture = Fixture::default();
    assert_eq!(fixture.get().await, "1");
    fixture.delay_ms.store(8_000, Relaxed);
    tokio::time::advance(FRESH).await;
    assert_eq!(fixture.get().await, "the request timed out");
    assert_eq!(fixture.get().await, "2");
}

#[tokio::test(start_paused = true)]
async fn a_document_that_nobody_reads_is_no_longer_fetched() {
    let fixture = Fixture::default();
    fixture.get().await;
    sleep(USABLE).await;
    let requests = fixture.requests.load(Relaxed);
    sleep(USABLE).await;
    assert_eq!(fixture.get().await, (requests + 1).to_string());
    sleep(FRESH).await;
    assert_eq!(fixture.get_at_once().await, (requests + 2).to_string());
}

#[tokio::test]
async fn a_response_of_another_kind_does_not_replace_the_copy() {
    let mut responses = ["1", r#"{"message":"down"}"#, "<html>"].into_iter();
    let (url, received) = mock_server(move |_| responses.next().unwrap_or("2")).await;
    let refresh = options(1, 1, true);
    let call = OutboundCall::document(url, "", refresh);
    let cache = DocumentCache::default();
    for _ in 0..3 {
        let document = cache
            .get(
                &call,
                refresh,
                Instant::now() + tenure_testing::time_limit(60 * SECOND),
            )
            .await;
        assert_eq!(document.unwrap().body.as_slice(), b"1");
    }
    assert_eq!(received.lock().await.len(), 3);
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
    sleep(FETCH_INTERVAL).await;
    let next = (fixture.requests.load(Relaxed) + 1).to_string();
    assert_eq!(fixture.refresh().await, next);
    assert_eq!(fixture.get().await, next);
}

#[tokio::test(start_paused = true)]
async fn only_a_refresh_waits_for_a_server_that_has_failed() {
    let fixture = Fixture::default();
    fixture.is_down.store(true, Relaxed);
    fixture.delay_ms.store(9_000, Relaxed);
    assert_eq!(fixture.get().await, "down");
    assert_eq!(fixture.get_at_once().await, "down");
    fixture.is_down.store(false, Relaxed);
    assert_eq!(fixture.refresh().await, "2");
}

#[tokio::test(start_paused = true)]
async fn a_slow_fetch_outlives_its_caller_and_does_not_delay_others() {
    let fixture = Fixture::default();
    assert_eq!(fixture.get().await, "1");
    fixture.delay_ms.store(14_000, Relaxed);
    assert_eq!(fixture.refresh().await, "1");
    assert_eq!(fixture.get_at_once().await, "1");
    sleep(14 * SECOND).await;
    assert_eq!(fixture.get().await, "2");
}

#[tokio::test(start_paused = true)]
async fn entries_belong_to_one_configuration_and_are_bounded() {
    let fixture = Fixture::default();
    let entries = || lock(&fixture.cache.entries).len();
    assert_eq!(fixture.send(options(1, 1, false)).await, "1");
    assert_eq!(fixture.send(options(2, 1, false)).await, "2");
    assert_eq!(fixture.send(options(1, 2, false)).await, "3");
    assert_eq!(entries(), 2);
    for index in 0..100 {
        let url = format!("https://issuer.test/keys{index}");
        fixture.send_to(&url, options(1, 2, false)).await;
    }
    assert_eq!(entries(), DOCUMENTS_PER_MOUNT_MAX + 1);
    assert_eq!(fixture.send(options(2, 1, false)).await, "2");
    sleep(2 * USABLE).await;
    fixture.send(options(3, 1, false)).await;
    assert_eq!(entries(), 1);
}
