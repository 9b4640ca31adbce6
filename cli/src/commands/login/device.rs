//! The device flow of an OIDC login. The CLI prints a URL and a code for the user to enter on any
//! device, and polls the server. It needs neither a browser nor a local port.

use std::time::Duration;

use serde_json::{Value, json};
use tenure_client::{ErrorKind, proto::Auth};
use tokio::time::{Instant, sleep};

use super::oidc::{LOGIN_TIMEOUT, OidcLogin};
use crate::{
    console::Console,
    failure::{Failure, code},
};

/// The default interval between polls, and its increase after `slow_down` (RFC 8628, section 3.5).
const INTERVAL_STEP: Duration = Duration::from_secs(5);

impl OidcLogin<'_> {
    /// Waits until the user has approved the login that `started`, the response of `auth_url`,
    /// describes. Returns the token.
    pub(super) async fn poll(
        &self,
        started: &Value,
        client_nonce: &str,
        console: &mut Console,
    ) -> Result<Auth, Failure> {
        let text = |name: &str| started[name].as_str().unwrap_or_default();
        console.error(&format!(
            "Complete the login with your OIDC provider, on any device, at:\n\n    {}\n\n\
             Enter or confirm the code: {}\n\nWaiting for the login to complete...",
            text("auth_url"),
            text("user_code"),
        ));

        let seconds = text("poll_interval").parse::<u16>();
        let mut interval = seconds.map_or(INTERVAL_STEP, |seconds| {
            Duration::from_secs(seconds.max(1).into())
        });
        let path = format!("{}/oidc/poll", self.mount);
        let data = json!({"state": text("state"), "client_nonce": client_nonce}).to_string();

        let deadline = Instant::now() + LOGIN_TIMEOUT;
        while Instant::now() + interval < deadline {
            sleep(interval).await;
            let error = match self.login_client.login(&path, data.as_bytes()).await {
                Ok(login) => return Ok(login.auth),
                Err(error) => error,
            };

            match error.message() {
                "authorization_pending" => {}
                "slow_down" => interval += INTERVAL_STEP,
                // The caller of a command prints a wrapping token in place of the command's result.
                _ if error.kind() == ErrorKind::Wrapped => return Err(Failure::quiet(code::OK)),
                problem if error.is_transient() => {
                    console.error(&format!("Still waiting: {problem}"));
                    interval += INTERVAL_STEP;
                }
                _ => return Err(Failure::call("authenticating", &error)),
            }
        }

        Err(Failure::local(
            "Error: timed out waiting for the login to be approved",
        ))
    }
}
