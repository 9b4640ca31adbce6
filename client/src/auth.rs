//! `AuthService` calls.

use tenure_proto::{Rpc, v1};

use crate::wire::{encode, mfa_code};
use crate::{call::Client, error::Error, lockout::has_lockout, secret::Secret};

/// The result of a successful login.
#[derive(Clone, Debug)]
pub struct Login {
    /// A copy of the client that uses the new token.
    pub client: Client,
    /// The new token and its details.
    pub auth: v1::Auth,
}

impl Client {
    /// Logs in with an auth method.
    ///
    /// `path` is the login path below `auth/`, such as `userpass/login/alice`. `data` is a JSON
    /// object with the credentials, such as `{"password": "…"}`. Any warnings are in the returned
    /// `auth`.
    pub async fn login(&self, path: &str, data: &[u8]) -> Result<Login, Error> {
        let request = v1::LoginRequest {
            path: path.to_owned(),
            data: data.to_vec(),
        };
        let split = |response: v1::LoginResponse| (response.auth, response.warnings);
        if has_lockout(data) {
            self.log_in_unless_rejected(request, split).await
        } else {
            self.log_in(request, split).await
        }
    }

    /// Logs in with an AppRole.
    pub async fn login_approle(&self, request: v1::LoginAppRoleRequest) -> Result<Login, Error> {
        self.log_in_unless_rejected(request, |response| (response.auth, response.warnings))
            .await
    }

    /// Logs in with a Kubernetes service account token.
    pub async fn login_kubernetes(
        &self,
        request: v1::LoginKubernetesRequest,
    ) -> Result<Login, Error> {
        self.log_in(request, |response| (response.auth, response.warnings))
            .await
    }

    /// Logs in with a username and password.
    pub async fn login_userpass(&self, request: v1::LoginUserpassRequest) -> Result<Login, Error> {
        self.log_in_unless_rejected(request, |response| (response.auth, response.warnings))
            .await
    }

    /// Logs in with a username and password in an LDAP directory. An empty `mount` selects `ldap`.
    pub async fn login_ldap(
        &self,
        mount: &str,
        username: &str,
        password: &Secret,
    ) -> Result<Login, Error> {
        // Both auth methods have the same login endpoint.
        let request = v1::LoginUserpassRequest {
            mount: if mount.is_empty() { "ldap" } else { mount }.to_owned(),
            username: username.to_owned(),
            password: password.expose().to_owned(),
        };
        self.login_userpass(request).await
    }

    /// Logs in with a GitHub personal access token.
    pub async fn login_github(&self, request: v1::LoginGithubRequest) -> Result<Login, Error> {
        self.log_in(request, |response| (response.auth, response.warnings))
            .await
    }

    /// Logs in with a signed `sts:GetCallerIdentity` request.
    pub async fn login_aws(&self, request: v1::LoginAwsRequest) -> Result<Login, Error> {
        self.log_in(request, |response| (response.auth, response.warnings))
            .await
    }

    /// Logs in with a JSON Web Token.
    pub async fn login_jwt(&self, request: v1::LoginJwtRequest) -> Result<Login, Error> {
        self.log_in(request, |response| (response.auth, response.warnings))
            .await
    }

    /// Logs in with the client's TLS certificate.
    pub async fn login_cert(&self, request: v1::LoginCertRequest) -> Result<Login, Error> {
        self.log_in(request, |response| (response.auth, response.warnings))
            .await
    }

    /// Completes an OIDC login at the auth method `mount`, such as `oidc`.
    ///
    /// Start the login by writing `auth/<mount>/oidc/auth_url`. `data` is a JSON object with the
    /// `state` and `code` of the provider's response, and the `client_nonce` if the login has one.
    pub async fn login_oidc_callback(&self, mount: &str, data: &[u8]) -> Result<Login, Error> {
        let request = v1::ReadRequest {
            path: format!("auth/{mount}/oidc/callback"),
            data: data.to_vec(),
            request_id: String::new(),
        };
        self.log_in(request, |response| (response.auth, response.warnings))
            .await
    }

    /// Returns a copy of the client that also sends this one-time code, so that a login with a
    /// second factor takes one call. `method` is the ID or name of the MFA method. A code works
    /// once, so use the copy for one login. A session rejects it.
    pub fn with_mfa_code(&self, method: &str, code: &Secret) -> Result<Client, Error> {
        let mut client = self.clone();
        client.settings.mfa_codes.push(mfa_code(method, code)?);
        Ok(client)
    }

    /// Completes a login that failed with an [MFA requirement](Error::mfa_requirement).
    ///
    /// `codes` pairs the ID or name of each MFA method with its one-time code. After the reason
    /// `MFA_DENIED`, the same `request_id` can be used with other codes.
    pub async fn validate_mfa(
        &self,
        request_id: &Secret,
        codes: &[(&str, Secret)],
    ) -> Result<Login, Error> {
        let request = v1::ValidateMfaRequest {
            mfa_request_id: request_id.expose().to_owned(),
            codes: codes
                .iter()
                .map(|(method, code)| ((*method).to_owned(), code.expose().to_owned()))
                .collect(),
        };
        self.log_in(request, |response| (response.auth, response.warnings))
            .await
    }

    /// Like [`Self::log_in`], but a session's auth method sends rejected credentials only once.
    async fn log_in_unless_rejected<R: Rpc>(
        &self,
        request: R,
        split: impl FnOnce(R::Answer) -> (Option<v1::Auth>, Vec<String>),
    ) -> Result<Login, Error> {
        let Some(rejected) = &self.settings.rejected_logins else {
            return self.log_in(request, split).await;
        };
        let attempt = (self.namespace(), encode(&request));
        rejected.check(&attempt)?;
        let login = self.log_in(request, split).await;
        login.inspect_err(|error| rejected.record(&attempt, error))
    }

    /// Sends a login request. `split` returns the token and the warnings of its response.
    async fn log_in<R: Rpc>(
        &self,
        request: R,
        split: impl FnOnce(R::Answer) -> (Option<v1::Auth>, Vec<String>),
    ) -> Result<Login, Error> {
        let unauthenticated = self.without_token();
        // The credentials may be single-use.
        let (auth, warnings) = split(unauthenticated.invoke(request).await?);
        let mut auth = auth.ok_or_else(|| Error::protocol("the server's response has no token"))?;
        auth.warnings.extend(warnings);

        let mut client = self.with_token(Secret::new(auth.client_token.as_str()))?;
        client.settings.mfa_codes.clear();
        Ok(Login { client, auth })
    }
}
