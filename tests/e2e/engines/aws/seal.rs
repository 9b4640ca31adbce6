//! Auto-unseal with AWS KMS.

use tenure_client::Health;
use tenure_tests::server_cluster::{ServerOptions, WAIT_TIMEOUT};

use super::*;
use crate::operations::backup::seals::static_seal;
use crate::operations::backup::verify::check_with_provider;
use crate::seal::auto_unseal;
use crate::seal::migration::{approve, disabled, migrate, restart_with};
use crate::{TestResult, run};

const PAGE: &str = include_str!("../../../../docs/operations/seals.md");

/// Uses the `seal` stanza from the guide, with credentials from the environment.
fn kms_options(moto: &Moto, nodes: usize) -> TestResult<ServerOptions> {
    let mut options = ServerOptions::new(nodes)?.with_elections();
    let block = PAGE.split("```hcl\n").find(|block| block.starts_with("seal \"awskms\""));
    let stanza = block.and_then(|rest| rest.split("```").next());
    options.extra_config = tenure_tests::redirect(
        stanza.ok_or("the page has no stanza")?,
        &[("alias/tenure", &moto.kms_key), ("eu-west-1", "us-east-1")],
    )?;
    options.launcher = vec![
        "env".to_owned(),
        format!("AWS_ACCESS_KEY_ID={}", moto.admin.id),
        format!("AWS_SECRET_ACCESS_KEY={}", moto.admin.secret),
        format!("AWS_KMS_ENDPOINT={}", moto.url()),
    ];
    Ok(options)
}

#[test]
#[ignore = "system: other programs"]
fn nodes_auto_unseal_with_kms() {
    run(async |scenario| {
        let mut moto = Moto::start(&scenario.logs())?;
        let options = kms_options(&moto, 3)?;
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        auto_unseal::init_auto_unsealed(&mut cluster).await?;
        scenario.log("three nodes unsealed themselves");
        moto.process.pause();
        for node in &mut cluster.nodes {
            node.kill();
        }
        for index in 0..3 {
            cluster.node_mut(index)?;
            cluster.restart(index).await?;
        }
        // The nodes wait for AWS, and unseal once it is available.
        moto.process.resume();
        for node in &cluster.nodes {
            node.wait_health("tenure.ready", Health::Serving).await?;
        }
        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn a_cluster_migrates_from_and_to_kms() {
    run(async |scenario| {
        let moto = Moto::start(&scenario.logs())?;
        let options = kms_options(&moto, 1)?;
        let (kms, key_file) = (options.extra_config.clone(), static_seal(1, None));
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        auto_unseal::init_auto_unsealed(&mut cluster).await?;
        migrate(&mut cluster, &kms, &key_file).await?;
        migrate(&mut cluster, &key_file, &kms).await?;

        check_with_provider(scenario, &cluster).await
    });
}

/// KMS lets either stanza decrypt with the other's key.
#[test]
#[ignore = "system: other programs"]
fn a_migration_between_two_kms_keys_needs_key_holders_and_is_not_undone() {
    run(async |scenario| {
        let moto = Moto::start(&scenario.logs())?;
        let create = "print(client('kms').create_key()['KeyMetadata']['KeyId'])";
        let new_key = moto.run(&moto.admin, create)?;
        let options = kms_options(&moto, 3)?;
        let old = options.extra_config.clone();
        let both = disabled(&old) + &old.replace(&moto.kms_key, new_key.trim());
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        auto_unseal::init_auto_unsealed(&mut cluster).await?;
        let wait_log = async |cluster: &mut ServerCluster, index: usize, line: &str| {
            wait_until(line, WAIT_TIMEOUT, async || {
                let log = cluster.node_mut(index)?.process()?.log_tail(usize::MAX);
                ensure!(log.contains(line), "it is not logged");
                Ok(())
            })
            .await
        };
        let former = cluster.wait_active().await?;
        for index in crate::other_nodes_of(former) {
            restart_with(&mut cluster, index, &both).await?;
            wait_log(&mut cluster, index, "SEAL_MIGRATION_PENDING").await?;
            approve(&cluster, index).await?;
        }
        wait_until("a standby takes over", WAIT_TIMEOUT, async || {
            if cluster.wait_active().await? != former {
                return Ok(());
            }
            cluster.root_at(former)?.step_down().await?;
            Err(failure!("the former node was still active"))
        })
        .await?;
        let active = cluster.wait_active().await?;
        wait_log(&mut cluster, active, "seal migration complete").await?;
        // The node with only the old stanza can decrypt the new root key, but must not rewrap it.
        wait_log(&mut cluster, former, "seal_mismatch").await?;
        Ok(())
    });
}
