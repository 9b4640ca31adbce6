//! Lets a restore compare the state with a backup while writes continue. It learns which keys were
//! written meanwhile, and pauses writes only for its last steps.
//!
//! **Invariant:** a gate belongs to one activation of the node. A restore that has used one is
//! proposed only by that activation's sequencer, so no write can have bypassed the gate.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use tokio::time::Instant;

use super::RestoreError;
use crate::{
    batch::{Gate, KeyFilter},
    node::{Active, Node, Writer},
};

/// Records and pauses the active node's writes, until it is dropped.
pub(super) struct WriteGate {
    active: Arc<Active>,
}

impl WriteGate {
    /// Starts to record the keys that are written in `watched`. The caller must hold the restore lock.
    pub fn open(node: &Node, watched: Vec<(Bytes, Bytes)>) -> Result<Self, RestoreError> {
        let active = node.writer().ok_or(RestoreError::NotActive)?.active;
        active
            .sequencer
            .with_gate(|gate| *gate = Some(Gate::new(watched)));
        Ok(Self { active })
    }

    /// Returns the node's writer, unless the gate's activation has ended.
    pub fn writer<'a>(&self, node: &'a Node) -> Result<Writer<'a>, RestoreError> {
        node.writer()
            .filter(|writer| Arc::ptr_eq(&writer.active, &self.active))
            .ok_or_else(|| RestoreError::Lost("another activation has begun".to_owned()))
    }

    /// Makes writes to the selected keys wait. Writes that have a revision still commit.
    pub fn pause(&self, keys: KeyFilter) {
        self.active.sequencer.with_gate(|gate| {
            if let Some(gate) = gate {
                gate.paused = Some(keys);
            }
        });
    }

    /// Returns the watched keys that were written since the last call, once every write that has
    /// passed the gate is applied.
    pub async fn take_changed(
        &self,
        node: &Node,
        deadline: Instant,
    ) -> Result<BTreeSet<Bytes>, RestoreError> {
        let sequencer = &self.active.sequencer;
        let (changed, revision) = sequencer.with_gate(|gate| gate.as_mut()?.take_changed());

        self.writer(node)?
            .wait_until_applied(revision, deadline)
            .await?;
        changed.ok_or(RestoreError::Changed)
    }
}

impl Drop for WriteGate {
    fn drop(&mut self) {
        // The recorded keys are freed after the queue is unlocked.
        self.active.sequencer.with_gate(Option::take);
    }
}
