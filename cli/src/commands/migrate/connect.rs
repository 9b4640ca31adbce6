//! Builds the transports to both clusters from the flags and the environment.

use clap::Args;
use tenure_client::Secret;
use tenure_migrate::{Clusters, Namespaces};
use tenure_outbound::api_transport::ApiTransport;

use crate::{
    commands::common::Context,
    connection::{ConnectionArgs, DEFAULT_ADDRESS, TlsSettings},
    env::Env,
    failure::Failure,
    secret_input,
    token_file::{self, VAULT_TOKEN_FILE},
};

/// The flags that select the source.
#[derive(Args, Debug)]
#[command(next_help_heading = "Source")]
pub(super) struct SourceArgs {
    /// Address of the Vault or OpenBao server, or of an open snapshot. Environment: BAO_ADDR or
    /// VAULT_ADDR
    #[arg(long, value_name = "URL")]
    source_address: Option<String>,

    /// Token for the source: - for standard input, or @file. Default: BAO_TOKEN, VAULT_TOKEN or
    /// the stored token (from the token helper, or ~/.vault-token)
    #[arg(long, value_name = "TOKEN")]
    source_token: Option<String>,

    /// Namespace to copy, with its descendants. Environment: BAO_NAMESPACE or VAULT_NAMESPACE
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

pub(super) async fn connect(
    args: &SourceArgs,
    connection: &ConnectionArgs,
    context: &mut Context<'_>,
) -> Result<Clusters, Failure> {
    // Elsewhere the CLI falls back to the VAULT_ variables. Here that would write to the source.
    let source_env = context.env.with_prefixes(&["BAO_", "VAULT_"]);
    let target_env = context.env.with_prefixes(&["TENURE_"]);

    let has_target = connection.namespace.is_some() || target_env.setting("NAMESPACE").is_some();
    let namespaces = Namespaces {
        source: args
            .source_namespace
            .clone()
            .or_else(|| source_env.setting("NAMESPACE")),
        target: has_target.then_some(connection.namespace(&target_env)?),
    };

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
        None => token_file::find_in(
            &source_env,
            Some(&address),
            &[VAULT_TOKEN_FILE],
            context.console,
        )?,
    };
    let token =
        token.ok_or_else(|| missing("token for the source", "VAULT_TOKEN or -source-token"))?;

    let tls = args.tls(&source_env);
    let source = transport("The source", &address, &tls, &token)?;

    let address = connection
        .address_from_flags()
        .or_else(|| target_env.setting("ADDR"));
    let address = address.as_deref().unwrap_or(DEFAULT_ADDRESS);
    let token = token_file::find_for_migration_target(&target_env, context.console)?;
    let token = token.ok_or_else(|| missing("token for Tenure", "TENURE_TOKEN"))?;
    let target = transport("Tenure", address, &connection.tls(&target_env), &token)?;

    Ok(Clusters::connect(source, target, &namespaces).await?)
}

impl SourceArgs {
    fn tls(&self, env: &Env) -> TlsSettings {
        let connection = ConnectionArgs {
            ca_cert: self.source_ca_cert.clone(),
            client_cert: self.source_client_cert.clone(),
            client_key: self.source_client_key.clone(),
            tls_server_name: self.source_tls_server_name.clone(),
            ..ConnectionArgs::default()
        };
        connection.tls(env)
    }
}

fn missing(setting: &str, sources: &str) -> Failure {
    Failure::local(format!("Error: no {setting}; set {sources}"))
}

/// Creates a transport to the nodes at these comma-separated addresses.
pub(super) fn transport(
    name: &'static str,
    addresses: &str,
    tls: &TlsSettings,
    token: &Secret,
) -> Result<ApiTransport, Failure> {
    let invalid =
        |problem: String| Failure::local(format!("Error: {name} has invalid settings: {problem}"));

    let mut transport = tls.http_transport(name, addresses)?;
    transport.add_token(token.expose()).map_err(invalid)?;
    Ok(transport)
}
