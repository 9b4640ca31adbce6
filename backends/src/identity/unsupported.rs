//! Fields of identity objects that a write does not use.

use crate::unsupported::Unsupported;

/// What a read of any object returns, and Vault's fields for SCIM.
const COMMON: Unsupported = Unsupported::ignored(&[
    "creation_time",
    "external_id",
    "last_update_time",
    "namespace_id",
    "scim_client_id",
]);
/// Terraform sends this setting of its own.
const EXTERNAL_POLICIES: Unsupported =
    Unsupported::ignored(&["external_policies"]).with_default("false");

pub(super) const ENTITY: &[Unsupported] = &[
    COMMON,
    EXTERNAL_POLICIES,
    Unsupported::ignored(&[
        "aliases",
        "direct_group_ids",
        "earlier_entities",
        "earlier_entities_complete",
        "group_ids",
        "inherited_group_ids",
        "merged_entity_ids",
        "mfa_method_ids",
    ]),
];
pub(super) const GROUP: &[Unsupported] = &[
    COMMON,
    EXTERNAL_POLICIES,
    Unsupported::ignored(&["alias", "modify_index", "parent_group_ids"]),
];
/// For the aliases of entities and of groups.
pub(super) const ALIAS: &[Unsupported] = &[
    COMMON,
    Unsupported::ignored(&[
        "custom_metadata",
        "issuer",
        "merged_from_canonical_ids",
        "metadata",
        "mount_path",
        "mount_type",
    ]),
    Unsupported::ignored(&["local"]).with_default("false"),
];
