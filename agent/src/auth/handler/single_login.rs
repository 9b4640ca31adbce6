//! Logs in for a program that is never restarted. Its variables cannot change, and its leases expire
//! with the first token, so this must never log in again.

use std::convert::Infallible;
use std::future::pending;

use tokio::sync::Notify;

use super::{AuthHandler, Login, RejectedCredentials, RenewalExit, Token};
use crate::wait::until;

impl AuthHandler {
    /// Logs in once. The token is neither renewed nor watched until `needs_token` is notified, unless
    /// it was given, and so may be needed for the next start. Runs until the future is dropped.
    ///
    /// # Errors
    /// The login failed.
    pub(crate) async fn run_single_login(
        mut self,
        needs_token: &Notify,
    ) -> Result<Infallible, String> {
        self.method.reauth_on_new_credentials = false;
        let login = self.log_in(&mut RejectedCredentials::default()).await?;
        let Login::Unwrapped(Token {
            mut session,
            mut expires_at,
        }) = login
        else {
            return Err("a wrapped token cannot be used".to_owned());
        };

        self.publish(&session);
        // No login follows, so no request may wait for one.
        self.relogin.fail();
        self.method.method.after_login().await;

        let is_reusable = !self.method.method.issues_tokens() && !session.is_use_limited;
        let mut is_needed = false;
        while !is_reusable && !is_needed {
            let client = tokio::select! {
                () = needs_token.notified() => {
                    is_needed = true;
                    continue;
                }
                Ok(()) = self.clients.changed() => self.clients.borrow_and_update().clone(),
            };
            session = self.move_to_client(session, client);
        }

        loop {
            match self.renew(&session, &mut expires_at, false).await {
                RenewalExit::ClientChanged(client) => {
                    session = self.move_to_client(session, *client)
                }
                RenewalExit::Relogin(previous) => break until(previous.expires_at).await,
                RenewalExit::Invalid(_) => break,
            }
        }

        if !is_needed {
            needs_token.notified().await;
        }
        tracing::warn!("the token has expired or was revoked, and so have its leases");
        self.sessions.send_replace(None);
        pending().await
    }
}
