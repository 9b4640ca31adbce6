//! AppRole: secret ID use counts across a cluster, the guide, and the CLI.

use std::time::Duration;

use serde_json::json;
use tenure_tests::server_cluster::{Outcome, ServerCluster, ServerOptions};
use tokio::task::JoinSet;

use crate::{ensure, http_client::Http, paths::Shell, recipes, run, start, text, three};

const RECIPE: &str = include_str!("../../docs/approle.md");
const USES: usize = 60;

#[test]
fn the_recipe_for_approle_works() {
    run("approle::approle_guide_works", async |scenario| {
        let cluster = crate::one(scenario).await?;
        let known = recipes::follow(&cluster, RECIPE).await?;
        let host = known.get("host").map(String::as_str);
        ensure(host == Some("shop-7"), || format!("{host:?}"))
    });
}

/// Returns the number of tokens.
async fn tokens(cluster: &ServerCluster, node: usize) -> Outcome<usize> {
    let mut admin = Http::to(cluster, node, cluster.root().expose()).await?;
    let listed = admin.ask("LIST", "auth/token/accessors", "").await?;
    let listed = listed.must_be(200)?.json();
    Ok(listed["data"]["keys"].as_array().map_or(0, Vec::len))
}

/// See "secret ids" in docs/semantics.md. A login whose response was lost still created a token, so
/// it counts as a use.
#[test]
fn uses_are_counted_over_all_nodes_and_a_leaders_death() {
    run("approle::secret_id_uses_are_exact_across_nodes_and_failover", async |scenario| {
        let mut cluster = three(scenario).await?;
        let (active, root) = (cluster.wait_active().await?, cluster.root());
        let mut admin = Http::to(&cluster, active, root.expose()).await?;
        let enable = r#"{"type":"approle"}"#;
        let enabled = admin.ask("POST", "sys/auth/approle", enable).await?;
        enabled.must_be(204)?;
        let role = json!({ "role_id": "app", "secret_id_num_uses": USES }).to_string();
        let made = admin.ask("POST", "auth/approle/role/app", &role).await?;
        made.must_be(204)?;
        let issue = "auth/approle/role/app/secret-id";
        let made = admin.ask("POST", issue, "").await?.must_be(200)?;
        let secret_id = made.text("/data/secret_id")?;
        let before = tokens(&cluster, active).await?;

        let proof = json!({ "role_id": "app", "secret_id": secret_id }).to_string();
        let mut clients = JoinSet::new();
        for index in 0..6 {
            let (mut http, proof) = (Http::to(&cluster, index % 3, "").await?, proof.clone());
            clients.spawn(async move {
                let mut tokens = 0;
                // Log in until the node dies or the secret ID is used up.
                while let Ok(answer) = http.ask("POST", "auth/approle/login", &proof).await {
                    match answer.status {
                        200 => tokens += 1,
                        400 | 403 => break,
                        _ => tokio::time::sleep(Duration::from_millis(20)).await,
                    }
                }
                tokens
            });
        }
        // Kill the leader while logins are in progress.
        while tokens(&cluster, active).await? < before + USES / 4 {}
        cluster.node_mut(active)?.kill();
        let mut given = 0;
        while let Some(tokens) = clients.join_next().await {
            given += tokens.map_err(text)?;
        }
        let next = cluster.wait_active().await?;
        let made = tokens(&cluster, next).await? - before;
        ensure(made == USES && given <= USES && given > USES / 2, || {
            format!("{USES} uses created {made} tokens, of which clients received {given}")
        })
    });
}

#[test]
fn machines_log_in_at_the_command_line() {
    run("approle::approle_login_works_in_the_cli", async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let admin = Shell::of(&cluster, 0, scenario.dir())?;
        admin.good(&["auth", "enable", "approle"])?;
        let role = "auth/approle/role/app";
        admin.good(&["write", role, "token_policies=default", "role_id=app-id"])?;
        let issue = format!("{role}/secret-id");
        let secret_id = admin.good(&["write", "-force", "-field=secret_id", &issue])?;
        let mut machine = Shell::of(&cluster, 0, scenario.dir())?;
        machine.token.clear();
        let login = ["login", "-method=approle", "role_id=app-id", "secret_id=-"];
        let wrong = machine.run(&login, "wrong")?;
        let told = String::from_utf8_lossy(&wrong.stderr).into_owned();
        ensure(
            wrong.status.code() == Some(2) && told.contains("invalid role or secret ID"),
            || told,
        )?;
        let shown = machine.good_with(&login, &secret_id)?;
        ensure(shown.contains("You are now authenticated"), || shown)?;
        let own = machine.good(&["token", "lookup", "-field=path"])?;
        ensure(own.trim() == "auth/approle/login", || own)
    });
}
