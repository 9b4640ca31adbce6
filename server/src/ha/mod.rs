//! High availability: leadership, health checks and node monitoring. This module never reads
//! secrets or authorizes requests.

pub mod fencing;
pub mod health;
pub mod leadership;
pub mod minimum_version;
mod observe;
mod readiness;
pub mod registration;
pub mod versions;

pub use observe::{MONITOR_INTERVAL, monitor_node};
pub use readiness::Readiness;
