//! Authorizations and their challenges. A challenge is validated while its request waits, and only
//! the result is stored, so a failover leaves nothing to resume.

use serde_json::{Value, json};
use tenure_core::request_error::RequestError;

use super::{
    directory::{Directory, json_response},
    order::Order,
    problem::{self, NOT_FOUND, Problem},
    signed::{Signed, Summary},
};
use crate::{
    acme::{ChallengeCall, ChallengeError, ChallengeKind},
    backend::RawBody,
    errors::UNREACHABLE,
    external_call::{ExternalCall, ExternalResult},
    jose::jws,
    request::{Request, Scope},
    secrets::pki::validity::format_time,
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    Pending,
    Valid,
    Invalid,
    Deactivated,
}

impl Status {
    fn name(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Valid => "valid",
            Self::Invalid => "invalid",
            Self::Deactivated => "deactivated",
        }
    }
}

/// The proof of one name of an order. It gets one attempt.
#[derive(prost::Message)]
pub(super) struct Authorization {
    /// The name as the client sent it, with any wildcard.
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    token: String,
    /// The type of the challenge that was attempted, or empty.
    #[prost(string, tag = "3")]
    attempted: String,
    /// When the attempt succeeded, in Unix seconds, or 0.
    #[prost(uint64, tag = "4")]
    validated: u64,
    /// The type of problem with which it failed, or empty.
    #[prost(string, tag = "5")]
    problem: String,
    #[prost(string, tag = "6")]
    detail: String,
    #[prost(bool, tag = "7")]
    is_deactivated: bool,
}

impl Authorization {
    pub fn new(name: String, token: String) -> Self {
        Self {
            name,
            token,
            ..Self::default()
        }
    }

    pub fn status(&self) -> Status {
        if self.is_deactivated {
            Status::Deactivated
        } else {
            self.attempt_status()
        }
    }

    fn attempt_status(&self) -> Status {
        if self.attempted.is_empty() {
            Status::Pending
        } else if self.validated > 0 {
            Status::Valid
        } else {
            Status::Invalid
        }
    }

    /// Returns the problem document of a failed attempt.
    pub fn error(&self) -> Option<Value> {
        (!self.problem.is_empty()).then(|| problem::document(&self.problem, 400, &self.detail))
    }

    fn is_wildcard(&self) -> bool {
        self.name.starts_with('*')
    }

    fn domain(&self) -> &str {
        self.name.strip_prefix("*.").unwrap_or(&self.name)
    }

    /// Returns the challenges that can be attempted, or else the one that was. A web server does not
    /// prove control of its subdomains.
    fn challenges(&self) -> impl Iterator<Item = ChallengeKind> {
        [ChallengeKind::Http, ChallengeKind::Dns]
            .into_iter()
            .filter(|kind| *kind == ChallengeKind::Dns || !self.is_wildcard())
            .filter(|kind| self.attempted.is_empty() || self.attempted == kind.name())
    }

    fn describe_challenge(&self, directory: &Directory, id: &str, kind: ChallengeKind) -> Value {
        let mut object = json!({
            "type": kind.name(),
            "url": directory.url(&format!("challenge/{id}/{}", kind.name())),
            "status": self.attempt_status().name(),
            "token": self.token,
        });
        if self.validated > 0 {
            object["validated"] = format_time(self.validated).into();
        }
        if let Some(error) = self.error() {
            object["error"] = error;
        }
        object
    }

    /// Looks for the proof, and records the result.
    fn attempt(
        &mut self,
        request: &Request<'_>,
        signed: &Signed,
        kind: ChallengeKind,
    ) -> Result<(), Problem> {
        let (account, config) = (signed.account()?, &signed.directory.config);
        let key_authorization = format!("{}.{}", self.token, account.thumbprint);
        let call = ExternalCall::AcmeChallenge(Box::new(ChallengeCall {
            mount: request.mount.id,
            account: account.id.clone(),
            kind,
            domain: self.domain().to_ascii_lowercase(),
            token: self.token.clone(),
            expected: match kind {
                ChallengeKind::Http => key_authorization,
                ChallengeKind::Dns => jws::encoded_digest(&key_authorization),
            },
            resolver: config.resolver()?,
            addresses: config.address_rules(request)?,
        }));
        let result = request.call_external(call).map_err(RequestError::from)?;
        let ExternalResult::AcmeChallenge(result) = result else {
            return Err(UNREACHABLE.into());
        };

        kind.name().clone_into(&mut self.attempted);
        let (problem, detail) = match result {
            Ok(()) => {
                self.validated = request.context.now.as_seconds();
                return Ok(());
            }
            Err(ChallengeError::Dns(detail)) => ("dns", detail),
            Err(ChallengeError::Connection(detail)) => ("connection", detail),
            Err(ChallengeError::IncorrectResponse(detail)) => ("incorrectResponse", detail),
        };
        (self.problem, self.detail) = (problem.to_owned(), detail.clone());
        Ok(())
    }
}

/// Returns the order of the authorization in the path.
fn load_order(scope: &Scope<'_>, signed: &Signed) -> Result<Order, Problem> {
    let (id, _) = scope
        .segment("authorization")
        .split_once('.')
        .unwrap_or_default();
    Order::load(scope, signed, id)
}

fn find<'o>(order: &'o mut Order, id: &str) -> Result<&'o mut Authorization, Problem> {
    let index = id
        .split_once('.')
        .and_then(|(_, index)| index.parse::<usize>().ok());
    let found = index.and_then(|index| order.authorizations.get_mut(index));
    found.ok_or_else(|| NOT_FOUND.because("the order has no such authorization"))
}

fn save(request: &mut Request<'_>, order: &Order) -> Result<(), Problem> {
    if order.status() == "invalid" {
        order.close(request, order.expires)?;
    }
    Ok(order.save(request)?)
}

pub(super) fn update(
    request: &mut Request<'_>,
    signed: &Signed,
    _: &mut Summary,
) -> Result<RawBody, Problem> {
    let id = request.segment("authorization");
    let mut order = load_order(request, signed)?;
    let expires = format_time(order.expires);
    let authorization = find(&mut order, id)?;

    let deactivates = signed.payload["status"] == Status::Deactivated.name()
        && matches!(authorization.status(), Status::Pending | Status::Valid);
    authorization.is_deactivated |= deactivates;

    let challenges = authorization.challenges();
    let challenges =
        challenges.map(|kind| authorization.describe_challenge(&signed.directory, id, kind));
    let mut object = json!({
        "status": authorization.status().name(),
        "expires": expires,
        "identifier": {"type": "dns", "value": authorization.domain()},
        "challenges": Vec::from_iter(challenges),
    });
    if authorization.is_wildcard() {
        object["wildcard"] = true.into();
    }

    if deactivates {
        save(request, &order)?;
    }
    Ok(json_response(200, &object))
}

pub(super) fn challenge(
    request: &mut Request<'_>,
    signed: &Signed,
    summary: &mut Summary,
) -> Result<RawBody, Problem> {
    let id = request.segment("authorization");
    let mut order = load_order(request, signed)?;
    let authorization = find(&mut order, id)?;
    summary.insert("names".to_owned(), json!([authorization.name]));

    let kind = authorization
        .challenges()
        .find(|kind| kind.name() == request.segment("type"));
    let kind = kind.ok_or_else(|| NOT_FOUND.because("the authorization has no such challenge"))?;

    let attempts = !signed.payload.is_null() && authorization.status() == Status::Pending;
    if attempts {
        authorization.attempt(request, signed, kind)?;
        if !authorization.problem.is_empty() {
            summary.insert("problem".to_owned(), authorization.problem.as_str().into());
        }
    }
    let object = authorization.describe_challenge(&signed.directory, id, kind);

    if attempts {
        save(request, &order)?;
    }
    Ok(RawBody {
        links: vec![signed.directory.link(&format!("authorization/{id}"), "up")],
        ..json_response(200, &object)
    })
}
