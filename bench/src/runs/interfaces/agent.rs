//! The CPU time in which the agent renders one template with many secrets. `tenure run` reads the
//! same secrets with the same code, so it is the baseline.

use std::path::Path;

use serde_json::json;
use tenure_tests::server_cluster::Outcome;

use super::{
    Arguments,
    ratio::{Figure, Ratio, Target},
    server::{PASSWORD, Server, run_command},
};
use crate::request::string_at;

const SECRETS: usize = 500;
const TARGET: f64 = 3.0;
/// For four times as many secrets. Linear growth gives at most 4, and quadratic growth up to 16.
const GROWTH_TARGET: f64 = 4.5;

const POLICY: &str = r#"path "kv/*" { capabilities = ["read", "list"] }"#;

pub async fn measure(arguments: &Arguments, dir: &Path) -> Outcome<Vec<Ratio>> {
    let small = arguments.size(SECRETS / 2);
    let (medium, large) = (2 * small, 4 * small);

    let server = Server::start_with_kv(dir, None).await?;
    let paths: Vec<_> = (0..large).map(|n| format!("kv/data/s{n}")).collect();
    server.write_secrets(&paths).await?;
    let token = create_token(&server).await?;
    server.write_file("token", &token)?;

    let sizes = [small, medium, large];
    let [small_ms, medium_ms, large_ms, run_ms] = arguments
        .take_turns(async |index| match sizes.get(index) {
            Some(&size) => agent_cpu_ms(&server, &paths[..size]).await,
            None => run_cpu_ms(&server, &paths[..medium], &token).await,
        })
        .await?;

    Ok(vec![
        Ratio {
            label: format!("CPU of the agent for {medium} secrets / `tenure run`"),
            measured: Figure::Millis(medium_ms),
            baseline: Figure::Millis(run_ms),
            target: Target::Required(TARGET),
        },
        Ratio {
            label: format!("CPU of the agent for {large} secrets / for {small}"),
            measured: Figure::Millis(large_ms),
            baseline: Figure::Millis(small_ms),
            target: Target::Required(GROWTH_TARGET),
        },
    ])
}

async fn create_token(server: &Server) -> Outcome<String> {
    let policy = json!({ "policy": POLICY });
    server.write("sys/policies/acl/app", policy).await?;

    let request = json!({ "policies": ["app"], "ttl": "1h" });
    let created = server.write("auth/token/create", request).await?;
    string_at(&created, "/auth/client_token")
}

async fn agent_cpu_ms(server: &Server, paths: &[String]) -> Outcome<f64> {
    server.write_file("agent.hcl", &agent_config(paths))?;

    let mut command = server.tenure_command(&["agent", "-config=agent.hcl", "-exit-after-auth"])?;
    command.env_remove("TENURE_TOKEN");
    let finished = run_command(command).await?;

    if server.take_file("rendered")? != PASSWORD.repeat(paths.len()) {
        return Err("the agent's file does not have every secret".to_owned());
    }
    Ok(finished.cpu_ms)
}

fn agent_config(paths: &[String]) -> String {
    let template = paths.iter().map(|path| {
        r#"{{ with secret "PATH" }}{{ .Data.data.password }}{{ end }}"#.replace("PATH", path)
    });
    let contents = json!(template.collect::<String>());

    format!(
        r#"auto_auth {{
  method "token_file" {{
    config = {{ token_file_path = "token" }}
  }}
}}
template {{
  contents = {contents}
  destination = "rendered"
}}
"#
    )
}

async fn run_cpu_ms(server: &Server, paths: &[String], token: &str) -> Outcome<f64> {
    let variables = paths.iter().enumerate();

    let mut command = server.tenure_command(&["run"])?;
    command
        .args(variables.map(|(n, path)| format!("-env=V{n}={path}#password")))
        .args(["--", "true"])
        .env("TENURE_TOKEN", token);

    Ok(run_command(command).await?.cpu_ms)
}
