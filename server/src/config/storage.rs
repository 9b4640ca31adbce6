//! The `storage` stanza. Every type uses Raft's files: `file` for a single node, and `inmem` in a
//! temporary directory where Vault and OpenBao use memory.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tenure_edge::config::{
    ApiUrl, ConfigError, Configured, Environment, HostPort, NodeName, Section, as_address,
    as_string,
};
use tenure_raft::state_check::{CheckMode, CheckSettings};
use tenure_raft::{
    options::{SNAPSHOT_LOG_BYTES, TRAILING_ENTRIES},
    types::Role,
};

use super::{defaults, keys};

/// The warning for `storage "inmem"`.
const INMEM_WARNING: &str =
    "storage \"inmem\": data is stored in a temporary directory and deleted when the server exits";

/// The warning for `storage "file"`.
const FILE_WARNING: &str = "storage \"file\": data is stored in Tenure's format, which Vault cannot \
     read; back it up with `tenure operator raft snapshot save`, because a copy of a running node's \
     directory may not open";

const UNSUPPORTED_TYPE: &str = "only \"raft\", \"file\" and \"inmem\" are supported. Replace this \
     stanza with storage \"file\" { path = \"/vault/file\" } for a single node, or with storage \
     \"raft\" { path = \"/vault/file\" } for a cluster. Use an empty directory, and copy existing data \
     with `tenure migrate`";

/// The `storage` stanza.
#[derive(Clone, Debug)]
pub struct StorageConfig {
    /// The temporary data directory of `storage "inmem"` and dev mode. It is deleted when the last
    /// clone is dropped.
    pub temporary: Option<Arc<TemporaryData>>,
    /// `path`: the data directory. It or its parent must exist.
    pub path: PathBuf,
    /// `node_id`: the node's stable name. Defaults to the host name.
    pub node_id: NodeName,
    /// The `retry_join` stanzas: nodes to contact until one admits this node.
    pub retry_join: Vec<RetryJoin>,
    /// `retry_join_as_non_voter` or `non_voter`: the role in which this node joins a cluster.
    pub role: Role,
    /// `join_token_required`: whether new nodes can join only with a join token.
    pub join_token_required: bool,
    /// `performance { heartbeat_ms, election_min_ms, election_max_ms }`.
    pub timing: RaftTiming,
    /// `read_confirmation`: how the active node confirms that it still leads before a read.
    pub read_confirmation: ReadConfirmation,
    /// `state_check` and `state_check_interval`.
    pub state_check: CheckSettings,
    /// `snapshot_threshold_bytes`: log bytes between snapshots.
    pub snapshot_threshold_bytes: u64,
    /// `trailing_logs`: log entries retained after a snapshot.
    pub trailing_logs: u64,
    /// `cache_size_bytes`: memory for caching stored data.
    pub cache_size_bytes: u64,
}

/// Raft heartbeat and election timing. It must be the same on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftTiming {
    /// The interval between the leader's heartbeats.
    pub heartbeat_ms: u64,
    /// The shortest election timeout.
    pub election_min_ms: u64,
    /// The longest election timeout, which is also the leader lease.
    pub election_max_ms: u64,
}

impl Default for RaftTiming {
    fn default() -> Self {
        Self {
            heartbeat_ms: defaults::HEARTBEAT_MS,
            election_min_ms: defaults::ELECTION_MIN_MS,
            election_max_ms: defaults::ELECTION_MAX_MS,
        }
    }
}

/// How the active node confirms that it still leads before it serves a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReadConfirmation {
    /// By a recent response of a quorum. This assumes that its clock runs while it is paused.
    Lease,
    /// By a round trip to a quorum that starts after the read.
    #[default]
    Quorum,
}

/// A `retry_join` stanza: a node to contact in order to join the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetryJoin {
    /// `leader_peer_addr`: the node's peer port. If only `leader_api_addr` is set, this is the same
    /// host with the next port, which is the default in Vault and Tenure.
    pub peer_addr: HostPort,
    /// `leader_api_addr`: the node's API address.
    pub api_addr: Option<ApiUrl>,
    /// `join_token_file`: a file that contains a join token. Without one, the joining node
    /// authenticates by being unsealed.
    pub join_token_file: Option<PathBuf>,
}

/// The label of the `storage` stanza.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StorageKind {
    Raft,
    File,
    Inmem,
}

/// The environment variables that override the stanza.
#[derive(Debug, Default)]
pub(super) struct Overrides {
    pub path: Option<Configured<PathBuf>>,
    pub node_id: Option<Configured<NodeName>>,
    pub non_voter: Option<Configured<bool>>,
}

/// A parsed `storage` stanza, before overrides and defaults are applied.
#[derive(Debug)]
pub(super) struct StorageDraft {
    pub kind: StorageKind,
    path: Option<PathBuf>,
    node_id: Option<NodeName>,
    retry_join: Vec<RetryJoin>,
    non_voter: bool,
    join_token_required: bool,
    timing: RaftTiming,
    read_confirmation: ReadConfirmation,
    state_check: CheckSettings,
    snapshot_threshold_bytes: u64,
    trailing_logs: u64,
    cache_size_bytes: u64,
}

impl StorageDraft {
    fn new(kind: StorageKind) -> Self {
        Self {
            kind,
            path: None,
            node_id: None,
            retry_join: Vec::new(),
            non_voter: false,
            join_token_required: false,
            timing: RaftTiming::default(),
            read_confirmation: ReadConfirmation::default(),
            state_check: CheckSettings::default(),
            snapshot_threshold_bytes: SNAPSHOT_LOG_BYTES,
            trailing_logs: TRAILING_ENTRIES,
            cache_size_bytes: defaults::CACHE_SIZE_BYTES,
        }
    }

    /// Applies the environment's overrides, and defaults the node ID to the host name.
    pub fn build(
        self,
        mut overrides: Overrides,
        env: &Environment,
        warnings: &mut Vec<String>,
    ) -> Result<StorageConfig, ConfigError> {
        if self.kind == StorageKind::File {
            warnings.push(FILE_WARNING.to_owned());

            let path = overrides.path.take().map(|setting| setting.origin);
            let non_voter = overrides.non_voter.take().map(|setting| setting.origin);
            for origin in path.into_iter().chain(non_voter) {
                warnings.push(format!(
                    "{origin}: ignored: it applies only to storage \"raft\""
                ));
            }
        }

        let path = overrides.path.map(|setting| setting.value);
        let node_id = overrides.node_id.map(|setting| setting.value);
        let non_voter = overrides.non_voter.map(|setting| setting.value);

        let (path, temporary) = match (path.or(self.path), self.kind == StorageKind::Inmem) {
            // `inmem` stays temporary even if the environment sets a path.
            (_, true) => {
                let data = TemporaryData::new().map_err(|source| ConfigError::Read {
                    path: std::env::temp_dir(),
                    source,
                })?;
                (data.path().to_owned(), Some(Arc::new(data)))
            }
            (Some(path), false) => (path, None),
            (None, false) => {
                return Err(ConfigError::Missing {
                    key: "storage \"raft\": path",
                    problem: "is required unless TENURE_RAFT_PATH is set",
                });
            }
        };

        let from_host_name = || env.host_name().and_then(|name| NodeName::parse(name).ok());
        let node_id = node_id.or(self.node_id).or_else(from_host_name);

        Ok(StorageConfig {
            path,
            temporary,
            node_id: node_id.ok_or(ConfigError::Missing {
                key: "storage \"raft\": node_id",
                problem: "is required because the host name cannot be used as a node ID; set it \
                     or TENURE_RAFT_NODE_ID",
            })?,
            retry_join: self.retry_join,
            role: Role::from_non_voter(non_voter.unwrap_or(self.non_voter)),
            join_token_required: self.join_token_required,
            timing: self.timing,
            read_confirmation: self.read_confirmation,
            state_check: self.state_check,
            snapshot_threshold_bytes: self.snapshot_threshold_bytes,
            trailing_logs: self.trailing_logs,
            cache_size_bytes: self.cache_size_bytes,
        })
    }
}

pub(super) fn read(
    kind: &str,
    section: Section,
    warnings: &mut Vec<String>,
) -> Result<StorageDraft, ConfigError> {
    match kind {
        "raft" => read_raft(section, warnings),
        "file" => read_file(section, warnings),
        "inmem" => {
            section.with_table(&keys::INMEM).finish(warnings)?;
            warnings.push(INMEM_WARNING.to_owned());
            Ok(StorageDraft::new(StorageKind::Inmem))
        }
        _ => Err(section.error("type", UNSUPPORTED_TYPE)),
    }
}

fn read_file(section: Section, warnings: &mut Vec<String>) -> Result<StorageDraft, ConfigError> {
    let mut section = section.with_table(&keys::FILE);
    let path = section.parse("path", as_string)?;
    let node_id = section.parse("node_id", |v| NodeName::parse(&as_string(v)?))?;
    let cache_size = section.number("cache_size_bytes")?;
    let state_check = read_state_check(&mut section)?;
    let timing = read_timing(&mut section, warnings)?;

    // Report a misspelled key before the missing path.
    let missing_path = section.error("path", "is required");
    section.finish(warnings)?;
    let path = path
        .filter(|setting| !setting.value.is_empty())
        .ok_or(missing_path)?;

    Ok(StorageDraft {
        path: Some(path.value.into()),
        node_id: node_id.map(|setting| setting.value),
        timing,
        state_check,
        cache_size_bytes: cache_size.unwrap_or(defaults::CACHE_SIZE_BYTES),
        ..StorageDraft::new(StorageKind::File)
    })
}

fn read_raft(section: Section, warnings: &mut Vec<String>) -> Result<StorageDraft, ConfigError> {
    let mut section = section.with_table(&keys::RAFT);
    let path = section.parse("path", |v| as_string(v).map(PathBuf::from))?;
    let node_id = section.parse("node_id", |v| NodeName::parse(&as_string(v)?))?;
    let bytes = section.number("snapshot_threshold_bytes")?;
    let trailing = section.number("trailing_logs")?;
    let cache_size = section.number("cache_size_bytes")?;
    let join_token_required = section.flag("join_token_required")?;
    let non_voter = section.flag("retry_join_as_non_voter")? | section.flag("non_voter")?;

    let read_confirmation =
        section.parse("read_confirmation", |v| match as_string(v)?.as_str() {
            "lease" => Ok(ReadConfirmation::Lease),
            "quorum" => Ok(ReadConfirmation::Quorum),
            _ => Err("must be \"lease\" or \"quorum\"".into()),
        })?;
    let state_check = read_state_check(&mut section)?;
    let timing = read_timing(&mut section, warnings)?;

    let mut retry_join = Vec::new();
    for (_, stanza) in section.stanzas("retry_join", false)? {
        retry_join.push(read_retry_join(stanza, warnings)?);
    }
    if retry_join.len() > defaults::RETRY_JOIN_MAX {
        return Err(section.error("retry_join", "at most 64 stanzas are allowed"));
    }

    section.finish(warnings)?;
    Ok(StorageDraft {
        kind: StorageKind::Raft,
        path: path.map(|setting| setting.value),
        node_id: node_id.map(|setting| setting.value),
        retry_join,
        non_voter,
        join_token_required,
        timing,
        read_confirmation: read_confirmation.map_or_else(Default::default, |setting| setting.value),
        state_check,
        snapshot_threshold_bytes: bytes.unwrap_or(SNAPSHOT_LOG_BYTES),
        trailing_logs: trailing.unwrap_or(TRAILING_ENTRIES),
        cache_size_bytes: cache_size.unwrap_or(defaults::CACHE_SIZE_BYTES),
    })
}

fn read_state_check(section: &mut Section) -> Result<CheckSettings, ConfigError> {
    let mode = section.parse("state_check", |v| match as_string(v)?.as_str() {
        "enforce" => Ok(CheckMode::Enforce),
        "report" => Ok(CheckMode::Report),
        "off" => Ok(CheckMode::Off),
        _ => Err("must be \"enforce\", \"report\" or \"off\"".into()),
    })?;
    let interval = section.duration("state_check_interval")?;

    let defaults = CheckSettings::default();
    Ok(CheckSettings {
        mode: mode.map_or(defaults.mode, |setting| setting.value),
        interval: interval.map_or(defaults.interval, |setting| setting.value),
    })
}

fn read_timing(
    storage: &mut Section,
    warnings: &mut Vec<String>,
) -> Result<RaftTiming, ConfigError> {
    let Some(section) = storage.stanza("performance")? else {
        return Ok(RaftTiming::default());
    };

    let mut section = section.with_table(&keys::PERFORMANCE);
    let heartbeat_ms = section.number("heartbeat_ms")?;
    let election_min_ms = section.number("election_min_ms")?;
    let election_max_ms = section.number("election_max_ms")?;
    let election_max_ms = election_max_ms.unwrap_or(defaults::ELECTION_MAX_MS);
    let timing = RaftTiming {
        heartbeat_ms: heartbeat_ms.unwrap_or(defaults::HEARTBEAT_MS),
        election_min_ms: election_min_ms.unwrap_or(defaults::election_min_ms(election_max_ms)),
        election_max_ms,
    };

    if timing.election_min_ms < timing.heartbeat_ms * defaults::HEARTBEATS_PER_ELECTION_MIN {
        return Err(section.error(
            "election_min_ms",
            "must be at least three times heartbeat_ms",
        ));
    }
    if timing.election_max_ms <= timing.election_min_ms {
        return Err(section.error("election_max_ms", "must be greater than election_min_ms"));
    }

    section.finish(warnings)?;
    Ok(timing)
}

fn read_retry_join(section: Section, warnings: &mut Vec<String>) -> Result<RetryJoin, ConfigError> {
    let mut section = section.with_table(&keys::RETRY_JOIN);
    let peer = section.parse("leader_peer_addr", |v| {
        HostPort::parse(&as_address(v)?, Some(defaults::CLUSTER_PORT))
    })?;
    let api = section.parse("leader_api_addr", |v| ApiUrl::parse(&as_address(v)?))?;
    let token = section.parse("join_token_file", |v| as_string(v).map(PathBuf::from))?;

    let api_addr = api.map(|setting| setting.value);
    let peer_addr = match (peer, &api_addr) {
        (Some(setting), _) => setting.value,
        (None, Some(api)) => {
            let host_port = api.host_port();
            let port = host_port
                .port()
                .checked_add(1)
                .unwrap_or(defaults::CLUSTER_PORT);
            HostPort::new(host_port.host(), port)
                .map_err(|e| section.error("leader_api_addr", e))?
        }
        (None, None) => {
            let missing = section.error(
                "leader_peer_addr",
                "is required unless leader_api_addr is set",
            );
            // Report an unsupported key such as `auto_join` first, because that error is more
            // helpful.
            section.finish(warnings)?;
            return Err(missing);
        }
    };

    section.finish(warnings)?;
    Ok(RetryJoin {
        peer_addr,
        api_addr,
        join_token_file: token.map(|setting| setting.value),
    })
}

/// A data directory that is deleted on drop.
#[derive(Debug)]
pub struct TemporaryData(tempfile::TempDir);

impl TemporaryData {
    pub(super) fn new() -> std::io::Result<Self> {
        let directory = tempfile::Builder::new().prefix("tenure-").tempdir()?;
        Ok(Self(directory))
    }

    /// Returns the directory's path.
    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

/// RocksDB's background threads can add a file while its directory is removed, which fails that attempt.
const REMOVAL_ATTEMPTS: usize = 10;

impl Drop for TemporaryData {
    #[expect(clippy::print_stderr, reason = "the log has been closed by now")]
    fn drop(&mut self) {
        for attempt in 1..=REMOVAL_ATTEMPTS {
            let Err(error) = std::fs::remove_dir_all(self.path()) else {
                return;
            };

            if attempt == REMOVAL_ATTEMPTS && self.path().exists() {
                eprintln!("failed to remove {}: {error}", self.path().display());
            }
        }
    }
}
