//! The server's limits and timeouts, each with its unit in its name. Limits shared by every
//! listening process are in `tenure_edge::limits`.

use tenure_edge::limits::INFLIGHT_REQUESTS_MAX;
use tenure_raft::limits::TRANSACTION_BYTES_MAX;

/// File descriptors that client connections may not use. They are reserved for two generations of
/// the state (512 each), the log and the peer port.
pub const RESERVED_FILE_DESCRIPTORS: u64 = 2_400;
/// Timeout for the leadership transfer on shutdown, which precedes draining.
pub const LEADERSHIP_TRANSFER_MS_MAX: u64 = 5_000;
/// Time that remaining tasks get at the end of shutdown. An orchestrator's grace period must cover
/// the leadership transfer, draining, this timeout and the log flush, plus closing the store, which
/// has no timeout.
pub const RUNTIME_SHUTDOWN_MS_MAX: u64 = 1_000;

/// Maximum number of slow requests of authenticated callers that are logged in a second.
pub const SLOW_REQUEST_LINES_MAX: u32 = 10;
/// The window in which as many slow requests of unauthenticated callers are logged.
pub const SLOW_REQUEST_UNAUTHENTICATED_WINDOW_MS: u64 = 15_000;
/// Maximum number of sampled requests that a node exports in a second. As many slow requests are
/// exported in addition.
pub const TRACES_PER_SECOND_MAX: u32 = 100;
/// Maximum number of a request's stages that become spans. The others count only in the totals.
pub const TRACE_STAGE_SPANS_MAX: usize = 32;
/// Maximum number of requests that wait for the collector. Each takes at most 2 KiB.
pub const TRACE_QUEUE_MAX: usize = 1_024;
/// Maximum number of requests in one message to the collector, which keeps it below 1 MiB.
pub const TRACE_BATCH_MAX: usize = 128;
/// How long a trace waits for others to share its message.
pub const TRACE_BATCH_DELAY_MS: u64 = 200;
/// Timeout of a request to the collector.
pub const TRACE_EXPORT_MS_MAX: u64 = 10_000;
/// Maximum number of retries of such a request.
pub const TRACE_EXPORT_RETRIES_MAX: u32 = 2;
/// Timeout for exporting the queued traces on shutdown, while the store closes.
pub const TRACE_FLUSH_MS_MAX: u64 = 1_000;

/// Maximum size of an HTTP request's encoded path. It fits the longest lease ID with every byte
/// percent-encoded.
pub const HTTP_PATH_BYTES_MAX: usize = 8 << 10;
/// Maximum size of an HTTP request's query string. It fits the longest token.
pub const HTTP_QUERY_BYTES_MAX: usize = 8 << 10;
/// Maximum number of query parameters. No route accepts more than a few.
pub const HTTP_QUERY_PAIRS_MAX: usize = 64;
/// Maximum number of list and map entries in a gRPC request, the same as for strings in a JSON body.
pub const GRPC_ENTRIES_MAX: usize = tenure_backends::limits::JSON_STRINGS_MAX;
/// Maximum size of a gRPC reflection request, which names one file or symbol.
pub const REFLECTION_REQUEST_BYTES_MAX: usize = 4 << 10;
/// Maximum number of names in an unpaginated list, as over HTTP. Longer lists must be paginated.
pub const LIST_ROWS_MAX: usize = 100_000;
/// Maximum memory used to assemble such a list. Many callers may list concurrently.
pub const LIST_BYTES_MAX: usize = 4 << 20;
/// Maximum size of a transit response that is saved for retries. It leaves room in the transaction
/// for the request's own writes.
pub const SAVED_RESPONSE_BYTES_MAX: usize = TRANSACTION_BYTES_MAX / 4 * 3;
// A dry run of a kv move never reaches the sequencer, so the backend's own limit must be the lower.
const _: () = assert!(tenure_backends::limits::KV_MOVE_BYTES_MAX < TRANSACTION_BYTES_MAX);
/// Maximum number of operations in an OpenAPI document, which keeps it below 4 MiB.
pub const OPENAPI_OPERATIONS_MAX: usize = 8_000;
/// Maximum number of pages read for one such list, or one part of it. At 500 rows each, that is a
/// million rows, which takes seconds.
pub const LIST_PAGES_MAX: usize = 2_000;

/// Maximum time that a request waits for an active node, unless its deadline is shorter. An
/// election takes about a second, so a longer outage should be reported to the caller.
pub const ACTIVE_WAIT_MS_MAX: u64 = 10_000;
/// Maximum time that this wait reserves before the request's deadline, so that the error arrives in
/// time.
pub const ACTIVE_WAIT_MARGIN_MS_MAX: u64 = 250;
/// How long a forwarded call still waits for a leader that was replaced or has lost its quorum.
pub const FORWARD_GRACE_MS: u64 = 1_000;
/// Maximum number of calls in progress on a standby's stream to the active node. Further calls are
/// sent one by one.
pub const FORWARD_CALLS_MAX: usize = 4_096;
/// Size at which a message with forwarded calls, or with their results, is full.
pub const FORWARD_BATCH_BYTES: usize = 64 << 10;
/// A longer call is sent on its own, and a longer response in parts of this size, so that neither
/// delays other calls.
pub const FORWARD_PART_BYTES: usize = 32 << 10;
/// Pause before a failed stream to the active node is opened again.
pub const FORWARD_REOPEN_MS: u64 = 500;
/// Maximum number of requests waiting for an active node. It is half of a listener's in-flight
/// limit, so that other requests are still served.
pub const WAITING_CALLS_MAX: usize = INFLIGHT_REQUESTS_MAX / 2;
/// Maximum total message size of the waiting requests.
pub const WAITING_BYTES_MAX: usize = 32 << 20;
/// The part of that size that keep-alive messages may take. They hold no request slot, so
/// [`WAITING_CALLS_MAX`] does not apply to them.
pub const WAITING_STREAM_BYTES_MAX: usize = WAITING_BYTES_MAX / 4 * 3;
/// Added to a waiting keep-alive message's size for each of its concurrent calls, which bounds the
/// number of small messages.
pub const WAITING_STREAM_CALL_BYTES: usize = 4 << 10;

/// Maximum number of draft policies that a node checks at the same time. Each is compiled without
/// the cache.
pub const POLICY_CHECKS_MAX: usize = 2;
/// Maximum size of a draft policy, unless the caller may write that policy.
pub const UNPRIVILEGED_DRAFT_BYTES_MAX: usize = 64 << 10;

/// Maximum number of streams per token on one node.
pub const STREAMS_PER_TOKEN_MAX: usize = 64;
/// A keep-alive stream that has renewed nothing for this long can be evicted.
pub const KEEP_ALIVE_IDLE_MS: u64 = 60_000;
/// Number of messages queued for a slow stream reader. They count against the client's response
/// budget.
pub const STREAM_QUEUE_MESSAGES: usize = 2;
/// A stream is closed if its client reads nothing for this long.
pub const STREAM_SEND_MS_MAX: u64 = 10_000;
/// Minimum interval at which changed records make an idle stream check its token. It bounds the
/// cost of a record that many streams depend on and that changes constantly.
pub const STREAM_RECHECK_MS_MIN: u64 = 250;
/// As a safeguard, an idle stream checks its token at this interval even if nothing has changed.
pub const STREAM_RECHECK_MS_MAX: u64 = 120_000;
/// Timeout for confirming with the leader that a stream's token has become invalid.
pub const STREAM_LEADERLESS_MS_MAX: u64 = 2_000;
/// Timeout for processing one keep-alive message.
pub const KEEP_ALIVE_MESSAGE_MS_MAX: u64 = 10_000;
/// Timeout for a keep-alive message that names other tokens. Clients wait up to ten seconds for the
/// response, or less if something expires soon, and learn nothing about any token without it.
pub const KEEP_ALIVE_NAMED_MS_MAX: u64 = 3_000;
/// The part of that timeout available for renewing the tokens. The rest is for their leases.
pub const KEEP_ALIVE_TOKEN_MS_MAX: u64 = 2_000;
/// Number of named tokens that a watch checks at a time.
pub const WATCH_TOKENS_PER_RECHECK: usize = 32;
/// A watch with more named tokens than that checks each of them at this interval, even without an
/// event. Timers fire slightly late, and the documented bound is ten seconds.
pub const WATCH_TOKENS_RECHECK_MS: u64 = 8_000;
/// Maximum number of tokens named by all watches on a node.
pub const WATCH_TOKENS_ALL_MAX: usize = 200_000;
/// A watch sends a progress message after this long without an event.
pub const WATCH_PROGRESS_MS: u64 = 5_000;
/// Pause after a watch has read events, so that its next message covers many commits.
pub const WATCH_PACE_MS: u64 = 10;
/// Size of events at which a watch message is full. The events of one revision are never split, and
/// are at most a few hundred KiB.
pub const WATCH_MESSAGE_BYTES: usize = 64 << 10;
/// Timeout for confirming with the leader that the state for a delivery of secrets is current.
pub const KV_WATCH_CONFIRM_MS_MAX: u64 = 5_000;
/// Time in which a client must read a watch's initial state, which pins old versions of the state.
pub const KV_WATCH_STATE_MS_MAX: u64 = 600_000;
/// Pause after an event subscription has read changes. Every change of a secret wakes every
/// subscription, so this bounds their cost under constant writes.
pub const EVENTS_PACE_MS: u64 = 100;
/// Interval of pings on a WebSocket. A client that has not replied by the next one is disconnected.
pub const WEBSOCKET_PING_MS: u64 = 30_000;
/// Time that a WebSocket client has to complete the closing handshake.
pub const WEBSOCKET_CLOSE_MS_MAX: u64 = 2_000;
/// Interval at which the whole index of kv deletion times is searched for due rows.
pub const KV_DELETIONS_RESCAN_MS: u64 = 10_000;
/// Maximum number of events cached for all watches on a node, so that each is decrypted once.
pub const WATCH_EVENTS_SHARED_MAX: usize = 32_768;
/// A transaction with more events than this is cached only if it concerns an open watch.
pub const UNWATCHED_ROW_EVENTS_MAX: usize = 64;
/// Maximum size of a node's index of past events by topic. It fits about a million renewals.
pub const WATCH_HISTORY_BYTES_MAX: usize = 32 << 20;
/// How long a segment of that index is cached. Clients that lose a node resume within seconds.
pub const WATCH_HISTORY_MS_MAX: u64 = 60_000;
/// Number of segments that a watch searches before it yields.
pub const WATCH_SEGMENTS_PER_STEP: usize = 64;
/// A watch that is at most this many revisions behind reads them without indexing them.
pub const WATCH_UNINDEXED_REVISIONS_MAX: u64 = 16;

/// Maximum number of snapshots that a node streams concurrently. Each pins old versions of the
/// state.
pub const SAVES_MAX: usize = 2;
/// Timeout for streaming a snapshot.
pub const SAVE_MS_MAX: u64 = 6 * 3_600_000;
/// A snapshot upload is aborted after stalling for this long.
pub const RESTORE_IDLE_MS: u64 = 30_000;
/// The chunks of corrections that a restore plans ahead of staging them.
pub const RESTORE_CORRECTION_CHUNKS_QUEUED: usize = 2;
/// Timeout for the final entry of a restore, which writes the whole state.
pub const RESTORE_SWAP_MS_MAX: u64 = 3_600_000;

/// Number of clients whose request rate a node tracks individually. Each slot takes 48 bytes, and
/// all are allocated as soon as a rate limit exists.
pub const RATE_CLIENTS_SLOTS: usize = 65_536;
/// Number of locks that these slots are sharded over.
pub const RATE_CLIENTS_SHARDS: usize = 64;
/// Number of windows, per rate limit and shard, shared by clients that get no slot.
pub const RATE_SHARED_WINDOWS: usize = 16;

/// A node that has been unable to serve for this long sheds its clients.
pub const SHED_AFTER_MS: u64 = 3_000;
/// The part of [`SHED_AFTER_MS`] that remains once a lost quorum or a stall is detected, which takes
/// at least 2.5 seconds.
pub const SHED_AFTER_STALL_MS: u64 = 500;

/// Maximum number of health Watch streams beyond each connection's own, across all listeners.
pub const HEALTH_WATCHES_MAX: usize = 256;
/// Timeout for the disk health probe.
pub const DISK_PROBE_MS_MAX: u64 = 2_000;
/// A disk with less free space than this is nearly full. The log grows until the next snapshot, and
/// installing a snapshot needs space for a second copy of the state.
pub const DISK_LOW_BYTES: u64 = 2 << 30;
/// A small disk is nearly full when its free space is below its size divided by this number.
pub const DISK_LOW_FRACTION: u64 = 10;
/// How long a disk probe's result is cached, so that health checks cannot load the disk.
pub const DISK_PROBE_CACHE_MS: u64 = 1_000;

/// Burst of key shares that one address may submit to unseal, rekey or generate a root token. It
/// covers the most shares that a key can have. Starting an attempt counts as one share, and so does
/// each of its PGP keys. Callers with an authorized token are counted separately.
pub const SHARE_BURST_PER_ADDRESS: u32 = 256;
/// Sustained rate of key shares per address.
pub const SHARES_PER_SECOND_PER_ADDRESS: u32 = 4;
/// Burst of key shares that a node accepts from all addresses together. One share is cheap to
/// process; this bounds the total cost from many addresses.
pub const SHARE_BURST_PER_NODE: u32 = 1_024;
/// Sustained rate of key shares per node.
pub const SHARES_PER_SECOND_PER_NODE: u32 = 64;
/// Maximum number of addresses tracked for the share rate limit. Further addresses share one
/// bucket.
pub const SHARE_ADDRESSES_MAX: usize = 4_096;
/// Maximum number of key shares that wait on an uninitialized node for the cluster that it will
/// join. They need no authentication, and each occupies a request slot that operators need.
pub const EARLY_SHARES_MAX: usize = 64;
/// Maximum number of requests whose PGP keys are validated concurrently.
pub const PGP_CHECKS_MAX: usize = 2;
/// A rekey or generate-root attempt expires after this long without progress. Key holders need time
/// to gather, but an abandoned attempt must not block new ones.
pub const ATTEMPT_IDLE_MS_MAX: u64 = 3_600_000;
/// Maximum lifetime of an attempt that was started without a token.
pub const UNAUTHENTICATED_ATTEMPT_MS_MAX: u64 = 900_000;
/// Total timeout for a request to the seal provider.
pub const SEAL_REQUEST_MS_MAX: u64 = 10_000;
pub use tenure_outbound::limits::OUTBOUND_REQUEST_MS_MAX;
/// Retries of an auth method's HTTPS request after a transient failure.
pub const HTTPS_RETRIES: u32 = 3;
/// Retries of a query to a rate-limited API, such as Microsoft Graph.
pub const API_QUERY_RETRIES: u32 = 5;
/// Maximum number of such queries that one request has in progress.
pub const API_QUERIES_CONCURRENT_MAX: usize = 8;
/// Maximum total size of the responses to one batch of such queries. A batch stops as soon as it
/// exceeds the limit of a whole login.
pub const API_QUERIES_BYTES_MAX: usize = tenure_backends::limits::JWT_DIRECTORY_BYTES_MAX;
/// Maximum number of ACME challenges that are validated at once. Further ones wait.
pub const ACME_CHALLENGES_MAX: usize = 64;
/// The same limit for one mount.
pub const ACME_MOUNT_CHALLENGES_MAX: usize = 16;
/// The same limit for one account.
pub const ACME_ACCOUNT_CHALLENGES_MAX: usize = 4;
/// Maximum number of ACME challenges that run or wait. It leaves request slots for other writes.
pub const ACME_CHALLENGES_WAITING_MAX: usize = 512;
/// How long an ACME challenge waits for its turn. With its validation, it must fit in the 30 seconds
/// after which some clients give up.
pub const ACME_CHALLENGE_WAIT_MS_MAX: u64 = 15_000;
/// Time limit for validating an ACME challenge.
pub const ACME_CHALLENGE_MS_MAX: u64 = 10_000;
/// Timeout of one DNS query of a challenge, after which it is sent again.
pub const ACME_DNS_QUERY_MS_MAX: u64 = 2_000;
/// Maximum number of addresses of a host that a challenge tries.
pub const ACME_ADDRESSES_MAX: usize = 16;
/// Maximum number of redirects that a challenge follows.
pub const ACME_REDIRECTS_MAX: usize = 10;
/// Maximum size of a response to a challenge. A proof is short, but a redirect can have a page.
pub const ACME_RESPONSE_BYTES_MAX: usize = 64 << 10;
/// The number of latest ACME nonces that are valid. Each takes one bit.
pub const ACME_NONCES_MAX: u64 = 8 << 20;
/// Maximum number of connections to one LDAP directory. Further logins and renewals wait.
pub const LDAP_CONNECTIONS_MAX: usize = 64;
/// Maximum number of logins and renewals that are using or waiting for one LDAP directory.
pub const LDAP_CALLS_WAITING_MAX: usize = 1_024;
/// Maximum total size of the responses on one LDAP connection.
pub const LDAP_RESPONSE_BYTES_MAX: usize = 8 << 20;
/// Maximum number of BER elements in those responses. Each takes about 100 bytes once it is parsed.
pub const LDAP_RESPONSE_ELEMENTS_MAX: usize = 200_000;
/// Maximum nesting of an LDAP response. An entry has five levels.
pub const LDAP_RESPONSE_DEPTH_MAX: usize = 16;
/// Maximum length of a directory's error in the log.
pub const LDAP_LOGGED_CHARS_MAX: usize = 1_000;
/// Maximum number of password policies that a renewal compares. With more, it uses none.
pub const LDAP_PASSWORD_POLICIES_MAX: usize = 100;
/// An LDAP server counts as failed if a client abandons a call that has used it for this long.
pub const LDAP_STALL_MS: u64 = 500;
/// How long a user's bind may still take after its client has left.
pub const LDAP_ABANDONED_BIND_MS: u64 = 5_000;
/// How long an LDAP server that has failed is tried after the other servers.
pub const LDAP_OUTAGE_MEMORY_MS: u64 = 5 * 60_000;
/// How long a cached document, such as an issuer's keys, is used while its server is reachable.
pub const DOCUMENT_FRESH_MS: u64 = 5 * 60_000;
/// The age at which a cached document is fetched again in the background. It leaves time for that
/// fetch to succeed or fail while the document is still fresh.
pub const DOCUMENT_REFRESH_MS: u64 = DOCUMENT_FRESH_MS - 4 * OUTBOUND_REQUEST_MS_MAX;
/// How long a cached document is used if it cannot be fetched again, and kept if nothing reads it.
pub const DOCUMENT_USABLE_MS: u64 = 60 * 60_000;
/// Number of times that a cached document can be fetched in quick succession.
pub const DOCUMENT_FETCH_BURST: u32 = 3;
/// Minimum average interval between further fetches of that document.
pub const DOCUMENT_FETCH_INTERVAL_MS: u64 = 5_000;
/// Maximum number of cached documents of one mount. Every key set of a jwt mount must fit.
pub const DOCUMENTS_PER_MOUNT_MAX: usize = tenure_backends::limits::JWT_KEY_SETS_MAX;
/// Time limit for logging in at one address of a database host, unless `connect_timeout` sets another.
pub const DATABASE_CONNECT_MS_MAX: u64 = 5_000;
/// Statement timeout, as measured by the database.
pub const DATABASE_STATEMENT_MS_MAX: u64 = 10_000;
/// Maximum wait for a table whose owner is being dropped. Meanwhile, no other user can be created
/// or dropped in that database.
pub const DATABASE_TABLE_WAIT_MS_MAX: u64 = 2_000;
/// How long Tenure waits for a database lock before it terminates the sessions that block it and tries again.
pub const DATABASE_LOCK_ATTEMPT_MS: u64 = 250;
/// How long a revocation retries disabling a login that is blocked by a lock.
pub const DATABASE_DISABLE_LOGIN_MS_MAX: u64 = 2_000;
/// How long a revocation waits for terminated sessions to exit.
pub const DATABASE_SESSION_EXIT_MS_MAX: u64 = 3_000;
/// How often a revocation checks whether terminated sessions have exited.
pub const DATABASE_SESSION_EXIT_POLL_MS: u64 = 10;
/// Largest file that `sslrootcert` can name.
pub const DATABASE_CA_FILE_BYTES_MAX: u64 = 1 << 20;
/// Creating a database credential must start within this time after its lease was committed.
pub const DATABASE_ISSUE_BEGIN_MS_MAX: u64 = 5_000;
/// Initial backoff after failing to reach a database. It doubles on each failure.
pub const DATABASE_RETRY_MS_MIN: u64 = 250;
/// Maximum backoff after failing to reach a database.
pub const DATABASE_RETRY_MS_MAX: u64 = 10_000;
/// A database connection is closed after being idle for this long.
pub const DATABASE_IDLE_MS_MAX: u64 = 60_000;
/// A session is closed after dropping this many users. PostgreSQL 15 keeps an entry for each in a
/// list that it searches linearly (`SearchCatCacheList`), so each further drop would be slower.
pub const DATABASE_SESSION_DROPPED_USERS_MAX: usize = 512;
/// Creating an IAM user takes up to two dozen actions. The last must start within this time after
/// the lease was committed.
pub const AWS_ISSUE_BEGIN_MS_MAX: u64 = 10_000;
/// Retries of an action on a new IAM user that IAM does not find yet. They take about eight
/// seconds.
pub const AWS_NEW_USER_RETRIES: u32 = 5;
/// Maximum number of pages of an IAM list.
pub const AWS_LIST_PAGES_MAX: usize = 100;
/// Age up to which a cached lookup of an IAM role is used without calling IAM.
pub const AWS_LOOKUP_FRESH_MS: u64 = 60_000;
/// Age up to which a cached lookup is used while IAM throttles or is unreachable.
pub const AWS_LOOKUP_USABLE_MS: u64 = 3_600_000;
/// Timeout of a lookup for the cache, including its retries.
pub const AWS_LOOKUP_MS_MAX: u64 = 20_000;
/// The same timeout if an older result is usable. It must fit in the SDKs' default deadline of ten
/// seconds, or their logins would be canceled before the outage is recorded.
pub const AWS_LOOKUP_REFRESH_MS_MAX: u64 = 4_000;
/// Time after a failed lookup during which an older result is used without calling IAM again.
pub const AWS_LOOKUP_PAUSE_MS: u64 = 10_000;
/// Maximum number of cached lookups on a node. The least recently used one is evicted.
pub const AWS_LOOKUPS_MAX: usize = 4_096;
/// Maximum length of each string in a cached lookup. ARNs and unique IDs are shorter.
pub const AWS_LOOKUP_STRING_BYTES_MAX: usize = 1 << 10;
/// Timeout for deleting an IAM user and everything attached to it.
pub const AWS_DELETE_USER_MS_MAX: u64 = 20_000;
/// Number of IAM users deleted concurrently per account. AWS throttles higher rates.
pub const AWS_CONCURRENT_USER_DELETIONS: usize = 8;
/// A Kubernetes credential takes up to four creations. The last must start within this time after
/// the lease was committed.
pub const KUBERNETES_ISSUE_BEGIN_MS_MAX: u64 = 10_000;
/// Timeout for deleting the Kubernetes objects of one lease. Each of its three objects can use up
/// the timeout of a request.
pub const KUBERNETES_DELETE_MS_MAX: u64 = 60_000;
/// For how long an operation repeats requests that Kubernetes throttles.
pub const KUBERNETES_THROTTLED_MS_MAX: u64 = 10_000;
/// The shortest delay before such a request is repeated.
pub const KUBERNETES_RETRY_MS_MIN: u64 = 1_000;
/// Number of Kubernetes credentials revoked concurrently per mount.
pub const KUBERNETES_CONCURRENT_REVOCATIONS: usize = 8;
/// Number of credentials revoked in one batch per connection.
pub const CREDENTIAL_REVOCATION_BATCH: usize = 32;
/// When many credentials expire together, each step is followed by a pause of this many times its
/// duration.
pub const PACE_PAUSE_FACTOR: u32 = 4;
/// Maximum pause. A revocation that arrives during a pause waits for it.
pub const PACE_PAUSE_MS_MAX: u64 = 100;
/// Work that has waited this long, in the time index or the revocation queue, is no longer paced.
pub const PACE_LATE_MS_MAX: u64 = 45_000;
/// Initial backoff before searching again for database users without a lease after a restore. It
/// doubles on each retry.
pub const ORPHANS_RETRY_MS_MIN: u64 = 2_000;
/// Maximum backoff for that search.
pub const ORPHANS_RETRY_MS_MAX: u64 = 600_000;
/// Number of database users checked per page of that search.
pub const MARKED_USERS_PAGE: usize = 500;
/// Maximum number of connections whose scheduled password rotations run concurrently.
pub const PASSWORD_CONNECTIONS_MAX: usize = 16;
/// Maximum number of connections whose credentials are revoked concurrently.
pub const CREDENTIAL_CONNECTIONS_MAX: usize = 64;
/// Maximum time that a request waits for external credentials to be revoked. It then reports that
/// revocation is still in progress.
pub const CREDENTIAL_REVOCATION_WAIT_MS_MAX: u64 = 30_000;
/// Time for which all threads for requests can be blocked before the liveness check fails.
pub const REQUESTS_BLOCKED_MS_MAX: u64 = 60_000;
/// Maximum memory of the inputs that wait in one queue for CPU time.
pub const CPU_QUEUE_BYTES_MAX: usize = 64 << 20;
/// Maximum number of slow computations, and of slow plans, that run at once. A password hash takes
/// 19 MiB.
pub const SLOW_JOBS_RUNNING_MAX: usize = 16;
/// Maximum number of those that wait. With the default limits, both queues together hold fewer than a
/// listener's writes, and a client's half is less than its share of the requests.
pub const SLOW_JOBS_WAITING_MAX: usize = 352;
/// Maximum number of waiting computations that run in short parts, such as signatures.
pub const SHORT_JOBS_WAITING_MAX: usize = 2_048;
/// Maximum number of paths whose capabilities are evaluated on a thread that serves other requests.
pub const CAPABILITY_PATHS_INLINE_MAX: usize = 64;
/// Interval at which the active node runs the backends' periodic tasks.
pub const PERIODIC_WORK_MS: u64 = 60_000;
/// Number of rows that a periodic task processes per transaction.
pub const PERIODIC_PAGE_ROWS: usize = 100;
/// Maximum number of periodic tasks that plan or commit a transaction at once.
pub const PERIODIC_COMMITS_MAX: usize = 16;
/// Maximum number of periodic tasks that compute at once, for example to generate a key.
pub const PERIODIC_COMPUTATIONS_MAX: usize = 8;
/// Maximum number of periodic tasks that call external services at once.
pub const PERIODIC_CALLS_MAX: usize = 256;
/// Maximum size of a download in one of those calls.
pub const PERIODIC_SMALL_DOWNLOAD_BYTES_MAX: usize = 256 << 10;
/// Maximum number of periodic tasks that hold a larger download.
pub const PERIODIC_LARGE_DOWNLOADS_MAX: usize = 8;
/// Percentage of each of these numbers that a top-level namespace and its descendants can use.
pub const PERIODIC_TENANT_PERCENT_MAX: usize = 25;
/// Percentage that the root namespace can use. In most clusters, it has every mount.
pub const PERIODIC_ROOT_PERCENT_MAX: usize = 75;
/// Maximum number of retries of one request that a seal's service throttled or failed.
pub const SEAL_REQUEST_RETRIES_MAX: u32 = 3;
/// The longest `Retry-After` that a cloud seal honors.
pub const SEAL_RETRY_AFTER_MS_MAX: u64 = 300_000;
/// The longest time for which a cloud seal caches an access token.
pub const SEAL_TOKEN_AGE_MS_MAX: u64 = 86_400_000;
/// How long the read of a configured secret waits for a process to open its pipe for writing.
pub const SECRET_PIPE_OPEN_MS_MAX: u64 = 5_000;
/// How long that process can take to write the secret and close the pipe. It may prompt for a PIN.
pub const SECRET_PIPE_WRITE_MS_MAX: u64 = 120_000;
/// Initial backoff after auto-unseal fails.
pub const SEAL_RETRY_MS_MIN: u64 = 250;
/// Maximum backoff after auto-unseal fails.
pub const SEAL_RETRY_MS_MAX: u64 = 15_000;
/// Interval at which the active node checks whether the provider has a newer key.
pub const SEAL_KEY_CHECK_MS: u64 = 60_000;
/// The same interval for the transit seal, where key rotation is routine and requests are free.
pub const SEAL_TRANSIT_KEY_CHECK_MS: u64 = 10_000;
/// Interval at which the active node verifies that the provider can decrypt the stored root key.
pub const SEAL_DECRYPT_CHECK_MS: u64 = 600_000;
/// Maximum number of characters of a provider's error that are logged and returned.
pub const SEAL_ERROR_CHARS_MAX: usize = 512;
/// Delay before a node that an operator sealed auto-unseals again, as in Vault.
pub const AUTO_UNSEAL_AFTER_SEAL_MS: u64 = 3_000;
/// Timeout for the commit that activates new key shares, regardless of the caller's deadline.
pub const REKEY_COMMIT_MS_MAX: u64 = 30_000;
/// How long the response to a key change waits for this node to sync its commit.
pub const KEY_CHANGE_SYNC_MS_MAX: u64 = 3_000;
/// How long new key shares are retained for a caller that lost the response and repeats the
/// request.
pub const REKEY_RESPONSE_RETENTION_MS: u64 = 5 * 60 * 1_000;
/// Interval at which the active node checks whether the barrier key is due for rotation.
pub const ROTATION_CHECK_MS: u64 = 5_000;

/// Maximum size of a cleanup step's transaction, unless it covers only one record. It is half of
/// the transaction size limit.
pub const CLEANUP_STEP_BYTES_MAX: usize = TRANSACTION_BYTES_MAX / 2;
/// Maximum number of rows in a cleanup step while commits are slow or crowded.
pub const CLEANUP_LARGE_STEP_ROWS_MAX: usize = 2_048;
/// Ordinary writes are throttled while more rows than fit in a step are due, and the first has been
/// due for this long.
pub const EXPIRY_OVERDUE_MS: u64 = 2_000;
/// How long a request waits to learn whether a token or lease was renewed just before it expired.
pub const EXPIRY_WAIT_MS_MAX: u64 = 3_000;
/// A problem is reported if cleanup has pending work but makes no progress for this long.
pub const CLEANUP_STUCK_MS: u64 = 15_000;
/// Maximum number of individual failed items in the cleanup retry queue.
pub const CLEANUP_RETRY_ITEMS_MAX: usize = 1_024;
/// Initial backoff of the cleanup retry queue. It doubles while items keep failing.
pub const CLEANUP_RETRY_MS_MIN: u64 = 10_000;
/// Maximum backoff of the cleanup retry queue.
pub const CLEANUP_RETRY_MS_MAX: u64 = 10 * 60 * 1_000;
/// Interval between scans for source path tombstones that are past their retention period.
pub const REVOKED_PATHS_SCAN_MS: u64 = 3_600_000;

/// Interval at which a persistent problem is logged again.
pub const PROBLEM_REPEAT_MS: u64 = 10 * 60 * 1_000;
/// Interval at which certificates, voters, revocations and record counts are checked.
pub const MONITOR_CHECK_MS: u64 = 1_000;
/// A certificate is reported at most this long before it expires.
pub const CERTIFICATE_WARNING_MS_MAX: u64 = 30 * 24 * 3_600_000;
/// A short-lived certificate is reported when its lifetime divided by this number remains.
pub const CERTIFICATE_WARNING_FRACTION: u32 = 5;
/// A voter is reported as dead once its status has been unknown for this long.
pub const VOTER_DEAD_MS: u64 = 7_000;
/// The leader reports a member that needs more Raft snapshots than this to catch up.
pub const SNAPSHOT_TRANSFERS_MAX: u32 = 2;
/// A revocation that has been due for this long is reported as a backlog.
pub const REVOCATION_BACKLOG_MS: u64 = 5 * 60 * 1_000;
/// Maximum number of writes that wait to be counted. Beyond it, all records are counted again.
pub const RECORD_CHANGES_MAX: usize = 1 << 18;
/// Number of keys read at a time while all records are counted.
pub const RECORD_COUNT_PAGE_ROWS: usize = 4_096;
/// Delay before all records are counted again, after a failed read or too many writes.
pub const RECORD_COUNT_RETRY_MS: u64 = 60_000;

/// An audit device that takes longer than this for a write is treated as hung, and requests stop
/// waiting for it.
pub const AUDIT_WRITE_MS_MAX: u64 = 3_000;
/// Interval at which a failed audit device is retried while there are no requests.
pub const AUDIT_RETRY_MS: u64 = 1_000;
/// Maximum size of the records queued for an audit device. A device that falls further behind
/// misses records.
pub const AUDIT_QUEUED_BYTES_MAX: usize = 64 << 20;
/// Size at which a batch of audit records is written.
pub const AUDIT_BATCH_BYTES: usize = 1 << 20;
/// The smallest size to which a record is shortened for a collector.
pub const AUDIT_MESSAGE_BYTES_MIN: usize = 4 << 10;
/// Maximum number of request or response values that an audit record lists individually. The rest
/// are hashed as one.
pub const AUDIT_VALUES_MAX: usize = 2_000;
/// Maximum total size of those values. A plaintext value that would exceed it is hashed.
pub const AUDIT_VALUES_BYTES_MAX: usize = 256 << 10;
/// Maximum size of a field name in an audit record.
pub const AUDIT_NAME_BYTES_MAX: usize = 1 << 10;
/// Maximum length of a path, an error or a warning in an audit record, which can all quote a request.
pub const AUDIT_TEXT_BYTES_MAX: usize = 8 << 10;
/// Maximum number of warnings in an audit record.
pub const AUDIT_WARNINGS_MAX: usize = 32;
/// Maximum nesting depth in an audit record. Deeper values are hashed as one.
pub const AUDIT_LEVELS_MAX: usize = 32;
/// How long a leader can be without a working audit device before it transfers leadership.
pub const AUDIT_BLOCKED_LEADER_MS: u64 = 5_000;
/// Minimum interval between such transfers, because the next leader may have the same problem.
pub const AUDIT_TRANSFER_INTERVAL_MS: u64 = 60_000;
/// Timeout for removing what a request created, if its response cannot be audited.
pub const AUDIT_UNDO_MS_MAX: u64 = 10_000;

#[cfg(test)]
mod tests {
    use tenure_admission::SlotLimits;
    use tenure_edge::limits::{
        ARRIVING_REQUESTS_MAX, CONNECTIONS_MAX, OPEN_CALLS_MAX, REQUEST_BODIES_BYTES_MAX,
        RESPONSE_BYTES_MAX, streams_max,
    };
    use tenure_raft::limits::{PEER_HANDSHAKES_MAX, PEER_NON_MEMBER_CONNECTIONS_MAX};

    use super::*;

    fn grouped(number: usize) -> String {
        let digits = number.to_string();
        let mut text = String::new();
        for (at, digit) in digits.chars().enumerate() {
            if at > 0 && (digits.len() - at).is_multiple_of(3) {
                text.push(',');
            }
            text.push(digit);
        }
        text
    }

    /// Checks the table in `docs/reference/limits.md` against the constants.
    #[test]
    fn documented_limits_match_constants() {
        let table = include_str!("../../docs/reference/limits.md");
        let count = |all| [all, SlotLimits::with_total(all).per_client].map(grouped);
        let bytes =
            |all| [all, SlotLimits::with_total(all).per_client].map(|n| format!("{} MiB", n >> 20));
        for (resource, [all, one]) in [
            ("Connections", count(CONNECTIONS_MAX)),
            (
                "Requests waiting for their body",
                count(ARRIVING_REQUESTS_MAX),
            ),
            ("Requests in progress", count(INFLIGHT_REQUESTS_MAX)),
            ("Responses not completely sent", count(OPEN_CALLS_MAX)),
            ("Request body bytes", bytes(REQUEST_BODIES_BYTES_MAX)),
            ("Unread response bytes", bytes(RESPONSE_BYTES_MAX)),
            (
                "Watch and KeepAlive streams",
                count(streams_max(CONNECTIONS_MAX)),
            ),
            ("Tokens named by watches", count(WATCH_TOKENS_ALL_MAX)),
            (
                "Health watches beyond four per connection",
                count(HEALTH_WATCHES_MAX),
            ),
            ("Key shares waiting for a cluster", count(EARLY_SHARES_MAX)),
            ("Peer port handshakes", count(PEER_HANDSHAKES_MAX)),
            (
                "Peer port connections of non-members",
                count(PEER_NON_MEMBER_CONNECTIONS_MAX),
            ),
        ] {
            let row = format!("| {resource} | {all} | {one} |");
            assert!(
                table.contains(&row),
                "docs/reference/limits.md has no row {row}"
            );
        }
    }

    #[test]
    fn documented_acme_limits_match_constants() {
        let page = include_str!("../../docs/reference/acme.md");
        let (_, section) = page.split_once("## Limits").unwrap();
        let limits = section.lines().filter_map(|line| {
            let (_, limit) = line.strip_suffix(" |")?.rsplit_once(" | ")?;
            Some(limit)
        });

        let expected = [
            grouped(ACME_CHALLENGES_MAX),
            grouped(ACME_MOUNT_CHALLENGES_MAX),
            grouped(ACME_ACCOUNT_CHALLENGES_MAX),
            grouped(ACME_CHALLENGES_WAITING_MAX),
            format!("{} s", ACME_CHALLENGE_WAIT_MS_MAX / 1_000),
            format!("{} s", ACME_CHALLENGE_MS_MAX / 1_000),
            grouped(ACME_REDIRECTS_MAX),
            grouped(ACME_ADDRESSES_MAX),
            format!("{} KiB", ACME_RESPONSE_BYTES_MAX >> 10),
            grouped(ACME_NONCES_MAX.try_into().unwrap()),
        ];
        assert_eq!(Vec::from_iter(limits.skip(1)), expected);
    }
}
