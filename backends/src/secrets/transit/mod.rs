//! The transit secrets engine: encrypts, signs and computes HMACs for clients, with keys that leave
//! the server only if they are exportable. Its output uses the `vault:v1:…` format of Vault and
//! OpenBao, so keys can be migrated from them.

mod backup;
mod backup_text;
mod batch;
mod cipher;
mod decimal;
mod der;
mod encrypt;
mod export;
mod hash;
mod job;
mod key;
mod key_type;
mod manage;
mod material;
mod random;
mod sign;
mod signature;
mod unsupported;

#[cfg(test)]
mod tests;

use self::{
    backup::{BACKUP, FORCE, NAME, backup, restore},
    batch::{BATCH_INPUT, INPUT, PARTIAL_STATUS},
    encrypt::{
        ASSOCIATED_DATA, BITS, CIPHERTEXT, CONTEXT, KEY_VERSION, NEW_CONVERGENT, NEW_TYPE,
        PLAINTEXT, datakey, decrypt, encrypt, exists, rewrap,
    },
    export::export,
    hash::{ALGORITHM, FORMAT, hash},
    manage::{
        ALLOW_PLAINTEXT_BACKUP, AUTO_ROTATE_PERIOD, CONVERGENT_ENCRYPTION, DELETION_ALLOWED,
        DERIVED, DISABLE_UPSERT, EXPORTABLE, KEY_SIZE, MIN_AVAILABLE_VERSION,
        MIN_DECRYPTION_VERSION, MIN_ENCRYPTION_VERSION, TYPE, change_settings, configure, create,
        delete, list, read, rotate, rotate_due, settings, trim,
    },
    random::{BYTES, SOURCE, random},
    sign::{
        HASH_ALGORITHM, HMAC, HMAC_ALGORITHM, MARSHALING_ALGORITHM, OLD_HASH_ALGORITHM, PREHASHED,
        SALT_LENGTH, SIGNATURE, SIGNATURE_ALGORITHM, hmac, sign, verify,
    },
};
use crate::{
    backend::{Backend, Endpoint, Kind, Run, Verb},
    fields::Field,
    refusals::NO_SUCH_PATH,
    unsupported::Unsupported,
};

/// Creates an endpoint that normally changes no state, so that a standby can serve it.
const fn using(
    path: &'static str,
    run: Run,
    fields: &'static [Field],
    unsupported: &'static [Unsupported],
    help: &'static str,
) -> Endpoint {
    Endpoint {
        fields,
        unsupported,
        anywhere: true,
        ..Endpoint::new(Verb::Write, path, run, help)
    }
}

const SIGNING: &[Field] = &[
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
const VERIFYING: &[Field] = &[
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
const AUTHENTICATING: &[Field] = &[INPUT, BATCH_INPUT, KEY_VERSION, HMAC_ALGORITHM];
const HASHING: &[Field] = &[INPUT, ALGORITHM, FORMAT];
const DRAWING: &[Field] = &[BYTES, FORMAT, SOURCE];

/// The engine.
pub static BACKEND: Backend = Backend {
    name: "transit",
    kind: Kind::Secrets,
    version: None,
    built_in: false,
    help: "Encrypts, decrypts, signs, verifies and hashes data for clients, without storing \
         it. Keys are versioned: the latest version encrypts and signs, and older versions \
         can still decrypt and verify.",
    endpoints: &[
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
            fields: &[
                TYPE,
                DERIVED,
                CONVERGENT_ENCRYPTION,
                KEY_SIZE,
                EXPORTABLE,
                ALLOW_PLAINTEXT_BACKUP,
                AUTO_ROTATE_PERIOD,
            ],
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
            fields: &[
                MIN_DECRYPTION_VERSION,
                MIN_ENCRYPTION_VERSION,
                DELETION_ALLOWED,
                EXPORTABLE,
                ALLOW_PLAINTEXT_BACKUP,
                AUTO_ROTATE_PERIOD,
            ],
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
            fields: &[MIN_AVAILABLE_VERSION.required()],
            ..Endpoint::new(
                Verb::Write,
                "keys/{name}/trim",
                trim,
                "Permanently delete old versions that can no longer encrypt or decrypt.",
            )
        },
        Endpoint::new(
            Verb::Read,
            "config/keys",
            settings,
            "Read the mount-wide key settings.",
        ),
        Endpoint {
            fields: &[DISABLE_UPSERT],
            ..Endpoint::new(
                Verb::Write,
                "config/keys",
                change_settings,
                "Update the mount-wide key settings.",
            )
        },
        Endpoint {
            exists: Some(exists),
            ..using(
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
        using(
            "decrypt/{name}",
            decrypt,
            &[
                CIPHERTEXT,
                BATCH_INPUT,
                CONTEXT,
                ASSOCIATED_DATA,
                PARTIAL_STATUS,
            ],
            unsupported::DECRYPT,
            "Decrypt a ciphertext.",
        ),
        using(
            "rewrap/{name}",
            rewrap,
            &[
                CIPHERTEXT,
                BATCH_INPUT,
                CONTEXT,
                ASSOCIATED_DATA,
                KEY_VERSION,
            ],
            unsupported::ENCRYPT,
            "Re-encrypt a ciphertext with the key's latest version, without revealing the \
             plaintext.",
        ),
        using(
            "datakey/{kind}/{name}",
            datakey,
            &[BITS, CONTEXT, ASSOCIATED_DATA, KEY_VERSION],
            unsupported::ENCRYPT,
            "Generate a data key for the client. If kind is wrapped, only the encrypted key \
             is returned; if it is plaintext, the plaintext key is returned too.",
        ),
        using(
            "sign/{name}",
            sign,
            SIGNING,
            unsupported::SIGN,
            "Sign an input or a batch of inputs.",
        ),
        using(
            "sign/{name}/{algorithm}",
            sign,
            SIGNING,
            unsupported::SIGN,
            "Sign an input, using the given hash algorithm.",
        ),
        using(
            "verify/{name}",
            verify,
            VERIFYING,
            unsupported::VERIFY,
            "Verify a signature or an HMAC.",
        ),
        using(
            "verify/{name}/{algorithm}",
            verify,
            VERIFYING,
            unsupported::VERIFY,
            "Verify a signature or an HMAC, using the given hash algorithm.",
        ),
        using(
            "hmac/{name}",
            hmac,
            AUTHENTICATING,
            unsupported::HASH,
            "Compute the HMAC of an input.",
        ),
        using(
            "hmac/{name}/{algorithm}",
            hmac,
            AUTHENTICATING,
            unsupported::HASH,
            "Compute the HMAC of an input, using the given hash algorithm.",
        ),
        using(
            "hash",
            hash,
            HASHING,
            unsupported::HASH,
            "Compute the hash of an input.",
        ),
        using(
            "hash/{algorithm}",
            hash,
            HASHING,
            unsupported::HASH,
            "Compute the hash of an input, using the given algorithm.",
        ),
        using(
            "random",
            random,
            DRAWING,
            unsupported::RANDOM,
            "Generate random bytes.",
        ),
        using(
            "random/{source}",
            random,
            DRAWING,
            unsupported::RANDOM,
            "Generate random bytes. The last path segment is either a source or a byte count.",
        ),
        using(
            "random/{source}/{bytes}",
            random,
            DRAWING,
            unsupported::RANDOM,
            "Generate the given number of random bytes. All sources read from the operating \
             system.",
        ),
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
             and, except for type hmac, in Vault.",
        ),
        Endpoint {
            fields: &[BACKUP.required(), FORCE, NAME],
            ..Endpoint::new(
                Verb::Write,
                "restore",
                restore,
                "Restore a key from a backup made by Tenure, by OpenBao or, except for type \
                 hmac, by Vault.",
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
    ],
    no_such_path: NO_SUCH_PATH,
    logins: None,
    periodic: Some(rotate_due),
};
