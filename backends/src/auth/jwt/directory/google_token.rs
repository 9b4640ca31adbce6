//! Obtains an access token for Google's Directory API, with a service account's key or with the
//! node's own identity.

use serde_json::{Value, json};
use tenure_core::request_error::RequestError;
use zeroize::Zeroizing;

use super::{
    super::form::{self, encode_parameters, escape},
    api::{Api, query},
    settings::{Gsuite, KEY, secure_url},
};
use crate::{
    NodeAccess, NodeResource,
    errors::external_unreachable,
    external_call::{ExternalCall, ExternalResult, KeyComputation},
    google::{ASSERTION_GRANT, PLATFORM_SCOPE, TOKEN_URI, parse_private_key, sign_assertion},
    json::{self, DATA_BOUNDS, Reader},
    request::Request,
};

const DIRECTORY_ENDPOINT: &str = "https://admin.googleapis.com";
const IAM_ENDPOINT: &str = "https://iamcredentials.googleapis.com";
/// Domain-wide delegation must grant both scopes, as it must for Vault.
const SCOPES: &[&str] = &[
    "https://www.googleapis.com/auth/admin.directory.group.readonly",
    "https://www.googleapis.com/auth/admin.directory.user.readonly",
];
const ASSERTION_SECONDS: u64 = 600;
const TOKEN_ADVICE: &str = "check that the service account and its key exist, and that domain-wide \
                            delegation grants both directory scopes";
const IAM_ADVICE: &str = "check that the node has the Service Account Token Creator role on \
                          impersonate_principal";

/// Signs an assertion. The input is its claims, a line break and the key file.
const SIGN: KeyComputation = KeyComputation {
    name: "google-assertion",
    run: |input, _| {
        let (claims, file) = str::from_utf8(input).ok()?.split_once('\n')?;
        let key = KeyFile::parse(file.as_bytes()).ok()?;
        let claims = serde_json::from_str(claims).ok()?;
        let assertion = sign_assertion(&key.private_key, &key.id, &claims)?;
        Some(assertion.as_bytes().to_vec().into())
    },
};

/// An access token, and the only origin that may receive it.
pub(super) struct DirectoryAccess {
    pub token: Zeroizing<String>,
    pub endpoint: String,
}

/// The key file of a service account.
struct KeyFile {
    account: String,
    id: String,
    private_key: Zeroizing<String>,
    token_uri: String,
}

fn invalid_key(problem: &str) -> RequestError {
    RequestError::argument(KEY, problem)
}

impl KeyFile {
    fn parse(file: &[u8]) -> Result<Self, RequestError> {
        let content = str::from_utf8(file).unwrap_or_default();
        let fields = json::object(content, DATA_BOUNDS, Reader::skip)
            .ok()
            .flatten();
        let fields = fields.ok_or_else(|| {
            invalid_key("must be the JSON content of a key file; a path on the server is not read")
        })?;

        let text = |name: &str| {
            fields
                .get(name)
                .and_then(|value| json::string(value))
                .unwrap_or_default()
                .into_owned()
        };
        let key = Self {
            account: text("client_email"),
            id: text("private_key_id"),
            private_key: Zeroizing::new(text("private_key")),
            token_uri: match text("token_uri") {
                uri if uri.is_empty() => TOKEN_URI.to_owned(),
                uri => uri,
            },
        };

        if text("type") != "service_account" || key.account.is_empty() {
            return Err(invalid_key(
                "must have the type service_account and a client_email",
            ));
        }
        secure_url(&key.token_uri).map_err(|why| invalid_key(&format!("its token_uri {why}")))?;
        Ok(key)
    }
}

/// Checks that a key file can sign.
pub(super) fn check_key(file: &[u8]) -> Result<(), RequestError> {
    match parse_private_key(&KeyFile::parse(file)?.private_key) {
        Some(_) => Ok(()),
        None => Err(invalid_key(
            "its private_key must be an RSA key of at least 2048 bits in PEM",
        )),
    }
}

/// Returns the access to the node's identity, which a mount without a key file needs.
pub(super) fn require_node_access(request: &Request<'_>) -> Result<NodeAccess, RequestError> {
    NodeResource::GoogleIdentity
        .require(request.node_access())
        .map_err(|problem| invalid_key(&problem))
}

/// Returns access to the directory. `key` is the service account's key file, or empty.
pub(super) fn obtain(
    request: &Request<'_>,
    settings: &Gsuite,
    key: &[u8],
) -> Result<DirectoryAccess, RequestError> {
    if key.is_empty() {
        return obtain_as_node(request, settings);
    }
    let file = KeyFile::parse(key)?;
    let claims = assertion_claims(request, &file.account, &settings.admin, &file.token_uri);
    let input = Zeroizing::new([claims.to_string().as_bytes(), b"\n", key].concat());
    let assertion = Zeroizing::new(request.compute_parts(SIGN, vec![input])?.concat());
    let endpoint = settings.directory_endpoint.as_deref();
    Ok(DirectoryAccess {
        token: redeem(
            request,
            &file.token_uri,
            &String::from_utf8_lossy(&assertion),
        )?,
        endpoint: endpoint.unwrap_or(DIRECTORY_ENDPOINT).to_owned(),
    })
}

/// Uses the node's identity, directly or to act as `impersonate_principal`. Only the node's
/// environment can change where these requests go.
fn obtain_as_node(
    request: &Request<'_>,
    settings: &Gsuite,
) -> Result<DirectoryAccess, RequestError> {
    let node = require_node_access(request)?;
    let principal = &settings.principal;
    let admin = &settings.admin;
    let scopes = if principal.is_empty() {
        SCOPES
    } else {
        &[PLATFORM_SCOPE]
    };
    let identity = request.call_external(ExternalCall::GoogleIdentity(node, scopes))?;
    let ExternalResult::GoogleIdentity(Some(identity)) = identity else {
        return Err(external_unreachable(&format!(
            "{KEY} is not set, and the node failed to obtain Google credentials; see the server log"
        )));
    };

    let origin = identity.api_endpoint.as_deref();
    let mut iam = Api::new(request, "Google's IAM Credentials API", IAM_ADVICE);
    let mut call_iam = |method: &str, body: Value, result: &str| {
        let origin = origin.unwrap_or(IAM_ENDPOINT);
        let account = escape(principal);
        let url = format!("{origin}/v1/projects/-/serviceAccounts/{account}:{method}");
        let response = iam.fetch(query(url, &identity.token, Some(&body)))?;
        let text = iam.text(&response[result]);
        text.map(|text| Zeroizing::new(text.to_owned()))
    };

    let token = if principal.is_empty() {
        identity.token.clone()
    } else if admin.is_empty() {
        let body = json!({"scope": SCOPES});
        call_iam("generateAccessToken", body, "accessToken")?
    } else {
        let token_uri = origin.map_or(TOKEN_URI.to_owned(), |origin| format!("{origin}/token"));
        let claims = assertion_claims(request, principal, admin, &token_uri);
        let body = json!({"payload": claims.to_string()});
        redeem(
            request,
            &token_uri,
            &call_iam("signJwt", body, "signedJwt")?,
        )?
    };

    let endpoint = origin.unwrap_or(DIRECTORY_ENDPOINT).to_owned();
    Ok(DirectoryAccess { token, endpoint })
}

/// Returns the claims with which `account` requests a token, for `admin` unless that is empty.
fn assertion_claims(request: &Request<'_>, account: &str, admin: &str, token_uri: &str) -> Value {
    // Google rejects an assertion from the future, and cluster time can be slightly ahead.
    let issued = request.stable_now().as_seconds().saturating_sub(10);
    let mut claims = json!({
        "iss": account,
        "scope": SCOPES.join(" "),
        "aud": token_uri,
        "iat": issued,
        "exp": issued + ASSERTION_SECONDS,
    });
    if !admin.is_empty() {
        claims["sub"] = json!(admin);
    }
    claims
}

/// Exchanges an assertion for an access token.
fn redeem(
    request: &Request<'_>,
    token_uri: &str,
    assertion: &str,
) -> Result<Zeroizing<String>, RequestError> {
    let grant = encode_parameters(&[("grant_type", ASSERTION_GRANT), ("assertion", assertion)]);
    let mut api = Api::new(request, "Google's token endpoint", TOKEN_ADVICE);
    let response = api.fetch(form::post(token_uri, grant, ""))?;
    Ok(Zeroizing::new(api.text(&response["access_token"])?.into()))
}
