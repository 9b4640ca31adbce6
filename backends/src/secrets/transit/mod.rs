//! transit: encrypts, signs and authenticates for clients, whose keys never leave it unless they are meant to.
//! What it makes are the texts of Vault and OpenBao, `vault:v1:…`, so keys can be taken over from there.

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

/// What is done with a key that is there: it writes nothing.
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
    help: "Encrypts, decrypts, signs, verifies and hashes what clients send, and keeps nothing of it. Keys have \
           versions: the latest one makes what is new, older ones read what they have made.",
    endpoints: &[
        Endpoint::new(Verb::List, "keys", list, "Lists the names of all keys."),
        Endpoint {
            fields: &[CONTEXT],
            ..Endpoint::new(
                Verb::Read,
                "keys/{name}",
                read,
                "Reads what a key is, when its versions were made, and its public keys.",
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
                "Makes a key. One that is there stays as it is.",
            )
        },
        Endpoint::new(
            Verb::Delete,
            "keys/{name}",
            delete,
            "Deletes a key whose configuration allows it: what it has encrypted is lost.",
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
                "Changes what is given of the configuration of a key.",
            )
        },
        Endpoint {
            unsupported: unsupported::ROTATE,
            ..Endpoint::new(
                Verb::Write,
                "keys/{name}/rotate",
                rotate,
                "Makes a new version, which encrypts and signs from now on.",
            )
        },
        Endpoint {
            fields: &[MIN_AVAILABLE_VERSION.required()],
            ..Endpoint::new(
                Verb::Write,
                "keys/{name}/trim",
                trim,
                "Deletes old versions, which neither encrypt nor decrypt any more.",
            )
        },
        Endpoint::new(
            Verb::Read,
            "config/keys",
            settings,
            "Reads what holds for all keys.",
        ),
        Endpoint {
            fields: &[DISABLE_UPSERT],
            ..Endpoint::new(
                Verb::Write,
                "config/keys",
                change_settings,
                "Changes what holds for all keys.",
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
                "Encrypts with the latest version of a key, and makes the key if there is none.",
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
            "Decrypts what encrypt answered.",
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
            "Encrypts anew, with the latest version, what an older one has encrypted; the text isn't shown.",
        ),
        using(
            "datakey/{kind}/{name}",
            datakey,
            &[BITS, CONTEXT, ASSOCIATED_DATA, KEY_VERSION],
            unsupported::ENCRYPT,
            "Gives a new key for the client's own use, encrypted and, where kind is plaintext and not wrapped, \
             as it is.",
        ),
        using(
            "sign/{name}",
            sign,
            SIGNING,
            unsupported::SIGN,
            "Signs the input, or each of many.",
        ),
        using(
            "sign/{name}/{algorithm}",
            sign,
            SIGNING,
            unsupported::SIGN,
            "Signs, with this hash algorithm.",
        ),
        using(
            "verify/{name}",
            verify,
            VERIFYING,
            unsupported::VERIFY,
            "Says whether a signature or an HMAC is right.",
        ),
        using(
            "verify/{name}/{algorithm}",
            verify,
            VERIFYING,
            unsupported::VERIFY,
            "Says whether a signature or an HMAC with this hash algorithm is right.",
        ),
        using(
            "hmac/{name}",
            hmac,
            AUTHENTICATING,
            unsupported::HASH,
            "Gives the HMAC of the input.",
        ),
        using(
            "hmac/{name}/{algorithm}",
            hmac,
            AUTHENTICATING,
            unsupported::HASH,
            "Gives the HMAC of the input, with this hash algorithm.",
        ),
        using(
            "hash",
            hash,
            HASHING,
            unsupported::HASH,
            "Gives the hash of the input.",
        ),
        using(
            "hash/{algorithm}",
            hash,
            HASHING,
            unsupported::HASH,
            "Gives the hash of the input by this algorithm.",
        ),
        using(
            "random",
            random,
            DRAWING,
            unsupported::RANDOM,
            "Gives random bytes.",
        ),
        using(
            "random/{source}",
            random,
            DRAWING,
            unsupported::RANDOM,
            "Gives random bytes: so many, or from this source.",
        ),
        using(
            "random/{source}/{bytes}",
            random,
            DRAWING,
            unsupported::RANDOM,
            "Gives so many random bytes. All sources are that of the operating system.",
        ),
        Endpoint {
            unsupported: unsupported::EXPORT,
            ..Endpoint::new(
                Verb::Read,
                "export/{part}/{name}",
                export,
                "Reads the keys themselves: encryption-key, signing-key, hmac-key or public-key.",
            )
        },
        Endpoint {
            unsupported: unsupported::EXPORT,
            ..Endpoint::new(
                Verb::Read,
                "export/{part}/{name}/{version}",
                export,
                "The same of one version, or of the latest.",
            )
        },
        Endpoint::new(
            Verb::Read,
            "backup/{name}",
            backup,
            "Reads all of a key, not encrypted, as restore takes it: here, with OpenBao and, but for the type hmac, with Vault.",
        ),
        Endpoint {
            fields: &[BACKUP.required(), FORCE, NAME],
            ..Endpoint::new(
                Verb::Write,
                "restore",
                restore,
                "Makes a key from a backup, also from one of OpenBao or, but for the type hmac, of Vault.",
            )
        },
        Endpoint {
            fields: &[BACKUP.required(), FORCE, NAME],
            ..Endpoint::new(
                Verb::Write,
                "restore/{name}",
                restore,
                "Makes a key from a backup, under another name.",
            )
        },
    ],
    no_such_path: NO_SUCH_PATH,
    logins: None,
    periodic: Some(rotate_due),
};
