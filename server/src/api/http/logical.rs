//! HTTP routes for logical paths. A path without a dedicated route goes to the backend that is
//! mounted there. Request and response data pass through as JSON text, which only the backend
//! interprets.

use http::StatusCode;
use serde_json::{Map, Value, json};
use tenure_backends::unsupported::Unsupported;
use tenure_core::types::limits::PAGE_ROWS_MAX;
use tenure_proto::v1;
use tonic::Code;

use super::{
    HttpCall,
    body::{Input, OPERATION_PARAMETERS, Pairs, json_text},
    envelope::Reply,
    route::{LOGICAL, Route, delete, list, patch, read, scan, write},
    seconds, token, unsupported,
};
use crate::error::Error;

/// The content type of a PATCH.
const MERGE_PATCH: &[u8] = b"application/merge-patch+json";
/// The first segment of the cubbyhole.
const CUBBYHOLE: &str = "cubbyhole";

fn path(input: &Input) -> String {
    input.capture().unwrap_or_default().to_owned()
}

/// Converts a read's query parameters to a JSON object. A repeated parameter becomes an array.
pub fn parameters(query: &Pairs) -> Vec<u8> {
    let mut fields: Map<String, Value> = Map::new();
    for (name, value) in query
        .iter()
        .filter(|(name, _)| !OPERATION_PARAMETERS.contains(name))
    {
        match fields.get_mut(name) {
            None => drop(fields.insert(name.to_owned(), value.into())),
            Some(Value::Array(items)) => items.push(value.into()),
            Some(first) => *first = Value::from(vec![first.take(), value.into()]),
        }
    }
    match fields.is_empty() {
        true => Vec::new(),
        false => Value::from(fields).to_string().into_bytes(),
    }
}

impl HttpCall for v1::ReadRequest {
    const ROUTES: &'static [Route] = &[read(LOGICAL)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let path = path(input);
        if path.ends_with('/') {
            // A directory has no value of its own.
            return Err(Error::new(Code::NotFound, "SECRET_NOT_FOUND", ""));
        }
        // The backend reviews the parameters.
        let data = parameters(&std::mem::take(&mut input.query));
        Ok(Self {
            path,
            data,
            request_id: std::mem::take(&mut input.request_id),
        })
    }

    fn to_reply(mut answer: Self::Answer, _input: &Input) -> Reply {
        let data = std::mem::take(&mut answer.data);
        let after = seconds(answer.lease_duration.as_ref());
        let lease = std::mem::take(&mut answer.lease_id);
        let reply = Reply::text(data, after, std::mem::take(&mut answer.warnings));
        let reply = reply.on_lease(lease, answer.renewable);
        match answer.deleted {
            true => reply.not_found(),
            false => reply,
        }
    }
}

/// Returns whether a path is in the cubbyhole, whose lists ignore `after` and `limit`.
fn is_cubbyhole(path: &str) -> bool {
    path.split('/').next() == Some(CUBBYHOLE)
}

impl HttpCall for v1::ListRequest {
    const ROUTES: &'static [Route] = &[list(LOGICAL)];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::LIST_SECRETS;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let window = input.query.window();
        if !is_cubbyhole(&path(input)) {
            input.window = window?;
        }
        Ok(Self {
            path: path(input),
            page_size: u32::try_from(PAGE_ROWS_MAX).unwrap_or(u32::MAX),
            page_token: String::new(),
        })
    }

    fn to_reply(mut answer: Self::Answer, input: &Input) -> Reply {
        if is_cubbyhole(&path(input)) && input.query.window().is_ok_and(|part| !part.is_all()) {
            let warning = "after and limit are ignored for cubbyhole lists";
            answer.warnings.push(warning.to_owned());
        }
        Reply::list(answer.keys, &input.window, answer.warnings)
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

    fn to_reply(answer: Self::Answer, input: &Input) -> Reply {
        match answer.keys.is_empty() {
            // As in Vault and OpenBao, an empty scan is a 200, although an empty list is a 404.
            true => Reply::data(json!({})),
            false => Reply::list(answer.keys, &input.window, answer.warnings),
        }
    }
}

/// Returns the reply to a write, which has no body unless there are data or warnings.
fn written(data: Vec<u8>, warnings: Vec<String>) -> Reply {
    match data.is_empty() {
        true => Reply::done_with(warnings),
        false => Reply::text(data, 0, warnings),
    }
}

impl HttpCall for v1::WriteRequest {
    const ROUTES: &'static [Route] = &[write(LOGICAL)];
    const TAKES_BYTES: bool = true;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            path: path(input),
            data: json_text(input.content_type.as_ref(), &input.bytes)?.to_vec(),
            request_id: std::mem::take(&mut input.request_id),
        })
    }

    fn to_reply(mut answer: Self::Answer, _input: &Input) -> Reply {
        let warnings = std::mem::take(&mut answer.warnings);
        if let Some(auth) = answer.auth.take() {
            return token::login(auth, warnings);
        }
        if !answer.lease_id.is_empty() {
            let life = seconds(answer.lease_duration.as_ref());
            let reply = Reply::text(std::mem::take(&mut answer.data), life, warnings);
            return reply.on_lease(std::mem::take(&mut answer.lease_id), answer.renewable);
        }
        let reply = written(std::mem::take(&mut answer.data), warnings);
        let status = u16::try_from(answer.partial_status).unwrap_or_default();
        match StatusCode::from_u16(status) {
            Ok(status) => reply.in_part(status),
            // The status is 0 if no batch item failed.
            Err(_) => reply,
        }
    }
}

impl HttpCall for v1::PatchRequest {
    const ROUTES: &'static [Route] = &[patch(LOGICAL)];
    const TAKES_BYTES: bool = true;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let kind = input.content_type.as_ref().map(|kind| kind.as_bytes());
        let kind = kind.and_then(|kind| kind.split(|byte| *byte == b';').next());
        let is_patch = kind.is_some_and(|kind| kind.trim_ascii().eq_ignore_ascii_case(MERGE_PATCH));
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

    fn to_reply(mut answer: Self::Answer, _input: &Input) -> Reply {
        let data = std::mem::take(&mut answer.data);
        written(data, std::mem::take(&mut answer.warnings))
    }
}

impl HttpCall for v1::DeleteRequest {
    const ROUTES: &'static [Route] = &[delete(LOGICAL)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self { path: path(input) })
    }

    fn to_reply(answer: Self::Answer, _input: &Input) -> Reply {
        Reply::done_with(answer.warnings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_texts_and_lists_of_them() {
        for (query, wanted) in [
            ("", ""),
            ("list=false&scan=false", ""),
            ("version=2", r#"{"version":"2"}"#),
            ("a=1&b=%22&a=2&a=3", r#"{"a":["1","2","3"],"b":"\""}"#),
        ] {
            let query = Pairs::of_query(query).ok().unwrap();
            assert_eq!(parameters(&query), wanted.as_bytes());
        }
    }
}
