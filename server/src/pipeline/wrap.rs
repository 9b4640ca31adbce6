//! Response wrapping: what a call answers waits behind a fresh token, made in the transaction of the call. Its
//! caller is given that token, and nothing of the answer.

use bytes::Bytes;
use tenure_core::{
    quota, token,
    types::{Accessor, Secret, Ttl, TtlRequest},
    wrapping::{self, Wrapped},
};
use tenure_edge::listen::Applied;
use tenure_proto::v1;
use tonic::{Code, Extensions, metadata::MetadataMap};
use zeroize::Zeroizing;

use super::{Answer, AnyCall, Context, ListWindow, Pipeline, Planned};
use crate::{
    error::Error,
    operations::convert::{duration, timestamp},
    random::SystemRandom,
};

/// By this a client asks for a wrapped answer, and says for how long it waits.
pub const WRAP_TTL: &str = "x-vault-wrap-ttl";

/// How the answer to a call is to be wrapped.
#[derive(Clone, Debug)]
pub struct Wrap {
    /// How long its token lives.
    pub ttl: Ttl,
    /// The path of the HTTP request, below `/v1`; empty: there was none.
    pub path: String,
}

/// The path of an HTTP request, below `/v1`.
#[derive(Clone)]
pub struct HttpPath(pub String);

impl Wrap {
    /// What a request says of it.
    ///
    /// # Errors
    /// It names no time to live.
    pub fn of(metadata: &MetadataMap, extensions: &Extensions) -> Result<Option<Self>, Error> {
        let Some(asked) = metadata.get(WRAP_TTL) else {
            return Ok(None);
        };
        let asked = asked.to_str().unwrap_or("?").trim();
        let asked = asked
            .parse::<TtlRequest>()
            .map_err(|error| Error::invalid_argument(format!("{WRAP_TTL}: {error}")))?;
        let path = extensions.get::<HttpPath>();
        Ok(asked.asked().map(|ttl| Self {
            ttl,
            path: path.map(|path| path.0.clone()).unwrap_or_default(),
        }))
    }
}

/// An answer whose request is gone, and which is to be told as over HTTP.
pub struct ResponseToRender<'a> {
    /// The path of the method that it answers.
    pub method: &'static str,
    /// The path that was asked for, below `/v1`.
    pub path: &'a str,
    /// What of a list was asked for.
    pub window: &'a ListWindow,
    /// The answer.
    pub answer: Answer,
}

/// An answer as HTTP gives it.
pub struct RenderedResponse {
    /// The text of a JSON object.
    pub json: Zeroizing<Vec<u8>>,
    /// Accessor of the token in it; empty: there is none.
    pub accessor: String,
}

/// Tells an answer as over HTTP. `None`: it says nothing that could be wrapped.
pub type Render = fn(ResponseToRender<'_>) -> Result<Option<RenderedResponse>, Error>;

/// How the answer to one call is put behind a token.
pub(super) struct Wrapping {
    ttl: Ttl,
    path: String,
    method: &'static str,
    window: ListWindow,
    render: Render,
}

impl Wrapping {
    /// What it takes to wrap an answer, and where that waits then. One that says nothing stays as it is.
    pub(super) fn wrap(
        &self,
        judged_by: token::Context<'_>,
        answer: Answer,
    ) -> Result<Planned<Answer>, Error> {
        let answer = answer.into_bytes();
        match self.render(answer.clone())? {
            Some(rendered) => self.behind_token(judged_by, &rendered),
            None => Ok(Planned::answer(Answer::encoded(answer))),
        }
    }

    fn render(&self, answer: Bytes) -> Result<Option<RenderedResponse>, Error> {
        (self.render)(ResponseToRender {
            method: self.method,
            path: &self.path,
            window: &self.window,
            answer: Answer::encoded(answer),
        })
    }

    fn behind_token(
        &self,
        judged_by: token::Context<'_>,
        rendered: &RenderedResponse,
    ) -> Result<Planned<Answer>, Error> {
        let response = in_cubbyhole(&rendered.json)?;
        let made = wrapping::wrap(judged_by, &self.path, self.ttl, response, &mut SystemRandom)?;
        let info = v1::WrapInfo {
            wrapped_accessor: rendered.accessor.clone(),
            ..wrap_info(made.response)
        };
        Ok(Planned {
            txn: made.txn,
            answer: Answer::wrapped(info),
        })
    }
}

impl Pipeline {
    /// How the answer to a call is to be wrapped, if its caller asks for that.
    pub(super) fn wrapping(&self, call: &dyn AnyCall, context: &Context) -> Option<Wrapping> {
        let wrap = context.wrap.as_ref()?;
        Some(Wrapping {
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

    /// Puts the answer of a planned call behind a token, if its caller asks for that.
    pub(super) fn wrap(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        judged_by: token::Context<'_>,
        planned: Planned<Answer>,
    ) -> Result<Planned<Answer>, Error> {
        let Some(wrapping) = self.wrapping(call, context) else {
            return Ok(planned);
        };
        // Its answer comes once the transaction stands, and is put behind a token then. That may fail: shares and root
        // tokens, which nobody could ask for again, don't wait so.
        if self.has_effect(call, context) {
            return match self.state.node.is_active() && call.ration().is_none() {
                true => Ok(planned),
                false => Err(not_wrapped()),
            };
        }
        let wrapped = wrapping.wrap(judged_by, planned.answer)?;
        let mut txn = planned.txn;
        txn.append(wrapped.txn);
        Ok(Planned {
            txn,
            answer: wrapped.answer,
        })
    }

    /// Puts what a call has answered after its transaction behind a token, in a transaction of its own.
    pub(super) async fn wrap_effect(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        answer: Answer,
    ) -> Result<Answer, Error> {
        let Some(wrapping) = self.wrapping(call, context) else {
            return Ok(answer);
        };
        let answer = answer.into_bytes();
        let Some(rendered) = wrapping.render(answer.clone())? else {
            return Ok(Answer::encoded(answer));
        };
        let (bounds, mut wrapped) = (self.state.ttl.load(), None);
        let committed = self.state.commit(context.deadline, |pinned, view, keys| {
            let judged_by = pinned.context(view, keys, &bounds, &(), None);
            let mut planned = wrapping.behind_token(judged_by, &rendered)?;
            quota::settle(view, &mut planned.txn, &mut SystemRandom)?;
            wrapped = Some(planned.answer);
            Ok(Some(planned.txn))
        });
        // What the call was to do is done.
        committed.await.map_err(|error| Error {
            applied: Applied::Maybe,
            ..error.behind_a_commit()
        })?;
        wrapped.ok_or_else(|| Error::internal("an answer was wrapped and is gone"))
    }
}

/// What its caller is told of a wrapped answer.
pub fn wrap_info(made: Wrapped) -> v1::WrapInfo {
    v1::WrapInfo {
        token: made.token.expose().to_owned(),
        accessor: made
            .accessor
            .as_ref()
            .map_or("", Accessor::as_str)
            .to_owned(),
        ttl: Some(duration(made.info.ttl)),
        creation_time: Some(timestamp(made.info.creation_time)),
        creation_path: made.info.creation_path,
        wrapped_accessor: String::new(),
        warnings: Vec::new(),
    }
}

/// The refusal of a call whose answer can't be a part of its transaction.
pub fn not_wrapped() -> Error {
    let message = "the answer to this call can't be wrapped";
    Error::new(Code::Unimplemented, "NOT_OFFERED", message)
}

/// An answer as clients of old read it at `cubbyhole/response`: a text in a field.
fn in_cubbyhole(json: &[u8]) -> Result<Secret<Vec<u8>>, Error> {
    let text = std::str::from_utf8(json).ok();
    let text = text.and_then(|text| serde_json::to_string(text).ok());
    let text = Zeroizing::new(text.ok_or_else(|| Error::internal("an answer is no text"))?);
    Ok(Secret::new(
        [br#"{"response":"#, text.as_bytes(), b"}"].concat(),
    ))
}

/// The answer in what a cubbyhole keeps of it.
///
/// # Errors
/// It is none.
pub fn out_of_cubbyhole(kept: &Secret<Vec<u8>>) -> Result<Zeroizing<Vec<u8>>, Error> {
    let text = kept.expose().strip_prefix(br#"{"response":"#);
    let text = text.and_then(|text| text.strip_suffix(b"}"));
    let text = text.and_then(|text| serde_json::from_slice::<String>(text).ok());
    let text = text.ok_or_else(|| Error::internal("a wrapped answer can't be read"))?;
    Ok(Zeroizing::new(text.into_bytes()))
}

impl Answer {
    /// What was passed on to another node, or kept: an answer, or where it waits.
    ///
    /// # Errors
    /// The bytes are something else.
    pub fn of(body: Bytes, wrap_info: Bytes) -> Result<Self, Error> {
        if wrap_info.is_empty() {
            return Ok(Self::encoded(body));
        }
        let info = prost::Message::decode(wrap_info);
        info.map(Self::wrapped)
            .map_err(|_| Error::internal("what is told of a wrapped answer can't be read"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_cubbyhole_keeps_is_the_answer() {
        let json = "{\"data\":{\"a\":\"\\\"ü\\n\",\"n\":1.50}}";
        let kept = in_cubbyhole(json.as_bytes()).ok().unwrap();
        let shown: serde_json::Value = serde_json::from_slice(kept.expose()).unwrap();
        assert_eq!(shown["response"], json);
        let back = out_of_cubbyhole(&kept).ok().unwrap();
        assert_eq!(*back, json.as_bytes());
    }

    #[test]
    fn a_time_to_live_is_read_as_other_durations_are() {
        let of = |text: &'static str| {
            let mut metadata = MetadataMap::new();
            metadata.insert(WRAP_TTL, text.parse().unwrap());
            let wrap = Wrap::of(&metadata, &Extensions::new()).map_err(|error| error.reason);
            wrap.map(|wrap| wrap.map(|wrap| wrap.ttl.as_seconds()))
        };
        assert_eq!(
            [of("60"), of("5m"), of(" 60s ")],
            [Ok(Some(60)), Ok(Some(300)), Ok(Some(60))]
        );
        assert_eq!([of(""), of("0"), of("0s")], [Ok(None), Ok(None), Ok(None)]);
        for wrong in ["soon", "-5s", "-1", "1.5h"] {
            assert_eq!(of(wrong), Err("INVALID_ARGUMENT"), "{wrong}");
        }
    }
}
