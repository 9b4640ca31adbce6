//! A common interface to Tenure and OpenBao clusters, for benchmarks that run against both.

use std::time::Duration;

use tenure_tests::server_cluster::Outcome;

use crate::client::{Pool, SystemClient};

/// The name of a policy that allows creating child tokens, leases and database users.
pub const CREATOR_POLICY: &str = "maker";
/// The text of that policy.
pub const CREATOR_POLICY_TEXT: &str = "path \"auth/token/create\" { capabilities = [\"update\"] }\n\
     path \"sys/leases/*\" { capabilities = [\"update\"] }\n\
     path \"db/creds/*\" { capabilities = [\"read\"] }\n";

/// A running cluster of a system under test.
pub trait System {
    /// The system's client type.
    type Client: SystemClient;
    /// The system's display name.
    const NAME: &'static str;
    /// How often cleanup progress can be polled without slowing the system down.
    const POLL_INTERVAL: Duration;

    /// Returns the number of nodes.
    fn nodes(&self) -> usize;

    /// Returns the index of the active node.
    fn active(&mut self) -> impl Future<Output = Outcome<usize>>;

    /// Connects `clients` clients to one node.
    fn connect(
        &self,
        node: usize,
        clients: usize,
    ) -> impl Future<Output = Outcome<Vec<Self::Client>>>;

    /// Returns the tokens to use for lookups.
    fn pool(&self) -> Pool<Self::Client>;

    /// Writes the [`CREATOR_POLICY`] policy.
    fn write_creator_policy(&mut self) -> impl Future<Output = Outcome<()>>;

    /// Returns whether all revoked records have been cleaned up.
    fn is_clean(&mut self) -> impl Future<Output = Outcome<bool>>;

    /// Returns a counter that increases by one for each expired record that is deleted.
    fn expired_count(&mut self) -> impl Future<Output = Outcome<i64>>;
}
