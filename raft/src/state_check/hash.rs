//! Hashes a state, table by table. Members that run different releases compare the results, so any
//! change to them needs a new [`ALGORITHM`].

use std::collections::BTreeMap;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use tenure_backup::RECORDS_TAG;
use tenure_proto::internal::{StateDigest, StoredMembership};

use crate::{
    codec,
    state::keys,
    view::{View, ViewError},
};

/// SHA-256 of each table's keys and raw values, each preceded by its length.
pub(crate) const ALGORITHM: u32 = 1;

/// A hash of one view that is in progress.
pub(crate) struct StateHasher {
    view: View,
    tables: BTreeMap<u32, Context>,
    /// `None` after the last row.
    next_key: Option<Vec<u8>>,
    pub rows: u64,
    pub bytes: u64,
}

impl StateHasher {
    /// Hashes the view's position. Each node encodes that itself, so this uses the decoded fields.
    /// Blocks.
    pub fn new(view: View) -> Result<Self, ViewError> {
        let encoded = view.get_raw(keys::MEMBERSHIP)?.unwrap_or_default();
        let stored: StoredMembership = codec::decode("membership", encoded.as_slice())?;
        let member_ids = stored.membership.unwrap_or_default().nodes.into_keys();

        let applied = view.applied();
        let position = [
            applied.term,
            applied.index,
            applied.revision,
            applied.time_ms,
            view.restores(),
            view.cluster_version().into(),
        ];

        let mut metadata = Context::new(&SHA256);
        for number in position.into_iter().chain(member_ids) {
            metadata.update(&number.to_be_bytes());
        }

        Ok(Self {
            view,
            tables: BTreeMap::from([(table_id(keys::APPLIED), metadata)]),
            next_key: Some(vec![keys::TAG + 1]),
            rows: 0,
            bytes: 0,
        })
    }

    pub fn is_done(&self) -> bool {
        self.next_key.is_none()
    }

    /// Hashes about `bytes` more. Blocks.
    pub fn advance(&mut self, bytes: u64) -> Result<(), ViewError> {
        if self.view.is_replaced() {
            return Err(ViewError::GenerationReplaced);
        }
        let Some(start) = self.next_key.take() else {
            return Ok(());
        };

        let goal = self.bytes + bytes;
        self.view.for_each_raw(&start, |key, value| {
            if self.bytes >= goal {
                self.next_key = Some(key.to_vec());
                return false;
            }

            let table = self
                .tables
                .entry(table_id(key))
                .or_insert_with(|| Context::new(&SHA256));
            for part in [key, value] {
                table.update(&(part.len() as u32).to_be_bytes());
                table.update(part);
            }

            self.rows += 1;
            self.bytes += (key.len() + value.len()) as u64;
            true
        })
    }

    pub fn finish(self) -> StateDigest {
        let tables = self
            .tables
            .into_iter()
            .map(|(id, table)| (id, to_bytes(table)));

        StateDigest {
            tables: tables.collect(),
        }
    }
}

/// Returns one digest of all tables.
pub(super) fn combine(digest: &StateDigest) -> Bytes {
    let mut all = Context::new(&SHA256);
    for (id, table) in &digest.tables {
        all.update(&id.to_be_bytes());
        all.update(table);
    }

    to_bytes(all)
}

/// Returns a table's name for operators.
pub(super) fn table_name(id: u32) -> String {
    match id.to_be_bytes() {
        [.., RECORDS_TAG, table] => format!("table {table}"),
        [.., tag, _] => format!("tag {tag}"),
    }
}

fn table_id(key: &[u8]) -> u32 {
    match *key {
        [RECORDS_TAG, table, ..] => u32::from_be_bytes([0, 0, RECORDS_TAG, table]),
        [tag, ..] => u32::from_be_bytes([0, 0, tag, 0]),
        [] => 0,
    }
}

fn to_bytes(context: Context) -> Bytes {
    Bytes::copy_from_slice(context.finish().as_ref())
}
