//! The mount's CA key: generating, importing, reading and deleting it.

use serde_json::json;
use tenure_core::request_error::RequestError;

use super::keys;
use crate::{
    Content,
    backend::{Endpoint, EndpointAuth, Reply, Verb},
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    records::Record,
    request::{Request, Scope},
    unsupported::Unsupported,
    x509::private_key::KeyPair,
};

/// Vault's error for a mount without a CA key. Clients match it.
pub const NO_CA: &str = "keys haven't been configured yet";
/// The name of the only record.
const NAME: &str = "ca";

const GENERATE: Field = Field::new(
    "generate_signing_key",
    FieldKind::Bool,
    "Whether to generate the key. Defaults to true if no key is given.",
);
const KEY_TYPE: Field = keys::KEY_TYPE.default(r#""ssh-rsa""#);
const PRIVATE_KEY: Field = Field::new(
    "private_key",
    FieldKind::Text,
    "The key to import, in OpenSSH or PEM format, without a passphrase.",
)
.secret()
.write_only()
.multiline();
const PUBLIC_KEY: Field = Field::new(
    "public_key",
    FieldKind::Text,
    "The public key of `private_key`, as in a `.pub` file. If omitted, it is derived.",
)
.holds(Content::KeyFile);

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(Verb::Read, "config/ca", read, "Read the CA's public key."),
    Endpoint {
        fields: &[GENERATE, KEY_TYPE, keys::KEY_BITS, PRIVATE_KEY, PUBLIC_KEY],
        unsupported: &[
            Unsupported::rejected(
                &["managed_key_id", "managed_key_name"],
                "the CA key must be stored in Tenure",
            ),
            Unsupported::ignored(&["issuer_name"]),
        ],
        ..Endpoint::new(
            Verb::Write,
            "config/ca",
            write,
            "Generate or import the CA key. Fails if the mount has one.",
        )
    },
    Endpoint::new(Verb::Delete, "config/ca", delete, "Delete the CA key."),
    Endpoint {
        caller: EndpointAuth::Unauthenticated,
        ..Endpoint::new(
            Verb::Read,
            "public_key",
            fetch,
            "Fetch the CA's public key as plain text.",
        )
    },
];

/// The stored CA key.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub(super) struct Ca {
    #[prost(message, required, tag = "1")]
    pub key: KeyPair,
    /// The public key in OpenSSH's format. An imported one keeps its comment.
    #[prost(string, tag = "2")]
    public_key: String,
}

impl Record for Ca {
    const KIND: u8 = 0;
}

impl Ca {
    pub fn load(scope: &Scope<'_>) -> Result<Self, RequestError> {
        scope.get(NAME)?.ok_or_else(|| RequestError::invalid(NO_CA))
    }

    fn to_reply(&self) -> Reply {
        Reply::json(json!({ "public_key": self.public_key }).to_string())
    }
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(Ca::load(request)?.to_reply())
}

fn fetch(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let ca: Ca = request.get(NAME)?.ok_or(NOT_FOUND)?;
    Ok(Reply::raw("text/plain", ca.public_key.into_bytes()))
}

fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete::<Ca>(NAME);
    Ok(Reply::default())
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    if request.get::<Ca>(NAME)?.is_some() {
        return Err(RequestError::invalid(
            "keys are already configured; delete them before reconfiguring",
        ));
    }

    let private = request
        .secret(&PRIVATE_KEY)?
        .filter(|key| !key.expose().is_empty());
    let public = request.text(&PUBLIC_KEY)?.filter(|key| !key.is_empty());
    let has_input = private.is_some() || public.is_some();
    let key = match (request.boolean(&GENERATE)?, private) {
        (Some(true), _) if has_input => {
            let problem = "cannot be combined with private_key or public_key";
            return Err(RequestError::argument(GENERATE.name, problem));
        }
        (_, Some(private)) => keys::import(request, &PRIVATE_KEY, private.expose())?,
        (None | Some(true), None) if !has_input => {
            KeyPair::generate_off_thread(request, keys::requested_kind(request, &KEY_TYPE)?)?
        }
        (_, None) => {
            let problem = "is required to import a key";
            return Err(RequestError::argument(PRIVATE_KEY.name, problem));
        }
    };

    let derived = keys::public_data(&key)?;
    let public_key = match public {
        None => keys::format_public(derived)?,
        // Hosts trust every line of the published text.
        Some(text) if text.trim().contains(['\r', '\n']) => {
            return Err(RequestError::argument(PUBLIC_KEY.name, "must be one line"));
        }
        Some(text) if keys::parse_public(&PUBLIC_KEY, &text)? != derived => {
            let problem = "does not belong to private_key";
            return Err(RequestError::argument(PUBLIC_KEY.name, problem));
        }
        Some(text) if text.split_whitespace().next() != Some(derived.algorithm().as_str()) => {
            let problem = "must start with the key's type, as in a .pub file";
            return Err(RequestError::argument(PUBLIC_KEY.name, problem));
        }
        Some(text) => text,
    };

    let ca = Ca { key, public_key };
    request.put(NAME, &ca)?;
    Ok(ca.to_reply())
}
