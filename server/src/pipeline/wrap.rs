//! Response wrapping. The response is stored under a new single-use token, which is created in the
//! call's own transaction. The caller receives that token instead of the response.

use bytes::Bytes;
use http::HeaderName;
use tenure_core::{
    quota, token,
    types::{Accessor, Secret, Ttl, TtlRequest},
    wrapping::{self, WrappingToken},
};
use tenure_edge::listen::Applied;
use tenure_proto::v1;
use tonic::{Code, Extensions, metadata::MetadataMap};
use zeroize::Zeroizing;

use super::{AnyCall, CallResponse, Context, ListWindow, Pipeline, Planned};
use crate::{
    error::Error,
    operations::convert::{duration, timestamp},
    random::SystemRandom,
};

/// The header with which a client requests wrapping and sets the wrapping token's TTL.
pub static WRAP_TTL: HeaderName = HeaderName::from_static("x-vault-wrap-ttl");

/// A request's response wrapping settings.
#[derive(Clone, Debug)]
pub struct WrapSettings {
    /// The wrapping token's TTL.
    pub ttl: Ttl,
    /// The HTTP request's path below `/v1`, or empty for a gRPC request.
    pub path: String,
}

/// The path of an HTTP request, below `/v1`.
#[derive(Clone)]
pub struct HttpPath(pub String);

impl WrapSettings {
    /// Reads the wrapping settings from a request. Returns `None` if it does not request wrapping.
    ///
    /// # Errors
    /// The header is not a valid TTL.
    pub fn from_request(
        metadata: &MetadataMap,
        extensions: &Extensions,
    ) -> Result<Option<Self>, Error> {
        let Some(requested) = metadata.as_ref().get(&WRAP_TTL) else {
            return Ok(None);
        };
        let requested = requested.to_str().unwrap_or("?").trim();
        let requested = requested
            .parse::<TtlRequest>()
            .map_err(|error| Error::invalid_argument(format!("{WRAP_TTL}: {error}")))?;
        let path = extensions.get::<HttpPath>();
        Ok(requested.requested().map(|ttl| Self {
            ttl,
            path: path.map(|path| path.0.clone()).unwrap_or_default(),
        }))
    }
}

/// A response to render as HTTP JSON, with the request details that rendering needs.
pub struct ResponseToRender<'a> {
    /// The gRPC method path of the call.
    pub method: &'static str,
    /// The requested path, below `/v1`.
    pub path: &'a str,
    /// The requested range of a list.
    pub window: &'a ListWindow,
    /// The response.
    pub response: CallResponse,
}

/// A response in its HTTP JSON form.
pub struct RenderedResponse {
    /// The text of a JSON object.
    pub json: Zeroizing<Vec<u8>>,
    /// The accessor of the token or other credential in the response, or empty if there is none.
    pub accessor: String,
}

/// Renders a response as HTTP JSON. Returns `None` if it has no content to wrap.
pub type Render = fn(ResponseToRender<'_>) -> Result<Option<RenderedResponse>, Error>;

/// Everything needed to wrap one call's response.
pub(super) struct ResponseWrapper {
    ttl: Ttl,
    path: String,
    method: &'static str,
    window: ListWindow,
    render: Render,
}

impl ResponseWrapper {
    /// Returns the uncommitted writes that create a wrapping token for a response, and the wrapped
    /// response. An empty response is returned unwrapped.
    pub(super) fn wrap(
        &self,
        token_context: token::Context<'_>,
        response: CallResponse,
    ) -> Result<Planned<CallResponse>, Error> {
        let response = response.into_bytes();
        match self.render(response.clone())? {
            Some(rendered) => self.create_wrapping_token(token_context, &rendered),
            None => Ok(Planned::read_only(CallResponse::encoded(response))),
        }
    }

    fn render(&self, response: Bytes) -> Result<Option<RenderedResponse>, Error> {
        (self.render)(ResponseToRender {
            method: self.method,
            path: &self.path,
            window: &self.window,
            response: CallResponse::encoded(response),
        })
    }

    fn create_wrapping_token(
        &self,
        token_context: token::Context<'_>,
        rendered: &RenderedResponse,
    ) -> Result<Planned<CallResponse>, Error> {
        let stored = to_cubbyhole(&rendered.json)?;
        let created = wrapping::wrap(
            token_context,
            &self.path,
            self.ttl,
            stored,
            &mut SystemRandom,
        )?;
        let info = v1::WrapInfo {
            wrapped_accessor: rendered.accessor.clone(),
            ..wrap_info(created.response)
        };
        Ok(Planned::new(created.txn, CallResponse::wrapped(info)))
    }
}

impl Pipeline {
    /// Returns the wrapper for a call's response, if the caller requested wrapping.
    pub(super) fn wrapping(
        &self,
        call: &dyn AnyCall,
        context: &Context,
    ) -> Option<ResponseWrapper> {
        let wrap = context.wrap.as_ref()?;
        Some(ResponseWrapper {
            ttl: wrap.ttl,
            path: match wrap.path.as_str() {
                "" => call.path(),
                path => path.trim_end_matches('/').to_owned(),
            },
            method: call.kind().method,
            window: context.options.list.window.clone(),
            render: self.render,
        })
    }

    /// Adds wrapping to a call's plan (its uncommitted writes and its response), if the caller
    /// requested it.
    pub(super) fn wrap(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        token_context: token::Context<'_>,
        planned: Planned<CallResponse>,
    ) -> Result<Planned<CallResponse>, Error> {
        let Some(wrapping) = self.wrapping(call, context) else {
            return Ok(planned);
        };

        // An effect (work on this node) produces its response after the commit, and that response
        // is wrapped separately then. That second commit can fail and lose the response, so
        // responses that cannot be requested again, such as key shares and root tokens, cannot be
        // wrapped.
        if self.has_effect(call, context) {
            if self.state.node.is_active() && call.share_charge().is_none() {
                return Ok(planned);
            }
            return Err(wrapping_unsupported());
        }

        let wrapped = wrapping.wrap(token_context, planned.response)?;
        let mut txn = planned.txn;
        txn.append(wrapped.txn);
        Ok(Planned {
            txn,
            response: wrapped.response,
            after_commit: planned.after_commit,
        })
    }

    /// Wraps the response of a node-local effect, in a separate transaction.
    pub(super) async fn wrap_effect(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        response: CallResponse,
    ) -> Result<CallResponse, Error> {
        let Some(wrapping) = self.wrapping(call, context) else {
            return Ok(response);
        };
        let response = response.into_bytes();
        let Some(rendered) = wrapping.render(response.clone())? else {
            return Ok(CallResponse::encoded(response));
        };

        let namespace = context.planned_namespace()?;
        let mut wrapped = None;
        let committed = self.state.commit(context.deadline, |root| {
            root.in_namespace(&namespace, |token_context| {
                let mut planned = wrapping.create_wrapping_token(token_context, &rendered)?;
                quota::update_lease_counts(token_context, &mut planned.txn, &mut SystemRandom)?;
                wrapped = Some(planned.response);
                Ok(Some(planned.txn))
            })
        });

        // The effect has already happened.
        committed.await.map_err(|error| Error {
            applied: Applied::Maybe,
            ..error.after_commit()
        })?;
        wrapped.ok_or_else(|| Error::internal("the wrapped response was lost"))
    }
}

/// Converts a new wrapping token to the `WrapInfo` that the caller receives.
pub fn wrap_info(created: WrappingToken) -> v1::WrapInfo {
    v1::WrapInfo {
        token: created.token.expose().to_owned(),
        accessor: created
            .accessor
            .as_ref()
            .map_or("", Accessor::as_str)
            .to_owned(),
        ttl: Some(duration(created.info.ttl)),
        creation_time: Some(timestamp(created.info.creation_time)),
        creation_path: created.info.creation_path,
        wrapped_accessor: String::new(),
        warnings: Vec::new(),
    }
}

/// Returns the error for a call whose response cannot be wrapped.
pub fn wrapping_unsupported() -> Error {
    let message = "the response to this request cannot be wrapped";
    Error::new(Code::Unimplemented, "NOT_OFFERED", message)
}

/// Encodes a response as older clients read it from `cubbyhole/response`: a JSON string in the
/// `response` field.
fn to_cubbyhole(json: &[u8]) -> Result<Secret<Vec<u8>>, Error> {
    let text = std::str::from_utf8(json).ok();
    let text = text.and_then(|text| serde_json::to_string(text).ok());
    let text = Zeroizing::new(
        text.ok_or_else(|| Error::internal("the response to wrap is not valid UTF-8"))?,
    );
    Ok(Secret::new(
        [br#"{"response":"#, text.as_bytes(), b"}"].concat(),
    ))
}

/// Extracts the response from its cubbyhole form.
///
/// # Errors
/// The stored value is malformed.
pub fn from_cubbyhole(stored: &Secret<Vec<u8>>) -> Result<Zeroizing<Vec<u8>>, Error> {
    let text = stored.expose().strip_prefix(br#"{"response":"#);
    let text = text.and_then(|text| text.strip_suffix(b"}"));
    let text = text
        .and_then(|text| serde_json::from_slice::<String>(text).ok())
        .ok_or_else(|| Error::internal("failed to decode the wrapped response"))?;
    Ok(Zeroizing::new(text.into_bytes()))
}

impl CallResponse {
    /// Rebuilds a forwarded or saved response from its body, or from its encoded `WrapInfo` if that
    /// is not empty.
    ///
    /// # Errors
    /// The `WrapInfo` cannot be decoded.
    pub fn from_parts(body: Bytes, wrap_info: Bytes) -> Result<Self, Error> {
        if wrap_info.is_empty() {
            return Ok(Self::encoded(body));
        }
        let info = prost::Message::decode(wrap_info);
        info.map(Self::wrapped)
            .map_err(|_| Error::internal("failed to decode the wrapping details of a response"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cubbyhole_form_round_trips() {
        let json = "{\"data\":{\"a\":\"\\\"ü\\n\",\"n\":1.50}}";
        let stored = to_cubbyhole(json.as_bytes()).ok().unwrap();
        let parsed: serde_json::Value = serde_json::from_slice(stored.expose()).unwrap();
        assert_eq!(parsed["response"], json);
        let decoded = from_cubbyhole(&stored).ok().unwrap();
        assert_eq!(*decoded, json.as_bytes());
    }

    #[test]
    fn wrap_ttl_is_parsed_like_other_durations() {
        let parse_ttl = |text: &'static str| {
            let mut metadata = MetadataMap::new();
            metadata.insert(WRAP_TTL.as_str(), text.parse().unwrap());
            let wrap = WrapSettings::from_request(&metadata, &Extensions::new())
                .map_err(|error| error.reason);
            wrap.map(|wrap| wrap.map(|wrap| wrap.ttl.as_seconds()))
        };
        assert_eq!(
            [parse_ttl("60"), parse_ttl("5m"), parse_ttl(" 60s ")],
            [Ok(Some(60)), Ok(Some(300)), Ok(Some(60))]
        );
        assert_eq!(
            [parse_ttl(""), parse_ttl("0"), parse_ttl("0s")],
            [Ok(None), Ok(None), Ok(None)]
        );
        assert_eq!(parse_ttl("500ms"), Ok(Some(1)));
        for invalid in ["soon", "-5s", "-1", "1.5"] {
            assert_eq!(parse_ttl(invalid), Err("INVALID_ARGUMENT"), "{invalid}");
        }
    }
}
