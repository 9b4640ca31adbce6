//! This node's view of the members: the trusted keys, and the outbound and inbound connections.
//!
//! Being in a membership of this cluster must be the only way for a key to become trusted.

use std::{
    collections::{BTreeMap, HashMap},
    fmt, io,
    net::IpAddr,
    sync::{Arc, Mutex, OnceLock},
};

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use tenure_proto::internal::{PeerAddress, raft_service_client::RaftServiceClient};
use thiserror::Error;
use tokio::{
    runtime::Handle,
    sync::{Notify, watch},
};
use tonic::{service::interceptor::InterceptedService, transport::Channel};

use self::pre_votes::PreVotes;
use crate::{
    identity::NodeKey,
    limits::PEER_MESSAGE_BYTES_MAX,
    tls::{PeerTlsOptions, Pin, TlsContext, TlsError},
    types::{Member, NodeId, StoredMembership},
};

mod book;
mod catch_up;
mod dial;
mod headers;
mod inbound;
mod lock;
mod pre_votes;
mod progress;
mod refresh;
mod trust;

use book::AddressBook;
pub(crate) use book::is_valid_name_or_address;
pub(crate) use catch_up::{CatchUps, FollowerPosition, LogHold};
use dial::DialTarget;
pub(crate) use dial::{TrafficClass, configure_socket};
pub use headers::ClusterHeaderInterceptor;
pub(crate) use headers::{CLUSTER_HEADER, FORMAT_HEADER};
pub(crate) use inbound::{Admission, Inbound, InboundSlot};
use lock::lock;
pub(crate) use progress::{Progress, SendTime, is_quorum};
pub(crate) use refresh::refresh_on_rejections;
use trust::{MembershipSources, TrustStore, collect_members};

/// A channel to a peer. It connects on first use, reconnects after a failure, and adds the cluster
/// ID and protocol version to each call.
pub type PeerChannel = InterceptedService<Channel, ClusterHeaderInterceptor>;

/// An error from connecting to a peer.
#[derive(Debug, Error)]
pub enum PeerError {
    /// No member has this ID.
    #[error("node {0} is not a member")]
    Unknown(NodeId),
    /// TLS could not be set up.
    #[error("failed to set up TLS: {0}")]
    Tls(#[from] rustls::Error),
    /// The connection failed, or the peer has an unexpected key.
    #[error("failed to connect to {address}: {source}")]
    Connect {
        /// The peer's address.
        address: String,
        /// The underlying error.
        source: io::Error,
    },
}

/// The key that a joining node expects from the member it contacts.
#[derive(Clone, Debug)]
pub enum JoinPin {
    /// Any key with one of these SHA-256 fingerprints, taken from a join token.
    Fingerprints(Vec<[u8; 32]>),
    /// Any key. The caller must authenticate the peer through the join challenge before it sends
    /// any secret.
    Unpinned,
}

/// A shared handle to the members, their keys and the connections.
#[derive(Clone)]
pub struct Peers {
    shared: Arc<Shared>,
}

struct Shared {
    own_key: Bytes,
    tls: TlsContext,
    cluster_id: Arc<ArcSwapOption<[u8; 16]>>,
    sources: Mutex<MembershipSources>,
    trust: ArcSwap<TrustStore>,
    book: AddressBook,
    channels: Mutex<HashMap<(NodeId, TrafficClass), CachedChannel>>,
    inbound: Arc<Inbound>,
    rejections: watch::Sender<u64>,
    progress: Progress,
    catch_ups: CatchUps,
    snapshot_failures: Notify,
    pre_votes: PreVotes,
    runtime: OnceLock<Handle>,
}

struct CachedChannel {
    address: String,
    public_key: Bytes,
    channel: PeerChannel,
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list()
            .entries(self.shared.trust.load().members.keys())
            .finish()
    }
}

impl Peers {
    /// Creates an empty set of peers that trusts no key.
    pub fn new(key: Arc<NodeKey>, options: PeerTlsOptions) -> Result<Self, TlsError> {
        Ok(Self {
            shared: Arc::new(Shared {
                own_key: key.public_key(),
                tls: TlsContext::new(&key, &options)?,
                cluster_id: Arc::default(),
                sources: Mutex::default(),
                trust: ArcSwap::default(),
                book: AddressBook::default(),
                channels: Mutex::default(),
                inbound: Arc::default(),
                rejections: watch::Sender::new(0),
                progress: Progress::default(),
                catch_ups: CatchUps::default(),
                snapshot_failures: Notify::new(),
                pre_votes: PreVotes::default(),
                runtime: OnceLock::new(),
            }),
        })
    }

    /// Runs Raft's connections on `runtime`, whichever task uses one first.
    pub(crate) fn set_runtime(&self, runtime: Handle) {
        self.shared.runtime.get_or_init(|| runtime);
    }

    /// Sets the cluster ID, which is sent with every later call.
    pub fn set_cluster_id(&self, cluster_id: [u8; 16]) {
        self.shared.cluster_id.store(Some(Arc::new(cluster_id)));
    }

    /// Returns the cluster ID.
    pub fn cluster_id(&self) -> Option<[u8; 16]> {
        self.shared.cluster_id.load().as_deref().copied()
    }

    /// Returns this node's ID, once it is a member.
    pub fn own_id(&self) -> Option<NodeId> {
        self.member_by_key(&self.shared.own_key)
    }

    /// Replaces the known members with those from a join response, until the local log has a
    /// membership. See [`Peers::set_membership`].
    pub fn set_initial_members(&self, members: &BTreeMap<NodeId, Member>) {
        self.update_trust(|sources, own_key| sources.set_local(members.clone(), None, own_key));
    }

    /// Adopts the membership in the local log. Only its keys are trusted from now on, plus those of
    /// newer members that a known member has reported. Connections from removed keys are closed.
    ///
    /// Once this node has been in a membership, memberships without it are ignored, because a new
    /// node replays old memberships while it catches up.
    ///
    /// If two nodes have the same key, it identifies the one with the higher ID.
    pub fn set_membership(&self, stored: &StoredMembership) {
        let members = collect_members(stored);
        self.update_trust(|sources, own_key| {
            sources.set_local(members, *stored.log_id(), own_key);
        });
    }

    /// Merges a membership reported by another member. Returns whether it was newer.
    fn merge_reported(&self, stored: &StoredMembership) -> bool {
        self.update_trust(|sources, own_key| sources.set_reported(stored, own_key))
    }

    fn update_trust<T>(&self, change: impl FnOnce(&mut MembershipSources, &[u8]) -> T) -> T {
        let mut sources = lock(&self.shared.sources);
        let changed = change(&mut sources, &self.shared.own_key);
        let now = Arc::new(sources.trust());
        let before = self.shared.trust.swap(now.clone());

        lock(&self.shared.channels).retain(|(id, _), cached| {
            let member = now.members.get(id);
            member.is_some_and(|member| cached.matches_member(member))
        });
        let inbound = &self.shared.inbound;
        inbound.retain_networks(|id| now.members.contains_key(&id));
        self.progress().retain(|id| now.members.contains_key(&id));
        self.shared.book.retain(|key| now.by_key.contains_key(key));

        for (key, id) in &before.by_key {
            match now.by_key.get(key) {
                None => inbound.close(key),
                // One of these connections must still deliver the join response with the new ID. A
                // Raft stream that was opened under the old ID fails at its next message.
                Some(new_id) if new_id != id => inbound.reassign(key, *new_id),
                Some(_) => {}
            }
        }

        changed
    }

    /// Returns all known members except this node.
    fn others(&self) -> Vec<NodeId> {
        let trust = self.shared.trust.load();
        trust
            .members
            .iter()
            .filter(|(_, member)| member.public_key != self.shared.own_key)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Returns the member that holds this key (DER SubjectPublicKeyInfo).
    pub fn member_by_key(&self, public_key: &[u8]) -> Option<NodeId> {
        self.shared.trust.load().by_key.get(public_key).copied()
    }

    /// Returns a member by its ID.
    pub fn member(&self, id: NodeId) -> Option<Member> {
        self.shared.trust.load().members.get(&id).cloned()
    }

    /// Returns whether a member is a non-voter.
    pub(crate) fn is_non_voter(&self, id: NodeId) -> bool {
        let trust = self.shared.trust.load();
        trust
            .members
            .get(&id)
            .is_some_and(|member| member.role.is_non_voter())
    }

    /// Returns the channel for forwarding calls to a member. It is reused until the member's
    /// address or key changes, and connects to any address at which the member was found.
    pub fn channel(&self, id: NodeId) -> Result<PeerChannel, PeerError> {
        self.channel_for(id, None, TrafficClass::Forward)
    }

    /// Returns a `RaftService` client for a member.
    pub fn raft_client(&self, id: NodeId) -> Result<RaftServiceClient<PeerChannel>, PeerError> {
        self.raft_client_on(id, None, TrafficClass::Calls)
    }

    pub(crate) fn raft_client_on(
        &self,
        id: NodeId,
        fallback: Option<&Member>,
        traffic_class: TrafficClass,
    ) -> Result<RaftServiceClient<PeerChannel>, PeerError> {
        Ok(
            RaftServiceClient::new(self.channel_for(id, fallback, traffic_class)?)
                .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
                .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX),
        )
    }

    /// Returns the channel to a member for one traffic class. openraft may learn of a member from
    /// an uncommitted entry before the trust store does; `fallback` then supplies its address and
    /// key. That allows only outbound connections to it.
    fn channel_for(
        &self,
        id: NodeId,
        fallback: Option<&Member>,
        traffic_class: TrafficClass,
    ) -> Result<PeerChannel, PeerError> {
        let mut channels = lock(&self.shared.channels);
        let trust = self.shared.trust.load();
        let member = trust
            .members
            .get(&id)
            .or(fallback)
            .ok_or(PeerError::Unknown(id))?;

        if let Some(cached) = channels.get(&(id, traffic_class))
            && cached.matches_member(member)
        {
            return Ok(cached.channel.clone());
        }

        let config = self
            .shared
            .tls
            .client(Pin::Key(member.public_key.clone()))?;
        let target = DialTarget::Member {
            book: self.shared.book.clone(),
            public_key: member.public_key.clone(),
            membership_address: member.peer_address.as_str().into(),
        };

        // A channel's tasks belong to the runtime in which it is created.
        let _entered = self
            .shared
            .runtime
            .get()
            .filter(|_| !matches!(traffic_class, TrafficClass::Forward | TrafficClass::Reads))
            .map(Handle::enter);
        let channel = InterceptedService::new(
            dial::lazy_channel(target, config, traffic_class),
            self.header_interceptor(),
        );

        let cached = CachedChannel {
            address: member.peer_address.clone(),
            public_key: member.public_key.clone(),
            channel: channel.clone(),
        };
        channels.insert((id, traffic_class), cached);
        Ok(channel)
    }

    /// Connects to a member of the cluster that this node is joining, and returns the channel and
    /// the member's key. Reconnections are pinned to that key.
    pub async fn join_channel(
        &self,
        address: &str,
        pin: JoinPin,
    ) -> Result<(PeerChannel, Bytes), PeerError> {
        let pin = match pin {
            JoinPin::Fingerprints(expected) => Pin::Fingerprints(expected.into()),
            JoinPin::Unpinned => Pin::Any,
        };
        let public_key = dial::probe(address, self.shared.tls.client(pin)?)
            .await
            .map_err(|source| PeerError::Connect {
                address: address.to_owned(),
                source,
            })?;

        let config = self.shared.tls.client(Pin::Key(public_key.clone()))?;
        let channel = dial::lazy_channel(
            DialTarget::Address(address.into()),
            config,
            TrafficClass::Calls,
        );
        Ok((
            InterceptedService::new(channel, self.header_interceptor()),
            public_key,
        ))
    }

    /// Records an address that a member advertised, or at which a probe found the member's key.
    pub(crate) fn record_address(&self, id: NodeId, address: &str) {
        let Some(member) = self.member(id) else {
            return;
        };
        let is_new = self.shared.book.add(&member.public_key, address);
        if is_new && member.peer_address != address {
            tracing::info!(
                node = id,
                name = member.name,
                address,
                "found a member at a new address"
            );
        }
    }

    /// Returns whether a member has a connection to this node's peer port.
    pub(crate) fn is_connected_from(&self, id: NodeId) -> bool {
        let member = self.member(id);
        member.is_some_and(|member| self.shared.inbound.is_connected(&member.public_key))
    }

    /// Returns this node's IP address on its latest connection to a member.
    pub(crate) fn source_ip_towards(&self, id: NodeId) -> Option<IpAddr> {
        self.shared.book.source_ip(&self.member(id)?.public_key)
    }

    /// Records member addresses that another member reported.
    pub(crate) fn record_address_hints(&self, addresses: &[PeerAddress]) {
        for hint in addresses {
            if self.member_by_key(&hint.public_key).is_some() {
                self.shared
                    .book
                    .add_reported(&hint.public_key, &hint.address);
            }
        }
    }

    /// Returns the addresses at which this node has verified other members, to share with its
    /// peers.
    pub(crate) fn verified_addresses(&self) -> Vec<PeerAddress> {
        let trust = self.shared.trust.load();
        let keys = trust.by_key.keys();
        let found = keys.filter_map(|key| {
            Some(PeerAddress {
                public_key: key.clone(),
                address: self.shared.book.last_verified(key)?,
            })
        });
        found.collect()
    }

    /// Connects to `address`, and records it if a member is there.
    pub(crate) async fn probe_address(&self, address: &str) {
        let Ok(config) = self.shared.tls.client(Pin::Any) else {
            return;
        };
        let Ok(key) = dial::probe(address, config).await else {
            return;
        };
        match self.member_by_key(&key) {
            Some(id) if key != self.shared.own_key => self.record_address(id, address),
            _ => {}
        }
    }

    /// Subscribes to the number of calls rejected because their key is not in the membership.
    pub fn rejections(&self) -> watch::Receiver<u64> {
        self.shared.rejections.subscribe()
    }

    /// Subscribes to the IDs of members whose last inbound connection has closed. This reveals a
    /// dead or partitioned process well before a timeout.
    pub fn disconnects(&self) -> tokio::sync::broadcast::Receiver<NodeId> {
        self.shared.inbound.disconnects()
    }

    pub(crate) fn record_rejection(&self) {
        self.shared.rejections.send_modify(|count| *count += 1);
    }

    pub(crate) fn progress(&self) -> &Progress {
        &self.shared.progress
    }

    pub(crate) fn catch_ups(&self) -> &CatchUps {
        &self.shared.catch_ups
    }

    /// Returns the signal that this node's snapshot was unreadable, or that a peer could not use it.
    pub(crate) fn snapshot_failures(&self) -> &Notify {
        &self.shared.snapshot_failures
    }

    /// Returns this node's recent pre-vote requests.
    pub(crate) fn pre_votes(&self) -> &PreVotes {
        &self.shared.pre_votes
    }

    pub(crate) fn tls(&self) -> &TlsContext {
        &self.shared.tls
    }

    pub(crate) fn inbound(&self) -> &Arc<Inbound> {
        &self.shared.inbound
    }

    fn header_interceptor(&self) -> ClusterHeaderInterceptor {
        ClusterHeaderInterceptor::new(self.shared.cluster_id.clone())
    }
}

impl CachedChannel {
    fn matches_member(&self, member: &Member) -> bool {
        self.address == member.peer_address && self.public_key == member.public_key
    }
}
