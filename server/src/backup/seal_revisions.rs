//! Detects a rekey or another change to the seal during a restore, which would silently undo it.

use bytes::Bytes;
use tenure_core::state::{
    ReadError, RecoverableRootKeys, RecoveryKeys, SealConfigs, ShareDigestSets, Store,
    StoredRootKeys, ViewReadSet, key_of,
};
use tenure_raft::node::Node;
use tonic::Code;

use crate::{error::Error, state::StateView};

/// The revisions of the records that determine who can unseal the cluster.
#[derive(PartialEq, Eq)]
pub(super) struct SealRevisions(Vec<(Bytes, Option<u64>)>);

impl SealRevisions {
    pub fn read(node: &Node) -> Result<Self, Error> {
        let state = StateView(node.view()?);
        let keys = [
            key_of::<SealConfigs>(&()),
            key_of::<ShareDigestSets>(&()),
            key_of::<StoredRootKeys>(&()),
            key_of::<RecoveryKeys>(&()),
            key_of::<RecoverableRootKeys>(&()),
        ];

        let revisions = keys.into_iter().map(|key| {
            let record = state.get(&key).map_err(ReadError::from)?;
            Ok((key, record.map(|record| record.mod_revision)))
        });
        revisions.collect::<Result<_, Error>>().map(Self)
    }

    /// Fails if a record has changed. Otherwise adds the records to `reads`, which must be from an
    /// earlier view, so that a later change conflicts.
    pub fn require_unchanged(&self, node: &Node, reads: &mut ViewReadSet) -> Result<(), Error> {
        if Self::read(node)? != *self {
            let message = "the cluster's seal or its keys changed during the restore; nothing was \
                 restored";
            return Err(Error::new(
                Code::FailedPrecondition,
                "KEYRING_MISMATCH",
                message,
            ));
        }

        reads.keys.extend(self.0.iter().map(|(key, _)| key.clone()));
        Ok(())
    }
}
