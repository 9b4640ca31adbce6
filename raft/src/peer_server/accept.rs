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

use futures_util::Stream;
use tenure_places::{
    Bounds, Claim, Network, Place, Places, Preemptible, PreemptionPriority, PreemptionSignal,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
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
    peers::{Admission, InboundSlot, Peers, tune},
    tls,
};

/// Delay after `accept` fails, for example because of too many open files.
const ACCEPT_RETRY_MS: u64 = 100;

/// Yields connections that have completed their handshake, until `stop` is cancelled.
pub(super) fn incoming(
    listener: TcpListener,
    peers: Peers,
    stop: CancellationToken,
) -> impl Stream<Item = io::Result<PeerStream>> {
    let (ready, connections) = mpsc::channel(limits::PEER_HANDSHAKES_MAX);
    tokio::spawn(async move {
        tokio::select! {
            () = stop.cancelled() => {}
            () = accept_all(listener, peers, ready) => {}
        }
    });
    ReceiverStream::new(connections)
}

async fn accept_all(
    listener: TcpListener,
    peers: Peers,
    ready: mpsc::Sender<io::Result<PeerStream>>,
) {
    let handshakes = Places::new(Bounds::shared(limits::PEER_HANDSHAKES_MAX));
    let strangers = Places::new(Bounds::shared(limits::PEER_STRANGER_CONNECTIONS_MAX));
    loop {
        let tcp = tokio::select! {
            () = ready.closed() => return,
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
        let network = Network::of(Some(from.ip()));
        let is_known = peers.inbound().knows(network);
        let claim = if is_known { Claim::Any } else { Claim::Common };
        let caller = Arc::new(Caller {
            signal: PreemptionSignal::default(),
            is_known,
            has_spoken: AtomicBool::new(false),
        });
        let Ok(place) = handshakes.take_preemptible(network, claim, caller.clone()) else {
            tracing::debug!(?from, "too many handshakes on the peer port");
            continue;
        };
        let handshake = Handshake {
            peers: peers.clone(),
            strangers: strangers.clone(),
        };
        let ready = ready.clone();
        tokio::spawn(async move {
            let admitted = tokio::select! {
                () = caller.signal.preempted() => Err(io::Error::other("evicted because the peer port has too many handshakes")),
                admitted = handshake.admit(tcp, network, &caller) => admitted,
            };
            drop(place);
            match admitted {
                // If the server has stopped, the connection is dropped.
                Ok(stream) => drop(ready.send(Ok(stream)).await),
                Err(error) => {
                    tracing::debug!(?from, %error, "a connection to the peer port failed");
                }
            }
        });
    }
}

/// A connection whose handshake is in progress.
struct Caller {
    signal: PreemptionSignal,
    /// Whether a member has connected from its address.
    is_known: bool,
    /// Whether its first byte has arrived.
    has_spoken: AtomicBool,
}

impl Preemptible for Caller {
    fn priority(&self) -> Option<PreemptionPriority> {
        let spoken = u8::from(self.has_spoken.load(Ordering::Relaxed));
        let level = 2 * u8::from(self.is_known) + spoken;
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
    strangers: Places<Network>,
}

impl Handshake {
    async fn admit(self, tcp: TcpStream, from: Network, caller: &Caller) -> io::Result<PeerStream> {
        let limit = Duration::from_millis(limits::PEER_HANDSHAKE_TIMEOUT_MS);
        timeout(limit, async {
            tune(&tcp)?;
            tcp.peek(&mut [0]).await?;
            caller.has_spoken.store(true, Ordering::Relaxed);
            self.shake_hands(tcp, from).await
        })
        .await
        .unwrap_or_else(|_| Err(io::Error::other("the TLS handshake timed out")))
    }

    async fn shake_hands(&self, tcp: TcpStream, from: Network) -> io::Result<PeerStream> {
        let peers = &self.peers;
        let tls = TlsAcceptor::from(peers.tls().server()).accept(tcp).await?;
        let certificate = tls
            .get_ref()
            .1
            .peer_certificates()
            .and_then(<[_]>::first)
            .ok_or_else(|| io::Error::other("the client presented no certificate"))?;
        let key = tls::public_key_of(certificate).map_err(io::Error::other)?;
        let member = peers.member_by_key(&key);
        let full = || io::Error::other("too many connections from this peer");
        let slot = match peers.inbound().admit(&key, member, from) {
            Admission::Admitted(slot) => slot,
            Admission::Full => return Err(full()),
        };
        let mut place = None;
        if member.is_none() {
            let stranger = Arc::new(Stranger {
                signal: PreemptionSignal::new(slot.cut().clone()),
                key: key.clone(),
                peers: peers.clone(),
            });
            let lent = self
                .strangers
                .take_preemptible(from, Claim::Common, stranger);
            place = Some(lent.map_err(|_| full())?);
            tokio::spawn(end_strangers_visit(
                peers.clone(),
                key.clone(),
                slot.cut().clone(),
            ));
        }
        Ok(PeerStream {
            io: tls,
            caller: PeerCaller {
                key: PeerKey(key),
                from,
            },
            cut: Box::pin(slot.cut().clone().cancelled_owned()),
            _slot: slot,
            _place: place,
        })
    }
}

/// A connection whose key was not in the membership when it was accepted.
struct Stranger {
    signal: PreemptionSignal,
    key: bytes::Bytes,
    peers: Peers,
}

impl Preemptible for Stranger {
    fn priority(&self) -> Option<PreemptionPriority> {
        // It may have joined since.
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
async fn end_strangers_visit(peers: Peers, key: bytes::Bytes, cut: CancellationToken) {
    let limit = Duration::from_millis(limits::PEER_STRANGER_AGE_MS);
    if timeout(limit, cut.cancelled()).await.is_err() && peers.member_by_key(&key).is_none() {
        cut.cancel();
    }
}

/// A peer port connection, tagged with its key. Its I/O fails once it is told to close.
pub(super) struct PeerStream {
    io: TlsStream<TcpStream>,
    caller: PeerCaller,
    cut: Pin<Box<WaitForCancellationFutureOwned>>,
    _slot: InboundSlot,
    _place: Option<Place<Network>>,
}

impl PeerStream {
    fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        match self.cut.as_mut().poll(cx) {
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
        self.check(cx)?;
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(cx)?;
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
        self.check(cx)?;
        Pin::new(&mut self.io).poll_write_vectored(cx, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }
}
