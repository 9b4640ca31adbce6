//! Whether a node still takes part in its cluster.

use tokio::sync::watch;

use super::Node;

/// A node's standing in its cluster. A running node only ever moves to a later variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lifecycle {
    /// The node is a member, or has not joined a cluster yet.
    Member,
    /// A leader has reported that the node is no longer a member. It neither serves nor campaigns.
    Removed,
    /// A recovered cluster has stopped the node. It does not run Raft.
    Fenced,
}

/// Holds a node's [`Lifecycle`].
pub(super) struct LifecycleCell(watch::Sender<Lifecycle>);

impl LifecycleCell {
    pub(super) fn new(initial: Lifecycle) -> Self {
        Self(watch::Sender::new(initial))
    }

    /// Moves to `next`. Returns `false` if the node had already reached or passed it.
    pub(super) fn advance(&self, next: Lifecycle) -> bool {
        self.0.send_if_modified(|current| {
            let advances = *current < next;
            *current = next.max(*current);
            advances
        })
    }
}

impl Node {
    /// Returns whether this node is a member, removed or fenced.
    pub fn lifecycle(&self) -> Lifecycle {
        *self.shared.lifecycle.0.borrow()
    }

    /// Returns whether a recovered cluster has stopped this node.
    pub fn is_fenced(&self) -> bool {
        self.lifecycle() == Lifecycle::Fenced
    }

    /// Resolves once this node is fenced.
    pub async fn fenced(&self) {
        let mut changes = self.shared.lifecycle.0.subscribe();

        // This node owns the sender, so the channel stays open.
        let _ = changes.wait_for(|now| *now == Lifecycle::Fenced).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_node_is_fenced_once_and_stays_fenced() {
        let cell = LifecycleCell::new(Lifecycle::Removed);

        assert!(cell.advance(Lifecycle::Fenced));
        assert!(!cell.advance(Lifecycle::Fenced));
        assert!(!cell.advance(Lifecycle::Removed));
        assert_eq!(*cell.0.borrow(), Lifecycle::Fenced);
    }
}
