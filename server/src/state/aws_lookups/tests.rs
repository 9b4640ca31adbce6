//! Tests when lookups reach IAM, and when an older result replaces IAM's.

use std::cell::Cell;

use futures_util::future::join_all;
use tokio::time::{advance, sleep};

use super::*;

const FOUND: &str = "found";
const OUTAGE: &str = "outage";
const DENIED: &str = "AccessDenied";
const LATENCY: Duration = Duration::from_millis(100);

#[derive(Default)]
struct Fixture {
    cache: AwsLookupCache,
    term: Cell<u64>,
    calls: Cell<usize>,
}

fn key(mount: u8, unique_id: &str) -> AwsLookupKey {
    AwsLookupKey {
        mount: MountId::from_slice(&[mount; 16]).unwrap(),
        unique_id: unique_id.to_owned(),
        config_revisions: [Some(1), None],
    }
}

impl Fixture {
    /// Returns the result of a lookup to which IAM would respond with `response`.
    async fn get_within(&self, key: &AwsLookupKey, response: &str, limit: Duration) -> String {
        let look_up = |deadline| async move {
            self.calls.set(self.calls.get() + 1);
            let is_late = timeout_at(deadline, sleep(LATENCY)).await.is_err();
            if is_late || response == OUTAGE {
                AwsOutcome::Unreachable(String::new())
            } else if response == FOUND {
                AwsOutcome::Done(AwsValues::default())
            } else {
                AwsOutcome::Refused {
                    code: response.to_owned(),
                    message: String::new(),
                }
            }
        };

        let deadline = Instant::now() + limit;
        match self
            .cache
            .get(key, self.term.get(), deadline, look_up)
            .await
        {
            AwsOutcome::Done(_) => FOUND.to_owned(),
            AwsOutcome::Refused { code, .. } => code,
            AwsOutcome::Unreachable(_) => OUTAGE.to_owned(),
        }
    }

    async fn get_for(&self, key: &AwsLookupKey, response: &str) -> String {
        self.get_within(key, response, USABLE).await
    }

    async fn get(&self, response: &str) -> String {
        self.get_for(&key(1, "A"), response).await
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_logins_share_one_lookup_whatever_its_result() {
    for response in [FOUND, NO_SUCH_ENTITY, DENIED, OUTAGE] {
        let fixture = Fixture::default();
        let results = join_all((0..40).map(|_| fixture.get(response))).await;
        assert_eq!(results, [response; 40]);
        assert_eq!(fixture.calls.get(), 1, "{response}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_description_of_the_role_or_its_absence_stays_fresh() {
    for (first, is_cached) in [
        (FOUND, true),
        (NO_SUCH_ENTITY, true),
        (DENIED, false),
        (OUTAGE, false),
    ] {
        let fixture = Fixture::default();
        fixture.get(first).await;

        advance(FRESH - LATENCY * 2).await;
        let expected = if is_cached { first } else { "Other" };
        assert_eq!(fixture.get("Other").await, expected);

        advance(LATENCY).await;
        assert_eq!(fixture.get("Other").await, "Other");
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_is_bridged_for_an_hour_with_few_calls() {
    let fixture = Fixture::default();
    let start = Instant::now();
    fixture.get(FOUND).await;

    advance(FRESH).await;
    for _ in 0..10 {
        assert_eq!(fixture.get(OUTAGE).await, FOUND);
    }
    assert_eq!(fixture.calls.get(), 2);

    advance(USABLE - start.elapsed() - LATENCY * 2).await;
    assert_eq!(fixture.get(OUTAGE).await, FOUND);
    advance(LATENCY).await;
    assert_eq!(fixture.get(OUTAGE).await, OUTAGE);
}

#[tokio::test(start_paused = true)]
async fn an_older_result_is_never_used_after_a_rejection() {
    for code in [NO_SUCH_ENTITY, DENIED] {
        let fixture = Fixture::default();
        for (response, expected) in [
            (FOUND, FOUND),
            (OUTAGE, FOUND),
            (code, code),
            (OUTAGE, OUTAGE),
        ] {
            assert_eq!(fixture.get(response).await, expected, "{code}");
            advance(FRESH).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_deadline_is_not_an_outage() {
    let fixture = Fixture::default();
    fixture.get(FOUND).await;
    advance(FRESH).await;

    let role = key(1, "A");
    assert_eq!(
        fixture.get_within(&role, NO_SUCH_ENTITY, LATENCY / 2).await,
        OUTAGE
    );
    assert_eq!(fixture.get(NO_SUCH_ENTITY).await, NO_SUCH_ENTITY);
}

#[tokio::test(start_paused = true)]
async fn a_hanging_iam_is_bridged_within_the_sdks_default_deadline() {
    let fixture = Fixture::default();
    fixture.get(FOUND).await;
    advance(FRESH).await;

    let hang = |deadline| async move {
        tokio::time::sleep_until(deadline + LATENCY).await;
        AwsOutcome::Unreachable(String::new())
    };
    let deadline = Instant::now() + Duration::from_secs(10);
    let outcome = fixture.cache.get(&key(1, "A"), 0, deadline, hang).await;
    assert!(matches!(outcome, AwsOutcome::Done(_)));
}

#[tokio::test(start_paused = true)]
async fn a_result_belongs_to_one_mount_role_configuration_and_term() {
    let reconfigured = |config_revisions| AwsLookupKey {
        config_revisions,
        ..key(1, "A")
    };
    for (other, term) in [
        (key(2, "A"), 0),
        (key(1, "B"), 0),
        (reconfigured([Some(2), None]), 0),
        (reconfigured([Some(1), Some(2)]), 0),
        (key(1, "A"), 1),
    ] {
        let fixture = Fixture::default();
        fixture.get(FOUND).await;
        fixture.term.set(term);
        assert_eq!(fixture.get_for(&other, OUTAGE).await, OUTAGE);
    }
}

#[tokio::test(start_paused = true)]
async fn the_cache_is_bounded_and_evicts_the_least_recently_used_role() {
    let fixture = Fixture::default();
    for number in 0..=AWS_LOOKUPS_MAX {
        fixture.get(FOUND).await;
        fixture.get_for(&key(1, &number.to_string()), FOUND).await;
    }

    assert_eq!(fixture.cache.entries.lock().unwrap().len(), AWS_LOOKUPS_MAX);
    assert_eq!(fixture.get(OUTAGE).await, FOUND);
    assert_eq!(fixture.get_for(&key(1, "0"), OUTAGE).await, OUTAGE);

    let long = "€".repeat(AWS_LOOKUP_STRING_BYTES_MAX);
    let code = fixture.get_for(&key(2, "A"), &long).await;
    assert!(code.len() <= AWS_LOOKUP_STRING_BYTES_MAX);
}
