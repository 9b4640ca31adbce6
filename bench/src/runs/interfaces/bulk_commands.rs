//! The serial round trips of commands that change many objects. On a distant cluster, these decide
//! how long a command takes.

use std::{path::Path, time::Duration};

use serde_json::json;
use tenure_tests::server_cluster::Outcome;

use super::{
    Arguments,
    delay_proxy::DelayProxy,
    ratio::{Figure, Ratio, Target},
    server::{Server, run_command},
};

const SECRETS: usize = 1_000;
const DIRECTORIES: usize = 20;
/// Round trips for each secret. One request at a time would take 2.
const KV_MOVE_TARGET: f64 = 0.2;

const SERVICES: usize = 180;
const OBJECTS_PER_SERVICE: usize = 4;
/// Round trips for each new object. One request at a time would take 2.5.
const APPLY_TARGET: f64 = 0.25;

pub async fn measure_kv_move(arguments: &Arguments, dir: &Path) -> Outcome<Vec<Ratio>> {
    let per_directory = arguments.size(SECRETS / DIRECTORIES);
    let secrets = per_directory * DIRECTORIES;

    let server = Server::start_with_kv(dir, None).await?;
    let paths = (0..secrets).map(|n| format!("kv/data/old/d{}/s{n}", n % DIRECTORIES));
    server.write_secrets(&paths.collect::<Vec<_>>()).await?;

    let trips = round_trips(arguments, &server, &["kv", "move", "kv/old/", "kv/new/"]).await?;

    for directory in 0..DIRECTORIES {
        let path = format!("kv/metadata/new/d{directory}");
        server.check_key_count(&path, per_directory).await?;
    }

    Ok(vec![Ratio {
        label: "Serial round trips of `kv move` / secrets".to_owned(),
        measured: Figure::Count(trips),
        baseline: Figure::Count(secrets),
        target: Target::Required(KV_MOVE_TARGET),
    }])
}

pub async fn measure_apply(arguments: &Arguments, dir: &Path) -> Outcome<Vec<Ratio>> {
    let services = arguments.size(SERVICES);

    let server = Server::start_with_kv(dir, None).await?;
    let approle = json!({ "type": "approle" });
    server.write("sys/auth/approle", approle).await?;

    let mut config = "secrets \"kv\" { type = \"kv-v2\" }\nauth \"approle\" {}\n".to_owned();
    config.extend((0..services).map(service_config));
    server.write_file("main.hcl", &config)?;

    let trips = round_trips(arguments, &server, &["apply", "main.hcl"]).await?;

    // This fails if a change is left.
    run_command(server.tenure_command(&["plan", "main.hcl"])?).await?;

    Ok(vec![Ratio {
        label: "Serial round trips of `apply` / new objects".to_owned(),
        measured: Figure::Count(trips),
        baseline: Figure::Count(services * OBJECTS_PER_SERVICE),
        target: Target::Required(APPLY_TARGET),
    }])
}

/// Returns the configuration of a service's policy, AppRole, entity and group.
fn service_config(n: usize) -> String {
    let rules = (0..3).map(|rule| {
        format!("path \"kv/data/team{n}/p{rule}/*\" {{ capabilities = [\"read\", \"list\"] }}\n")
    });
    let policy = json!(rules.collect::<String>());

    format!(
        r#"policy "p{n}" {{
  policy = {policy}
}}
resource "auth/approle/role/r{n}" {{
  token_policies = ["p{n}"]
}}
entity "e{n}" {{}}
group "g{n}" {{
  member_entities = ["e{n}"]
  policies = ["p{n}"]
}}
"#
    )
}

/// Runs `tenure` through a proxy, and returns its serial round trips.
async fn round_trips(arguments: &Arguments, server: &Server, command: &[&str]) -> Outcome<usize> {
    let target = server.cluster.active().await?.api.address;
    let proxy = DelayProxy::start(target, Duration::from_millis(arguments.delay_ms)).await?;

    let mut command = server.tenure_command(command)?;
    command.env("TENURE_ADDR", format!("http://{}", proxy.address));
    run_command(command).await?;

    match proxy.serial_round_trips() {
        0 => Err("the command did not use the proxy".to_owned()),
        trips => Ok(trips),
    }
}
