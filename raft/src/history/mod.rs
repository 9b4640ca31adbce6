//! Compares a leader's log IDs with this node's committed history. [`contents`] compares the entries
//! whose IDs are equal.
//!
//! Raft guarantees that a leader has every committed entry, so openraft skips this comparison in
//! release builds. The guarantee fails when members lose entries, as when their volumes are restored
//! from snapshots. A node that went on would silently skip the leader's entries.

pub(crate) mod contents;
pub(crate) mod refusals;

use crate::types::{LogId, Vote};

/// The last entry that a node knows to be committed, and its durable vote at that time or later.
#[derive(Clone, Copy)]
pub(crate) struct History {
    pub committed: LogId,
    pub vote: Option<Vote>,
}

impl History {
    /// Returns the first of a leader's `ids` that no log with the committed entry can have. A leader
    /// whose vote the node rejects may lack that entry, so it contradicts nothing.
    pub fn find_contradiction(
        &self,
        leader: Vote,
        mut ids: impl Iterator<Item = LogId>,
    ) -> Option<LogId> {
        if !self.vote.is_none_or(|own| leader >= own) {
            return None;
        }

        // Log IDs are ordered by term first, and terms never decrease along a log.
        ids.find(|id| id.cmp(&self.committed) != id.index().cmp(&self.committed.index()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contradicts(leader: Vote, term: u64, index: u64) -> bool {
        let history = History {
            committed: LogId::new(3.into(), 50),
            vote: Some(Vote::new_committed(4, 1)),
        };
        let ids = [LogId::new(term.into(), index)].into_iter();

        history.find_contradiction(leader, ids).is_some()
    }

    #[test]
    fn an_id_must_be_on_the_same_side_of_the_commit_by_term_and_by_index() {
        for (term, index, expected) in [
            (2, 49, false),
            (3, 49, false),
            (4, 49, true),
            (2, 50, true),
            (3, 50, false),
            (4, 50, true),
            (2, 51, true),
            (3, 51, false),
            (4, 51, false),
        ] {
            for leader in [Vote::new_committed(4, 1), Vote::new_committed(5, 2)] {
                assert_eq!(contradicts(leader, term, index), expected, "{term}-{index}");
            }
        }
    }

    #[test]
    fn a_deposed_leader_contradicts_nothing() {
        assert!(!contradicts(Vote::new_committed(2, 2), 2, 51));
        assert!(!contradicts(Vote::new_committed(4, 2), 4, 50));
    }
}
