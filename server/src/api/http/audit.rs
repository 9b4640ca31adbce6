//! HTTP routes of `AuditService`: `sys/audit`, `sys/audit-hash` and `sys/config/auditing`.

use serde_json::{Map, Value, json};
use tenure_backends::fields::{
    Field,
    FieldKind::{self, Bool, Text},
};
use tenure_proto::v1;

use super::{
    HttpCall,
    body::Input,
    reply::Reply,
    route::{Route, delete, read, write},
};
use crate::error::Error;

const DEVICE: &str = "/v1/sys/audit/{path...}";
const HEADERS: &str = "/v1/sys/config/auditing/request-headers";
const HEADER: &str = "/v1/sys/config/auditing/request-headers/{name}";

const TYPE: Field = Field::new("type", Text, "Device type: `file` or `stdout`.").required();
const DESCRIPTION: Field = Field::new("description", Text, "Human-readable description.");
const OPTIONS: Field = Field::new(
    "options",
    FieldKind::Map,
    "Device options: `file_path`, `hmac_accessor` and `prefix`.",
);
const LOCAL: Field = Field::new(
    "local",
    Bool,
    "Stored and returned for compatibility with Vault. It has no effect: every device belongs \
     to one node.",
)
.default("true");
const INPUT: Field = Field::new("input", Text, "String to hash.")
    .required()
    .secret();
const HMAC: Field = Field::new("hmac", Bool, "Hash the header's values in audit records.");

fn path(input: &Input) -> String {
    let path = input.capture().unwrap_or_default();
    path.strip_suffix('/').unwrap_or(path).to_owned()
}

impl HttpCall for v1::ListAuditDevicesRequest {
    const ROUTES: &'static [Route] = &[read("/v1/sys/audit")];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        let devices = response.devices.into_iter().map(|device| {
            let path = format!("{}/", device.path);
            let entry = json!({
                TYPE.name: device.r#type,
                DESCRIPTION.name: device.description,
                OPTIONS.name: device.options,
                LOCAL.name: device.local.unwrap_or(true),
                "path": path,
            });
            (path, entry)
        });
        Reply::data_and_fields(devices.collect())
    }
}

impl HttpCall for v1::EnableAuditDeviceRequest {
    const ROUTES: &'static [Route] = &[write(DEVICE)];
    const FIELDS: &'static [Field] = &[TYPE, DESCRIPTION, OPTIONS, LOCAL];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let path = path(input);
        let fields = &input.fields;
        Ok(Self {
            device: Some(v1::AuditDevice {
                path,
                r#type: fields.text(&TYPE)?,
                description: fields.text(&DESCRIPTION)?,
                options: fields.map(&OPTIONS)?,
                local: fields.optional_flag(&LOCAL)?,
            }),
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::no_content().with_warning_headers(response.warnings)
    }
}

impl HttpCall for v1::DisableAuditDeviceRequest {
    const ROUTES: &'static [Route] = &[delete(DEVICE)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self { path: path(input) })
    }
}

impl HttpCall for v1::HashAuditInputRequest {
    const ROUTES: &'static [Route] = &[write("/v1/sys/audit-hash/{path...}")];
    const FIELDS: &'static [Field] = &[INPUT];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            path: path(input),
            input: input.fields.text(&INPUT)?,
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::data_and_fields(Map::from_iter([("hash".to_owned(), response.hash.into())]))
    }
}

impl HttpCall for v1::WriteAuditedHeaderRequest {
    const ROUTES: &'static [Route] = &[write(HEADER)];
    const FIELDS: &'static [Field] = &[HMAC];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            header: Some(v1::AuditedHeader {
                name: path(input),
                hmac: input.fields.flag(&HMAC)?,
            }),
        })
    }
}

impl HttpCall for v1::ReadAuditedHeadersRequest {
    const ROUTES: &'static [Route] = &[read(HEADERS), read(HEADER)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self { name: path(input) })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        let headers = response.headers.into_iter().map(|header| {
            // Echo the name in the spelling that the client used.
            let name = input.capture().map_or(header.name, str::to_owned);
            (name, json!({ HMAC.name: header.hmac }))
        });
        let headers: Map<String, Value> = headers.collect();
        match input.pattern {
            HEADER => Reply::data_and_fields(headers),
            _ => Reply::data_and_fields(Map::from_iter([("headers".to_owned(), headers.into())])),
        }
    }
}

impl HttpCall for v1::DeleteAuditedHeaderRequest {
    const ROUTES: &'static [Route] = &[delete(HEADER)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self { name: path(input) })
    }
}
