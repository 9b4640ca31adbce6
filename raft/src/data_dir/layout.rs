//! The name of every entry that a node reads from its data directory.
//! `docs/internals/storage-format.md` describes their contents.

pub(crate) const LOG_DIR: &str = "log";
pub(crate) const MARKER_FILE: &str = "marker";
pub(crate) const TAIL_FILES: [&str; 2] = ["tail-0", "tail-1"];
pub(crate) const STATE_DIR: &str = "state";
pub(crate) const SNAPSHOTS_DIR: &str = "snapshots";
pub(crate) const INCOMING_DIR: &str = "incoming";
pub(crate) const DAMAGED_LOG_DIR: &str = "damaged-log";
pub(crate) const DAMAGED_STATE_DIR: &str = "damaged-state";
pub(crate) const IDENTITY_FILE: &str = "node";
pub(crate) const KEY_FILE: &str = "identity.key";
pub(crate) const CERTIFICATE_FILE: &str = "identity.crt";
pub(crate) const INITIAL_MEMBERS_FILE: &str = "first-members";
pub(crate) const COMPLETENESS_FILE: &str = "complete-until";
pub(crate) const FENCED_FILE: &str = "fenced";
pub(crate) const REMOVED_FILE: &str = "removed";
pub(crate) const REFUSALS_DIR: &str = "refused-by";
pub(crate) const REPAIRED_FILE: &str = "repaired";
/// Its digest identifies the directory in the claim of a self-initialization. The node's TLS key cannot
/// serve, because a configured key outlives the directory.
pub const FOUNDER_KEY_FILE: &str = "founder.key";

pub(super) const ENTRIES: &[&str] = &[
    LOG_DIR,
    MARKER_FILE,
    TAIL_FILES[0],
    TAIL_FILES[1],
    STATE_DIR,
    SNAPSHOTS_DIR,
    INCOMING_DIR,
    DAMAGED_LOG_DIR,
    DAMAGED_STATE_DIR,
    IDENTITY_FILE,
    KEY_FILE,
    CERTIFICATE_FILE,
    INITIAL_MEMBERS_FILE,
    COMPLETENESS_FILE,
    FENCED_FILE,
    REMOVED_FILE,
    REFUSALS_DIR,
    REPAIRED_FILE,
    FOUNDER_KEY_FILE,
];
