//! Tests members that the leader cannot reach at their advertised address, that join through an API
//! URL, and that receive the request for their own removal.

use tenure_client::{Health, Peer};
use tenure_tests::ports::free_address;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};

use crate::{TestResult, run, single_node, three_nodes};

/// Restarts a node at new addresses, while it advertises one at which nothing listens.
async fn move_and_advertise(cluster: &mut ServerCluster, index: usize, host: &str) -> TestResult {
    cluster.change_addresses(index)?;
    let advertised = format!("https://{host}:{}", free_address().port());
    cluster.node_mut(index)?.environment = vec![("TENURE_CLUSTER_ADDR".to_owned(), advertised)];
    cluster.restart(index).await?;
    Ok(())
}

/// Fails if a node takes its own requests to the leader as proof that it can serve, or if the
/// leader never reaches the node while its advertised host name resolves to a wrong address.
#[test]
#[ignore = "system: elections"]
fn node_is_ready_only_once_the_leader_reaches_it() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let moved = cluster.standby().await?;
        move_and_advertise(&mut cluster, moved, &free_address().ip().to_string()).await?;
        let node = cluster.node(moved)?;
        for share in cluster.keys()?.quorum() {
            let client = node.client().with_deadline(WAIT_TIMEOUT);
            client.unseal(share).await?;
        }
        wait_until("the node reports the partition", WAIT_TIMEOUT, async || {
            let status = node.status().await?;
            let mut problems = status.problems.iter();
            ensure!(problems.any(|one| one.kind == "no_quorum"), "{status:?}");
            Ok(())
        })
        .await?;
        let ready = node.health("tenure.ready").await?;
        ensure!(ready == Health::NotServing, "{ready:?}");

        move_and_advertise(&mut cluster, moved, "localhost").await?;
        cluster.unseal(moved).await?;
        let client = cluster.root_at(moved)?.with_deadline(WAIT_TIMEOUT);
        client.lookup_self().await?;
        Ok(())
    });
}

/// The nodes use TLS, and their peer ports are unrelated to their API ports.
#[test]
#[ignore = "system: real time"]
fn nodes_join_through_an_api_url_and_remove_themselves() {
    run(async |scenario| {
        let mut cluster = single_node(scenario).await?;
        let url = cluster.node(0)?.url();
        let stanza = format!("retry_join {{ leader_api_addr = \"{url}\" }}\n");
        for storage in [stanza, String::new()] {
            let index = cluster.add_node().await?;
            let mut options = cluster.options.clone();
            options.storage.clone_from(&storage);
            let node = cluster.node_mut(index)?;
            node.kill();
            node.configure(&[], &options)?;
            node.spawn(&options, &scenario.logs())?;
            node.wait_up().await?;
            let client = node.client().with_deadline(WAIT_TIMEOUT);
            if storage.is_empty() {
                let error = client.join(&["no-port".to_owned()], None).await.err();
                let message = error.map(|error| error.to_string()).unwrap_or_default();
                ensure!(message.contains("missing a port"), "{message}");
                wait_until("the node finds the cluster", WAIT_TIMEOUT, async || {
                    client.join(std::slice::from_ref(&url), None).await
                })
                .await?;
            }
            for share in cluster.keys()?.quorum() {
                let status = client.unseal(share).await?;
                let has_quorum = status.ha.as_ref().is_some_and(|ha| !ha.no_quorum);
                ensure!(status.sealed || has_quorum, "{status:?}");
            }
            cluster.wait_converged().await?;
        }

        // A leader rejects its own removal, so retry if an unplanned election has made this node
        // the leader.
        let removed = wait_until("a standby removes itself", WAIT_TIMEOUT, async || {
            let index = cluster.standby().await?;
            let name = cluster.node(index)?.name.clone();
            let client = cluster.root_at(index)?.with_deadline(WAIT_TIMEOUT);
            match client.remove_peer(Peer::Name(name)).await {
                Err(error) if error.reason() == Some("LEADER") => Err(failure!("{error}")),
                result => Ok(result.map(|()| index)),
            }
        });
        let removed = removed.await??;
        let status = cluster.node(removed)?.status().await?;
        ensure!(status.ha.as_ref().is_some_and(|ha| ha.removed), "{status:?}");
        Ok(())
    });
}
