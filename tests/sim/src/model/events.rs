//! Lease events: every watcher gets the same ones, once each and in order, and they match the grants
//! and renewals that clients made.

use std::collections::BTreeMap;

use super::{Effect, Moment, Violation};

/// What happened to a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    Granted,
    Renewed,
    /// It expired or was revoked.
    Removed,
}

/// An event of a lease. Each lease has a path of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub revision: u64,
    pub path: String,
    pub kind: EventKind,
}

#[derive(Default)]
struct Log {
    /// The events are complete up to this revision.
    revision: u64,
    events: Vec<Event>,
    /// Whether the watcher has stopped, because the next events were deleted.
    is_compacted: bool,
}

struct Lease {
    /// The start of the first attempt to get it.
    requested: Moment,
    /// The strongest outcome of any attempt to get it.
    grant: Effect,
    renewals: Vec<Effect>,
}

/// The leases that clients requested, and what each watcher received.
#[derive(Default)]
pub struct Events {
    leases: BTreeMap<String, Lease>,
    logs: BTreeMap<usize, Log>,
}

impl Events {
    /// Records that a client starts to request the lease at `path`.
    pub fn requested(&mut self, path: &str, now: Moment) {
        let lease = Lease {
            requested: now,
            grant: Effect::NotApplied,
            renewals: Vec::new(),
        };
        self.leases.insert(path.to_owned(), lease);
    }

    /// Returns a moment before the grant of the lease at `path`.
    pub fn requested_at(&self, path: &str) -> Option<Moment> {
        self.leases.get(path).map(|lease| lease.requested)
    }

    /// Records an attempt to get the lease at `path`. All attempts have the same request ID.
    pub fn attempted(&mut self, path: &str, effect: Effect) {
        if let Some(lease) = self.leases.get_mut(path) {
            lease.grant = lease.grant.max(effect);
        }
    }

    pub fn renewed(&mut self, path: &str, effect: Effect) {
        if let Some(lease) = self.leases.get_mut(path) {
            lease.renewals.push(effect);
        }
    }

    /// Records a message that completes a watcher's events up to `revision`.
    pub fn received(
        &mut self,
        watcher: usize,
        revision: u64,
        events: Vec<Event>,
    ) -> Result<(), Violation> {
        let log = self.logs.entry(watcher).or_default();
        let new = log.revision + 1..=revision;
        let is_ordered = events.is_sorted_by_key(|event| event.revision);
        if revision < log.revision
            || !is_ordered
            || events.iter().any(|e| !new.contains(&e.revision))
        {
            return Err(format!("a watch got {events:?} for the revisions {new:?}"));
        }
        log.revision = revision;
        log.events.extend(events);
        Ok(())
    }

    /// Records that a watcher was told that its next events have been deleted.
    pub fn compacted(&mut self, watcher: usize) {
        self.logs.entry(watcher).or_default().is_compacted = true;
    }

    /// Returns whether every watcher has received this event of a lease.
    pub fn is_delivered(&self, path: &str, kind: EventKind) -> bool {
        let is_match = |event: &Event| event.path == path && event.kind == kind;
        self.logs
            .values()
            .all(|log| log.is_compacted || log.events.iter().any(is_match))
    }

    /// Returns the events of a lease that the first watcher has received.
    pub fn for_lease(&self, path: &str) -> Vec<Event> {
        let events = self.logs.values().take(1).flat_map(|log| &log.events);
        events.filter(|event| event.path == path).cloned().collect()
    }

    /// Checks the logs, which must include every acknowledged write.
    pub fn check(&self) -> Result<(), Violation> {
        let complete = self.logs.values().map(|log| log.revision).min();
        let mut common = None;
        for log in self.logs.values() {
            if !log.is_compacted {
                self.check_log(log)?;
            }
            let events = log.events.iter();
            let events: Vec<_> = events
                .filter(|event| Some(event.revision) <= complete)
                .collect();
            let other = common.get_or_insert_with(|| events.clone());
            let length = events.len().max(other.len());
            if let Some(at) = (0..length).find(|at| events.get(*at) != other.get(*at)) {
                let (one, other) = (events.get(at), other.get(at));
                return Err(format!("one watch got {one:?} where another got {other:?}"));
            }
        }
        Ok(())
    }

    fn check_log(&self, log: &Log) -> Result<(), Violation> {
        for (path, lease) in &self.leases {
            let events = log.events.iter().filter(|event| event.path == *path);
            let kinds: Vec<_> = events.map(|event| event.kind).collect();
            let count = |least| lease.renewals.iter().filter(|one| **one >= least).count();
            let renewals = count(Effect::Applied)..=count(Effect::Unknown);
            let is_valid = match kinds.strip_suffix(&[EventKind::Removed]).unwrap_or(&kinds) {
                [] => kinds.is_empty() && lease.grant != Effect::Applied,
                [first, rest @ ..] => {
                    *first == EventKind::Granted
                        && lease.grant != Effect::NotApplied
                        && rest.iter().all(|kind| *kind == EventKind::Renewed)
                        && renewals.contains(&rest.len())
                }
            };
            if !is_valid {
                let grant = lease.grant;
                return Err(format!(
                    "a watch got {kinds:?} for the lease {path}, whose grant was {grant:?} and \
                     which had {renewals:?} renewals"
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{EventKind::*, *};

    fn event(revision: u64, kind: EventKind) -> Event {
        let path = "a".to_owned();
        Event {
            revision,
            path,
            kind,
        }
    }

    fn is_valid(grant: Effect, logs: &[&[EventKind]]) -> bool {
        let mut model = Events::default();
        model.requested("a", Moment::default());
        model.attempted("a", grant);
        model.renewed("a", Effect::Unknown);
        for (watcher, kinds) in logs.iter().enumerate() {
            let events = (1..).zip(*kinds).map(|(at, kind)| event(at, *kind));
            model.received(watcher, 9, events.collect()).unwrap();
        }
        model.check().is_ok()
    }

    #[test]
    fn events_must_match_the_calls_and_each_other() {
        assert!(is_valid(Effect::Applied, &[&[Granted, Renewed, Removed]]));
        assert!(is_valid(Effect::Unknown, &[&[]]));
        assert!(!is_valid(Effect::Applied, &[&[]]));
        assert!(!is_valid(Effect::NotApplied, &[&[Granted]]));
        assert!(!is_valid(Effect::Applied, &[&[Granted, Granted]]));
        assert!(!is_valid(Effect::Applied, &[&[Granted, Renewed, Renewed]]));
        assert!(!is_valid(Effect::Applied, &[&[Granted, Removed, Removed]]));
        assert!(!is_valid(
            Effect::Applied,
            &[&[Granted, Removed], &[Granted]]
        ));
    }

    #[test]
    fn a_revision_is_delivered_once() {
        let mut model = Events::default();
        model.received(0, 5, vec![event(5, Granted)]).unwrap();
        assert!(model.received(0, 6, vec![event(5, Renewed)]).is_err());
    }
}
