//! Every bound of the server, with its unit in its name. What holds for every process that listens is in
//! `tenure_edge::limits`.

use tenure_edge::limits::INFLIGHT_REQUESTS_MAX;
use tenure_raft::limits::TRANSACTION_BYTES_MAX;

/// Open files that connections of clients leave to the rest: two generations of the state with 512 each,
/// the log, the peer port.
pub const FILES_KEPT: u64 = 2_400;
/// On shutdown, the hand-over of leadership may take so long; it comes before the drain.
pub const HAND_OVER_MS_MAX: u64 = 5_000;
/// At the very end, tasks that are still busy get so long. Whoever stops the process (an
/// orchestrator's grace) waits for hand-over, drain, this and the log's flush at least, and for
/// the store to close, which has no bound of its own.
pub const RUNTIME_END_MS_MAX: u64 = 1_000;

/// Most bytes of the path of an HTTP request, still encoded. The longest lease id, every byte of it
/// percent-encoded, fits.
pub const HTTP_PATH_BYTES_MAX: usize = 8 << 10;
/// Most bytes of the query of an HTTP request: a token of the longest kind fits.
pub const HTTP_QUERY_BYTES_MAX: usize = 8 << 10;
/// Most parameters in a query: every route knows a handful.
pub const HTTP_QUERY_PAIRS_MAX: usize = 64;
/// Maximum number of list and map entries in a gRPC request, the same as for strings in a JSON body.
pub const GRPC_ENTRIES_MAX: usize = tenure_backends::limits::JSON_STRINGS_MAX;
/// Maximum size of a gRPC reflection request, which names one file or symbol.
pub const REFLECTION_REQUEST_BYTES_MAX: usize = 4 << 10;
/// Most names of a list that is asked for as a whole, as over HTTP. Longer ones are listed in parts.
pub const LIST_ROWS_MAX: usize = 100_000;
/// Most bytes of such a list while it is put together. Many callers may list at a time.
pub const LIST_BYTES_MAX: usize = 4 << 20;
/// Most pages that are read for such a list, or for a part of it: 500 rows each, a million in all, which
/// takes seconds.
pub const LIST_PAGES_MAX: usize = 2_000;

/// Longest time that a call waits for an active node, if its own deadline isn't shorter. Elections
/// take about a second; what lasts longer is no election, and the caller should know.
pub const ACTIVE_WAIT_MS_MAX: u64 = 10_000;
/// What such a wait leaves of the call's deadline at most, so that its refusal arrives in time.
pub const ACTIVE_ANSWER_MS_MAX: u64 = 250;
/// How long a forwarded call still waits for a leader that was replaced or has lost its quorum.
pub const FORWARD_GRACE_MS: u64 = 1_000;
/// Most calls that wait so: half of the requests that a listener works on, so that the others are
/// answered meanwhile.
pub const WAITING_CALLS_MAX: usize = INFLIGHT_REQUESTS_MAX / 2;
/// Most bytes of the messages of those calls.
pub const WAITING_BYTES_MAX: usize = 32 << 20;

/// Most streams (Watch and KeepAlive) of one node. Each looks at its token four times a second. With
/// more, the keep-alive stream that has renewed nothing for longest gives way.
pub const STREAMS_MAX: usize = 1_024;
/// Most streams of one token on one node.
pub const STREAMS_PER_TOKEN_MAX: usize = 64;
/// A keep-alive stream that has renewed nothing for so long may have to give way.
pub const KEEP_ALIVE_SILENT_MS: u64 = 60_000;
/// Messages that wait for a slow reader of a stream. They count against the client's response budget.
pub const STREAM_QUEUE_MESSAGES: usize = 2;
/// A reader that takes nothing for so long has its stream ended.
pub const STREAM_SEND_MS_MAX: u64 = 10_000;
/// How often an idle stream looks whether its token still lives: it ends within so long.
pub const STREAM_CHECK_MS: u64 = 250;
/// A stream on a node that knows for so long that there is no quorum ends, so that its client goes to
/// another node.
pub const STREAM_LEADERLESS_MS_MAX: u64 = 2_000;
/// Longest time that one message of a keep-alive stream may take.
pub const KEEP_ALIVE_MESSAGE_MS_MAX: u64 = 10_000;
/// Longest time that a message takes that names tokens. Clients wait for its answer for up to ten seconds, less
/// where something ends soon, and know nothing of any token without it.
pub const KEEP_ALIVE_NAMED_MS_MAX: u64 = 3_000;
/// What the renewals of the tokens themselves may take of that: then their leases are renewed.
pub const KEEP_ALIVE_TOKEN_MS_MAX: u64 = 2_000;
/// A watch that names tokens looks at each of them within so long, whatever is told of it.
pub const WATCH_TOKENS_ROUND_MS: u64 = 10_000;
/// Tokens that all watches of a node name.
pub const WATCH_TOKENS_ALL_MAX: usize = 200_000;
/// A watch says how far it is after so long without an event.
pub const WATCH_PROGRESS_MS: u64 = 5_000;
/// A watch waits so long after a look, so that it looks once for many commits.
pub const WATCH_PACE_MS: u64 = 10;
/// Bytes of events after which a message of a watch is full. The events of one revision stay
/// together: some hundred KiB at most.
pub const WATCH_MESSAGE_BYTES: usize = 64 << 10;
/// Events that all watches of a node share in memory, so that each is opened once.
pub const WATCH_EVENTS_SHARED_MAX: usize = 32_768;

/// Snapshots that a node streams at a time: each pins old versions of the state.
pub const SAVES_MAX: usize = 2;
/// Longest time that a snapshot is streamed.
pub const SAVE_MS_MAX: u64 = 6 * 3_600_000;
/// A snapshot that comes in and stands still for so long is given up.
pub const RESTORE_IDLE_MS: u64 = 30_000;
/// Bytes that a packed snapshot is unpacked to at a time.
pub const SNAPSHOT_UNPACKED_BYTES: usize = 64 << 10;
/// Longest wait for the last entry of a restore, which writes the whole state.
pub const RESTORE_SWAP_MS_MAX: u64 = 3_600_000;

/// Clients that a node keeps the rate of, each apart; 48 bytes each, all of them allocated when
/// there is a rate limit.
pub const RATE_CLIENTS_SLOTS: usize = 65_536;
/// Locks over them.
pub const RATE_CLIENTS_SHARDS: usize = 64;
/// Windows that further clients share, for each rate limit and lock.
pub const RATE_SHARED_WINDOWS: usize = 16;

/// Most Watch streams of the health service, over all listeners.
pub const HEALTH_WATCHES_MAX: usize = 256;
/// The disk must answer the health probe within so long.
pub const DISK_PROBE_MS_MAX: u64 = 2_000;
/// A disk with less room than this is nearly full: the log grows by a snapshot's distance, and a
/// snapshot that comes in needs the whole state once more.
pub const DISK_LOW_BYTES: u64 = 2 << 30;
/// A small disk is nearly full when only this part of it is left, one in so many.
pub const DISK_LOW_FRACTION: u64 = 10;
/// The answer of a disk probe is used for so long, so that health checks can't load the disk.
pub const DISK_PROBE_CACHE_MS: u64 = 1_000;

/// Key shares that one address may give at once (to unseal, to rekey, to make a root token): all
/// that a key can have. An attempt that is begun counts as one, and so does each PGP key of it. Those
/// whose token may are counted apart.
pub const SHARES_AT_ONCE_PER_ADDRESS: u32 = 256;
/// Key shares that one address may give each second, beyond that.
pub const SHARES_PER_SECOND_PER_ADDRESS: u32 = 4;
/// Key shares that a node takes at once from all addresses together. What a share costs is small;
/// this bounds what many addresses can make of it.
pub const SHARES_AT_ONCE_PER_NODE: u32 = 1_024;
/// Key shares that a node takes each second, beyond that.
pub const SHARES_PER_SECOND_PER_NODE: u32 = 64;
/// Most addresses whose shares are counted; beyond it, new ones share one count.
pub const SHARE_ADDRESSES_MAX: usize = 4_096;
/// Most key shares that wait, on a node without a cluster, for the one that it is to join: anybody may give
/// one, and each holds a place among the requests that operators need.
pub const EARLY_SHARES_MAX: usize = 64;
/// Requests whose PGP keys are checked at a time.
pub const PGP_CHECKS_MAX: usize = 2;
/// An attempt to rekey or to make a root token that nobody advances ends after so long: key holders
/// have to be called together, and what is abandoned must not stand in the way.
pub const ATTEMPT_IDLE_MS_MAX: u64 = 3_600_000;
/// How long an attempt may take that somebody without a token began.
pub const STRANGERS_ATTEMPT_MS_MAX: u64 = 900_000;
/// Longest request to the server that keeps the root key, from the first byte to the last.
pub const SEAL_REQUEST_MS_MAX: u64 = 10_000;
/// Most bytes of its answer: a key and what is said around it.
pub const SEAL_ANSWER_BYTES_MAX: usize = 1 << 20;
pub use tenure_outbound::limits::OUTSIDE_REQUEST_MS_MAX;
/// Time limit for logging in at one address of a database host, unless `connect_timeout` sets another.
pub const DATABASE_CONNECT_MS_MAX: u64 = 5_000;
/// Longest statement there, by the clock of the database.
pub const DATABASE_STATEMENT_MS_MAX: u64 = 10_000;
/// Longest wait for a table whose owner is being ended: meanwhile nobody else is made or ended there.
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
/// A credential isn't begun to be made later than this after its lease.
pub const DATABASE_ISSUE_BEGIN_MS_MAX: u64 = 5_000;
/// First wait after a database wasn't reached; it is doubled each time.
pub const DATABASE_RETRY_MS_MIN: u64 = 250;
/// Longest wait before somebody tries again.
pub const DATABASE_RETRY_MS_MAX: u64 = 10_000;
/// A connection that nobody used for so long is closed.
pub const DATABASE_IDLE_MS_MAX: u64 = 60_000;
/// A session that has ended so many users is closed. PostgreSQL 15 keeps an entry for each of them in a list that it
/// searches from the front (`SearchCatCacheList`), so each further one would take longer.
pub const DATABASE_SESSION_ENDED_USERS_MAX: usize = 512;
/// The last action that makes a user of AWS isn't begun later than this after its lease: there are up to two dozen.
pub const AWS_ISSUE_BEGIN_MS_MAX: u64 = 10_000;
/// First wait before AWS is asked again that had no time; it is doubled each time.
pub const AWS_RETRY_MS_MIN: u64 = 100;
/// How often it is looked whether AWS knows keys that it has just made.
pub const AWS_NEW_KEYS_LOOK_MS: u64 = 500;
/// Longest time to end a user of AWS, with all that it has.
pub const AWS_END_USER_MS_MAX: u64 = 20_000;
/// Users of one account that are ended at a time. AWS slows down who asks more.
pub const AWS_USERS_ENDED_AT_ONCE: usize = 8;
/// Credentials of one connection that are ended at a time.
pub const CREDENTIALS_ENDED_AT_ONCE: usize = 32;
/// Where many credentials have expired, each step is followed by a rest that is so many times as long.
pub const PACE_REST_FACTOR: u32 = 4;
/// Longest rest: what somebody revokes meanwhile waits for it.
pub const PACE_REST_MS_MAX: u64 = 100;
/// What has waited for so long, in the time index or in the queue of credentials, is worked off without rests.
pub const PACE_LATE_MS_MAX: u64 = 45_000;
/// First wait before users without a lease are looked for again after a restore; it is doubled each time.
pub const ORPHANS_RETRY_MS_MIN: u64 = 2_000;
/// Longest wait before that.
pub const ORPHANS_RETRY_MS_MAX: u64 = 600_000;
/// Users of a database that are looked at together.
pub const MARKED_USERS_PAGE: usize = 500;
/// Connections whose passwords are changed at a time because they are due.
pub const PASSWORD_CONNECTIONS_MAX: usize = 16;
/// Connections whose credentials are ended at a time.
pub const CREDENTIAL_CONNECTIONS_MAX: usize = 64;
/// Longest time that a call waits for the end of credentials in other systems; then it says that it goes on.
pub const CREDENTIAL_END_WAIT_MS_MAX: u64 = 30_000;
/// Slow computations of logins and keys that run or wait on a node. At 50 ms each on one processor the last
/// one waits three seconds.
pub const COMPUTATIONS_WAITING_MAX: usize = 64;
/// The same of those that are done in short pieces, such as signatures: at a millisecond each the last one waits one
/// second.
pub const SHORT_COMPUTATIONS_WAITING_MAX: usize = 1_024;
/// How often the active node does what backends do by themselves.
pub const PERIODIC_WORK_MS: u64 = 60_000;
/// Rows that it looks at in one transaction.
pub const PERIODIC_PAGE_ROWS: usize = 100;
/// First wait before a provider that didn't open the node is asked again.
pub const SEAL_RETRY_MS_MIN: u64 = 250;
/// Longest wait before it is asked again.
pub const SEAL_RETRY_MS_MAX: u64 = 15_000;
/// Interval at which the active node checks whether the provider has a newer key.
pub const SEAL_KEY_CHECK_MS: u64 = 60_000;
/// The same interval for the transit seal, where key rotation is routine and requests are free.
pub const SEAL_TRANSIT_KEY_CHECK_MS: u64 = 10_000;
/// Interval at which the active node verifies that the provider can decrypt the stored root key.
pub const SEAL_DECRYPT_CHECK_MS: u64 = 600_000;
/// Maximum number of characters of a provider's error that are logged and returned.
pub const SEAL_ERROR_CHARS_MAX: usize = 512;
/// A node that an operator sealed opens itself again after so long, as Vault's do.
pub const SEAL_REOPEN_AFTER_MS: u64 = 3_000;
/// Longest wait for a commit that puts new shares in force, whatever the caller's own deadline.
pub const REKEY_COMMIT_MS_MAX: u64 = 30_000;
/// How long the new shares are kept, in milliseconds, for a caller who lost the answer and repeats
/// the call.
pub const REKEY_ANSWER_KEPT_MS: u64 = 5 * 60 * 1_000;
/// How often the active node looks whether a barrier key is due.
pub const ROTATION_LOOK_MS: u64 = 5_000;

/// Most bytes that one clean-up step writes, unless it is about one record alone: half of what a
/// transaction may have.
pub const CLEANUP_STEP_BYTES_MAX: usize = TRANSACTION_BYTES_MAX / 2;
/// Clean-up that makes no progress for so long, although there is something to do, is a problem.
pub const CLEANUP_STUCK_MS: u64 = 15_000;
/// Most things that clean-up sets aside one by one, because it can't work them off.
pub const CLEANUP_ASIDE_MAX: usize = 1_024;
/// First wait before they are tried again; it doubles while there are any.
pub const CLEANUP_ASIDE_RETRY_MS_MIN: u64 = 10_000;
/// Longest wait before they are tried again.
pub const CLEANUP_ASIDE_RETRY_MS_MAX: u64 = 10 * 60 * 1_000;
/// How often the revoked source paths are looked through for those that are kept no longer.
pub const REVOKED_PATHS_LOOK_MS: u64 = 3_600_000;

/// A problem that lasts is told to the log again after so long.
pub const PROBLEM_REPEAT_MS: u64 = 10 * 60 * 1_000;

/// An audit device that takes longer than this for a record hangs: calls don't wait for it any more.
pub const AUDIT_WRITE_MS_MAX: u64 = 3_000;
/// How often a device that failed is tried without a call.
pub const AUDIT_RETRY_MS: u64 = 1_000;
/// Bytes of records that wait for a device. One that is slower than another goes without what is more.
pub const AUDIT_QUEUED_BYTES_MAX: usize = 64 << 20;
/// Bytes of records that are written at a time.
pub const AUDIT_BATCH_BYTES: usize = 1 << 20;
/// Most values of a request, and of its answer, that a record shows one by one; what is left is hashed as one.
pub const AUDIT_VALUES_MAX: usize = 2_000;
/// Most bytes of them, but for a last value that is shown as it is.
pub const AUDIT_VALUES_BYTES_MAX: usize = 256 << 10;
/// Longest name in them.
pub const AUDIT_NAME_BYTES_MAX: usize = 1 << 10;
/// Deepest values that a record shows; what lies deeper is hashed as one.
pub const AUDIT_LEVELS_MAX: usize = 32;
/// How long a leader may be unable to record calls before it lets another node lead.
pub const AUDIT_BLOCKED_LEADER_MS: u64 = 5_000;
/// How often a node does that: the next one may be no better.
pub const AUDIT_HAND_OVER_EVERY_MS: u64 = 60_000;
/// How long it may take to end what a call made whose answer can't be recorded.
pub const AUDIT_UNDO_MS_MAX: u64 = 10_000;

#[cfg(test)]
mod tests {
    use tenure_edge::limits::{
        ARRIVING_REQUESTS_MAX, CONNECTIONS_MAX, OPEN_CALLS_MAX, REQUEST_BODIES_BYTES_MAX,
        RESPONSE_BYTES_MAX,
    };
    use tenure_places::Bounds;
    use tenure_raft::limits::{PEER_HANDSHAKES_MAX, PEER_STRANGER_CONNECTIONS_MAX};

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

    /// What operators read is what holds.
    #[test]
    fn the_table_of_bounds_is_true() {
        let table = include_str!("../../docs/limits.md");
        let count = |all| [all, Bounds::shared(all).each].map(grouped);
        let bytes = |all| [all, Bounds::shared(all).each].map(|n| format!("{} MiB", n >> 20));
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
            ("Watch and KeepAlive streams", count(STREAMS_MAX)),
            ("Tokens named by watches", count(WATCH_TOKENS_ALL_MAX)),
            ("Health watches", count(HEALTH_WATCHES_MAX)),
            ("Key shares waiting for a cluster", count(EARLY_SHARES_MAX)),
            ("Peer port handshakes", count(PEER_HANDSHAKES_MAX)),
            (
                "Peer port connections of non-members",
                count(PEER_STRANGER_CONNECTIONS_MAX),
            ),
        ] {
            let row = format!("| {resource} | {all} | {one} |");
            assert!(table.contains(&row), "docs/limits.md has no row {row}");
        }
    }
}
