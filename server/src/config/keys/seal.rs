//! The keys of the `seal` stanzas.

use tenure_edge::config::keys::UnsupportedKey::{Ignored, Rejected, RejectedUnlessFalse};
use tenure_edge::config::keys::{
    ConfigKey, KeyTable, PATH, SECRET, TEXT, URL, UnsupportedKeys, ValueType, default_false, key,
    no_default, required,
};

const NO_PLUGINS: &str = "Tenure does not support plugins";
const HEALTH_CHECKS: &str = "the seal provider is contacted only when needed";
const WEB_IDENTITY: &str = "for a web identity, set AWS_ROLE_ARN, AWS_WEB_IDENTITY_TOKEN_FILE and \
     AWS_ROLE_SESSION_NAME; otherwise let the node's own AWS credentials use the KMS key";

pub(super) const DISABLED: ConfigKey = key(
    "disabled",
    ValueType::Flag,
    default_false,
    "Marks the old seal during a [seal migration](../operations/seal-migration.md).",
);

/// `seal "static"`.
pub const SEAL_STATIC: KeyTable = KeyTable {
    stanza: "seal \"static\"",
    about: "Auto-unseal with a locally stored key.",
    keys: &[
        key(
            "current_key_id",
            TEXT,
            required,
            "Identifier of the current key.",
        ),
        key(
            "current_key",
            SECRET,
            required,
            "The current 32-byte key, in raw, hex or base64 form.",
        ),
        key(
            "previous_key_id",
            TEXT,
            no_default,
            "Identifier of the previous key, during a key change.",
        ),
        key(
            "previous_key",
            SECRET,
            no_default,
            "The previous key, during a key change.",
        ),
        DISABLED,
    ],
    unsupported: UNSUPPORTED_SEAL_KEYS,
};

/// `seal "transit"`.
pub const SEAL_TRANSIT: KeyTable = KeyTable {
    stanza: "seal \"transit\"",
    about: "Auto-unseal with the transit engine of another server.",
    keys: &[
        key("address", URL, required, "URL of the transit server."),
        key(
            "token",
            SECRET,
            || "`VAULT_TOKEN` or `BAO_TOKEN`".into(),
            "Token that may encrypt and decrypt with the key.",
        ),
        key("key_name", TEXT, required, "Name of the transit key."),
        key(
            "mount_path",
            TEXT,
            || "transit".into(),
            "Mount path of the transit engine.",
        ),
        key(
            "namespace",
            TEXT,
            no_default,
            "Namespace of the transit engine.",
        ),
        key(
            "disable_renewal",
            ValueType::Flag,
            default_false,
            "Do not renew the token, because another process renews it.",
        ),
        key(
            "tls_ca_cert",
            PATH,
            || "the system trust store".into(),
            "PEM file with the CA certificates that verify the transit server.",
        ),
        key(
            "tls_client_cert",
            PATH,
            no_default,
            "PEM file with the client certificate.",
        ),
        key(
            "tls_client_key",
            PATH,
            no_default,
            "PEM file with the client certificate's private key.",
        ),
        key(
            "tls_server_name",
            TEXT,
            || "the host of `address`".into(),
            "Name to verify in the server's certificate.",
        ),
        DISABLED,
    ],
    unsupported: UNSUPPORTED_SEAL_KEYS,
};

/// `seal "awskms"`.
pub const SEAL_AWSKMS: KeyTable = KeyTable {
    stanza: "seal \"awskms\"",
    about: "Auto-unseal with an AWS KMS key. The node's AWS credentials must allow encrypting \
         and decrypting with it.",
    keys: &[
        key(
            "kms_key_id",
            TEXT,
            || "`VAULT_AWSKMS_SEAL_KEY_ID`".into(),
            "ID, ARN or alias of the KMS key.",
        ),
        key(
            "region",
            TEXT,
            || {
                "the region of the AWS environment, the key or the instance, or else `us-east-1`"
                    .into()
            },
            "AWS region of the key.",
        ),
        key(
            "endpoint",
            URL,
            || {
                "`AWS_KMS_ENDPOINT`, `AWS_ENDPOINT_URL_KMS`, `AWS_ENDPOINT_URL`, or the AWS endpoint".into()
            },
            "Custom KMS endpoint.",
        ),
        key(
            "access_key",
            TEXT,
            || "the AWS credential chain: environment, files, web identity, pod, instance".into(),
            "AWS access key ID.",
        ),
        key(
            "secret_key",
            SECRET,
            no_default,
            "Secret access key for `access_key`.",
        ),
        key(
            "session_token",
            SECRET,
            no_default,
            "Session token for temporary credentials.",
        ),
        DISABLED,
    ],
    unsupported: UNSUPPORTED_SEAL_KEYS,
};

/// `seal "shamir"`.
pub const SEAL_SHAMIR: KeyTable = KeyTable {
    stanza: "seal \"shamir\"",
    about: "Unseal with key shares. This is the same as having no `seal` stanza.",
    keys: &[DISABLED],
    unsupported: UNSUPPORTED_SEAL_KEYS,
};

/// Seal keys of Vault and OpenBao that Tenure ignores or rejects.
pub(super) const UNSUPPORTED_SEAL_KEYS: UnsupportedKeys = &[
    (
        "tls_skip_verify",
        RejectedUnlessFalse(
            "an unverified server could obtain the root key; set tls_ca_cert instead",
        ),
    ),
    ("priority", Ignored("only one seal is supported")),
    ("name", Ignored("only one seal is supported")),
    ("purpose", Rejected("only one seal is supported")),
    (
        "key_id_prefix",
        Ignored("the ciphertext identifies its own key"),
    ),
    ("health_check_enabled", Ignored(HEALTH_CHECKS)),
    ("health_check_timeout", Ignored(HEALTH_CHECKS)),
    ("health_check_interval", Ignored(HEALTH_CHECKS)),
    ("health_check_interval_unhealthy", Ignored(HEALTH_CHECKS)),
    ("plugin", Rejected(NO_PLUGINS)),
    ("role_arn", Rejected(WEB_IDENTITY)),
    ("role_session_name", Rejected(WEB_IDENTITY)),
    ("web_identity_token_file", Rejected(WEB_IDENTITY)),
    (
        "shared_creds_filename",
        Rejected("set AWS_SHARED_CREDENTIALS_FILE instead"),
    ),
    ("shared_creds_profile", Rejected("set AWS_PROFILE instead")),
];
