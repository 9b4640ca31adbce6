//! Load-generating clients that work with any system under test. Only the implementation of
//! [`SystemClient`] differs between systems.

use std::{rc::Rc, time::Duration};

use tenure_tests::server_cluster::Outcome;

use crate::limits::POOL_TOKENS;

/// The requests that the benchmarks send to a system, over one connection. Errors are
/// human-readable messages.
pub trait SystemClient: 'static {
    /// A token, in the form needed to send it.
    type Token: Clone + 'static;

    /// Creates a service token with a one-hour TTL and the default policy, as root.
    fn create_token(&mut self) -> impl Future<Output = Outcome<Self::Token>>;
    /// Creates a child of `parent`, or of root, with the default policy and [`CREATOR_POLICY`].
    ///
    /// [`CREATOR_POLICY`]: crate::system::CREATOR_POLICY
    fn create_child(
        &mut self,
        parent: Option<&Self::Token>,
        ttl: Duration,
    ) -> impl Future<Output = Outcome<Self::Token>>;
    /// Returns whether the node rejects the token as invalid.
    fn rejects_token(&mut self, token: &Self::Token) -> impl Future<Output = Outcome<bool>>;
    /// Calls lookup-self with the token.
    fn lookup_self(&mut self, token: &Self::Token) -> impl Future<Output = Outcome<()>>;
    /// Revokes a token, as root.
    fn revoke(&mut self, token: &Self::Token) -> impl Future<Output = Outcome<()>>;
}

/// The tokens used for lookups and renewals.
pub type Pool<C> = Rc<Vec<<C as SystemClient>::Token>>;

/// Creates the tokens used for lookups and renewals.
///
/// # Errors
/// Fails if a request fails.
pub async fn create_pool<C: SystemClient>(mut client: C) -> Outcome<Pool<C>> {
    let mut pool = Vec::with_capacity(POOL_TOKENS);
    for _ in 0..POOL_TOKENS {
        let created = client.create_token().await;
        pool.push(created.map_err(|error| format!("failed to create the token pool: {error}"))?);
    }
    Ok(Rc::new(pool))
}
