//! HTTP routes for logical paths. A path without a dedicated route goes to the backend that is
//! mounted there. Request and response data pass through as JSON text, which only the backend
//! interprets.

use http::StatusCode;
use serde_json::json;
use tenure_backends::unsupported::Unsupported;
use tenure_core::types::limits::PAGE_ROWS_MAX;
use tenure_proto::v1;
use tonic::Code;

use super::{
    HttpCall,
    body::{Input, json_text},
    ocsp,
    reply::Reply,
    route::{LOGICAL, Route, delete, list, patch, read, scan, write},
    seconds, token, unsupported,
};
use crate::error::Error;

/// The content type of a PATCH.
const MERGE_PATCH: &[u8] = b"application/merge-patch+json";

fn path(input: &Input) -> String {
    input.capture().unwrap_or_default().to_owned()
}

impl HttpCall for v1::ReadRequest {
    const ROUTES: &'static [Route] = &[read(LOGICAL)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let path = path(input);
        if path.ends_with('/') {
            // A directory has no value of its own.
            return Err(Error::new(Code::NotFound, "SECRET_NOT_FOUND", ""));
        }
        // Take the query, because the backend itself checks for unknown parameters.
        let data = std::mem::take(&mut input.query).to_json();
        Ok(Self {
            path,
            data,
            request_id: std::mem::take(&mut input.request_id),
        })
    }

    fn to_reply(mut response: Self::Answer, _input: &Input) -> Reply {
        if let Some(raw) = response.raw.take() {
            return Reply::raw(raw);
        }
        if let Some(auth) = response.auth.take() {
            return token::login_reply(auth, std::mem::take(&mut response.warnings));
        }
        let data = std::mem::take(&mut response.data);
        let ttl_seconds = seconds(response.lease_duration.as_ref());
        let lease = std::mem::take(&mut response.lease_id);
        let reply = Reply::json_data(data, ttl_seconds, std::mem::take(&mut response.warnings));
        let reply = reply.with_lease(lease, response.renewable);
        if response.deleted {
            reply.not_found()
        } else {
            reply
        }
    }
}

impl HttpCall for v1::ListRequest {
    const ROUTES: &'static [Route] = &[list(LOGICAL)];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::LIST_SECRETS;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        input.window = input.query.window()?;
        Ok(Self {
            path: path(input),
            page_size: u32::try_from(PAGE_ROWS_MAX).unwrap_or(u32::MAX),
            page_token: String::new(),
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        Reply::detailed_list(
            response.keys,
            &response.key_info,
            &input.window,
            response.warnings,
        )
    }
}

impl HttpCall for v1::ScanRequest {
    const ROUTES: &'static [Route] = &[scan(LOGICAL)];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::LIST_SECRETS;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        input.window = input.query.window()?;
        Ok(Self {
            path: path(input),
            page_size: u32::try_from(PAGE_ROWS_MAX).unwrap_or(u32::MAX),
            page_token: String::new(),
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        if response.keys.is_empty() {
            // As in Vault and OpenBao, an empty scan is a 200, although an empty list is a 404.
            Reply::data(json!({}))
        } else {
            Reply::list(response.keys, &input.window, response.warnings)
        }
    }
}

/// Returns the reply to a write, which has no body unless there are data or warnings.
fn write_reply(data: Vec<u8>, warnings: Vec<String>) -> Reply {
    if data.is_empty() {
        Reply::no_content_or_warnings(warnings)
    } else {
        Reply::json_data(data, 0, warnings)
    }
}

impl HttpCall for v1::WriteRequest {
    const ROUTES: &'static [Route] = &[write(LOGICAL)];
    const TAKES_BYTES: bool = true;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let path = path(input);
        let content_type = input.content_type.as_ref();
        let data = match ocsp::post_data(&path, content_type, &input.bytes) {
            Some(data) => data,
            None => json_text(content_type, &input.bytes)?.to_vec(),
        };
        Ok(Self {
            path,
            data,
            request_id: std::mem::take(&mut input.request_id),
        })
    }

    fn to_reply(mut response: Self::Answer, _input: &Input) -> Reply {
        if let Some(raw) = response.raw.take() {
            return Reply::raw(raw);
        }

        let warnings = std::mem::take(&mut response.warnings);
        if let Some(auth) = response.auth.take() {
            return token::login_reply(auth, warnings);
        }

        if !response.lease_id.is_empty() {
            let ttl_seconds = seconds(response.lease_duration.as_ref());
            let reply = Reply::json_data(std::mem::take(&mut response.data), ttl_seconds, warnings);
            return reply.with_lease(std::mem::take(&mut response.lease_id), response.renewable);
        }

        let reply = write_reply(std::mem::take(&mut response.data), warnings);
        let reply = reply.with_accessor(std::mem::take(&mut response.accessor));
        let status = u16::try_from(response.partial_status).unwrap_or_default();
        match StatusCode::from_u16(status) {
            Ok(status) => reply.with_status(status),
            // The status is 0 if no batch item failed.
            Err(_) => reply,
        }
    }
}

impl HttpCall for v1::PatchRequest {
    const ROUTES: &'static [Route] = &[patch(LOGICAL)];
    const TAKES_BYTES: bool = true;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let content_type = input
            .content_type
            .as_ref()
            .map(|content_type| content_type.as_bytes());
        let content_type =
            content_type.and_then(|content_type| content_type.split(|byte| *byte == b';').next());
        let is_patch = content_type.is_some_and(|content_type| {
            content_type.trim_ascii().eq_ignore_ascii_case(MERGE_PATCH)
        });
        if !is_patch {
            let message = "a PATCH request must have the content type application/merge-patch+json";
            let reason = "UNSUPPORTED_MEDIA_TYPE";
            return Err(Error::new(Code::InvalidArgument, reason, message));
        }

        Ok(Self {
            path: path(input),
            data: json_text(None, &input.bytes)?.to_vec(),
            request_id: std::mem::take(&mut input.request_id),
        })
    }

    fn to_reply(mut response: Self::Answer, _input: &Input) -> Reply {
        let data = std::mem::take(&mut response.data);
        write_reply(data, std::mem::take(&mut response.warnings))
    }
}

impl HttpCall for v1::DeleteRequest {
    const ROUTES: &'static [Route] = &[delete(LOGICAL)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            path: path(input),
            request_id: std::mem::take(&mut input.request_id),
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::no_content_or_warnings(response.warnings)
    }
}
