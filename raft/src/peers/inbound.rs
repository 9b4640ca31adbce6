//! Tracks and limits inbound peer connections, and closes them when their key leaves the
//! membership.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use tenure_admission::ClientNetwork;
use tenure_platform::reached;
use tokio::sync::broadcast;
use tokio_util::sync::CancellationToken;

use super::lock::lock;
use crate::{limits, types::NodeId};

/// Disconnect events buffered for a slow subscriber before it misses some.
const DISCONNECT_EVENTS_MAX: usize = 64;

/// All connections to the peer port of this node.
pub(crate) struct Inbound {
    next_id: AtomicU64,
    connections: Mutex<HashMap<u64, Connection>>,
    /// The network that each member last connected from.
    networks: Mutex<HashMap<NodeId, ClientNetwork>>,
    disconnects: broadcast::Sender<NodeId>,
}

struct Connection {
    public_key: Bytes,
    /// The member that holds the key, if there was one when the connection was accepted.
    member: Option<NodeId>,
    close_signal: CancellationToken,
}

/// The result of admitting a connection.
pub(crate) enum Admission {
    Admitted(InboundSlot),
    /// The member has too many connections.
    Full,
}

/// A registered connection. It is deregistered on drop.
pub(crate) struct InboundSlot {
    inbound: Arc<Inbound>,
    id: u64,
    close_signal: CancellationToken,
}

impl Default for Inbound {
    fn default() -> Self {
        Self {
            next_id: AtomicU64::new(0),
            connections: Mutex::default(),
            networks: Mutex::default(),
            disconnects: broadcast::Sender::new(DISCONNECT_EVENTS_MAX),
        }
    }
}

impl Inbound {
    /// Admits a connection, unless its member has too many.
    pub(crate) fn admit(
        self: &Arc<Self>,
        public_key: &Bytes,
        member: Option<NodeId>,
        from: ClientNetwork,
    ) -> Admission {
        if let Some(member) = member {
            lock(&self.networks).insert(member, from);
        }

        let mut connections = lock(&self.connections);
        let same_key = connections.values().filter(|c| c.public_key == *public_key);
        if member.is_some() && same_key.count() >= limits::PEER_MEMBER_CONNECTIONS_MAX {
            return Admission::Full;
        }

        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let close_signal = CancellationToken::new();
        connections.insert(
            id,
            Connection {
                public_key: public_key.clone(),
                member,
                close_signal: close_signal.clone(),
            },
        );

        Admission::Admitted(InboundSlot {
            inbound: self.clone(),
            id,
            close_signal,
        })
    }

    /// Returns whether a key has an open connection.
    pub(super) fn is_connected(&self, public_key: &Bytes) -> bool {
        let connections = lock(&self.connections);
        connections.values().any(|c| c.public_key == *public_key)
    }

    /// Returns whether a member has connected from `network`.
    pub(crate) fn is_member_network(&self, network: ClientNetwork) -> bool {
        lock(&self.networks).values().any(|known| *known == network)
    }

    /// Forgets the networks of nodes that are no longer members.
    pub(super) fn retain_networks(&self, is_member: impl Fn(NodeId) -> bool) {
        lock(&self.networks).retain(|id, _| is_member(*id));
    }

    /// Attributes a key's connections to the member that now holds it.
    pub(super) fn reassign(&self, public_key: &Bytes, member: NodeId) {
        reached("key moved to a new ID");

        for connection in lock(&self.connections).values_mut() {
            if connection.public_key == *public_key {
                connection.member = connection.member.and(Some(member));
            }
        }
    }

    /// Closes all connections of a key.
    pub(super) fn close(&self, public_key: &Bytes) {
        for connection in lock(&self.connections).values() {
            if connection.public_key == *public_key {
                connection.close_signal.cancel();
            }
        }
    }

    /// Closes all connections.
    pub(crate) fn close_all(&self) {
        for connection in lock(&self.connections).values() {
            connection.close_signal.cancel();
        }
    }

    pub(super) fn disconnects(&self) -> broadcast::Receiver<NodeId> {
        self.disconnects.subscribe()
    }
}

impl InboundSlot {
    /// Returns a token that is cancelled when the connection must close.
    pub(crate) fn close_signal(&self) -> &CancellationToken {
        &self.close_signal
    }
}

impl Drop for InboundSlot {
    fn drop(&mut self) {
        // Wake any task that is waiting to close this connection.
        self.close_signal.cancel();
        let mut connections = lock(&self.inbound.connections);
        let Some(Connection {
            member: Some(member),
            ..
        }) = connections.remove(&self.id)
        else {
            return;
        };
        if !connections.values().any(|c| c.member == Some(member)) {
            // There may be no subscribers.
            let _ = self.inbound.disconnects.send(member);
        }
    }
}
