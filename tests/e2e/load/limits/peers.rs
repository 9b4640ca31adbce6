//! The limits on the peer port.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use tenure_proto::internal::{ChallengeRequest, join_service_client::JoinServiceClient};
use tenure_raft::identity::NodeKey;
use tenure_raft::peers::{JoinPin, Peers};
use tenure_raft::tls::PeerTlsOptions;
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};

use super::Node;
use super::client::connect;
use crate::TestResult;

/// How far the tests exceed a limit.
const EXCESS: usize = 4;

pub async fn peer_handshakes(node: &mut Node, limit: usize) -> TestResult {
    node.unseal().await?;
    let (source, port) = (node.new_address(), node.cluster.node(0)?.peer);
    let mut silent = Vec::new();
    for _ in 0..limit {
        silent.push(connect(source, port).await?);
    }
    let log = node.cluster.node_mut(0)?.process()?.stderr().to_owned();
    let has_evicted = || {
        let log = std::fs::read_to_string(&log)?;
        TestResult::Ok(log.contains("evicted because the peer port has too many handshakes"))
    };
    ensure!(!has_evicted()?, "evicted below the limit");
    // On a busy machine, the oldest handshakes may time out, and have to be replaced.
    wait_until("a handshake is evicted", WAIT_TIMEOUT, async || {
        for _ in 0..limit / 4 {
            silent.push(connect(source, port).await?);
        }
        ensure!(has_evicted()?, "none yet");
        Ok(())
    })
    .await?;
    Ok(())
}

pub async fn non_member_connections(node: &mut Node, limit: usize) -> TestResult {
    node.unseal().await?;
    let address = node.cluster.node(0)?.peer;
    let mut clients = Vec::new();
    for number in 0..limit + EXCESS {
        let dir = node.dir.join(format!("non-member-{number}"));
        std::fs::create_dir_all(&dir)?;
        let key = Arc::new(NodeKey::load_or_create(&dir)?);
        let peers = Peers::new(key, PeerTlsOptions::default())?;
        let (channel, _) = wait_until("the node's key is known", WAIT_TIMEOUT, async || {
            peers.join_channel(&address.to_string(), JoinPin::Unpinned).await
        })
        .await?;
        clients.push((JoinServiceClient::new(channel), peers));
    }
    // Each `join_channel` made a short connection to learn the key, which also counts toward the
    // limit. Wait until those are closed.
    wait_for_connections(address, 0).await?;
    for (client, _) in &mut clients {
        // The channel connects with its first request.
        wait_until("the node responds", WAIT_TIMEOUT, async || {
            client.challenge(ChallengeRequest {}).await
        })
        .await?;
    }
    wait_for_connections(address, limit).await
}

/// Waits until the node holds exactly `expected` connections on `address`.
async fn wait_for_connections(address: SocketAddr, expected: usize) -> TestResult {
    // The ESTABLISHED and CLOSE_WAIT states.
    const OPEN: [&str; 2] = ["01", "08"];
    let IpAddr::V4(ip) = address.ip() else {
        bail!("the node has no IPv4 address");
    };
    let local = format!("{:08X}:{:04X}", u32::from_ne_bytes(ip.octets()), address.port());
    let description = format!("{expected} connections are open");
    wait_until(&description, WAIT_TIMEOUT, async || {
        let sockets = std::fs::read_to_string("/proc/net/tcp")?;
        let open = sockets.lines().filter(|line| {
            let fields: Vec<_> = line.split_whitespace().collect();
            fields[1] == local && OPEN.contains(&fields[3])
        });
        let open = open.count();
        ensure!(open == expected, "{open} are open");
        Ok(())
    })
    .await?;
    Ok(())
}
