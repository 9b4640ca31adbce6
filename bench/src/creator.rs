//! Creates tokens or leases in bulk, and checks whether they are still valid.

use std::{
    rc::Rc,
    time::{Duration, Instant},
};

use tenure_tests::server_cluster::Outcome;
use tokio::task::JoinSet;

use crate::client::SystemClient;

/// Creates one kind of expiring item, over one connection.
pub trait Creator: 'static {
    /// The item that is created.
    type Item: Clone + 'static;

    /// Creates an item with this TTL.
    fn create(&mut self, number: usize, ttl: Duration)
    -> impl Future<Output = Outcome<Self::Item>>;

    /// Returns whether this node rejects the item as invalid.
    fn rejects(&mut self, item: &Self::Item) -> impl Future<Output = Outcome<bool>>;
}

/// A creator of tokens.
pub struct TokenCreator<C: SystemClient> {
    /// The client to send requests with.
    pub client: C,
    /// Parents to use in round-robin order. If empty, root is the parent.
    pub parents: Rc<Vec<C::Token>>,
}

impl<C: SystemClient> TokenCreator<C> {
    /// Returns one creator for each client.
    pub fn for_clients(clients: Vec<C>, parents: Vec<C::Token>) -> Vec<Self> {
        let parents = Rc::new(parents);
        let new_creator = |calls| Self {
            client: calls,
            parents: Rc::clone(&parents),
        };
        clients.into_iter().map(new_creator).collect()
    }
}

impl<C: SystemClient> Creator for TokenCreator<C> {
    type Item = C::Token;

    async fn create(&mut self, number: usize, ttl: Duration) -> Outcome<C::Token> {
        let parent = match self.parents.len() {
            0 => None,
            parents => self.parents.get(number % parents),
        };
        self.client.create_child(parent, ttl).await
    }

    async fn rejects(&mut self, token: &C::Token) -> Outcome<bool> {
        self.client.rejects_token(token).await
    }
}

/// A created item, and the bounds of its expiry time.
#[derive(Clone)]
pub struct Created<T> {
    /// The item.
    pub item: T,
    /// The earliest time at which it can expire.
    pub earliest_expiry: Instant,
    /// The latest time at which it can expire.
    pub latest_expiry: Instant,
}

/// Creates `count` items, using all creators concurrently.
///
/// # Errors
/// Fails if a request fails.
pub async fn create_many<M: Creator>(
    creators: Vec<M>,
    count: usize,
    ttl: impl Fn() -> Duration + Clone + 'static,
) -> Outcome<Vec<Created<M::Item>>> {
    let step = creators.len().max(1);
    let mut items = Vec::new();
    let mut tasks = JoinSet::new();
    for (first, mut creator) in creators.into_iter().enumerate() {
        let ttl = ttl.clone();
        tasks.spawn_local(async move {
            let mut created = Vec::new();
            for number in (first..count).step_by(step) {
                let sent = Instant::now();
                let ttl = ttl();
                let item = creator.create(number, ttl).await?;
                created.push(Created {
                    item,
                    earliest_expiry: sent + ttl,
                    latest_expiry: Instant::now() + ttl,
                });
            }
            Ok::<_, String>(created)
        });
    }

    while let Some(created) = tasks.join_next().await {
        let created = created.map_err(|error| format!("a creator task failed: {error}"))?;
        items.extend(created.map_err(|error| format!("failed to create test data: {error}"))?);
    }
    Ok(items)
}

/// Returns up to `count` evenly spaced elements.
pub fn sample<T: Clone>(items: &[T], count: usize) -> Vec<T> {
    let step = (items.len() / count.max(1)).max(1);
    items.iter().step_by(step).take(count).cloned().collect()
}
