//! The fields that carry key shares and PGP keys, which init, unseal, rekey and root token
//! generation have in common.

use tenure_backends::{
    Comparison,
    fields::{
        Field,
        FieldKind::{Number, Statements, Text},
    },
};
use tenure_core::types::text::{decode_base64, join_lines};

use super::{
    body::Input,
    fields::{Fields, invalid},
};
use crate::error::Error;

/// The start of an ASCII-armored PGP key.
const ARMOR: &str = "-----BEGIN ";

pub const KEY: Field = Field::new("key", Text, "A key share, in hex or base64.").secret();
pub const NONCE: Field = Field::new("nonce", Text, "The attempt's nonce.");
pub const SECRET_SHARES: Field = Field::new(
    "secret_shares",
    Number,
    "Number of key shares, from 1 to 255. An auto-unseal root key has none.",
);
pub const SECRET_THRESHOLD: Field = Field::new(
    "secret_threshold",
    Number,
    "Number of shares that reconstruct the key: 1 for a single share, otherwise from 2 to \
     `secret_shares`.",
);
pub const STORED_SHARES: Field = Field::new(
    "stored_shares",
    Number,
    "Accepted for compatibility with Vault. It must be 0 or 1, and has no effect.",
);
pub const PGP_KEYS: Field = Field::new(
    "pgp_keys",
    Statements,
    "OpenPGP public keys, ASCII-armored or in base64, one to encrypt each share.",
)
.compared_as(Comparison::DeniedAs(|key| join_lines(key).to_string()))
.restricts()
.multiline();

/// The fields that submit a key share to an attempt.
pub const SUBMISSION: &[Field] = &[KEY.required(), NONCE.required()];

/// Returns the key share.
pub fn share(fields: &Fields) -> Result<Vec<u8>, Error> {
    let key = fields.identifier(&KEY)?;
    if key.is_empty() {
        return Err(invalid(&KEY, "is required"));
    }
    hex::decode(&key)
        .ok()
        .or_else(|| decode_base64(&key))
        .ok_or_else(|| invalid(&KEY, "must be hex or base64"))
}

/// Returns the nonce from the body, or else from the query.
pub fn nonce(input: &Input) -> Result<String, Error> {
    let nonce = input.fields.identifier(&NONCE)?;
    Ok(match input.query.get(&NONCE) {
        Some(from_query) if nonce.is_empty() => from_query.to_owned(),
        _ => nonce,
    })
}

/// Rejects a request to store more than one share.
pub fn check_stored_shares(fields: &Fields) -> Result<(), Error> {
    match fields.count(&STORED_SHARES)? {
        Some(2..) => Err(invalid(
            &STORED_SHARES,
            "must be 0 or 1, because the seal provider stores a single key",
        )),
        _ => Ok(()),
    }
}

/// Returns a list of OpenPGP public keys. Each entry is an armored key, or comma-separated keys in
/// base64.
pub fn pgp_keys(fields: &Fields, field: &Field) -> Result<Vec<Vec<u8>>, Error> {
    let entries = fields.verbatim_list(field)?.unwrap_or_default();
    let keys = entries.iter().flat_map(|text| {
        let armored = text.trim_start().starts_with(ARMOR);
        text.split(move |c| c == ',' && !armored)
    });
    keys.map(|key| decode_pgp_key(key, field)).collect()
}

/// Returns one OpenPGP public key, which is empty if the field is absent.
pub fn pgp_key(fields: &Fields, field: &Field) -> Result<Vec<u8>, Error> {
    let key = fields.text(field)?;
    if key.is_empty() {
        Ok(Vec::new())
    } else {
        decode_pgp_key(&key, field)
    }
}

fn decode_pgp_key(text: &str, field: &Field) -> Result<Vec<u8>, Error> {
    let text = text.trim();
    if text.starts_with(ARMOR) {
        return Ok(text.as_bytes().to_vec());
    }
    let key = decode_base64(text).filter(|key| !key.is_empty());
    key.ok_or_else(|| invalid(field, "a PGP key must be base64-encoded or ASCII-armored"))
}
