//! Sources of temporary AWS credentials: STS with a web identity token, the ECS or EKS container
//! endpoint, and the EC2 instance metadata service (IMDS).

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::{Duration, SystemTime},
};

use serde::Deserialize;
use tenure_aws_types::{AwsKeys, AwsValues};
use tenure_core::{
    outbound::HttpsRequest,
    types::{Secret, UnixMillis},
};
use tenure_url::HttpUrl;
use tokio::time::Instant;
use zeroize::Zeroizing;

use super::{CredentialChain, ResolvedKeys, endpoints::is_true, files::Profile};
use crate::{
    aws::query::{self, AwsError, FORM_CONTENT_TYPE, encode_form},
    https::{Delivery, EgressPolicy, request_timeout, request_with_headers},
    limits::{
        AWS_CREDENTIALS_RETRIES_MAX, AWS_METADATA_MS_MAX, OUTBOUND_REQUEST_MS_MAX,
        OUTBOUND_RESPONSE_BYTES_MAX,
    },
    retry::{RetryPolicy, Verdict},
};

/// The base URL of the ECS container credentials endpoint.
const ECS_CREDENTIALS_ENDPOINT: &str = "http://169.254.170.2";
/// The base URL of the EC2 instance metadata service.
const IMDS_ENDPOINT: &str = "http://169.254.169.254";
/// Non-loopback container endpoints that may use plain HTTP: ECS, and EKS over IPv4 and IPv6.
const PLAIN_HTTP_ADDRESSES: [IpAddr; 3] = [
    IpAddr::V4(Ipv4Addr::new(169, 254, 170, 2)),
    IpAddr::V4(Ipv4Addr::new(169, 254, 170, 23)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23)),
];
const IMDS_ROLES_PATH: &str = "/latest/meta-data/iam/security-credentials/";
const IMDS_REGION_PATH: &str = "/latest/meta-data/placement/region";

/// The JSON credentials that the container endpoint and IMDS return.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CredentialsResponse {
    access_key_id: String,
    secret_access_key: String,
    token: Option<String>,
    expiration: Option<String>,
}

fn parse_expiration(text: &str) -> Option<SystemTime> {
    let at = UnixMillis::from_rfc3339(text)?;
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(at.get()))
}

fn parse_credentials(body: &[u8]) -> Result<ResolvedKeys, String> {
    // Discard the parser's error, which may quote the secret response.
    let response: CredentialsResponse =
        serde_json::from_slice(body).map_err(|_| "the response contains no credentials")?;
    Ok(ResolvedKeys {
        expires: response.expiration.as_deref().and_then(parse_expiration),
        keys: AwsKeys {
            id: response.access_key_id,
            secret: Secret::new(response.secret_access_key),
            session_token: response.token.map(Secret::new),
        },
    })
}

/// Sends a request to a metadata endpoint and returns the body of a 200 response.
async fn fetch_metadata(
    method: &'static str,
    url: &str,
    header: Option<(&str, &str)>,
) -> Result<Zeroizing<Vec<u8>>, String> {
    let headers = header
        .into_iter()
        .map(|(name, value)| (name.to_owned(), Zeroizing::new(value.to_owned())));
    let outgoing = HttpsRequest {
        method,
        url: url.to_owned(),
        headers: headers.collect(),
        body: Zeroizing::default(),
        ca_certs: String::new(),
    };

    let deadline = Instant::now() + Duration::from_millis(AWS_METADATA_MS_MAX);
    let attempt = || async {
        let sent = request_with_headers(
            &outgoing,
            EgressPolicy::Metadata,
            Delivery::AtMostOnce,
            OUTBOUND_RESPONSE_BYTES_MAX,
            request_timeout(deadline),
        )
        .await;
        // The endpoint is local, so one that does not respond is absent.
        let verdict = match &sent {
            Ok(_) => Verdict::for_result(&sent),
            Err(_) => Verdict::Final,
        };
        (sent, verdict)
    };

    let policy = RetryPolicy::new(Delivery::Repeatable, AWS_CREDENTIALS_RETRIES_MAX, deadline);
    let response = policy.run(attempt).await.map_err(|error| error.problem)?;
    match response.status().as_u16() {
        200 => Ok(response.into_body()),
        status => Err(format!("{url} returned status {status}")),
    }
}

impl CredentialChain {
    /// Assumes a role with a web identity token from a file, as Kubernetes pods do.
    pub(super) async fn try_web_identity(
        &self,
        profile: &Profile,
        region: Option<&str>,
    ) -> Result<Option<ResolvedKeys>, String> {
        let setting = |variable, name| self.env(variable).or_else(|| profile.get(name));
        let Some(file) = setting("AWS_WEB_IDENTITY_TOKEN_FILE", "web_identity_token_file") else {
            return Ok(None);
        };
        let role = setting("AWS_ROLE_ARN", "role_arn");
        let role =
            role.ok_or("a web identity token file is set without AWS_ROLE_ARN or role_arn")?;
        let token = tokio::fs::read_to_string(&file)
            .await
            .map(Zeroizing::new)
            .map_err(|error| format!("failed to read {file}: {error}"))?;
        let session = setting("AWS_ROLE_SESSION_NAME", "role_session_name");

        let body = encode_form(
            [
                ("Action", "AssumeRoleWithWebIdentity"),
                ("Version", "2011-06-15"),
                ("RoleArn", &role),
                ("RoleSessionName", session.as_deref().unwrap_or("tenure")),
                ("WebIdentityToken", token.trim()),
            ]
            .into_iter(),
        );

        let (url, fallback) = self.web_identity_urls(region).await;
        let values = match (self.exchange(&url, &body).await, fallback) {
            (Err(problem), Some(url)) => self.exchange(&url, &body).await.map_err(|_| problem)?,
            (result, _) => result?,
        };

        let required_value = |name| {
            values
                .get(name)
                .map(str::to_owned)
                .ok_or("the response contains no credentials")
        };
        Ok(Some(ResolvedKeys {
            expires: values.get("Expiration").and_then(parse_expiration),
            keys: AwsKeys {
                id: required_value("AccessKeyId")?,
                secret: Secret::new(required_value("SecretAccessKey")?),
                session_token: Some(Secret::new(required_value("SessionToken")?)),
            },
        }))
    }

    /// Sends an `AssumeRoleWithWebIdentity` request. Repeating it only creates an unused session.
    async fn exchange(&self, url: &str, body: &str) -> Result<AwsValues, String> {
        let outgoing = HttpsRequest {
            method: "POST",
            url: url.to_owned(),
            headers: vec![(
                "content-type".to_owned(),
                Zeroizing::new(FORM_CONTENT_TYPE.to_owned()),
            )],
            body: Zeroizing::new(body.as_bytes().to_vec()),
            ca_certs: self.ca_certs().await?,
        };

        let deadline = Instant::now() + Duration::from_millis(OUTBOUND_REQUEST_MS_MAX);
        let retries_max = AWS_CREDENTIALS_RETRIES_MAX;
        let result = query::send(&outgoing, Delivery::Repeatable, retries_max, deadline).await;
        result.map_err(AwsError::into_message)
    }

    /// Fetches credentials from the EKS or ECS container endpoint.
    pub(super) async fn try_container(&self) -> Result<Option<ResolvedKeys>, String> {
        let relative = self
            .env("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
            .map(|path| format!("{ECS_CREDENTIALS_ENDPOINT}{path}"));
        let Some(url) = relative.or_else(|| self.env("AWS_CONTAINER_CREDENTIALS_FULL_URI")) else {
            return Ok(None);
        };
        if !is_trusted_endpoint(&url) {
            let problem = "AWS_CONTAINER_CREDENTIALS_FULL_URI must use https://, or a loopback, ECS \
                 or EKS address";
            return Err(problem.to_owned());
        }

        let token = match self.env("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
            Some(file) => {
                let token = tokio::fs::read_to_string(&file).await;
                Some(Zeroizing::new(token.map_err(|error| {
                    format!("failed to read {file}: {error}")
                })?))
            }
            None => self
                .env("AWS_CONTAINER_AUTHORIZATION_TOKEN")
                .map(Zeroizing::new),
        };

        let token = token.as_ref().map(|token| ("authorization", token.trim()));
        parse_credentials(&fetch_metadata("GET", &url, token).await?).map(Some)
    }

    /// Fetches the instance role's credentials.
    pub(super) async fn try_imds(&self) -> Result<ResolvedKeys, String> {
        let imds = self.imds_session().await?;
        let roles = imds.get(IMDS_ROLES_PATH).await?;
        let role = std::str::from_utf8(&roles).unwrap_or_default();
        let role = role.lines().next().ok_or("the instance has no IAM role")?;
        parse_credentials(&imds.get(&format!("{IMDS_ROLES_PATH}{role}")).await?)
    }

    /// Fetches the instance's region.
    ///
    /// # Errors
    /// The metadata service is disabled, unreachable or failing.
    pub async fn instance_region(&self) -> Result<String, String> {
        let region = self.imds_session().await?.get(IMDS_REGION_PATH).await?;
        Ok(String::from_utf8_lossy(&region).trim().to_owned())
    }

    async fn imds_session(&self) -> Result<ImdsSession, String> {
        if is_true(self.env("AWS_EC2_METADATA_DISABLED")) {
            return Err("AWS_EC2_METADATA_DISABLED is set".to_owned());
        }
        let endpoint = self.env("AWS_EC2_METADATA_SERVICE_ENDPOINT");
        let endpoint = endpoint
            .as_deref()
            .unwrap_or(IMDS_ENDPOINT)
            .trim_end_matches('/');
        let ttl = ("x-aws-ec2-metadata-token-ttl-seconds", "300");
        let token =
            fetch_metadata("PUT", &format!("{endpoint}/latest/api/token"), Some(ttl)).await?;
        let token =
            std::str::from_utf8(&token).map_err(|_| "the IMDS session token is not valid UTF-8")?;
        Ok(ImdsSession {
            endpoint: endpoint.to_owned(),
            token: Zeroizing::new(token.to_owned()),
        })
    }
}

/// An IMDSv2 session.
struct ImdsSession {
    endpoint: String,
    token: Zeroizing<String>,
}

impl ImdsSession {
    async fn get(&self, path: &str) -> Result<Zeroizing<Vec<u8>>, String> {
        let token = Some(("x-aws-ec2-metadata-token", self.token.as_str()));
        fetch_metadata("GET", &format!("{}{path}", self.endpoint), token).await
    }
}

/// Returns whether credentials may be fetched from `url`: it must use TLS or be a local endpoint.
fn is_trusted_endpoint(url: &str) -> bool {
    let is_container_endpoint = |ip: IpAddr| PLAIN_HTTP_ADDRESSES.contains(&ip);
    HttpUrl::parse(url).is_ok_and(|url| {
        url.is_tls() || url.is_loopback() || url.ip().is_some_and(is_container_endpoint)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_endpoint_must_be_local_or_use_tls() {
        for (url, expected) in [
            ("https://example.com/x", true),
            ("http://example.com/x", false),
            ("http://169.254.170.23/v1/credentials", true),
            ("http://[fd00:ec2::23]/v1/credentials", true),
            ("http://169.254.169.254/latest", false),
            ("http://127.0.0.1:80/x", true),
            ("/x", false),
        ] {
            assert_eq!(is_trusted_endpoint(url), expected, "{url}");
        }
    }
}
