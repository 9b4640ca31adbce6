//! HTTP routes of `WrappingService` (`sys/wrapping/…`), and the rendering of responses into the
//! JSON that is stored for unwrapping.

use serde_json::json;
use tenure_backends::fields::{Field, FieldKind::Text};
use tenure_proto::{Rpc, v1};

use super::{
    HttpCall,
    body::{Input, json_text},
    reply::Reply,
    route::{Route, read, write},
    route_table::find_by_method,
    seconds, time, token,
    token_data::with_namespace_path,
};
use crate::{
    error::Error,
    pipeline::wrap::{RenderedResponse, ResponseToRender, wrapping_unsupported},
};

const TOKEN: Field = Field::new("token", Text, "The wrapping token.").secret();

/// Renders a response for wrapping, in the format of its call's HTTP route. If no route matches the
/// call's path, uses the call's first route.
pub fn render(response: ResponseToRender<'_>) -> Result<Option<RenderedResponse>, Error> {
    // Over HTTP, a login is a write to a mount path, so it has no route of its own.
    if response.method == v1::LoginRequest::METHOD {
        let login: v1::LoginResponse = response.response.into_message()?;
        let auth = login.auth.unwrap_or_default();
        return Ok(token::login_reply(auth, login.warnings).into_rendered());
    }
    let path = format!("/v1/{}", response.path);
    let (binding, pattern, captures) =
        find_by_method(response.method, &path).ok_or_else(wrapping_unsupported)?;
    let input = Input {
        pattern,
        captures,
        window: response.window.clone(),
        ..Input::default()
    };
    let reply = (binding.reply)(response.response, &input)?;
    Ok(reply.into_rendered())
}

impl HttpCall for v1::WrapRequest {
    const ROUTES: &'static [Route] = &[write("/v1/sys/wrapping/wrap").with_shown_once(&["token"])];
    const FIELDS: &'static [Field] = &[Field::others("Data to wrap.").secret()];
    const TAKES_BYTES: bool = true;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            data: json_text(input.content_type.as_ref(), &input.bytes)?.to_vec(),
        })
    }

    fn to_reply(mut response: Self::Answer, _input: &Input) -> Reply {
        Reply::json_data(std::mem::take(&mut response.data), 0, Vec::new())
    }
}

impl HttpCall for v1::UnwrapRequest {
    const ROUTES: &'static [Route] = &[write("/v1/sys/wrapping/unwrap").with_shown_once(&["*"])];
    const FIELDS: &'static [Field] = &[TOKEN];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let token = input.fields.identifier(&TOKEN)?;
        Ok(Self { token })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::from_rendered(&response.response)
    }
}

impl HttpCall for v1::LookupWrappingRequest {
    const ROUTES: &'static [Route] = &[
        write("/v1/sys/wrapping/lookup"),
        read("/v1/sys/wrapping/lookup"),
    ];
    const FIELDS: &'static [Field] = &[TOKEN];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let token = match input.query.get(&TOKEN) {
            Some(token) => token.trim().to_owned(),
            None => input.fields.identifier(&TOKEN)?,
        };
        Ok(Self { token })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        let data = json!({
            "creation_path": response.creation_path,
            "creation_time": time(response.creation_time.as_ref()),
            "creation_ttl": seconds(response.creation_ttl.as_ref()),
        });
        Reply::data(with_namespace_path(data, &response.namespace_path))
    }
}

impl HttpCall for v1::RewrapRequest {
    const ROUTES: &'static [Route] =
        &[write("/v1/sys/wrapping/rewrap").with_shown_once(&["token"])];
    const FIELDS: &'static [Field] = &[TOKEN];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let token = input.fields.identifier(&TOKEN)?;
        Ok(Self { token })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::wrapped(response.wrap_info.unwrap_or_default())
    }
}
