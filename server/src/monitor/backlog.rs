//! Reports revocations that are overdue, on the active node. Until a revocation completes, a
//! database user or an AWS key can outlive its lease.

use std::time::Duration;

use prometheus_client::{metrics::gauge::Gauge, registry::Unit};
use tenure_core::{
    lease::credential,
    state::{CredentialQueue, RevocationStage, View},
    token::Revocations,
};
use tenure_edge::telemetry::Metrics;
use tokio::time::Instant;

use super::record_counts::Counts;
use crate::{
    error::Error,
    limits::REVOCATION_BACKLOG_MS,
    problems::Problems,
    state::{CountedKind, State, StateView},
    telemetry::gauge_value,
};

/// Problem kind: revocations are overdue, or keep failing.
const BACKLOG: &str = "revocation_backlog";
const OVERDUE: Duration = Duration::from_millis(REVOCATION_BACKLOG_MS);

#[derive(Default)]
pub(super) struct BacklogCheck {
    /// A revision, and the time at which this node observed it as applied. A tombstone (a revocation
    /// that awaits cleanup) records its revision but not its creation time. If its revision is not
    /// greater than this one, it already existed at that time, which gives a minimum for its age.
    mark: Option<(u64, Instant)>,
    /// The last known number of irrevocable credentials. It is still reported while a recount is in
    /// progress.
    irrevocable: u64,
    age: Gauge,
}

impl BacklogCheck {
    pub(super) fn new(metrics: &Metrics) -> Self {
        let check = Self::default();
        metrics.register(|registry| {
            registry.register_with_unit(
                "revocation_backlog_age",
                "How long the oldest unfinished revocation has been due; 0 except on the active node",
                Unit::Seconds,
                check.age.clone(),
            );
        });
        check
    }

    /// Updates the gauge and the problem. Blocks.
    pub(super) fn check(&mut self, state: &State, counts: Option<Counts>, problems: &Problems) {
        if let Some(counts) = counts {
            self.irrevocable = counts.get(CountedKind::Irrevocable);
        }

        // Standbys track the mark too, so that a failover does not hide a backlog.
        let pending = state.node.view().ok().and_then(|view| {
            let revision = view.revision();
            Some((StateView(view).revocations().ok()?, revision))
        });
        let Some((pending, revision)) = pending else {
            return;
        };

        let cleanup = self.cleanup_age(&pending, revision, Instant::now());
        if !state.node.is_active() || state.keys.is_sealed() {
            self.age.set(0);
            return problems.clear(BACKLOG);
        }

        let external = match counts.map(|counts| counts.get(CountedKind::PendingRevocation)) {
            Some(0) => Ok(Duration::ZERO),
            _ => external_age(state),
        };
        // A failed read is reported as a problem of its own.
        let Ok(external) = external else { return };

        self.age.set(gauge_value(cleanup.max(external).as_secs()));
        match describe(cleanup, external, self.irrevocable) {
            Some(text) => problems.set(BACKLOG, text),
            None => problems.clear(BACKLOG),
        }
    }

    /// Returns a lower bound for the age of the oldest tombstone that awaits cleanup.
    fn cleanup_age(&mut self, pending: &Revocations, revision: u64, now: Instant) -> Duration {
        match self.mark {
            Some((marked, at)) if pending.awaits_cleanup_up_to(marked) => now - at,
            _ => {
                self.mark = Some((revision, now));
                Duration::ZERO
            }
        }
    }
}

/// Returns how long the most overdue revocation in an external system has been due. It reads a few
/// rows per connection.
fn external_age(state: &State) -> Result<Duration, Error> {
    let store = StateView(state.node.view()?);
    let keys = state.keys.get().ok_or_else(Error::sealed)?;
    let view = View::root(&store, &keys.barrier);
    let now_ms = state.node.cluster_time_ms();
    let mut oldest_ms = now_ms;
    let mut last = None;
    while let Some(connection) = credential::next_connection(&view, last.as_ref())? {
        for stage in [RevocationStage::Revoked, RevocationStage::Expired] {
            let range = CredentialQueue::stage_range(&connection, stage);
            if let Some((first, _)) = view.peek_keys::<CredentialQueue>(range, 1)?.first() {
                oldest_ms = oldest_ms.min(first.at.get());
            }
        }
        last = Some(connection);
    }
    Ok(Duration::from_millis(now_ms - oldest_ms))
}

/// Returns the problem's text, or `None` if there is no backlog.
fn describe(cleanup: Duration, external: Duration, irrevocable: u64) -> Option<String> {
    let mut causes = Vec::new();
    if external >= OVERDUE {
        causes.push(format!(
            "Revoking credentials in an external service is {} min overdue.",
            external.as_secs() / 60
        ));
    }
    if irrevocable > 0 {
        causes.push(format!(
            "Credentials that an external service refuses to revoke: {irrevocable}."
        ));
    }
    if cleanup >= OVERDUE {
        causes.push(format!(
            "The cleanup of revoked tokens or leases has been pending for {} min.",
            cleanup.as_secs() / 60
        ));
    }

    let advice = "Credentials of revoked leases may still work. See the log for the cause.";
    (!causes.is_empty()).then(|| format!("{} {advice}", causes.join(" ")))
}

#[cfg(test)]
mod tests {
    use tenure_core::state::{TAG, Table, Tombstones};

    use super::*;

    #[test]
    fn cleanup_is_overdue_only_while_an_old_tombstone_remains() {
        let tombstone = |byte| [&[TAG, Tombstones::ID][..], &[byte; 32]].concat();
        let (mut check, mut pending) = (BacklogCheck::default(), Revocations::default());
        let start = Instant::now();
        pending.put(&tombstone(1), 5);
        assert_eq!(check.cleanup_age(&pending, 5, start), Duration::ZERO);
        pending.put(&tombstone(2), 9);
        assert_eq!(check.cleanup_age(&pending, 9, start + OVERDUE), OVERDUE);
        pending.delete(&tombstone(1));
        let later = start + OVERDUE * 2;
        assert_eq!(check.cleanup_age(&pending, 10, later), Duration::ZERO);
    }

    #[test]
    fn each_cause_is_a_backlog_on_its_own() {
        let recent = OVERDUE / 2;
        assert_eq!(describe(recent, recent, 0), None);
        for (text, expected) in [
            (describe(OVERDUE, recent, 0), "cleanup"),
            (describe(recent, OVERDUE, 0), "overdue"),
            (describe(recent, recent, 3), "refuses to revoke: 3"),
        ] {
            assert!(
                text.is_some_and(|text| text.contains(expected)),
                "{expected}"
            );
        }
    }
}
