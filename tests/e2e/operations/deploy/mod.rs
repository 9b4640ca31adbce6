//! Checks the manifests and the Dockerfile in `deploy/` against the binary, statically and by
//! running the pods as processes.

mod arguments;
mod checks;
mod files;
mod image;
mod mistakes;
mod network;
mod pods;
mod template;

use tenure_tests::server_cluster::tenure_binary;

use crate::{TestResult, run};
use checks::check;
use files::Files;
use mistakes::MISTAKES;
use pods::Pods;

#[test]
fn deploy_files_match_the_binary() {
    let findings = check(&Files::read().unwrap());
    assert!(findings.is_empty(), "{}", findings.join("\n"));
}

/// The checks detect each injected mistake, with a message that identifies it.
#[test]
#[ignore = "system: heavy load"]
fn injected_mistakes_are_detected() {
    let files = Files::read().unwrap();
    for (file, from, to, expected) in MISTAKES {
        let with_mistake = files.with_replacement(file, from, to).unwrap();
        let findings = check(&with_mistake).join("\n");
        assert!(findings.contains(expected), "{file}: {from:?} → {to:?}: {findings:?}");
    }
}

/// The binary needs only shared libraries that the image provides.
#[test]
#[ignore = "system: other programs"]
fn image_has_the_required_shared_libraries() {
    let listed = tenure_tests::command("ldd").arg(tenure_binary().unwrap()).output();
    let listed = String::from_utf8(listed.unwrap().stdout).unwrap();
    let names = listed.lines().filter_map(|line| line.split_whitespace().next());
    // The kernel provides the vDSO.
    let files = names.map(|name| name.rsplit('/').next().unwrap_or(name));
    let needed: Vec<&str> = files.filter(|name| !name.starts_with("linux-vdso")).collect();
    assert!(needed.contains(&"libc.so.6"), "{listed}");
    for library in needed {
        assert!(image::LIBRARIES.contains(&library), "{library}");
    }
}

/// Runs the pods as processes, with the manifests' arguments, environment and configuration.
/// Loopback addresses and test directories replace those of a real cluster.
#[test]
#[ignore = "system: elections"]
fn the_pods_form_a_cluster() {
    run(async |scenario| {
        let mut pods = Pods::start(scenario, &Files::read()?)?;
        pods.check_ports().await?;
        for index in 0..pods.len() {
            // A sealed pod is live but not ready.
            pods.check_probes(index, false).await?;
            let (code, output) = pods.run_cli(index, &["status"], "")?;
            ensure!(code == Some(2), "status: {code:?}: {output}");
        }
        scenario.log("all pods are listening, live and sealed");
        let keys = pods.init()?;
        for index in 0..pods.len() {
            pods.unseal(index, &keys).await?;
            pods.check_probes(index, true).await?;
        }
        scenario.log("all are ready");
        pods.wait_all_voters(&keys).await?;
        restart_active_pod(&mut pods, &keys).await?;
        scenario.log("the active node was restarted");
        Ok(())
    });
}

/// Simulates an upgrade. The active node exits within the grace period, another takes over, and the
/// first restarts sealed.
async fn restart_active_pod(pods: &mut Pods, keys: &pods::Keys) -> TestResult {
    let active = pods.active(keys)?;
    let exit = pods.stop(active)?;
    ensure!(exit.success(), "the pod exited with {exit}");
    pods.check_probes((active + 1) % 3, true).await?;
    pods.launch(active)?;
    pods.check_probes(active, false).await?;
    pods.unseal(active, keys).await?;
    pods.wait_all_voters(keys).await
}
