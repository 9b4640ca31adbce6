//! The memory budget for request and response bodies, in total over all listeners and per client.
//!
//! Bodies are read before authentication, so every client is charged alike. Only bytes that have
//! arrived count, because an announced length uses no memory. The budget never makes a call wait.

use std::sync::{Arc, Mutex, PoisonError};

use tenure_admission::{ClientNetwork, FairLimiter, Slot, SlotLimits};

use super::responses::{ResponseBudget, ResponsePools};
use crate::limits::{REQUEST_BODIES_BYTES_MAX, REQUEST_BYTES_FREE};
use crate::telemetry::Metrics;

/// The memory budget shared by all calls. Clones share the same budget.
#[derive(Clone, Debug)]
pub struct BodyBudget {
    requests: FairLimiter<ClientNetwork>,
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
            requests: FairLimiter::new(SlotLimits {
                reserved: 0,
                ..SlotLimits::with_total(bytes)
            }),
            responses: ResponsePools::default(),
        }
    }

    /// Returns the budget for responses to `client`. Rejections are counted in `metrics`.
    pub fn responses(&self, client: ClientNetwork, metrics: Arc<Metrics>) -> ResponseBudget {
        ResponseBudget {
            pools: self.responses.clone(),
            client,
            metrics,
        }
    }

    #[cfg(test)]
    pub(super) fn request_bytes(&self) -> usize {
        self.requests.in_use()
    }

    /// Returns a handle, initially of zero bytes, that counts one call from `client` against the
    /// budget.
    pub(super) fn new_charge(&self, client: ClientNetwork) -> BodyCharge {
        BodyCharge(Arc::new(Mutex::new(self.requests.empty_slot(client))))
    }
}

/// The request bytes that one call counts against the budget. They are released when the last clone
/// is dropped.
#[derive(Clone, Debug)]
pub(super) struct BodyCharge(Arc<Mutex<Slot<ClientNetwork>>>);

impl BodyCharge {
    /// Sets the charge for a message of which `bytes` have arrived. Returns false if the budget is
    /// exceeded.
    pub fn set_bytes(&self, bytes: usize) -> bool {
        let mut slot = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // This can shrink the charge: a stream's previous message has already been consumed.
        slot.resize(bytes.saturating_sub(REQUEST_BYTES_FREE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn charge_grows_shrinks_and_is_released() {
        let budget = BodyBudget::new(400);
        let client = |n: u8| ClientNetwork::from_address(Some([10, 0, 0, n].into()));
        let (one, same) = (budget.new_charge(client(1)), budget.new_charge(client(1)));
        assert!(one.set_bytes(REQUEST_BYTES_FREE) && one.set_bytes(REQUEST_BYTES_FREE + 60));
        assert!(
            same.set_bytes(REQUEST_BYTES_FREE + 40) && !same.set_bytes(REQUEST_BYTES_FREE + 41)
        );
        // Each other client has its own quarter.
        let others: Vec<_> = (2..5).map(|n| budget.new_charge(client(n))).collect();
        assert!(
            others
                .iter()
                .all(|other| other.set_bytes(REQUEST_BYTES_FREE + 100))
        );
        assert!(
            !budget
                .new_charge(client(5))
                .set_bytes(REQUEST_BYTES_FREE + 1)
        );
        assert!(one.set_bytes(REQUEST_BYTES_FREE + 10));
        assert!(same.set_bytes(REQUEST_BYTES_FREE + 90));
        let clone = same.clone();
        drop(same);
        assert!(!one.set_bytes(REQUEST_BYTES_FREE + 11));
        drop(clone);
        assert!(one.set_bytes(REQUEST_BYTES_FREE + 100));
        drop((one, others));
        assert_eq!(budget.request_bytes(), 0);
    }
}
