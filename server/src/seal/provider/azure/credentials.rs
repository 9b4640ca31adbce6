//! Obtains Azure access tokens for a managed identity, or for an application that has a federated
//! token or a client secret. Files are read again for each token.

use crate::{
    config::{AzureIdentity, ClientCredential},
    seal::provider::cloud::{AccessToken, Credentials, Request, Service, read_token_file},
};

const ASSERTION_TYPE: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";

/// The node's Azure identity.
pub(super) struct AzureCredentials {
    identity: AzureIdentity,
    /// The audience of the tokens, such as `https://vault.azure.net`.
    resource: String,
    service: Service,
}

impl AzureCredentials {
    /// Requests tokens for the Key Vault service whose DNS suffix is `resource`.
    pub(super) fn new(identity: AzureIdentity, resource: String) -> Self {
        let name = match identity {
            AzureIdentity::Managed { .. } => "the instance metadata service",
            AzureIdentity::Application { .. } => "Microsoft Entra ID",
        };
        Self {
            identity,
            resource: format!("https://{resource}"),
            service: Service::new(name),
        }
    }

    fn token_request(&self) -> Result<Request, String> {
        match &self.identity {
            AzureIdentity::Managed {
                metadata_endpoint,
                client_id,
            } => {
                let resource = self.resource.as_str();
                let mut query = vec![("api-version", "2018-02-01"), ("resource", resource)];
                query.extend(client_id.as_deref().map(|id| ("client_id", id)));
                let url = format!("{metadata_endpoint}/metadata/identity/oauth2/token");
                Ok(Request::metadata(&url, &query).header("metadata", "true"))
            }
            AzureIdentity::Application {
                authority_host,
                tenant_id,
                client_id,
                credential,
            } => {
                let url = format!("{authority_host}/{tenant_id}/oauth2/v2.0/token");
                let scope = format!("{}/.default", self.resource);
                let form = |proof: &[(&str, &str)]| {
                    let fields = [
                        ("grant_type", "client_credentials"),
                        ("client_id", client_id.as_str()),
                        ("scope", scope.as_str()),
                    ];
                    Request::form(&url, &[fields.as_slice(), proof].concat())
                };

                Ok(match credential {
                    ClientCredential::FederatedTokenFile(path) => {
                        let token = read_token_file(path)?;
                        let proof = [
                            ("client_assertion_type", ASSERTION_TYPE),
                            ("client_assertion", token.as_str()),
                        ];
                        form(&proof).secret(&token)
                    }
                    ClientCredential::Secret(source) => {
                        let secret = source.text()?;
                        let secret = secret.expose().as_str();
                        form(&[("client_secret", secret)]).secret(secret)
                    }
                })
            }
        }
    }
}

#[tonic::async_trait]
impl Credentials for AzureCredentials {
    async fn fetch_token(&self) -> Result<AccessToken, String> {
        let request = self.token_request()?;
        Ok(self.service.send(&request).await?)
    }
}
