//! Cluster version numbers. [`crate::cluster_version`] checks them against the stored state.

use std::fmt;

/// A cluster version. `docs/reference/upgrade-notes.md` lists what each one adds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterVersion(pub(crate) u32);

impl ClusterVersion {
    /// The version of releases 0.7.0 and 0.8.0.
    pub const V9: Self = Self(9);
    /// Adds the records and values that release 0.9.0 introduces.
    pub const V10: Self = Self(10);
    /// The lowest version at which this build serves requests. Older data is raised to it at its first unseal.
    pub const MINIMUM: Self = Self::V9;
    /// The highest version that this build supports. New clusters start at it.
    pub const CURRENT: Self = Self::V10;

    /// Returns this version if a cluster that serves requests can be below it.
    pub fn above_minimum(self) -> Option<Self> {
        (self > Self::MINIMUM).then_some(self)
    }

    /// Returns the version as a number.
    pub const fn get(self) -> u32 {
        self.0
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
