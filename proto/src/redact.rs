//! `Debug` implementations that redact the secret fields of messages.

use std::fmt;

use crate::{internal, v1};

/// Implements `Debug` from `Name: (secret fields) (other fields)`, printing the fields in that
/// order. Each message must be listed in `SECRET` or `INTERNAL_SECRET_MESSAGES` in `build.rs`.
macro_rules! redacted_debug {
    ($package:ident; $($name:ident: ($($secret:ident),*) ($($shown:ident),*);)*) => {$(
        impl fmt::Debug for $package::$name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($name))
                    $(.field(stringify!($secret), &"[redacted]"))*
                    $(.field(stringify!($shown), &self.$shown))*
                    .finish()
            }
        }
    )*};
}

redacted_debug! {
    v1;
    Auth: (client_token) (
        accessor, policies, meta, lease_duration, renewable, orphan, num_uses, r#type,
        warnings, entity_id, identity_policies
    );
    TokenInfo: (id) (
        accessor, r#type, policies, path, meta, display_name, num_uses, orphan, renewable,
        entity_id, role, bound_cidrs, creation_time, issue_time, last_renewal_time,
        expire_time, ttl, creation_ttl, explicit_max_ttl, period, parent_accessor, namespace_path,
        identity_policies, ancestor_expire_time, confined, entity_disabled
    );
    LoginRequest: (data) (path);
    HashAuditInputRequest: (input) (path);
    CreateTokenRequest: (id) (
        policies, meta, display_name, num_uses, no_parent, no_default_policy, renewable,
        ttl, explicit_max_ttl, period, r#type, request_id, role, orphan, bound_cidrs,
        entity_alias
    );
    LookupTokenRequest: (token) ();
    RenewTokenRequest: (token) (increment);
    RevokeTokenRequest: (token) ();
    RevokeOrphanRequest: (token) ();
    LeaseInfo: (payload) (
        lease_id, renewable, issue_time, expire_time, last_renewal_time, ttl, creation_ttl,
        owner_accessor, owner_display_name, token_expire_time
    );
    LeaseEvent: (payload) (kind, revision, time, expire_time, owner_accessor, subject);
    TokenRenewal: (token) (leases_only, increment, renewals);
    WatchRequest: (tokens) (prefix, accessor, start_revision, payloads, ends_only);
    GrantLeaseRequest: (payload) (path, ttl, renewable, request_id);
    WritePolicyRequest: (policy) (
        name, allow_slashes_in_identity_templates, allow_wildcards_in_identity_templates
    );
    ReadPolicyResponse: (policy) (
        name, allow_slashes_in_identity_templates, allow_wildcards_in_identity_templates
    );
    CheckPolicyRequest: (policy, paths, accessor) (
        name, allow_slashes_in_identity_templates, allow_wildcards_in_identity_templates,
        other_policies
    );
    GetCapabilitiesRequest: (target, paths) (explain);
    ReadRequest: (data) (path, request_id);
    ReadResponse: (data) (
        deleted, lease_id, lease_duration, renewable, warnings, token_expire_time, auth
    );
    WriteRequest: (data) (path, request_id);
    WriteResponse: (data) (
        warnings, lease_id, lease_duration, renewable, auth, wrap_info, token_expire_time
    );
    PatchRequest: (data) (path, request_id);
    PatchResponse: (data) (warnings);
    WrapInfo: (token) (accessor, ttl, creation_time, creation_path, wrapped_accessor, warnings);
    WrapRequest: (data) ();
    WrapResponse: (data) ();
    UnwrapRequest: (token) ();
    UnwrapResponse: (response) ();
    LookupWrappingRequest: (token) ();
    RewrapRequest: (token) ();
    InitResponse: (shares, root_token, recovery_shares) ();
    UnsealRequest: (share) (reset, migrate, recover);
    UpdateRekeyRequest: (share) (target, nonce, prepare);
    UpdateRekeyResponse: (shares) (status, complete, in_doubt, prepared);
    VerifyRekeyRequest: (share) (target, nonce);
    StartGenerateRootRequest: (otp) (pgp_key);
    StartGenerateRootResponse: (otp) (status);
    UpdateGenerateRootRequest: (share) (nonce);
    UpdateGenerateRootResponse: (encoded_token) (status, complete);
    UpdateRecoveryUnsealSetupRequest: (share) (nonce);
    CreateJoinTokenResponse: (join_token) (expire_time);
    JoinRequest: (join_token) (peer_addresses);
    KvSecret: (data, json) (version, create_time, delete_time, custom_metadata);
    PutSecretRequest: (data, json) (mount, path, cas, request_id);
    PatchSecretRequest: (data, json) (mount, path, remove, cas, request_id);
    KvEvent: (data) (operation, path, revision, version, latest, time, deleted);
    EncryptRequest: (plaintext, context, associated_data) (mount, key, key_version);
    DecryptRequest: (context, associated_data) (mount, key, ciphertext);
    DecryptResponse: (plaintext) (warnings);
    RewrapCiphertextRequest: (context, associated_data) (mount, key, ciphertext, key_version);
    SignRequest: (input, context) (mount, key, key_version, options);
    VerifyRequest: (input, context) (mount, key, signature, hmac, options);
    GenerateHmacRequest: (input) (mount, key, key_version, hash_algorithm);
    GenerateDataKeyRequest: (context, associated_data) (
        mount, key, bits, ciphertext_only, key_version
    );
    GenerateDataKeyResponse: (plaintext) (ciphertext, key_version, warnings);
    PlaintextItem: (plaintext, context, associated_data) ();
    CiphertextItem: (context, associated_data) (ciphertext);
    SignItem: (input, context) ();
    VerifyItem: (input, context) (signature, hmac);
    HmacItem: (input) ();
    PlaintextResult: (plaintext) (error);
    StaticCredential: (password) (username, last_rotation_time, rotation_period, ttl);
    IssueDatabaseCredentialResponse: (password) (username, lease, warnings);
    IssueAwsCredentialRequest: (mfa_code) (
        mount, role, ttl, role_arn, role_session_name, sts, request_id
    );
    IssueAwsCredentialResponse: (secret_key, session_token) (access_key, arn, lease, warnings);
    IssueSvidRequest: (csr) (mount, role);
    IssueSvidResponse: (private_key) (spiffe_id, expire_time, bundle_sequence, warnings);
    LoginAppRoleRequest: (role_id, secret_id) (mount);
    LoginKubernetesRequest: (jwt) (mount, role);
    LoginUserpassRequest: (password) (mount, username);
    LoginGithubRequest: (token) (mount);
    LoginAwsRequest: (headers) (mount, role, url, body);
    LoginJwtRequest: (jwt) (mount, role);
    ValidateMfaRequest: (mfa_request_id, codes) ();
}

redacted_debug! {
    internal;
    ForwardRequest: (body, token, raw_parameters, audited_headers, mfa_headers) (
        format, method, remote_address, timeout_ms, trace_id, all_pages, open_rekey, open_generate_root,
        wrap
    );
    ForwardResponse: (body, wrap_info) ();
    JoinRequest: (proof) (
        format, name, peer_address, api_address, forwarded_public_key, supported_cluster_version
    );
    ChallengeProof: (answer) (challenge);
}

/// The subject holds no secret, but its parent message does, so it has no derived `Debug`.
impl fmt::Debug for v1::lease_event::Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, name) = match self {
            Self::LeaseId(id) => ("LeaseId", id),
            Self::Prefix(prefix) => ("Prefix", prefix),
            Self::TokenAccessor(accessor) => ("TokenAccessor", accessor),
        };
        f.debug_tuple(kind).field(name).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_redacts_only_secrets() {
        let auth = v1::Auth {
            client_token: "hvs.canary".into(),
            accessor: "the-accessor".into(),
            ..Default::default()
        };
        let init = v1::InitResponse {
            shares: vec![vec![77; 33]],
            root_token: "hvs.canary".into(),
            recovery_shares: vec![vec![77; 33]],
        };
        let create = v1::CreateTokenRequest {
            id: Some("canary".into()),
            ..Default::default()
        };
        let nested = v1::CreateTokenResponse {
            auth: Some(auth.clone()),
        };
        let grant = v1::GrantLeaseRequest {
            payload: b"canary".to_vec(),
            ..Default::default()
        };
        let lease = v1::LookupLeaseResponse {
            lease: Some(v1::LeaseInfo {
                payload: Some(vec![77; 33]),
                ..Default::default()
            }),
        };
        let write = v1::WriteRequest {
            data: b"canary".to_vec(),
            ..Default::default()
        };
        let read = v1::ReadResponse {
            data: b"canary".to_vec(),
            ..Default::default()
        };
        let login = v1::LoginRequest {
            path: "userpass/login/ann".into(),
            data: b"canary".to_vec(),
        };
        let keep_alive = v1::KeepAliveRequest {
            tokens: vec![v1::TokenRenewal {
                token: "hvs.canary".into(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let watch = v1::WatchRequest {
            tokens: vec!["hvs.canary".into()],
            ..Default::default()
        };
        let output = format!(
            "{keep_alive:?} {watch:?} {auth:?} {init:?} {create:#?} {nested:?} {grant:?} {lease:?} {write:?} {read:?} {login:?}"
        );
        assert!(!output.contains("canary"), "{output}");
        assert!(!output.contains("77"), "{output}");
        assert!(!output.contains("99, 97, 110"), "{output}");
        assert!(output.contains("the-accessor"), "{output}");
    }
}
