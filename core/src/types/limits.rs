//! Limits and defaults of the domain. Each name includes its unit.

/// Maximum duration. It fits in a Go `time.Duration`, so every client can represent any TTL, and in
/// milliseconds it is far below `u64::MAX`.
pub const TTL_SECONDS_MAX: u64 = 9_223_372_036;
/// Maximum length of a duration string.
pub const TTL_TEXT_BYTES_MAX: usize = 64;
/// The system's default and maximum token TTL, unless configured: 32 days.
pub const TTL_SYSTEM_SECONDS_DEFAULT: u64 = 768 * 3600;

/// Random characters in an issued token ID, about 142 bits. With its prefix, an ID has the 28
/// characters that clients expect of a generate-root one-time password.
pub const TOKEN_ID_RANDOM_CHARS: usize = 24;
/// Maximum length of a token ID that a client may present.
pub const TOKEN_ID_BYTES_MAX: usize = 4096;
/// Minimum length of a custom token ID.
pub const TOKEN_ID_CUSTOM_BYTES_MIN: usize = 4;
/// Maximum length of a custom token ID.
pub const TOKEN_ID_CUSTOM_BYTES_MAX: usize = 256;
/// Maximum number of tokens scanned to find another root token when one is revoked.
pub const ROOT_TOKEN_SCAN_ROWS_MAX: usize = 10_000;
/// Maximum length of the path, and of the deciding rule, in a denial message.
pub const DENIAL_PART_BYTES_MAX: usize = 600;
/// Length of a token accessor.
pub const ACCESSOR_CHARS: usize = 24;
/// Maximum number of ancestors of a token.
pub const TOKEN_ANCESTORS_MAX: usize = 64;
/// Maximum use count of a use-limited token.
pub const TOKEN_USES_MAX: u32 = i32::MAX as u32;

/// Maximum number of CIDR blocks on a token or role.
pub const BOUND_CIDRS_MAX: usize = 1_024;
/// Maximum length of a CIDR string.
pub const CIDR_TEXT_BYTES_MAX: usize = 64;
/// Maximum number of token roles in a cluster.
pub const TOKEN_ROLES_MAX: u64 = 10_000;
/// Maximum number of entries in each list of allowed or disallowed policies of a token role.
pub const TOKEN_ROLE_POLICIES_MAX: usize = 2_000;
/// Maximum number of allowed entity aliases of a token role.
pub const TOKEN_ROLE_ALIASES_MAX: usize = 2_000;
/// Maximum number of policies in a cluster.
pub const POLICIES_STORED_MAX: u64 = 10_000;
/// Maximum length of a token role's name, and of its path suffix.
pub const ROLE_NAME_BYTES_MAX: usize = 128;
/// Maximum TTL of a batch token. The record that revokes tokens by source path (a path tombstone)
/// is kept this long, because batch tokens are not stored and cannot be deleted.
pub const BATCH_TTL_SECONDS_MAX: u64 = TTL_SYSTEM_SECONDS_DEFAULT;
/// Extra time for which a path tombstone outlasts the maximum batch token TTL, because nodes do not
/// evaluate the two expiry times at the same instant.
pub const TOKEN_PATH_TOMBSTONE_MARGIN_MS: u64 = 3_600_000;
/// Maximum number of rows scanned for one page of a filtered token listing.
pub const TOKENS_SCANNED_MAX: usize = 1_000;
/// The number of other entities that a token records as its creators.
pub const TOKEN_CREATORS_MAX: usize = 8;

/// Maximum length of a policy name.
pub const POLICY_NAME_BYTES_MAX: usize = 256;
/// Maximum number of policies of a token, a login role, an entity or a group.
pub const POLICIES_MAX: usize = 2_048;
/// Maximum size of a policy's HCL or JSON text.
pub const POLICY_TEXT_BYTES_MAX: usize = 1 << 20;
/// Maximum number of paths in a policy.
pub const POLICY_PATHS_MAX: usize = 20_000;
/// Maximum length of a path in a policy, including wildcards and templates. It can name any logical
/// path.
pub const POLICY_PATH_BYTES_MAX: usize = LOGICAL_PATH_BYTES_MAX;
/// Maximum number of allowed, denied or required parameters in a rule, and of values for each.
pub const POLICY_PARAMETERS_MAX: usize = 256;
/// Maximum size of a new pattern in `subscribe_event_types`. Comparing two patterns takes quadratic time.
pub const EVENT_PATTERN_BYTES_MAX: usize = 128;
/// Maximum nesting depth of blocks, objects and lists in a policy or configuration.
pub const HCL_NESTING_MAX: usize = 16;
/// Maximum length of a requested display name.
pub const DISPLAY_NAME_BYTES_MAX: usize = 256;
/// Maximum number of metadata entries on a token.
pub const META_ENTRIES_MAX: usize = 64;
/// Maximum length of a metadata key.
pub const META_KEY_BYTES_MAX: usize = 128;
/// Maximum length of a metadata value.
pub const META_VALUE_BYTES_MAX: usize = 512;

/// Length of the hex hash that follows the "h" in a token's lease ID.
pub const TOKEN_LEASE_HASH_CHARS: usize = 32;

/// Maximum number of segments in a path.
pub const PATH_SEGMENTS_MAX: usize = 32;
/// Maximum length of a path segment. Secrets are often named after hosts or Kubernetes objects,
/// whose names have up to 253 characters.
pub const PATH_SEGMENT_BYTES_MAX: usize = 256;
/// Maximum length of a path.
pub const PATH_BYTES_MAX: usize = 1024;
/// Maximum number of segments in a logical path: a mount path, one endpoint segment and a secret
/// name. Each part has its own limit, so moving or upgrading a mount never makes a name
/// unreachable.
pub const LOGICAL_PATH_SEGMENTS_MAX: usize = PATH_SEGMENTS_MAX + 1 + PATH_SEGMENTS_MAX;
/// Maximum length of a logical path.
pub const LOGICAL_PATH_BYTES_MAX: usize = PATH_BYTES_MAX + "/undelete/".len() + PATH_BYTES_MAX;
/// Random characters in a lease ID, about 142 bits.
pub const LEASE_ID_RANDOM_CHARS: usize = 24;
/// Maximum size of a client-supplied lease payload.
pub const LEASE_PAYLOAD_BYTES_MAX: usize = 64 << 10;
/// Time allowed for creating an external credential. The external call must start and finish within
/// it; afterwards the lease, which is written before the call, expires.
pub const CREDENTIAL_ISSUE_MS_MAX: u64 = 20_000;
/// Initial backoff after an external service rejects a credential's revocation. It doubles with
/// each failure.
pub const CREDENTIAL_RETRY_MS_MIN: u64 = 10_000;
/// Maximum backoff between revocation attempts: one day.
pub const CREDENTIAL_RETRY_MS_MAX: u64 = 24 * 3_600_000;
/// Number of rejected revocations after which a credential is reported as irrevocable.
pub const CREDENTIAL_REVOKE_FAILURES_MAX: u32 = 6;
/// Maximum stored length of an external service's error message.
pub const CREDENTIAL_PROBLEM_BYTES_MAX: usize = 512;
/// Maximum number of paths in one capabilities request.
pub const CAPABILITY_PATHS_MAX: usize = 4_096;
/// The same limit if the deciding rules are returned, because each can name all of the policies.
pub const EXPLAINED_PATHS_MAX: usize = 256;
/// When testing whether a token has any access under a prefix, the maximum number of granting rules
/// that are checked for being overridden by a more specific rule. Each check may scan all rules, so
/// further rules are assumed to grant access.
pub const ACL_SHADOW_CHECKS_MAX: usize = 32;
/// Maximum memory of the cached spellings of usernames.
pub const SPELLING_CACHE_BYTES_MAX: usize = 16 << 20;
/// Maximum age of those spellings. A login that was in flight while old data was raised can add one.
pub const SPELLING_CACHE_AGE_MS_MAX: u64 = 60_000;
/// Maximum memory of the cached entities.
pub const ENTITY_CACHE_BYTES_MAX: usize = 16 << 20;
/// Maximum memory of the cached groups.
pub const GROUP_CACHE_BYTES_MAX: usize = 48 << 20;
/// Maximum memory of the cached group memberships of entities.
pub const MEMBERSHIP_CACHE_BYTES_MAX: usize = 48 << 20;
/// Maximum memory of the cached token records. It fits about 8,000 typical ones.
pub const TOKEN_CACHE_BYTES_MAX: usize = 16 << 20;
/// Maximum memory of the parsed private keys. It fits about 1,700 RSA-2048 keys.
pub const PRIVATE_KEY_CACHE_BYTES_MAX: usize = 16 << 20;
/// Maximum memory of the cached lists and CRLs.
pub const RESPONSE_CACHE_BYTES_MAX: usize = 32 << 20;
/// Maximum number of group memberships that a node counts when it loads a state, because it serves no
/// requests meanwhile.
pub const COUNTED_MEMBERSHIPS_MAX: usize = 250_000;
/// Maximum memory of the compiled policies. It fits about 250,000 rules.
pub const POLICY_CACHE_BYTES_MAX: usize = 128 << 20;
/// Maximum memory of the cached ACLs, which includes the templated rules of each entity.
pub const ACL_CACHE_BYTES_MAX: usize = 48 << 20;
/// Maximum memory for cached namespace records.
pub const NAMESPACE_CACHE_BYTES_MAX: usize = 16 << 20;
/// Maximum memory for one table's cached rows, if each namespace has a single row in it.
pub const SINGLETON_CACHE_BYTES_MAX: usize = 64 << 20;

/// Maximum number of namespaces, without the root.
pub const NAMESPACES_MAX: u64 = 4096;
/// Entities of descendant namespaces after which the revocation of an entity stops searching for its
/// names. It then reports that there may be more.
pub const NAMESAKES_MAX: usize = 500;
/// Lookups after which that search stops, so that it cannot delay the revocation for long.
pub const NAMESAKE_LOOKUPS_MAX: usize = 50_000;
/// Maximum number of levels of namespaces below the root.
pub const NAMESPACE_DEPTH_MAX: usize = 8;
/// Maximum length of one segment of a namespace's path.
pub const NAMESPACE_NAME_BYTES_MAX: usize = 64;
/// Maximum number of leases that a token without `sudo` can revoke by one prefix.
pub const LEASES_REVOKED_AT_ONCE_MAX: usize = 256;
/// Maximum number of leases that one keep-alive message renews.
pub const LEASES_RENEWED_AT_ONCE_MAX: usize = 256;
/// Maximum number of tokens that one keep-alive message acts for.
pub const KEEP_ALIVE_TOKENS_MAX: usize = 256;
/// Maximum number of tokens that one watch request can list.
pub const WATCH_TOKENS_MAX: usize = 1_000;
/// Total size of renewed leases, including payloads, at which the server stops renewing further
/// leases for one keep-alive message. The renewals and their events must fit in one transaction.
pub const LEASES_RENEWED_BYTES_MAX: usize = 1 << 20;
/// Maximum number of leases that one request scans to count them.
pub const COUNT_ROWS_MAX: usize = 1_000;

/// Maximum number of mounts in a namespace. They form one record, which each mount change rewrites.
pub const MOUNTS_MAX: usize = 4_096;
/// Maximum number of mounts in all namespaces together, without those of the root.
pub const TENANT_MOUNTS_MAX: u64 = 32_768;
/// Maximum size of the record that holds all mounts. It leaves room in a transaction for the other
/// writes of a change.
pub const MOUNT_TABLE_BYTES_MAX: usize = 1_536 << 10;
/// Maximum length of a mount's description.
pub const MOUNT_DESCRIPTION_BYTES_MAX: usize = 512;
/// Maximum total size of a mount's option names and values.
pub const MOUNT_OPTIONS_BYTES_MAX: usize = 1024;

/// Maximum total size of a mount's non-HMAC audit keys, separately for requests and responses.
pub const MOUNT_AUDIT_KEYS_BYTES_MAX: usize = 1024;
/// Maximum size of each list of header names that a mount stores.
pub const MOUNT_HEADERS_BYTES_MAX: usize = 256;
/// Maximum number of audited request headers.
pub const AUDITED_HEADERS_MAX: usize = 32;
/// Maximum length of an audited header's name.
pub const AUDITED_HEADER_BYTES_MAX: usize = 64;

/// Maximum length of the name of an entity, a group or an alias.
pub const ENTITY_NAME_BYTES_MAX: usize = 512;
/// Maximum size of an entity, including its metadata and aliases.
pub const ENTITY_BYTES_MAX: usize = 64 << 10;
/// Maximum number of aliases with an upper-case letter that a mount can have when it starts to
/// ignore their case. Their index rows must fit in one transaction.
pub const ALIAS_REINDEX_MAX: usize = 14_000;
/// Maximum number of earlier entities that an entity records for its aliases.
pub const ALIAS_ORIGINS_MAX: usize = 64;
/// Maximum number of moved, renamed or deleted aliases that an entity records.
pub const FORMER_ALIASES_MAX: usize = 32;
/// Maximum number of entities that one request merges into another.
pub const MERGE_SOURCES_MAX: usize = 128;
/// Maximum size of a group's record, which does not include its members.
pub const GROUP_BYTES_MAX: usize = 64 << 10;
/// Maximum number of direct members of an internal group. One transaction can remove this many.
pub const GROUP_MEMBERS_MAX: usize = 20_000;
/// Maximum number of members that one request adds to and removes from a group, if it adds any. The
/// changes must fit in one transaction.
pub const GROUP_MEMBER_CHANGES_MAX: usize = 14_000;
/// Number of members from which the index of a group's members is deleted as one range.
pub const GROUP_RANGE_DELETE_ROWS_MIN: usize = 256;
/// Maximum number of groups of which an entity or a group is a direct member.
pub const DIRECT_GROUPS_MAX: usize = 2_000;
/// Maximum number of groups in a chain of nested groups.
pub const GROUP_DEPTH_MAX: usize = 32;

/// Maximum size of a secret's JSON text. It is under half the transaction limit, so that one
/// transaction can hold both a new version and the secret's existing value, which it converts from
/// kv version 1.
pub const SECRET_DATA_BYTES_MAX: usize = (1 << 20) - (16 << 10);
/// Maximum number of object and array values in a secret's JSON. A value of a few bytes of text
/// takes hundreds of bytes of memory once parsed.
pub const JSON_VALUES_MAX: usize = 20_000;
/// Maximum nesting depth of JSON.
pub const JSON_DEPTH_MAX: usize = 64;
/// Default number of versions kept per secret.
pub const KV_VERSIONS_DEFAULT: u32 = 10;
/// Maximum number of versions kept per secret. Their timestamps are stored in one record.
pub const KV_VERSIONS_MAX: u32 = 1_000;
/// Maximum number of secrets in a token's cubbyhole.
pub const CUBBYHOLE_SECRETS_MAX: usize = 256;
/// Maximum total size of a token's cubbyhole, including paths.
pub const CUBBYHOLE_BYTES_MAX: usize = SECRET_DATA_BYTES_MAX;

/// Maximum number of rate limits. They form one record, which every node keeps in memory.
pub const RATE_LIMITS_MAX: usize = 8192;
/// Maximum interval and block duration of a rate limit. Per-client state is kept this long.
pub const RATE_INTERVAL_SECONDS_MAX: u64 = 24 * 3600;
/// Maximum number of paths that are exempt from rate limits.
pub const RATE_EXEMPT_PATHS_MAX: usize = 64;
/// Maximum number of lease count quotas. They form one record, which every grant reads.
pub const LEASE_QUOTAS_MAX: usize = 8192;
/// Maximum stored size of all quotas of one type. Deleting a namespace rewrites both records and deletes
/// counters, which must fit in one transaction.
pub const QUOTAS_BYTES_MAX: usize = 640 << 10;

/// Maximum page size of a listing.
pub const PAGE_ROWS_MAX: usize = 500;
/// Default page size of a listing.
pub const PAGE_ROWS_DEFAULT: usize = 100;
/// Maximum number of rows that one cleanup transaction scans, unless commits are slow or crowded.
pub const CLEANUP_ROWS_MAX: usize = 256;

/// Total size of stored events above which the oldest are deleted, regardless of age.
pub const EVENT_BYTES_MAX: u64 = 256 << 20;
/// Age after which events are deleted, regardless of total size.
pub const EVENT_AGE_MS_MAX: u64 = 3_600_000;
/// Events are deleted in contiguous segments. A new segment starts after this many bytes.
pub const EVENT_SEGMENT_BYTES: u64 = 4 << 20;
/// A new segment of events also starts after this much time.
pub const EVENT_SEGMENT_MS: u64 = 60_000;
/// Maximum number of new event rows whose sizes are added up in one retention pass.
pub const EVENT_ROWS_COUNTED_MAX: usize = 4_096;
/// Maximum number of event rows read at once.
pub const EVENT_ROWS_READ_MAX: usize = 256;

/// Maximum length of a request ID.
pub const REQUEST_ID_BYTES_MAX: usize = 128;
/// How long an idempotency record is kept.
pub const DEDUPE_WINDOW_MS: u64 = 10 * 60 * 1000;

/// How long a join challenge is valid.
pub const CHALLENGE_WINDOW_MS: u64 = 60_000;
/// Maximum size of a value that the barrier encrypts.
pub const SEALED_VALUE_BYTES_MAX: usize = 64 << 20;

/// Number of previous barrier key terms that keep a copy of the root key. An unsealed node that
/// misses more rotations than this seals itself.
pub const ROOT_KEY_COPY_TERMS_MAX: u32 = 32;
/// Minimum `max_operations` for automatic rotation.
pub const ROTATION_OPERATIONS_MIN: u64 = 1_000_000;
/// Maximum and default `max_operations` for automatic rotation: 90% of 2^32, as in Vault and
/// OpenBao.
pub const ROTATION_OPERATIONS_MAX: u64 = 3_865_470_566;
/// Minimum `interval` for automatic rotation.
pub const ROTATION_INTERVAL_SECONDS_MIN: u64 = 24 * 60 * 60;

/// Maximum number of returning objects that the report of a restore names.
pub const RESTORE_RETURNED_OBJECTS_MAX: usize = 100;
