//! Load-generating clients that work with any system under test. Only the implementation of
//! [`SystemClient`] differs between systems.

use std::{cell::RefCell, rc::Rc, time::Duration};

use tenure_tests::server_cluster::Outcome;

use crate::{
    closed_loop::{Sample, Turn, Window, Worker, measure},
    limits::{FILL_CLIENTS, POOL_TOKENS},
    operation::Operation,
};

/// The requests that the benchmarks send to a system, over one connection. Errors are
/// human-readable messages.
pub trait Calls: 'static {
    /// A token, in the form needed to send it.
    type Token: Clone + 'static;

    /// Creates a service token with a one-hour TTL and the default policy, as root.
    fn create(&mut self) -> impl Future<Output = Outcome<Self::Token>>;
    /// Creates a child of `parent`, or of root, with the default policy and [`CREATOR_POLICY`].
    ///
    /// [`CREATOR_POLICY`]: crate::system::CREATOR_POLICY
    fn create_child(
        &mut self,
        parent: Option<&Self::Token>,
        ttl: Duration,
    ) -> impl Future<Output = Outcome<Self::Token>>;
    /// Returns whether the node rejects the token as invalid.
    fn refuses(&mut self, token: &Self::Token) -> impl Future<Output = Outcome<bool>>;
    /// Calls lookup-self with the token.
    fn lookup_self(&mut self, token: &Self::Token) -> impl Future<Output = Outcome<()>>;
    /// Calls renew-self with the token.
    fn renew_self(&mut self, token: &Self::Token) -> impl Future<Output = Outcome<()>>;
    /// Revokes a token, as root.
    fn revoke(&mut self, token: &Self::Token) -> impl Future<Output = Outcome<()>>;
    /// Grants a one-hour lease on a small payload, as root.
    fn grant(&mut self) -> impl Future<Output = Outcome<()>>;
}

/// The tokens used for lookups and renewals.
pub type Pool<C> = Rc<Vec<<C as Calls>::Token>>;

/// Returns how many clients to use for creating the tokens that `clients` clients will revoke.
pub fn makers(clients: usize) -> usize {
    FILL_CLIENTS.min(clients * 8)
}

/// Creates the tokens used for lookups and renewals.
///
/// # Errors
/// Fails if a request fails.
pub async fn make_pool<C: Calls>(mut calls: C) -> Outcome<Pool<C>> {
    let mut pool = Vec::with_capacity(POOL_TOKENS);
    for _ in 0..POOL_TOKENS {
        let made = calls.create().await;
        pool.push(made.map_err(|error| format!("failed to create the token pool: {error}"))?);
    }
    Ok(Rc::new(pool))
}

/// Creates tokens for a revocation benchmark, for as long as that benchmark will run.
///
/// # Errors
/// Fails if no token was created.
pub async fn make_stock<C: Calls>(makers: Vec<C>, window: Window) -> Outcome<Vec<C::Token>> {
    let made = Rc::default();
    let makers = makers.into_iter().map(|calls| Maker {
        calls,
        made: Rc::clone(&made),
    });
    let window = Window {
        warm: Duration::ZERO,
        measured: window.warm + window.measured,
    };
    measure(makers.collect(), window).await?;
    Ok(made.take())
}

/// Measures an operation, with one closed-loop worker for each client in `calls`.
///
/// # Errors
/// Fails if no request completed.
pub async fn measure_operation<C: Calls>(
    calls: Vec<C>,
    operation: Operation,
    pool: &Pool<C>,
    mut stock: Vec<C::Token>,
    window: Window,
) -> Outcome<Sample> {
    let clients = calls.len().max(1);
    let share = stock.len() / clients;
    let workers = calls.into_iter().enumerate().map(|(number, calls)| Client {
        calls,
        operation,
        pool: Rc::clone(pool),
        next: number * pool.len() / clients,
        own: stock.split_off(stock.len() - share),
    });
    measure(workers.collect(), window).await
}

struct Client<C: Calls> {
    calls: C,
    operation: Operation,
    pool: Pool<C>,
    next: usize,
    own: Vec<C::Token>,
}

impl<C: Calls> Worker for Client<C> {
    async fn turn(&mut self) -> Result<Turn, String> {
        self.next = (self.next + 1) % self.pool.len();
        let token = &self.pool[self.next];
        match self.operation {
            Operation::Create => self.calls.create().await.map(drop),
            Operation::LookupSelf => self.calls.lookup_self(token).await,
            Operation::RenewSelf => self.calls.renew_self(token).await,
            Operation::Revoke => match self.own.pop() {
                Some(token) => self.calls.revoke(&token).await,
                None => return Ok(Turn::Exhausted),
            },
            Operation::GrantLease => self.calls.grant().await,
        }
        .map(|()| Turn::Served)
    }
}

struct Maker<C: Calls> {
    calls: C,
    made: Rc<RefCell<Vec<C::Token>>>,
}

impl<C: Calls> Worker for Maker<C> {
    async fn turn(&mut self) -> Result<Turn, String> {
        let token = self.calls.create().await?;
        self.made.borrow_mut().push(token);
        Ok(Turn::Served)
    }
}
