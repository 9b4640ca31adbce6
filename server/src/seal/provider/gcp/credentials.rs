//! Obtains Google Cloud access tokens from the metadata server, or with a credentials file. The file
//! is read again for each token, so it can be replaced while the node runs.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use serde::Deserialize;
use serde_json::{Value, json};
use tenure_backends::google::{self, ASSERTION_GRANT, PLATFORM_SCOPE, TOKEN_URI};
use zeroize::{Zeroize, Zeroizing};

use crate::{
    config::KeySource,
    seal::provider::cloud::{AccessToken, Credentials, Request, Service, read_token_file},
};

const KMS_SCOPE: &str = "https://www.googleapis.com/auth/cloudkms";
const DEFAULT_STS_URL: &str = "https://sts.googleapis.com/v1/token";
/// The lifetime that is requested for assertions and impersonated tokens.
const LIFETIME: Duration = Duration::from_secs(3600);

/// A credentials file of any type. Fields that its type lacks are empty.
#[derive(Default, Deserialize, Zeroize)]
#[serde(default)]
struct CredentialsFile {
    r#type: String,
    universe_domain: Option<String>,
    token_uri: Option<String>,
    client_email: String,
    private_key: String,
    private_key_id: String,
    client_id: String,
    client_secret: String,
    refresh_token: String,
    audience: String,
    subject_token_type: String,
    token_url: Option<String>,
    service_account_impersonation_url: Option<String>,
    #[zeroize(skip)]
    credential_source: CredentialSource,
}

/// Where an external account finds the token of its identity provider.
#[derive(Default, Deserialize)]
#[serde(default)]
struct CredentialSource {
    file: Option<PathBuf>,
    url: Option<String>,
    headers: BTreeMap<String, String>,
    /// Set for AWS, whose `url` does not return a token.
    environment_id: Option<String>,
    format: SourceFormat,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceFormat {
    r#type: String,
    subject_token_field_name: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ImpersonatedToken {
    access_token: String,
}

/// The node's Google Cloud identity.
pub(crate) struct GoogleCredentials {
    /// The scopes to request. `None` means Cloud KMS, or the instance's own at the metadata server.
    scopes: Option<&'static [&'static str]>,
    file: Option<KeySource>,
    metadata_endpoint: String,
    metadata: Service,
    oauth: Service,
}

#[tonic::async_trait]
impl Credentials for GoogleCredentials {
    async fn fetch_token(&self) -> Result<AccessToken, String> {
        let Some(source) = &self.file else {
            let path = "computeMetadata/v1/instance/service-accounts/default/token";
            let scopes = self.scopes.map(|scopes| scopes.join(","));
            let query = scopes.as_deref().map(|scopes| ("scopes", scopes));
            let url = format!("{}/{path}", self.metadata_endpoint);
            let request = Request::metadata(&url, query.as_slice());
            let request = request.header("metadata-flavor", "Google");
            return Ok(self.metadata.send(&request).await?);
        };

        // Omit the parser's error, which may quote the file.
        let file = serde_json::from_str::<CredentialsFile>(source.text()?.expose())
            .map(Zeroizing::new)
            .map_err(|_| format!("{source:?} is not a Google Cloud credentials file"))?;
        if file
            .universe_domain
            .as_deref()
            .is_some_and(|domain| domain != "googleapis.com")
        {
            return Err(format!(
                "{source:?}: universe_domain must be googleapis.com"
            ));
        }

        let urls = [
            &file.token_uri,
            &file.token_url,
            &file.service_account_impersonation_url,
        ];
        if urls
            .into_iter()
            .flatten()
            .any(|url| url.starts_with("http://"))
        {
            tracing::warn!(
                "{source:?}: a token URL does not use TLS, so credentials cross the network in plain text"
            );
        }

        let token_uri = file.token_uri.as_deref().unwrap_or(TOKEN_URI);
        let request = match file.r#type.as_str() {
            "external_account" => return self.federate(&file).await,
            "service_account" => {
                let assertion = sign_assertion(&file, token_uri, self.scopes())
                    .map_err(|problem| format!("{source:?}: {problem}"))?;
                let fields = [
                    ("grant_type", ASSERTION_GRANT),
                    ("assertion", assertion.as_str()),
                ];
                Request::form(token_uri, &fields).secret(&assertion)
            }
            "authorized_user" => {
                let fields = [
                    ("grant_type", "refresh_token"),
                    ("client_id", file.client_id.as_str()),
                    ("client_secret", file.client_secret.as_str()),
                    ("refresh_token", file.refresh_token.as_str()),
                ];
                let request = Request::form(token_uri, &fields);
                request
                    .secret(&file.client_secret)
                    .secret(&file.refresh_token)
            }
            _ => {
                return Err(format!(
                    "{source:?}: type must be external_account, service_account or authorized_user"
                ));
            }
        };

        Ok(self.oauth.send(&request).await?)
    }
}

impl GoogleCredentials {
    /// Uses the credentials `file`, or the metadata server if there is none.
    pub(crate) fn new(file: Option<KeySource>, metadata_endpoint: String) -> Self {
        Self {
            scopes: None,
            file,
            metadata_endpoint,
            metadata: Service::new("the metadata server"),
            oauth: Service::new("Google's token service"),
        }
    }

    /// Requests tokens for other scopes than Cloud KMS.
    pub(crate) fn with_scopes(self, scopes: &'static [&'static str]) -> Self {
        Self {
            scopes: Some(scopes),
            ..self
        }
    }

    fn scopes(&self) -> &'static [&'static str] {
        self.scopes.unwrap_or(&[KMS_SCOPE])
    }

    /// Exchanges an external identity's token (RFC 8693), and then impersonates a service account
    /// if the file names one.
    async fn federate(&self, file: &CredentialsFile) -> Result<AccessToken, String> {
        let subject = self.subject_token(&file.credential_source).await?;
        let impersonation_url = file.service_account_impersonation_url.as_deref();
        let fields = [
            (
                "grant_type",
                "urn:ietf:params:oauth:grant-type:token-exchange",
            ),
            (
                "requested_token_type",
                "urn:ietf:params:oauth:token-type:access_token",
            ),
            ("audience", file.audience.as_str()),
            ("scope", PLATFORM_SCOPE),
            ("subject_token_type", file.subject_token_type.as_str()),
            ("subject_token", subject.as_str()),
        ];

        let url = file.token_url.as_deref().unwrap_or(DEFAULT_STS_URL);
        let request = Request::form(url, &fields).secret(&subject);
        let federated: AccessToken = self.oauth.send(&request).await?;
        let Some(url) = impersonation_url else {
            return Ok(federated);
        };

        let body = json!({"scope": self.scopes(), "lifetime": format!("{}s", LIFETIME.as_secs())});
        let request = Request::json(url, &body)?.bearer(&federated.value);
        let token: ImpersonatedToken = self.oauth.send(&request).await?;
        Ok(AccessToken {
            value: Zeroizing::new(token.access_token),
            lifetime: LIFETIME,
        })
    }

    async fn subject_token(&self, source: &CredentialSource) -> Result<Zeroizing<String>, String> {
        let text = match (&source.file, &source.url, &source.environment_id) {
            (Some(path), _, None) => read_token_file(path)?,
            (None, Some(url), None) => {
                let mut request = Request::metadata(url, &[]);
                for (name, value) in &source.headers {
                    request = request.header(name, value).secret(value);
                }
                let body = self.metadata.send_raw(&request).await?;
                Zeroizing::new(String::from_utf8_lossy(&body).trim().to_owned())
            }
            _ => {
                let problem = "credential_source must be a file or a url; AWS, executable and \
                     certificate sources are not supported";
                return Err(problem.to_owned());
            }
        };

        let field = &source.format.subject_token_field_name;
        match source.format.r#type.as_str() {
            "" | "text" => Ok(text),
            "json" => {
                let mut document: Value = serde_json::from_str(&text).unwrap_or_default();
                match document.get_mut(field).map(Value::take) {
                    Some(Value::String(token)) => Ok(Zeroizing::new(token)),
                    _ => Err(format!(
                        "credential_source returned no JSON field {field:?}"
                    )),
                }
            }
            _ => Err("credential_source.format.type must be text or json".to_owned()),
        }
    }
}

/// Signs the JWT with which a service account requests a token (RFC 7523).
fn sign_assertion(
    file: &CredentialsFile,
    audience: &str,
    scopes: &[&str],
) -> Result<Zeroizing<String>, String> {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let claims = json!({
        "iss": file.client_email,
        "scope": scopes.join(" "),
        "aud": audience,
        "iat": now.as_secs(),
        "exp": (now + LIFETIME).as_secs(),
    });
    google::sign_assertion(&file.private_key, &file.private_key_id, &claims)
        .ok_or_else(|| "private_key is not an RSA private key in PEM".to_owned())
}
