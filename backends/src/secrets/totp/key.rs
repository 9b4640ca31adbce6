//! Generates, imports and stores TOTP keys.

use aws_lc_rs::{constant_time::verify_slices_are_equal, hmac};
use base64::{Engine, engine::general_purpose::STANDARD};
use data_encoding::BASE32_NOPAD;
use serde_json::json;
use tenure_core::{
    request_error::RequestError,
    types::{Secret, Ttl},
};
use zeroize::Zeroizing;

use super::{qr, url};
use crate::{
    backend::Reply,
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    limits::{TOTP_KEY_BYTES_MAX, TOTP_NAME_BYTES_MAX, TOTP_QR_PIXELS_MAX},
    records::Record,
    request::{Request, Scope},
    secret_bytes::SecretBytes,
};

const GENERATE: Field = Field::new(
    "generate",
    FieldKind::Bool,
    "Whether to generate a key for an authenticator app. If false, `key` or `url` supplies \
     the key.",
);
const EXPORTED: Field = Field::new(
    "exported",
    FieldKind::Bool,
    "Whether to return a generated key as a URL and a QR code. It cannot be retrieved \
     later. Defaults to true.",
);
const KEY_SIZE: Field = Field::new(
    "key_size",
    FieldKind::Number,
    "Size of a generated key, in bytes. Defaults to 20.",
);
const KEY: Field = Field::new("key", FieldKind::Text, "Base32-encoded key to import.").secret();
const URL: Field = Field::new(
    "url",
    FieldKind::Text,
    "otpauth://totp/ URL of the key to import. Its parameters take precedence over the \
     other fields.",
)
.secret();
const ISSUER: Field = Field::new(
    "issuer",
    FieldKind::Text,
    "Name of the key's issuer. Required when `generate` is true.",
);
const ACCOUNT_NAME: Field = Field::new(
    "account_name",
    FieldKind::Text,
    "Account name. Required when `generate` is true.",
);
const PERIOD: Field = Field::new(
    "period",
    FieldKind::Duration,
    "How long each code is valid. Defaults to 30 seconds.",
);
const ALGORITHM: Field = Field::new(
    "algorithm",
    FieldKind::Choice(&["SHA1", "SHA256", "SHA512"]),
    "Hash algorithm: SHA1 (the default), SHA256 or SHA512.",
);
const DIGITS: Field = Field::new(
    "digits",
    FieldKind::Number,
    "Number of digits in a code: 6 (the default) or 8.",
);
const SKEW: Field = Field::new(
    "skew",
    FieldKind::Number,
    "Number of periods before and after the current one whose codes are also accepted: 1 \
     (the default) or 0.",
);
const QR_SIZE: Field = Field::new(
    "qr_size",
    FieldKind::Number,
    "Width and height of the QR code in pixels, or 0 for no QR code. Defaults to 200.",
);

pub(super) const FIELDS: [Field; 12] = [
    GENERATE,
    EXPORTED,
    KEY_SIZE,
    QR_SIZE,
    ISSUER,
    ACCOUNT_NAME,
    KEY,
    URL,
    PERIOD,
    ALGORITHM,
    DIGITS,
    SKEW,
];

/// The largest skew that a key can have.
pub(super) const SKEW_MAX: u64 = 1;

/// A stored TOTP key.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
pub(super) struct Key {
    #[prost(message, required, tag = "1")]
    pub secret: SecretBytes,
    #[prost(string, tag = "2")]
    pub issuer: String,
    #[prost(string, tag = "3")]
    pub account: String,
    #[prost(uint64, tag = "4")]
    pub period_s: u64,
    /// The algorithm's name, such as `SHA1`.
    #[prost(string, tag = "5")]
    pub algorithm: String,
    #[prost(uint32, tag = "6")]
    pub digits: u32,
    #[prost(uint64, tag = "7")]
    pub skew: u64,
    /// The time steps whose codes were accepted, kept for as long as the largest skew would allow
    /// them.
    #[prost(uint64, repeated, tag = "8")]
    pub used_time_steps: Vec<u64>,
}

impl Record for Key {
    const KIND: u8 = 0;
}

impl Key {
    /// Returns the HMAC algorithm, or `None` if this version does not recognize it.
    pub fn hmac_algorithm(&self) -> Option<hmac::Algorithm> {
        match self.algorithm.as_str() {
            "SHA1" => Some(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
            "SHA256" => Some(hmac::HMAC_SHA256),
            "SHA512" => Some(hmac::HMAC_SHA512),
            _ => None,
        }
    }

    /// Returns the secret in unpadded base32.
    pub fn base32(&self) -> Zeroizing<String> {
        Zeroizing::new(BASE32_NOPAD.encode(self.secret.expose()))
    }

    /// Returns whether both keys produce the same codes. The digit count is ignored, because an
    /// 8-digit code ends in the 6-digit one.
    fn has_same_codes(&self, other: &Self) -> bool {
        self.period_s == other.period_s
            && self.algorithm == other.algorithm
            && verify_slices_are_equal(self.secret.expose(), other.secret.expose()).is_ok()
    }

    /// Validates the key's settings.
    fn check(&self) -> Result<(), RequestError> {
        let (field, problem) = match self {
            _ if self.digits != 6 && self.digits != 8 => (DIGITS, "must be 6 or 8"),
            _ if self.hmac_algorithm().is_none() => (ALGORITHM, "must be SHA1, SHA256 or SHA512"),
            _ if self.period_s == 0 => (PERIOD, "must be greater than zero"),
            _ if Ttl::from_seconds(self.period_s).is_err() => (PERIOD, "is too long"),
            _ if self.skew > SKEW_MAX => (SKEW, "must be 0 or 1"),
            // Limit the sizes, because the whole record is rewritten for each accepted code.
            _ if self.issuer.len() > TOTP_NAME_BYTES_MAX => (ISSUER, "is too long"),
            _ if self.account.len() > TOTP_NAME_BYTES_MAX => (ACCOUNT_NAME, "is too long"),
            _ => return Ok(()),
        };
        Err(RequestError::argument(field.name, problem))
    }
}

pub(super) fn find(scope: &Scope<'_>) -> Result<Option<Key>, RequestError> {
    scope.get(scope.segment("name"))
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Key>()
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    request.delete::<Key>(name);
    Ok(Reply::default())
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let key = find(request)?.ok_or(NOT_FOUND)?;
    let data = json!({
        "issuer": key.issuer,
        "account_name": key.account,
        "period": key.period_s,
        "algorithm": key.algorithm,
        "digits": key.digits,
    });
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let text = |field| Ok::<_, RequestError>(request.text(field)?.unwrap_or_default());
    let number = |field, default| Ok::<_, RequestError>(request.number(field)?.unwrap_or(default));
    let algorithm = Some(text(&ALGORITHM)?).filter(|name| !name.is_empty());
    let mut key = Key {
        secret: SecretBytes::default(),
        issuer: text(&ISSUER)?,
        account: text(&ACCOUNT_NAME)?,
        period_s: request.duration(&PERIOD)?.map_or(30, Ttl::as_seconds),
        algorithm: algorithm.unwrap_or_else(|| "SHA1".to_owned()),
        digits: u32::try_from(number(&DIGITS, 6)?).unwrap_or(0),
        skew: number(&SKEW, 1)?,
        used_time_steps: Vec::new(),
    };
    let secret_field = |field| {
        Ok::<_, RequestError>(
            request
                .secret(field)?
                .filter(|text| !text.expose().is_empty()),
        )
    };
    let (secret, link) = (secret_field(&KEY)?, secret_field(&URL)?);
    let should_generate = request.boolean(&GENERATE)?.unwrap_or(false);
    let reply = match should_generate {
        true if secret.is_some() || link.is_some() => {
            let field = if secret.is_some() { KEY } else { URL };
            let problem = "must not be set when generate is true";
            return Err(RequestError::argument(field.name, problem));
        }
        true => generate(request, &mut key)?,
        false => {
            let secret = match &link {
                Some(link) => Some(
                    url::read(link, &mut key)
                        .map_err(|problem| RequestError::argument(URL.name, problem))?,
                ),
                None => secret,
            };
            let field = if link.is_some() { URL } else { KEY };
            key.secret = decode(secret, &field)?;
            key.check()?;
            Reply::default()
        }
    };
    // Rewriting the same key must not make used codes valid again.
    let existing = find(request)?.filter(|existing| existing.has_same_codes(&key));
    key.used_time_steps = existing.map_or_else(Vec::new, |existing| existing.used_time_steps);
    request.put(request.segment("name"), &key)?;
    Ok(reply)
}

/// Decodes an imported base32 key, ignoring whitespace, padding and case.
fn decode(secret: Option<Secret<String>>, field: &Field) -> Result<SecretBytes, RequestError> {
    let invalid = |problem| RequestError::argument(field.name, problem);
    let secret = secret.ok_or_else(|| invalid("a key is required unless generate is true"))?;
    let is_significant = |letter: &char| !letter.is_whitespace() && *letter != '=';
    let text = secret.expose().chars().filter(is_significant);
    let text = Zeroizing::new(text.collect::<String>().to_uppercase());
    // Some services generate random letters rather than bytes, so ignore the trailing bits.
    let mut base32 = BASE32_NOPAD.specification();
    base32.check_trailing_bits = false;
    let bytes = base32
        .encoding()
        .ok()
        .and_then(|base32| base32.decode(text.as_bytes()).ok());
    let bytes = bytes.map(SecretBytes::new);
    match bytes {
        Some(bytes) if (1..=TOTP_KEY_BYTES_MAX).contains(&bytes.expose().len()) => Ok(bytes),
        _ => Err(invalid(
            "the key is not valid base32, or has an invalid length",
        )),
    }
}

/// Generates the secret, and returns its URL and QR code if `exported` is true.
fn generate(request: &mut Request<'_>, key: &mut Key) -> Result<Reply, RequestError> {
    for (field, text) in [(ISSUER, &key.issuer), (ACCOUNT_NAME, &key.account)] {
        if text.is_empty() {
            let problem = "is required when generate is true";
            return Err(RequestError::argument(field.name, problem));
        }
    }
    key.check()?;
    let bytes = request.number(&KEY_SIZE)?.unwrap_or(20);
    let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
    if !(1..=TOTP_KEY_BYTES_MAX).contains(&bytes) {
        let problem = format!("must be 1 to {TOTP_KEY_BYTES_MAX} bytes");
        return Err(RequestError::argument(KEY_SIZE.name, problem));
    }
    let pixels = request.number(&QR_SIZE)?.unwrap_or(200);
    let pixels = u32::try_from(pixels)
        .ok()
        .filter(|pixels| *pixels <= TOTP_QR_PIXELS_MAX);
    let invalid_size = |problem: String| RequestError::argument(QR_SIZE.name, problem);
    let pixels =
        pixels.ok_or_else(|| invalid_size(format!("must be at most {TOTP_QR_PIXELS_MAX}")))?;
    let mut secret = vec![0; bytes];
    request.random.fill(&mut secret);
    key.secret = SecretBytes::new(secret);
    if !request.boolean(&EXPORTED)?.unwrap_or(true) {
        return Ok(Reply::default());
    }
    let link = url::write(key);
    let mut data = json!({ "url": *link });
    if pixels > 0 {
        let qr_code = qr::render_png(&link, pixels).map_err(invalid_size)?;
        data["barcode"] = STANDARD.encode(&*qr_code).into();
    }
    Ok(Reply::json(data.to_string()))
}
