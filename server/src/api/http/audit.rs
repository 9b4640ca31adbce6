//! HTTP routes of `AuditService`: `sys/audit`, `sys/audit-hash` and `sys/config/auditing`.

use serde_json::{Map, Value, json};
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
                "type": device.r#type,
                "description": device.description,
                "options": device.options,
                "local": device.local.unwrap_or(true),
                "path": path,
            });
            (path, entry)
        });
        Reply::data_and_fields(devices.collect())
    }
}

impl HttpCall for v1::EnableAuditDeviceRequest {
    const ROUTES: &'static [Route] = &[write(DEVICE)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let path = path(input);
        let fields = &mut input.fields;
        Ok(Self {
            device: Some(v1::AuditDevice {
                path,
                r#type: fields.text("type")?,
                description: fields.text("description")?,
                options: fields.text_map("options")?.into_iter().collect(),
                local: fields.flag("local")?,
            }),
        })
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

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            path: path(input),
            input: input.fields.text("input")?,
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::data_and_fields(Map::from_iter([("hash".to_owned(), response.hash.into())]))
    }
}

impl HttpCall for v1::WriteAuditedHeaderRequest {
    const ROUTES: &'static [Route] = &[write(HEADER)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            header: Some(v1::AuditedHeader {
                name: path(input),
                hmac: input.fields.flag("hmac")?.unwrap_or(false),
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
            (name, json!({ "hmac": header.hmac }))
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
