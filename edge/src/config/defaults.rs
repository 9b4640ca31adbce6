//! Default configuration values. Limits are in `crate::limits`.

use std::time::Duration;

/// A second.
pub const SECOND: Duration = Duration::from_secs(1);
/// An hour.
pub const HOUR: Duration = Duration::from_secs(3600);
/// A day.
pub const DAY: Duration = Duration::from_secs(24 * 3600);
/// The default listener port, as in Vault.
pub const API_PORT: u16 = 8200;
