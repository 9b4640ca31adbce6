//! A three-node etcd cluster, and the requests that correspond to Tenure's. etcd runs without
//! authentication, so it does less for each request.

use std::{cell::Cell, net::SocketAddr, path::Path, rc::Rc};

use bytes::Bytes;
use tenure_tests::{
    Process,
    ports::free_address,
    server_cluster::{Outcome, WAIT_TIMEOUT, wait_until},
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};

use self::proto::{
    Empty, GrantRequest, KeepAliveRequest, PutRequest, RangeRequest, kv_client::KvClient,
    lease_client::LeaseClient, maintenance_client::MaintenanceClient,
};
use crate::{
    closed_loop::{Repeat, Window, measure},
    limits::{KEEP_ALIVE_LEASES, KEEP_ALIVE_STREAMS, POOL_TOKENS},
    operation::{Operation, TargetNode},
    sample::Sample,
    tenure::{connect, describe_status},
};

#[allow(missing_docs, clippy::pedantic)]
mod proto {
    tonic::include_proto!("etcdserverpb");
}

const GRANT: GrantRequest = GrantRequest { ttl_seconds: 3_600 };

/// A running cluster.
pub struct Etcd {
    nodes: Vec<(Endpoint, Process)>,
    /// The number of keys written. Each put has a new key, so the state grows as Tenure's does.
    keys: Rc<Cell<usize>>,
}

fn key(number: usize) -> Bytes {
    format!("bench/{number}").into()
}

async fn put(client: &mut KvClient<Channel>, keys: &Cell<usize>) -> Outcome<()> {
    let request = PutRequest {
        key: key(keys.replace(keys.get() + 1)),
        value: Bytes::from_static(&[7; 200]),
    };
    client.put(request).await.map(drop).map_err(describe_status)
}

impl Etcd {
    /// Starts the cluster from the `etcd` executable `program`, and writes the keys for reads.
    ///
    /// # Errors
    /// Fails if the cluster does not start or a write fails.
    pub async fn start(program: &Path, dir: &Path) -> Outcome<Self> {
        let url = |address: SocketAddr| format!("http://{address}");
        let members = ["etcd-1", "etcd-2", "etcd-3"];
        let members = members.map(|name| (name, url(free_address()), url(free_address())));
        let peers = members
            .iter()
            .map(|(name, _, peer)| format!("{name}={peer}"))
            .collect::<Vec<_>>()
            .join(",");

        let mut nodes = Vec::new();
        for (name, api, peer) in members {
            let mut command = tenure_tests::command(program);
            command.arg("--data-dir").arg(dir.join(name));
            command.args(["--name", name, "--initial-cluster", &peers]);
            command.args([
                "--listen-client-urls",
                &api,
                "--advertise-client-urls",
                &api,
            ]);
            command.args(["--listen-peer-urls", &peer]);
            command.args(["--initial-advertise-peer-urls", &peer]);

            let process = Process::spawn(command, &dir.join("logs"), name);
            let process = process.map_err(|error| format!("{}: {error}", program.display()))?;
            let endpoint = Endpoint::from_shared(api).map_err(|error| error.to_string())?;
            nodes.push((endpoint.tcp_nodelay(true), process));
        }

        let etcd = Self {
            nodes,
            keys: Rc::default(),
        };
        for channel in etcd.channels(TargetNode::Active, 1).await? {
            let mut client = KvClient::new(channel);
            for _ in 0..POOL_TOKENS {
                put(&mut client, &etcd.keys).await?;
            }
        }

        Ok(etcd)
    }

    /// Returns one channel for each client, to the leader or to a follower.
    async fn channels(&self, target: TargetNode, clients: usize) -> Outcome<Vec<Channel>> {
        let endpoint = wait_until("etcd has a leader", WAIT_TIMEOUT, async || {
            for (endpoint, _) in &self.nodes {
                let mut client = MaintenanceClient::new(endpoint.connect_lazy());
                let status = client.status(Empty {}).await.map_err(describe_status)?;
                let status = status.into_inner();
                let is_leader = status.header.unwrap_or_default().member_id == status.leader_id;
                if status.leader_id != 0 && is_leader == (target == TargetNode::Active) {
                    return Ok(endpoint.clone());
                }
            }
            Err("no node has the requested role".to_owned())
        })
        .await?;
        let channels = connect(&endpoint, clients).await?;
        Ok(channels.into_iter().cycle().take(clients).collect())
    }

    /// Measures the counterpart of an operation: a get for a lookup, a lease grant for a lease
    /// grant, and a put for any other write.
    ///
    /// # Errors
    /// Fails if a connection cannot be established.
    pub async fn measure(
        &self,
        operation: Operation,
        target: TargetNode,
        clients: usize,
        window: Window,
    ) -> Outcome<Sample> {
        let worker = |(mut number, channel): (usize, Channel)| {
            let mut kv = KvClient::new(channel.clone());
            let mut leases = LeaseClient::new(channel);
            let keys = Rc::clone(&self.keys);
            Repeat(async move || match operation {
                Operation::LookupSelf => {
                    number = (number + 1) % POOL_TOKENS;
                    let found = kv.range(RangeRequest { key: key(number) }).await;
                    match found.map_err(describe_status)?.get_ref().count {
                        1 => Ok(()),
                        _ => Err("the key is missing".to_owned()),
                    }
                }
                Operation::GrantLease => leases
                    .lease_grant(GRANT)
                    .await
                    .map(drop)
                    .map_err(describe_status),
                _ => put(&mut kv, &keys).await,
            })
        };

        let channels = self.channels(target, clients).await?;
        measure(
            channels.into_iter().enumerate().map(worker).collect(),
            window,
        )
        .await
    }

    /// Measures lease renewals over streams. etcd does not write them to disk.
    ///
    /// # Errors
    /// Fails if the leases or streams cannot be created.
    pub async fn measure_keep_alive(&self, window: Window) -> Outcome<Sample> {
        let mut workers = Vec::new();
        for channel in self
            .channels(TargetNode::Active, KEEP_ALIVE_STREAMS)
            .await?
        {
            let mut client = LeaseClient::new(channel);
            let mut ids = Vec::new();
            for _ in 0..KEEP_ALIVE_LEASES {
                let granted = client.lease_grant(GRANT).await;
                ids.push(granted.map_err(describe_status)?.get_ref().id);
            }

            let (sender, requests) = mpsc::channel(KEEP_ALIVE_LEASES);
            // etcd sends the response headers only with its first message.
            let first = ids.first().map(|id| KeepAliveRequest { id: *id });
            sender
                .send(first.unwrap_or_default())
                .await
                .map_err(|error| error.to_string())?;
            let mut responses = client
                .lease_keep_alive(ReceiverStream::new(requests))
                .await
                .map_err(describe_status)?
                .into_inner();
            responses.message().await.map_err(describe_status)?;

            workers.push(Repeat(async move || {
                for id in &ids {
                    sender
                        .send(KeepAliveRequest { id: *id })
                        .await
                        .map_err(|error| error.to_string())?;
                }

                for _ in &ids {
                    let renewed = responses
                        .message()
                        .await
                        .map_err(describe_status)?
                        .filter(|lease| lease.ttl_seconds > 0);
                    renewed.ok_or("a lease was not renewed")?;
                }
                Ok(())
            }));
        }

        Ok(measure(workers, window).await?.times(KEEP_ALIVE_LEASES))
    }
}
