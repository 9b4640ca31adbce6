//! Tests of the AppRole auth method: secret ID use counts across a cluster, and login with the CLI.

use std::time::Duration;

use serde_json::json;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions};
use tokio::task::JoinSet;

use crate::cli::generic_commands::Shell;
use crate::{TestResult, http_client::Http, run, start, three_nodes};

const SECRET_ID_USES: usize = 60;

/// Returns the number of tokens.
async fn count_tokens(cluster: &ServerCluster, node: usize) -> TestResult<usize> {
    let mut admin = Http::connect(cluster, node, cluster.root().expose()).await?;
    let listed = admin.request("LIST", "auth/token/accessors", "").await?;
    let listed = listed.must_be(200)?.json();
    Ok(listed["data"]["keys"].as_array().map_or(0, Vec::len))
}

/// A login whose response was lost still created a token, so it counts as a use.
#[test]
#[ignore = "system: elections"]
fn secret_id_uses_are_exact_across_nodes_and_failover() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let (active, root) = (cluster.wait_active().await?, cluster.root());
        let mut admin = Http::connect(&cluster, active, root.expose()).await?;
        let enable = r#"{"type":"approle"}"#;
        let enabled = admin.request("POST", "sys/auth/approle", enable).await?;
        enabled.must_be(204)?;
        let role = json!({ "role_id": "app", "secret_id_num_uses": SECRET_ID_USES }).to_string();
        let created = admin.request("POST", "auth/approle/role/app", &role).await?;
        created.must_be(204)?;
        let issue = "auth/approle/role/app/secret-id";
        let created = admin.request("POST", issue, "").await?.must_be(200)?;
        let secret_id = created.text("/data/secret_id")?;
        let before = count_tokens(&cluster, active).await?;

        let credentials = json!({ "role_id": "app", "secret_id": secret_id }).to_string();
        let mut clients = JoinSet::new();
        for index in 0..6 {
            let (mut http, credentials) =
                (Http::connect(&cluster, index % 3, "").await?, credentials.clone());
            clients.spawn(async move {
                let mut tokens = 0;
                // Log in until the node dies or the secret ID is used up.
                while let Ok(response) =
                    http.request("POST", "auth/approle/login", &credentials).await
                {
                    match response.status {
                        200 => tokens += 1,
                        400 | 403 => break,
                        _ => tokio::time::sleep(Duration::from_millis(20)).await,
                    }
                }
                tokens
            });
        }
        // Kill the leader while logins are in progress.
        while count_tokens(&cluster, active).await? < before + SECRET_ID_USES / 4 {}
        cluster.node_mut(active)?.kill();
        let mut received = 0;
        while let Some(tokens) = clients.join_next().await {
            received += tokens?;
        }
        let next = cluster.wait_active().await?;
        let created = count_tokens(&cluster, next).await? - before;
        ensure!(
            created == SECRET_ID_USES
                && received <= SECRET_ID_USES
                && received > SECRET_ID_USES / 2,
            "{SECRET_ID_USES} uses created {created} tokens, of which clients received {received}"
        );
        Ok(())
    });
}

#[test]
fn approle_login_works_in_the_cli() {
    run(async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let admin = Shell::new(&cluster, 0, scenario.dir())?;
        admin.run_ok(&["auth", "enable", "approle"])?;
        let role = "auth/approle/role/app";
        admin.run_ok(&["write", role, "token_policies=default", "role_id=app-id"])?;
        let issue = format!("{role}/secret-id");
        let secret_id = admin.run_ok(&["write", "-force", "-field=secret_id", &issue])?;
        let mut machine = Shell::new(&cluster, 0, scenario.dir())?;
        machine.token.clear();
        let login = ["login", "-method=approle", "role_id=app-id", "secret_id=-"];
        let wrong = machine.run(&login, "wrong")?;
        let stderr = String::from_utf8_lossy(&wrong.stderr).into_owned();
        ensure!(
            wrong.status.code() == Some(2) && stderr.contains("invalid role or secret ID"),
            "{stderr}"
        );
        let output = machine.run_ok_with_input(&login, &secret_id)?;
        ensure!(output.contains("You are now authenticated"), "{output}");
        let token_path = machine.run_ok(&["token", "lookup", "-field=path"])?;
        ensure!(token_path.trim() == "auth/approle/login", "{token_path}");
        Ok(())
    });
}
