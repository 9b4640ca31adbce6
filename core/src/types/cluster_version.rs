//! Cluster version numbers. [`crate::cluster_version`] checks them against the stored state.

use std::fmt;

/// A cluster version. `docs/reference/upgrade-notes.md` lists what each one adds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterVersion(pub(crate) u32);

impl ClusterVersion {
    /// The baseline: every release from before cluster versions were introduced.
    pub const V1: Self = Self(1);
    /// The first version that an operator has to enable.
    pub const V2: Self = Self(2);
    /// Adds the records of MySQL connections and secret change events, among others.
    pub const V3: Self = Self(3);
    /// Adds identity groups and the records of the pki, jwt and cert backends.
    pub const V4: Self = Self(4);
    /// Adds the settings that release 0.3.0 introduced.
    pub const V5: Self = Self(5);
    /// Adds the records and values that release 0.4.0 introduced.
    pub const V6: Self = Self(6);
    /// Adds the records and values that release 0.5.0 introduced.
    pub const V7: Self = Self(7);
    /// Adds the records and values that release 0.6.0 introduced.
    pub const V8: Self = Self(8);
    /// Adds the records and values that release 0.7.0 introduced.
    pub const V9: Self = Self(9);
    /// Adds the records and values that release 0.9.0 introduces.
    pub const V10: Self = Self(10);
    /// The lowest version at which this build serves requests. Older data is raised to it at its first unseal.
    pub const MINIMUM: Self = Self::V9;
    /// The highest version that this build supports. New clusters start at it.
    pub const CURRENT: Self = Self::V10;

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
