//! Limits of the agent. Each name includes its unit.

/// Maximum tokens in one watch. Matches the server's limit.
pub const WATCH_TOKENS_MAX: usize = 1_000;
/// Maximum namespaces in which clients' tokens and leases are cached. Each takes up to two streams,
/// of which a server allows 64 for a token and 256 on a connection.
pub const WATCHED_NAMESPACES_MAX: usize = 48;
/// Maximum time that a client's check for namespace support waits for the cluster.
pub const NAMESPACE_CHECK_MS_MAX: u64 = 500;
/// Minimum interval between restarts of a watch to add tokens.
pub const LIFETIMES_WATCH_PACE_MS: u64 = 250;
/// Delay before a rejected watch is retried.
pub const LIFETIMES_WATCH_RETRY_MS: u64 = 1_000;
/// Maximum time that a lease's first renewal waits for its token to be watched.
pub const LIFETIMES_WATCH_WAIT_MS: u64 = 5_000;

/// Maximum size of a template, and of a string that a template function produces.
pub const TEMPLATE_BYTES_MAX: usize = 8 << 20;
/// Maximum total loop iterations in one rendering.
pub const TEMPLATE_ITERATIONS_MAX: u64 = 1_000_000;
/// Maximum indentation, in spaces.
pub const TEMPLATE_INDENT_MAX: usize = 1_000;
/// Maximum nesting of blocks, parentheses and template calls during a rendering.
pub const TEMPLATE_DEPTH_MAX: usize = 200;
/// Maximum size of a rendered file.
pub const TEMPLATE_OUTPUT_BYTES_MAX: usize = 64 << 20;
/// Maximum nesting of the lists and maps in a template value.
pub const TEMPLATE_VALUE_DEPTH_MAX: usize = 200;
/// Maximum total elements of the lists and maps in a template value.
pub const TEMPLATE_VALUE_ELEMENTS_MAX: usize = 2_000_000;
/// Default interval for re-reading a secret that has no lease.
pub const TEMPLATE_INTERVAL_MS: u64 = 300_000;
/// Poll interval for files that a template reads.
pub const TEMPLATE_FILE_MS: u64 = 2_000;
/// Default timeout of a template's command.
pub const TEMPLATE_COMMAND_MS: u64 = 30_000;
/// Default number of secrets read concurrently.
pub const TEMPLATE_CONNECTIONS: usize = 10;
/// Highest configurable number of concurrent reads.
pub const TEMPLATE_CONNECTIONS_MAX: u64 = 1_000;
/// Minimum interval between reads of a secret whose lease has expired or been revoked.
pub const TEMPLATE_LEASE_MS_MIN: u64 = 2_000;
/// Initial backoff after a failed secret read. It doubles with each failure.
pub const TEMPLATE_RETRY_MS: u64 = 250;
/// Maximum backoff after a failed secret read.
pub const TEMPLATE_RETRY_MS_MAX: u64 = 60_000;
/// Consecutive failures after which `exit_on_retry_failure` stops the agent, unless `num_retries` is set.
pub const TEMPLATE_ATTEMPTS: u32 = 12;
/// Maximum secrets that are watched; the others are only polled. A node allows 64 watches for a
/// token, which the proxy's clients may share.
pub const TEMPLATE_WATCHES_MAX: usize = 32;
/// Initial backoff after a secret's watch fails. It doubles with each failure.
pub const TEMPLATE_WATCH_RETRY_MS: u64 = 1_000;
/// Maximum backoff after a secret's watch fails.
pub const TEMPLATE_WATCH_RETRY_MS_MAX: u64 = 300_000;
/// Minimum interval between reads of a secret that keeps changing.
pub const TEMPLATE_CHANGE_MS_MIN: u64 = 25;
/// While fetches are pending, the interval between renderings is at least this long for each secret.
pub const TEMPLATE_BATCH_US_PER_SECRET: u64 = 500;
/// Upper bound of that interval, and so the longest delay that one secret can cause for another.
pub const TEMPLATE_BATCH_MS_MAX: u64 = 1_000;
/// Maximum renderings in one poll interval that are caused by unchanged secrets.
pub const TEMPLATE_POLL_RENDERINGS_MAX: u32 = 10;
/// Maximum backoff between reads of a static role whose rotation is overdue.
pub const TEMPLATE_OVERDUE_MS_MAX: u64 = 10_000;
/// That backoff is the time since the rotation became due, divided by this.
pub const TEMPLATE_OVERDUE_DIVISOR: u32 = 10;
/// Time that the `exec` child process has to exit before it is killed.
pub const EXEC_STOP_MS_MAX: u64 = 30_000;
/// Time that the child's process group has to exit after it was killed.
pub const EXEC_KILL_MS_MAX: u64 = 2_000;
/// Interval between checks whether the child's process group has exited.
pub const EXEC_GROUP_POLL_MS: u64 = 50;
/// Maximum size of an environment variable's name and value. Linux allows 128 KiB, including the `=`
/// and the terminator.
pub const VARIABLE_BYTES_MAX: usize = (128 << 10) - 2;
/// Time that `tenure run` spends on revocations after its program has exited.
pub const RUN_REVOCATION_MS_MAX: u64 = 20_000;
/// Time after which a lease that was renewed for one second has expired.
pub const RUN_LEASE_EXPIRY_MS: u64 = 1_200;
/// The longest random delay before `tenure run` restarts its program, unless `-splay` is given.
pub const RUN_SPLAY_MS_DEFAULT: u64 = 5_000;
/// That delay is at most the shortest lease's TTL divided by this. A lease is replaced while at least
/// 10% of its TTL remains.
pub const RUN_SPLAY_TTL_DIVISOR: u32 = 20;
/// The number of its latest logins that `tenure run` revokes. Older tokens have reached their max TTL.
pub const RUN_TOKENS_MAX: usize = 4;
/// Maximum interval between checks for other credentials, after a login was rejected.
pub const REJECTED_LOGIN_POLL_MS_MAX: u64 = 30_000;
/// Delays before rejected credentials are resent by an agent that has not logged in yet. The
/// failures stay below the default lockout threshold of five.
pub const REJECTED_LOGIN_EARLY_RETRIES_MS: [u64; 2] = [5_000, 30_000];
/// Minimum delay before any other resend. By default, failed logins count for 15 minutes.
pub const REJECTED_LOGIN_RETRY_MS_MIN: u64 = 16 * 60_000;
/// Those resends occur at multiples of this period on the wall clock.
pub const REJECTED_LOGIN_RETRY_PERIOD_MS: u64 = 17 * 60_000;
/// Timeout of the agent's own calls, including retries. Longer than a failover.
pub const CLUSTER_CALL_MS_MAX: u64 = 20_000;
/// Time that the agent's tasks have to stop at shutdown.
pub const SHUTDOWN_MS_MAX: u64 = 10_000;
/// Maximum size of a file that holds a secret.
pub const SECRET_FILE_BYTES_MAX: u64 = 64 << 10;
/// The agent logs in again when the remaining TTL falls to the full TTL divided by this.
pub const RELOGIN_TTL_DIVISOR: u32 = 3;
/// The time for which a token must stay valid, so that its login resets the backoff.
pub const USABLE_TOKEN_MS_MIN: u64 = 1_000;
/// Delay before the watch on the agent's own token is reopened.
pub const TOKEN_WATCH_RETRY_MS: u64 = 5_000;
/// Interval for polling the token's validity, if the agent may not watch it.
pub const TOKEN_POLL_MS: u64 = 60_000;
/// Retry interval for checking whether a wrapped token was unwrapped, while no server responds.
pub const UNWRAP_POLL_MS: u64 = 1_000;
/// Initial backoff after a failed sink write.
pub const SINK_RETRY_MS_MIN: u64 = 1_000;
/// Maximum backoff after a failed sink write.
pub const SINK_RETRY_MS_MAX: u64 = 60_000;

/// Initial backoff after a failed mint, trust list read or identity file write.
pub const SPIFFE_RETRY_MS_MIN: u64 = 250;
/// Maximum of that backoff, and so the poll interval of a trust list that cannot be watched.
pub const SPIFFE_RETRY_MS_MAX: u64 = 10_000;
/// With `exit_after_auth`, the time from the login until the identity must be written.
pub const SPIFFE_ONCE_MS_MAX: u64 = 60_000;
/// Maximum connections to the Workload API. Further ones wait to be accepted.
pub const SPIFFE_CONNECTIONS_MAX: u32 = 128;
/// Maximum concurrent calls on one of those connections.
pub const SPIFFE_CALLS_MAX: u32 = 32;
/// Maximum size of a Workload API request.
pub const SPIFFE_REQUEST_BYTES_MAX: u32 = 16 << 10;
/// Maximum JWTs that are minted concurrently.
pub const SPIFFE_MINTS_MAX: usize = 8;

/// Maximum cached responses. The least recently used one is evicted first.
pub const CACHE_ENTRIES_MAX: usize = 50_000;
/// Maximum granted leases that are remembered as renewed by their clients.
pub const RELEASED_GRANTS_MAX: std::num::NonZeroUsize = std::num::NonZeroUsize::new(4_096).unwrap();
/// Maximum total size of cached responses.
pub const CACHE_BYTES_MAX: usize = 128 << 20;
/// Interval between sweeps for expired cache entries.
pub const CACHE_SWEEP_MS: u64 = 30_000;
/// An entry is not served during the last 10% of its TTL, up to this long.
pub const EXPIRY_MARGIN_MS_MAX: u64 = 30_000;
/// Maximum cluster calls that other requests wait for, or that continue after their caller
/// disconnects.
pub const SHARED_CALLS_MAX: usize = 1_024;
/// Maximum paths remembered as having no lease. Identical requests for these do not wait for each
/// other.
pub const UNLEASED_PATHS_MAX: usize = 4_096;
/// Timeout of a forwarded request, unless its caller sets a shorter one.
pub const FORWARD_MS_MAX: u64 = 60_000;
/// Maximum size of a response for a template.
pub const TEMPLATE_RESPONSE_BYTES_MAX: usize = 16 << 20;
/// Interval for reloading the TLS certificates used to call the cluster.
pub const CERTIFICATES_RELOAD_MS: u64 = 30_000;
/// Lease termination events buffered for templates. After an overflow, templates recheck all their
/// leases.
pub const LEASE_EVENTS_MAX: usize = 1_024;
/// Maximum operations in a pod's JSON patch for its agent container.
pub const CONTAINER_PATCH_STEPS_MAX: usize = 100;
/// Maximum path segments in such an operation.
pub const CONTAINER_PATCH_DEPTH_MAX: usize = 16;
/// Maximum size of an admission review. The API server accepts objects up to 3 MiB, and sends both
/// the new and the old one.
pub const REVIEW_BYTES_MAX: usize = 7 << 20;
/// Maximum number of connections to the webhook, whose pod has less memory than a server.
pub const REVIEW_CONNECTIONS_MAX: usize = 4_096;
/// Maximum time for the webhook to respond. The API server does not wait longer.
pub const REVIEW_MS_MAX: u64 = 30_000;
/// Maximum length of a warning. Kubernetes truncates longer ones.
pub const WARNING_CHARS_MAX: usize = 256;
/// Maximum warnings for one pod.
pub const WARNINGS_MAX: usize = 16;
/// Maximum times that a request waits for an identical one before it is sent on its own.
pub const SHARED_WAITS_MAX: usize = 3;
/// Maximum length of a logged path.
pub const LOGGED_PATH_BYTES_MAX: usize = 2_048;
