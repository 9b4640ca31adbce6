//! Snapshots through the CLI and over HTTP, and the permissions that they require.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Output, Stdio};

use tenure_client::proto::CreateTokenRequest;
use tenure_client::{Client, Code, Error};
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, tenure_binary};

use super::{get_cubbyhole, put_cubbyhole, read_state, restore, save, snapshot_records};
use crate::http_client::Http;
use crate::{TestResult, create_token, run, stable_cluster, start, three_nodes, token_request};

pub(super) fn run_cli(
    cluster: &ServerCluster,
    index: usize,
    arguments: &[&str],
) -> TestResult<Output> {
    let ca = cluster.node(index)?.dir.join("ca.pem");
    fs::write(&ca, cluster.ca.pem())?;
    let mut command = tenure_tests::command(tenure_binary()?);
    command
        .args(arguments)
        .env("HOME", &cluster.node(index)?.dir)
        .env("TENURE_ADDR", cluster.node(index)?.url())
        .env("TENURE_CACERT", ca)
        .env("TENURE_TOKEN", cluster.root().expose());
    Ok(command.output()?)
}

pub(super) fn run_ok(
    cluster: &ServerCluster,
    index: usize,
    arguments: &[&str],
) -> TestResult<String> {
    let output = run_cli(cluster, index, arguments)?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{arguments:?}: {stderr}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns the sorted file names in a directory.
pub(super) fn file_names(dir: &Path) -> TestResult<Vec<String>> {
    let entries = fs::read_dir(dir)?;
    let mut names: Vec<String> =
        entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    Ok(names)
}

/// Saves, inspects, restores and resumes with the CLI. Only its owner can read the file, and a
/// failed or interrupted save leaves no file.
#[test]
#[ignore = "system: elections"]
fn cli_saves_and_restores() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let root = cluster.client()?;
        put_cubbyhole(&root, "x", "before").await?;
        let active = cluster.wait_active().await?;
        let standby = (active + 1) % 3;
        let dir = scenario.dir().join("snapshots");
        fs::create_dir_all(&dir)?;
        let file = dir.join("a.snap");
        let path = file.to_str().ok_or("the path is not valid UTF-8")?;
        let verb = ["operator", "raft", "snapshot"];
        let args_with = |last: &[&'static str]| {
            let mut all: Vec<&str> = verb.to_vec();
            all.extend(last);
            all.push(path);
            all.into_iter().map(str::to_owned).collect::<Vec<_>>()
        };
        let call = |args: Vec<String>, index: usize| {
            let args: Vec<&str> = args.iter().map(String::as_str).collect();
            run_ok(&cluster, index, &args)
        };
        call(args_with(&["save"]), standby)?;
        ensure!(file_names(&dir)? == ["a.snap"], "unexpected files in the directory");
        let mode = fs::metadata(&file)?.permissions().mode() & 0o777;
        ensure!(mode == 0o600, "{mode:o}");
        let saved = snapshot_records(&fs::read(&file)?)?;
        let output = call(args_with(&["inspect"]), standby)?;
        let id = cluster.members().await?.cluster_id;
        ensure!(output.contains(&id) && output.contains("sha256"), "{output}");

        put_cubbyhole(&root, "x", "after").await?;
        call(args_with(&["restore"]), standby)?;
        cluster.wait_active().await?;
        ensure!(read_state(&root).await? == saved, "the state differs from the snapshot");
        let output = run_ok(&cluster, active, &["status"])?;
        ensure!(output.contains("expiration resume"), "{output}");
        run_ok(&cluster, standby, &["operator", "expiration", "resume"])?;
        let output = run_ok(&cluster, active, &["status"])?;
        ensure!(!output.contains("expiration resume"), "{output}");

        // The CLI detects a truncated file without a server.
        let whole = fs::read(&file)?;
        fs::write(&file, &whole[..whole.len() - 3])?;
        for verb in [["inspect"], ["restore"]] {
            let args = args_with(&verb);
            let args: Vec<&str> = args.iter().map(String::as_str).collect();
            let rejected = run_cli(&cluster, active, &args)?;
            let stderr = String::from_utf8_lossy(&rejected.stderr).into_owned();
            ensure!(rejected.status.code() == Some(1), "{stderr}");
            ensure!(stderr.contains("truncated"), "{stderr}");
        }
        // A rejected save leaves no file.
        let lost = dir.join("lost.snap");
        let lost = lost.to_str().ok_or("the path is not valid UTF-8")?;
        let args = ["operator", "raft", "snapshot", "save", lost];
        cluster.root_at(standby)?.seal().await?;
        let rejected = run_cli(&cluster, standby, &args)?;
        ensure!(!rejected.status.success(), "a sealed node saved a snapshot");
        ensure!(file_names(&dir)? == ["a.snap"], "{:?}", file_names(&dir));
        check_interrupted_save(&cluster, &dir).await
    });
}

/// Sends Ctrl-C while the CLI waits for a server that never responds.
async fn check_interrupted_save(cluster: &ServerCluster, dir: &Path) -> TestResult {
    let silent = std::net::TcpListener::bind("127.0.0.1:0")?;
    let address = format!("http://{}", silent.local_addr()?);
    let file = dir.join("never.snap");
    let mut child = tenure_tests::command(tenure_binary()?)
        .args(["operator", "raft", "snapshot", "save"])
        .arg(&file)
        .env("HOME", dir)
        .env("TENURE_ADDR", address)
        .env("TENURE_TOKEN", cluster.root().expose())
        .spawn()?;
    // The save has started once its temporary file exists.
    let has_started = async || {
        let names = file_names(dir)?;
        ensure!(names.iter().any(|name| name.ends_with(".partial")), "{names:?}");
        Ok(())
    };
    tenure_tests::server_cluster::wait_until(
        "the save has started",
        tenure_tests::server_cluster::WAIT_TIMEOUT,
        has_started,
    )
    .await?;
    let pid = rustix::process::Pid::from_child(&child);
    rustix::process::kill_process(pid, rustix::process::Signal::INT)?;
    let exit = child.wait()?;
    ensure!(exit.code() == Some(130), "{exit:?}");
    ensure!(file_names(dir)? == ["a.snap"], "{:?}", file_names(dir));
    Ok(())
}

#[test]
fn an_interrupted_restore_says_that_its_outcome_is_unknown() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(1)?).await?;
        super::restart_with_failpoint(&mut cluster, "swap::tables=pause").await?;
        let (file, ca) = (scenario.dir().join("a.snap"), scenario.dir().join("ca.pem"));
        fs::write(&file, save(&cluster.client()?).await?)?;
        fs::write(&ca, cluster.ca.pem())?;

        let child = tenure_tests::command(tenure_binary()?)
            .args(["operator", "raft", "snapshot", "restore"])
            .arg(&file)
            .env("HOME", scenario.dir())
            .env("TENURE_ADDR", cluster.node(0)?.url())
            .env("TENURE_CACERT", ca)
            .env("TENURE_TOKEN", cluster.root().expose())
            .stderr(Stdio::piped())
            .spawn()?;
        super::wait_for_draft(&cluster).await?;
        let pid = rustix::process::Pid::from_child(&child);
        rustix::process::kill_process(pid, rustix::process::Signal::INT)?;

        let output = child.wait_with_output()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.code() == Some(130), "{output:?}");
        ensure!(stderr.contains("The outcome is unknown"), "{stderr}");
        Ok(())
    });
}

/// Saves and restores over HTTP through the active node and a standby.
#[test]
#[ignore = "system: elections"]
fn http_saves_and_restores() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let root = cluster.client()?;
        let token = cluster.root();
        // Make the snapshot larger than the message size limit.
        super::write_large_secrets(&root, 24).await?;
        put_cubbyhole(&root, "x", "before").await?;
        let active = cluster.wait_active().await?;
        for (target_node, n) in [(active, 0), ((active + 1) % 3, 1)] {
            let target = "/v1/sys/storage/raft/snapshot";
            let mut http = Http::connect(&cluster, target_node, token.expose()).await?;
            let file = http.download(target).await?;
            let saved = snapshot_records(&file)?;
            put_cubbyhole(&root, "x", "after").await?;
            let mut http = Http::connect(&cluster, target_node, token.expose()).await?;
            let half = http.upload("POST", target, &file[..file.len() / 2]).await?;
            half.must_be(400)?;
            ensure!(
                get_cubbyhole(&root, "x").await?.contains("after"),
                "a truncated snapshot was restored"
            );
            let mut http = Http::connect(&cluster, target_node, token.expose()).await?;
            let method = ["POST", "PUT"][n];
            http.upload(method, target, &file).await?.must_be(204)?;
            cluster.wait_active().await?;
            ensure!(read_state(&root).await? == saved, "the state differs from the snapshot");
            for index in 0..3 {
                let value = get_cubbyhole(&cluster.root_at(index)?, "x").await?;
                ensure!(value.contains("before"), "{value}");
            }
            let mut http = Http::connect(&cluster, target_node, token.expose()).await?;
            let resumed = http.request("POST", "sys/expiration/resume", "").await?;
            resumed.must_be(200)?.text("/data/held_since")?;
            let again = http.request("POST", "sys/expiration/resume", "").await?;
            again.must_be(400)?;
        }
        for target in ["/v1/sys/storage/raft/snapshot", "/v1/sys/storage/raft/snapshot-force"] {
            let mut http = Http::connect(&cluster, active, "hvs.none").await?;
            http.upload("POST", target, b"x").await?.must_be(403)?;
        }
        Ok(())
    });
}

/// Each operation needs its capability plus `sudo` on its own path. A denied call does not read the
/// upload.
#[test]
fn snapshot_operations_require_sudo() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let root = cluster.client()?;
        let file = save(&root).await?;
        let snapshot = "sys/storage/raft/snapshot";
        let force = "sys/storage/raft/snapshot-force";
        let resume = "sys/expiration/resume";
        // Path, capabilities, and whether they allow save, restore, forced restore and resume.
        for (n, (path, capabilities, allowed)) in [
            (snapshot, r#""read", "sudo""#, [true, false, false, false]),
            (snapshot, r#""read", "update""#, [false, false, false, false]),
            (snapshot, r#""update", "sudo""#, [false, true, false, false]),
            (force, r#""update", "sudo""#, [false, false, true, false]),
            (resume, r#""update", "sudo""#, [false, false, false, true]),
            (resume, r#""update""#, [false, false, false, false]),
        ]
        .into_iter()
        .enumerate()
        {
            let name = format!("who-{n}");
            let policy = format!(r#"path "{path}" {{ capabilities = [{capabilities}] }}"#);
            root.write_policy(&name, &policy).await?;
            let request = CreateTokenRequest { policies: vec![name], ..token_request("who") };
            let (token, _) = create_token(&root, request).await?;
            for index in 0..3 {
                let client = cluster.node(index)?.client_with_token(&token);
                // Allowed restores and resumes fail on their input, so nothing changes.
                let errors = [
                    client.save_snapshot().await.err(),
                    restore(&client, &file[..20], false).await.err(),
                    restore(&client, &file[..20], true).await.err(),
                    client.resume_expiration().await.err(),
                ];
                for (which, (error, allowed)) in errors.into_iter().zip(allowed).enumerate() {
                    let denied = error.as_ref().map(Error::code) == Some(Code::PermissionDenied);
                    ensure!(
                        denied != allowed,
                        "{path} {capabilities}, call {which} on {index}: {error:?}"
                    );
                }
            }
        }
        check_use_limited_tokens(&cluster, &root, &file).await
    });
}

/// Saving a snapshot consumes one use of a use-limited token, on any node. A restore also consumes
/// one use, but is rejected if that is the token's last, so it needs a token with at least two
/// uses.
async fn check_use_limited_tokens(
    cluster: &ServerCluster,
    root: &Client,
    file: &[u8],
) -> TestResult {
    for (uses, can_restore) in [(1, false), (2, true)] {
        let request = CreateTokenRequest {
            policies: vec!["root".to_owned()],
            num_uses: Some(uses),
            ..CreateTokenRequest::default()
        };
        let (token, _) = create_token(root, request).await?;
        let client = cluster.node(uses as usize)?.client_with_token(&token);
        let restored = restore(&client, file, false).await;
        ensure!(restored.is_ok() == can_restore, "{uses}: {restored:?}");
    }
    let request = CreateTokenRequest {
        policies: vec!["root".to_owned()],
        num_uses: Some(1),
        ..CreateTokenRequest::default()
    };
    let (token, _) = create_token(root, request).await?;
    let client = cluster.node(1)?.client_with_token(&token);
    snapshot_records(&save(&client).await?)?;
    let again = save(&client).await;
    ensure!(again.is_err(), "a single-use token was used twice");
    Ok(())
}
