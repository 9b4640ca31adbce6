//! The machines' TCP stacks. A process holds one end of an in-memory pipe, and a task on its turmoil
//! host copies between the other end and a turmoil connection. That task keeps running while the
//! process is paused, as a kernel does. It adds the faults that turmoil lacks: stalls in one
//! direction or of one connection, limited bandwidth, and resets.

use std::{
    cell::{Cell, RefCell},
    io,
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use tenure_platform::simulation::{Connection, Pending};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream},
    sync::{Notify, mpsc, oneshot, watch},
    task::spawn_local,
    time::sleep,
};
use turmoil::net::{TcpListener, TcpStream};

use crate::{
    machine,
    world::{random, world},
};

const SOCKET_BUFFER_BYTES: usize = 256 << 10;
const SEGMENT_BYTES: usize = 16 << 10;
/// A link that resets connections spares their first segments, or few would ever be established.
const HANDSHAKE_SEGMENTS: u64 = 5;
/// It also spares small segments, as a wrong MTU does, so heartbeats pass while log entries are lost.
const SMALL_SEGMENT_BYTES: usize = 200;
/// The round trip to a firewall that rejects a connection.
const REJECTION_TIME: Duration = Duration::from_millis(100);

/// A process's request to its machine.
enum Syscall {
    Listen(u16, mpsc::UnboundedSender<Connection>),
    Connect(SocketAddr, oneshot::Sender<io::Result<Connection>>),
}

/// One direction of the link between two machines.
#[derive(Default)]
pub struct Link {
    /// The number of faults that stall it.
    pub stalls: watch::Sender<u32>,
    /// Its bandwidth, if that is limited.
    pub bytes_per_second: Cell<Option<u32>>,
    /// Resets the open connections, if it is notified in both directions.
    pub reset: Notify,
    /// The share of large segments that are lost together with their connection.
    pub resets_percent: Cell<u64>,
    /// Whether a firewall rejects its connections.
    is_blocked: Cell<bool>,
    /// When it will have sent the data that is queued.
    busy_until: Cell<Duration>,
    /// The number of partitions that include it. Only counted from the lower to the higher index.
    partitions: Cell<u32>,
}

/// The links, and each machine's queue of requests.
pub struct Network {
    links: Vec<Vec<Link>>,
    syscalls: Vec<mpsc::UnboundedSender<Syscall>>,
    unserved: RefCell<Vec<Option<mpsc::UnboundedReceiver<Syscall>>>>,
}

impl Network {
    pub fn new(machines: usize) -> Self {
        let queues = (0..machines).map(|_| mpsc::unbounded_channel());
        let (syscalls, unserved) = queues.map(|(tx, rx)| (tx, Some(rx))).unzip();
        let links_from = |_| (0..machines).map(|_| Link::default()).collect();
        Self {
            links: (0..machines).map(links_from).collect(),
            syscalls,
            unserved: RefCell::new(unserved),
        }
    }

    pub fn link(&self, from: usize, to: usize) -> &Link {
        &self.links[from][to]
    }

    /// Starts or ends a partition between two machines. As with TCP's retransmissions, data that was
    /// sent in the meantime arrives afterwards.
    pub fn set_partitioned(&self, one: usize, other: usize, is_partitioned: bool) {
        let partitions = &self.link(one.min(other), one.max(other)).partitions;
        partitions.update(|count| if is_partitioned { count + 1 } else { count - 1 });
        let (one, other) = (machine::address(one), machine::address(other));
        match partitions.get() {
            0 => turmoil::release(one, other),
            _ => turmoil::hold(one, other),
        }
    }

    /// Adds or removes a firewall between two machines. Unlike a partition, it closes their
    /// connections, and discards the data in flight.
    pub fn set_blocked(&self, one: usize, other: usize, is_blocked: bool) {
        for link in [self.link(one, other), self.link(other, one)] {
            link.is_blocked.set(is_blocked);
            if is_blocked {
                link.reset.notify_waiters();
            }
        }
    }

    pub fn listen(&self, machine: usize, port: u16) -> mpsc::UnboundedReceiver<Connection> {
        let (accepted, incoming) = mpsc::unbounded_channel();
        let _ = self.syscalls[machine].send(Syscall::Listen(port, accepted));
        incoming
    }

    pub fn connect(&self, machine: usize, to: &str) -> Pending<io::Result<Connection>> {
        let Ok(to) = to.parse() else {
            world().fail(format_args!("a node dialed the unknown host {to}"));
        };
        if machine::index_of(to).is_some_and(|to| self.link(machine, to).is_blocked.get()) {
            return Box::pin(async {
                sleep(REJECTION_TIME).await;
                Err(io::ErrorKind::ConnectionRefused.into())
            });
        }

        let (reply, connected) = oneshot::channel();
        let _ = self.syscalls[machine].send(Syscall::Connect(to, reply));
        Box::pin(async { connected.await.map_err(io::Error::other)? })
    }
}

/// Serves a machine's requests. Runs on its turmoil host.
pub async fn serve(machine: usize) -> turmoil::Result {
    let syscalls = world().network.unserved.borrow_mut()[machine].take();
    let mut syscalls = syscalls.ok_or("a machine was started twice")?;
    while let Some(syscall) = syscalls.recv().await {
        match syscall {
            Syscall::Listen(port, accepted) => {
                let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await?;
                spawn_local(accept_all(listener, accepted));
            }
            Syscall::Connect(to, mut reply) => drop(spawn_local(async move {
                tokio::select! {
                    () = reply.closed() => {}
                    tcp = TcpStream::connect(to) => drop(reply.send(tcp.and_then(attach))),
                }
            })),
        }
    }
    Ok(())
}

async fn accept_all(listener: TcpListener, accepted: mpsc::UnboundedSender<Connection>) {
    loop {
        tokio::select! {
            biased;
            () = accepted.closed() => return,
            tcp = listener.accept() => {
                if let Ok(connection) = tcp.and_then(|(tcp, _)| attach(tcp)) {
                    let _ = accepted.send(connection);
                }
            }
        }
    }
}

/// Starts copying between a connection and a pipe, and returns the pipe's other end.
fn attach(tcp: TcpStream) -> io::Result<Connection> {
    let (local, mut remote) = (tcp.local_addr()?, tcp.peer_addr()?);
    let ends = machine::index_of(local).zip(machine::index_of(remote));
    let (from, to) = ends.ok_or(io::ErrorKind::HostUnreachable)?;
    // Each client connection has its own source address, because the server limits each address.
    if to == world().clients() {
        let [high, low] = remote.port().to_be_bytes();
        remote.set_ip([10, 1, high, low].into());
    }
    let (stream, pipe) = tokio::io::duplex(SOCKET_BUFFER_BYTES);
    spawn_local(async move {
        tokio::select! {
            biased;
            () = world().network.link(from, to).reset.notified() => {}
            // After an error, dropping both ends closes the connection.
            _ = copy_both_ways(pipe, tcp, from, to) => {}
        }
    });
    Ok(Connection {
        stream,
        local,
        remote,
    })
}

async fn copy_both_ways(
    pipe: DuplexStream,
    tcp: TcpStream,
    from: usize,
    to: usize,
) -> io::Result<((), ())> {
    let (mut written, mut readable) = tokio::io::split(pipe);
    let (mut received, mut sent) = tcp.into_split();
    let outbound = async {
        let mut segment = vec![0; SEGMENT_BYTES];
        let mut segments = 0;
        loop {
            let length = written.read(&mut segment).await?;
            wait_for_link(from, to, length).await;
            segments += 1;
            let link = world().network.link(from, to);
            let is_at_risk = segments > HANDSHAKE_SEGMENTS && length > SMALL_SEGMENT_BYTES;
            if link.is_blocked.get() || is_at_risk && random().chance(link.resets_percent.get()) {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
            match length {
                0 => return sent.shutdown().await,
                _ => sent.write_all(&segment[..length]).await?,
            }
        }
    };
    let inbound = async {
        tokio::io::copy(&mut received, &mut readable).await?;
        readable.shutdown().await
    };
    tokio::try_join!(outbound, inbound)
}

/// Waits until a link has carried a segment.
async fn wait_for_link(from: usize, to: usize, length: usize) {
    let (world, link) = (world(), world().network.link(from, to));
    // The content is left out, because TLS takes its keys from aws-lc.
    world.trace_bytes(&[from as u8, to as u8, length as u8, (length >> 8) as u8]);
    if random().between(1..=1_000) <= world.plan.stalls_per_thousand {
        world.count("fault", "connection stalls");
        sleep(random().millis(50..=400)).await;
    }
    if let Some(rate) = link.bytes_per_second.get() {
        let now = world.elapsed.get();
        let duration = Duration::from_secs(length as u64) / rate;
        link.busy_until.update(|until| until.max(now) + duration);
        sleep(link.busy_until.get() - now).await;
    }
    if *link.stalls.borrow() > 0 {
        let _ = link.stalls.subscribe().wait_for(|count| *count == 0).await;
    }
}
