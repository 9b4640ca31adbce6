//! Every bound of this crate, with its unit in its name.

use tenure_core::types::limits::SECRET_DATA_BYTES_MAX;

/// Most strings in a JSON body, keys included: each is an allocation. Well above the 1,000 that
/// users of OpenBao run into.
pub const JSON_STRINGS_MAX: usize = 10_000;
/// Maximum number of ignored fields that one warning names.
pub const IGNORED_NAMES_MAX: usize = 16;
/// Maximum number of characters that a warning prints of each name.
pub const IGNORED_NAME_CHARS_MAX: usize = 64;
/// Most bytes of one number in a JSON body: numbers keep their digits, so digits are bounded.
pub const JSON_NUMBER_BYTES_MAX: usize = 256;

/// So many logins in a row that fail lock a name, unless its mount says otherwise: as many as with OpenBao.
pub const LOGIN_FAILURES_MAX: u32 = 5;
/// For so many seconds after the last one. Then they are forgotten, too.
pub const LOGIN_LOCK_SECONDS: u64 = 15 * 60;
/// Names whose failures are counted at the same time, in 3 MiB.
pub const FAILED_LOGIN_NAMES_MAX: usize = 1 << 16;

/// Longest secret id that somebody chooses.
pub const SECRET_ID_BYTES_MAX: usize = 4 << 10;

/// Longest key of one-time passwords.
pub const TOTP_KEY_BYTES_MAX: usize = 512;
/// Longest issuer, and longest name of an account, of such a key.
pub const TOTP_NAME_BYTES_MAX: usize = 512;
/// Pixels of each side of the largest picture of one.
pub const TOTP_PICTURE_PIXELS_MAX: u32 = 2_048;

/// Longest name of a database user: what PostgreSQL keeps of one. It cuts longer ones without a word.
pub const DATABASE_USER_BYTES_MAX: usize = 63;
/// Random characters that the template of one name can draw.
pub const TEMPLATE_RANDOM_CHARS_MAX: usize = 512;
/// UUIDs that it can draw.
pub const TEMPLATE_UUIDS_MAX: usize = 4;
/// Longest template of a name, and longest text that it makes on the way there.
pub const TEMPLATE_BYTES_MAX: usize = 2 << 10;
/// Turns that the loops of one template take together.
pub const TEMPLATE_TURNS_MAX: u64 = 64;
/// Calls of AWS that are made again, unless it is configured.
pub const AWS_RETRIES_DEFAULT: u32 = 3;
/// Most that can be configured: a call doesn't wait for more.
pub const AWS_RETRIES_MAX: u32 = 10;
/// Longest policy that a role keeps. AWS takes less, and counts otherwise.
pub const AWS_POLICY_BYTES_MAX: usize = 64 << 10;
/// How long temporary keys live, unless it is said.
pub const AWS_STS_TTL_S_DEFAULT: u64 = 3_600;
/// So long after its lease began a user that AWS doesn't know may still turn up: a signature is good for five minutes.
pub const AWS_MISSING_USER_MS_MAX: u64 = 5 * 60_000 + 20_000;
/// A rotation of keys that has begun so long ago has broken off.
pub const AWS_ROTATION_MS_MAX: u64 = 5 * 60_000;
/// How far the clock of the cluster and that of AWS may be apart for a key that a rotation has lost to be found.
pub const AWS_CLOCK_SKEW_MS_MAX: u64 = 60_000;
/// Connections to a database at a time, unless it is configured.
pub const DATABASE_CONNECTIONS_DEFAULT: u32 = 4;
/// Characters of a password that a policy draws, from and to, as with OpenBao.
pub const PASSWORD_CHARS: std::ops::RangeInclusive<usize> = 4..=100;
/// Different characters that a password policy can draw from.
pub const PASSWORD_CHARSET_MAX: usize = 255;
/// Rules of one password policy: each password that is drawn is held against all of them.
pub const PASSWORD_RULES_MAX: usize = 32;
/// Passwords that are drawn by chance alone before what a policy asks for is drawn first.
pub const PASSWORD_DRAWS_MAX: usize = 64;
/// Shortest time between two changes of the password of a static role, as with OpenBao.
pub const STATIC_ROLE_PERIOD_SECONDS_MIN: u64 = 5;
/// First wait after a password couldn't be changed; each further one is twice as long.
pub const ROTATION_RETRY_MS_MIN: u64 = 10_000;
/// Longest wait before that is tried again.
pub const ROTATION_RETRY_MS_MAX: u64 = 600_000;
/// Most that can be configured.
pub const DATABASE_CONNECTIONS_MAX: u64 = 64;
/// Versions of one key of transit: as many are deleted in one transaction.
pub const KEY_VERSIONS_MAX: u32 = 10_000;
/// The highest number that a version has in a backup: there is room for those after it.
pub const KEY_VERSION_MAX: u32 = 1 << 30;
/// The latest versions, which are shown when a key is read.
pub const KEY_VERSIONS_SHOWN_MAX: u32 = 1_000;
/// Versions that are exported in one answer.
pub const KEY_VERSIONS_EXPORTED_MAX: usize = 500;
/// Bytes of a plaintext with what belongs to it: a ciphertext is longer, and must fit into a request.
pub const KEY_USE_BYTES_MAX: usize = SECRET_DATA_BYTES_MAX / 4 * 3 - 1_024;
/// Items of one call; each has a result, also if nothing stands in it.
pub const BATCH_ITEMS_MAX: usize = 5_000;
/// Processor time that one call may take for keys, as its items are estimated.
pub const KEY_USE_US_MAX: u64 = 2_000_000;
/// So much of it in a row: others who compute take their turn in between.
pub const KEY_USE_AT_A_TIME_US_MAX: u64 = 50_000;
/// Up to this it isn't worth the way to the pool: it is taken where the call is answered.
pub const KEY_USE_AT_ONCE_US_MAX: u64 = 500;
/// The largest answer of random bytes, as with OpenBao.
pub const RANDOM_BYTES_MAX: u64 = 128 << 10;
/// Keys for HMAC, from and to, as with OpenBao.
pub const HMAC_KEY_BYTES: std::ops::RangeInclusive<u64> = 32..=512;
/// Keys of one Kubernetes cluster: each token is tried with all of them.
pub const KUBERNETES_KEYS_MAX: usize = 16;
/// Bytes of a public key or certificate of a Kubernetes cluster, in PEM. One of RSA with 4,096 bits has some 2 KiB.
pub const CLUSTER_KEY_BYTES_MAX: usize = 4 * 1_024;
/// How far the clock of who signs tokens may be from ours.
pub const CLOCKS_APART_SECONDS_MAX: u64 = 60;
/// Rows on a page that GitHub is asked for. A team brings its whole organisation along, in some 5 KB.
pub const GITHUB_PAGE_ROWS: usize = 50;
/// Pages of one user's organisations, and of their teams.
pub const GITHUB_PAGES_MAX: usize = 10;
