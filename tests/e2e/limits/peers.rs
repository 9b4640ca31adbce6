//! The limits on the peer port.

use std::sync::Arc;

use tenure_proto::internal::{ChallengeRequest, join_service_client::JoinServiceClient};
use tenure_raft::identity::NodeKey;
use tenure_raft::peers::{JoinPin, Peers};
use tenure_raft::tls::PeerTlsOptions;
use tenure_tests::server_cluster::{Outcome, WAIT_TIMEOUT, wait_until};

use super::Node;
use super::client::connect;
use crate::{ensure, text};

/// How far the tests exceed a limit.
const EXCESS: usize = 4;

pub async fn peer_handshakes(node: &mut Node, limit: usize) -> Outcome<()> {
    node.unseal().await?;
    let (source, port) = (node.new_address(), node.cluster.node(0)?.peer);
    let mut silent = Vec::new();
    for _ in 0..limit {
        silent.push(connect(source, port).await?);
    }
    let log = node.cluster.node_mut(0)?.process()?.stderr().to_owned();
    let has_evicted = || {
        let log = std::fs::read_to_string(&log).map_err(text)?;
        Ok::<_, String>(log.contains("evicted because the peer port has too many handshakes"))
    };
    ensure(!has_evicted()?, || "evicted below the limit".into())?;
    // On a busy machine, the oldest handshakes may time out, and have to be replaced.
    wait_until("a handshake is evicted", WAIT_TIMEOUT, async || {
        for _ in 0..limit / 4 {
            silent.push(connect(source, port).await?);
        }
        ensure(has_evicted()?, || "none yet".into())
    })
    .await
}

pub async fn non_member_connections(node: &mut Node, limit: usize) -> Outcome<()> {
    node.unseal().await?;
    let address = node.cluster.node(0)?.peer;
    let mut connections = Vec::new();
    for number in 0..limit + EXCESS {
        let dir = node.dir.join(format!("non-member-{number}"));
        std::fs::create_dir_all(&dir).map_err(text)?;
        let key = Arc::new(NodeKey::load_or_create(&dir).map_err(text)?);
        let peers = Peers::new(key, PeerTlsOptions::default()).map_err(text)?;
        let joined = peers
            .join_channel(&address.to_string(), JoinPin::Unpinned)
            .await;
        let mut client = JoinServiceClient::new(joined.map_err(text)?.0);
        // The channel connects with its first request.
        client.challenge(ChallengeRequest {}).await.map_err(text)?;
        connections.push((client, peers));
    }
    let std::net::IpAddr::V4(ip) = address.ip() else {
        return Err("the node has no IPv4 address".into());
    };
    let local = format!(
        "{:08X}:{:04X}",
        u32::from_ne_bytes(ip.octets()),
        address.port()
    );
    wait_until(
        "the excess connections are closed",
        WAIT_TIMEOUT,
        async || {
            let sockets = std::fs::read_to_string("/proc/net/tcp").map_err(text)?;
            let established = sockets.lines().filter(|line| {
                let fields: Vec<_> = line.split_whitespace().collect();
                fields[1] == local && fields[3] == "01"
            });
            let established = established.count();
            ensure(established == limit, || format!("{established} are open"))
        },
    )
    .await
}
