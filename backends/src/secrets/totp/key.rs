//! Generates, imports and stores TOTP keys.

use aws_lc_rs::{constant_time::verify_slices_are_equal, hmac};
use base64::{Engine, engine::general_purpose::STANDARD};
use data_encoding::BASE32_NOPAD;
use serde_json::{Value, json};
use tenure_core::{
    random::Random,
    request_error::RequestError,
    types::{Secret, Ttl},
};
use zeroize::Zeroizing;

use super::{qr, url};
use crate::{
    backend::Reply,
    declare::{Declared, record},
    errors::NOT_FOUND,
    fields::Field,
    limits::{TOTP_KEY_BYTES_MAX, TOTP_NAME_BYTES_MAX, TOTP_QR_PIXELS_MAX},
    records::Record,
    request::{Request, Scope},
    secret_bytes::SecretBytes,
};

/// The largest skew that a key can have.
pub(super) const SKEW_MAX: u64 = 1;

record! {
    /// A stored TOTP key.
    pub(crate) struct Key {
        /// Name of the key's issuer. Required when `generate` is true.
        #[prost(string, tag = 2)]
        pub issuer: String = Text;
        /// Account name. Required when `generate` is true.
        #[prost(string, tag = 3)]
        pub account: String = Text.named("account_name");
        /// How long each code is valid.
        #[prost(uint64, tag = 4)]
        pub period_s: u64 = Duration.named("period").default("30");
        /// Hash algorithm: SHA1, SHA256 or SHA512.
        #[prost(string, tag = 5)]
        pub algorithm: String = Choice(&["SHA1", "SHA256", "SHA512"]).default(r#""SHA1""#);
        /// Number of digits in a code: 6 or 8.
        #[prost(uint32, tag = 6)]
        pub digits: u32 = Number.default("6");
        /// Number of periods before and after the current one whose codes are also accepted: 1 or
        /// 0.
        #[prost(uint64, tag = 7)]
        pub skew: u64 = Number.default("1").write_only();
    }
    inputs {
        /// Whether to generate a key for an authenticator app. If false, `key` or `url` supplies
        /// the key.
        generate = Bool;
        /// Whether to return a generated key as a URL and a QR code. It cannot be retrieved later.
        exported = Bool.default("true");
        /// Size of a generated key, in bytes.
        key_size = Number.default("20");
        /// Width and height of the QR code in pixels, or 0 for no QR code.
        qr_size = Number.default("200");
        /// Base32-encoded key to import.
        key = Text.secret().write_only();
        /// otpauth://totp/ URL of the key to import. Its parameters take precedence over the other
        /// fields.
        url = Text.secret().write_only();
    }
    internal {
        #[prost(message, required, tag = 1)]
        pub secret: SecretBytes;
        /// The time steps whose codes were accepted, kept for as long as the largest skew would
        /// allow them.
        #[prost(uint64, repeated, tag = 8)]
        pub used_time_steps: Vec<u64>;
    }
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

    /// Replaces the secret with a random one of this size.
    pub fn generate_secret(&mut self, bytes: usize, random: &mut dyn Random) {
        self.secret = SecretBytes::new(vec![0; bytes]);
        random.fill(self.secret.expose_mut());
    }

    /// Returns the key's `url`, and its QR code as `barcode` unless `pixels` is 0.
    pub fn export(&self, pixels: u32) -> Result<Value, RequestError> {
        let link = url::write(self);
        let mut data = json!({ "url": *link });

        if pixels > 0 {
            let qr_code = qr::render_png(&link, pixels)
                .map_err(|problem| RequestError::argument(Self::FIELD.qr_size.name, problem))?;
            data["barcode"] = STANDARD.encode(&*qr_code).into();
        }

        Ok(data)
    }

    /// Returns whether both keys produce the same codes. The digit count is ignored, because an
    /// 8-digit code ends in the 6-digit one.
    fn has_same_codes(&self, other: &Self) -> bool {
        self.period_s == other.period_s
            && self.algorithm == other.algorithm
            && verify_slices_are_equal(self.secret.expose(), other.secret.expose()).is_ok()
    }

    /// Validates the key's settings.
    pub fn check(&self) -> Result<(), RequestError> {
        let fields = Self::FIELD;
        let (field, problem) = match self {
            _ if self.digits != 6 && self.digits != 8 => (fields.digits, "must be 6 or 8"),
            _ if self.hmac_algorithm().is_none() => {
                (fields.algorithm, "must be SHA1, SHA256 or SHA512")
            }
            _ if self.period_s == 0 => (fields.period_s, "must be greater than zero"),
            _ if Ttl::from_seconds(self.period_s).is_err() => (fields.period_s, "is too long"),
            _ if self.skew > SKEW_MAX => (fields.skew, "must be 0 or 1"),
            // Limit the sizes, because the whole record is rewritten for each accepted code.
            _ if self.issuer.len() > TOTP_NAME_BYTES_MAX => (fields.issuer, "is too long"),
            _ if self.account.len() > TOTP_NAME_BYTES_MAX => (fields.account, "is too long"),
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
    Ok(find(request)?.ok_or(NOT_FOUND)?.to_reply())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut key = Key::with_defaults();
    key.update(request)?;

    let secret_field = |field| {
        Ok::<_, RequestError>(
            request
                .secret(field)?
                .filter(|text| !text.expose().is_empty()),
        )
    };
    let secret = secret_field(&Key::FIELD.key)?;
    let link = secret_field(&Key::FIELD.url)?;
    let should_generate = request.boolean(&Key::FIELD.generate)?.unwrap_or(false);
    if should_generate && (secret.is_some() || link.is_some()) {
        let field = if secret.is_some() {
            Key::FIELD.key
        } else {
            Key::FIELD.url
        };
        let problem = "must not be set when generate is true";
        return Err(RequestError::argument(field.name, problem));
    }

    let reply = if should_generate {
        generate(request, &mut key)?
    } else {
        let secret = match &link {
            Some(link) => Some(
                url::read(link, &mut key)
                    .map_err(|problem| RequestError::argument(Key::FIELD.url.name, problem))?,
            ),
            None => secret,
        };

        let field = if link.is_some() {
            Key::FIELD.url
        } else {
            Key::FIELD.key
        };
        key.secret = decode(secret, &field)?;
        key.check()?;
        Reply::default()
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
        .and_then(|base32| base32.decode(text.as_bytes()).ok())
        .map(SecretBytes::new);

    match bytes {
        Some(bytes) if (1..=TOTP_KEY_BYTES_MAX).contains(&bytes.expose().len()) => Ok(bytes),
        _ => Err(invalid(
            "the key is not valid base32, or has an invalid length",
        )),
    }
}

/// Generates the secret, and returns its URL and QR code if `exported` is true.
fn generate(request: &mut Request<'_>, key: &mut Key) -> Result<Reply, RequestError> {
    for (field, text) in [
        (Key::FIELD.issuer, &key.issuer),
        (Key::FIELD.account, &key.account),
    ] {
        if text.is_empty() {
            let problem = "is required when generate is true";
            return Err(RequestError::argument(field.name, problem));
        }
    }
    key.check()?;

    let bytes: u64 = request.value_or_default(&Key::FIELD.key_size)?;
    let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
    if !(1..=TOTP_KEY_BYTES_MAX).contains(&bytes) {
        let problem = format!("must be 1 to {TOTP_KEY_BYTES_MAX} bytes");
        return Err(RequestError::argument(Key::FIELD.key_size.name, problem));
    }

    let pixels: u64 = request.value_or_default(&Key::FIELD.qr_size)?;
    let pixels = u32::try_from(pixels)
        .ok()
        .filter(|pixels| *pixels <= TOTP_QR_PIXELS_MAX);
    let invalid_size = |problem: String| RequestError::argument(Key::FIELD.qr_size.name, problem);
    let pixels =
        pixels.ok_or_else(|| invalid_size(format!("must be at most {TOTP_QR_PIXELS_MAX}")))?;

    key.generate_secret(bytes, request.random);
    if !request.value_or_default::<bool>(&Key::FIELD.exported)? {
        return Ok(Reply::default());
    }

    Ok(Reply::json(key.export(pixels)?.to_string()))
}
