//! The limits of this crate. Each name includes its unit.

#[cfg(test)]
mod tests;

/// Maximum number of strings in a JSON body, including keys, because each is an allocation. This is
/// well above the limit of 1,000 that OpenBao users run into.
pub const JSON_STRINGS_MAX: usize = 10_000;
/// Maximum number of unused fields that one warning or error names.
pub const IGNORED_NAMES_MAX: usize = 16;
/// Maximum number of characters that it prints of each name.
pub const IGNORED_NAME_CHARS_MAX: usize = 64;
/// The size of kv metadata at which a page of a detailed list ends.
pub const KV_DETAILS_PAGE_BYTES: usize = 1 << 20;
/// The number of names that a detailed list reads between two checks of its size.
pub const KV_DETAILS_STEP_ROWS: usize = 16;
/// Maximum size of the rows that a kv move writes. The rest of a transaction's 2 MiB is for its
/// events, its idempotency record and a token's use count.
pub const KV_MOVE_BYTES_MAX: usize = (2 << 20) - (64 << 10);
/// Maximum length of a number in a JSON body. Numbers are preserved as digits, so their length
/// needs a limit.
pub const JSON_NUMBER_BYTES_MAX: usize = 256;

/// Default number of consecutive failed logins that lock a user name. Matches OpenBao.
pub const LOGIN_FAILURES_MAX: u32 = 5;
/// Default lockout duration after the last failed login. The failure count resets after the same
/// time.
pub const LOGIN_LOCK_SECONDS: u64 = 15 * 60;
/// Maximum number of names whose failed logins are tracked. The table uses 3 MiB.
pub const FAILED_LOGIN_NAMES_MAX: usize = 1 << 16;

/// Maximum length of a custom secret ID.
pub const SECRET_ID_BYTES_MAX: usize = 4 << 10;

/// Maximum length of a TOTP key.
pub const TOTP_KEY_BYTES_MAX: usize = 512;
/// Maximum length of a TOTP key's issuer or account name.
pub const TOTP_NAME_BYTES_MAX: usize = 512;
/// Maximum width and height of a TOTP key's QR code.
pub const TOTP_QR_PIXELS_MAX: u32 = 2_048;

/// Maximum number of MFA methods.
pub const MFA_METHODS_MAX: usize = 100;
/// Maximum length of the name of an MFA method or a login enforcement.
pub const MFA_NAME_BYTES_MAX: usize = 128;
/// Minimum length of an entity's MFA secret. A shorter one could be computed from a few codes.
pub const MFA_KEY_BYTES_MIN: usize = 10;
/// Maximum length of an entity's MFA secret.
pub const MFA_KEY_BYTES_MAX: usize = 128;
/// Maximum number of login enforcements.
pub const MFA_ENFORCEMENTS_MAX: usize = 500;
/// Maximum number of methods in one login enforcement.
pub const MFA_ENFORCEMENT_METHODS_MAX: usize = 16;
/// Maximum number of targets in all login enforcements together, which share one row.
pub const MFA_TARGETS_MAX: usize = 20_000;
/// Maximum size of the constraints that a login returns. gRPC carries them in headers.
pub const MFA_CONSTRAINTS_BYTES_MAX: usize = 4 << 10;
/// How long a login waits for its second factor.
pub const MFA_PENDING_MS: u64 = 5 * 60 * 1_000;
/// How many of an entity's latest logins can wait for a second factor.
pub const MFA_PENDING_PER_ENTITY_MAX: usize = 64;
/// Maximum number of enforced entities and groups that a first login reads without a slow plan.
pub const MFA_MEMBERS_QUICK_MAX: usize = 250;
/// The longest lock after wrong codes, unless the method's period is longer.
pub const MFA_LOCK_SECONDS_MAX: u64 = 60 * 60;

/// Maximum number of random characters that a username template can generate.
pub const TEMPLATE_RANDOM_CHARS_MAX: usize = 512;
/// Maximum number of UUIDs that a username template can generate.
pub const TEMPLATE_UUIDS_MAX: usize = 4;
/// Maximum length of a username template, and of any intermediate string that it produces.
pub const TEMPLATE_BYTES_MAX: usize = 2 << 10;
/// Maximum total number of loop iterations in a template.
pub const TEMPLATE_ITERATIONS_MAX: u64 = 64;
/// Default number of retries of an AWS call.
pub const AWS_RETRIES_DEFAULT: u32 = 3;
/// Maximum configurable number of retries. A request's deadline allows far fewer.
pub const AWS_RETRIES_MAX: u32 = 1_000_000;
/// Maximum length of a role's policy document. AWS has a lower limit, and measures it differently.
pub const AWS_POLICY_BYTES_MAX: usize = 64 << 10;
/// The shortest TTL that STS accepts.
pub const AWS_STS_TTL_S_MIN: u64 = 900;
/// Default TTL of STS credentials.
pub const AWS_STS_TTL_S_DEFAULT: u64 = 3_600;
/// Until this long after its lease was created, a missing IAM user does not count as deleted,
/// because a signed `CreateUser` request stays valid for five minutes.
pub const AWS_USER_CREATION_GRACE_MS: u64 = 5 * 60_000 + 20_000;
/// Time after which an unfinished access key rotation is considered interrupted.
pub const AWS_ROTATION_MS_MAX: u64 = 5 * 60_000;
/// Maximum clock skew between the cluster and AWS at which a key left by an interrupted rotation is
/// still found, and a lease is shortened to its credentials' expiry time without a warning.
pub const AWS_CLOCK_SKEW_MS_MAX: u64 = 60_000;
/// Maximum age of a presigned login, whatever its `X-Amz-Expires` is.
pub const AWS_PRESIGNED_AGE_MS_MAX: u64 = 15 * 60_000;
/// Default maximum number of open connections to a database.
pub const DATABASE_CONNECTIONS_DEFAULT: u32 = 4;
/// Allowed lengths of a password that a policy generates. Matches OpenBao.
pub const PASSWORD_CHARS: std::ops::RangeInclusive<usize> = 4..=100;
/// Maximum number of distinct characters in a password policy.
pub const PASSWORD_CHARSET_MAX: usize = 255;
/// Maximum number of rules in a password policy. Each candidate password is checked against all of
/// them.
pub const PASSWORD_RULES_MAX: usize = 32;
/// Number of fully random candidates to try before generating the required characters first.
pub const PASSWORD_ATTEMPTS_MAX: usize = 64;
/// Minimum rotation period of a static role. Matches OpenBao.
pub const STATIC_ROLE_PERIOD_SECONDS_MIN: u64 = 5;
/// Initial backoff after a failed password rotation. It doubles after each failure.
pub const ROTATION_RETRY_MS_MIN: u64 = 10_000;
/// Maximum backoff after a failed password rotation.
pub const ROTATION_RETRY_MS_MAX: u64 = 600_000;
/// Maximum length of a static role's rotation schedule.
pub const ROTATION_SCHEDULE_BYTES_MAX: usize = 256;
/// Minimum rotation window of a static role. Matches Vault.
pub const ROTATION_WINDOW_SECONDS_MIN: u64 = 3_600;
/// With two users, the time after a rotation before a schedule starts the next one. Clients that
/// poll every five minutes have switched users by then.
pub const ALTERNATION_PAUSE_SECONDS: u64 = 600;
/// Maximum length of a password that a static role adopts.
pub const ADOPTED_PASSWORD_BYTES_MAX: usize = 4_096;
/// Maximum length of the error that is stored with a static role. A longer one is truncated.
pub const ROTATION_ERROR_BYTES_MAX: usize = 1_024;
/// A static role whose rotation is this late is reported as a problem.
pub const ROTATION_OVERDUE_MS: u64 = 5 * 60_000;
/// Maximum number of open connections to a database.
pub const DATABASE_CONNECTIONS_MAX: u32 = 64;
/// Maximum number of versions of a transit key. All are deleted in one transaction.
pub const TRANSIT_VERSION_COUNT_MAX: u32 = 10_000;
/// Highest version number accepted in a backup, which leaves room for later versions.
pub const TRANSIT_VERSION_NUMBER_MAX: u32 = 1 << 30;
/// Maximum number of versions returned when a key is read. The latest are returned.
pub const KEY_VERSIONS_SHOWN_MAX: u32 = 1_000;
/// Maximum number of versions exported in one response.
pub const KEY_VERSIONS_EXPORTED_MAX: usize = 500;
/// Maximum size of a plaintext and its accompanying inputs. The ciphertext is longer, and must fit
/// in a request.
pub const TRANSIT_INPUT_BYTES_MAX: usize = 2 << 20;
/// Maximum size of the data of a transit request. It equals the default `max_request_size`.
pub const TRANSIT_DATA_BYTES_MAX: usize = 4 << 20;
/// Maximum size of the data of an encrypt request. It leaves room for the overhead of each
/// ciphertext, so that a batch can be decrypted in one request.
pub const TRANSIT_ENCRYPT_DATA_BYTES_MAX: usize = 3 << 20;
/// Maximum number of items in a batch request. Even an empty item produces a result.
pub const BATCH_ITEMS_MAX: usize = 5_000;
/// Maximum estimated CPU time of the key operations in one request.
pub const TRANSIT_REQUEST_CPU_US_MAX: u64 = 2_000_000;
/// Maximum CPU time of one chunk of a batch. Other requests can run between chunks.
pub const TRANSIT_CHUNK_CPU_US_MAX: u64 = 50_000;
/// Work up to this CPU time runs inline, because using the compute pool would cost more.
pub const TRANSIT_INLINE_CPU_US_MAX: u64 = 750;
/// Maximum number of random bytes in a response. Matches OpenBao.
pub const RANDOM_BYTES_MAX: u64 = 128 << 10;
/// Allowed sizes of an HMAC key. Matches OpenBao.
pub const HMAC_KEY_BYTES: std::ops::RangeInclusive<u64> = 32..=512;
/// Maximum number of issuers of a pki mount, and of its keys. A change to one loads them all.
pub const PKI_ISSUERS_MAX: usize = 256;
/// Maximum length of the name of a pki issuer or key.
pub const PKI_REFERENCE_BYTES_MAX: usize = 128;
/// Maximum number of names in a certificate, and of extensions in a CSR.
pub const PKI_NAMES_MAX: usize = 1_000;
/// Maximum length of one name in a certificate. This is the limit of a SPIFFE ID.
pub const PKI_NAME_BYTES_MAX: usize = 2_048;
/// Maximum size of a CSR, or of an imported certificate or key.
pub const PKI_CERTIFICATE_BYTES_MAX: usize = 128 << 10;
/// Maximum number of revocations that the CRLs of one import add. They are written in one
/// transaction.
pub const PKI_IMPORTED_REVOCATIONS_MAX: usize = 2_000;
/// Maximum number of ACME accounts of a pki mount.
pub const ACME_ACCOUNTS_MAX: u64 = 100_000;
/// Maximum number of contacts of an ACME account.
pub const ACME_CONTACTS_MAX: usize = 16;
/// Maximum length of an ACME account's contact.
pub const ACME_CONTACT_BYTES_MAX: usize = 320;
/// Maximum number of pending or ready orders of an ACME account.
pub const ACME_OPEN_ORDERS_MAX: usize = 300;
/// Maximum number of names in an ACME order.
pub const ACME_ORDER_NAMES_MAX: usize = 100;
/// How long an ACME order is kept.
pub const ACME_ORDER_SECONDS: u64 = 86_400;
/// Maximum size of an ACME request.
pub const ACME_REQUEST_BYTES_MAX: usize = 64 << 10;
/// Maximum number of principals in an SSH certificate. OpenSSH rejects more.
pub const SSH_PRINCIPALS_MAX: usize = 256;
/// Maximum size of the rules of a Kubernetes role.
pub const KUBERNETES_RULES_BYTES_MAX: usize = 64 << 10;
/// Maximum number of extra labels, and of extra annotations, of a Kubernetes role.
pub const KUBERNETES_LABELS_MAX: usize = 64;
/// Maximum number of audiences of a Kubernetes token.
pub const KUBERNETES_AUDIENCES_MAX: usize = 16;
/// The shortest lifetime for which Kubernetes issues a token.
pub const KUBERNETES_TOKEN_TTL_S_MIN: u64 = 600;
/// How long after the issue deadline the objects of an interrupted creation are deleted again. By
/// default, the API server works on a request for at most a minute.
pub const KUBERNETES_LATE_CREATION_MS: u64 = 60_000;

/// Maximum number of public keys of a Kubernetes cluster. Each token is checked against all of
/// them.
pub const KUBERNETES_KEYS_MAX: usize = 16;
/// Maximum size of a Kubernetes cluster's PEM-encoded public key or certificate. RSA-4096 takes
/// about 2 KiB.
pub const KUBERNETES_KEY_BYTES_MAX: usize = 4 * 1_024;
/// Maximum clock skew between a token's issuer and this cluster.
pub const CLOCK_SKEW_SECONDS_MAX: u64 = 60;
/// Maximum number of certificates that a client may present for a cert login.
pub const CERT_CHAIN_MAX: usize = 10;
/// Maximum number of signatures that are verified to find a client's chain to one CA.
pub const CERT_CHAIN_SIGNATURES_MAX: usize = 100;
/// Maximum product of a certificate's names and the permitted or excluded subtrees of one CA.
pub const X509_NAME_COMPARISONS_MAX: usize = 250_000;
/// Number of roles from which a cert login without a role name is planned on a worker.
pub const CERT_SLOW_ROLES_MIN: usize = 16;
/// Maximum number of certificates in one field of a cert role. A system's CA bundle has about 150.
pub const CERT_TRUSTED_MAX: usize = 500;
/// Maximum number of extensions that a cert role copies to a token's metadata.
pub const CERT_METADATA_EXTENSIONS_MAX: usize = 50;
/// Maximum size of a serial number on a CRL. RFC 5280 allows 20 bytes.
pub const CERT_SERIAL_BYTES_MAX: usize = 64;
/// Maximum size of a request that uploads a CRL. It equals the highest `max_request_size`.
pub const CERT_CRL_UPLOAD_BYTES_MAX: usize = 8 << 20;
/// Maximum size of a downloaded CRL.
pub const CERT_CRL_FILE_BYTES_MAX: usize = 16 << 20;
/// Maximum total size of a CRL's serial numbers, each padded to the length of the longest. They are
/// written in one transaction. It holds 101,000 serial numbers of 20 bytes.
pub const CERT_CRL_SERIAL_BYTES_MAX: usize = 2_020_000;
/// Average size of the serial numbers in one record of a CRL.
pub const CERT_CRL_BUCKET_BYTES: usize = 10_000;
/// Time limit for downloading a CRL.
pub const CERT_CRL_DOWNLOAD_MS_MAX: u64 = 60_000;
/// Interval at which a CRL is downloaded again, even before its `nextUpdate` time.
pub const CERT_CRL_REFRESH_MS: u64 = 5 * 60_000;
/// Maximum number of OCSP responders that one check queries.
pub const CERT_OCSP_SERVERS_MAX: usize = 8;
/// Maximum size of an OCSP response.
pub const CERT_OCSP_BYTES_MAX: usize = 64 << 10;
/// Time limit for querying one OCSP responder, including retries.
pub const CERT_OCSP_MS_MAX: u64 = 5_000;
/// Default number of retries of an OCSP query. Matches Vault.
pub const CERT_OCSP_RETRIES_DEFAULT: u32 = 4;
/// Maximum number of static keys of a jwt mount, and of the published keys that are tried for one
/// token.
pub const JWT_KEYS_MAX: usize = 64;
/// Maximum number of key sets in `jwks_pairs`.
pub const JWT_KEY_SETS_MAX: usize = 32;
/// Default tolerance for the time claims of a JWT. Matches Vault.
pub const JWT_CLOCK_SKEW_SECONDS_DEFAULT: i64 = 60;
/// Default validity of a JWT that has only a start or only an expiry time. Matches Vault.
pub const JWT_LEEWAY_SECONDS_DEFAULT: i64 = 150;
/// Time within which an OIDC login must finish. Matches Vault.
pub const OIDC_LOGIN_MS_MAX: u64 = 10 * 60_000;
/// Interval between the polls of a device login, unless the role or the provider sets one.
pub const OIDC_POLL_SECONDS_DEFAULT: u64 = 5;
/// Maximum interval between the polls of a device login.
pub const OIDC_POLL_SECONDS_MAX: u64 = 300;
/// Maximum number of groups that a jwt login fetches from a provider's directory.
pub const JWT_FETCHED_GROUPS_MAX: usize = 20_000;
/// Maximum number of queries that one login sends to a provider's directory.
pub const JWT_DIRECTORY_QUERIES_MAX: usize = 2_000;
/// Maximum number of those queries that must wait for each other: pages and levels of nesting.
pub const JWT_DIRECTORY_ROUNDS_MAX: usize = 128;
/// Maximum total size of the responses to those queries, which stay in memory during the login.
pub const JWT_DIRECTORY_BYTES_MAX: usize = 8 << 20;
/// Number of reported groups from which resolving their aliases counts as a slow plan.
pub const JWT_SLOW_GROUPS_MIN: usize = 1_000;
/// Maximum number of named keys that sign identity tokens. One unauthenticated request reads all.
pub const IDENTITY_KEYS_MAX: usize = 64;
/// Maximum number of published earlier versions of such a key that manual rotations can leave.
pub const IDENTITY_RETIRED_KEYS_MAX: usize = 32;
/// A key set with more versions than this is built on a worker.
pub const IDENTITY_VERSIONS_QUICK_MAX: usize = 64;
/// Extra time for which a retired version is published. It signs until its rotation is committed.
pub const IDENTITY_RETENTION_MARGIN_SECONDS: u64 = 60;
/// Minimum rotation period of such a key.
pub const IDENTITY_ROTATION_SECONDS_MIN: u64 = 60;
/// Maximum `verification_ttl` of such a key, in rotation periods.
pub const IDENTITY_VERIFICATION_PERIODS_MAX: u64 = 10;
/// Maximum time for which verifiers may cache the key set and the discovery document.
pub const IDENTITY_KEYS_CACHE_SECONDS_MAX: u32 = 300;
/// Maximum size of the claims that a template adds to an identity token.
pub const IDENTITY_CLAIMS_BYTES_MAX: usize = 256 << 10;
/// Maximum size of a SPIFFE ID, from its specification.
pub const SPIFFE_ID_BYTES_MAX: usize = 2_048;
/// Maximum DNS names of a spiffe role, and audiences of a JWT.
pub const SPIFFE_NAMES_MAX: usize = 64;
/// Maximum denied names of a spiffe mount. Every service holds the list.
pub const SPIFFE_DENIED_NAMES_MAX: u64 = 10_000;
/// Maximum CAs, and JWT keys, in the bundle of a spiffe mount.
pub const SPIFFE_AUTHORITIES_MAX: usize = 16;
/// Minimum lifetime of a spiffe mount's keys. The task that rotates them runs once a minute.
pub const SPIFFE_KEY_SECONDS_MIN: u64 = 600;
/// Maximum number of servers of an ldap mount.
pub const LDAP_URLS_MAX: usize = 32;
/// Maximum size of an LDAP filter template.
pub const LDAP_FILTER_BYTES_MAX: usize = 32 << 10;
/// Maximum nesting of an LDAP filter.
pub const LDAP_FILTER_DEPTH_MAX: usize = 32;
/// Maximum number of a user's groups in a directory, and in the user's mapping. Active Directory
/// allows about 1,000 security groups.
pub const LDAP_GROUPS_MAX: usize = 5_000;
/// Maximum number of values in an LDAP entry that could be usernames. Each takes a search.
pub const LDAP_USERNAMES_MAX: usize = 256;
/// A login with more LDAP groups than this is planned on a worker.
pub const LDAP_GROUPS_QUICK_MAX: usize = 250;
/// Page size of GitHub API requests. Each team includes its whole organization, about 5 KB.
pub const GITHUB_PAGE_ROWS: usize = 100;
/// Maximum number of pages with a user's organizations, and with their teams.
pub const GITHUB_PAGES_MAX: usize = 50;
/// Number of such pages up to which a login is planned without a worker.
pub const GITHUB_PAGES_QUICK_MAX: usize = 2;
