//! Limits of the replicated store. Each name includes its unit.

/// Version of the peer protocol, log entries and snapshot framing that this build writes. It reads
/// all versions up to this one and rejects newer ones.
pub const FORMAT: u32 = 1;
/// The cluster version of every release from before cluster versions were introduced.
pub const BASELINE_CLUSTER_VERSION: u32 = 1;
pub use tenure_proto::CLUSTER_VERSION;
/// The lowest cluster version at which this build serves. Older data is raised to it when it is first
/// unsealed.
pub const MINIMUM_CLUSTER_VERSION: u32 = 9;
/// The last release that can raise a running cluster to [`MINIMUM_CLUSTER_VERSION`].
pub const RAISING_RELEASE: &str = "0.8.0";
/// The cluster version from which members can be fenced, and a non-voter can be recovered.
pub const FENCE_CLUSTER_VERSION: u32 = 7;
/// The cluster version from which a member stores its removal.
pub const REMOVAL_CLUSTER_VERSION: u32 = 8;
/// The cluster version from which a restore can correct the backup's records.
pub const CORRECTIONS_CLUSTER_VERSION: u32 = 10;
/// The cluster version from which the log has tails.
pub const TAILS_CLUSTER_VERSION: u32 = 10;
/// The `format` of a non-voter's join request.
pub const NON_VOTER_JOIN_FORMAT: u32 = 2;
/// How long raising the cluster version waits for the members' status, before and after the commit.
pub const RAISE_MEMBER_WAIT_MS: u64 = 3_000;
/// Maximum transactions in one log entry.
pub const ENTRY_TRANSACTIONS_MAX: usize = 1_024;
/// The limit on ordinary transactions that are not applied yet, while writes are throttled.
pub const THROTTLED_TRANSACTIONS_MAX: usize = 256;
/// Maximum total size of the transactions in one log entry.
pub const ENTRY_BYTES_MAX: usize = 4 << 20;
/// Maximum size of one transaction's keys and values.
pub const TRANSACTION_BYTES_MAX: usize = 2 << 20;
/// The sequencer accepts no ordinary write while this many bytes of them are not applied yet. A
/// revocation commits after them, which takes about four seconds on the slowest supported link.
pub const BACKLOG_BYTES_MAX: usize = 4 << 20;
/// The same limit for renewals, and separately for revocations.
pub const BACKLOG_RESERVED_BYTES_MAX: usize = 2 << 20;
/// The limit on the number of transactions that are not applied yet, in each lane.
pub const BACKLOG_TRANSACTIONS_MAX: usize = 8_192;
/// The sequencer accepts no ordinary write while an earlier one has waited this long to be proposed,
/// or if it would itself, at the pace of the last entry.
pub const BACKLOG_AGE_MS_MAX: u64 = 2_000;
/// How long a write waits for the sequencer to accept it, before it is rejected.
pub const BACKLOG_WAIT_MS_MAX: u64 = 5_000;
/// Maximum total size of the entries in one append message.
pub const APPEND_BYTES_MAX: usize = 8 << 20;
/// Maximum append messages to one follower that await a response. A follower accepts 64 before an
/// fsync, so each message is covered by its next one. A follower that commits depend on has about four.
pub const APPEND_WINDOW_REQUESTS: usize = 16;
/// Maximum message size on the peer port.
pub const PEER_MESSAGE_BYTES_MAX: usize = 16 << 20;
/// Size of one snapshot chunk.
pub const SNAPSHOT_CHUNK_BYTES: usize = 512 << 10;
/// Idle timeout of a snapshot stream.
pub const SNAPSHOT_IDLE_MS: u64 = 15_000;
/// Maximum size of the in-memory cache of recent log entries.
pub const LOG_CACHE_BYTES_MAX: usize = 16 << 20;
/// The log is purged down to this size, as far as a snapshot covers it, even if that leaves fewer
/// entries than configured.
pub const TRAILING_LOG_BYTES: u64 = 128 << 20;
/// A lagging follower may postpone a log purge until the log reaches this size. Then the log is
/// purged anyway, and the follower is sent a snapshot. While a follower catches up from a snapshot,
/// the limit grows by that snapshot's size.
pub const LOG_BYTES_MAX: u64 = 384 << 20;
/// The log exceeds [`LOG_BYTES_MAX`] for a follower only while the disk has this much free space.
pub const LOG_HOLD_DISK_FREE_BYTES: u64 = 1 << 30;
/// Maximum appends and votes that share one fsync.
pub const LOG_SYNC_JOBS_MAX: usize = 1024;
/// The size of each of the log's two tails. Part of their format.
pub const LOG_TAIL_BYTES: usize = 1 << 20;
/// Maximum size of the entries that wait for the tails. A larger batch is written once, to the log.
pub const LOG_TAIL_BATCH_BYTES_MAX: usize = 256 << 10;

// ------------------------------------------------------------------- the peer port

/// Timeout for connecting to a peer, including TLS.
pub const PEER_CONNECT_TIMEOUT_MS: u64 = 1_000;
/// Delay before a member's next candidate address is tried in parallel with the earlier ones.
pub const PEER_NEXT_ADDRESS_MS: u64 = 100;
/// Addresses kept per member. Applies separately to verified addresses and to unverified ones that
/// other nodes reported.
pub const PEER_ADDRESSES_MAX: usize = 3;
/// Maximum length of a node's name or address.
pub const NODE_ADDRESS_BYTES_MAX: usize = 255;
/// Interval between searches for an unreachable member at the configured addresses.
pub const PEER_SEARCH_INTERVAL_MS: u64 = 1_000;
/// TLS handshake timeout for inbound peer connections.
pub const PEER_HANDSHAKE_TIMEOUT_MS: u64 = 3_000;
/// Maximum concurrent handshakes; an idle one costs a few KiB. At the limit, the oldest connection
/// that has sent nothing is evicted, so idle clients cannot lock out a member.
pub const PEER_HANDSHAKES_MAX: usize = 1_024;
/// Maximum connections from non-member keys. At the limit, the oldest is evicted.
pub const PEER_NON_MEMBER_CONNECTIONS_MAX: usize = 128;
/// A connection is closed if its key is still not in the membership after this long.
pub const PEER_NON_MEMBER_AGE_MS: u64 = 60_000;
/// Maximum connections per member. A member uses five, and a few more while it reconnects.
pub const PEER_MEMBER_CONNECTIONS_MAX: usize = 32;
/// Maximum concurrent streams on one peer connection.
pub const PEER_STREAMS_MAX: u32 = 4_096;
/// Maximum number of streams that a member resets before they are accepted. Above it, the connection
/// is closed, which fails its other calls. While the active node pauses, every call that a standby has
/// forwarded can be abandoned, and so can the retries.
pub const PEER_MEMBER_PENDING_RESETS_MAX: usize = 4 * PEER_STREAMS_MAX as usize;
/// The same limit for a connection whose key was not a member when it opened. It bounds a rapid reset
/// attack, and leaves room for a node that keeps its connection after it has joined.
pub const PEER_NON_MEMBER_PENDING_RESETS_MAX: usize = PEER_STREAMS_MAX as usize / 4;
/// Maximum size of one request's headers on the peer port.
pub const PEER_HEADER_LIST_BYTES_MAX: u32 = 16 << 10;
/// Flow-control window of one stream. It is smaller than the connection's, so that a slow reader
/// cannot block the other streams.
pub const PEER_STREAM_WINDOW_BYTES: u32 = 2 << 20;
/// Flow-control window of one connection.
pub const PEER_CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// Idle time after which a peer connection is pinged.
pub const PEER_KEEPALIVE_INTERVAL_MS: u64 = 2_000;
/// A connection is closed if a ping, or sent TCP data, is not acknowledged within this time.
pub const PEER_KEEPALIVE_TIMEOUT_MS: u64 = 2_000;
/// Keepalive timeout of bulk connections, where a ping can queue behind several flow-control
/// windows on a slow link.
pub const PEER_BULK_KEEPALIVE_TIMEOUT_MS: u64 = 15_000;
/// Grace period at shutdown for calls in progress on the peer port.
pub const PEER_DRAIN_MS: u64 = 1_000;
/// Maximum concurrent join calls.
pub const JOIN_CALLS_MAX: usize = 64;
/// Maximum size of a join request.
pub const JOIN_MESSAGE_BYTES_MAX: usize = 64 << 10;
/// Minimum interval between membership queries triggered by calls from unknown keys.
pub const MEMBERSHIP_QUERY_INTERVAL_MS: u64 = 1_000;
/// An append stream times out after at least this long without a response, unless the follower is
/// still receiving bytes. Heartbeats use another connection and have their own timeout.
pub const APPEND_STALL_MS: u64 = 2_500;
/// Timeout for installing a fully received snapshot.
pub const SNAPSHOT_INSTALL_MS: u64 = 120_000;
/// Extends that timeout for each chunk, so that a disk that reads 10 MiB/s can verify the snapshot.
pub const SNAPSHOT_VERIFY_CHUNK_MS: u64 = 50;
/// The delay before a snapshot is sent again to a node that found it damaged.
pub const SNAPSHOT_REJECTED_PAUSE_MS: u64 = 5_000;
/// Maximum entries applied in one write to the state.
pub const APPLY_ENTRIES_MAX: usize = 256;
/// A write to the state takes no more entries once it reaches this size.
pub const APPLY_BYTES_MAX: usize = 8 << 20;
/// A follower accepts no more entries while this many bytes are committed but not applied, because
/// openraft holds those in memory.
pub const UNAPPLIED_BYTES_MAX: u64 = 64 << 20;
/// How long a recovery waits for the old members to report that its node was removed.
pub const RECOVERY_POLL_MS: u64 = 1_800;
/// Snapshot chunks read ahead of the stream.
pub const SNAPSHOT_CHUNKS_QUEUED: usize = 2;
/// Maximum files in a received snapshot.
pub const SNAPSHOT_FILES_MAX: u64 = 1 << 20;

// ------------------------------------------------------------------------- backups

/// A backup frame takes no more records once it reaches this size.
pub const BACKUP_FRAME_BYTES: usize = 64 << 10;
// A frame must fit the largest record with its overhead.
const _: () = assert!(
    TRANSACTION_BYTES_MAX + BACKUP_FRAME_BYTES + (64 << 10)
        <= tenure_backup::BACKUP_FRAME_BYTES_MAX
);
/// After a restore, revisions continue one to two times this gap above the highest revision in the
/// cluster and in the backup file. The source cluster would have to commit this many transactions
/// (years' worth) after the backup before one of its revisions could be mistaken for a restored
/// one, and a `u64` still has room for millions of restores. The exact distance is random, so that
/// two restores of one file do not reuse revisions.
pub const RESTORE_REVISION_GAP: u64 = 1 << 40;
/// Backup frames read ahead of the stream.
pub const BACKUP_FRAMES_QUEUED: usize = 2;
/// Idle timeout of a backup stream. A stalled backup holds a RocksDB snapshot, which keeps old
/// record versions from being compacted away.
pub const BACKUP_IDLE_MS: u64 = 60_000;
/// Read-ahead per SST file during a backup.
pub const BACKUP_READ_AHEAD_BYTES: usize = 32 << 10;
/// Size of one staged restore chunk. Each chunk is a separate transaction.
pub const RESTORE_CHUNK_BYTES: usize = 1 << 20;
/// Maximum size of a backup to restore.
pub const RESTORE_BYTES_MAX: u64 = 256 << 30;
/// Disk space that must remain free in addition to what a restore needs.
pub const RESTORE_DISK_FREE_BYTES: u64 = 64 << 20;
/// The decoded frames of a staged backup that are cached while its records are read by key.
pub const RESTORE_CACHED_FRAMES_MAX: usize = 32;
/// Maximum keys that a restore records as written since its last look at the state.
pub const RESTORE_CHANGED_KEYS_MAX: usize = 2_000_000;
/// Size of each SST file that a restore writes.
pub const RESTORE_TABLE_BYTES: u64 = 64 << 20;

// -------------------------------------------------------------------- state checks

/// A scan reads this much with one iterator, so that it never pins obsolete files for long.
pub const CHECK_STEP_BYTES: u64 = 1 << 20;
/// The files of a state up to this size are verified whole, which cannot be paced.
pub const CHECK_UNPACED_BYTES_MAX: u64 = 64 << 20;
/// The highest rate of a scan.
pub const CHECK_BYTES_PER_SECOND: u64 = 16 << 20;
/// A scan stops when the disk has less free space, because it retains overwritten rows.
pub const CHECK_DISK_FREE_BYTES: u64 = 256 << 20;
/// A check stops waiting for a member whose scan makes no progress for this long.
pub const CHECK_STALL_MS: u64 = 120_000;
/// The same for a member that has not reached the check's log entry.
pub const CHECK_APPLY_STALL_MS: u64 = 15_000;
/// A check stops waiting for a member whose status has been unknown for this long.
pub const CHECK_SILENCE_MS: u64 = 5_000;
/// An automatic check starts only after the active node and the members were the same for this long.
pub const CHECK_SETTLE_MS: u64 = 15_000;
/// The delay before an incomplete check is repeated, and before a single node's first check.
pub const CHECK_RETRY_MS: u64 = 3_600_000;

/// The most entries that a leader and a follower compare in search of a command. Each election without
/// a write adds one.
pub(crate) const COMPARED_ENTRIES_MAX: usize = 64;
