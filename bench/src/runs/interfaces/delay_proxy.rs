//! A TCP proxy that delays responses and counts a client's serial round trips.
//!
//! A request's depth is one more than that of the deepest response that the client has received, on
//! any connection. Requests that are in flight together therefore count once.

use std::{cell::Cell, io, net::SocketAddr, rc::Rc, time::Duration};

use tenure_tests::{ports::free_address, server_cluster::Outcome};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep_until},
};

const CHUNK_BYTES: usize = 64 << 10;
/// Maximum number of delayed chunks of one connection.
const DELAYED_CHUNKS_MAX: usize = 1_024;

/// A running proxy, which stops when it is dropped.
pub struct DelayProxy {
    pub address: SocketAddr,
    route: Rc<Route>,
    _listener: JoinSet<()>,
}

/// The state that all connections share.
struct Route {
    target: SocketAddr,
    delay: Duration,
    /// The depth of the deepest response that has been delivered.
    depth: Cell<usize>,
}

impl DelayProxy {
    /// Starts a proxy for `target`. Must run in a `LocalSet`.
    pub async fn start(target: SocketAddr, delay: Duration) -> Outcome<Self> {
        let address = free_address();
        let socket = TcpListener::bind(address).await;
        let socket = socket.map_err(|error| format!("failed to listen on {address}: {error}"))?;

        let route = Rc::new(Route {
            target,
            delay,
            depth: Cell::new(0),
        });
        let mut listener = JoinSet::new();
        listener.spawn_local(accept(socket, Rc::clone(&route)));

        Ok(Self {
            address,
            route,
            _listener: listener,
        })
    }

    /// Returns the length of the longest chain of requests that each followed a response.
    pub fn serial_round_trips(&self) -> usize {
        self.route.depth.get()
    }
}

async fn accept(socket: TcpListener, route: Rc<Route>) {
    let mut connections = JoinSet::new();

    while let Ok((client, _)) = socket.accept().await {
        connections.spawn_local(relay(client, Rc::clone(&route)));
    }
}

/// Relays a connection until the client closes it, or has received all that the server sent.
async fn relay(mut client: TcpStream, route: Rc<Route>) -> io::Result<()> {
    let mut server = TcpStream::connect(route.target).await?;
    server.set_nodelay(true)?;
    client.set_nodelay(true)?;

    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.split();
    let request_depth = &Cell::new(0);
    let (delayed, mut due) = mpsc::channel(DELAYED_CHUNKS_MAX);
    let route = &*route;

    let forward_requests = async {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let length @ 1.. = from_client.read(&mut buffer).await? {
            request_depth.set(route.depth.get() + 1);
            to_server.write_all(&buffer[..length]).await?;
        }
        Ok(())
    };

    let delay_responses = async move {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let length @ 1.. = from_server.read(&mut buffer).await? {
            let time = Instant::now() + route.delay;
            let chunk = (time, request_depth.get(), buffer[..length].to_vec());
            delayed.send(chunk).await.map_err(io::Error::other)?;
        }
        io::Result::Ok(())
    };

    let deliver_responses = async {
        while let Some((time, depth, bytes)) = due.recv().await {
            sleep_until(time).await;
            route.depth.update(|deepest| deepest.max(depth));
            to_client.write_all(&bytes).await?;
        }
        Ok(())
    };

    tokio::select! {
        result = forward_requests => result,
        result = async { tokio::try_join!(delay_responses, deliver_responses) } => result.map(drop),
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::LocalSet;

    use super::*;

    /// Sends one byte each way on every connection, with all requests in flight together.
    async fn exchange(connections: &mut [(TcpStream, TcpStream)]) {
        for (client, server) in connections.iter_mut() {
            client.write_u8(1).await.unwrap();
            server.read_u8().await.unwrap();
        }

        for (client, server) in connections {
            server.write_u8(2).await.unwrap();
            assert_eq!(client.read_u8().await.unwrap(), 2);
        }
    }

    #[tokio::test]
    async fn concurrent_requests_count_as_one_round_trip() {
        let test = async {
            let target = free_address();
            let listener = TcpListener::bind(target).await.unwrap();
            let proxy = DelayProxy::start(target, Duration::ZERO).await.unwrap();

            let mut connections = Vec::new();
            for _ in 0..3 {
                let client = TcpStream::connect(proxy.address).await.unwrap();
                connections.push((client, listener.accept().await.unwrap().0));
            }

            exchange(&mut connections).await;
            assert_eq!(proxy.serial_round_trips(), 1);

            for connection in connections.chunks_mut(1) {
                exchange(connection).await;
            }
            assert_eq!(proxy.serial_round_trips(), 4);
        };

        LocalSet::new().run_until(test).await;
    }
}
