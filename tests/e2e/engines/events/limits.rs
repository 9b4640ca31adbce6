//! Tests that subscriptions count against the limits on streams and connections.

use futures_util::SinkExt;
use tenure_client::proto::WatchRequest;
use tenure_tests::server_cluster::{ServerOptions, WAIT_TIMEOUT, wait_until};
use tokio_tungstenite::tungstenite::Message;

use super::{HANDSHAKE, Socket, TARGET, put, set_up};
use crate::http_client::Http;
use crate::{run, single_node, start};

#[test]
fn a_token_has_64_subscriptions_and_closing_releases_one() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let token = set_up(&cluster).await?;
        let mut sockets = Vec::new();
        for _ in 0..64 {
            sockets.push(Socket::open(&cluster, 0, &token).await?);
        }
        let headers = format!("{HANDSHAKE}x-vault-token: {}\r\n", token.expose());
        let mut http = Http::connect(&cluster, 0, "").await?;
        http.send("GET", TARGET, &headers, "").await?.must_be(429)?;
        // Streams of leases have their own limit.
        let mut leases =
            cluster.client()?.with_token(token.clone())?.watch(WatchRequest::default());
        leases.next().await?;
        put(&cluster, "app/a").await?;
        for socket in &mut sockets {
            socket.expect_event("app/a").await?;
        }

        let mut reopened = Vec::new();
        let too_long = Message::binary(vec![0; 4096]);
        for last in [None, Some(Message::Close(None)), Some(Message::text("a")), Some(too_long)] {
            let mut socket = sockets.pop().ok_or("no socket")?;
            if let Some(message) = last {
                socket.0.send(message).await?;
                // The client keeps its end open, so the server must release the slot.
                reopened.push(socket);
            } else {
                drop(socket);
            }
            let reopen = async || Socket::open(&cluster, 0, &token).await;
            reopened.push(wait_until("a slot is released", WAIT_TIMEOUT, reopen).await?);
        }
        sockets[0].0.send(Message::Ping("a".into())).await?;
        ensure!(sockets[0].next().await? == Message::Pong("a".into()), "no pong");
        Ok(())
    });
}

/// Fails if an upgraded socket stops counting as a connection, or is preempted as an idle one.
#[test]
fn subscriptions_keep_their_connection_slots() {
    const CONNECTIONS: usize = 32;
    run(async |scenario| {
        let listener = format!("  max_connections = {CONNECTIONS}\n");
        let cluster = start(scenario, ServerOptions { listener, ..ServerOptions::new(1)? }).await?;
        set_up(&cluster).await?;
        let mut sockets = Vec::new();
        while let Ok(socket) = Socket::open(&cluster, 0, &cluster.root()).await {
            sockets.push(socket);
        }
        ensure!((1..=CONNECTIONS).contains(&sockets.len()), "{} sockets", sockets.len());
        let connected = Http::connect(&cluster, 0, "").await;
        ensure!(connected.is_err(), "{} sockets left room for a connection", sockets.len());
        for socket in &mut sockets {
            socket.0.send(Message::Ping("a".into())).await?;
            ensure!(socket.next().await?.is_pong(), "a subscription was closed");
        }
        Ok(())
    });
}
