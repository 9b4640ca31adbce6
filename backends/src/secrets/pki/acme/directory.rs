//! A directory: the URLs under which clients get certificates through one role.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tenure_core::request_error::RequestError;

use super::{
    config::{AcmeConfig, NO_BASE_URL},
    problem::{NOT_FOUND, Problem, SERVER_INTERNAL, UNAUTHORIZED},
};
use crate::{
    acme::NonceExchange,
    backend::{RawBody, Reply},
    errors::UNREACHABLE,
    external_call::{ExternalCall, ExternalResult},
    request::{Request, Scope},
    secrets::pki::role::Role,
};

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// A directory that the mount serves.
pub(super) struct Directory {
    pub config: AcmeConfig,
    /// The path within the mount, such as `roles/web/acme/`. It identifies the directory.
    pub path: String,
    pub role_name: String,
    pub role: Role,
    /// The URL of the path.
    url: String,
}

/// Returns the path of the request's directory within the mount.
pub(super) fn path(scope: &Scope<'_>) -> String {
    path_for_role(scope.segment("role"))
}

fn path_for_role(name: &str) -> String {
    match name {
        "" => "acme/".to_owned(),
        name => format!("roles/{name}/acme/"),
    }
}

impl Directory {
    /// Returns the request's directory, if the configuration allows it now.
    pub fn open(scope: &Scope<'_>) -> Result<Self, Problem> {
        let config = AcmeConfig::load(scope)?;
        if !config.enabled {
            return Err(NOT_FOUND.because("ACME is disabled; set enabled in config/acme"));
        }

        let in_path = scope.segment("role");
        let role_name = match in_path {
            "" => config.default_role().ok_or_else(|| {
                UNAUTHORIZED.because(
                    "the mount has no default directory; use roles/NAME/acme/directory, or set \
                     default_directory_policy in config/acme",
                )
            })?,
            name => name,
        };
        if !config.allows_role(role_name) {
            return Err(UNAUTHORIZED.because("the role is not in allowed_roles of config/acme"));
        }
        let role = scope.get(role_name)?;
        let role = role.ok_or_else(|| NOT_FOUND.because("the directory's role does not exist"))?;

        let base = config.base_url(scope)?;
        let base = base.ok_or_else(|| SERVER_INTERNAL.because(NO_BASE_URL))?;
        let encoded = utf8_percent_encode(in_path, RESERVED).to_string();
        Ok(Self {
            path: path(scope),
            url: format!("{base}/{}", path_for_role(&encoded)),
            role_name: role_name.to_owned(),
            role,
            config,
        })
    }

    /// Returns the URL of a path within the directory.
    pub fn url(&self, path: &str) -> String {
        [&self.url, path].concat()
    }

    /// Returns a `Link` header for a path within the directory.
    pub fn link(&self, path: &str, relation: &str) -> String {
        format!("<{}{path}>;rel=\"{relation}\"", self.url)
    }
}

/// Creates a response with a JSON object.
pub(super) fn json_response(status: u16, object: &Value) -> RawBody {
    RawBody::new(
        status,
        "application/json",
        format!("{object}\n").into_bytes(),
    )
}

/// Spends a nonce, which may be empty, and obtains the next one.
pub(super) fn exchange_nonce<'a>(
    request: &Request<'a>,
    nonce: &str,
) -> Result<&'a NonceExchange, RequestError> {
    match request.call_external(ExternalCall::AcmeNonce(nonce.to_owned()))? {
        ExternalResult::AcmeNonce(exchange) => Ok(exchange),
        _ => Err(UNREACHABLE),
    }
}

/// Serves a request that is not signed.
pub(super) fn serve_get(
    request: &Request<'_>,
    handler: fn(&Request<'_>, &Directory) -> Result<RawBody, Problem>,
) -> Result<Reply, RequestError> {
    match Directory::open(request).and_then(|directory| handler(request, &directory)) {
        Ok(response) => Ok(response.into()),
        Err(Problem::Rejected(kind, detail)) => Ok(kind.to_response(&detail).into()),
        Err(Problem::Request(error)) => Err(error),
    }
}

pub(super) fn describe(_: &Request<'_>, directory: &Directory) -> Result<RawBody, Problem> {
    let urls = json!({
        "newNonce": directory.url("new-nonce"),
        "newAccount": directory.url("new-account"),
        "newOrder": directory.url("new-order"),
        "revokeCert": directory.url("revoke-cert"),
        "renewalInfo": directory.url("renewal-info"),
        "meta": {"externalAccountRequired": directory.config.new_accounts_need_binding()},
    });
    Ok(json_response(200, &urls))
}

pub(super) fn new_nonce(request: &Request<'_>, directory: &Directory) -> Result<RawBody, Problem> {
    Ok(RawBody {
        http_status: 204,
        replay_nonce: exchange_nonce(request, "")?.next.clone(),
        links: vec![directory.link("directory", "index")],
        ..RawBody::default()
    })
}
