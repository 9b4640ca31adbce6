//! Records and pauses writes to application records, while a restore compares them with a backup.
//! Other writes, such as the restore's own chunks, always pass.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::{backup::is_backed_up, limits::RESTORE_CHANGED_KEYS_MAX, txn::Op};

/// Selects the keys whose writes are paused.
pub type KeyFilter = fn(&[u8]) -> bool;

pub(crate) struct Gate {
    /// The ranges in which written keys are recorded.
    watched: Vec<(Bytes, Bytes)>,
    /// `None` if there were too many keys, or if a range was deleted.
    changed: Option<BTreeSet<Bytes>>,
    pub paused: Option<KeyFilter>,
}

impl Gate {
    pub fn new(watched: Vec<(Bytes, Bytes)>) -> Self {
        Self {
            watched,
            changed: Some(BTreeSet::new()),
            paused: None,
        }
    }

    /// Returns whether a transaction with these writes has to wait. During any pause, that includes
    /// every range deletion.
    pub fn blocks(&self, ops: &[Op]) -> bool {
        self.paused.is_some_and(|is_paused| {
            ops.iter().any(|op| match op {
                Op::Put { key, .. } | Op::Delete(key) => is_backed_up(key) && is_paused(key),
                Op::DeleteRange(start, _) => is_backed_up(start),
            })
        })
    }

    /// Records the writes of a transaction that has a revision.
    pub fn record(&mut self, ops: &[Op]) {
        for op in ops {
            let Some(changed) = &mut self.changed else {
                return;
            };

            let mut watched = self.watched.iter();
            let is_complete = match op {
                Op::Put { key, .. } | Op::Delete(key) => {
                    if watched.any(|(start, end)| start <= key && key < end) {
                        changed.insert(key.clone());
                    }
                    changed.len() <= RESTORE_CHANGED_KEYS_MAX
                }
                Op::DeleteRange(from, to) => !watched.any(|(start, end)| from < end && start < to),
            };
            if !is_complete {
                self.changed = None;
            }
        }
    }

    /// Returns the watched keys that were written since the last call, unless some are unknown.
    pub fn take_changed(&mut self) -> Option<BTreeSet<Bytes>> {
        self.changed.as_mut().map(std::mem::take)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delete(key: &'static [u8]) -> Op {
        Op::Delete(Bytes::from_static(key))
    }

    fn delete_range(start: &'static [u8], end: &'static [u8]) -> Op {
        Op::DeleteRange(Bytes::from_static(start), Bytes::from_static(end))
    }

    fn gate() -> Gate {
        let range = (Bytes::from_static(b"\x02b"), Bytes::from_static(b"\x02d"));
        Gate::new(vec![range])
    }

    #[test]
    fn reports_each_watched_write_once() {
        let mut gate = gate();
        gate.record(&[delete(b"\x02a"), delete(b"\x02b"), delete(b"\x02d")]);
        gate.record(&[delete_range(b"\x02d", b"\x02e")]);

        let changed = BTreeSet::from([Bytes::from_static(b"\x02b")]);
        assert_eq!(gate.take_changed(), Some(changed));
        assert_eq!(gate.take_changed(), Some(BTreeSet::new()));
    }

    #[test]
    fn watched_range_deletion_makes_the_changes_unknown() {
        let mut gate = gate();
        gate.record(&[delete_range(b"\x02a", b"\x02c")]);

        assert_eq!(gate.take_changed(), None);
        assert_eq!(gate.take_changed(), None);
    }

    #[test]
    fn pauses_only_the_selected_application_records() {
        let mut gate = gate();
        assert!(!gate.blocks(&[delete(b"\x02x"), delete_range(b"\x02a", b"\x02b")]));

        gate.paused = Some(|key| key.ends_with(b"x"));
        assert!(gate.blocks(&[delete(b"\x02y"), delete(b"\x02x")]));
        assert!(gate.blocks(&[delete_range(b"\x02a", b"\x02b")]));
        assert!(!gate.blocks(&[delete(b"\x02y"), delete(b"\x03x")]));
        assert!(!gate.blocks(&[delete_range(b"\x03", b"\x04")]));
    }
}
