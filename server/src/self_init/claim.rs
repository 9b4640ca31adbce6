//! The one-time claim: a record outside the data directories that a cluster has been founded. It
//! stops nodes that have all lost their data from founding another.
//!
//! **Invariants:** only a claim that exists and is empty is available, so the server never creates
//! one. Every write is a compare-and-swap, and none makes a claim available again.

mod file;
mod kubernetes;

use serde::{Deserialize, Serialize};

use crate::config::ClaimLocation;

/// How far the cluster of a consumed claim has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum ClaimState {
    /// The founder is initializing the cluster.
    Initializing,
    /// The cluster has initialized itself.
    Initialized,
    /// A node is executing `operator init`.
    InitializingManually,
    /// The cluster was initialized in another way.
    #[default]
    #[serde(other)]
    Recorded,
}

/// The content of a consumed claim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Claim {
    pub state: ClaimState,
    /// The name of the node that consumed the claim.
    pub founder: String,
    /// The SHA-256 digest of the founder key in that node's data directory, in hex.
    pub founder_key: String,
    /// The cluster's ID, in hex. Empty until the cluster is bootstrapped.
    pub cluster_id: String,
    pub recovery_keys: Vec<RecoveryShare>,
}

/// A recovery share that is encrypted to its holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RecoveryShare {
    pub pgp_fingerprint: String,
    pub share_base64: String,
}

/// A claim as it was read.
pub(super) struct StoredClaim {
    /// `None` while the claim is available.
    pub claim: Option<Claim>,
    /// Whether an administrator has allowed one `operator init`. Any write withdraws that.
    pub allows_manual_init: bool,
    /// Changes with every write.
    version: String,
}

impl ClaimLocation {
    /// Reads the claim.
    pub(super) async fn read(&self) -> Result<StoredClaim, String> {
        let stored = match self {
            Self::ConfigMap { namespace, name } => {
                kubernetes::read(namespace.as_deref(), name).await
            }
            Self::File(path) => file::read(path.clone()).await,
        };
        stored.map_err(|problem| format!("failed to read the claim in {self}: {problem}"))
    }

    /// Describes how an administrator allows one `operator init`.
    pub(super) fn how_to_allow_manual_init(&self) -> String {
        match self {
            Self::ConfigMap { .. } => {
                format!("annotate it with {}=true", kubernetes::ALLOW_MANUAL_INIT)
            }
            Self::File(_) => format!("append the line {} to it", file::ALLOW_MANUAL_INIT),
        }
    }

    /// Replaces `old` with `new`. Returns `false` if the claim has changed since it was read.
    pub(super) async fn replace(&self, old: &StoredClaim, new: &Claim) -> Result<bool, String> {
        let replaced = match self {
            Self::ConfigMap { namespace, name } => {
                kubernetes::replace(namespace.as_deref(), name, old, new).await
            }
            Self::File(path) => file::append(path.clone(), old.version.clone(), new).await,
        };
        replaced.map_err(|problem| format!("failed to write the claim in {self}: {problem}"))
    }
}

impl std::fmt::Display for ClaimLocation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::ConfigMap { name, .. } => write!(f, "ConfigMap {name}"),
            Self::File(path) => write!(f, "file {}", path.display()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_file_claim_is_swapped_only_from_the_version_that_was_read() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("claim");
        let location = ClaimLocation::File(path.clone());
        let missing = location.read().await.err().unwrap();
        assert!(missing.contains("create an empty file"), "{missing}");

        std::fs::write(&path, "\n").unwrap();
        let available = location.read().await.unwrap();
        assert_eq!(available.claim, None);
        let claim = Claim {
            state: ClaimState::Initializing,
            founder: "a".to_owned(),
            ..Claim::default()
        };
        assert_eq!(location.replace(&available, &claim).await, Ok(true));
        let lost_race = location.replace(&available, &Claim::default()).await;
        assert_eq!(lost_race, Ok(false));
        assert_eq!(location.read().await.unwrap().claim, Some(claim));
        assert_eq!(
            std::fs::read_to_string(&path).unwrap(),
            "\n{\"state\":\"initializing\",\"founder\":\"a\",\"founder_key\":\"\",\
             \"cluster_id\":\"\",\"recovery_keys\":[]}\n"
        );
    }

    #[tokio::test]
    async fn a_file_loses_the_deleted_shares_of_its_cluster() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("claim");
        let location = ClaimLocation::File(path.clone());
        std::fs::write(&path, "").unwrap();
        for (cluster, share) in [("1", "EARLIER"), ("2", "DELETED"), ("2", "CURRENT")] {
            let claim = Claim {
                cluster_id: cluster.to_owned(),
                recovery_keys: vec![RecoveryShare {
                    pgp_fingerprint: "a".to_owned(),
                    share_base64: share.to_owned(),
                }],
                ..Claim::default()
            };
            let stored = location.read().await.unwrap();
            assert_eq!(location.replace(&stored, &claim).await, Ok(true));
            assert_eq!(location.read().await.unwrap().claim, Some(claim));
        }
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(
            text.contains("EARLIER") && !text.contains("DELETED"),
            "{text}"
        );
    }

    #[tokio::test]
    async fn a_file_with_any_other_content_is_consumed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("claim");
        let location = ClaimLocation::File(path.clone());
        for content in [
            "x",
            "{\"state\":\"initiali",
            "{\"state\":\"new\"}\n",
            "\0\0",
        ] {
            std::fs::write(&path, content).unwrap();
            let stored = location.read().await.unwrap();
            assert_eq!(stored.claim, Some(Claim::default()), "{content:?}");
            let claim = Claim {
                founder: "a".to_owned(),
                ..Claim::default()
            };
            assert_eq!(location.replace(&stored, &claim).await, Ok(true));
            assert_eq!(location.read().await.unwrap().claim, Some(claim));
        }
    }
}
