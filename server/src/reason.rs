//! The error reasons that the server compares. `proto/tenure/v1/errors.proto` defines all reasons.

/// This node is sealed.
pub const SEALED: &str = "SEALED";
/// This node does not belong to a cluster yet.
pub const NOT_INITIALIZED: &str = "NOT_INITIALIZED";
/// The cluster has no active node, so the call was not started.
pub const NO_ACTIVE_NODE: &str = "NO_ACTIVE_NODE";
/// The active node failed during the call, which may have been applied.
pub const ACTIVE_NODE_LOST: &str = "ACTIVE_NODE_LOST";
/// The token is missing, unknown, expired or revoked.
pub const INVALID_TOKEN: &str = "INVALID_TOKEN";
/// Nothing is stored at the path.
pub const SECRET_NOT_FOUND: &str = "SECRET_NOT_FOUND";
/// A typed call is for another secrets engine or kv version than the mounted one.
pub const WRONG_MOUNT_TYPE: &str = "WRONG_MOUNT_TYPE";
/// A request's path was split into namespaces on an outdated state.
pub const NAMESPACE_CHANGED: &str = "NAMESPACE_CHANGED";
/// An external system did not respond.
pub const SYSTEM_UNREACHABLE: &str = "SYSTEM_UNREACHABLE";
/// A token or lease has reached its expiry time, but an earlier renewal may still commit.
pub const EXPIRY_PENDING: &str = "EXPIRY_PENDING";
/// A login has valid credentials, and waits for its second factor.
pub const MFA_REQUIRED: &str = "MFA_REQUIRED";
