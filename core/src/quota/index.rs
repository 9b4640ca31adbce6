//! Finds the lease count quotas that cover a record, without visiting all quotas.

use std::collections::BTreeMap;

use super::coverage::CountedRecord;
use crate::{
    barrier::NameChain,
    state::{LeaseQuotaRecord, LeaseQuotasRecord},
};

/// The positions of quotas, by the prefix that all of their records share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct QuotaIndex(BTreeMap<NameChain, Vec<usize>>);

impl QuotaIndex {
    fn new(quotas: &[LeaseQuotaRecord]) -> Self {
        let mut positions = BTreeMap::<NameChain, Vec<usize>>::new();
        for (position, quota) in quotas.iter().enumerate() {
            let shared = quota
                .username_segment
                .map_or(usize::MAX, |segment| segment as usize);
            positions
                .entry(quota.chain.names().take(shared).collect())
                .or_default()
                .push(position);
        }

        Self(positions)
    }
}

impl LeaseQuotasRecord {
    /// Returns the quotas that count a record, sorted by name.
    pub(super) fn covering(&self, record: &CountedRecord) -> Vec<&LeaseQuotaRecord> {
        let index = self.index.get_or_init(|| QuotaIndex::new(&self.quotas));

        let mut found: Vec<_> = record
            .chain
            .prefixes()
            .chain([NameChain::default()])
            .filter_map(|prefix| index.0.get(&prefix))
            .flatten()
            .filter_map(|position| self.quotas.get(*position))
            .filter(|quota| quota.covers(record))
            .collect();
        found.sort_by(|one, other| one.name.as_str().cmp(other.name.as_str()));

        found
    }
}
