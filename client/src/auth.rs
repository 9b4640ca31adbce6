//! `AuthService` calls.

use tenure_proto::v1;

use crate::retry::Idempotency;
use crate::{call::Client, error::Error, secret::Secret};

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
        let unauthenticated = self.without_token();
        // The credentials may be single-use.
        let response = unauthenticated.invoke(Idempotency::Once, request).await?;
        let mut auth = response
            .auth
            .ok_or_else(|| Error::protocol("the server's response has no token"))?;
        auth.warnings.extend(response.warnings);
        let client = self.with_token(Secret::new(auth.client_token.as_str()))?;
        Ok(Login { client, auth })
    }
}
