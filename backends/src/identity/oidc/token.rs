//! Issues identity tokens, and verifies them for services that do not do so themselves.

use serde_json::{Value, json};
use tenure_core::{identity, request_error::RequestError, types::EntityId};

use super::{
    config::issuer,
    key::{Key, published},
    role,
    signing_key::MALFORMED,
    template,
};
use crate::{
    backend::{Endpoint, Reply, Verb},
    fields::{Field, FieldKind},
    jose::jws::UnverifiedToken,
    request::Request,
};

const TOKEN: Field = Field::new("token", FieldKind::Text, "The identity token to verify.").secret();
const CLIENT_ID: Field = Field::new(
    "client_id",
    FieldKind::Text,
    "The audience that the token must have. If empty, any audience is accepted.",
);

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::Read,
        "oidc/token/{name}",
        issue,
        "Issue an identity token of a role for the caller's entity.",
    )
    .with_shown_once(&["token"]),
    Endpoint {
        fields: &[TOKEN, CLIENT_ID],
        runs_on_standby: true,
        ..Endpoint::new(
            Verb::Write,
            "oidc/introspect",
            introspect,
            "Check that an identity token is valid, and that its entity exists and is enabled.",
        )
    },
];

fn issue(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = role::find(request)?.ok_or_else(|| RequestError::invalid("role not found"))?;
    let key = Key::find(request, &role.key)?.ok_or(MALFORMED)?;
    if !key
        .allowed_client_ids
        .iter()
        .any(|id| id == "*" || *id == role.client_id)
    {
        return Err(RequestError::invalid(
            "the role's key does not list the client ID of the role in allowed_client_ids",
        ));
    }
    if role.ttl == 0 {
        return Err(RequestError::invalid(
            "the role's ttl is 0, so its tokens would already be expired",
        ));
    }

    let entity = request.require_identity(
        "no entity associated with the request's token; log in with an auth method",
    )?;

    let now = request.stable_now().as_seconds();
    let claims = template::render(&role.template, &entity, now)
        .map_err(|problem| RequestError::invalid(format!("the role's template {problem}")))?;
    let mut claims = Value::Object(claims);
    claims["iss"] = json!(issuer(request)?);
    claims["namespace"] = json!(request.namespace_id());
    claims["sub"] = json!(entity.id);
    claims["aud"] = json!(role.client_id);
    claims["iat"] = json!(now);
    claims["exp"] = json!(now.saturating_add(role.ttl));

    let token = key.current()?.sign(request, None, &claims.to_string())?;
    let data = json!({"token": token, "client_id": role.client_id, "ttl": role.ttl});
    Ok(Reply::json(data.to_string()))
}

fn introspect(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let body = match why_inactive(request)? {
        None => json!({"active": true}),
        Some(problem) => json!({"active": false, "error": problem}),
    };
    Ok(Reply::raw(
        "application/json",
        body.to_string().into_bytes(),
    ))
}

/// Returns why the request's token is not active, or `None` if it is.
fn why_inactive(request: &Request<'_>) -> Result<Option<&'static str>, RequestError> {
    let text = request.text(&TOKEN)?.unwrap_or_default();
    let Ok(token) = UnverifiedToken::parse(&text, &[]) else {
        return Ok(Some("error parsing token: it is not a signed JWT"));
    };
    let issuer = issuer(request)?;
    let Some(claims) = token.verify_with_jwks(&published(request)?.0) else {
        return Ok(Some("unable to validate the token signature"));
    };

    let audience = request.text(&CLIENT_ID)?.unwrap_or_default();
    let now = request.context.now.as_seconds();
    let is_reached = |time: &Value| time.as_f64().is_some_and(|time| time <= now as f64);
    let entity = match claims["sub"].as_str().and_then(EntityId::parse) {
        Some(id) => identity::read(request.context, &id)?,
        None => None,
    };

    Ok(Some(match entity {
        _ if claims["iss"] != issuer => "error validating claims: invalid issuer claim (iss)",
        _ if !audience.is_empty() && claims["aud"] != audience => {
            "error validating claims: invalid audience claim (aud)"
        }
        _ if claims["exp"].as_u64().is_none_or(|expiry| expiry <= now) => {
            "error validating claims: token is expired (exp)"
        }
        _ if !claims["nbf"].is_null() && !is_reached(&claims["nbf"]) => {
            "error validating claims: token not valid yet (nbf)"
        }
        None => "entity was not found",
        Some(entity) if entity.disabled => "entity is disabled",
        Some(_) => return Ok(None),
    }))
}
