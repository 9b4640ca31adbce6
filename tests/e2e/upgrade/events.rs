//! Event subscriptions and the policies that allow them need cluster version 5.

use super::fixture::Fixture;
use crate::engines::events::{HANDSHAKE, POLICY, Socket, TARGET, put, set_up};
use crate::http_client::Http;
use crate::run;

#[test]
fn subscriptions_start_with_the_raise() {
    run(async |scenario| {
        let cluster = Fixture::load("e46b3b3-shamir").open_data_directory(scenario).await?;
        let root = cluster.client()?;
        let error = root.write_policy("subscriber", POLICY).await.err().ok_or("accepted")?;
        ensure!(error.reason() == Some("CLUSTER_VERSION_TOO_LOW"), "{error}");
        let headers = format!("{HANDSHAKE}x-vault-token: {}\r\n", cluster.root().expose());
        let mut http = Http::plain(cluster.node(0)?.api, "").await?;
        let response = http.send("GET", TARGET, &headers, "").await?.must_be(400)?;
        ensure!(response.body.contains("cluster version 5"), "{response:?}");

        root.raise_cluster_version().await?;
        let token = set_up(&cluster).await?;
        let mut socket = Socket::upgrade(http, &token).await?;
        put(&cluster, "app/a").await?;
        socket.expect_event("app/a").await.map(drop)
    });
}
