//! Creates tokens or leases in bulk, and checks whether they are still valid.

use std::{
    rc::Rc,
    time::{Duration, Instant},
};

use tenure_tests::server_cluster::Outcome;
use tokio::task::JoinSet;

use crate::client::Calls;

/// Creates one kind of expiring item, over one connection.
pub trait Maker: 'static {
    /// The item that is created.
    type Thing: Clone + 'static;

    /// Creates an item with this TTL.
    fn make(&mut self, number: usize, ttl: Duration) -> impl Future<Output = Outcome<Self::Thing>>;

    /// Returns whether this node rejects the item as invalid.
    fn refuses(&mut self, thing: &Self::Thing) -> impl Future<Output = Outcome<bool>>;
}

/// A creator of tokens.
pub struct Tokens<C: Calls> {
    /// The client to send requests with.
    pub calls: C,
    /// Parents to use in round-robin order. If empty, root is the parent.
    pub parents: Rc<Vec<C::Token>>,
}

impl<C: Calls> Tokens<C> {
    /// Returns one creator for each client.
    pub fn of(clients: Vec<C>, parents: Vec<C::Token>) -> Vec<Self> {
        let parents = Rc::new(parents);
        let one = |calls| Self {
            calls,
            parents: Rc::clone(&parents),
        };
        clients.into_iter().map(one).collect()
    }
}

impl<C: Calls> Maker for Tokens<C> {
    type Thing = C::Token;

    async fn make(&mut self, number: usize, ttl: Duration) -> Outcome<C::Token> {
        let parent = match self.parents.len() {
            0 => None,
            parents => self.parents.get(number % parents),
        };
        self.calls.create_child(parent, ttl).await
    }

    async fn refuses(&mut self, token: &C::Token) -> Outcome<bool> {
        self.calls.refuses(token).await
    }
}

/// A created item, and the bounds of its expiry time.
#[derive(Clone)]
pub struct Made<T> {
    /// The item.
    pub thing: T,
    /// The earliest time at which it can expire.
    pub due_from: Instant,
    /// The latest time at which it can expire.
    pub due_by: Instant,
}

/// Creates `count` items, using all creators concurrently.
///
/// # Errors
/// Fails if a request fails.
pub async fn fill<M: Maker>(
    makers: Vec<M>,
    count: usize,
    ttl: impl Fn() -> Duration + Clone + 'static,
) -> Outcome<Vec<Made<M::Thing>>> {
    let (step, mut all, mut tasks) = (makers.len().max(1), Vec::new(), JoinSet::new());
    for (first, mut maker) in makers.into_iter().enumerate() {
        let ttl = ttl.clone();
        tasks.spawn_local(async move {
            let mut made = Vec::new();
            for number in (first..count).step_by(step) {
                let (sent, ttl) = (Instant::now(), ttl());
                let thing = maker.make(number, ttl).await?;
                made.push(Made {
                    thing,
                    due_from: sent + ttl,
                    due_by: Instant::now() + ttl,
                });
            }
            Ok::<_, String>(made)
        });
    }
    while let Some(made) = tasks.join_next().await {
        let made = made.map_err(|error| format!("a creator task failed: {error}"))?;
        all.extend(made.map_err(|error| format!("failed to create test data: {error}"))?);
    }
    Ok(all)
}

/// Returns up to `count` evenly spaced elements.
pub fn sample<T: Clone>(all: &[T], count: usize) -> Vec<T> {
    let step = (all.len() / count.max(1)).max(1);
    all.iter().step_by(step).take(count).cloned().collect()
}
