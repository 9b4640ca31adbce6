//! A cluster of bare stack nodes, and its load-generating clients. The bare stack is the
//! benchmark's baseline: gRPC, Raft and RocksDB, without tokens, policies or encryption.

use std::{cell::Cell, net::SocketAddr, path::Path, rc::Rc};

use bytes::Bytes;
use tenure_tests::{
    Process,
    ports::free_address,
    server_cluster::{Outcome, WAIT_TIMEOUT, wait_until},
};
use tonic::transport::{Channel, Endpoint};

use super::proto::{
    BootstrapRequest, EchoRequest, GetRequest, GetStatusRequest, JoinRequest, MintJoinTokenRequest,
    Pair, PutRequest, bare_service_client::BareServiceClient,
};
use crate::{
    closed_loop::{Sample, StepResult, Window, Worker, measure},
    limits::POOL_TOKENS,
    metrics::WriteStats,
    operation::TargetNode,
    tenure::connect,
};

/// The first byte of application-layer keys.
const KEY_TAG: u8 = 2;
const KEY_BYTES: usize = 33;
const VALUE_BYTES: usize = 200;

/// A request to the bare stack.
#[derive(Clone, Copy, Debug)]
pub enum BareRequest {
    /// A gRPC round trip without storage.
    Echo,
    /// A read of one key.
    Get,
    /// A transaction with this number of keys and bytes.
    Put(WriteStats),
}

/// A running cluster.
pub struct BareCluster {
    nodes: Vec<BareNode>,
    /// Number of requests so far. It gives each put unique keys, so the state grows as Tenure's
    /// does.
    request_count: Rc<Cell<u64>>,
}

struct BareNode {
    api: SocketAddr,
    peer: SocketAddr,
    _process: Process,
}

impl BareNode {
    fn endpoint(&self) -> Outcome<Endpoint> {
        let endpoint = Endpoint::from_shared(format!("http://{}", self.api));
        Ok(endpoint
            .map_err(|error| error.to_string())?
            .tcp_nodelay(true))
    }

    async fn client(&self) -> Outcome<BareServiceClient<Channel>> {
        let channel = self.endpoint()?.connect().await;
        Ok(BareServiceClient::new(
            channel.map_err(|error| error.to_string())?,
        ))
    }
}

impl BareCluster {
    /// Starts a cluster of `nodes` voters, and writes the keys for reads.
    ///
    /// # Errors
    /// Fails if a node does not start or join, or a write fails.
    pub async fn start(dir: &Path, nodes: usize) -> Outcome<Self> {
        let program = std::env::current_exe().map_err(|error| error.to_string())?;
        let mut cluster = Self {
            nodes: Vec::new(),
            request_count: Rc::default(),
        };
        for number in 1..=nodes {
            let name = format!("bare-{number}");
            let (api, peer) = (free_address(), free_address());
            let mut command = tenure_tests::command(&program);
            command.arg("bare-node").arg("--data").arg(dir.join(&name));
            command.args(["--name", &name]);
            command.args(["--api", &api.to_string()]);
            command.args(["--peer", &peer.to_string()]);
            let process = Process::spawn(command, &dir.join("logs"), &name);
            cluster.nodes.push(BareNode {
                api,
                peer,
                _process: process.map_err(|error| error.to_string())?,
            });
        }
        cluster.form_cluster().await?;
        cluster.write_initial_keys().await?;
        Ok(cluster)
    }

    async fn form_cluster(&self) -> Outcome<()> {
        let [first, others @ ..] = &self.nodes[..] else {
            return Err("a cluster needs at least one node".to_owned());
        };
        let mut client = wait_until("a bare node responds", WAIT_TIMEOUT, async || {
            first.client().await
        })
        .await?;
        let bootstrapped = client.bootstrap(BootstrapRequest {}).await;
        bootstrapped.map_err(|status| status.to_string())?;
        for (number, node) in others.iter().enumerate() {
            let peer_address = first.peer.to_string();
            wait_until("a bare node joins", WAIT_TIMEOUT, async || {
                let minted = client.mint_join_token(MintJoinTokenRequest {}).await;
                let token = minted.map_err(|status| status.to_string())?;
                let request = JoinRequest {
                    peer_address: peer_address.clone(),
                    token: token.into_inner().token,
                };
                let joined = node.client().await?.join(request).await;
                joined.map_err(|status| status.to_string())
            })
            .await?;
            let expected = u32::try_from(number + 2).unwrap_or(u32::MAX);
            wait_until("a bare node becomes a voter", WAIT_TIMEOUT, async || {
                let status = node.client().await?.get_status(GetStatusRequest {}).await;
                match status
                    .map_err(|status| status.to_string())?
                    .into_inner()
                    .voters
                {
                    voters if voters == expected => Ok(()),
                    voters => Err(format!("{voters} of {expected} voters")),
                }
            })
            .await?;
        }
        Ok(())
    }

    async fn write_initial_keys(&self) -> Outcome<()> {
        let active = self.node_index(TargetNode::Active).await?;
        let mut client = self.nodes[active].client().await?;
        for number in 0..POOL_TOKENS {
            let pairs = vec![Pair {
                key: key(number as u64, 0),
                value: vec![7; VALUE_BYTES].into(),
            }];
            let put = client.put(PutRequest { pairs }).await;
            put.map_err(|status| status.to_string())?;
        }
        Ok(())
    }

    /// Returns the index of the active node or of a standby.
    async fn node_index(&self, target_node: TargetNode) -> Outcome<usize> {
        wait_until("a bare node is active", WAIT_TIMEOUT, async || {
            for (index, node) in self.nodes.iter().enumerate() {
                let status = node.client().await?.get_status(GetStatusRequest {}).await;
                let active = status
                    .map_err(|status| status.to_string())?
                    .into_inner()
                    .active;
                if active == (target_node == TargetNode::Active) {
                    return Ok(index);
                }
            }
            Err("no node has the requested role".to_owned())
        })
        .await
    }

    /// Measures one kind of request.
    ///
    /// # Errors
    /// Fails if no request completed.
    pub async fn measure(
        &self,
        request_kind: BareRequest,
        target_node: TargetNode,
        clients: usize,
        window: Window,
    ) -> Outcome<Sample> {
        let node = &self.nodes[self.node_index(target_node).await?];
        let channels = connect(&node.endpoint()?, clients).await?;
        let workers = (0..clients).map(|number| BareWorker {
            bare: BareServiceClient::new(channels[number % channels.len()].clone()),
            request_kind,
            request_count: Rc::clone(&self.request_count),
        });
        measure(workers.collect(), window).await
    }
}

/// Returns a key that is spread over the key space like a keyed hash.
fn key(number: u64, part: u64) -> Bytes {
    let mut bytes = vec![KEY_TAG];
    let mut seed = number
        .wrapping_mul(0x9e37_79b9_7f4a_7c15)
        .wrapping_add(part);
    while bytes.len() < KEY_BYTES {
        seed = (seed ^ (seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        seed = (seed ^ (seed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bytes.extend_from_slice(&(seed ^ (seed >> 31)).to_be_bytes());
    }
    bytes.truncate(KEY_BYTES);
    bytes.into()
}

struct BareWorker {
    bare: BareServiceClient<Channel>,
    request_kind: BareRequest,
    request_count: Rc<Cell<u64>>,
}

impl Worker for BareWorker {
    async fn step(&mut self) -> Result<StepResult, String> {
        let number = self.request_count.get();
        self.request_count.set(number + 1);
        let served = match self.request_kind {
            BareRequest::Echo => {
                let payload = Bytes::from_static(&[7; VALUE_BYTES]);
                self.bare.echo(EchoRequest { payload }).await.map(drop)
            }
            BareRequest::Get => {
                let key = key(number % POOL_TOKENS as u64, 0);
                self.bare.get(GetRequest { key }).await.map(drop)
            }
            BareRequest::Put(written) => {
                let keys = written.keys.round().max(1.0) as u64;
                let value = (written.bytes / keys as f64) as usize;
                let value = vec![7; value.saturating_sub(KEY_BYTES)];
                let value = Bytes::from(value);
                let pairs = (0..keys).map(|part| Pair {
                    key: key(POOL_TOKENS as u64 + number, part),
                    value: value.clone(),
                });
                let pairs = pairs.collect();
                self.bare.put(PutRequest { pairs }).await.map(drop)
            }
        };
        served
            .map(|()| StepResult::Served)
            .map_err(|status| status.to_string())
    }
}
