//! Caches the IAM roles that AWS logins and renewals look up, while the node is unsealed.
//!
//! A result that is no longer fresh may describe a deleted role. It is therefore returned only after
//! an attempt to replace it has met throttling or an outage, and never after AWS has rejected one.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tenure_backends::aws::{AwsLookupKey, AwsOutcome, AwsValues, NO_SUCH_ENTITY};
use tenure_core::types::{MountId, Secret};
use tokio::time::{Instant, timeout_at};

use crate::limits::{
    AWS_LOOKUP_FRESH_MS, AWS_LOOKUP_MS_MAX, AWS_LOOKUP_PAUSE_MS, AWS_LOOKUP_REFRESH_MS_MAX,
    AWS_LOOKUP_STRING_BYTES_MAX, AWS_LOOKUP_USABLE_MS, AWS_LOOKUPS_MAX,
};

#[cfg(test)]
mod tests;

const FRESH: Duration = Duration::from_millis(AWS_LOOKUP_FRESH_MS);
const USABLE: Duration = Duration::from_millis(AWS_LOOKUP_USABLE_MS);
const PAUSE: Duration = Duration::from_millis(AWS_LOOKUP_PAUSE_MS);

/// A node's cache of lookups, by mount and unique ID.
#[derive(Default)]
pub(crate) struct AwsLookupCache {
    entries: Mutex<HashMap<(MountId, String), Entry>>,
}

struct Entry {
    config_revisions: [Option<u64>; 2],
    /// The Raft term. In a later one, another node may have learned that the role was deleted.
    term: u64,
    used_at: Instant,
    /// Locked during a lookup, so that concurrent logins share it.
    history: Arc<tokio::sync::Mutex<History>>,
}

/// The results of one role's lookups.
#[derive(Default)]
struct History {
    /// The last description of the role and when it was requested, unless AWS has since rejected a
    /// lookup.
    found: Option<(AwsValues, Instant)>,
    last: Option<Attempt>,
}

struct Attempt {
    outcome: AwsOutcome,
    started_at: Instant,
    finished_at: Instant,
}

impl History {
    /// Returns the result for a request that arrived at `arrived_at`, unless it must call IAM.
    fn cached(&self, arrived_at: Instant) -> Option<AwsOutcome> {
        let last = self.last.as_ref()?;
        let is_fresh = last.started_at.elapsed() < FRESH;

        let is_reusable = match &last.outcome {
            AwsOutcome::Done(_) => is_fresh,
            AwsOutcome::Refused { code, .. } => is_fresh && code == NO_SUCH_ENTITY,
            AwsOutcome::Unreachable(_) => {
                last.finished_at.elapsed() < PAUSE && self.fallback().is_some()
            }
        };
        let has_waited_for_it = arrived_at < last.finished_at;

        (is_reusable || has_waited_for_it).then(|| self.or_fallback(&last.outcome))
    }

    /// Records a lookup, and returns the result for its request.
    fn record(&mut self, outcome: AwsOutcome, started_at: Instant) -> AwsOutcome {
        match &outcome {
            AwsOutcome::Done(values) => self.found = Some((values.clone(), started_at)),
            AwsOutcome::Refused { .. } => self.found = None,
            AwsOutcome::Unreachable(_) => {}
        }

        let result = self.or_fallback(&outcome);
        self.last = Some(Attempt {
            outcome,
            started_at,
            finished_at: Instant::now(),
        });
        result
    }

    fn fallback(&self) -> Option<&AwsValues> {
        let (values, requested_at) = self.found.as_ref()?;
        (requested_at.elapsed() < USABLE).then_some(values)
    }

    fn or_fallback(&self, outcome: &AwsOutcome) -> AwsOutcome {
        match (outcome, self.fallback()) {
            (AwsOutcome::Unreachable(_), Some(values)) => AwsOutcome::Done(values.clone()),
            _ => outcome.clone(),
        }
    }
}

impl AwsLookupCache {
    /// Returns the result of a lookup. If necessary, calls `look_up` with the deadline for IAM.
    pub async fn get<F: Future<Output = AwsOutcome>>(
        &self,
        key: &AwsLookupKey,
        term: u64,
        deadline: Instant,
        look_up: impl FnOnce(Instant) -> F,
    ) -> AwsOutcome {
        if key.unique_id.len() > AWS_LOOKUP_STRING_BYTES_MAX {
            return look_up(deadline).await;
        }

        let arrived_at = Instant::now();
        let history = self.history(key, term);
        let result = async {
            let mut history = history.lock().await;
            if let Some(outcome) = history.cached(arrived_at) {
                return outcome;
            }

            // The time limit is fixed. A caller could otherwise feign an outage with a short
            // deadline, and renew the token of a deleted role.
            let limit_ms = match history.fallback() {
                Some(_) => AWS_LOOKUP_REFRESH_MS_MAX,
                None => AWS_LOOKUP_MS_MAX,
            };
            let started_at = Instant::now();
            let outcome = look_up(started_at + Duration::from_millis(limit_ms)).await;
            history.record(bounded(&outcome), started_at)
        };

        let timed_out = |_| AwsOutcome::Unreachable("timed out looking up the IAM role".to_owned());
        timeout_at(deadline, result).await.unwrap_or_else(timed_out)
    }

    /// Returns a role's history, which starts again when the configuration or the term changes.
    fn history(&self, key: &AwsLookupKey, term: u64) -> Arc<tokio::sync::Mutex<History>> {
        let id = (key.mount, key.unique_id.clone());
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);

        let history = entries
            .remove(&id)
            .filter(|entry| entry.config_revisions == key.config_revisions && entry.term == term)
            .map(|entry| entry.history)
            .unwrap_or_default();

        if entries.len() >= AWS_LOOKUPS_MAX
            && let Some((oldest, _)) = entries.iter().min_by_key(|(_, entry)| entry.used_at)
        {
            let oldest = oldest.clone();
            entries.remove(&oldest);
        }

        let entry = Entry {
            config_revisions: key.config_revisions,
            term,
            used_at: Instant::now(),
            history: Arc::clone(&history),
        };
        entries.insert(id, entry);
        history
    }
}

/// Returns the parts of an outcome that logins use. A custom endpoint could return strings of any
/// size.
fn bounded(outcome: &AwsOutcome) -> AwsOutcome {
    let truncate =
        |text: &str| text[..text.floor_char_boundary(AWS_LOOKUP_STRING_BYTES_MAX)].to_owned();

    match outcome {
        AwsOutcome::Done(values) => {
            let kept = ["Arn", "RoleId"].into_iter().filter_map(|name| {
                let value = Secret::new(truncate(values.get(name)?));
                Some((name.to_owned(), value))
            });
            AwsOutcome::Done(AwsValues::new(kept.collect()))
        }
        AwsOutcome::Refused { code, message } => AwsOutcome::Refused {
            code: truncate(code),
            message: truncate(message),
        },
        AwsOutcome::Unreachable(problem) => AwsOutcome::Unreachable(truncate(problem)),
    }
}
