//! What the bodies of all calls may hold in memory, over all listeners, and what those of one client
//! may. A body is read before anyone knows whose it is, so that a stranger's counts like everyone's: by
//! the bytes that arrived, not by those announced, which cost nothing yet. Never makes a call wait.

use std::sync::{Arc, Mutex, PoisonError};

use tenure_places::{Bounds, Network, Place, Places};

use super::responses::{ResponseBudget, ResponsePools};
use crate::limits::{REQUEST_BODIES_BYTES_MAX, REQUEST_BYTES_FREE};
use crate::telemetry::Metrics;

/// The bytes that all calls share. A clone is the same budget.
#[derive(Clone, Debug)]
pub struct BodyBudget {
    requests: Places<Network>,
    responses: ResponsePools,
}

impl Default for BodyBudget {
    fn default() -> Self {
        Self::new(REQUEST_BODIES_BYTES_MAX)
    }
}

impl BodyBudget {
    /// Creates a budget with `bytes` for request bodies, of which one client may use a quarter.
    pub fn new(bytes: usize) -> Self {
        Self {
            requests: Places::new(Bounds {
                kept: 0,
                ..Bounds::shared(bytes)
            }),
            responses: ResponsePools::default(),
        }
    }

    /// Returns the budget for responses to `client`. Rejections are counted in `metrics`.
    pub fn responses(&self, client: Network, metrics: Arc<Metrics>) -> ResponseBudget {
        ResponseBudget {
            pools: self.responses.clone(),
            client,
            metrics,
        }
    }

    #[cfg(test)]
    pub(super) fn request_bytes(&self) -> usize {
        self.requests.taken()
    }

    /// The share of one call of a client, which holds nothing yet.
    pub(super) fn share(&self, client: Network) -> Share {
        Share(Arc::new(Mutex::new(self.requests.none(client))))
    }
}

/// What one call holds of the budget: given back when its last clone goes.
#[derive(Clone, Debug)]
pub(super) struct Share(Arc<Mutex<Place<Network>>>);

impl Share {
    /// Makes it the share for a message of which `bytes` have arrived. False if that is too much.
    pub fn hold(&self, bytes: usize) -> bool {
        let mut held = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // The next message of a stream needs less: the one before was taken out of the body.
        held.resize(bytes.saturating_sub(REQUEST_BYTES_FREE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_grows_shrinks_and_is_given_back() {
        let budget = BodyBudget::new(400);
        let client = |n: u8| Network::of(Some([10, 0, 0, n].into()));
        let (one, same) = (budget.share(client(1)), budget.share(client(1)));
        assert!(one.hold(REQUEST_BYTES_FREE) && one.hold(REQUEST_BYTES_FREE + 60));
        assert!(same.hold(REQUEST_BYTES_FREE + 40) && !same.hold(REQUEST_BYTES_FREE + 41));
        // Others have their own quarter.
        let others: Vec<_> = (2..5).map(|n| budget.share(client(n))).collect();
        assert!(
            others
                .iter()
                .all(|other| other.hold(REQUEST_BYTES_FREE + 100))
        );
        assert!(!budget.share(client(5)).hold(REQUEST_BYTES_FREE + 1));
        assert!(one.hold(REQUEST_BYTES_FREE + 10));
        assert!(same.hold(REQUEST_BYTES_FREE + 90));
        let clone = same.clone();
        drop(same);
        assert!(!one.hold(REQUEST_BYTES_FREE + 11));
        drop(clone);
        assert!(one.hold(REQUEST_BYTES_FREE + 100));
        drop((one, others));
        assert_eq!(budget.request_bytes(), 0);
    }
}
