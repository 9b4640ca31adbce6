//! Observes Raft entries as they are applied. On every node, sealed or not, it maintains the set of
//! pending revocations, which are those not cleaned up yet. Each has a record: a tombstone for a
//! revoked token tree or lease prefix, or an orphan marker for a token that was revoked without its
//! children. It also notifies the keys, the rate limiter and the background tasks of changes.
//!
//! The set is published as part of the state's view, because it is correct for no other view: an
//! older set lacks revocations, and a newer one lacks tombstones whose tokens the view still has.
//!
//! The other components are notified before the view is published, so they can be ahead of a
//! reader's view, but never behind it. Each of them tolerates that: a newer keyring has all earlier
//! keys, and the rest compare the notified revision with the view's.

use std::{any::Any, sync::Arc};

use tenure_core::{
    state::{
        AccessRevisions, CleanupQueue, CredentialQueue, DeletionQueue, GroupSizes, KeyChange,
        Namespaces, QueueIndex, RangeRevisions, TimeIndex,
    },
    token::Revocations,
    types::limits::COUNTED_MEMBERSHIPS_MAX,
};
use tenure_raft::{
    state::{AppliedBatch, ApplyObserver, Change, Derived, State},
    view::View,
};

use super::{ExpirationWakeup, Keys, RateLimiter, RecordChanges, StateView, WatchIndex};

/// What is published with each view of the state.
#[derive(Clone)]
pub(super) struct DerivedState {
    pub revocations: Arc<Revocations>,
    pub access_revisions: AccessRevisions,
    pub range_revisions: RangeRevisions,
    /// `None` if the memberships were too many or could not be read. Lists of groups then read them.
    pub group_sizes: Option<GroupSizes>,
    pub queues: QueueIndex,
    /// Whether a namespace has existed since the state was loaded.
    pub may_have_namespaces: bool,
}

/// The components to notify when Raft entries are applied.
pub struct StateObserver {
    /// This node's keys.
    pub keys: Arc<Keys>,
    /// Wakes the expiration manager.
    pub wakeup: Arc<ExpirationWakeup>,
    /// Notified when the rate limits change.
    pub rates: Arc<RateLimiter>,
    /// Collects the writes that change the numbers of tokens and leases.
    pub records: Arc<RecordChanges>,
    /// Wakes the watches and keep-alive streams.
    pub watches: Arc<WatchIndex>,
    /// Called when an external credential is queued for revocation.
    pub on_revocation_queued: Box<dyn Fn() + Send + Sync>,
}

impl StateObserver {
    /// Returns the derived state after an entry.
    fn derive(&self, before: &DerivedState, applied: &AppliedBatch<'_>) -> DerivedState {
        let mut after = before.clone();
        let mut affects_revocations = false;

        for change in applied.changes {
            match change {
                Change::Put { key, .. } => {
                    after.queues.put(key);
                    after.may_have_namespaces |= Namespaces::owns_key(key);
                }
                Change::Delete { key, .. } => after.queues.delete(key),
                Change::DeleteRange { start, end, .. } => after.queues.delete_range(start, end),
            }

            match change {
                Change::Put { key, .. } | Change::Delete { key, .. } => {
                    after.access_revisions.record_key(key, applied.revision);
                    after.range_revisions.record_key(key, applied.revision);
                    affects_revocations |= Revocations::tracks_key(key);
                }
                Change::DeleteRange { start, end, .. } => {
                    after
                        .access_revisions
                        .record_range(start, end, applied.revision);
                    after
                        .range_revisions
                        .record_range(start, end, applied.revision);
                    affects_revocations |= Revocations::tracks_range(start, end);
                }
            }
        }

        if affects_revocations {
            // The copy shares its unchanged parts with the set that readers hold.
            let revocations = Arc::make_mut(&mut after.revocations);
            for change in applied.changes {
                match change {
                    Change::Put { key, revision, .. } => revocations.put(key, *revision),
                    Change::Delete { key, .. } => revocations.delete(key),
                    Change::DeleteRange { start, end, .. } => revocations.delete_range(start, end),
                }
            }
            self.wakeup.revocations_changed(applied.revision);
        }

        after
    }
}

fn key_change(change: &Change) -> KeyChange<'_> {
    match change {
        Change::Put { key, .. } => KeyChange::Put(key),
        Change::Delete { key, .. } => KeyChange::Delete(key),
        Change::DeleteRange { start, end, .. } => KeyChange::DeleteRange(start, end),
    }
}

fn load_group_sizes(state: &StateView) -> Option<GroupSizes> {
    let sizes = GroupSizes::load(state, COUNTED_MEMBERSHIPS_MAX)
        .inspect_err(|error| tracing::warn!(%error, "failed to count the members of groups"))
        .ok()?;

    if sizes.is_none() {
        tracing::info!(
            limit = COUNTED_MEMBERSHIPS_MAX,
            "too many group memberships to count in advance; lists of groups read the members"
        );
    }

    sizes
}

impl ApplyObserver for StateObserver {
    fn applied(&self, applied: AppliedBatch<'_>, derived: &mut Derived) {
        self.keys.applied(applied.changes);
        self.rates.applied(applied.changes, applied.revision);
        self.records.applied(applied.changes);
        let keys = self.keys.get();
        let barrier = keys.as_ref().map(|keys| &*keys.barrier);
        self.watches
            .applied(applied.changes, applied.revision, barrier);

        let earliest = applied.changes.iter().filter_map(|change| match change {
            Change::Put { key, .. } => TimeIndex::time_of(key),
            _ => None,
        });
        if let Some(earliest) = earliest.min() {
            self.wakeup.expiry_written(earliest, applied.revision);
        }

        let has_cleanup_task = applied.changes.iter().any(|change| match change {
            Change::Put { key, .. } => CleanupQueue::owns_key(key) || DeletionQueue::owns_key(key),
            _ => false,
        });
        if has_cleanup_task {
            self.wakeup.cleanup_queued(applied.revision);
        }

        let has_queued_revocation = applied.changes.iter().any(|change| match change {
            Change::Put { key, .. } => CredentialQueue::awaits_revocation(key),
            _ => false,
        });
        if has_queued_revocation {
            (self.on_revocation_queued)();
        }

        if let Some(before) = derived.as_deref().and_then(|before| before.downcast_ref()) {
            *derived = Some(Arc::new(self.derive(before, &applied)));
        }
    }

    fn written(&self, before: &View, changes: &[&[Change]], derived: &mut Derived) {
        let changes = changes.iter().copied().flatten().map(key_change);

        if changes.clone().any(GroupSizes::tracks)
            && let Some(state) = derived
                .as_deref()
                .and_then(<dyn Any + Send + Sync>::downcast_ref::<DerivedState>)
            && let Some(sizes) = &state.group_sizes
        {
            let sizes = sizes.after(&StateView(before.clone()), changes);
            *derived = Some(Arc::new(DerivedState {
                group_sizes: Some(sizes),
                ..state.clone()
            }));
        }
    }

    fn reset(&self, state: &State) -> Derived {
        let loaded = state
            .view()
            .map_err(|error| error.to_string())
            .and_then(|view| {
                let state = StateView(view);
                self.keys.replaced(&state);
                self.rates.reset(state.0.revision());
                self.watches.reset(state.0.revision());

                let revocations = Revocations::load(&state).map_err(|error| error.to_string())?;
                Ok(DerivedState {
                    revocations: Arc::new(revocations),
                    access_revisions: AccessRevisions::new(state.0.revision()),
                    range_revisions: RangeRevisions::new(state.0.revision()),
                    group_sizes: load_group_sizes(&state),
                    queues: QueueIndex::default(),
                    may_have_namespaces: Namespaces::exist_in(&state).unwrap_or(true),
                })
            });

        match loaded {
            Ok(derived) => Some(Arc::new(derived)),
            Err(error) if state.is_damaged() => {
                // No view can be pinned without the set, but the node can still vote.
                tracing::error!(%error, "failed to load the revocations; this node serves no requests");
                None
            }
            Err(error) => {
                // Without the set, a revoked token could be accepted as valid.
                tracing::error!(%error, "failed to load the revocations of the new state; aborting");
                std::process::abort();
            }
        }
    }
}
