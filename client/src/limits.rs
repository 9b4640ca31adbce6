//! The client's limits and timeouts. Each name includes its unit.

/// The default deadline of a call, including retries.
pub const DEADLINE_MS: u64 = 10_000;
/// The default timeout for opening a connection, including the TLS handshake.
pub const CONNECT_TIMEOUT_MS: u64 = 2_000;
/// The default time that a read first waits for one node before it tries another.
pub const READ_ATTEMPT_MS: u64 = 3_000;
/// How much longer an attempt waits than an earlier one that timed out.
pub const ATTEMPT_GROWTH_PERCENT: u32 = 50;
/// The interval between pings on a connection that has a call in progress.
pub const KEEP_ALIVE_INTERVAL_MS: u64 = 5_000;
/// The time after which an unanswered ping closes the connection.
pub const KEEP_ALIVE_TIMEOUT_MS: u64 = 3_000;
/// The time without a response after which a connection is checked before it carries a write that
/// cannot be retried.
pub const IDLE_CHECK_AFTER_MS: u64 = 1_000;
/// The first backoff, after every address has failed once.
pub const BACKOFF_FIRST_MS: u64 = 25;
/// The maximum backoff between rounds over the addresses.
pub const BACKOFF_MAX_MS: u64 = 1_000;
/// The minimum age of a connection that is replaced because its node cannot serve.
pub const REDIAL_AGE_MS_MIN: u64 = 100;
/// The maximum number of times that one call is resent immediately because its connection was
/// closing.
pub const RESENDS_MAX: usize = 2;
/// The time without a message after which a watch reconnects. The server reports progress every 5
/// seconds.
pub const WATCH_IDLE_TIMEOUT_MS: u64 = 20_000;
/// The time after which a `KeepAlive` message without a response is resent.
pub const KEEP_ALIVE_RESPONSE_MS: u64 = 12_000;
/// The server's limit on leases per `KeepAlive` message.
pub const KEEP_ALIVE_LEASES_MAX: usize = 256;
/// The maximum of `google.protobuf.Duration`.
pub const DURATION_SECONDS_MAX: u64 = 315_576_000_000;
/// The maximum number of leases in one renewer, and of unread events before it rejects new leases.
pub const RENEWER_LEASES_MAX: usize = 100_000;
/// The time before expiry that a renewal leaves for a failover, if the TTL is long enough.
pub const RENEWAL_FAILOVER_MARGIN_MS: u64 = 5_000;
/// The minimum timeout of one renewal attempt.
pub const RENEWAL_ATTEMPT_MS_MIN: u64 = 1_000;
/// The maximum timeout of one renewal attempt.
pub const RENEWAL_ATTEMPT_MS_MAX: u64 = 10_000;
/// The backoff after the first failed renewal.
pub const RENEWAL_RETRY_FIRST_MS: u64 = 100;
/// The maximum backoff after a failed renewal, when expiry is far off.
pub const RENEWAL_RETRY_MS_MAX: u64 = 30_000;
/// The maximum backoff after a failed renewal, when expiry is near.
pub const RENEWAL_RETRY_NEAR_EXPIRY_MS: u64 = 250;
/// A token or lease that is capped by its max TTL is not renewed again once it has this little time
/// left.
pub const RENEWAL_CUTOFF_MS: u64 = 2_000;
/// The minimum time between two renewals of a maintained lease.
pub const MAINTENANCE_INTERVAL_MS_MIN: u64 = 100;
/// The maximum number of maintained leases that share a watch. The server accepts as many tokens.
pub const SHARED_WATCH_LEASES_MAX: usize = 1_000;
/// The minimum time that a shared watch waits before it reopens. It delivers events meanwhile.
pub const SHARED_WATCH_REOPEN_MS_MIN: u64 = 250;
/// How much longer it waits for each of its tokens, which the server must look up again.
pub const SHARED_WATCH_REOPEN_MS_PER_TOKEN: u64 = 1;
/// The minimum time between two logins of a session, or two credentials of a handle.
pub const REPLACEMENT_INTERVAL_MS_MIN: u64 = 1_000;
/// The backoff after the first failure of a session's or a handle's background call.
pub const SESSION_RETRY_FIRST_MS: u64 = 250;
/// The maximum backoff of a background call while the cluster is unavailable.
pub const SESSION_RETRY_MS_MAX: u64 = 5_000;
/// The maximum backoff of a background call that the server rejects.
pub const SESSION_REJECTED_RETRY_MS_MAX: u64 = 30_000;
/// The maximum time between two reads of a secret that cannot be watched.
pub const SECRET_POLL_MS_MAX: u64 = 10_000;
/// The maximum time between two lookups of a lease in a descendant namespace that cannot be watched.
pub const LEASE_POLL_MS_MAX: u64 = 10_000;
/// The number of revoked lease IDs that wait for a handle to read them.
pub const REVOCATIONS_QUEUED: usize = 256;
/// The deadline for saving or restoring a snapshot.
pub const SNAPSHOT_DEADLINE_MS: u64 = 6 * 3_600_000;
/// The chunk size of a snapshot upload.
pub const RESTORE_CHUNK_BYTES: usize = 256 << 10;
/// The number of snapshot chunks that are read ahead.
pub const RESTORE_CHUNKS_QUEUED: usize = 2;
/// The time that a repeatable relayed request first waits for one node.
pub const RELAY_ATTEMPT_MS: u64 = 10_000;
/// The maximum buffered size of a relayed response. The rest of a larger one is streamed.
pub const RELAY_BYTES_MAX: usize = 1 << 20;
/// The maximum size of a response.
pub const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// The time after which a client that uses gRPC-Web tries gRPC again.
pub const FALLBACK_ROUTE_MS: u64 = 600_000;
/// The time after which an inconclusive probe of an address is repeated.
pub const UNCERTAIN_ROUTE_MS: u64 = 5_000;
/// The time without a result after which the probes of an address are sent again.
pub const NEGOTIATION_INTERVAL_MS: u64 = 2_000;
/// The time after which probes without a response are abandoned.
pub const NEGOTIATION_MS_MAX: u64 = 60_000;
/// How much longer than the earlier probes the last one may take.
pub const LAST_PROBE_MARGIN_MS: u64 = 1_000;
/// The time that a gRPC-Web response waits for the end of its body after the trailers.
pub const BODY_END_WAIT_MS: u64 = 100;
/// The maximum number of idle HTTP/1.1 connections to one address.
pub const HTTP1_IDLE_CONNECTIONS_MAX: usize = 32;
/// The time after which an idle HTTP/1.1 connection is closed.
pub const HTTP1_IDLE_MS_MAX: u64 = 30_000;
/// The number of namespaces whose check is remembered for one address. A cluster has at most as many.
pub const CHECKED_NAMESPACES_MAX: usize = 4096;
