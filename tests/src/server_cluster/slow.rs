//! Slow disks and links for the nodes of a cluster, without privileges. `faults/slow.c` delays each
//! fsync and sends peer connections through the proxies here, which shape the traffic.

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

use super::ServerNode;
use crate::ports::free_address;
use crate::preload::library;

const CHUNK_BYTES: usize = 16 << 10;
/// Chunks that one direction of a connection holds in flight.
const CHUNKS_QUEUED: usize = 64;
/// On a link that drops large packets, chunks above this size do not pass.
const SMALL_BYTES_MAX: usize = 4 << 10;

/// The link between one node and its peers. The default is a healthy one.
#[derive(Clone, Copy, Debug, Default)]
pub struct Link {
    /// The round trip to any peer. Between two slow nodes, the longer one applies.
    pub round_trip: Duration,
    /// Bandwidth in each direction, shared by all peers.
    pub bits_per_second: Option<u32>,
    /// Whether a connection stalls at its first large outgoing chunk, as behind a wrong MTU.
    pub drops_large_packets: bool,
}

#[derive(Default)]
struct Shaper {
    link: Link,
    /// The times until which the outgoing and incoming directions are busy.
    busy_until: [Option<Instant>; 2],
}

impl Shaper {
    /// Reserves bandwidth in one direction, and returns when the bytes will have passed.
    fn reserve(&mut self, direction: usize, bytes: usize) -> Instant {
        let now = Instant::now();
        let Some(rate) = self.link.bits_per_second else {
            return now;
        };
        let start = self.busy_until[direction].map_or(now, |busy| busy.max(now));
        *self.busy_until[direction].insert(start + Duration::from_secs(8 * bytes as u64) / rate)
    }
}

type SharedShaper = Arc<Mutex<Shaper>>;

/// Controls the disk and the link of one node while it runs.
pub struct SlowHardware {
    sync_delay: File,
    shaper: SharedShaper,
}

impl SlowHardware {
    /// Prepares nodes that have not started yet. The proxies end with the runtime.
    pub(super) async fn attach(nodes: &mut [ServerNode]) -> io::Result<Vec<Self>> {
        tenure_testing::require_system_tier("real time");

        let peers: Vec<(SocketAddr, SharedShaper)> = nodes
            .iter()
            .map(|node| (node.peer, Arc::default()))
            .collect();
        let mut attached = Vec::new();
        for (node, (_, shaper)) in nodes.iter_mut().zip(&peers) {
            let mut ports = String::new();
            for (target, remote) in peers.iter().filter(|(peer, _)| *peer != node.peer) {
                let listener = TcpListener::bind(free_address()).await?;
                ports += &format!("{}:{} ", target.port(), listener.local_addr()?.port());
                tokio::spawn(proxy(listener, *target, shaper.clone(), remote.clone()));
            }
            let file = node.dir.join("sync-delay");
            fs::write(&file, 0_i64.to_ne_bytes())?;
            let variables = [
                ("LD_PRELOAD", library("slow").display().to_string()),
                ("SLOW_SYNC_FILE", file.display().to_string()),
                ("SLOW_PORTS", ports),
            ];
            node.environment
                .extend(variables.map(|(name, value)| (name.to_owned(), value)));
            attached.push(Self {
                sync_delay: File::options().write(true).open(file)?,
                shaper: shaper.clone(),
            });
        }
        Ok(attached)
    }

    /// Sets how long each fsync takes, including those that are running.
    pub fn set_sync_delay(&self, delay: Duration) {
        let milliseconds = i64::try_from(delay.as_millis()).unwrap_or(i64::MAX);
        let written = self.sync_delay.write_all_at(&milliseconds.to_ne_bytes(), 0);
        written.expect("failed to set the fsync delay");
    }

    /// Changes the link, for open connections too.
    pub fn set_link(&self, link: Link) {
        self.shaper.lock().unwrap().link = link;
    }
}

async fn proxy(
    listener: TcpListener,
    target: SocketAddr,
    local: SharedShaper,
    remote: SharedShaper,
) {
    while let Ok((client, _)) = listener.accept().await {
        let Ok(server) = TcpStream::connect(target).await else {
            continue;
        };
        let _ = (client.set_nodelay(true), server.set_nodelay(true));
        let (from_client, to_client) = client.into_split();
        let (from_server, to_server) = server.into_split();
        tokio::spawn(pipe(from_client, to_server, local.clone(), remote.clone()));
        tokio::spawn(pipe(from_server, to_client, remote.clone(), local.clone()));
    }
}

/// Copies one direction of a connection.
async fn pipe(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    sender: SharedShaper,
    receiver: SharedShaper,
) {
    let (queue, mut in_flight) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_QUEUED);
    tokio::spawn(async move {
        while let Some((arrival, chunk)) = in_flight.recv().await {
            if arrival > Instant::now() {
                sleep_until(arrival).await;
            }
            if to.write_all(&chunk).await.is_err() {
                return;
            }
        }
    });
    let link = |shaper: &SharedShaper| shaper.lock().unwrap().link;
    let mut buffer = vec![0; CHUNK_BYTES];
    while let Ok(bytes @ 1..) = from.read(&mut buffer).await {
        while bytes > SMALL_BYTES_MAX && link(&sender).drops_large_packets {
            sleep(Duration::from_millis(50)).await;
        }
        let sent = sender.lock().unwrap().reserve(0, bytes);
        let passed = sent.max(receiver.lock().unwrap().reserve(1, bytes));
        let delay = link(&sender).round_trip.max(link(&receiver).round_trip) / 2;
        if queue
            .send((passed + delay, buffer[..bytes].to_vec()))
            .await
            .is_err()
        {
            return;
        }
        // Stay one chunk ahead, so that connections take turns and timer slack costs no bandwidth.
        let next = passed - Duration::from_millis(10);
        if next > Instant::now() {
            sleep_until(next).await;
        }
    }
}
