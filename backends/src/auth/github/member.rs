//! Queries GitHub for a token's user, organizations and teams.

use serde_json::Value;
use tenure_core::request_error::RequestError;
use zeroize::Zeroizing;

use super::config::{Config, is_configured_org};
use crate::{
    errors::{LOGIN_DENIED, UNREACHABLE},
    external_call::HttpsRequest,
    limits::{GITHUB_PAGE_ROWS, GITHUB_PAGES_MAX},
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
            let found = fetch(request, config, path, Some(token))?;
            found.ok_or(
                LOGIN_DENIED
                    .with_cause("GitHub rejected the token, or the token lacks the required scope"),
            )
        };
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();

        let name = text(&get("user")?["login"]);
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
            for_each_page(|page| {
                let found = get(&format!("user/orgs?{page}"))?;
                let mut organizations = found.as_array().ok_or(unexpected_response())?.iter();
                let has_more = organizations.len() > 0;
                organization = organizations
                    .find(|one| is_configured_org(one, config))
                    .map(|one| text(&one["login"]));
                Ok(has_more && organization.is_none())
            })?;
        }
        let organization = organization
            .ok_or(LOGIN_DENIED.with_cause("the user is not a member of the organization"))?;

        let mut teams = Vec::new();
        for_each_page(|page| {
            let found = get(&format!("user/teams?{page}"))?;
            let page_teams = found.as_array().ok_or(unexpected_response())?;
            let org_teams = page_teams
                .iter()
                .filter(|team| is_configured_org(&team["organization"], config));
            teams.extend(org_teams.flat_map(|team| [text(&team["name"]), text(&team["slug"])]));
            Ok(!page_teams.is_empty())
        })?;
        teams.retain(|name| !name.is_empty());

        Ok(Self {
            name,
            organization,
            teams,
        })
    }
}

/// Calls `read` for each page until it returns false. A short page is not necessarily the last.
fn for_each_page(
    mut read: impl FnMut(&str) -> Result<bool, RequestError>,
) -> Result<(), RequestError> {
    for page in 1..=GITHUB_PAGES_MAX {
        if !read(&format!("per_page={GITHUB_PAGE_ROWS}&page={page}"))? {
            return Ok(());
        }
    }
    Err(LOGIN_DENIED.with_cause("the user has too many organizations or teams to check"))
}

/// Fetches an API path. Returns `None` if it does not exist or the token has no access.
pub(super) fn fetch(
    request: &Request<'_>,
    config: &Config,
    path: &str,
    token: Option<&str>,
) -> Result<Option<Value>, RequestError> {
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

    let body = serde_json::from_slice::<Value>(body).ok();
    let message = body.as_ref().and_then(|body| body["message"].as_str());
    // GitHub uses the same status for rate limiting and for denied access.
    let is_limited = message.is_some_and(|text| {
        let text = text.to_lowercase();
        RATE_LIMIT_PHRASES.iter().any(|words| text.contains(words))
    });

    match (status, body) {
        (200, Some(body)) => Ok(Some(body)),
        (401 | 403 | 404, Some(_)) if !is_limited => Ok(None),
        _ => Err(unexpected_response()),
    }
}

fn unexpected_response() -> RequestError {
    UNREACHABLE.with_cause("GitHub rate-limited this token, or returned an unexpected response")
}
