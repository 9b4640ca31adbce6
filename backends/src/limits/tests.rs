//! Checks `docs/reference/data-limits.md` against the constants.

use tenure_core::types::limits::*;

use super::*;

/// Formats a number with thousands separators.
fn count(limit: impl ToString) -> String {
    let digits = limit.to_string();
    let groups = digits.as_bytes().rchunks(3).rev();
    let groups: Vec<_> = groups.map(String::from_utf8_lossy).collect();
    groups.join(",")
}

fn bytes(limit: impl ToString) -> String {
    match limit.to_string().parse::<u64>().unwrap() {
        size if size.is_multiple_of(1 << 20) => format!("{} MiB", size >> 20),
        size if size.is_multiple_of(1 << 10) => format!("{} KiB", count(size >> 10)),
        size => format!("{} bytes", count(size)),
    }
}

fn days(seconds: u64) -> String {
    format!("{} days", count(seconds / 86_400))
}

#[test]
fn documented_data_limits_match_the_constants() {
    // In the order of the page's rows.
    let expected = [
        bytes(PATH_BYTES_MAX),
        count(PATH_SEGMENTS_MAX),
        bytes(PATH_SEGMENT_BYTES_MAX),
        bytes(SECRET_DATA_BYTES_MAX),
        count(JSON_VALUES_MAX),
        count(JSON_DEPTH_MAX),
        count(JSON_STRINGS_MAX),
        bytes(REQUEST_ID_BYTES_MAX),
        days(TTL_SECONDS_MAX),
        count(PAGE_ROWS_MAX),
        count(NAMESPACES_MAX),
        count(NAMESPACE_DEPTH_MAX),
        bytes(NAMESPACE_NAME_BYTES_MAX),
        count(META_ENTRIES_MAX),
        count(MOUNTS_MAX),
        count(TENANT_MOUNTS_MAX),
        bytes(MOUNT_TABLE_BYTES_MAX),
        bytes(MOUNT_DESCRIPTION_BYTES_MAX),
        bytes(MOUNT_OPTIONS_BYTES_MAX),
        bytes(MOUNT_AUDIT_KEYS_BYTES_MAX),
        bytes(MOUNT_HEADERS_BYTES_MAX),
        bytes(SECRET_DATA_BYTES_MAX),
        count(KV_VERSIONS_MAX),
        bytes(KV_MOVE_BYTES_MAX),
        count(CUBBYHOLE_SECRETS_MAX),
        bytes(CUBBYHOLE_BYTES_MAX),
        count(META_ENTRIES_MAX),
        bytes(META_KEY_BYTES_MAX),
        bytes(META_VALUE_BYTES_MAX),
        count(POLICIES_STORED_MAX),
        bytes(POLICY_NAME_BYTES_MAX),
        bytes(POLICY_TEXT_BYTES_MAX),
        count(POLICY_PATHS_MAX),
        count(POLICY_PARAMETERS_MAX),
        bytes(EVENT_PATTERN_BYTES_MAX),
        count(HCL_NESTING_MAX),
        count(CAPABILITY_PATHS_MAX),
        count(EXPLAINED_PATHS_MAX),
        count(POLICIES_MAX),
        count(TOKEN_ANCESTORS_MAX),
        count(TOKEN_USES_MAX),
        bytes(TOKEN_ID_CUSTOM_BYTES_MAX),
        bytes(DISPLAY_NAME_BYTES_MAX),
        bytes(TOKEN_ID_BYTES_MAX),
        days(BATCH_TTL_SECONDS_MAX),
        count(BOUND_CIDRS_MAX),
        count(TOKEN_ROLES_MAX),
        bytes(ROLE_NAME_BYTES_MAX),
        count(TOKEN_ROLE_POLICIES_MAX),
        count(TOKEN_ROLE_ALIASES_MAX),
        bytes(LEASE_PAYLOAD_BYTES_MAX),
        count(LEASES_REVOKED_AT_ONCE_MAX),
        count(LEASES_RENEWED_AT_ONCE_MAX),
        count(KEEP_ALIVE_TOKENS_MAX),
        count(WATCH_TOKENS_MAX),
        bytes(ENTITY_NAME_BYTES_MAX),
        bytes(ENTITY_BYTES_MAX),
        count(MERGE_SOURCES_MAX),
        bytes(GROUP_BYTES_MAX),
        count(GROUP_MEMBERS_MAX),
        count(GROUP_MEMBER_CHANGES_MAX),
        count(DIRECT_GROUPS_MAX),
        count(GROUP_DEPTH_MAX),
        bytes(SECRET_ID_BYTES_MAX),
        count(KUBERNETES_KEYS_MAX),
        bytes(KUBERNETES_KEY_BYTES_MAX),
        bytes(TRANSIT_ENCRYPT_DATA_BYTES_MAX),
        bytes(TRANSIT_DATA_BYTES_MAX),
        bytes(TRANSIT_INPUT_BYTES_MAX),
        count(BATCH_ITEMS_MAX),
        count(TRANSIT_VERSION_COUNT_MAX),
        count(KEY_VERSIONS_SHOWN_MAX),
        count(KEY_VERSIONS_EXPORTED_MAX),
        bytes(RANDOM_BYTES_MAX),
        bytes(TOTP_KEY_BYTES_MAX),
        bytes(TOTP_NAME_BYTES_MAX),
        count(TOTP_QR_PIXELS_MAX),
        count(PKI_ISSUERS_MAX),
        bytes(PKI_REFERENCE_BYTES_MAX),
        count(PKI_NAMES_MAX),
        bytes(PKI_NAME_BYTES_MAX),
        bytes(PKI_CERTIFICATE_BYTES_MAX),
        count(PKI_IMPORTED_REVOCATIONS_MAX),
        count(SSH_PRINCIPALS_MAX),
        count(SPIFFE_NAMES_MAX),
        count(SPIFFE_DENIED_NAMES_MAX),
        count(SPIFFE_AUTHORITIES_MAX),
        bytes(KUBERNETES_RULES_BYTES_MAX),
        count(KUBERNETES_LABELS_MAX),
        count(KUBERNETES_AUDIENCES_MAX),
        count(DATABASE_CONNECTIONS_MAX),
        bytes(TEMPLATE_BYTES_MAX),
        bytes(AWS_POLICY_BYTES_MAX),
        count(PASSWORD_RULES_MAX),
        count(PASSWORD_CHARSET_MAX),
        count(ACME_ACCOUNTS_MAX),
        count(ACME_CONTACTS_MAX),
        bytes(ACME_CONTACT_BYTES_MAX),
        count(ACME_OPEN_ORDERS_MAX),
        count(ACME_ORDER_NAMES_MAX),
        format!("{} hours", ACME_ORDER_SECONDS / 3_600),
        bytes(ACME_REQUEST_BYTES_MAX),
        count(RATE_LIMITS_MAX),
        count(RATE_EXEMPT_PATHS_MAX),
        count(LEASE_QUOTAS_MAX),
        count(AUDITED_HEADERS_MAX),
        bytes(AUDITED_HEADER_BYTES_MAX),
    ];
    let page = include_str!("../../../docs/reference/data-limits.md");
    let rows = page.lines().filter_map(|line| {
        let (name, limit) = line.strip_suffix(" |")?.rsplit_once(" | ")?;
        let is_number = limit.starts_with(|first: char| first.is_ascii_digit());
        is_number.then_some((name, limit))
    });
    let rows: Vec<_> = rows.collect();
    for ((name, documented), expected) in rows.iter().zip(&expected) {
        assert_eq!(documented, expected, "{name}");
    }
    assert_eq!(rows.len(), expected.len());
}
