//! Clusters of real servers. Each node is a `tenure server` process with its own data directory,
//! TLS certificate, ports and logs. Tests and the demo access nodes only through the SDK, like any
//! client, and control their processes with signals.
//!
//! Functions here return an [`Outcome`] instead of panicking, so that the demo can print a readable
//! error.

mod certificates;
mod cluster;
mod fleet;
mod network;
mod node;
mod slow;
mod traffic;
mod until;

use std::path::PathBuf;

pub use certificates::TestCa;
pub use cluster::{Keys, ServerCluster, ServerOptions};
pub use fleet::{Fleet, FleetCounts, raise_file_limit};
pub use network::{Host, Network, can_create_networks};
pub use node::{ServerNode, is_invalid_token};
pub use slow::{Link, SlowHardware};
pub use traffic::{TokenLedger, Traffic};
pub use until::{WAIT_TIMEOUT, in_parallel, wait_until};

/// A result with a human-readable error.
pub type Outcome<T> = Result<T, String>;

/// Returns the `tenure` binary under test. Uses `TENURE_TEST_BINARY` if it is set, and otherwise
/// looks in the profile's directory, where Cargo puts a test at `build/PACKAGE/HASH/out/`.
pub fn tenure_binary() -> Outcome<PathBuf> {
    if let Some(path) = std::env::var_os("TENURE_TEST_BINARY") {
        return Ok(path.into());
    }
    let executable = std::env::current_exe()
        .map_err(|error| format!("failed to locate the current executable: {error}"))?;
    let directories = executable.ancestors().skip(1).take(5);
    let found = directories
        .map(|directory| directory.join("tenure"))
        .find(|path| path.is_file());
    found.ok_or_else(|| {
        format!(
            "no `tenure` binary found near {}: run `make build` first (`make test` and \
             `make demo` do this automatically)",
            executable.display()
        )
    })
}
