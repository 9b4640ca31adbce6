//! Validates a login's signed request and rebuilds it, so that it can only call
//! `GetCallerIdentity`. The client's URL never decides where the request is sent.

use std::collections::BTreeMap;

use serde_json::Value;
use tenure_aws_types::{is_region_in_partition, is_sts_host, sts_host_region};
use tenure_core::{request_error::RequestError, types::Secret};
use tenure_url::HttpUrl;

use super::{
    config::ClientConfig,
    signature::{SignatureScope, parse_authorization, parse_presigned_query},
};
use crate::{
    Content,
    aws::{SignedParameters, SignedRequest},
    errors::LOGIN_DENIED,
    fields::{Field, FieldKind},
    json::base64,
    request::Request,
};

const SERVER_ID_HEADER: &str = "x-vault-aws-iam-server-id";
const FORM_CONTENT_TYPE: &str = "application/x-www-form-urlencoded; charset=utf-8";
/// The headers that a client may sign, in addition to the configured ones.
const ALLOWED_HEADERS: [&str; 17] = [
    "accept",
    "accept-encoding",
    "amz-sdk-invocation-id",
    "amz-sdk-request",
    "amz-sdk-retry",
    "content-length",
    "content-type",
    "host",
    "user-agent",
    "x-amz-algorithm",
    "x-amz-content-sha256",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-security-token",
    "x-amz-signedheaders",
    "x-amz-user-agent",
    SERVER_ID_HEADER,
];

pub(super) const METHOD: Field = Field::new(
    "iam_http_request_method",
    FieldKind::Text,
    "HTTP method of the signed request: POST, or GET for a presigned URL.",
)
.required();
pub(super) const URL: Field = Field::new(
    "iam_request_url",
    FieldKind::Text,
    "Base64-encoded URL of the signed request, such as https://sts.amazonaws.com/, or a presigned URL.",
)
.holds(Content::Url)
.required()
.secret();
pub(super) const BODY: Field = Field::new(
    "iam_request_body",
    FieldKind::Text,
    "Base64-encoded body of a POST request: Action=GetCallerIdentity&Version=2011-06-15. Empty for GET.",
);
pub(super) const HEADERS: Field = Field::new(
    "iam_request_headers",
    FieldKind::Text,
    "Base64-encoded JSON object of the signed request's headers. For POST, they include the signature.",
)
.required()
.secret();

/// Headers by lower-case name.
type Headers = BTreeMap<String, Secret<String>>;

/// The parts of a request that depend on its HTTP method.
struct MethodParts {
    scope: SignatureScope,
    parameters: SignedParameters,
    /// The headers to send in addition to the signed ones.
    added_headers: Vec<(String, Secret<String>)>,
}

/// Returns the request to forward, which contains only what the client signed, and its region. With
/// `use_sts_region_from_client`, that region is in the configured partition.
pub(super) fn rebuild(
    request: &Request<'_>,
    client: &ClientConfig,
) -> Result<(SignedRequest, String), RequestError> {
    let url = decode_base64_field(request, &URL)?;
    let (base_url, query) = match url.expose().split_once('?') {
        Some((base_url, query)) => (base_url, Some(query)),
        None => (url.expose().as_str(), None),
    };
    let host = host(base_url).filter(|host| is_allowed_host(client, host));
    let host = host.ok_or_else(|| {
        RequestError::argument(
            URL.name,
            "must be the URL of an STS endpoint, without a path",
        )
    })?;

    let body = decode_base64_field(request, &BODY)?;
    let mut headers = parse_headers(decode_base64_field(request, &HEADERS)?.expose())
        .ok_or_else(|| invalid_headers("must be a JSON object of headers"))?;
    let parts = match request.text(&METHOD)?.as_deref() {
        Some("POST") => post_parts(query, body.expose(), &mut headers)?,
        Some("GET") => presigned_parts(request, query, body.expose(), &headers)?,
        _ => return Err(RequestError::argument(METHOD.name, "must be POST or GET")),
    };

    check_signed_headers(client, &parts.scope, &headers)?;
    let host = headers
        .entry("host".to_owned())
        .or_insert_with(|| Secret::new(host));
    if !is_allowed_host(client, host.expose()) {
        return Err(invalid_headers("the Host header is not an STS endpoint"));
    }
    check_region(client, &parts.scope.region, host.expose())?;

    // The HTTP client sets `content-length` itself.
    headers.retain(|name, _| parts.scope.covers(name) && name != "content-length");
    let signed = SignedRequest {
        headers: headers.into_iter().chain(parts.added_headers).collect(),
        parameters: parts.parameters,
    };
    Ok((signed, parts.scope.region))
}

/// Validates a POST request, and takes its signature out of `headers`.
fn post_parts(
    query: Option<&str>,
    body: &str,
    headers: &mut Headers,
) -> Result<MethodParts, RequestError> {
    if query.is_some() {
        let problem = "must not have a query in a POST request; presign the URL for GET";
        return Err(RequestError::argument(URL.name, problem));
    }
    if !is_get_caller_identity(body) {
        let problem = "must be a GetCallerIdentity request";
        return Err(RequestError::argument(BODY.name, problem));
    }

    let authorization = headers
        .remove("authorization")
        .ok_or_else(|| invalid_headers("the Authorization header is missing"))?;
    let (scope, authorization) = parse_authorization(authorization.expose()).ok_or_else(|| {
        invalid_headers(
            "the Authorization header is not a valid Signature Version 4 signature for STS",
        )
    })?;

    let mut added_headers = Vec::new();
    if !scope.covers("content-type") {
        let content_type = Secret::new(FORM_CONTENT_TYPE.to_owned());
        added_headers.push(("content-type".to_owned(), content_type));
    }
    added_headers.push(("authorization".to_owned(), authorization));

    Ok(MethodParts {
        scope,
        parameters: SignedParameters::Body(body.to_owned()),
        added_headers,
    })
}

/// Validates a presigned GET request.
fn presigned_parts(
    request: &Request<'_>,
    query: Option<&str>,
    body: &str,
    headers: &Headers,
) -> Result<MethodParts, RequestError> {
    let query = query
        .ok_or_else(|| RequestError::argument(URL.name, "must be presigned for a GET request"))?;
    let (scope, parameters) = parse_presigned_query(query, request.stable_now())
        .map_err(|problem| RequestError::argument(URL.name, problem))?;
    if !body.is_empty() {
        let problem = "must be empty in a GET request";
        return Err(RequestError::argument(BODY.name, problem));
    }

    // STS must find only the signature that was validated here.
    let is_also_header = |name: &&str| scope.covers(&name.to_ascii_lowercase());
    if headers.contains_key("authorization") || parameters.keys().any(is_also_header) {
        return Err(invalid_headers(
            "must not include Authorization, or repeat a parameter of the presigned URL",
        ));
    }

    Ok(MethodParts {
        scope,
        parameters: SignedParameters::Query(parameters.into_iter().collect()),
        added_headers: Vec::new(),
    })
}

/// Checks that only allowed headers are signed, and that this server's ID is among them.
fn check_signed_headers(
    client: &ClientConfig,
    scope: &SignatureScope,
    headers: &Headers,
) -> Result<(), RequestError> {
    let is_allowed = |name: &String| {
        let mut configured = client.allowed_headers.iter();
        ALLOWED_HEADERS.contains(&name.as_str())
            || configured.any(|allowed| allowed.eq_ignore_ascii_case(name))
    };
    if !scope.headers.iter().all(is_allowed) {
        return Err(invalid_headers(
            "an unexpected header is signed; add it to allowed_sts_header_values in config/client",
        ));
    }

    let server_id = headers
        .get(SERVER_ID_HEADER)
        .filter(|_| scope.covers(SERVER_ID_HEADER));
    if !client.server_id.is_empty() && server_id.is_none_or(|id| *id.expose() != client.server_id) {
        return Err(invalid_headers(
            "X-Vault-AWS-IAM-Server-ID is not signed, or does not match this server",
        ));
    }

    Ok(())
}

/// Checks that logins may be signed for `region`.
fn check_region(client: &ClientConfig, region: &str, host: &str) -> Result<(), RequestError> {
    let configured = client.sts().region;

    if !client.use_sts_region_from_client {
        // Without `sts_region`, only a custom endpoint itself knows which region it serves.
        let is_unknown = client.sts_region.is_empty() && !client.sts_endpoint.is_empty();
        if region == configured || is_unknown {
            return Ok(());
        }
        return Err(region_rejected(client, region));
    }

    if region != configured && !is_region_in_partition(region, &configured) {
        return Err(RequestError::invalid(format!(
            "the request is signed for {region}, which is not a region in the AWS partition of \
             {configured}; sts_region in config/client selects the partition"
        )));
    }
    if sts_host_region(host).is_some_and(|host_region| host_region != region) {
        return Err(invalid_headers(
            "the Host header is not in the region for which the request is signed",
        ));
    }

    Ok(())
}

/// Returns the error for a request whose region the STS endpoint does not serve.
pub(super) fn region_rejected(client: &ClientConfig, region: &str) -> RequestError {
    let configured = client.sts().region;
    if client.use_sts_region_from_client || region == configured {
        return LOGIN_DENIED.with_cause(
            "STS rejected the region of the signed request; check sts_endpoint in config/client",
        );
    }

    RequestError::invalid(format!(
        "the request is signed for {region}, but this auth method is configured for {configured}; \
         sign for {configured}, or set use_sts_region_from_client in config/client"
    ))
}

fn invalid_headers(problem: &str) -> RequestError {
    RequestError::argument(HEADERS.name, problem)
}

fn decode_base64_field(
    request: &Request<'_>,
    field: &Field,
) -> Result<Secret<String>, RequestError> {
    let text = Secret::new(request.text(field)?.unwrap_or_default());
    base64(text.expose().trim())
        .and_then(|bytes| String::from_utf8(bytes).ok())
        .map(Secret::new)
        .ok_or_else(|| RequestError::argument(field.name, "must be base64-encoded UTF-8"))
}

/// Returns the host and port of a URL that has no path.
fn host(url: &str) -> Option<String> {
    let url = HttpUrl::parse(url).and_then(HttpUrl::require_no_path);
    url.ok().map(|url| url.authority().to_owned())
}

/// Returns whether `host` is the configured STS endpoint or one of AWS's own. It is only sent as
/// the `Host` header, but a proxy may route the request by that.
fn is_allowed_host(client: &ClientConfig, host: &str) -> bool {
    self::host(&client.sts().url).as_deref() == Some(host) || is_sts_host(host)
}

/// Returns whether the body is exactly a `GetCallerIdentity` request.
fn is_get_caller_identity(body: &str) -> bool {
    let mut pairs: Vec<_> = body.split('&').collect();
    pairs.sort_unstable();
    pairs == ["Action=GetCallerIdentity", "Version=2011-06-15"]
}

/// Parses headers into a map by lower-case name. Rejects headers with more than one value.
fn parse_headers(text: &str) -> Option<Headers> {
    let Ok(Value::Object(object)) = serde_json::from_str(text) else {
        return None;
    };
    let mut headers = BTreeMap::new();
    for (name, value) in object {
        let value = match &value {
            Value::Array(values) if values.len() == 1 => values.first()?.as_str()?,
            value => value.as_str()?,
        };
        let is_valid = value.bytes().all(|byte| (b' '..=b'~').contains(&byte));
        let previous = headers.insert(name.to_ascii_lowercase(), Secret::new(value.to_owned()));
        if !is_valid || previous.is_some() {
            return None;
        }
    }
    Some(headers)
}
