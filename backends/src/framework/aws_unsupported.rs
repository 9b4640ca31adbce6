//! Unsupported fields that the AWS auth method and the AWS secrets engine share.

use super::unsupported::Unsupported;

/// Vault's workload identity federation.
pub(crate) const WORKLOAD_IDENTITY: Unsupported = Unsupported::rejected(
    &["role_arn", "identity_token_audience"],
    "Tenure does not log in to AWS with identity tokens; set access_key and secret_key, or use the node's own AWS credentials",
);
/// Applies only together with [`WORKLOAD_IDENTITY`].
pub(crate) const IDENTITY_TOKEN_TTL: Unsupported =
    Unsupported::ignored(&["identity_token_ttl"]).with_default("3600");
/// Vault's scheduled rotation of the configured access key.
pub(crate) const AUTOMATED_ROTATION: Unsupported = Unsupported::rejected(
    &[
        "rotation_period",
        "rotation_schedule",
        "rotation_window",
        "rotation_policy",
    ],
    "the access key is not rotated on a schedule",
)
.with_default("0");
/// Applies only together with [`AUTOMATED_ROTATION`].
pub(crate) const DISABLE_AUTOMATED_ROTATION: Unsupported =
    Unsupported::ignored(&["disable_automated_rotation"]).with_default("false");
