//! Accepts peer port connections. TLS handshakes run concurrently up to a limit, and each
//! connection then takes a slot for its key.
//!
//! Non-members must not be able to lock out a member. At the limit, connections that have sent
//! nothing are evicted first, and those from members' addresses last.

use std::{
    future::Future,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use tenure_admission::{
    ClientNetwork, FairLimiter, Preemptible, PreemptionPriority, PreemptionSignal, Slot, SlotClass,
    SlotLimits,
};
use tenure_platform::net::{TcpListener, TcpStream};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::mpsc,
    time::{sleep, timeout},
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::server::Connected;

use super::{PeerCaller, PeerKey};
use crate::{
    limits,
    peers::{Admission, InboundSlot, Peers, configure_socket},
    tls,
};

/// Delay after `accept` fails, for example because of too many open files.
const ACCEPT_RETRY_MS: u64 = 100;

/// One value for members' connections, and one for all others.
#[derive(Clone)]
pub(super) struct ByMembership<T> {
    pub members: T,
    pub non_members: T,
}

/// Yields connections that have completed their handshake, until `stop` is cancelled.
pub(super) fn incoming(
    listener: TcpListener,
    peers: Peers,
    stop: CancellationToken,
) -> ByMembership<ReceiverStream<io::Result<PeerStream>>> {
    let (members, from_members) = mpsc::channel(limits::PEER_HANDSHAKES_MAX);
    let (non_members, from_non_members) = mpsc::channel(limits::PEER_HANDSHAKES_MAX);
    let ready = ByMembership {
        members,
        non_members,
    };

    tokio::spawn(async move {
        tokio::select! {
            () = stop.cancelled() => {}
            () = accept_all(listener, peers, ready) => {}
        }
    });

    ByMembership {
        members: ReceiverStream::new(from_members),
        non_members: ReceiverStream::new(from_non_members),
    }
}

async fn accept_all(
    listener: TcpListener,
    peers: Peers,
    ready: ByMembership<mpsc::Sender<io::Result<PeerStream>>>,
) {
    let handshakes = FairLimiter::new(SlotLimits::with_total(limits::PEER_HANDSHAKES_MAX));
    let non_members = FairLimiter::new(SlotLimits::with_total(
        limits::PEER_NON_MEMBER_CONNECTIONS_MAX,
    ));

    loop {
        let tcp = tokio::select! {
            () = ready.members.closed() => return,
            accepted = listener.accept() => accepted,
        };
        let (tcp, from) = match tcp {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection on the peer port");
                sleep(Duration::from_millis(ACCEPT_RETRY_MS)).await;
                continue;
            }
        };

        let network = ClientNetwork::from_address(Some(from.ip()));
        let is_member_network = peers.inbound().is_member_network(network);
        let slot_class = if is_member_network {
            SlotClass::Unrestricted
        } else {
            SlotClass::Common
        };

        let pending = Arc::new(PendingConnection {
            signal: PreemptionSignal::default(),
            is_member_network,
            has_sent_data: AtomicBool::new(false),
        });
        let Ok(permit) = handshakes.acquire_preemptible(network, slot_class, pending.clone())
        else {
            tracing::debug!(?from, "too many handshakes on the peer port");
            continue;
        };

        let handshake = Handshake {
            peers: peers.clone(),
            non_members: non_members.clone(),
        };
        let ready = ready.clone();
        tokio::spawn(async move {
            let admitted = tokio::select! {
                () = pending.signal.preempted() => Err(io::Error::other("evicted because the peer port has too many handshakes")),
                admitted = handshake.admit(tcp, network, &pending) => admitted,
            };
            drop(permit);

            match admitted {
                // If the server has stopped, the connection is dropped.
                Ok(stream) if stream.non_member_slot.is_some() => {
                    drop(ready.non_members.send(Ok(stream)).await);
                }
                Ok(stream) => drop(ready.members.send(Ok(stream)).await),
                Err(error) => {
                    tracing::debug!(?from, %error, "a connection to the peer port failed");
                }
            }
        });
    }
}

/// A connection whose handshake is in progress.
struct PendingConnection {
    signal: PreemptionSignal,
    /// Whether a member has connected from its address.
    is_member_network: bool,
    /// Whether its first byte has arrived.
    has_sent_data: AtomicBool,
}

impl Preemptible for PendingConnection {
    fn priority(&self) -> Option<PreemptionPriority> {
        let sent_data = u8::from(self.has_sent_data.load(Ordering::Relaxed));
        let level = 2 * u8::from(self.is_member_network) + sent_data;
        self.signal
            .priority()
            .map(|priority| PreemptionPriority { level, ..priority })
    }

    fn preempt(&self) {
        self.signal.preempt();
    }
}

/// Performs the TLS handshake and admits the connection.
struct Handshake {
    peers: Peers,
    non_members: FairLimiter<ClientNetwork>,
}

impl Handshake {
    async fn admit(
        self,
        mut tcp: TcpStream,
        from: ClientNetwork,
        pending: &PendingConnection,
    ) -> io::Result<PeerStream> {
        let limit = Duration::from_millis(limits::PEER_HANDSHAKE_TIMEOUT_MS);
        timeout(limit, async {
            configure_socket(&tcp)?;
            tcp.peek(&mut [0]).await?;
            pending.has_sent_data.store(true, Ordering::Relaxed);
            self.accept_tls(tcp, from).await
        })
        .await
        .unwrap_or_else(|_| Err(io::Error::other("the TLS handshake timed out")))
    }

    async fn accept_tls(&self, tcp: TcpStream, from: ClientNetwork) -> io::Result<PeerStream> {
        let peers = &self.peers;
        let tls = TlsAcceptor::from(peers.tls().server()).accept(tcp).await?;
        let certificate = tls
            .get_ref()
            .1
            .peer_certificates()
            .and_then(<[_]>::first)
            .ok_or_else(|| io::Error::other("the client presented no certificate"))?;
        let key = tls::certificate_public_key(certificate).map_err(io::Error::other)?;

        let member = peers.member_by_key(&key);
        let full = || io::Error::other("too many connections from this peer");
        let slot = match peers.inbound().admit(&key, member, from) {
            Admission::Admitted(slot) => slot,
            Admission::Full => return Err(full()),
        };

        let mut permit = None;
        if member.is_none() {
            let non_member = Arc::new(NonMember {
                signal: PreemptionSignal::new(slot.close_signal().clone()),
                key: key.clone(),
                peers: peers.clone(),
            });
            let taken = self
                .non_members
                .acquire_preemptible(from, SlotClass::Common, non_member);
            permit = Some(taken.map_err(|_| full())?);

            tokio::spawn(close_unless_joined(
                peers.clone(),
                key.clone(),
                slot.close_signal().clone(),
            ));
        }

        Ok(PeerStream {
            io: tls,
            caller: PeerCaller {
                key: PeerKey(key),
                from,
            },
            closed: Box::pin(slot.close_signal().clone().cancelled_owned()),
            _slot: slot,
            non_member_slot: permit,
        })
    }
}

/// A connection whose key was not in the membership when it was accepted.
struct NonMember {
    signal: PreemptionSignal,
    key: bytes::Bytes,
    peers: Peers,
}

impl Preemptible for NonMember {
    fn priority(&self) -> Option<PreemptionPriority> {
        // Do not evict the connection if its key has joined the cluster since it was accepted.
        match self.peers.member_by_key(&self.key) {
            None => self.signal.priority(),
            Some(_) => None,
        }
    }

    fn preempt(&self) {
        self.signal.preempt();
    }
}

/// Closes a non-member's connection unless it has joined within the time limit.
async fn close_unless_joined(peers: Peers, key: bytes::Bytes, closed: CancellationToken) {
    let limit = Duration::from_millis(limits::PEER_NON_MEMBER_AGE_MS);
    if timeout(limit, closed.cancelled()).await.is_err() && peers.member_by_key(&key).is_none() {
        closed.cancel();
    }
}

/// A peer port connection, tagged with its key. Its I/O fails once it is told to close.
pub(super) struct PeerStream {
    io: TlsStream<TcpStream>,
    caller: PeerCaller,
    closed: Pin<Box<WaitForCancellationFutureOwned>>,
    _slot: InboundSlot,
    non_member_slot: Option<Slot<ClientNetwork>>,
}

impl PeerStream {
    fn check_not_closed(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        match self.closed.as_mut().poll(cx) {
            Poll::Ready(()) => Err(io::ErrorKind::ConnectionAborted.into()),
            Poll::Pending => Ok(()),
        }
    }
}

impl Connected for PeerStream {
    type ConnectInfo = PeerCaller;

    fn connect_info(&self) -> PeerCaller {
        self.caller.clone()
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_not_closed(cx)?;
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_not_closed(cx)?;
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_not_closed(cx)?;
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_not_closed(cx)?;
        Pin::new(&mut self.io).poll_write_vectored(cx, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }
}
