//! The behaviour of a sealed node, unsealing, and sealing again.

use tenure_client::{Code, Health};
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};

use crate::support::raw_grpc;
use crate::{TestResult, create_token, run, three_nodes, token_request};

/// The only methods that a sealed node executes.
const ALLOWED_WHILE_SEALED: [&str; 3] = [
    "/tenure.v1.SealService/GetSealStatus",
    "/tenure.v1.SealService/Init",
    "/tenure.v1.SealService/Unseal",
];

/// Calls every RPC on a node that is uninitialized, sealed after init, and sealed by an operator.
#[test]
#[ignore = "system: elections"]
fn every_rpc_while_sealed() {
    run(async |scenario| {
        let mut cluster =
            ServerCluster::spawn(scenario.dir(), &scenario.logs(), ServerOptions::new(3)?).await?;
        for index in 0..3 {
            check_rejects_all_methods(&cluster, index, "NOT_INITIALIZED", "hvs.none").await?;
            let status = cluster.node(index)?.status().await?;
            let empty = status.shares == 0 && status.threshold == 0 && status.progress == 0;
            ensure!(empty && !status.initialized && status.sealed, "{status:?}");
        }
        let keys = cluster.init(5, 3).await?;
        let root = keys.root.expose().to_owned();
        check_rejects_all_methods(&cluster, 0, "SEALED", &root).await?;
        cluster.unseal_all().await?;
        cluster.wait_converged().await?;
        let standby = cluster.standby().await?;
        cluster.root_at(standby)?.seal().await?;
        check_rejects_all_methods(&cluster, standby, "SEALED", &root).await?;
        scenario.log("a sealed node rejects all other methods");
        // Every node rejects a second init.
        for index in 0..3 {
            let again = cluster.node(index)?.client().init(5, 3).await;
            let code = again.err().map(|error| error.code());
            ensure!(code == Some(Code::FailedPrecondition), "init again: {code:?}");
        }
        Ok(())
    });
}

/// Checks that every method outside `ALLOWED_WHILE_SEALED` fails with `reason`, with and without a
/// token.
async fn check_rejects_all_methods(
    cluster: &ServerCluster,
    index: usize,
    reason: &str,
    token: &str,
) -> TestResult {
    let channel = raw_grpc::channel(cluster, index)?;
    let methods = raw_grpc::methods();
    ensure!(methods.len() >= 20, "only {} methods", methods.len());
    for path in methods {
        if ALLOWED_WHILE_SEALED.contains(&path.as_str()) {
            continue;
        }
        for token in [None, Some(token)] {
            let result = raw_grpc::call(&channel, &path, Vec::new(), token).await;
            let status = result.err().ok_or_else(|| format!("{path} succeeded"))?;
            let (actual, applied) =
                raw_grpc::details(&status).map_err(|error| format!("{path}: {error}"))?;
            let is_join = path.ends_with("/Join");
            let is_expected = if is_join {
                // `Join` is allowed on an uninitialized node, but this request has no addresses.
                matches!(actual.as_str(), "INVALID_ARGUMENT" | "ALREADY_INITIALIZED")
            } else {
                actual == reason && status.code() == Code::Unavailable
            };
            ensure!(
                is_expected && applied == "no",
                "{path} on node {index}: {:?} {actual} applied {applied}",
                status.code()
            );
        }
    }
    // Seal status and health checks still work.
    cluster.node(index)?.status().await?;
    cluster.node(index)?.wait_health("", Health::Serving).await?;
    cluster.node(index)?.wait_health("tenure.ready", Health::NotServing).await?;
    cluster.node(index)?.wait_health("tenure.active", Health::NotServing).await?;
    Ok(())
}

/// Covers unseal progress and the nonce, duplicate, malformed and wrong shares, reset, and an
/// already unsealed node.
#[test]
#[ignore = "system: elections"]
fn unsealing_step_by_step() {
    run(async |scenario| {
        let mut cluster =
            ServerCluster::spawn(scenario.dir(), &scenario.logs(), ServerOptions::new(1)?).await?;
        for (shares, threshold) in [(0, 0), (5, 1), (3, 4), (256, 3), (1, 0), (u32::MAX, 2)] {
            let initialized = cluster.node(0)?.client().init(shares, threshold).await;
            let code = initialized.err().map(|error| error.code());
            let expected = Some(Code::InvalidArgument);
            ensure!(code == expected, "init {shares} {threshold}: {code:?}");
        }
        let keys = cluster.init(5, 3).await?;
        let node = cluster.node(0)?;
        let client = node.client();
        let first = client.unseal(&keys.shares[0]).await?;
        ensure!(first.progress == 1 && !first.nonce.is_empty(), "{first:?}");
        let twice = client.unseal(&keys.shares[0]).await?;
        ensure!(twice.progress == 1 && twice.nonce == first.nonce, "{twice:?}");
        for garbage in [Vec::new(), vec![7], vec![7; 5000]] {
            let code = client.unseal(&garbage).await.err().map(|error| error.code());
            ensure!(code == Some(Code::InvalidArgument), "garbage: {code:?}");
        }
        let status = node.status().await?;
        ensure!(status.progress == 1, "after garbage: {status:?}");
        let reset = client.reset_unseal().await?;
        ensure!(reset.progress == 0 && reset.nonce.is_empty(), "{reset:?}");

        // A wrong share between two valid ones is rejected and does not reset progress.
        let mut wrong = keys.shares[2].clone();
        wrong[5] ^= 1;
        client.unseal(&keys.shares[0]).await?;
        let rejected = client.unseal(&wrong).await;
        let error = rejected.err().ok_or("a wrong share was accepted")?;
        ensure!(error.code() == Code::InvalidArgument, "{error}");
        let status = client.unseal(&keys.shares[1]).await?;
        ensure!(status.sealed && status.progress == 2, "{status:?}");

        for share in &keys.shares[2..3] {
            client.unseal(share).await?;
        }
        let unsealed = node.status().await?;
        ensure!(!unsealed.sealed && unsealed.cluster_name == "tenure-test", "{unsealed:?}");
        let already_unsealed = client.unseal(&[1]).await?;
        ensure!(!already_unsealed.sealed && already_unsealed.progress == 0, "{already_unsealed:?}");
        Ok(())
    });
}

/// Root seals the nodes, and the shares unseal them without data loss. Other tokens cannot seal.
#[test]
#[ignore = "system: elections"]
fn seal_and_unseal_preserve_data() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let (token, _) = create_token(&cluster.client()?, token_request("kept")).await?;
        for index in 0..3 {
            let code = cluster.node(index)?.client_with_token(&token).seal().await;
            let code = code.err().map(|error| error.code());
            ensure!(code == Some(Code::PermissionDenied), "seal: {code:?}");
            let code = cluster.node(index)?.client().seal().await;
            let code = code.err().map(|error| error.code());
            ensure!(code == Some(Code::Unauthenticated), "seal: {code:?}");
        }
        // Sealing the active node makes another one take over.
        let active = cluster.wait_active().await?;
        cluster.root_at(active)?.seal().await?;
        cluster.node(active)?.wait_health("tenure.ready", Health::NotServing).await?;
        let next = cluster.wait_active().await?;
        ensure!(next != active, "a sealed node is active");
        cluster.node(next)?.ensure_accepts(&token).await?;
        // Seal the remaining nodes.
        for index in (0..3).filter(|index| *index != active) {
            wait_until("a node is sealed", WAIT_TIMEOUT, async || {
                let sealed = cluster.node(index)?.status().await?.sealed;
                if sealed {
                    return Ok(());
                }
                cluster.root_at(index)?.seal().await?;
                Err(failure!("not yet"))
            })
            .await?;
        }
        scenario.log("all nodes are sealed");
        cluster.unseal_all().await?;
        cluster.wait_active().await?;
        cluster.wait_converged().await?;
        for node in &cluster.nodes {
            node.ensure_accepts(&token).await?;
        }
        Ok(())
    });
}
