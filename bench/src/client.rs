//! Load-generating clients that work with any system under test. Only the implementation of
//! [`SystemClient`] differs between systems.

use std::{cell::RefCell, rc::Rc, time::Duration};

use tenure_tests::server_cluster::Outcome;

use crate::{
    closed_loop::{Sample, StepResult, Window, Worker, measure},
    limits::{FILL_CLIENTS, POOL_TOKENS},
    operation::Operation,
};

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
    /// Calls renew-self with the token.
    fn renew_self(&mut self, token: &Self::Token) -> impl Future<Output = Outcome<()>>;
    /// Revokes a token, as root.
    fn revoke(&mut self, token: &Self::Token) -> impl Future<Output = Outcome<()>>;
    /// Grants a one-hour lease on a small payload, as root.
    fn grant_lease(&mut self) -> impl Future<Output = Outcome<()>>;
}

/// The tokens used for lookups and renewals.
pub type Pool<C> = Rc<Vec<<C as SystemClient>::Token>>;

/// Returns how many clients to use for creating the tokens that `clients` clients will revoke.
pub fn creator_count(clients: usize) -> usize {
    FILL_CLIENTS.min(clients * 8)
}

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

/// Creates tokens for a revocation benchmark, for as long as that benchmark will run.
///
/// # Errors
/// Fails if no token was created.
pub async fn create_revocable_tokens<C: SystemClient>(
    creators: Vec<C>,
    window: Window,
) -> Outcome<Vec<C::Token>> {
    let created = Rc::default();
    let creators = creators.into_iter().map(|client| CreateWorker {
        client,
        created: Rc::clone(&created),
    });
    let window = Window {
        warm_up: Duration::ZERO,
        measured: window.warm_up + window.measured,
    };
    measure(creators.collect(), window).await?;
    Ok(created.take())
}

/// Measures an operation, with one closed-loop worker for each client.
///
/// # Errors
/// Fails if no request completed.
pub async fn measure_operation<C: SystemClient>(
    system_clients: Vec<C>,
    operation: Operation,
    pool: &Pool<C>,
    mut revocable: Vec<C::Token>,
    window: Window,
) -> Outcome<Sample> {
    let clients = system_clients.len().max(1);
    let tokens_per_client = revocable.len() / clients;
    let workers = system_clients
        .into_iter()
        .enumerate()
        .map(|(number, system_clients)| OperationWorker {
            client: system_clients,
            operation,
            pool: Rc::clone(pool),
            pool_index: number * pool.len() / clients,
            to_revoke: revocable.split_off(revocable.len() - tokens_per_client),
        });
    measure(workers.collect(), window).await
}

struct OperationWorker<C: SystemClient> {
    client: C,
    operation: Operation,
    pool: Pool<C>,
    pool_index: usize,
    to_revoke: Vec<C::Token>,
}

impl<C: SystemClient> Worker for OperationWorker<C> {
    async fn step(&mut self) -> Result<StepResult, String> {
        self.pool_index = (self.pool_index + 1) % self.pool.len();
        let token = &self.pool[self.pool_index];
        match self.operation {
            Operation::Create => self.client.create_token().await.map(drop),
            Operation::LookupSelf => self.client.lookup_self(token).await,
            Operation::RenewSelf => self.client.renew_self(token).await,
            Operation::Revoke => match self.to_revoke.pop() {
                Some(token) => self.client.revoke(&token).await,
                None => return Ok(StepResult::Exhausted),
            },
            Operation::GrantLease => self.client.grant_lease().await,
        }
        .map(|()| StepResult::Served)
    }
}

struct CreateWorker<C: SystemClient> {
    client: C,
    created: Rc<RefCell<Vec<C::Token>>>,
}

impl<C: SystemClient> Worker for CreateWorker<C> {
    async fn step(&mut self) -> Result<StepResult, String> {
        let token = self.client.create_token().await?;
        self.created.borrow_mut().push(token);
        Ok(StepResult::Served)
    }
}
