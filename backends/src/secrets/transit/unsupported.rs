//! Transit fields of Vault and OpenBao that are not implemented.

use crate::unsupported::Unsupported;

const PADDING: Unsupported = Unsupported::rejected(
    &["padding_scheme", "encrypt_padding_scheme"],
    "RSA keys encrypt only with oaep",
)
.with_default("oaep");
const EXTERNAL_KEY: Unsupported = Unsupported::rejected(
    &["managed_key_name", "managed_key_id", "external_key_ref"],
    "keys cannot be held in an external KMS or HSM",
);
const URL_ALGORITHM: Unsupported = Unsupported::rejected(
    &["urlalgorithm"],
    "put the algorithm in the path, or use the algorithm field",
);
const SIGNATURE_CONTEXT: Unsupported = Unsupported::rejected(
    &["signature_context"],
    "Ed25519ctx and Ed25519ph signatures are not implemented",
);
const POST_QUANTUM: Unsupported = Unsupported::rejected(
    &["parameter_set", "hybrid_key_type_ec", "hybrid_key_type_pqc"],
    "post-quantum and hybrid key types are not implemented",
);
const PUBLIC_KEY: Unsupported = Unsupported::rejected(
    &["public_key"],
    "a public key cannot be imported without its private key",
);

pub(super) const CREATE: &[Unsupported] = &[
    EXTERNAL_KEY,
    Unsupported::ignored(&["context"]),
    // A read returns these. Those that can change belong to `keys/{name}/config`.
    Unsupported::ignored(&[
        "convergent_encryption_version",
        "deletion_allowed",
        "imported_key",
        "imported_key_allow_rotation",
        "kdf",
        "keys",
        "latest_version",
        "min_available_version",
        "min_decryption_version",
        "min_encryption_version",
        "name",
        "supports_decryption",
        "supports_derivation",
        "supports_encryption",
        "supports_signing",
    ]),
    POST_QUANTUM,
];
pub(super) const IMPORT: &[Unsupported] = &[
    PUBLIC_KEY,
    POST_QUANTUM,
    Unsupported::ignored(&["context"]),
    Unsupported::rejected(
        &["convergent_encryption"],
        "an imported key cannot use convergent encryption",
    ),
];
pub(super) const IMPORT_VERSION: &[Unsupported] = &[
    PUBLIC_KEY,
    Unsupported::rejected(
        &["version"],
        "an import always adds a version, because every version already has its private key",
    ),
];
pub(super) const ROTATE: &[Unsupported] = &[EXTERNAL_KEY];
pub(super) const ENCRYPT: &[Unsupported] = &[
    PADDING,
    Unsupported::rejected(
        &["nonce", "iv"],
        "the server chooses the nonce; use a convergent key for deterministic ciphertexts",
    ),
];
/// The results of a batch have it, and programs pass them back. The ciphertext or signature has it too.
const KEY_VERSION: Unsupported = Unsupported::ignored(&["key_version"]);
/// The nonce is part of the ciphertext.
pub(super) const DECRYPT: &[Unsupported] = &[KEY_VERSION, Unsupported::ignored(&["nonce"])];
pub(super) const SIGN: &[Unsupported] = &[URL_ALGORITHM, SIGNATURE_CONTEXT];
pub(super) const VERIFY: &[Unsupported] = &[
    KEY_VERSION,
    Unsupported::ignored(&["publickey"]),
    URL_ALGORITHM,
    SIGNATURE_CONTEXT,
    Unsupported::rejected(&["cmac", "mac_length"], "CMAC is not implemented").with_default("0"),
];
pub(super) const HASH: &[Unsupported] = &[URL_ALGORITHM];
pub(super) const RANDOM: &[Unsupported] = &[
    Unsupported::rejected(
        &["urlbytes"],
        "put the number in the path, or use the bytes field",
    ),
    Unsupported::ignored(&["drbg"]),
];
pub(super) const EXPORT: &[Unsupported] = &[
    Unsupported::rejected(
        &["format"],
        "each key type is exported only in its default format",
    ),
    Unsupported::rejected(&["version"], "put the version in the path"),
];
