//! Changes that the server pushes to the agent's templates. The poll interval is a day, except in
//! the test of the fallback to polling.

use std::path::Path;

use serde_json::{Value, json};
use tenure_client::{Client, proto};
use tenure_tests::ports;
use tenure_tests::postgres::{self, Postgres};
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};

use super::auth::{APPROLE, setup_approle};
use super::{Agent, wait_for_new_content};
use crate::http_client::Http;
use crate::operations::backup::{restore, save};
use crate::{TestResult, report_skipped, run, single_node, three_nodes};

const NO_POLLING: &str = "template_config { static_secret_render_interval = \"24h\" }\n";
const WATCHING: &str = "watching the secret for changes";

/// Returns a `template` stanza that renders one field of a secret to `file`.
fn template(file: &str, path: &str, field: &str) -> String {
    let contents = format!("{{{{ (secret `{path}`).Data.{field} }}}}");
    format!("template {{\n contents = \"{contents}\"\n destination = \"{file}\"\n}}\n")
}

/// Returns the agent's role, whose policy `app` each test writes.
fn role() -> Value {
    json!({"token_ttl": "1h", "token_policies": "default,app"})
}

fn policy(patterns: &[&str]) -> Value {
    let rule =
        |pattern| format!("path \"{pattern}\" {{ capabilities = [\"read\", \"update\"] }}\n");
    json!({"policy": patterns.iter().map(rule).collect::<String>()})
}

fn kv2() -> Value {
    json!({"type": "kv", "options": {"version": "2"}})
}

async fn post(http: &mut Http, requests: &[(&str, Value)]) -> TestResult {
    for (path, body) in requests {
        let response = http.request("POST", path, &body.to_string()).await?;
        ensure!(response.status < 300, "{path}: {response:?}");
    }
    Ok(())
}

async fn put(client: &Client, mount: &str, value: &str) -> TestResult {
    wait_until("the secret is written", WAIT_TIMEOUT, async || {
        let request = proto::PutSecretRequest {
            mount: mount.to_owned(),
            path: "app".to_owned(),
            data: [("value".to_owned(), value.to_owned())].into(),
            ..Default::default()
        };
        client.put_secret(request).await.map(drop)
    })
    .await?;
    Ok(())
}

async fn wait_for_content(path: &Path, expected: &str) -> TestResult {
    wait_until(&format!("the file contains {expected:?}"), WAIT_TIMEOUT, async || {
        let found = std::fs::read_to_string(path)?;
        ensure!(found == expected, "{found}");
        Ok(())
    })
    .await?;
    Ok(())
}

#[test]
#[ignore = "system: real time"]
fn changes_arrive_across_a_login_and_a_restore() {
    run(async |scenario| {
        let (cluster, dir) = (single_node(scenario).await?, scenario.dir());
        let mut http = setup_approle(&cluster, dir, role()).await?;
        post(
            &mut http,
            &[
                ("sys/policies/acl/app", policy(&["kv/data/*", "old/*"])),
                ("sys/mounts/kv", kv2()),
                ("sys/mounts/old", json!({"type": "kv"})),
            ],
        )
        .await?;
        let templates = [
            template("kv2", "kv/app", "data.value"),
            template("kv1", "old/app", "value"),
            template("own-token", "auth/token/lookup-self", "id"),
        ];
        let agent = Agent::start(
            scenario,
            &cluster,
            "agent",
            &[APPROLE, NO_POLLING, &templates.concat()].concat(),
        )?;
        // Secrets that do not exist yet are watched too.
        agent.wait_for_log(WATCHING, 2).await?;
        let root = cluster.client()?;
        for value in ["one", "two"] {
            for (mount, file) in [("kv", "kv2"), ("old", "kv1")] {
                put(&root, mount, value).await?;
                wait_for_content(&dir.join(file), value).await?;
            }
        }

        let token = wait_for_new_content(&dir.join("token"), "").await?;
        wait_for_content(&dir.join("own-token"), &token).await?;
        post(&mut http, &[("auth/token/revoke", json!({ "token": token }))]).await?;
        let token = wait_for_new_content(&dir.join("token"), &token).await?;
        wait_for_content(&dir.join("own-token"), &token).await?;
        agent.wait_for_log(WATCHING, 4).await?;
        let snapshot = save(&root).await?;
        put(&root, "kv", "three").await?;
        wait_for_content(&dir.join("kv2"), "three").await?;

        // A restore ends the watch with COMPACTED.
        restore(&root, &snapshot, false).await?;
        wait_for_content(&dir.join("kv2"), "two").await?;
        put(&root, "kv", "four").await?;
        wait_for_content(&dir.join("kv2"), "four").await?;
        agent.stop()
    });
}

#[test]
#[ignore = "system: elections"]
fn changes_arrive_after_a_failover() {
    run(async |scenario| {
        let (mut cluster, dir) = (three_nodes(scenario).await?, scenario.dir());
        let mut http = setup_approle(&cluster, dir, role()).await?;
        post(
            &mut http,
            &[("sys/policies/acl/app", policy(&["kv/data/*"])), ("sys/mounts/kv", kv2())],
        )
        .await?;
        let root = cluster.client()?;
        put(&root, "kv", "one").await?;
        let config = [APPROLE, NO_POLLING, &template("file", "kv/app", "data.value")].concat();
        let agent = Agent::start(scenario, &cluster, "agent", &config)?;
        agent.wait_for_log(WATCHING, 1).await?;
        // The agent connects to the first address.
        cluster.node_mut(0)?.kill();
        put(&root, "kv", "two").await?;
        wait_for_content(&dir.join("file"), "two").await?;
        agent.stop()
    });
}

#[test]
#[ignore = "system: real time"]
fn rejected_watch_falls_back_to_polling() {
    run(async |scenario| {
        let (cluster, dir) = (single_node(scenario).await?, scenario.dir());
        let mut http = setup_approle(&cluster, dir, role()).await?;
        // A watch needs permission to read the data.
        post(
            &mut http,
            &[("sys/policies/acl/app", policy(&["kv/metadata/*"])), ("sys/mounts/kv", kv2())],
        )
        .await?;
        let root = cluster.client()?;
        put(&root, "kv", "one").await?;
        let polling = NO_POLLING.replace("24h", "1s");
        let config =
            [APPROLE, &polling, &template("file", "kv/metadata/app", "versions | len")].concat();
        let agent = Agent::start(scenario, &cluster, "agent", &config)?;
        agent.wait_for_log("cannot watch the secret", 1).await?;
        wait_for_content(&dir.join("file"), "1").await?;
        put(&root, "kv", "two").await?;
        wait_for_content(&dir.join("file"), "2").await?;
        agent.stop()
    });
}

/// Also checks typed gRPC calls, such as `issue_database_credential`, through the agent's proxy,
/// because they need the same database.
#[test]
#[ignore = "system: other programs"]
fn rotated_password_arrives_and_typed_calls_are_proxied() {
    if postgres::bin_dir().is_none() {
        return report_skipped("PostgreSQL isn't installed");
    }
    run(async |scenario| {
        let database = Postgres::start(&scenario.logs())?;
        database.sql(
            "CREATE ROLE keeper SUPERUSER LOGIN PASSWORD 'pw';
            CREATE ROLE ledger LOGIN PASSWORD 'adopted'; CREATE ROLE ledger_b LOGIN",
        )?;
        let (cluster, dir) = (single_node(scenario).await?, scenario.dir());
        let mut http = setup_approle(&cluster, dir, role()).await?;
        let connection = json!({
            "plugin_name": "postgresql-database-plugin",
            "connection_url": format!("postgresql://{{{{username}}}}:{{{{password}}}}@{}/postgres?sslmode=disable", database.address),
            "username": "keeper",
            "password": "pw",
            "allowed_roles": "*",
        });
        let creation = r#"CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}'"#;
        let ledger = json!({
            "db_name": "pg",
            "username": "ledger",
            "alternate_username": "ledger_b",
            "rotation_schedule": "0 3 * * *",
            "disable_automated_rotation": true,
            "skip_import_rotation": true,
            "password": "mistyped",
        });
        post(
            &mut http,
            &[
                ("sys/policies/acl/app", policy(&["database/*", "kv/data/*"])),
                ("sys/mounts/kv", kv2()),
                ("sys/mounts/database", json!({"type": "database"})),
                ("database/config/pg", connection),
                (
                    "database/roles/app",
                    json!({"db_name": "pg", "creation_statements": creation, "default_ttl": "2h"}),
                ),
                ("database/static-roles/ledger", ledger),
            ],
        )
        .await?;
        let address = ports::free_address();
        let proxy = format!(
            "cache {{ use_auto_auth_token = true }}\nlistener \"tcp\" {{ address = \"{address}\" }}\n"
        );
        let config = [
            APPROLE,
            NO_POLLING,
            &proxy,
            &template("user", "database/static-creds/ledger", "username"),
            &template("password", "database//static-creds/ledger", "password"),
        ]
        .concat();
        let agent = Agent::start(scenario, &cluster, "agent", &config)?;
        wait_for_content(&dir.join("password"), "mistyped").await?;
        agent.wait_for_log(WATCHING, 1).await?;

        let service = Client::builder().address(format!("http://{address}")).build()?;
        check_static_role_is_followed(&service, &mut http, &database, dir).await?;
        check_secrets_are_not_cached(&service, &cluster.client()?).await?;
        check_credentials_are_cached_until_revoked(&service, &mut http, dir).await?;
        agent.stop()
    });
}

/// Checks that the proxy and the templates have each new user with its password.
async fn check_static_role_is_followed(
    service: &Client,
    root: &mut Http,
    database: &Postgres,
    dir: &Path,
) -> TestResult {
    for (path, body, user) in [
        ("database/static-roles/ledger", json!({"password": "adopted"}), "ledger"),
        ("database/rotate-role/ledger", json!({}), "ledger_b"),
        ("database/rotate-role/ledger", json!({}), "ledger"),
    ] {
        post(root, &[(path, body)]).await?;

        let proxied = service.get_static_credential("database", "ledger").await?;
        assert_eq!(proxied.username, user);
        ensure!(database.can_log_in(user, &proxied.password), "{user} is rejected");

        wait_for_content(&dir.join("user"), user).await?;
        wait_for_content(&dir.join("password"), &proxied.password).await?;
    }
    Ok(())
}

/// `service` calls the agent without a token.
async fn check_secrets_are_not_cached(service: &Client, root: &Client) -> TestResult {
    let mut watch = service.kv_watch(proto::KvServiceWatchRequest {
        path: "kv/data/app".to_owned(),
        ..Default::default()
    });
    watch.next().await?;
    for value in ["one", "two"] {
        put(root, "kv", value).await?;
        let secret = service.get_secret("kv", "app").await?;
        wait_until("the watch delivers the value", WAIT_TIMEOUT, async || {
            let events = watch.next().await?.events;
            let data =
                events.into_iter().filter_map(|event| event.data).next_back().unwrap_or_default();
            let data = String::from_utf8_lossy(&data);
            ensure!(data.contains(&format!("\"{value}\"")), "{data}");
            Ok(())
        })
        .await?;
        ensure!(secret.data.values().eq([value]), "the read did not return {value}");
    }
    Ok(())
}

async fn check_credentials_are_cached_until_revoked(
    service: &Client,
    root: &mut Http,
    dir: &Path,
) -> TestResult {
    let read = |file: &str| std::fs::read_to_string(dir.join(file));
    let request = proto::LoginAppRoleRequest {
        role_id: read("role-id")?,
        secret_id: read("secret-id")?.trim().to_owned(),
        ..Default::default()
    };
    let obtain = async |field: &str| -> TestResult<String> {
        Ok(match field {
            "token" => service.login_approle(request.clone()).await?.auth.client_token,
            _ => {
                let issued = service.issue_database_credential("database", "app").await;
                issued?.lease.unwrap_or_default().lease_id
            }
        })
    };
    for (field, revoke_path) in [("token", "auth/token/revoke"), ("lease_id", "sys/leases/revoke")]
    {
        let first = obtain(field).await?;
        ensure!(obtain(field).await? == first, "the {field} was not cached");
        post(root, &[(revoke_path, json!({ field: first }))]).await?;
        wait_until("the revoked entry is evicted", WAIT_TIMEOUT, async || {
            ensure!(obtain(field).await? != first, "the revoked {field} is served");
            Ok(())
        })
        .await?;
    }
    Ok(())
}
