//! Constants that define the benchmark load.

use std::time::Duration;

/// The load generator has one thread. Above this fraction of a core, it is considered the
/// bottleneck.
pub const GENERATOR_CPU_FRACTION_MAX: f64 = 0.85;
/// Largest latency that the histograms distinguish, in microseconds.
pub const LATENCY_US_MAX: u64 = 60_000_000;
/// Maximum number of concurrent lookups at one node, alongside a benchmark.
pub const LOOKUPS_IN_FLIGHT_MAX: usize = 128;
/// Maximum number of gRPC connections that clients share. Each carries concurrent requests.
pub const CHANNELS_MAX: usize = 8;
/// Number of tokens used for lookups and renewals.
pub const POOL_TOKENS: usize = 1_000;
/// Number of streams that renew leases.
pub const KEEP_ALIVE_STREAMS: usize = 8;
/// Number of leases that each stream renews at a time.
pub const KEEP_ALIVE_LEASES: usize = 256;
/// Number of clients that create test data.
pub const FILL_CLIENTS: usize = 64;
/// Maximum attempts to create a database user while the active node or the database is unavailable.
pub const ATTEMPTS_MAX: usize = 5;
/// Number of clients that create database users. The database creates them one at a time.
pub const DATABASE_CLIENTS: usize = 16;
/// Size of a lease's payload in bytes.
pub const PAYLOAD_BYTES: usize = 64;
/// How long to measure baseline lookup latency before the event under test.
pub const BASELINE_DURATION: Duration = Duration::from_secs(3);
/// The TTL of the tokens and leases that the benchmarks create.
pub const HOUR: Duration = Duration::from_secs(3600);
/// The least that one entry adds to a CRL.
pub const CRL_ENTRY_BYTES_MIN: usize = 30;
/// Number of RSA certificates that are issued before a rate is timed. They empty Tenure's key pool.
pub const RSA_WARM_UP_KEYS: usize = 48;
