//! Tenure's protobuf definitions: the public API (`v1`), peer messages and Raft storage
//! (`internal`), and stored records (`state`). Generated from the `.proto` files in this crate,
//! which must not contain logic.

#![allow(missing_docs, clippy::all, clippy::pedantic)]

mod codec;
mod redact;

pub use codec::BytesCodec;

/// The highest cluster version that this build supports. The cluster version is a replicated number
/// that only increases; a build that does not support it refuses to use the data.
pub const CLUSTER_VERSION: u32 = 10;

/// The warning of a list, count or bulk revocation that covers only the request's namespace, although
/// that has descendants. Clients compare this text, so it must not change.
pub const DESCENDANTS_OMITTED: &str =
    "descendant namespaces are not included; repeat the request in each of them";

/// The warning of a token revocation that matched nothing. Its text must not change.
pub const TOKEN_NOT_MATCHED: &str = "no valid token has this ID, so nothing was revoked";

/// The warning of a prefix revocation that matched nothing. Its text must not change.
pub const PREFIX_NOT_MATCHED: &str = "no lease is under this prefix, so nothing was revoked";

/// The warning of an HTTP lease revocation that matched nothing. Its text must not change.
pub const LEASE_NOT_MATCHED: &str = "no lease has this ID, so nothing was revoked";

/// The warnings that change neither a revocation's HTTP status nor the CLI's standard output.
pub const HEADER_WARNINGS: [&str; 4] = [
    DESCENDANTS_OMITTED,
    TOKEN_NOT_MATCHED,
    PREFIX_NOT_MATCHED,
    LEASE_NOT_MATCHED,
];

/// Error metadata key: the prefix starts with a namespace's name, and has no leases in the request's namespace.
pub const PREFIX_HAS_NO_LEASES: &str = "prefix_has_no_leases";

/// Error metadata key: only the caller's own leases were searched.
pub const ONLY_OWN_LEASES_SEARCHED: &str = "among_own";

/// Error metadata key: `INVALID_TOKEN` does not mean that the caller's token is revoked.
pub const TOKEN_MAY_BE_VALID: &str = "may_be_valid";

/// Error metadata key: the second factors that a login needs, as a JSON object.
pub const MFA_REQUIREMENT: &str = "mfa_requirement";

/// The request header that carries a login's one-time codes, as `<method ID or name>:<code>`.
pub const MFA_HEADER: &str = "x-vault-mfa";

/// The request header that marks a call as resent after an unknown outcome. Its value is `true`.
pub const RETRY_HEADER: &str = "x-tenure-retry";

/// A request message, with its RPC method and response type.
pub trait Rpc: prost::Message + Default + Clone + 'static {
    /// The method path, such as `/tenure.v1.TokenService/CreateToken`.
    const METHOD: &'static str;
    /// The full message name, such as `tenure.v1.CreateTokenRequest`. Empty if the message is not
    /// part of the public API.
    const MESSAGE: &'static str;
    /// Whether the method's `idempotency_level` declares it safe to repeat.
    const IS_IDEMPOTENT: bool = false;
    /// The response message. For a streaming RPC, one message of the stream.
    type Answer: prost::Message + Default + 'static;

    /// Returns the ID that makes retries idempotent, or an empty string if the request has none.
    fn request_id(&self) -> &str {
        ""
    }
}

/// The public services: tokens, leases, secrets, mounts, seal, cluster.
pub mod v1 {
    tonic::include_proto!("tenure.v1");

    /// Descriptor set of the public services, for gRPC reflection.
    pub const FILE_DESCRIPTOR_SET: &[u8] =
        include_bytes!(concat!(env!("OUT_DIR"), "/tenure_v1.bin"));

    include!(concat!(env!("OUT_DIR"), "/rpcs.rs"));

    /// The first message of a restore, which precedes the snapshot chunks.
    impl crate::Rpc for RestoreOptions {
        const METHOD: &'static str = <RestoreSnapshotRequest as crate::Rpc>::METHOD;
        const MESSAGE: &'static str = "tenure.v1.RestoreOptions";
        type Answer = RestoreSnapshotResponse;
    }
}

/// Peer messages and Raft's on-disk records.
pub mod internal {
    tonic::include_proto!("tenure.internal.v1");
}

/// The typed records of the replicated state, before the barrier encrypts them.
pub mod state {
    tonic::include_proto!("tenure.state.v1");
}
