//! HTTP routes that enable and disable recovery unseal: `sys/recovery-unseal/…`.

use serde_json::json;
use tenure_backends::fields::Field;
use tenure_proto::v1;

use super::{
    HttpCall,
    body::Input,
    key_fields,
    keys::route_reply,
    reply::Reply,
    route::{Route, delete, read, write},
};
use crate::error::Error;

fn status_reply(status: Option<v1::RecoveryUnsealStatus>, input: &Input) -> Reply {
    let status = status.unwrap_or_default();
    let fields = json!({
        "enabled": status.enabled,
        "started": status.started,
        "nonce": status.nonce,
        "progress": status.progress,
        "required": status.required,
    });
    route_reply(fields, input)
}

impl HttpCall for v1::GetRecoveryUnsealRequest {
    const ROUTES: &'static [Route] = &[read("/v1/sys/recovery-unseal")];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        status_reply(response.status, input)
    }
}

impl HttpCall for v1::StartRecoveryUnsealSetupRequest {
    const ROUTES: &'static [Route] = &[write("/v1/sys/recovery-unseal/attempt")];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        status_reply(response.status, input)
    }
}

impl HttpCall for v1::UpdateRecoveryUnsealSetupRequest {
    const ROUTES: &'static [Route] = &[write("/v1/sys/recovery-unseal/update")
        .with_help("Submits a recovery key share to enable recovery unseal.")];
    const FIELDS: &'static [Field] = key_fields::SUBMISSION;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            nonce: key_fields::nonce(input)?,
            share: key_fields::share(&input.fields)?,
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        status_reply(response.status, input)
    }
}

impl HttpCall for v1::CancelRecoveryUnsealSetupRequest {
    const ROUTES: &'static [Route] = &[delete("/v1/sys/recovery-unseal/attempt")];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }
}

impl HttpCall for v1::DisableRecoveryUnsealRequest {
    const ROUTES: &'static [Route] = &[delete("/v1/sys/recovery-unseal")];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }
}
