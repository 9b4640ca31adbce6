//! Fetches groups from Microsoft Graph. Entra ID leaves them out of a token if there are more than
//! 200.

use serde_json::{Value, json};
use tenure_core::request_error::RequestError;
use tenure_url::HttpUrl;

use super::{
    super::{claims::Claims, config::Config, role::Role},
    AccessToken, Groups,
    api::{Api, query},
    settings::Azure,
};
use crate::{external_call::HttpsRequest, request::Request};

const GLOBAL_GRAPH: &str = "https://graph.microsoft.com";
/// The login hosts of the national clouds, each with its Graph endpoint.
const NATIONAL_CLOUDS: [(&str, &str); 3] = [
    ("login.microsoftonline.us", "https://graph.microsoft.us"),
    ("login.chinacloudapi.cn", CHINA_GRAPH),
    ("login.partner.microsoftonline.cn", CHINA_GRAPH),
];
const CHINA_GRAPH: &str = "https://microsoftgraph.chinacloudapi.cn";
/// The error of `getMemberObjects` beyond 11,000 results.
const TOO_MANY_RESULTS: &str = "Directory_ResultSizeLimitExceeded";
const ADVICE: &str = "check that the access token is for Microsoft Graph, and that its \
                      permissions include User.Read, or Directory.Read.All for an application";

/// Returns the Graph endpoint of the cloud that the configured issuer URLs belong to.
fn default_endpoint<'u>(urls: impl Iterator<Item = &'u String>) -> &'static str {
    let mut urls = urls.filter_map(|url| HttpUrl::parse(url).ok());
    let national = urls.find_map(|url| {
        let mut clouds = NATIONAL_CLOUDS.into_iter();
        clouds.find(|(host, _)| url.host().eq_ignore_ascii_case(host))
    });
    national.map_or(GLOBAL_GRAPH, |(_, endpoint)| endpoint)
}

/// Returns whether the token states that it omits the groups. The URL in `_claim_sources` is never
/// used.
fn has_overage(claims: &Claims, groups_claim: &str) -> bool {
    let name = groups_claim.strip_prefix('/').unwrap_or(groups_claim);
    let json = claims.as_json();
    let has_groups = json["hasgroups"] == true || json["hasgroups"] == "true";
    claims.select(groups_claim).is_none()
        && (json["_claim_names"][name].is_string() || (name == "groups" && has_groups))
}

impl Azure {
    /// Returns the user's groups, or `None` if the token's own claim applies.
    pub(super) fn groups(
        &self,
        request: &Request<'_>,
        (config, role): (&Config, &Role),
        access_token: AccessToken<'_>,
        claims: &Claims,
    ) -> Result<Option<Groups>, RequestError> {
        let claim = &role.groups_claim;
        if claim.is_empty() || !(self.fetch_groups || has_overage(claims, claim)) {
            return Ok(None);
        }
        let (AccessToken::Issued(token) | AccessToken::Presented(token)) = access_token else {
            return Err(RequestError::invalid(
                "failed to fetch groups: Microsoft Graph needs an access token; send \
                 distributed_claim_access_token with a JWT, or use the OIDC code or device flow",
            ));
        };

        let urls = config.urls().map(|(_, url)| url);
        let default = default_endpoint(urls.chain([&config.bound_issuer]));
        let mut graph = Graph {
            api: Api::new(request, "Microsoft Graph", ADVICE),
            endpoint: self.graph_endpoint.as_deref().unwrap_or(default),
            token,
            ca_certs: &config.discovery_ca_pem,
        };

        let subject = match access_token {
            AccessToken::Presented(_) => graph.subject_path(claims)?,
            _ => "me".to_owned(),
        };
        graph.groups(&subject).map(Some)
    }
}

struct Graph<'r, 'a> {
    api: Api<'r, 'a>,
    endpoint: &'r str,
    token: &'r str,
    ca_certs: &'r str,
}

impl Graph<'_, '_> {
    fn query(&self, url: String, body: Option<&Value>) -> HttpsRequest {
        HttpsRequest {
            ca_certs: self.ca_certs.to_owned(),
            ..query(url, self.token, body)
        }
    }

    /// Returns the path of the JWT's subject. That is `me`, which needs the fewest permissions, only
    /// if the access token is the subject's own. Otherwise a caller could borrow another user's
    /// groups.
    fn subject_path(&mut self, claims: &Claims) -> Result<String, RequestError> {
        let is_id =
            |id: &&str| id.len() == 36 && id.bytes().all(|b| b.is_ascii_hexdigit() || b == b'-');
        let id = claims.text("oid").filter(is_id).ok_or_else(|| {
            RequestError::invalid(
                "failed to fetch groups: the token has no object ID in its oid claim; request the \
                 profile scope",
            )
        })?;
        if claims.text("idtyp") == Some("app") || claims.text("sub") == Some(id) {
            return Ok(format!("servicePrincipals/{id}"));
        }

        let url = format!("{}/v1.0/me?$select=id", self.endpoint);
        let me = self.api.send(self.query(url, None))?;
        let owner = me.body["id"].as_str().filter(|_| me.status == 200);
        if owner.is_some_and(|owner| owner.eq_ignore_ascii_case(id)) {
            Ok("me".to_owned())
        } else {
            Ok(format!("users/{id}"))
        }
    }

    /// Returns the IDs of the subject's groups, directory roles and administrative units, including
    /// inherited ones.
    fn groups(&mut self, subject: &str) -> Result<Groups, RequestError> {
        let base = format!("{}/v1.0/{subject}", self.endpoint);
        let mut body = Some(json!({"securityEnabledOnly": false}));
        let first = self.query(format!("{base}/getMemberObjects"), body.as_ref());
        let mut response = self.api.send(first)?;
        if response.error_code() == Some(TOO_MANY_RESULTS) {
            body = None;
            let url = format!("{base}/transitiveMemberOf?$select=id&$top=999");
            response = self.api.send(self.query(url, None))?;
        }

        let mut groups = Groups::default();
        loop {
            let page = self.api.accept(response)?;
            let items = page["value"].as_array();
            for item in items.ok_or_else(|| self.api.malformed())? {
                groups.insert(self.api.text(item.get("id").unwrap_or(item))?)?;
            }

            let Some(link) = self.api.next_page(&page["@odata.nextLink"])? else {
                return Ok(groups);
            };
            if !is_same_origin(link, self.endpoint) {
                let problem = "sent a paging link to another host, which is not followed";
                return Err(self.api.error(problem));
            }
            response = self.api.send(self.query(link.to_owned(), body.as_ref()))?;
        }
    }
}

fn is_same_origin(link: &str, endpoint: &str) -> bool {
    let origin = |text| {
        let url = HttpUrl::parse(text).ok()?;
        Some((url.is_tls(), url.host().to_ascii_lowercase(), url.port()))
    };
    origin(link).is_some_and(|found| Some(found) == origin(endpoint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_endpoint_is_in_the_cloud_of_the_issuer() {
        for (issuer, expected) in [
            ("", GLOBAL_GRAPH),
            ("https://login.microsoftonline.us.test/t", GLOBAL_GRAPH),
            ("https://LOGIN.microsoftonline.us/t", NATIONAL_CLOUDS[0].1),
            ("https://login.chinacloudapi.cn/t/v2.0", CHINA_GRAPH),
        ] {
            assert_eq!(default_endpoint([issuer.to_owned()].iter()), expected);
        }
    }
}
