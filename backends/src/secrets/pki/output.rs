//! Formats certificates and private keys in responses.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::Value;
use tenure_core::request_error::RequestError;
use zeroize::{Zeroize, Zeroizing};

use super::{pem, private_key::KeyPair, store::MALFORMED};
use crate::{
    backend::Reply,
    fields::{Field, FieldKind},
    request::Request,
};

const FORMAT: Field = Field::new(
    "format",
    FieldKind::Choice(&["pem", "der", "pem_bundle"]),
    "`pem` (the default), `der` in base64, or `pem_bundle`, which joins the private key, the \
     certificate and its chain.",
);
const PRIVATE_KEY_FORMAT: Field = Field::new(
    "private_key_format",
    FieldKind::Choice(&["der", "pem", "pkcs8"]),
    "`pkcs8` returns a private key as PKCS #8 instead of PKCS #1 or SEC 1.",
);
pub(super) const FIELDS: &[Field] = &[FORMAT, PRIVATE_KEY_FORMAT];

/// The formats that a request selects. The default is PEM.
#[derive(Default)]
pub(super) struct Output {
    is_der: bool,
    is_bundle: bool,
    is_pkcs8: bool,
}

impl Output {
    /// Reads [`FIELDS`].
    pub fn read(request: &Request<'_>) -> Result<Self, RequestError> {
        let format = request.text(&FORMAT)?.unwrap_or_default();
        Ok(Self {
            is_der: format == "der",
            is_bundle: format == "pem_bundle",
            is_pkcs8: request
                .text(&PRIVATE_KEY_FORMAT)?
                .is_some_and(|format| format == "pkcs8"),
        })
    }

    pub fn encode(&self, label: &str, der: &[u8]) -> String {
        if self.is_der {
            STANDARD.encode(der)
        } else {
            pem::encode(label, der)
        }
    }

    pub fn certificate(&self, der: &[u8]) -> String {
        self.encode(pem::CERTIFICATE, der)
    }

    pub fn private_key(&self, key: &KeyPair) -> Result<String, RequestError> {
        if self.is_pkcs8 {
            return Ok(self.encode("PRIVATE KEY", key.private.expose()));
        }
        let (label, der) = key.traditional().ok_or(MALFORMED)?;
        Ok(self.encode(label, &der))
    }

    /// Sets `field` to an encoded certificate or CSR, and adds the private key if there is one. A
    /// bundle also includes `chain`.
    pub fn insert(
        &self,
        data: &mut Value,
        (field, encoded): (&str, String),
        key: Option<&KeyPair>,
        chain: &[String],
    ) -> Result<(), RequestError> {
        let private_key = key.map(|key| self.private_key(key)).transpose()?;
        data[field] = if self.is_bundle {
            private_key
                .iter()
                .chain([&encoded])
                .chain(chain)
                .map(String::as_str)
                .collect::<Vec<_>>()
                .join("\n")
                .into()
        } else {
            encoded.into()
        };
        if let Some((key, text)) = key.zip(private_key) {
            data["private_key"] = text.into();
            data["private_key_type"] = key.public_key()?.kind.name().into();
        }
        Ok(())
    }
}

/// Creates a reply from a JSON object, and erases the object's strings, which may hold a key.
pub(super) fn reply(mut data: Value, warnings: Vec<String>) -> Reply {
    // Enough for most responses, so that growing the buffer rarely leaves a copy behind.
    let mut text = Zeroizing::new(Vec::with_capacity(4 << 10));
    // Writing a JSON value to memory cannot fail.
    let _ = serde_json::to_writer(&mut *text, &data);
    for value in data
        .as_object_mut()
        .into_iter()
        .flat_map(|data| data.values_mut())
    {
        if let Value::String(text) = value {
            text.zeroize();
        }
    }
    Reply {
        data: text,
        warnings,
        ..Reply::default()
    }
}
