//! A TCP load balancer that behaves like a Kubernetes Service: it picks an endpoint for each new
//! connection, and leaves existing connections alone when the endpoints change.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use tenure_client::Client;
use tenure_tests::ports::free_address;
use tenure_tests::server_cluster::ServerCluster;
use tokio::net::{TcpListener, TcpStream};

use crate::TestResult;

pub struct Service {
    pub address: SocketAddr,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    endpoints: Mutex<Vec<SocketAddr>>,
    accepted: AtomicUsize,
    closed: AtomicUsize,
}

impl Service {
    /// Starts a service for these nodes. It ends with the runtime.
    pub async fn start(cluster: &ServerCluster, nodes: &[usize]) -> TestResult<Self> {
        let address = free_address();
        let listener = TcpListener::bind(address).await?;
        let state = Arc::<State>::default();
        tokio::spawn(accept(listener, Arc::clone(&state)));
        let service = Self { address, state };
        service.route_to(cluster, nodes);
        Ok(service)
    }

    /// Sends new connections to these nodes, in turn.
    pub fn route_to(&self, cluster: &ServerCluster, nodes: &[usize]) {
        let endpoints = nodes.iter().map(|index| cluster.nodes[*index].api);
        *self.state.endpoints.lock().unwrap() = endpoints.collect();
    }

    pub fn url(&self) -> String {
        format!("https://{}", self.address)
    }

    /// Returns a new client with the root token, which knows only this service's address.
    pub fn client(&self, cluster: &ServerCluster) -> TestResult<Client> {
        let builder = Client::builder().ca_pem(cluster.ca.pem());
        let builder = builder.address(self.url()).token(cluster.root());
        Ok(builder.build()?)
    }

    /// Returns how many connections were accepted, and how many of them have closed.
    pub fn connections(&self) -> (usize, usize) {
        let count = |counter: &AtomicUsize| counter.load(Ordering::SeqCst);
        (count(&self.state.accepted), count(&self.state.closed))
    }
}

async fn accept(listener: TcpListener, state: Arc<State>) {
    while let Ok((mut client, _)) = listener.accept().await {
        let number = state.accepted.fetch_add(1, Ordering::SeqCst);
        let endpoints = state.endpoints.lock().unwrap().clone();
        let state = Arc::clone(&state);
        tokio::spawn(async move {
            if let Ok(mut server) = TcpStream::connect(endpoints[number % endpoints.len()]).await {
                let _ = (client.set_nodelay(true), server.set_nodelay(true));
                let (mut from_client, mut to_client) = client.split();
                let (mut from_server, mut to_server) = server.split();
                let requests = async {
                    let _ = tokio::io::copy(&mut from_client, &mut to_server).await;
                    let _ = tokio::io::AsyncWriteExt::shutdown(&mut to_server).await;
                    std::future::pending::<()>().await;
                };
                tokio::select! {
                    () = requests => {}
                    _ = tokio::io::copy(&mut from_server, &mut to_client) => {}
                }
            }
            state.closed.fetch_add(1, Ordering::SeqCst);
        });
    }
}
