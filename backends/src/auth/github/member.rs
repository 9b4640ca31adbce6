//! Queries GitHub for a token's user, organizations and teams.

use serde_json::Value;
use tenure_core::request_error::RequestError;
use zeroize::Zeroizing;

use super::config::{Config, is_configured_org};
use crate::{
    errors::{LOGIN_DENIED, UNREACHABLE, external_rejection},
    external_call::HttpsRequest,
    limits::{GITHUB_PAGE_ROWS, GITHUB_PAGES_MAX, GITHUB_PAGES_QUICK_MAX},
    request::Request,
};

/// Phrases in GitHub's errors for too many requests or too many failed logins.
const RATE_LIMIT_PHRASES: [&str; 3] = ["rate limit", "login attempts", "abuse"];

/// The prefix of fine-grained tokens, for which `user/orgs` is always empty.
const FINE_GRAINED_PREFIX: &str = "github_pat_";

/// A member of the organization.
pub struct Member {
    /// The user name, in its original case.
    pub name: String,
    /// The organization's current name, which may differ from the configured one.
    pub organization: String,
    /// The names and slugs of the user's teams in the organization.
    pub teams: Vec<String>,
}

impl Member {
    /// Returns the member who owns `token`.
    ///
    /// # Errors
    /// Fails if the token is invalid, its user is not a member, or GitHub is unavailable.
    pub fn find(request: &Request<'_>, config: &Config, token: &str) -> Result<Self, RequestError> {
        if token.is_empty() || !token.chars().all(|c| c.is_ascii_graphic()) {
            return Err(LOGIN_DENIED.with_cause("the GitHub token is malformed"));
        }

        let get = |path: &str| {
            fetch_body(request, config, path, Some(token))?.ok_or(
                LOGIN_DENIED
                    .with_cause("GitHub rejected the token, or the token lacks the required scope"),
            )
        };
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();

        let name = text(&parse(get("user")?)?["login"]);
        if name.is_empty() {
            return Err(unexpected_response());
        }

        let mut organization = None;
        if token.starts_with(FINE_GRAINED_PREFIX) {
            let path = format!("user/memberships/orgs/{}", config.organization);
            let membership = fetch(request, config, &path, Some(token))?;
            let membership = membership.ok_or(LOGIN_DENIED.with_cause(
                "the user is not a member of the organization, or the fine-grained token does \
                 not belong to the organization or lacks read access to its members",
            ))?;

            // An invited user's membership is pending.
            let found = &membership["organization"];
            if membership["state"] == "active" && is_configured_org(found, config) {
                organization = Some(text(&found["login"]));
            }
        } else {
            for_each_page(request, "organizations", |page| {
                let organizations = parse_rows(get(&format!("user/orgs?{page}"))?)?;
                organization = organizations
                    .iter()
                    .find(|one| is_configured_org(one, config))
                    .map(|one| text(&one["login"]));
                Ok(!organizations.is_empty() && organization.is_none())
            })?;
        }
        let organization = organization
            .ok_or(LOGIN_DENIED.with_cause("the user is not a member of the organization"))?;

        // The request is planned again after each page, so the pages are parsed only at the end.
        let mut pages = Vec::new();
        for_each_page(request, "teams", |page| {
            let body = get(&format!("user/teams?{page}"))?;
            pages.push(body);
            has_rows(body)
        })?;

        let mut teams = Vec::new();
        for page in pages {
            let page_teams = parse_rows(page)?;
            let org_teams = page_teams
                .iter()
                .filter(|team| is_configured_org(&team["organization"], config));
            teams.extend(org_teams.flat_map(|team| [text(&team["name"]), text(&team["slug"])]));
        }
        teams.retain(|name| !name.is_empty());

        Ok(Self {
            name,
            organization,
            teams,
        })
    }
}

/// Calls `read` for each page until it returns false. A short page is not necessarily the last.
/// `rows` names the list in an error.
fn for_each_page(
    request: &Request<'_>,
    rows: &str,
    mut read: impl FnMut(&str) -> Result<bool, RequestError>,
) -> Result<(), RequestError> {
    // An empty page follows the last one.
    for page in 1..=GITHUB_PAGES_MAX + 1 {
        if page > GITHUB_PAGES_QUICK_MAX + 1 {
            request.begin_slow_plan()?;
        }
        if !read(&format!("per_page={GITHUB_PAGE_ROWS}&page={page}"))? {
            return Ok(());
        }
    }

    // This is no denial: the user may well be a member.
    Err(external_rejection("").with_message(format!(
        "the GitHub user is in more than {} {rows}, which is the most that Tenure reads",
        GITHUB_PAGES_MAX * GITHUB_PAGE_ROWS
    )))
}

/// Returns whether a JSON array has elements, without parsing them.
fn has_rows(body: &[u8]) -> Result<bool, RequestError> {
    let rows = body.trim_ascii_start().strip_prefix(b"[");
    let rows = rows.ok_or_else(unexpected_response)?;
    Ok(!rows.trim_ascii_start().starts_with(b"]"))
}

fn parse_rows(body: &[u8]) -> Result<Vec<Value>, RequestError> {
    serde_json::from_slice(body).map_err(|_| unexpected_response())
}

fn parse(body: &[u8]) -> Result<Value, RequestError> {
    serde_json::from_slice(body).map_err(|_| unexpected_response())
}

/// Fetches an API path. Returns `None` if it does not exist or the token has no access.
pub(super) fn fetch(
    request: &Request<'_>,
    config: &Config,
    path: &str,
    token: Option<&str>,
) -> Result<Option<Value>, RequestError> {
    fetch_body(request, config, path, token)?
        .map(parse)
        .transpose()
}

/// Like [`fetch`], but does not parse a successful response.
fn fetch_body<'a>(
    request: &Request<'a>,
    config: &Config,
    path: &str,
    token: Option<&str>,
) -> Result<Option<&'a [u8]>, RequestError> {
    let header = |name: &str, value: &str| (name.to_owned(), Zeroizing::new(value.to_owned()));
    let mut headers = vec![
        header("accept", "application/vnd.github+json"),
        // GitHub rejects requests without a user agent.
        header("user-agent", "tenure"),
    ];
    if let Some(token) = token {
        headers.push(header("authorization", &format!("Bearer {token}")));
    }

    let (status, body) = request.call_https(HttpsRequest {
        method: "GET",
        url: format!("{}/{path}", config.server()),
        headers,
        body: Zeroizing::default(),
        ca_certs: config.ca_cert.clone(),
    })?;

    if status == 200 {
        return Ok(Some(body));
    }

    let body = serde_json::from_slice::<Value>(body).ok();
    let message = body.as_ref().and_then(|body| body["message"].as_str());
    // GitHub uses the same status for rate limiting and for denied access.
    let is_limited = message.is_some_and(|text| {
        let text = text.to_lowercase();
        RATE_LIMIT_PHRASES.iter().any(|words| text.contains(words))
    });

    match (status, body) {
        (401 | 403 | 404, Some(_)) if !is_limited => Ok(None),
        _ => Err(unexpected_response()),
    }
}

fn unexpected_response() -> RequestError {
    UNREACHABLE.with_cause("GitHub rate-limited this token, or returned an unexpected response")
}
