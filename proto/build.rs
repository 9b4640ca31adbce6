//! Compiles the `.proto` files with protox, so that no `protoc` has to be installed.

use std::{env, error::Error, fs, path::PathBuf};

use prost::Message;
use prost_types::{FileDescriptorSet, method_options::IdempotencyLevel};

const PUBLIC_FILES: &[&str] = &[
    "tenure/v1/token.proto",
    "tenure/v1/audit.proto",
    "tenure/v1/auth.proto",
    "tenure/v1/lease.proto",
    "tenure/v1/policy.proto",
    "tenure/v1/quota.proto",
    "tenure/v1/secrets.proto",
    "tenure/v1/kv.proto",
    "tenure/v1/kv_watch.proto",
    "tenure/v1/transit.proto",
    "tenure/v1/credential.proto",
    "tenure/v1/wrapping.proto",
    "tenure/v1/mount.proto",
    "tenure/v1/namespace.proto",
    "tenure/v1/seal.proto",
    "tenure/v1/key.proto",
    "tenure/v1/cluster.proto",
    "tenure/v1/backup.proto",
    "tenure/v1/errors.proto",
];
/// Messages that hold keys or secret responses. They are zeroized on drop.
const ZEROIZED_MESSAGES: &[&str] = &[
    ".tenure.state.v1.Keyring",
    ".tenure.state.v1.BarrierKey",
    ".tenure.state.v1.RootKey",
    ".tenure.state.v1.RecoveryKey",
    ".tenure.state.v1.TokenLogin",
    ".tenure.state.v1.Dedupe",
    ".tenure.state.v1.Lease",
    ".tenure.state.v1.BatchOwner",
    ".tenure.state.v1.NamespaceRef",
    ".tenure.state.v1.LeasedCredential",
    ".tenure.state.v1.Credential",
    ".tenure.state.v1.Secret",
    ".tenure.state.v1.KvVersion",
    ".tenure.state.v1.Cubbyhole",
    ".tenure.state.v1.CubbyholeSecret",
    ".tenure.state.v1.CubbyholeRow",
    ".tenure.state.v1.BackendRow",
    ".tenure.v1.LoginRequest",
    ".tenure.v1.WrapRequest",
    ".tenure.v1.WrapResponse",
    ".tenure.v1.UnwrapResponse",
];
/// The plaintext of stored records. These messages do not implement `Debug`.
const STATE_PACKAGE: &str = ".tenure.state.v1";
/// Peer messages that hold a secret. `src/redact.rs` implements their `Debug`.
const INTERNAL_SECRET_MESSAGES: &[&str] = &[
    ".tenure.internal.v1.ForwardRequest",
    ".tenure.internal.v1.ForwardResponse",
    ".tenure.internal.v1.JoinRequest",
    ".tenure.internal.v1.ChallengeProof",
];
/// Public messages that hold a secret. `src/redact.rs` implements their `Debug`.
const SECRET_MESSAGES: &[&str] = &[
    ".tenure.v1.Auth",
    ".tenure.v1.TokenInfo",
    ".tenure.v1.LoginRequest",
    ".tenure.v1.HashAuditInputRequest",
    ".tenure.v1.CreateTokenRequest",
    ".tenure.v1.LookupTokenRequest",
    ".tenure.v1.RenewTokenRequest",
    ".tenure.v1.RevokeTokenRequest",
    ".tenure.v1.RevokeOrphanRequest",
    ".tenure.v1.LeaseInfo",
    ".tenure.v1.LeaseEvent",
    ".tenure.v1.TokenRenewal",
    ".tenure.v1.WatchRequest",
    ".tenure.v1.WritePolicyRequest",
    ".tenure.v1.ReadPolicyResponse",
    ".tenure.v1.CheckPolicyRequest",
    ".tenure.v1.GetCapabilitiesRequest",
    ".tenure.v1.GrantLeaseRequest",
    ".tenure.v1.ReadRequest",
    ".tenure.v1.ReadResponse",
    ".tenure.v1.WriteRequest",
    ".tenure.v1.WriteResponse",
    ".tenure.v1.PatchRequest",
    ".tenure.v1.PatchResponse",
    ".tenure.v1.WrapInfo",
    ".tenure.v1.WrapRequest",
    ".tenure.v1.WrapResponse",
    ".tenure.v1.UnwrapRequest",
    ".tenure.v1.UnwrapResponse",
    ".tenure.v1.LookupWrappingRequest",
    ".tenure.v1.RewrapRequest",
    ".tenure.v1.InitResponse",
    ".tenure.v1.UnsealRequest",
    ".tenure.v1.UpdateRekeyRequest",
    ".tenure.v1.UpdateRekeyResponse",
    ".tenure.v1.VerifyRekeyRequest",
    ".tenure.v1.StartGenerateRootRequest",
    ".tenure.v1.StartGenerateRootResponse",
    ".tenure.v1.UpdateGenerateRootRequest",
    ".tenure.v1.UpdateGenerateRootResponse",
    ".tenure.v1.UpdateRecoveryUnsealSetupRequest",
    ".tenure.v1.CreateJoinTokenResponse",
    ".tenure.v1.JoinRequest",
    ".tenure.v1.KvSecret",
    ".tenure.v1.PutSecretRequest",
    ".tenure.v1.PatchSecretRequest",
    ".tenure.v1.KvEvent",
    ".tenure.v1.EncryptRequest",
    ".tenure.v1.DecryptRequest",
    ".tenure.v1.DecryptResponse",
    ".tenure.v1.RewrapCiphertextRequest",
    ".tenure.v1.SignRequest",
    ".tenure.v1.VerifyRequest",
    ".tenure.v1.GenerateHmacRequest",
    ".tenure.v1.GenerateDataKeyRequest",
    ".tenure.v1.GenerateDataKeyResponse",
    ".tenure.v1.PlaintextItem",
    ".tenure.v1.CiphertextItem",
    ".tenure.v1.SignItem",
    ".tenure.v1.VerifyItem",
    ".tenure.v1.HmacItem",
    ".tenure.v1.PlaintextResult",
    ".tenure.v1.StaticCredential",
    ".tenure.v1.IssueDatabaseCredentialResponse",
    ".tenure.v1.IssueAwsCredentialRequest",
    ".tenure.v1.IssueAwsCredentialResponse",
    ".tenure.v1.IssueSvidRequest",
    ".tenure.v1.IssueSvidResponse",
    ".tenure.v1.LoginAppRoleRequest",
    ".tenure.v1.LoginKubernetesRequest",
    ".tenure.v1.LoginUserpassRequest",
    ".tenure.v1.LoginGithubRequest",
    ".tenure.v1.LoginAwsRequest",
    ".tenure.v1.LoginJwtRequest",
    ".tenure.v1.ValidateMfaRequest",
];
const INTERNAL_FILES: &[&str] = &[
    "tenure/internal/v1/backup.proto",
    "tenure/internal/v1/raft.proto",
    "tenure/internal/v1/forward.proto",
    "tenure/state/v1/state.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=tenure");
    let out = PathBuf::from(env::var("OUT_DIR")?);

    // Reflection exposes only the public API.
    let public = protox::compile(PUBLIC_FILES, ["."])?;
    fs::write(out.join("tenure_v1.bin"), public.encode_to_vec())?;
    fs::write(out.join("rpcs.rs"), generate_rpc_impls(&public))?;

    let all = protox::compile(PUBLIC_FILES.iter().chain(INTERNAL_FILES), ["."])?;
    let mut builder = tonic_prost_build::configure()
        .bytes(".tenure.internal.v1")
        // Snapshot chunks are forwarded without copying.
        .bytes(".tenure.v1.SaveSnapshotResponse")
        .bytes(".tenure.v1.RestoreSnapshotRequest")
        // Ordered maps make equal messages encode to equal bytes on every node.
        .btree_map(".tenure.internal.v1")
        // Idempotency records are matched by the encoded request.
        .btree_map(".tenure.v1.AuditDevice")
        .btree_map(".tenure.v1.CreateTokenRequest")
        .btree_map(".tenure.v1.ListResponse")
        .btree_map(".tenure.v1.MountRequest")
        .btree_map(".tenure.v1.MountInfo")
        .btree_map(".tenure.v1.NamespaceInfo")
        .btree_map(".tenure.v1.WriteNamespaceRequest")
        .btree_map(".tenure.v1.PatchNamespaceRequest")
        .btree_map(".tenure.v1.TuneMountRequest")
        .btree_map(".tenure.v1.KvSecret")
        .btree_map(".tenure.v1.PutSecretRequest")
        .btree_map(".tenure.v1.PatchSecretRequest")
        .btree_map(".tenure.v1.GetSecretMetadataResponse")
        .btree_map(".tenure.v1.LoginAwsRequest")
        .skip_debug(
            SECRET_MESSAGES
                .iter()
                .chain(INTERNAL_SECRET_MESSAGES)
                .chain([&STATE_PACKAGE]),
        );
    for message in ZEROIZED_MESSAGES {
        builder = builder.type_attribute(
            message,
            "#[derive(zeroize::Zeroize, zeroize::ZeroizeOnDrop)]",
        );
    }

    builder.compile_fds(all)?;
    Ok(())
}

/// Returns whether a method is a typed call, which the server translates into a generic one.
fn is_typed(service: &str, method: &str) -> bool {
    match service {
        "KvService" | "TransitService" | "CredentialService" => true,
        "AuthService" => {
            method == "ValidateMfa" || method.starts_with("Login") && method != "Login"
        }
        _ => false,
    }
}

/// Returns whether a message has the field `request_id`.
fn has_request_id(public: &FileDescriptorSet, name: &str) -> bool {
    let messages = public.file.iter().flat_map(|file| &file.message_type);
    messages
        .filter(|message| message.name() == name)
        .flat_map(|message| &message.field)
        .any(|field| field.name() == "request_id")
}

/// Generates an `impl Rpc` for each request, a list of the idempotent methods, and macros that list
/// the unary requests.
fn generate_rpc_impls(public: &FileDescriptorSet) -> String {
    let mut impls = String::new();
    let mut list = String::new();
    let mut typed = String::new();
    let mut idempotent = String::new();

    for file in &public.file {
        for service in &file.service {
            for method in &service.method {
                let service = service.name();
                let method_name = method.name();
                let package = file.package();
                let message = |full: &str| full.rsplit('.').next().unwrap_or(full).to_owned();
                let request = message(method.input_type());
                let answer = message(method.output_type());
                let request_id = if has_request_id(public, &request) {
                    "fn request_id(&self) -> &str { &self.request_id }"
                } else {
                    ""
                };

                let level = method.options.as_ref().map(|set| set.idempotency_level());
                let is_idempotent =
                    level.is_some_and(|level| level != IdempotencyLevel::IdempotencyUnknown);
                if is_idempotent {
                    idempotent += &format!("\"/{package}.{service}/{method_name}\",\n");
                }

                impls += &format!(
                    "impl crate::Rpc for {request} {{
                        const METHOD: &'static str = \"/{package}.{service}/{method_name}\";
                        const MESSAGE: &'static str = \"{package}.{request}\";
                        const IS_IDEMPOTENT: bool = {is_idempotent};
                        type Answer = {answer};
                        {request_id}
                    }}\n"
                );

                if !method.client_streaming() && !method.server_streaming() {
                    let list = if is_typed(service, method_name) {
                        &mut typed
                    } else {
                        &mut list
                    };
                    *list += &format!("$crate::v1::{request},\n");
                }
            }
        }
    }

    format!(
        "{impls}
        /// The paths of the methods whose `idempotency_level` declares them safe to repeat.
        pub const IDEMPOTENT_METHODS: &[&str] = &[{idempotent}];
        /// Invokes the macro `$with` with the request types of all unary methods but typed calls.
        #[macro_export]
        macro_rules! unary_requests {{
            ($with:ident) => {{ $with! {{ {list} }} }};
        }}
        /// Invokes the macro `$with` with the request types of the unary typed calls.
        #[macro_export]
        macro_rules! typed_requests {{
            ($with:ident) => {{ $with! {{ {typed} }} }};
        }}\n"
    )
}
