//! Limits on outbound requests. Each name includes its unit.

/// Timeout of a request to an external service, from DNS lookup to the last byte of the response.
pub const OUTBOUND_REQUEST_MS_MAX: u64 = 15_000;
/// Maximum size of a response body.
pub const OUTBOUND_RESPONSE_BYTES_MAX: usize = 1 << 20;
/// Timeout of a request to an AWS metadata endpoint. It is short, because the endpoint is either
/// local or absent.
pub const AWS_METADATA_MS_MAX: u64 = 2_000;
/// Timeout of an S3 request that transfers a part of an object.
pub const S3_TRANSFER_MS_MAX: u64 = 600_000;
/// Maximum size of an S3 response body.
pub const S3_RESPONSE_BYTES_MAX: usize = 8 << 20;
/// Maximum number of times that an S3 request is sent.
pub const S3_ATTEMPTS_MAX: u32 = 3;
