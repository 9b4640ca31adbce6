//! Table `run_versions`: the history of Tenure versions that have run on the active node.
//!
//! - Key: fixed.
//! - Value (encrypted): a list of [`RunVersion`], oldest first.
//! - Lifetime: from the first activation. The active node adds its own version if it is missing.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::types::UnixMillis;

/// The table that holds the version history.
pub enum RunVersions {}

/// An entry in the version history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunVersion {
    /// The Tenure version.
    pub version: String,
    /// When a node with this version first became active.
    pub first_active: UnixMillis,
}

impl Table for RunVersions {
    const ID: u8 = 70;
    const NAME: &'static str = "run_versions";
    const ENCRYPTED: bool = true;
    type Key = ();
    type Value = Vec<RunVersion>;

    fn write_key((): &(), _out: &mut Vec<u8>) {}

    fn read_key(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }

    fn encode(value: &Vec<RunVersion>) -> Zeroizing<Vec<u8>> {
        let versions = value.iter().map(|run| proto::RunVersion {
            version: run.version.clone(),
            first_active_ms: run.first_active.get(),
        });
        let plain = proto::RunVersions {
            format: FORMAT,
            versions: versions.collect(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<Vec<RunVersion>> {
        let plain = proto::RunVersions::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        let versions = plain.versions.into_iter().map(|run| RunVersion {
            version: run.version,
            first_active: UnixMillis::new(run.first_active_ms),
        });
        Some(versions.collect())
    }
}
