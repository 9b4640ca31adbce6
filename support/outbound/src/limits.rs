//! Limits on outbound requests. Each name includes its unit.

/// Timeout of a request to an external service, from DNS lookup to the last byte of the response.
pub const OUTBOUND_REQUEST_MS_MAX: u64 = 15_000;
/// Timeout for a TCP connection to one address.
pub const CONNECT_MS_MAX: u64 = 10_000;
/// How long a connection attempt runs before the host's next address is tried too.
pub const CONNECT_STAGGER_MS_MAX: u64 = 250;
/// Time within which the attempts start at all addresses of a host.
pub const CONNECT_SPREAD_MS_MAX: u64 = 1_000;
/// Timeout of the DNS lookup that checks a host before a proxy is asked to connect to it.
pub const PROXY_LOOKUP_MS_MAX: u64 = 2_000;
/// How long an idle connection is reused. NAT gateways drop idle connections after minutes.
pub const POOL_IDLE_MS_MAX: u64 = 30_000;
/// Maximum number of idle connections to one host.
pub const POOL_IDLE_CONNECTIONS_MAX: usize = 16;
/// How long a pooled connection may leave data unacknowledged before a new one replaces it.
pub const POOL_ACK_MS_MAX: u64 = 5_000;
/// How long a pool, and the system's CA certificates that it loaded, are used.
pub const POOL_AGE_MS_MAX: u64 = 60_000;
/// Average delay before the first retry. It doubles with each retry.
pub const RETRY_DELAY_MS_MIN: u64 = 250;
/// Maximum average delay before a retry.
pub const RETRY_DELAY_MS_MAX: u64 = 4_000;
/// Time after the first attempt within which a retry may start.
pub const RETRY_WINDOW_MS_MAX: u64 = 20_000;
/// Maximum size of a response body.
pub const OUTBOUND_RESPONSE_BYTES_MAX: usize = 1 << 20;
/// Timeout of a request to an AWS metadata endpoint. It is short, because the endpoint is either
/// local or absent.
pub const AWS_METADATA_MS_MAX: u64 = 2_000;
/// Timeout of an S3 request that transfers a part of an object.
pub const S3_TRANSFER_MS_MAX: u64 = 600_000;
/// Maximum size of an S3 response body.
pub const S3_RESPONSE_BYTES_MAX: usize = 8 << 20;
/// Maximum number of retries of an S3 request.
pub const S3_RETRIES_MAX: u32 = 3;
/// Maximum number of retries of a request for the node's own AWS credentials or region.
pub const AWS_CREDENTIALS_RETRIES_MAX: u32 = 3;
