//! Derives the trusted keys from the known memberships. No I/O.
//!
//! The local log is the primary source. However, a node that was down during a membership change
//! may not know the new leader's key, and its log cannot catch up without that leader. It therefore
//! also accepts memberships from members it knows (`super::refresh`). These only **add** keys, and
//! only while they are newer than the local log.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;

use crate::types::{LogId, Member, NodeId, StoredMembership};

type Members = BTreeMap<NodeId, Member>;

/// The memberships that this node knows: its own, and a newer one reported by a peer.
#[derive(Default)]
pub(super) struct MembershipSources {
    local: Members,
    local_log_id: Option<LogId>,
    reported: Option<(LogId, Members)>,
}

/// The members and their keys.
#[derive(Default)]
pub(super) struct TrustStore {
    pub(super) members: Members,
    pub(super) by_key: HashMap<Bytes, NodeId>,
}

impl MembershipSources {
    /// Sets the membership from the local log, or from a join response (with no log ID).
    ///
    /// Once this node has been in a membership, memberships without it are ignored. A new node
    /// replays old memberships while it catches up, and those may not include the current leader.
    /// This also ignores the node's own removal, which is harmless because a removed node no longer
    /// serves the cluster.
    pub(super) fn set_local(&mut self, members: Members, log_id: Option<LogId>, own_key: &[u8]) {
        if contains_key(&self.local, own_key) && !contains_key(&members, own_key) {
            tracing::debug!("ignoring a membership that does not include this node");
            return;
        }
        self.local = members;
        self.local_log_id = log_id;
        self.reported
            .take_if(|(reported_at, _)| Some(*reported_at) <= log_id);
    }

    /// Accepts a membership from another member, if it is the newest known one and includes this
    /// node.
    pub(super) fn set_reported(&mut self, stored: &StoredMembership, own_key: &[u8]) -> bool {
        let Some(log_id) = *stored.log_id() else {
            return false;
        };
        let newest = self
            .local_log_id
            .max(self.reported.as_ref().map(|(log_id, _)| *log_id));
        let members = collect_members(stored);
        if Some(log_id) <= newest || !contains_key(&members, own_key) {
            return false;
        }
        self.reported = Some((log_id, members));
        true
    }

    pub(super) fn trust(&self) -> TrustStore {
        let mut trust = TrustStore::default();
        let reported = self.reported.iter().map(|(_, members)| members);
        // The reported membership is newer, so its addresses take precedence.
        for (id, member) in std::iter::once(&self.local).chain(reported).flatten() {
            if !member.public_key.is_empty() {
                trust.by_key.insert(member.public_key.clone(), *id);
            }
            trust.members.insert(*id, member.clone());
        }
        trust
    }
}

pub(super) fn collect_members(stored: &StoredMembership) -> Members {
    stored
        .membership()
        .nodes()
        .map(|(id, member)| (*id, member.clone()))
        .collect()
}

fn contains_key(members: &Members, key: &[u8]) -> bool {
    members.values().any(|member| member.public_key == key)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::types::Membership;

    const OWN_KEY: &[u8] = b"key-3";

    fn members(ids: &[NodeId]) -> Members {
        ids.iter()
            .map(|id| {
                let member = Member {
                    public_key: format!("key-{id}").into(),
                    ..Default::default()
                };
                (*id, member)
            })
            .collect()
    }

    fn log_id_at(index: u64) -> LogId {
        LogId::new(1.into(), index)
    }

    fn stored(index: u64, ids: &[NodeId]) -> StoredMembership {
        let voters = vec![ids.iter().copied().collect::<BTreeSet<_>>()];
        StoredMembership::new(
            Some(log_id_at(index)),
            Membership::new(voters, members(ids)).unwrap(),
        )
    }

    fn trusted(sources: &MembershipSources) -> Vec<NodeId> {
        let mut ids: Vec<_> = sources.trust().by_key.into_values().collect();
        ids.sort_unstable();
        ids
    }

    #[test]
    fn local_log_adds_and_removes_members() {
        let mut sources = MembershipSources::default();
        assert!(trusted(&sources).is_empty());
        sources.set_local(members(&[1, 2, 3]), Some(log_id_at(1)), OWN_KEY);
        sources.set_local(members(&[2, 3, 4]), Some(log_id_at(2)), OWN_KEY);
        assert_eq!(trusted(&sources), [2, 3, 4]);
        // An uncommitted entry is truncated.
        sources.set_local(members(&[1, 2, 3]), Some(log_id_at(1)), OWN_KEY);
        assert_eq!(trusted(&sources), [1, 2, 3]);
    }

    #[test]
    fn memberships_from_before_the_join_are_ignored() {
        let mut sources = MembershipSources::default();
        sources.set_local(members(&[1, 2, 3]), None, OWN_KEY);
        sources.set_local(members(&[1]), Some(log_id_at(0)), OWN_KEY);
        assert_eq!(trusted(&sources), [1, 2, 3]);
        sources.set_local(members(&[2, 3]), Some(log_id_at(9)), OWN_KEY);
        assert_eq!(trusted(&sources), [2, 3]);
    }

    #[test]
    fn reported_members_are_trusted_while_newer() {
        let mut sources = MembershipSources::default();
        sources.set_local(members(&[1, 2, 3]), Some(log_id_at(5)), OWN_KEY);
        assert!(
            !sources.set_reported(&stored(5, &[2, 3, 4]), OWN_KEY),
            "not newer"
        );
        assert!(
            !sources.set_reported(&stored(8, &[2, 4]), OWN_KEY),
            "without this node"
        );
        assert!(sources.set_reported(&stored(8, &[2, 3, 4]), OWN_KEY));
        assert_eq!(trusted(&sources), [1, 2, 3, 4]);
        assert!(
            !sources.set_reported(&stored(7, &[3, 9]), OWN_KEY),
            "older than the reported one"
        );
        sources.set_local(members(&[2, 3]), Some(log_id_at(6)), OWN_KEY);
        assert_eq!(trusted(&sources), [2, 3, 4]);
        // Once the log has caught up, it is the only source.
        sources.set_local(members(&[2, 3, 5]), Some(log_id_at(8)), OWN_KEY);
        assert_eq!(trusted(&sources), [2, 3, 5]);
    }
}
