//! Tracks how long members have not responded to this node's status polls.

use std::{collections::BTreeMap, time::Duration};

use tenure_raft::{node::MemberStatus, types::NodeId};
use tokio::time::Instant;

use crate::limits::VOTER_DEAD_MS;

/// When each silent member stopped responding.
#[derive(Default)]
pub(super) struct Silences(BTreeMap<NodeId, Instant>);

impl Silences {
    /// Takes the members' current status, and returns the names of those that count as dead.
    pub(super) fn dead<'a>(&mut self, members: &[&'a MemberStatus]) -> Vec<&'a str> {
        let previous = std::mem::take(&mut self.0);
        let mut dead = Vec::new();
        for member in members.iter().filter(|one| one.applied_index.is_none()) {
            let since = previous
                .get(&member.id)
                .copied()
                .unwrap_or_else(Instant::now);
            self.0.insert(member.id, since);
            if since.elapsed() >= Duration::from_millis(VOTER_DEAD_MS) {
                dead.push(member.member.name.as_str());
            }
        }
        dead
    }
}
