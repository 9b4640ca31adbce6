//! Decides whether this node is ready, and when it sheds its clients, which means closing their
//! connections. A node that is not ready gets no new connections from a load balancer, and shedding
//! makes the existing clients reconnect to another node.

use std::{sync::Arc, time::Duration};

use tenure_edge::listen::Shedding;
use tenure_raft::node::Quorum;
use tokio::{sync::watch, time::Instant};

use super::health::HealthState;
use crate::{
    limits::{SHED_AFTER_MS, SHED_AFTER_STALL_MS},
    self_init::PendingCheck,
    state::State,
    streams::Streams,
};

/// Publishes the node's readiness to the health service, the listeners and the streams.
pub struct Readiness {
    state: State,
    streams: Streams,
    health: watch::Sender<HealthState>,
    shedding: Shedding,
    outage: OutageTimer,
    self_init: PendingCheck,
}

impl Readiness {
    /// Creates the readiness of a node that is not ready yet.
    pub fn new(state: State, streams: Streams) -> Self {
        let keys = Arc::clone(&state.keys);
        let watched = streams.clone();
        Self {
            shedding: Shedding::new(move || keys.is_sealed() || watched.is_shedding()),
            health: watch::Sender::default(),
            outage: OutageTimer::default(),
            self_init: PendingCheck::default(),
            state,
            streams,
        }
    }

    /// Subscribes to the state that health checks report.
    pub fn health(&self) -> watch::Receiver<HealthState> {
        self.health.subscribe()
    }

    /// Returns the handle that tells the client listeners when to shed connections.
    pub fn shedding(&self) -> Shedding {
        self.shedding.clone()
    }

    /// Evaluates and publishes the readiness. `is_audited` is whether calls can be audited.
    pub(super) fn update(&mut self, is_audited: bool) {
        let node = &self.state.node;
        node.set_blocked(!is_audited);

        let unsealed = !self.state.keys.is_sealed();
        let condition = if !unsealed {
            Condition::Sealed
        } else if node.quorum() == Quorum::Removed {
            Condition::Removed
        } else if node.is_withdrawn() {
            Condition::Withdrawn
        } else if !node.can_serve_reads() {
            Condition::Stalled
        } else if !is_audited {
            Condition::Unaudited
        } else {
            Condition::Ready
        };

        let sheds = self.outage.sheds(condition, Instant::now());
        if sheds && !self.streams.is_shedding() {
            tracing::warn!("this node cannot serve requests, and is closing client connections");
        }
        self.streams.set_shedding(sheds);
        if sheds || !unsealed {
            self.streams.wake_all();
        }
        self.streams.advance_time(node.cluster_time_ms());
        self.shedding.refresh();

        let now = HealthState {
            // An unconfigured node keeps its clients, who may be repairing the configuration.
            ready: condition == Condition::Ready && self.self_init.is_pending(node) == Some(false),
            active: unsealed && node.is_active(),
        };
        self.health
            .send_if_modified(|previous| std::mem::replace(previous, now) != now);
    }
}

/// Whether a node can serve, and if not, why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Ready,
    Sealed,
    Removed,
    /// The node's state is damaged or has diverged, and another node can serve.
    Withdrawn,
    /// The node has no quorum, has not caught up, or its disk hangs.
    Stalled,
    Unaudited,
}

/// Measures how long an unsealed node has been unable to serve.
#[derive(Default)]
struct OutageTimer {
    /// Whether the node has been ready since it was unsealed.
    was_ready: bool,
    shed_at: Option<Instant>,
}

impl OutageTimer {
    /// Returns whether an unsealed node must shed its clients.
    fn sheds(&mut self, condition: Condition, now: Instant) -> bool {
        let delay_ms = match condition {
            Condition::Ready | Condition::Sealed => {
                self.was_ready = condition == Condition::Ready;
                self.shed_at = None;
                return false;
            }
            Condition::Removed | Condition::Withdrawn => return true,
            Condition::Stalled if self.was_ready => SHED_AFTER_STALL_MS,
            Condition::Stalled | Condition::Unaudited => SHED_AFTER_MS,
        };
        let delay = Duration::from_millis(delay_ms);
        now >= *self.shed_at.get_or_insert(now + delay)
    }
}

#[cfg(test)]
mod tests {
    use super::{Condition::*, *};

    #[test]
    fn only_a_lasting_outage_sheds_clients() {
        let (mut timer, start) = (OutageTimer::default(), Instant::now());
        for (at_ms, condition, sheds) in [
            (0, Sealed, false),
            // A node that was just unsealed gets time to find its leader.
            (1_000, Stalled, false),
            (3_900, Stalled, false),
            (4_000, Stalled, true),
            (5_000, Ready, false),
            (6_000, Unaudited, false),
            (8_900, Ready, false),
            (9_000, Unaudited, false),
            (12_000, Unaudited, true),
            (13_000, Ready, false),
            (14_000, Stalled, false),
            (14_500, Stalled, true),
            (15_000, Ready, false),
            (15_010, Withdrawn, true),
            (15_020, Ready, false),
            (15_050, Removed, true),
        ] {
            let now = start + Duration::from_millis(at_ms);
            assert_eq!(timer.sheds(condition, now), sheds, "at {at_ms} ms");
        }
    }
}
