//! The transit secrets engine: encrypts, signs and computes HMACs for clients, with keys that leave
//! the server only if they are exportable. Its output uses the `vault:v1:…` format of Vault and
//! OpenBao, so keys can be migrated from them.

mod backup;
pub(crate) mod backup_format;
mod batch;
mod cipher;
mod config;
mod encrypt;
mod execute;
mod export;
mod hash;
mod hash_endpoint;
mod import;
mod imported_material;
mod job;
pub(crate) mod key;
mod key_type;
pub mod key_wrap;
mod manage;
mod material;
mod random;
mod rsa_fallback;
mod sign;
mod signature;
pub mod tools;
mod unsupported;

#[cfg(test)]
mod tests;

use self::{
    backup::{BACKUP, FORCE, NAME, backup, restore},
    batch::{BATCH_INPUT, CONTEXT, INPUT, KEY_VERSION, PARTIAL_STATUS},
    encrypt::{
        ASSOCIATED_DATA, BITS, CIPHERTEXT, DECRYPT_PADDING_SCHEME, NEW_CONVERGENT, NEW_TYPE,
        PADDING_SCHEME, PLAINTEXT, datakey, decrypt, encrypt, exists, rewrap,
    },
    export::export,
    import::{IMPORT_FIELDS, IMPORT_VERSION_FIELDS, import, import_version, read_wrapping_key},
    manage::{
        CONFIGURE_FIELDS, CREATE_FIELDS, MIN_AVAILABLE_VERSION, configure, create, delete, list,
        read, rotate, rotate_due, trim,
    },
    sign::{
        HASH_ALGORITHM, HMAC, HMAC_ALGORITHM, MARSHALING_ALGORITHM, OLD_HASH_ALGORITHM, PREHASHED,
        SALT_LENGTH, SIGNATURE, SIGNATURE_ALGORITHM, hmac, sign, verify,
    },
};
use crate::{
    backend::{
        Adapter, Availability, Backend, Endpoint, EndpointHandler, Migration, MountKind, Verb,
    },
    fields::Field,
    limits::{TRANSIT_DATA_BYTES_MAX, TRANSIT_ENCRYPT_DATA_BYTES_MAX},
    resource::{Configuration, Resource},
    unsupported::Unsupported,
};

/// Creates an endpoint that normally changes no state, so that a standby can serve it.
const fn crypto_endpoint(
    path: &'static str,
    run: EndpointHandler,
    fields: &'static [Field],
    unsupported: &'static [Unsupported],
    help: &'static str,
) -> Endpoint {
    Endpoint {
        fields,
        unsupported,
        runs_on_standby: true,
        data_bytes_max: TRANSIT_DATA_BYTES_MAX,
        ..Endpoint::new(Verb::Write, path, run, help)
    }
}

const SIGN_FIELDS: &[Field] = &[
    INPUT,
    BATCH_INPUT,
    CONTEXT,
    KEY_VERSION,
    HASH_ALGORITHM,
    OLD_HASH_ALGORITHM,
    PREHASHED,
    SIGNATURE_ALGORITHM,
    MARSHALING_ALGORITHM,
    SALT_LENGTH,
];
const VERIFY_FIELDS: &[Field] = &[
    INPUT,
    SIGNATURE,
    HMAC,
    BATCH_INPUT,
    CONTEXT,
    HASH_ALGORITHM,
    OLD_HASH_ALGORITHM,
    PREHASHED,
    SIGNATURE_ALGORITHM,
    MARSHALING_ALGORITHM,
    SALT_LENGTH,
];
const HMAC_FIELDS: &[Field] = &[INPUT, BATCH_INPUT, KEY_VERSION, HMAC_ALGORITHM];

/// The engine.
pub static BACKEND: Backend = Backend::new(
    "transit",
    MountKind::Secrets,
    Availability::AllNamespaces,
    Migration::Adapted(Adapter::Transit),
    "Encrypts, decrypts, signs, verifies and hashes data for clients, without storing \
         it. Keys are versioned: the latest version encrypts and signs, and older versions \
         can still decrypt and verify.",
    ENDPOINTS,
)
.with_configuration(CONFIGURATION)
.with_issuing_writes(&[
    "datakey/{kind}/{name}",
    "decrypt/{name}",
    "encrypt/{name}",
    "hmac/{name...}",
    "rewrap/{name}",
    "sign/{name...}",
    "verify/{name...}",
])
.with_periodic(rotate_due);

const CONFIGURATION: Configuration = Configuration {
    resources: &[Resource {
        update_suffix: Some("config"),
        holds_key: true,
        deletion_field: Some("deletion_allowed"),
        fixed: &["type", "derived", "convergent_encryption", "key_size"],
        one_way: &["exportable", "allow_plaintext_backup"],
        computed: &["min_decryption_version", "min_encryption_version"],
        normalize: |mut data| {
            // 0 and 1 both allow every version.
            let version = &mut data["min_decryption_version"];
            *version = version.as_u64().max(Some(1)).into();
            Some(data)
        },
        ..Resource::new("keys/{name}")
    }],
    excluded: &[
        "keys/{name}/import*",
        "keys/{name}/rotate",
        "keys/{name}/trim",
        "encrypt/*",
        "decrypt/*",
        "rewrap/*",
        "datakey/*",
        "sign/*",
        "verify/*",
        "hmac/*",
        "hash*",
        "random*",
        "restore*",
    ],
};

const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(Verb::List, "keys", list, "List all keys."),
    Endpoint {
        fields: &[CONTEXT],
        ..Endpoint::new(
            Verb::Read,
            "keys/{name}",
            read,
            "Read a key's settings, the creation times of its versions, and its public keys.",
        )
    },
    Endpoint {
        fields: CREATE_FIELDS,
        unsupported: unsupported::CREATE,
        ..Endpoint::new(
            Verb::Write,
            "keys/{name}",
            create,
            "Create a key. An existing key is left unchanged.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "keys/{name}",
        delete,
        "Delete a key, if deletion_allowed is set. Its ciphertexts can no longer be \
         decrypted.",
    ),
    Endpoint {
        fields: CONFIGURE_FIELDS,
        ..Endpoint::new(
            Verb::Write,
            "keys/{name}/config",
            configure,
            "Update a key's settings. Omitted fields keep their values.",
        )
    },
    Endpoint {
        unsupported: unsupported::ROTATE,
        ..Endpoint::new(
            Verb::Write,
            "keys/{name}/rotate",
            rotate,
            "Create a new key version, which is used for encryption and signing from now on.",
        )
    },
    Endpoint {
        fields: &[MIN_AVAILABLE_VERSION],
        ..Endpoint::new(
            Verb::Write,
            "keys/{name}/trim",
            trim,
            "Permanently delete old versions that can no longer encrypt or decrypt.",
        )
    },
    Endpoint::new(
        Verb::Read,
        "wrapping_key",
        read_wrapping_key,
        "Read the RSA-4096 public key that wraps keys for import. The first read creates it.",
    ),
    Endpoint {
        fields: IMPORT_FIELDS,
        unsupported: unsupported::IMPORT,
        ..Endpoint::new(
            Verb::Write,
            "keys/{name}/import",
            import,
            "Create a key from a wrapped key that was generated elsewhere.",
        )
    },
    Endpoint {
        fields: IMPORT_VERSION_FIELDS,
        unsupported: unsupported::IMPORT_VERSION,
        ..Endpoint::new(
            Verb::Write,
            "keys/{name}/import_version",
            import_version,
            "Add a wrapped key as the latest version of an imported key.",
        )
    },
    Endpoint::new(
        Verb::Read,
        "config/keys",
        config::read_keys,
        "Read the mount-wide key settings.",
    ),
    Endpoint {
        fields: config::KEYS_FIELDS,
        ..Endpoint::new(
            Verb::Write,
            "config/keys",
            config::write_keys,
            "Update the mount-wide key settings.",
        )
    },
    Endpoint::new(
        Verb::Read,
        "cache-config",
        config::read_cache,
        "Read the stored size of Vault's key cache.",
    ),
    Endpoint {
        fields: config::CACHE_FIELDS,
        ..Endpoint::new(
            Verb::Write,
            "cache-config",
            config::write_cache,
            "Store the size of Vault's key cache. Tenure has no such cache.",
        )
    },
    Endpoint {
        exists: Some(exists),
        data_bytes_max: TRANSIT_ENCRYPT_DATA_BYTES_MAX,
        ..crypto_endpoint(
            "encrypt/{name}",
            encrypt,
            &[
                PLAINTEXT,
                BATCH_INPUT,
                CONTEXT,
                ASSOCIATED_DATA,
                KEY_VERSION,
                NEW_TYPE,
                NEW_CONVERGENT,
                PARTIAL_STATUS,
            ],
            unsupported::ENCRYPT,
            "Encrypt data, by default with the key's latest version. Creates the key if \
             it does not exist.",
        )
    },
    crypto_endpoint(
        "decrypt/{name}",
        decrypt,
        &[
            CIPHERTEXT,
            BATCH_INPUT,
            CONTEXT,
            ASSOCIATED_DATA,
            PADDING_SCHEME,
            PARTIAL_STATUS,
        ],
        unsupported::DECRYPT,
        "Decrypt a ciphertext.",
    ),
    crypto_endpoint(
        "rewrap/{name}",
        rewrap,
        &[
            CIPHERTEXT,
            BATCH_INPUT,
            CONTEXT,
            ASSOCIATED_DATA,
            KEY_VERSION,
            DECRYPT_PADDING_SCHEME,
        ],
        unsupported::ENCRYPT,
        "Re-encrypt a ciphertext with the key's latest version, without revealing the \
         plaintext.",
    ),
    crypto_endpoint(
        "datakey/{kind}/{name}",
        datakey,
        &[BITS, CONTEXT, ASSOCIATED_DATA, KEY_VERSION],
        unsupported::ENCRYPT,
        "Generate a data key for the client. If kind is wrapped, only the encrypted key \
         is returned; if it is plaintext, the plaintext key is returned too.",
    )
    .with_shown_once(&["plaintext", "ciphertext"]),
    crypto_endpoint(
        "sign/{name}",
        sign,
        SIGN_FIELDS,
        unsupported::SIGN,
        "Sign an input or a batch of inputs.",
    ),
    crypto_endpoint(
        "sign/{name}/{algorithm}",
        sign,
        SIGN_FIELDS,
        unsupported::SIGN,
        "Sign an input, using the given hash algorithm.",
    ),
    crypto_endpoint(
        "verify/{name}",
        verify,
        VERIFY_FIELDS,
        unsupported::VERIFY,
        "Verify a signature or an HMAC.",
    ),
    crypto_endpoint(
        "verify/{name}/{algorithm}",
        verify,
        VERIFY_FIELDS,
        unsupported::VERIFY,
        "Verify a signature or an HMAC, using the given hash algorithm.",
    ),
    crypto_endpoint(
        "hmac/{name}",
        hmac,
        HMAC_FIELDS,
        unsupported::HASH,
        "Compute the HMAC of an input.",
    ),
    crypto_endpoint(
        "hmac/{name}/{algorithm}",
        hmac,
        HMAC_FIELDS,
        unsupported::HASH,
        "Compute the HMAC of an input, using the given hash algorithm.",
    ),
    tools::HASH,
    tools::HASH_WITH_ALGORITHM,
    tools::RANDOM,
    tools::RANDOM_WITH_SOURCE,
    tools::RANDOM_WITH_SOURCE_AND_COUNT,
    Endpoint {
        unsupported: unsupported::EXPORT,
        ..Endpoint::new(
            Verb::Read,
            "export/{part}/{name}",
            export,
            "Export key material: encryption-key, signing-key, hmac-key or public-key.",
        )
    },
    Endpoint {
        unsupported: unsupported::EXPORT,
        ..Endpoint::new(
            Verb::Read,
            "export/{part}/{name}/{version}",
            export,
            "Export the key material of one version, or of \"latest\".",
        )
    },
    Endpoint::new(
        Verb::Read,
        "backup/{name}",
        backup,
        "Return a plaintext backup of a key. It can be restored in Tenure, in OpenBao \
         and, except for the types hmac and xchacha20-poly1305, in Vault.",
    ),
    Endpoint {
        fields: &[BACKUP.required(), FORCE, NAME],
        ..Endpoint::new(
            Verb::Write,
            "restore",
            restore,
            "Restore a key from a backup made by Tenure, Vault or OpenBao.",
        )
    },
    Endpoint {
        fields: &[BACKUP.required(), FORCE, NAME],
        ..Endpoint::new(
            Verb::Write,
            "restore/{name}",
            restore,
            "Restore a key from a backup, under the given name.",
        )
    },
];
