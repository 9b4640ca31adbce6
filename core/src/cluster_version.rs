//! The cluster version: which stored layouts and forwarded calls every member understands.
//!
//! During a rolling upgrade an older binary may still apply, read and rewrite every record. Code
//! that would store something the older binary misreads calls [`require`] first. The version never
//! decreases, so a check does not have to be part of a transaction's read set.
//!
//! No request changes a state below [`ClusterVersion::MINIMUM`], so only later versions need a check.
//! An opened snapshot keeps the version of its file, which can be as low as 1.

use crate::state::View;
pub use crate::types::ClusterVersion;

/// The command that raises the cluster version.
pub const RAISE_COMMAND: &str = "tenure operator cluster-version raise";

/// A request needs a feature that the cluster version does not allow yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{feature} requires cluster version {required}, but the cluster is at version {current}: \
     upgrade every node, then run `{RAISE_COMMAND}`"
)]
pub struct VersionTooLow {
    /// The feature, as the subject of a sentence.
    pub feature: &'static str,
    /// The version that introduced the feature.
    pub required: ClusterVersion,
    /// The version of the cluster.
    pub current: ClusterVersion,
}

impl VersionTooLow {
    /// The error reason that clients receive.
    pub const REASON: &'static str = "CLUSTER_VERSION_TOO_LOW";
}

/// Returns the cluster version of the state that `view` reads.
pub fn current(view: &View<'_>) -> ClusterVersion {
    ClusterVersion(view.cluster_version())
}

/// Returns whether the cluster is at `version` or later.
pub fn is_at_least(view: &View<'_>, version: ClusterVersion) -> bool {
    current(view) >= version
}

/// Checks that the cluster is at `required` or later. `?` converts the error into a
/// `RequestError` or a `TokenError`.
///
/// # Errors
/// The version has not been raised yet. The message names `feature` and [`RAISE_COMMAND`].
pub fn require(
    view: &View<'_>,
    required: ClusterVersion,
    feature: &'static str,
) -> Result<(), VersionTooLow> {
    let current = current(view);
    if current >= required {
        return Ok(());
    }
    Err(VersionTooLow {
        feature,
        required,
        current,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        barrier::{Barrier, Keyring},
        request_error::RequestError,
        testing::{MemoryStore, TestRandom},
        token::{ErrorKind, TokenError},
        types::UnixMillis,
    };

    #[test]
    fn a_new_feature_is_rejected_until_the_version_is_raised() {
        let keyring = Keyring::generate(UnixMillis::new(0), &mut TestRandom::new(1));
        let barrier = Barrier::new(&keyring).unwrap();
        let mut store = MemoryStore::default();
        let view = View::root(&store, &barrier);
        assert_eq!(current(&view), ClusterVersion::CURRENT);
        assert_eq!(require(&view, ClusterVersion::V10, "a feature"), Ok(()));

        store.set_cluster_version(ClusterVersion::V9);
        let view = View::root(&store, &barrier);
        assert!(is_at_least(&view, ClusterVersion::V9));
        assert!(!is_at_least(&view, ClusterVersion::V10));
        let error = require(&view, ClusterVersion::V10, "a feature").unwrap_err();
        for converted in [RequestError::from(error), TokenError::from(error).into()] {
            assert_eq!(converted.kind, ErrorKind::FailedPrecondition);
            assert_eq!(converted.reason, "CLUSTER_VERSION_TOO_LOW");
            assert_eq!(
                converted.message,
                "a feature requires cluster version 10, but the cluster is at version 9: upgrade \
                 every node, then run `tenure operator cluster-version raise`"
            );
        }
    }
}
