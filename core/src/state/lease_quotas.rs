//! Table `lease_quotas`: limits on the number of leases and tokens.
//!
//! - Key: fixed.
//! - Value (encrypted): all lease count quotas, sorted by name. Every transaction that grants a
//!   lease reads this one record, and so conflicts with a concurrent quota change.
//! - Lifetime: from the first quota.
//!
//! The counters are in [`LeaseQuotaCreations`](super::LeaseQuotaCreations) and
//! [`LeaseQuotaRemovals`](super::LeaseQuotaRemovals).

use std::sync::OnceLock;

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{
    barrier::NameChain,
    quota::{QuotaIndex, QuotaPath},
    types::Path,
};

/// The table that holds all lease count quotas.
pub enum LeaseQuotas {}

/// All lease-count quotas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseQuotasRecord {
    /// Sorted by name.
    pub quotas: Vec<LeaseQuotaRecord>,
    /// The ID to assign to the next quota.
    pub next_id: u64,
    /// Built on first use, after which `quotas` must not change. It is not stored.
    pub(crate) index: OnceLock<QuotaIndex>,
}

/// A lease-count quota.
#[derive(Clone, PartialEq, Eq)]
pub struct LeaseQuotaRecord {
    /// The quota's name, a single path segment.
    pub name: Path,
    /// The path that the quota covers.
    pub path: QuotaPath,
    /// Whether a quota on a namespace also covers its descendants.
    pub inheritable: bool,
    /// Hashes of the path's segments in the root namespace, even if the path names another one.
    pub chain: NameChain,
    /// The index of the path segment at which a username starts, if the quota counts that user's
    /// tokens in every spelling. Otherwise it counts only those under `chain`.
    pub username_segment: Option<u32>,
    /// Maximum number of leases and tokens.
    pub max: u64,
    /// The key of the quota's counters. Never reused.
    pub id: u64,
    /// Whether records that predate the quota are still being counted.
    pub counting: bool,
}

impl std::fmt::Debug for LeaseQuotaRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "LeaseQuotaRecord({})", self.id)
    }
}

impl Table for LeaseQuotas {
    const ID: u8 = 67;
    const NAME: &'static str = "lease_quotas";
    const ENCRYPTED: bool = true;
    type Key = ();
    type Value = LeaseQuotasRecord;

    fn write_key((): &(), _out: &mut Vec<u8>) {}

    fn read_key(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }

    fn encode(value: &LeaseQuotasRecord) -> Zeroizing<Vec<u8>> {
        let quotas = value.quotas.iter().map(|quota| proto::LeaseQuota {
            name: quota.name.as_str().into(),
            path: quota.path.as_str().into(),
            inheritable: quota.path.unless_default(quota.inheritable),
            max_leases: quota.max,
            id: quota.id,
            counting: quota.counting,
            username_segment: quota.username_segment,
            chain: quota.chain.as_bytes().to_vec(),
        });
        let plain = proto::LeaseQuotas {
            format: FORMAT,
            quotas: quotas.collect(),
            next_id: value.next_id,
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<LeaseQuotasRecord> {
        let plain = proto::LeaseQuotas::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        let quota = |quota: proto::LeaseQuota| {
            let path = QuotaPath::parse(&quota.path).ok()?;
            Some(LeaseQuotaRecord {
                name: Path::parse(&quota.name).ok()?,
                inheritable: quota.inheritable.unwrap_or(path.is_global()),
                path,
                chain: NameChain::from_slice(&quota.chain)?,
                username_segment: quota.username_segment,
                max: quota.max_leases,
                id: quota.id,
                counting: quota.counting,
            })
        };
        Some(LeaseQuotasRecord {
            quotas: plain.quotas.into_iter().map(quota).collect::<Option<_>>()?,
            next_id: plain.next_id,
            index: OnceLock::new(),
        })
    }
}
