//! HTTP routes for root token generation: `sys/generate-root/…`. OpenBao's CLI calls
//! `sys/generate-root-token/…`, which returns the same fields inside the envelope.

use serde_json::{Value, json};
use tenure_proto::v1;

use super::{
    HttpCall,
    body::Input,
    keys::{route_reply, take_nonce, take_pgp_key, take_share},
    reply::Reply,
    route::{Route, delete, read, write},
};
use crate::error::Error;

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
        write("/v1/sys/generate-root/attempt"),
        write("/v1/sys/generate-root-token/attempt"),
    ];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            otp: input.fields.text("otp")?,
            pgp_key: take_pgp_key(&mut input.fields, "pgp_key")?,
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
        write("/v1/sys/generate-root/update"),
        write("/v1/sys/generate-root-token/update"),
    ];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            nonce: take_nonce(input)?,
            share: take_share(&mut input.fields)?,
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

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            nonce: take_nonce(input)?,
        })
    }
}
