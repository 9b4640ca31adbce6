//! Measures the spiffe engine on the production configuration: its rate of minting beside
//! OpenBao's `pki/sign`, and the time that a denial takes to reach every watcher.

mod denials;
mod minting;

use std::{
    num::NonZeroUsize,
    path::{Path, PathBuf},
    rc::Rc,
    time::Duration,
};

use futures_util::future::try_join_all;
use serde_json::json;
use tenure_tests::server_cluster::{Outcome, tenure_binary};

use super::{compare::parse_seconds, print_version, temp_dir};
use crate::{
    bulk::send_all,
    http_cluster::{Certificates, Cluster, Product, Program},
    production::{Dataset, Deployment},
    report::Report,
    request::{Request, string_at},
};

/// The trust domain, and the domain of the certificates' DNS names.
const DOMAIN: &str = "example.com";

/// Options of the identities benchmark.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Path to the `bao` executable
    #[arg(long)]
    openbao: Option<PathBuf>,
    /// Number of rounds of minting, in which the servers take turns, and of denied names
    #[arg(long, default_value = "5")]
    rounds: NonZeroUsize,
    /// Duration of each round of minting
    #[arg(long, default_value = "2", value_parser = parse_seconds)]
    seconds: Duration,
    /// Number of services, each with its own token and entity
    #[arg(long, default_value = "2000")]
    services: NonZeroUsize,
    /// Number of services that watch the denials
    #[arg(long, default_value = "1000")]
    watchers: NonZeroUsize,
    /// Number of denials that exist before the watchers start
    #[arg(long, default_value = "1000")]
    denials: usize,
}

/// Measures minting, and then denials.
///
/// # Errors
/// Fails if a cluster does not start, an operation fails, or a target is missed.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    if arguments.watchers > arguments.services {
        return Err("--watchers must not exceed --services".to_owned());
    }

    let tenure = tenure_binary()?;
    println!();
    print_version("Tenure", Some(&tenure))?;
    print_version("OpenBao", arguments.openbao.as_deref())?;

    let programs = [
        (Product::Tenure, Some(tenure)),
        (Product::OpenBao, arguments.openbao.clone()),
    ];
    let programs: Vec<Program> = programs
        .into_iter()
        .filter_map(|(product, path)| path.map(|path| Program { product, path }))
        .collect();

    let temp = temp_dir(dir)?;
    let dataset = Rc::new(Dataset::generate(arguments.services.get())?);
    let certificates = Certificates::generate(temp.path())?;
    let ca_pem = std::fs::read(certificates.ca_file())
        .map_err(|error| format!("failed to read the CA certificate: {error}"))?;
    let start = |program| Cluster::start(program, temp.path(), Some(&certificates));

    let mut deployments = Vec::new();
    for cluster in try_join_all(programs.iter().map(start)).await? {
        let name = cluster.product.name();
        eprintln!("setting up {name}");
        let deployment = set_up(cluster, Rc::clone(&dataset)).await;
        deployments.push(deployment.map_err(|error| format!("failed to set up {name}: {error}"))?);
    }

    let mut report = Report::default();
    minting::compare(&arguments, &deployments, &ca_pem, &mut report).await?;

    // OpenBao must not compete for the cores during the remaining measurements.
    deployments.truncate(1);
    minting::measure_other_calls(&arguments, &deployments, &ca_pem, &mut report).await?;
    denials::measure(&arguments, &deployments[0], &ca_pem, &mut report).await?;

    report.finish(None)
}

/// Loads the production dataset, and adds a role that issues one-hour certificates with a DNS name.
async fn set_up(cluster: Cluster, dataset: Rc<Dataset>) -> Outcome<Deployment> {
    let deployment = Deployment::create(cluster, dataset, None).await?;
    let Cluster { product, root, .. } = &deployment.cluster;
    let api = &deployment.cluster.active().await?.api;

    let writes = if *product == Product::Tenure {
        let methods = send_all(api, [Request::get("sys/auth", root)]).await?;
        let accessor = string_at(&methods[0]["data"]["jwt/"], "/accessor")?;
        let name = format!("{{{{identity.entity.aliases.{accessor}.name}}}}");

        let config = json!({ "trust_domain": DOMAIN, "jwt_signing_algorithm": "ES256" });
        let role = json!({
            "template": json!({ "sub": format!("spiffe://{DOMAIN}/{name}") }).to_string(),
            "dns_names": [format!("{name}.{DOMAIN}")],
            "x509_ttl": "1h",
        });
        vec![
            ("sys/mounts/spiffe", json!({ "type": "spiffe" })),
            ("spiffe/config", config),
            ("spiffe/role/service", role),
        ]
    } else {
        let role = json!({
            "key_type": "ec",
            "allowed_domains": [DOMAIN],
            "allow_subdomains": true,
            "ttl": "1h",
            "no_store": true,
        });
        vec![("pki/roles/service", role)]
    };

    for (path, body) in writes {
        send_all(api, [Request::post(path, root, &body)]).await?;
    }
    Ok(deployment)
}
