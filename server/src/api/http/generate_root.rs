//! HTTP routes for root token generation: `sys/generate-root/…`. OpenBao's CLI calls
//! `sys/generate-root-token/…`, which returns the same fields inside the envelope.

use serde_json::{Value, json};
use tenure_backends::fields::{Field, FieldKind::Text};
use tenure_proto::v1;

use super::{
    HttpCall,
    body::Input,
    key_fields::{self, NONCE},
    keys::route_reply,
    reply::Reply,
    route::{Route, delete, read, write},
};
use crate::error::Error;

const SUBMIT: &str = "Submits a key share to generate a root token.";
const ENCODED_TOKEN: &[&str] = &["encoded_token", "encoded_root_token"];

const OTP: Field = Field::new(
    "otp",
    Text,
    "One-time password that encodes the token. Without it or `pgp_key`, the server generates \
     one.",
)
.secret();
const PGP_KEY: Field = Field::new(
    "pgp_key",
    Text,
    "OpenPGP public key to encrypt the token with, instead of a one-time password.",
)
.restricts()
.multiline();

fn root_fields(status: Option<v1::GenerateRootStatus>) -> Value {
    let status = status.unwrap_or_default();
    json!({
        "started": status.started,
        "nonce": status.nonce,
        "progress": status.progress,
        "required": status.required,
        "complete": false,
        "encoded_token": "",
        "encoded_root_token": "",
        "pgp_fingerprint": status.pgp_fingerprint,
        "otp": "",
        "otp_length": status.otp_length,
    })
}

impl HttpCall for v1::StartGenerateRootRequest {
    const ROUTES: &'static [Route] = &[
        write("/v1/sys/generate-root/attempt").with_shown_once(&["otp"]),
        write("/v1/sys/generate-root-token/attempt").with_shown_once(&["otp"]),
    ];
    const FIELDS: &'static [Field] = &[OTP, PGP_KEY];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            otp: input.fields.text(&OTP)?,
            pgp_key: key_fields::pgp_key(&input.fields, &PGP_KEY)?,
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        let mut fields = root_fields(response.status);
        fields["otp"] = response.otp.into();
        route_reply(fields, input)
    }
}

impl HttpCall for v1::GetGenerateRootRequest {
    const ROUTES: &'static [Route] = &[
        read("/v1/sys/generate-root/attempt"),
        read("/v1/sys/generate-root-token/attempt"),
    ];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        route_reply(root_fields(response.status), input)
    }
}

impl HttpCall for v1::UpdateGenerateRootRequest {
    const ROUTES: &'static [Route] = &[
        write("/v1/sys/generate-root/update")
            .with_shown_once(ENCODED_TOKEN)
            .with_help(SUBMIT),
        write("/v1/sys/generate-root-token/update")
            .with_shown_once(ENCODED_TOKEN)
            .with_help(SUBMIT),
    ];
    const FIELDS: &'static [Field] = key_fields::SUBMISSION;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            nonce: key_fields::nonce(input)?,
            share: key_fields::share(&input.fields)?,
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        let mut fields = root_fields(response.status);
        fields["complete"] = response.complete.into();
        fields["encoded_root_token"] = response.encoded_token.clone().into();
        fields["encoded_token"] = response.encoded_token.into();
        route_reply(fields, input)
    }
}

impl HttpCall for v1::CancelGenerateRootRequest {
    const ROUTES: &'static [Route] = &[
        delete("/v1/sys/generate-root/attempt"),
        delete("/v1/sys/generate-root-token/attempt"),
    ];
    const FIELDS: &'static [Field] = &[NONCE];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            nonce: key_fields::nonce(input)?,
        })
    }
}
