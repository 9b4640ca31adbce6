//! Basic domain types: IDs, times, names and limits. Each is validated when it is constructed, so
//! holders can rely on it. "Never" and "none" are enum variants, not sentinel integers.

mod as_written;
mod cidr;
mod cluster_version;
mod display_name;
pub mod duration;
mod lease_id;
pub mod limits;
mod meta;
pub mod namespace;
mod namespace_id;
mod path;
mod policy_name;
mod rfc3339;
mod role_name;
mod secret;
pub mod text;
mod time;
mod token_id;
mod uuid;

pub use as_written::AsWritten;
pub use cidr::{CidrError, Cidrs};
pub use cluster_version::ClusterVersion;
pub use display_name::DisplayName;
pub use lease_id::{LeaseId, LeaseIdError};
pub use meta::{Meta, MetaError};
pub use namespace_id::{Namespace, NamespaceId};
pub use path::{Path, PathError, is_canonical_path, split_first_segment, split_segments};
pub use policy_name::{PolicyName, PolicyNameError, PolicySet, PolicySetError};
pub use role_name::{RoleName, RoleNameError};
pub use secret::Secret;
pub use time::{Expiry, Ttl, TtlError, TtlRequest, UnixMillis};
pub use token_id::{Accessor, BATCH_SEALED_BYTES_MAX, TokenId, TokenIdError};
pub use uuid::{AliasId, EntityId, GroupId, MountId, RecordId, write_uuid};
