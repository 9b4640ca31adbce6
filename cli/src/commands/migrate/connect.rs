//! Connects to both clusters, and checks that the right one receives the writes.

use clap::Args;
use serde_json::Value;
use tenure_client::Secret;
use tenure_core::cluster_version::{ClusterVersion, RAISE_COMMAND};
use zeroize::Zeroizing;

use super::{
    error::Error,
    http::{Http, Status},
    source::Source,
    target::Target,
};
use crate::{
    commands::common::Context,
    connection::{ConnectionArgs, DEFAULT_ADDRESS, TlsSettings},
    env::Env,
    failure::Failure,
    secret_input,
    token_file::{self, TENURE_TOKEN_FILE, VAULT_TOKEN_FILE},
};

/// The flags that select the source.
#[derive(Args, Debug)]
#[command(next_help_heading = "Source")]
pub(super) struct SourceArgs {
    /// Address of the Vault or OpenBao server. Environment: BAO_ADDR or VAULT_ADDR
    #[arg(long, value_name = "URL")]
    source_address: Option<String>,

    /// Token for the source: - for standard input, or @file. Default: BAO_TOKEN, VAULT_TOKEN or
    /// ~/.vault-token
    #[arg(long, value_name = "TOKEN")]
    source_token: Option<String>,

    /// Namespace to copy. Environment: BAO_NAMESPACE or VAULT_NAMESPACE
    #[arg(long, value_name = "PATH")]
    source_namespace: Option<String>,

    /// PEM file of the source's CA certificates. Environment: BAO_CACERT or VAULT_CACERT
    #[arg(long, value_name = "FILE")]
    source_ca_cert: Option<String>,

    /// PEM file of the client certificate for the source. Environment: BAO_CLIENT_CERT or
    /// VAULT_CLIENT_CERT
    #[arg(long, value_name = "FILE")]
    source_client_cert: Option<String>,

    /// PEM file of the private key for -source-client-cert. Environment: BAO_CLIENT_KEY or
    /// VAULT_CLIENT_KEY
    #[arg(long, value_name = "FILE")]
    source_client_key: Option<String>,

    /// Name to expect in the source's certificate. Environment: BAO_TLS_SERVER_NAME or
    /// VAULT_TLS_SERVER_NAME
    #[arg(long, value_name = "NAME")]
    source_tls_server_name: Option<String>,
}

/// Two different, unsealed clusters, of which the target is Tenure.
pub(super) struct Servers {
    pub source: Source,
    pub target: Target,
    /// Identifies this source and target. It is a valid file name.
    pub pair: String,
    /// A value that only authenticated clients of the target can read.
    pub state_key: Zeroizing<String>,
}

pub(super) async fn connect(
    args: &SourceArgs,
    connection: &ConnectionArgs,
    dry_run: bool,
    context: &mut Context<'_>,
) -> Result<Servers, Failure> {
    // Elsewhere the CLI falls back to the VAULT_ variables. Here that would write to the source.
    let source_env = context.env.with_prefixes(&["BAO_", "VAULT_"]);
    let target_env = context.env.with_prefixes(&["TENURE_"]);
    target_env.require_root_namespace(&["TENURE_NAMESPACE"])?;

    let address = args
        .source_address
        .clone()
        .or_else(|| source_env.setting("ADDR"));
    let address =
        address.ok_or_else(|| missing("source address", "VAULT_ADDR or -source-address"))?;

    let token = match &args.source_token {
        Some(argument) => {
            let label = "The source token";
            let input = secret_input::Source::parse(argument, label)?;
            Some(input.read(label, context.console).await?)
        }
        None => token_file::find_in(&source_env, &[VAULT_TOKEN_FILE], context.console)?,
    };
    let token =
        token.ok_or_else(|| missing("token for the source", "VAULT_TOKEN or -source-token"))?;

    let namespace = args
        .source_namespace
        .clone()
        .or_else(|| source_env.setting("NAMESPACE"));
    let namespace = namespace.as_deref().unwrap_or_default().trim_matches('/');
    let tls = args.tls(&source_env);
    let source = client("The source", &address, &tls, &token, namespace)?;

    let address = connection
        .address
        .clone()
        .or_else(|| target_env.setting("ADDR"));
    let address = address.as_deref().unwrap_or(DEFAULT_ADDRESS);
    let token = token_file::find_in(&target_env, &[TENURE_TOKEN_FILE], context.console)?;
    let token = token.ok_or_else(|| missing("token for Tenure", "TENURE_TOKEN"))?;
    let target = client("Tenure", address, &connection.tls(&target_env), &token, "")?;

    let unreachable =
        |name, problem| Failure::local(format!("Error connecting to {name}: {problem}"));
    let source_status = source.status().await;
    let source_status = source_status.map_err(|problem| unreachable("the source", problem))?;
    let target_status = target.status().await;
    let target_status = target_status.map_err(|problem| unreachable("Tenure", problem))?;
    let pair = pair_name(&source_status, namespace, &target_status)?;

    let target = Target::new(target, dry_run);
    let state_key = state_key(&target).await.map_err(|error| {
        let Error { problem, .. } = error;
        Failure::not_found(format!("Error reading Tenure's mounts: {problem}"))
    })?;
    check_cluster_version(&target).await?;

    Ok(Servers {
        source: Source::new(source, &source_status),
        target,
        pair,
        state_key,
    })
}

impl SourceArgs {
    fn tls(&self, env: &Env) -> TlsSettings {
        let connection = ConnectionArgs {
            address: None,
            ca_cert: self.source_ca_cert.clone(),
            client_cert: self.source_client_cert.clone(),
            client_key: self.source_client_key.clone(),
            tls_server_name: self.source_tls_server_name.clone(),
        };
        connection.tls(env)
    }
}

fn missing(setting: &str, sources: &str) -> Failure {
    Failure::local(format!("Error: no {setting}; set {sources}"))
}

/// Creates a client for the nodes at these comma-separated addresses.
pub(super) fn client(
    name: &'static str,
    addresses: &str,
    tls: &TlsSettings,
    token: &Secret,
    namespace: &str,
) -> Result<Http, Failure> {
    let invalid =
        |problem: &str| Failure::local(format!("Error: {name} has invalid settings: {problem}"));
    let nodes = tls.http_clients(name, addresses)?;

    let mut headers = Vec::new();
    for (header, value) in [
        ("X-Vault-Token", token.expose().trim()),
        ("X-Vault-Namespace", namespace),
        ("X-Vault-Request", "true"),
        ("Content-Type", "application/json"),
    ] {
        if value.contains(char::is_control) {
            return Err(invalid(
                "the token or namespace contains a control character",
            ));
        }
        if !value.is_empty() {
            headers.push((header.to_owned(), Zeroizing::new(value.to_owned())));
        }
    }

    Ok(Http::new(name, nodes, headers))
}

/// Checks the direction of the copy, and returns a name for it.
fn pair_name(source: &Status, namespace: &str, target: &Status) -> Result<String, Failure> {
    if target.tenure_version.is_none() {
        let message = "Error: the target is not a Tenure server; check TENURE_ADDR or -address";
        return Err(Failure::local(message));
    }
    if source.cluster_id == target.cluster_id {
        let message = "Error: the source and the target are the same cluster";
        return Err(Failure::local(message));
    }
    let namespace = match namespace {
        "" | "root" => String::new(),
        namespace => format!("-{}", hex::encode(namespace)),
    };
    let name = format!("{}{namespace}-to-{}", source.cluster_id, target.cluster_id);
    Ok(name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-"))
}

/// Checks that Tenure can store the settings that make policies and aliases behave as on the source.
async fn check_cluster_version(target: &Target) -> Result<(), Failure> {
    let status = target.read("sys/cluster-version").await;
    let status = status.and_then(|data| data.map(|data| data.parse::<Value>()).transpose());
    let status = status.map_err(|Error { problem, .. }| {
        Failure::not_found(format!("Error reading Tenure's cluster version: {problem}"))
    })?;
    let required = ClusterVersion::V5;
    if status.unwrap_or_default()["cluster_version"].as_u64() >= Some(required.get().into()) {
        Ok(())
    } else {
        Err(Failure::local(format!(
            "Error: a migration requires cluster version {required}: upgrade every node, then run \
             `{RAISE_COMMAND}`"
        )))
    }
}

/// Returns the UUID of `sys/`, which Tenure derives from its barrier keys.
async fn state_key(target: &Target) -> Result<Zeroizing<String>, Error> {
    let mounts = target.read("sys/mounts").await?;
    let mounts: Value = mounts.ok_or_else(Error::malformed)?.parse()?;
    let uuid = mounts["sys/"]["uuid"]
        .as_str()
        .ok_or_else(Error::malformed)?;
    Ok(Zeroizing::new(uuid.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_target_must_be_another_cluster_and_run_tenure() {
        let status = |id: &str, is_tenure: bool| Status {
            sealed: false,
            cluster_id: id.to_owned(),
            version: String::new(),
            tenure_version: is_tenure.then(String::new),
        };
        let (vault, tenure) = (status("../v", false), status("t", true));
        assert_eq!(pair_name(&vault, "", &tenure).unwrap(), "---v-to-t");
        assert_eq!(pair_name(&vault, "a", &tenure).unwrap(), "---v-61-to-t");
        assert!(pair_name(&tenure, "", &vault).is_err());
        assert!(pair_name(&tenure, "", &tenure).is_err());
    }
}
