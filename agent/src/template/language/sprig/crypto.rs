//! Sprig functions for hashes, base32, encryption and random values.

use aws_lc_rs::cipher::{
    AES_256, AES_256_KEY_LEN, AES_CBC_IV_LEN, DecryptionContext, PaddedBlockDecryptingKey,
    PaddedBlockEncryptingKey, UnboundCipherKey,
};
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA512, digest};
use aws_lc_rs::error::Unspecified;
use base64::engine::general_purpose::STANDARD;
use base64::{Engine as _, alphabet};
use data_encoding::BASE32;

use crate::template::language::bytes::to_text;
use crate::template::language::call::{Function, function, integer, text};
use crate::template::language::encodings::decode_base64;

/// Go's default cost.
const BCRYPT_COST: u32 = 10;
/// bcrypt ignores the rest of a longer password.
const BCRYPT_PASSWORD_BYTES_MAX: usize = 72;

pub(crate) const FUNCTIONS: &[Function] = &[
    function(
        "sprig_b32enc",
        (1, 1),
        "Encodes a string as base32.",
        |_, args| text(BASE32.encode(&args.bytes(0)?)),
    ),
    function("sprig_b32dec", (1, 1), "Decodes base32.", |_, args| {
        let decoded = BASE32.decode(args.text(0)?.replace(['\r', '\n'], "").as_bytes());
        text(to_text(
            &decoded.map_err(|_| "argument 1 is not valid base32")?,
        ))
    }),
    function(
        "sprig_sha1sum",
        (1, 1),
        "Returns the SHA-1 hash in hex. For compatibility only; it is not secure.",
        |_, args| {
            text(hex::encode(digest(
                &SHA1_FOR_LEGACY_USE_ONLY,
                &args.bytes(0)?,
            )))
        },
    ),
    function(
        "sprig_sha512sum",
        (1, 1),
        "Returns the SHA-512 hash in hex.",
        |_, args| text(hex::encode(digest(&SHA512, &args.bytes(0)?))),
    ),
    function(
        "sprig_adler32sum",
        (1, 1),
        "Returns the Adler-32 checksum in decimal.",
        |_, args| text(adler2::adler32_slice(&args.bytes(0)?).to_string()),
    ),
    function(
        "sprig_bcrypt",
        (1, 1),
        "Returns a bcrypt hash. The salt is new on every rendering.",
        |_, args| text(hash_password(&args.bytes(0)?)?),
    ),
    function(
        "sprig_htpasswd",
        (2, 2),
        "`sprig_htpasswd \"user\" .`: returns a line of an htpasswd file, with `sprig_bcrypt`.",
        |_, args| match args.text(0)? {
            user if user.contains(':') => Err("the username must not contain a colon".to_owned()),
            user => text(format!("{user}:{}", hash_password(&args.bytes(1)?)?)),
        },
    ),
    function(
        "sprig_encryptAES",
        (2, 2),
        "`. | sprig_encryptAES \"key\"`: encrypts with AES-256-CBC and a random IV, and returns base64.",
        |_, args| {
            text(
                STANDARD.encode(
                    encrypt(args.bytes(0)?, args.bytes(1)?).map_err(|_| "encryption failed")?,
                ),
            )
        },
    ),
    function(
        "sprig_decryptAES",
        (2, 2),
        "`. | sprig_decryptAES \"key\"`: reverses `sprig_encryptAES`.",
        |_, args| {
            let plaintext = decrypt(args.bytes(0)?, decode_base64(args, 1, &alphabet::STANDARD)?);
            text(to_text(
                &plaintext.map_err(|_| "the key or the ciphertext is invalid")?,
            ))
        },
    ),
    function(
        "sprig_randInt",
        (2, 2),
        "`sprig_randInt 1 7`: returns a random integer from 1 to 6.",
        |_, args| {
            let min = args.number(0)?;
            let end = args.number(1)?;
            if min < end {
                integer(
                    i128::from(min) + i128::from(u64::from_le_bytes(random()?) % end.abs_diff(min)),
                )
            } else {
                Err("argument 2 must be greater than argument 1".to_owned())
            }
        },
    ),
    function(
        "sprig_shuffle",
        (1, 1),
        "Returns the characters in random order.",
        |_, args| {
            let value = args.text(0)?;
            let mut keyed = value
                .chars()
                .map(|character| random::<8>().map(|key| (key, character)))
                .collect::<Result<Vec<_>, _>>()?;
            keyed.sort_unstable();
            text(
                keyed
                    .into_iter()
                    .map(|(_, character)| character)
                    .collect::<String>(),
            )
        },
    ),
];

fn random<const N: usize>() -> Result<[u8; N], String> {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| "failed to generate random bytes")?;
    Ok(bytes)
}

fn hash_password(password: &[u8]) -> Result<String, String> {
    if password.len() > BCRYPT_PASSWORD_BYTES_MAX {
        return Err(format!(
            "the password exceeds {BCRYPT_PASSWORD_BYTES_MAX} bytes"
        ));
    }
    let hash =
        bcrypt::hash_with_salt(password, BCRYPT_COST, random()?).map_err(|_| "hashing failed")?;
    Ok(hash.format_for_version(bcrypt::Version::TwoA))
}

/// Sprig truncates the key, or pads it with zeros.
fn aes_key(mut key: Vec<u8>) -> Result<UnboundCipherKey, Unspecified> {
    key.resize(AES_256_KEY_LEN, 0);
    UnboundCipherKey::new(&AES_256, &key)
}

/// Returns the IV followed by the ciphertext, or nothing for empty data.
fn encrypt(key: Vec<u8>, mut data: Vec<u8>) -> Result<Vec<u8>, Unspecified> {
    if data.is_empty() {
        return Ok(data);
    }
    let context = PaddedBlockEncryptingKey::cbc_pkcs7(aes_key(key)?)?.encrypt(&mut data)?;
    let iv: &[u8] = (&context).try_into()?;
    Ok([iv, &data].concat())
}

fn decrypt(key: Vec<u8>, mut data: Vec<u8>) -> Result<Vec<u8>, Unspecified> {
    if data.is_empty() {
        return Ok(data);
    }
    let (iv, ciphertext) = data
        .split_first_chunk_mut::<AES_CBC_IV_LEN>()
        .ok_or(Unspecified)?;
    let key = PaddedBlockDecryptingKey::cbc_pkcs7(aes_key(key)?)?;
    Ok(key
        .decrypt(ciphertext, DecryptionContext::Iv128((*iv).into()))?
        .to_vec())
}
