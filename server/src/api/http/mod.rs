//! The Vault-compatible HTTP API under `/v1`. It makes the same pipeline calls as gRPC. Each group
//! of endpoints has a file that parses its requests and formats its responses. Authentication and
//! authorization happen in the pipeline.

mod acme;
mod audit;
mod backup;
mod binding;
mod body;
mod caller;
mod cluster;
mod cluster_version;
pub mod description;
mod envelope;
mod error;
mod events;
mod fence;
mod fields;
#[doc(hidden)]
pub mod fuzz;
mod generate_root;
pub mod generic;
mod key_fields;
mod keys;
mod leases;
mod locked_users;
mod logical;
mod metrics;
mod mounts;
mod namespaces;
mod ocsp;
mod policies;
mod query;
mod quotas;
mod recovery_unseal;
mod reply;
mod rotate;
mod route;
mod route_table;
mod route_tree;
mod state_check;
mod sys;
mod sys_fields;
mod token;
mod token_data;
mod token_fields;
mod token_roles;
mod unsupported;
mod values;
mod websocket;
mod wrapping;

use std::sync::Arc;

use bytes::Bytes;
use http::{
    HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri,
    header::{ACCEPT, CONTENT_TYPE},
    uri::PathAndQuery,
};
use tenure_edge::listen::RequestId;
use tonic::{Code, Status, body::Body, metadata::MetadataMap};

use self::{
    binding::{HttpBinding, HttpCall, ReplyFuture},
    body::Input,
    caller::HttpCaller,
    error::error_reply,
    fields::Fields,
    query::QueryParams,
    reply::Reply,
    route_table::{Handler, RouteEntry, RouteMatch},
    values::{null_if_empty, num_uses, seconds, time},
};
pub use self::{
    error::error_response,
    route::Operation,
    route_table::{declared_fields, has_own_route, pattern_of, patterns},
    wrapping::render,
};
use super::Services;
use crate::{
    audit::IncomingRequest,
    error::Error,
    operations::Refused,
    pipeline::{CallOptions, ListWindow, RawParameters, forward::has_reason, is_misrouted},
    reason::ACTIVE_NODE_LOST,
};

/// The header for an idempotency key, equivalent to `request_id` in gRPC.
static REQUEST_ID_HEADER: HeaderName = HeaderName::from_static("x-tenure-request-id");

/// Parses a request, executes it through the pipeline and formats the response.
async fn serve(
    services: &Services,
    caller: HttpCaller,
    mut input: Input,
    binding: HttpBinding,
) -> Result<Reply, Status> {
    let pipeline = &services.pipeline;
    let parsed = (binding.parse)(&mut input).and_then(|call| Ok((call, input.review()?)));
    let (call, warnings) = match parsed {
        Ok(parsed) => parsed,
        // A caller that needs no token for this call may see the parse error directly.
        Err(error)
            if caller.allows_unauthenticated(binding.unauthenticated)
                && !pipeline.state.keys.is_sealed() =>
        {
            return Err(error.into());
        }
        Err(error) => return reject(services, &caller, Refused::from_error(&error)).await,
    };

    let namespace = caller.namespace()?;
    let options = caller.options(input.window.clone());
    let response = pipeline.call(caller.into_request(call), options).await?;
    let (headers, response, _) = response.into_parts();
    let mut reply = match response.wrap_info() {
        Some(info) => Reply::wrapped(info.clone()),
        None => (binding.reply)(response, &input)?,
    };

    reply.add_rate_limits(&headers);
    if let (route::LOGICAL, Some(path)) = (input.pattern, input.capture()) {
        reply.set_mount_type(|| {
            namespace
                .mount_type(&pipeline.state, path)
                .unwrap_or_default()
        });
    } else if input.pattern.starts_with("/v1/auth/token/") {
        reply.set_mount_type(|| "token".to_owned());
    }

    Ok(reply.with_warnings(warnings))
}

/// Rejects a request through the pipeline, so that the caller is authenticated first.
async fn reject(services: &Services, caller: &HttpCaller, call: Refused) -> Result<Reply, Status> {
    let call = caller.rejected_request(call);
    Box::pin(services.pipeline.call(call, CallOptions::default())).await?;
    Err(Error::internal("a rejected request unexpectedly succeeded").into())
}

/// Handles one HTTP request.
pub async fn handle_request(services: Arc<Services>, mut request: Request<Body>) -> Response<Body> {
    let id = request.extensions().get::<RequestId>().copied();
    let is_head = request.method() == Method::HEAD;
    let is_acme = acme::is_request(&request);
    if is_acme && is_head {
        *request.method_mut() = Method::GET;
    }
    let is_retry = crate::pipeline::is_retry(request.headers());
    let uri = request.uri().clone();
    let mut pattern = None;
    let reply = match dispatch(Arc::clone(&services), request, is_acme, &mut pattern).await {
        Ok(reply) => reply,
        Err(status) => {
            match error::needs_redirect(&status).then(|| redirect_to_active(&services, &uri)) {
                Some(Some(reply)) => reply,
                _ => {
                    let pattern = pattern.unwrap_or_else(|| pattern_of(uri.path()));
                    let reply = error_reply(&status, leases::current_pattern(pattern), is_retry);
                    if is_acme {
                        acme::to_problem(reply, &status)
                    } else {
                        reply
                    }
                }
            }
        }
    };
    let reply = if is_head { reply.without_body() } else { reply };
    reply.into_response(id)
}

/// Redirects a request that may not be forwarded to the active node, if it is another node with a
/// known address.
fn redirect_to_active(services: &Services, uri: &Uri) -> Option<Reply> {
    let status = services.pipeline.state.node.status()?;
    let active = status.members.into_iter().find(|member| member.leader)?;
    let base = active.member.api_address;
    if active.id == status.id || base.is_empty() {
        return None;
    }

    let path = uri.path_and_query().map_or("/", PathAndQuery::as_str);
    let location = [base.trim_end_matches('/'), path].concat();
    HeaderValue::from_str(&location).ok().map(Reply::redirect)
}

/// Returns the redirect location for a path with consecutive slashes.
fn with_single_slashes(uri: &Uri) -> Option<HeaderValue> {
    let path = route::with_single_slashes(uri.path())?;
    let location = match uri.query() {
        Some(query) => [&path, "?", query].concat(),
        None => path,
    };
    HeaderValue::from_str(&location).ok()
}

/// Returns a request's logical path, or the raw path if it cannot be decoded.
pub fn logical_path(raw: &str) -> String {
    let path = route::percent_decode(raw, false).unwrap_or_else(|| raw.to_owned());
    path.strip_prefix("/v1/").unwrap_or(&path).to_owned()
}

/// Reads and serves a request. If its path starts with a namespace, sets `pattern` to that of its route.
async fn dispatch(
    services: Arc<Services>,
    request: Request<Body>,
    is_acme: bool,
    pattern: &mut Option<&'static str>,
) -> Result<Reply, Status> {
    let (parts, body) = request.into_parts();
    let ocsp_uri = ocsp::rewrite_get(&parts.method, &parts.uri);
    let uri = ocsp_uri.as_ref().unwrap_or(&parts.uri);
    if let Some(location) = with_single_slashes(uri) {
        // Read the body before responding, because many clients send all of it before they read the
        // response.
        drop(body::read(body).await);
        return Ok(Reply::redirect(location));
    }

    if !route::is_api_path(uri.path()) {
        return Ok(unknown_path(uri.path()));
    }

    let query = QueryParams::from_query(uri.query().unwrap_or_default())?;
    let Some(operation) = route::operation(&parts.method, |name| query.is_true(name)) else {
        return Ok(unsupported_method(&parts.method));
    };
    let path = route::canonical(uri.path())?;

    let caller = HttpCaller {
        metadata: MetadataMap::from_headers(parts.headers),
        extensions: parts.extensions,
        path: path.strip_prefix("/v1/").unwrap_or(&path).to_owned(),
        raw_parameters: None,
    };

    if caller.path.starts_with("sys/")
        && let RouteMatch::Route(entry, _) = route_table::find(operation, &path)
        && let Handler::Streamed(handler) = entry.handler
    {
        if operation == Operation::Write {
            // The body is a file, so the query has the fields.
            query.reject_unknown(entry.route.fields, &[])?;
        }
        return handler(services, caller, query, body).await;
    }

    // Always read the whole body, because many clients send all of it before they read the
    // response.
    let bytes = match operation {
        Operation::Write | Operation::Patch | Operation::Delete => body::read(body).await?,
        _ => Bytes::new(),
    };

    let request = ReceivedRequest {
        caller,
        operation,
        path,
        query,
        bytes,
    };
    let copy = (is_acme || services.pipeline.may_misroute()).then(|| Box::new(request.clone()));
    match (route_request(&services, request, pattern).await, copy) {
        (Err(status), Some(copy)) if is_misrouted(&status) => {
            services.pipeline.catch_up(&copy.caller.extensions).await?;
            *pattern = None;
            Box::pin(route_request(&services, *copy, pattern)).await
        }
        // Its nonce keeps it from being applied twice. Clients retry after the `badNonce` that the
        // next active node returns, but not after a 503.
        (Err(status), Some(copy)) if is_acme && has_reason(&status, &[ACTIVE_NODE_LOST]) => {
            Box::pin(route_request(&services, *copy, pattern)).await
        }
        (result, _) => result,
    }
}

/// A request whose body has been read.
#[derive(Clone)]
struct ReceivedRequest {
    caller: HttpCaller,
    operation: Operation,
    /// The canonical path, including `/v1/`.
    path: String,
    query: QueryParams,
    bytes: Bytes,
}

/// Finds a request's namespace and its route there, and serves it.
async fn route_request(
    services: &Arc<Services>,
    request: ReceivedRequest,
    pattern: &mut Option<&'static str>,
) -> Result<Reply, Status> {
    let operation = request.operation;
    let full_bytes = request.caller.path.len();
    let caller = request
        .caller
        .enter_namespace(&services.pipeline, operation);

    let has_prefix = caller.path.len() < full_bytes;
    let path = if has_prefix {
        format!("/v1/{}", caller.path)
    } else {
        request.path
    };

    if operation == Operation::Write && path.ends_with('/') {
        let error = Error::invalid_argument("cannot write to a path that ends in a slash");
        return reject(services, &caller, Refused::from_error(&error)).await;
    }

    let (entry, captures) = match route_table::find(operation, &path) {
        RouteMatch::Route(entry, captures) => (entry, captures),
        RouteMatch::UnsupportedOperation if operation == Operation::Head => {
            return Ok(unsupported_method(&Method::HEAD));
        }
        RouteMatch::UnsupportedOperation => {
            return reject(services, &caller, Refused::unsupported_operation()).await;
        }
        RouteMatch::NoRoute => return reject(services, &caller, Refused::no_route()).await,
    };
    *pattern = has_prefix.then_some(entry.route.pattern);

    let headers = caller.metadata.as_ref();
    let request = RoutedRequest {
        operation,
        entry,
        captures,
        query: request.query,
        bytes: request.bytes,
        content_type: headers.get(CONTENT_TYPE).cloned(),
        accept: headers.get(ACCEPT).cloned(),
        request_id: headers.get(&REQUEST_ID_HEADER).cloned(),
    };
    call_handler(Arc::clone(services), caller, request).await
}

/// Decodes a request's parameters and passes them to its route's handler.
async fn call_handler(
    services: Arc<Services>,
    mut caller: HttpCaller,
    request: RoutedRequest,
) -> Result<Reply, Status> {
    let entry = request.entry;
    caller.raw_parameters = request.raw_parameters();

    match (entry.handler, request.body_fields()) {
        (Handler::Unauthenticated(handler), fields) => {
            // Status requests ignore the namespace.
            if request.operation == Operation::Write {
                caller.namespace()?.require_root()?;

                let path = entry.route.pattern.trim_start_matches("/v1/");
                IncomingRequest::begin(&caller.extensions, &services.pipeline.audit, path).await;
            }
            let input = request.into_input(fields?, &caller);
            handler(services, caller.clone(), input).await
        }
        (Handler::Call(binding), Ok(fields)) => {
            let input = request.into_input(fields, &caller);
            serve(&services, caller, input, binding).await
        }
        (Handler::WebSocket(handler), Ok(fields)) => {
            let input = request.into_input(fields, &caller);
            handler(services, caller.clone(), input).await
        }
        // `dispatch` serves streamed routes, unless the path starts with a namespace.
        (Handler::Streamed(_), _) => Err(Error::root_namespace_only().into()),
        (_, Err(error)) => reject(&services, &caller, Refused::from_error(&error)).await,
    }
}

/// A request that matched a route, with its body read but not yet parsed.
struct RoutedRequest {
    operation: Operation,
    entry: &'static RouteEntry,
    captures: Vec<String>,
    query: QueryParams,
    bytes: Bytes,
    content_type: Option<HeaderValue>,
    accept: Option<HeaderValue>,
    request_id: Option<HeaderValue>,
}

impl RoutedRequest {
    fn is_write(&self) -> bool {
        matches!(self.operation, Operation::Write | Operation::Patch)
    }

    fn takes_bytes(&self) -> bool {
        matches!(self.entry.handler, Handler::Call(binding) if binding.takes_bytes)
    }

    /// Returns the parameters as the client sent them. Writes take them only from the body, and
    /// reads only from the query.
    fn raw_parameters(&self) -> Option<RawParameters> {
        if self.takes_bytes() {
            return None;
        }

        let json = if self.is_write() {
            // `body_fields` reports a malformed body.
            body::json_text(self.content_type.as_ref(), &self.bytes).unwrap_or_default()
        } else {
            Bytes::from(self.query.to_json())
        };
        Some(RawParameters(json))
    }

    fn body_fields(&self) -> Result<Fields, Error> {
        if self.takes_bytes() {
            return Ok(Fields::default());
        }

        body::fields(self.content_type.as_ref(), &self.bytes)
    }

    fn into_input(self, fields: Fields, caller: &HttpCaller) -> Input {
        let entry = self.entry;
        let changes_state = self.is_write() || self.operation == Operation::Delete;
        let query = if self.is_write() {
            self.query.disabled()
        } else {
            self.query
        };
        // An invalid ID is rejected later, by the call itself.
        let request_id = self.request_id.map_or_else(String::new, |id| {
            String::from_utf8_lossy(id.as_bytes()).into_owned()
        });

        Input {
            pattern: entry.route.pattern,
            declared: &entry.fields,
            unsupported: entry.route.unsupported,
            changes_state,
            captures: self.captures,
            query,
            fields,
            bytes: self.bytes,
            content_type: self.content_type,
            accept: self.accept,
            own_token: caller.own_token(),
            is_async: false,
            window: ListWindow::default(),
            request_id,
        }
    }
}

fn unknown_path(path: &str) -> Reply {
    let message = if path.starts_with(super::console::ROOT) {
        "the web console is disabled: set ui = true in the server's configuration"
    } else {
        "unknown path: the API is served under /v1"
    };
    Reply::error(StatusCode::NOT_FOUND, Code::NotFound, message)
}

fn unsupported_method(verb: &Method) -> Reply {
    let (status, message) = match verb.as_str() {
        // Vault and OpenBao also return 400 while CORS is disabled.
        "OPTIONS" => (StatusCode::BAD_REQUEST, "CORS is not supported"),
        _ => (StatusCode::METHOD_NOT_ALLOWED, "unsupported operation"),
    };
    Reply::error(status, Code::Unimplemented, message)
}

#[cfg(test)]
mod tests;
