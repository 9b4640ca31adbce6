//! AWS IAM login. The client's signed request is parsed and rebuilt, so that it can only call
//! `GetCallerIdentity`, and only at the configured STS endpoint.

use std::collections::BTreeMap;

use prost::Message;
use serde_json::Value;
use tenure_core::{
    request_error::RequestError,
    token::{TokenError, TokenPrecondition},
    types::{Meta, Secret},
};
use tenure_url::HttpUrl;

use super::{config::ClientConfig, principal::Principal, role::Role};
use crate::{
    Content,
    aws::{self, AwsCall, AwsOperation, AwsOutcome, SignedRequest},
    backend::{Login, Reply},
    errors::{LOGIN_DENIED, UNREACHABLE},
    external_call::{ExternalCall, ExternalResult},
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

const ROLE: Field = Field::new(
    "role",
    FieldKind::Text,
    "Role to log in with. Defaults to the name of the IAM user or role.",
);
const METHOD: Field = Field::new(
    "iam_http_request_method",
    FieldKind::Text,
    "HTTP method of the signed request. Must be POST.",
)
.required();
const URL: Field = Field::new(
    "iam_request_url",
    FieldKind::Text,
    "Base64-encoded URL of the signed request, such as https://sts.amazonaws.com/.",
)
.holds(Content::Url)
.required();
const BODY: Field = Field::new(
    "iam_request_body",
    FieldKind::Text,
    "Base64-encoded body of the signed request: Action=GetCallerIdentity&Version=2011-06-15.",
)
.required();
const HEADERS: Field = Field::new(
    "iam_request_headers",
    FieldKind::Text,
    "Base64-encoded JSON object of the signed request's headers, including the signature.",
)
.required()
.secret();

pub(super) const FIELDS: &[Field] = &[ROLE, METHOD, URL, BODY, HEADERS];

/// The data stored with a token for renewal.
#[derive(Clone, PartialEq, prost::Message)]
struct Renewal {
    #[prost(string, tag = "1")]
    role: String,
    #[prost(string, tag = "2")]
    arn: String,
    #[prost(string, tag = "3")]
    id: String,
}

fn decode_base64_field(request: &Request<'_>, field: &Field) -> Result<String, RequestError> {
    let text = request.text(field)?.unwrap_or_default();
    let bytes = base64(text.trim());
    bytes
        .and_then(|bytes| String::from_utf8(bytes).ok())
        .ok_or_else(|| RequestError::argument(field.name, "must be base64-encoded UTF-8"))
}

/// Returns the host and port of a URL that has no path.
fn host(url: &str) -> Option<String> {
    let url = HttpUrl::parse(url).and_then(HttpUrl::require_no_path);
    url.ok().map(|url| url.authority().to_owned())
}

/// Returns whether `host` is the configured STS endpoint or one of AWS's own. The request always
/// goes to the endpoint in `config/client`, but a proxy may route it by its `Host` header.
fn is_sts_host(host: &str, configured: &str) -> bool {
    self::host(configured).as_deref() == Some(host) || aws::is_sts_host(host)
}

/// Returns whether the body is exactly a `GetCallerIdentity` request.
fn is_get_caller_identity(body: &str) -> bool {
    let mut pairs: Vec<_> = body.split('&').collect();
    pairs.sort_unstable();
    pairs == ["Action=GetCallerIdentity", "Version=2011-06-15"]
}

/// Parses headers into a map by lower-case name. Rejects headers with more than one value.
fn parse_headers(text: &str) -> Option<BTreeMap<String, Secret<String>>> {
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

/// Returns the signed header names and a rebuilt `Authorization` value. Each component must appear
/// exactly once, so that AWS cannot interpret the header differently.
pub(crate) fn parse_authorization(authorization: &str) -> Option<(Vec<&str>, Secret<String>)> {
    let parts = authorization.strip_prefix("AWS4-HMAC-SHA256 ")?.split(',');
    let parts: Option<Vec<_>> = parts.map(|part| part.trim().split_once('=')).collect();
    let mut parts = parts?;
    parts.sort_unstable();
    let [
        ("Credential", credential),
        ("Signature", signature),
        ("SignedHeaders", names),
    ] = parts.as_slice()
    else {
        return None;
    };

    let is_valid = |text: &str| {
        text.bytes()
            .all(|byte| byte.is_ascii_graphic() && byte != b'=')
    };
    if ![credential, signature, names]
        .into_iter()
        .all(|text| is_valid(text))
    {
        return None;
    }

    let rebuilt = format!(
        "AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={names}, Signature={signature}"
    );
    Some((names.split(';').collect(), Secret::new(rebuilt)))
}

/// Builds the request to forward, which contains only what the client signed.
fn signed_request(
    request: &Request<'_>,
    client: &ClientConfig,
) -> Result<SignedRequest, RequestError> {
    if request.text(&METHOD)?.as_deref() != Some("POST") {
        return Err(RequestError::argument(METHOD.name, "must be POST"));
    }

    let url = decode_base64_field(request, &URL)?;
    let sts = client.sts_url();
    let host = host(&url).filter(|host| is_sts_host(host, &sts));
    let host = host.ok_or_else(|| {
        RequestError::argument(
            URL.name,
            "must be the URL of an STS endpoint, without a path or query",
        )
    })?;

    let body = decode_base64_field(request, &BODY)?;
    if !is_get_caller_identity(&body) {
        let problem = "must be a GetCallerIdentity request";
        return Err(RequestError::argument(BODY.name, problem));
    }

    let invalid = |problem: &str| RequestError::argument(HEADERS.name, problem);
    let text = Secret::new(decode_base64_field(request, &HEADERS)?);
    let mut client_headers =
        parse_headers(text.expose()).ok_or_else(|| invalid("must be a JSON object of headers"))?;
    let authorization = client_headers
        .remove("authorization")
        .ok_or_else(|| invalid("the Authorization header is missing"))?;
    let signed = parse_authorization(authorization.expose());
    let (signed, authorization) = signed.ok_or_else(|| {
        invalid("the Authorization header is not a valid Signature Version 4 signature")
    })?;

    let is_allowed = |name: &&str| {
        ALLOWED_HEADERS.contains(name)
            || client
                .allowed_headers
                .iter()
                .any(|allowed| allowed.eq_ignore_ascii_case(name))
    };
    if !signed.iter().all(is_allowed) {
        return Err(invalid(
            "an unexpected header is signed; add it to allowed_sts_header_values in config/client",
        ));
    }

    if !client.server_id.is_empty() {
        let server_id = client_headers
            .get(SERVER_ID_HEADER)
            .filter(|_| signed.contains(&SERVER_ID_HEADER));
        if server_id.is_none_or(|id| *id.expose() != client.server_id) {
            return Err(invalid(
                "X-Vault-AWS-IAM-Server-ID is not signed, or does not match this server",
            ));
        }
    }

    let host_header = client_headers
        .entry("host".to_owned())
        .or_insert_with(|| Secret::new(host));
    if !is_sts_host(host_header.expose(), &sts) {
        return Err(invalid("the Host header is not an STS endpoint"));
    }

    // The HTTP client sets `content-length` itself.
    let is_forwarded =
        |(name, _): &(String, _)| signed.contains(&name.as_str()) && name != "content-length";
    let mut forwarded_headers: Vec<_> = client_headers.into_iter().filter(is_forwarded).collect();
    if !signed.contains(&"content-type") {
        forwarded_headers.push((
            "content-type".to_owned(),
            Secret::new(FORM_CONTENT_TYPE.to_owned()),
        ));
    }
    forwarded_headers.push(("authorization".to_owned(), authorization));

    Ok(SignedRequest {
        headers: forwarded_headers,
        body,
    })
}

pub(super) fn log_in(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let client = ClientConfig::load(request)?;
    let signed = signed_request(request, &client)?;
    let call = AwsCall {
        account: client.account(request),
        operation: AwsOperation::VerifyIdentity(signed),
    };
    let values = match request.call_external(ExternalCall::Aws(Box::new(call)))? {
        ExternalResult::Aws(AwsOutcome::Done(values)) => values,
        ExternalResult::Aws(AwsOutcome::Refused { .. }) => {
            return Err(LOGIN_DENIED.with_cause("STS rejected the signed request"));
        }
        _ => return Err(UNREACHABLE),
    };

    let arn = values.get("Arn").unwrap_or_default();
    // For an assumed role, the session name follows the role's ID.
    let id = values.get("UserId").unwrap_or_default();
    let id = id.split(':').next().unwrap_or_default();
    let principal = Principal::parse(arn)
        .filter(|_| !id.is_empty())
        .ok_or(LOGIN_DENIED.with_cause("the signer is not an IAM user or role"))?;

    let role = request.text(&ROLE)?.filter(|role| !role.is_empty());
    let renewal = Renewal {
        role: role.unwrap_or_else(|| principal.name.clone()),
        arn: arn.to_owned(),
        id: id.to_owned(),
    };
    let Some(login) = authorize_principal(request, &client, &principal, renewal)? else {
        return Err(LOGIN_DENIED.with_cause(
            "the AWS auth role does not exist, or does not allow this principal; to match a role \
             path in another account, config/sts must have that account",
        ));
    };

    Ok(Reply {
        login: Some(login),
        ..Reply::default()
    })
}

/// Renews a token if its role still exists and still allows the principal. The principal is not
/// verified with STS again, because its signature was valid for only minutes.
pub(super) fn renew(request: &mut Request<'_>, renewal: &[u8]) -> Result<Login, RequestError> {
    let not_renewable = || TokenError::from(TokenPrecondition::NoLogin);
    let renewal = Renewal::decode(renewal).map_err(|_| not_renewable())?;
    let client = ClientConfig::load(request)?;
    let principal = Principal::parse(&renewal.arn).ok_or_else(not_renewable)?;
    let login = authorize_principal(request, &client, &principal, renewal)?;
    Ok(login.ok_or_else(not_renewable)?)
}

/// Returns the login for a principal, or `None` if the role does not exist or does not allow it.
fn authorize_principal(
    request: &Request<'_>,
    client: &ClientConfig,
    principal: &Principal,
    renewal: Renewal,
) -> Result<Option<Login>, RequestError> {
    let Some(role) = request.get::<Role>(&renewal.role)? else {
        return Ok(None);
    };
    if !role.allows(request, client, (principal, &renewal.arn, &renewal.id))? {
        return Ok(None);
    }

    let mut params = role.token.to_params()?;
    params.display_name = match principal.session.as_str() {
        "" => principal.name.clone(),
        session => format!("{}-{session}", principal.name),
    };
    let meta = Meta::new([
        ("account_id".to_owned(), principal.account.clone()),
        ("auth_type".to_owned(), "iam".to_owned()),
        ("canonical_arn".to_owned(), principal.canonical()),
        ("client_arn".to_owned(), renewal.arn.clone()),
        ("client_user_id".to_owned(), renewal.id.clone()),
    ]);
    params.meta = meta.map_err(|error| RequestError::argument(ROLE.name, error))?;

    Ok(Some(Login {
        renewal: renewal.encode_to_vec(),
        alias: renewal.id,
        token_params: params,
    }))
}
