//! The CPU time of a command over TLS, beside the same command without TLS.

use std::path::Path;

use tenure_tests::server_cluster::Outcome;

use super::{
    Arguments,
    ratio::{Figure, Ratio, Target},
    server::{PASSWORD, Server, run_command},
};
use crate::http_cluster::Certificates;

const TARGET: f64 = 2.0;

pub async fn measure(arguments: &Arguments, dir: &Path) -> Outcome<Vec<Ratio>> {
    let certificates = Certificates::generate(dir)?;
    let servers = [
        Server::start_with_kv(&dir.join("tls"), Some(&certificates)).await?,
        Server::start_with_kv(&dir.join("plain"), None).await?,
    ];
    for server in &servers {
        server.write_secrets(&["kv/data/app"]).await?;
    }

    let [with_tls, without_tls] = arguments
        .take_turns(async |index| kv_get_cpu_ms(&servers[index]).await)
        .await?;

    Ok(vec![Ratio {
        label: "CPU of `kv get` over TLS / without TLS".to_owned(),
        measured: Figure::Millis(with_tls),
        baseline: Figure::Millis(without_tls),
        target: Target::Required(TARGET),
    }])
}

async fn kv_get_cpu_ms(server: &Server) -> Outcome<f64> {
    let finished = run_command(server.tenure_command(&["kv", "get", "kv/app"])?).await?;

    if !finished.output.contains(PASSWORD) {
        return Err("`kv get` did not print the secret".to_owned());
    }
    Ok(finished.cpu_ms)
}
