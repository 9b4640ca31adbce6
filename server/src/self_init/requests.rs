//! Sends the requests of `initialize` stanzas. Unlike files, requests cannot simply be repeated, so
//! the marker records each one before it is sent and after it has succeeded. A request that was
//! interrupted in between is sent again with the same request ID.

use aws_lc_rs::digest::{SHA256, digest};
use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tenure_core::{
    mount::{PASSWORD_POLICIES, PLUGIN_RELOAD, TOOLS},
    state::SelfInitRequest,
    types::Secret,
};
use zeroize::Zeroizing;

use super::{
    LocalApi, LocalResponse, Obstacle,
    configure::Marker,
    expression::{self, convert, evaluate},
};
use crate::{
    api::http::{Operation, generic},
    config::{EvalType, Expression, InitializeRequest, InitializeStanza, Source},
    pipeline::RequestedNamespace,
};

/// Evaluates every value that does not depend on an earlier request. `allows_audit` is whether
/// the API may enable audit devices. Blocks.
pub(super) fn validate(stanzas: &[InitializeStanza], allows_audit: bool) -> Result<(), Obstacle> {
    let is_later = |(source, _): &(&Source, EvalType)| matches!(source, Source::Earlier { .. });
    for stanza in stanzas {
        for request in &stanza.requests {
            let validate_request = || {
                // A request that may be skipped need not be valid.
                for when in [&stanza.when, &request.when] {
                    if when.sources().iter().any(is_later) || !flag("when", when, &[])? {
                        return Ok(());
                    }
                }

                let sources = request.sources();
                if !sources.iter().any(is_later) {
                    return Prepared::new(request, &[])?.check_endpoint(allows_audit);
                }
                for (source, eval_type) in sources.into_iter().filter(|source| !is_later(source)) {
                    convert(expression::read(source, &[])?, eval_type)?;
                }
                Ok(())
            };

            validate_request().map_err(|detail| obstacle(&request.name, "is invalid", &detail))?;
        }
    }

    Ok(())
}

fn obstacle(name: &str, outcome: &str, detail: &str) -> Obstacle {
    Obstacle::with_detail(format!("initialize request {name:?} {outcome}"), detail)
}

/// Evaluates the expression of `key`. Null is valid for every type.
fn typed(
    key: &str,
    expression: &Expression,
    eval_type: EvalType,
    started: &[SelfInitRequest],
) -> Result<Value, String> {
    let value = evaluate(expression, started).and_then(|value| match value {
        Value::Null => Ok(value),
        value => convert(value, eval_type),
    });
    value.map_err(|problem| format!("{key}: {problem}"))
}

fn flag(key: &str, expression: &Expression, started: &[SelfInitRequest]) -> Result<bool, String> {
    Ok(typed(key, expression, EvalType::Boolean, started)? == true)
}

/// A request whose values have been evaluated.
struct Prepared {
    method: &'static str,
    operation: Operation,
    target: String,
    body: Zeroizing<String>,
    headers: HeaderMap,
    token: Option<Zeroizing<String>>,
    allows_failure: bool,
    /// The request as later requests see it.
    fields: Value,
}

impl Prepared {
    fn new(request: &InitializeRequest, started: &[SelfInitRequest]) -> Result<Self, String> {
        let operation = typed("operation", &request.operation, EvalType::String, started)?;
        let (method, route_operation) = match operation.as_str().unwrap_or_default() {
            "create" | "update" => ("POST", Operation::Write),
            "patch" => ("PATCH", Operation::Patch),
            "read" => ("GET", Operation::Read),
            "list" => ("LIST", Operation::List),
            "scan" => ("SCAN", Operation::Scan),
            "delete" => ("DELETE", Operation::Delete),
            _ => {
                let expected = "create, update, patch, read, list, scan or delete";
                return Err(format!("operation: must be {expected}"));
            }
        };

        let path = typed("path", &request.path, EvalType::String, started)?;
        let path = path.as_str().unwrap_or_default().trim_start_matches('/');
        if path.is_empty() {
            return Err("path: must not be empty".to_owned());
        }
        let encode = |segment| utf8_percent_encode(segment, NON_ALPHANUMERIC).to_string();
        let segments: Vec<_> = path.split('/').map(encode).collect();
        let mut target = format!("/v1/{}", segments.join("/"));

        let data = typed("data", &request.data, EvalType::Map, started)?;
        let mut body = Zeroizing::new(match &data {
            Value::Null => String::new(),
            data => data.to_string(),
        });
        if !matches!(method, "POST" | "PATCH") {
            target += &generic::to_query(body.as_bytes()).map_err(|error| error.message)?;
            body.clear();
        }

        let token = typed("token", &request.token, EvalType::String, started)?;
        let mut headers = headers(typed("headers", &request.headers, EvalType::Map, started)?)?;
        let namespace =
            RequestedNamespace::from_headers(&headers).map_err(|error| error.message)?;
        if !matches!(method, "GET" | "LIST" | "SCAN") {
            // The ID changes if the operator corrects the request.
            let content = Zeroizing::new(format!(
                "{} {method} {}{target} {}",
                request.name,
                namespace.path(),
                *body
            ));
            let id = hex::encode(digest(&SHA256, content.as_bytes()));
            let id = HeaderValue::from_str(&id[..32]).map_err(|error| error.to_string())?;
            headers.insert("x-tenure-request-id", id);
        }

        Ok(Self {
            method,
            operation: route_operation,
            target,
            body,
            headers,
            token: token.as_str().map(|token| token.to_owned().into()),
            allows_failure: flag("allow_failure", &request.allow_failure, started)?,
            fields: json!({ "operation": operation, "path": path, "data": data }),
        })
    }

    /// Rejects a request under `sys/` that no cluster would accept.
    fn check_endpoint(&self, allows_audit: bool) -> Result<(), String> {
        let path = self.fields["path"].as_str().unwrap_or_default();
        let mounts = [PASSWORD_POLICIES, PLUGIN_RELOAD, TOOLS];
        let is_in_mount = mounts.iter().any(|mount| path.starts_with(mount));
        if self.allows_failure || !path.starts_with("sys/") || is_in_mount {
            return Ok(());
        }
        if self.enables_audit_device() && !allows_audit {
            return Err("the API cannot enable audit devices; use an audit stanza".to_owned());
        }
        if generic::serves(self.operation, path) {
            Ok(())
        } else {
            Err(format!("{} {path} is not supported", self.method))
        }
    }

    fn enables_audit_device(&self) -> bool {
        self.operation == Operation::Write && self.target.starts_with("/v1/sys/audit/")
    }

    async fn send(&self, api: &LocalApi) -> Result<LocalResponse, String> {
        let body = self.body.as_bytes();
        let headers = self.headers.clone();
        let token = self.token.as_ref().map(|token| token.as_str());
        api.send_with(self.method, &self.target, body, headers, token)
            .await
    }
}

fn headers(map: Value) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    for (name, values) in map.as_object().into_iter().flatten() {
        let invalid = || format!("headers: {name:?} is not a valid header");
        let values = convert(values.clone(), EvalType::Strings).map_err(|_| invalid())?;
        let values = values.as_array().into_iter().flatten();
        for value in values.filter_map(Value::as_str) {
            let name = HeaderName::try_from(name).map_err(|_| invalid())?;
            let value = HeaderValue::from_str(value).map_err(|_| invalid())?;
            headers.try_append(name, value).map_err(|_| invalid())?;
        }
    }
    Ok(headers)
}

/// Sends the requests that have not succeeded yet.
pub(super) struct Runner<'a> {
    api: &'a LocalApi,
    marker: &'a Marker<'a>,
    started: Vec<SelfInitRequest>,
}

impl<'a> Runner<'a> {
    pub fn new(api: &'a LocalApi, marker: &'a Marker<'a>, started: Vec<SelfInitRequest>) -> Self {
        Self {
            api,
            marker,
            started,
        }
    }

    pub async fn run(mut self, stanzas: &[InitializeStanza]) -> Result<(), Obstacle> {
        let requests = stanzas.iter().flat_map(|stanza| &stanza.requests);
        let mut sources: Vec<_> = requests.flat_map(InitializeRequest::sources).collect();
        sources.extend(stanzas.iter().flat_map(|stanza| stanza.when.sources()));
        for stanza in stanzas {
            for request in &stanza.requests {
                let is_referenced = sources.iter().any(|(source, _)| {
                    matches!(source, Source::Earlier { request: name, .. } if *name == request.name)
                });
                self.run_request(stanza, request, is_referenced).await?;
            }
        }
        Ok(())
    }

    async fn run_request(
        &mut self,
        stanza: &InitializeStanza,
        request: &InitializeRequest,
        is_referenced: bool,
    ) -> Result<(), Obstacle> {
        let name = &request.name;
        let earlier = self.started.iter().find(|started| started.name == *name);
        let was_interrupted = match earlier.map(|earlier| &earlier.result) {
            Some(Some(_)) => return Ok(()),
            earlier => earlier.is_some(),
        };

        let invalid = |detail: String| obstacle(name, "is invalid", &detail);
        for when in [&stanza.when, &request.when] {
            if !flag("when", when, &self.started).map_err(invalid)? {
                return Ok(());
            }
        }

        let prepared = Prepared::new(request, &self.started).map_err(invalid)?;
        if prepared.enables_audit_device() {
            tracing::warn!(
                "initialize request {name:?} enables an audit device only on this node, until it \
                 stops; use an audit stanza instead"
            );
        }

        self.record(name, None).await?;
        fail::fail_point!("self_init::before_request", |_| std::process::abort());
        let response = prepared.send(self.api).await.map_err(invalid)?;
        fail::fail_point!("self_init::after_request", |_| std::process::abort());

        let status = response.status;
        let errors = response.errors();
        let mut result = json!({ "request": prepared.fields });
        match status {
            200..300 => {
                result["response"] = serde_json::from_slice(&response.body).unwrap_or_default();
                self.log_warnings(name, &result["response"]).await;
            }
            // Reading or listing nothing is not a failure.
            404 if errors.is_empty() => {}
            // The first attempt enabled the mount or device, and its request ID has expired.
            400 if was_interrupted && errors.contains("already in use") => {}
            // A redirect, a quota or an outage says nothing about the request itself.
            400.. if prepared.allows_failure && !matches!(status, 429 | 502..=504) => {
                let Obstacle { summary, detail } = obstacle(name, "failed", &errors);
                tracing::warn!(
                    "{summary}, which is allowed: {}",
                    detail.unwrap_or_default()
                );
            }
            _ => {
                if !was_interrupted && (400..500).contains(&status) {
                    // The request had no effect.
                    self.started.retain(|started| started.name != *name);
                    self.marker.save(&self.started).await?;
                }
                let outcome = format!("failed with status {status}");
                return Err(obstacle(name, &outcome, &errors));
            }
        }

        let result = is_referenced.then(|| result.to_string().into_bytes());
        self.record(name, Some(Secret::new(result.unwrap_or_default())))
            .await
    }

    /// Logs the warnings of a response, and a root token that outlives the self-initialization.
    async fn log_warnings(&self, name: &str, response: &Value) {
        let warnings = response["warnings"].as_array().into_iter().flatten();
        for warning in warnings.filter_map(Value::as_str) {
            let Obstacle { summary, detail } = obstacle(name, "returned a warning", warning);
            tracing::warn!("{summary}: {}", detail.unwrap_or_default());
        }

        let mut token = response["auth"].clone();
        if let Some(accessor) = response["wrap_info"]["wrapped_accessor"].as_str() {
            let body = json!({ "accessor": accessor }).to_string();
            let found = self
                .api
                .send("POST", "/v1/auth/token/lookup-accessor", body.as_bytes())
                .await;
            let found = found.ok().filter(|found| found.status == 200);
            let Some(found) =
                found.and_then(|found| serde_json::from_slice::<Value>(&found.body).ok())
            else {
                tracing::warn!(
                    "initialize request {name:?} wrapped a token that cannot be looked up; check \
                     that it is not an orphan root token"
                );
                return;
            };
            token = found["data"].clone();
        }

        if token["orphan"] == true
            && [&token["token_policies"], &token["policies"]].contains(&&json!(["root"]))
        {
            tracing::warn!(
                "initialize request {name:?} created an orphan root token, which is not revoked; \
                 unless that is intended, revoke it and specify `policies`"
            );
        }
    }

    async fn record(
        &mut self,
        name: &str,
        result: Option<Secret<Vec<u8>>>,
    ) -> Result<(), Obstacle> {
        self.started.retain(|started| started.name != name);
        let name = name.to_owned();
        self.started.push(SelfInitRequest { name, result });
        Ok(self.marker.save(&self.started).await?)
    }
}
