//! Builds a client from the connection flags and the environment: addresses, TLS, the namespace and
//! the token.

use std::{fs, io, path::Path, time::Duration};

use clap::Args;
use tenure_client::{Client, Secret};
use tenure_core::types::text;
use tenure_outbound::{api_transport::ApiTransport, https::HttpClient};
use tenure_url::{HttpUrl, unix_socket_path};
use zeroize::Zeroizing;

use crate::{
    console::Console, duration, env::Env, failure::Failure, namespace, skip_verify, token_file,
};

/// The base URL of requests that go to a Unix socket.
pub(crate) const UNIX_BASE_URL: &str = "http://localhost";
/// The server address if neither a flag nor the environment sets one.
pub(crate) const DEFAULT_ADDRESS: &str = "https://127.0.0.1:8200";
/// The default timeout of each request.
const DEADLINE: Duration = Duration::from_secs(60);
/// How long a failed request is retried. Longer than a failover takes.
const RETRY_WINDOW: Duration = Duration::from_secs(3);

/// Connection flags, shared by every command that calls a server.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Connection")]
pub(crate) struct ConnectionArgs {
    /// Server address (https://host:port, or http://host:port without TLS), or several separated by
    /// commas. Single-node commands (status, audit except hash, operator init, unseal, seal, raft join) use
    /// the first. For a Unix socket, use unix:///path.
    /// Default: https://127.0.0.1:8200. Environment: TENURE_AGENT_ADDR, VAULT_AGENT_ADDR,
    /// TENURE_ADDR or VAULT_ADDR, in that order
    #[arg(long, value_name = "URL[,URL]")]
    pub(crate) address: Option<String>,

    /// Address of an agent to use instead of -address. Environment: TENURE_AGENT_ADDR or
    /// VAULT_AGENT_ADDR
    #[arg(long, value_name = "URL")]
    pub(crate) agent_address: Option<String>,

    /// Namespace to run the command in, such as shop/eu, or root. Environment: TENURE_NAMESPACE,
    /// BAO_NAMESPACE or VAULT_NAMESPACE, in that order
    #[arg(long, visible_alias = "ns", value_name = "PATH")]
    pub(crate) namespace: Option<String>,

    /// PEM file of CA certificates to trust instead of the system's. Environment: TENURE_CACERT or
    /// VAULT_CACERT, or the PEM text itself in TENURE_CACERT_BYTES or VAULT_CACERT_BYTES
    #[arg(long, value_name = "FILE")]
    pub(crate) ca_cert: Option<String>,

    /// Directory of PEM files to trust, unless -ca-cert or its variables are set. Environment:
    /// TENURE_CAPATH or VAULT_CAPATH
    #[arg(long, value_name = "DIR")]
    pub(crate) ca_path: Option<String>,

    /// PEM file of the client certificate for mutual TLS. Environment: TENURE_CLIENT_CERT or
    /// VAULT_CLIENT_CERT
    #[arg(long, value_name = "FILE")]
    pub(crate) client_cert: Option<String>,

    /// PEM file of the private key for -client-cert. Environment: TENURE_CLIENT_KEY or
    /// VAULT_CLIENT_KEY
    #[arg(long, value_name = "FILE")]
    pub(crate) client_key: Option<String>,

    /// Name to expect in the server's certificate instead of the host in the address. Environment:
    /// TENURE_TLS_SERVER_NAME or VAULT_TLS_SERVER_NAME
    #[arg(long, value_name = "NAME")]
    pub(crate) tls_server_name: Option<String>,

    /// Accept any certificate from a loopback address. It works only if the binary is invoked as
    /// `vault`, and never for `agent` or `run`. Environment: VAULT_SKIP_VERIFY
    #[arg(long, value_name = "true|false", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) tls_skip_verify: Option<bool>,
}

/// The TLS settings from the flags and the environment.
#[derive(Debug, Default)]
pub(crate) struct TlsSettings {
    /// The path of the CA certificates. It takes precedence over `ca_pem`.
    pub(crate) ca_cert: Option<String>,
    /// The CA certificates themselves. They take precedence over `ca_path`.
    pub(crate) ca_pem: Option<String>,
    /// A directory of CA certificates.
    pub(crate) ca_path: Option<String>,
    pub(crate) client_cert: Option<String>,
    pub(crate) client_key: Option<String>,
    pub(crate) server_name: Option<String>,
    /// Whether any certificate is accepted from a loopback address.
    pub(crate) trusts_loopback: bool,
}

impl TlsSettings {
    /// Returns the CA certificates to trust as PEM text, or `None` for the system's.
    fn ca_certificates(&self, addresses: &str) -> Result<Option<Vec<u8>>, Failure> {
        let uses_tls = addresses.to_ascii_lowercase().contains("https://");
        let (path, pem) = match (&self.ca_cert, &self.ca_pem, &self.ca_path) {
            (Some(file), _, _) => (file, fs::read(file)),
            (None, None, Some(directory)) if uses_tls => {
                (directory, concatenate_files(Path::new(directory)))
            }
            (None, pem, _) => return Ok(pem.clone().map(String::into_bytes)),
        };

        match pem {
            Ok(pem) if uses_tls && pem.trim_ascii().is_empty() => Err(Failure::local(format!(
                "Error reading {path}: the CA file or directory is empty"
            ))),
            Ok(pem) => Ok(Some(pem)),
            Err(error) => Err(Failure::local(format!("Error reading {path}: {error}"))),
        }
    }

    /// Returns a transport to the nodes at these comma-separated addresses. `name` describes the
    /// settings in errors.
    pub(crate) fn http_transport(
        &self,
        name: &str,
        addresses: &str,
    ) -> Result<ApiTransport, Failure> {
        let invalid = |problem: &str| {
            Failure::local(format!("Error: {name} has invalid settings: {problem}"))
        };
        let read = |path: &Option<String>| {
            let read = |path: &String| {
                let bytes = fs::read(path).map(Zeroizing::new);
                bytes.map_err(|error| Failure::local(format!("Error reading {path}: {error}")))
            };
            path.as_ref().map(read).transpose()
        };

        let ca = self.ca_certificates(addresses)?.unwrap_or_default();

        let certificate = read(&self.client_cert)?;
        let key = read(&self.client_key)?;
        let identity = match (&certificate, &key) {
            (None, None) => None,
            (Some(certificate), Some(key)) => Some((certificate.as_slice(), key.as_slice())),
            _ => {
                return Err(invalid(
                    "a client certificate and its key must be used together",
                ));
            }
        };

        let mut nodes = Vec::new();
        for address in addresses.split(',') {
            let socket = unix_socket_path(address.trim())
                .map_err(|problem| invalid(&format!("address: {problem}")))?;
            if let Some(path) = socket {
                let url = HttpUrl::parse(UNIX_BASE_URL).map_err(invalid)?;
                nodes.push((url.base(), HttpClient::for_unix_socket(&url, path)));
                continue;
            }

            let url = HttpUrl::parse(address.trim())
                .map_err(|problem| invalid(&format!("address: {problem}")))?;
            let client = HttpClient::with_pem(
                &url,
                &ca,
                identity,
                self.server_name.clone(),
                self.trusts_loopback,
            );
            nodes.push((url.base(), client.map_err(|problem| invalid(&problem))?));
        }

        Ok(ApiTransport::new(nodes))
    }
}

/// Returns the certificates of all files under `directory`. Links to directories are not followed.
fn concatenate_files(directory: &Path) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();

    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let path = entry.path();
        if entry.file_type()?.is_dir() {
            content.extend(concatenate_files(&path)?);
        } else if path.is_file() {
            let entry = tenure_pem::directory_entry(&fs::read(&path)?);
            let named = |error| io::Error::other(format!("{}: {error}", path.display()));
            content.extend(entry.map_err(named)?.bytes());
        }
    }

    Ok(content)
}

/// Returns the timeout of each request. As in Vault, 0 selects the default.
fn deadline(env: &Env) -> Result<Duration, Failure> {
    let timeout = env.parsed("CLIENT_TIMEOUT", duration::parse)?;
    Ok(timeout
        .filter(|timeout| !timeout.is_zero())
        .unwrap_or(DEADLINE))
}

impl ConnectionArgs {
    /// Returns the addresses that the flags select, if any.
    pub(crate) fn address_from_flags(&self) -> Option<String> {
        self.agent_address.clone().or_else(|| self.address.clone())
    }

    /// Returns a client that sends the token from the environment or the token file, if there is
    /// one.
    pub(crate) fn client(&self, env: &Env, console: &mut Console) -> Result<Client, Failure> {
        self.build(
            env,
            token_file::find(env, self.address.as_deref(), console)?,
        )
    }

    /// Returns a client that sends no token.
    pub(crate) fn anonymous(&self, env: &Env) -> Result<Client, Failure> {
        self.build(env, None)
    }

    /// Returns the TLS settings. Flags take precedence over the environment.
    pub(crate) fn tls(&self, env: &Env) -> TlsSettings {
        let setting = |flag: &Option<String>, name| flag.clone().or_else(|| env.setting(name));
        TlsSettings {
            ca_cert: setting(&self.ca_cert, "CACERT"),
            ca_pem: env.setting("CACERT_BYTES"),
            ca_path: setting(&self.ca_path, "CAPATH"),
            client_cert: setting(&self.client_cert, "CLIENT_CERT"),
            client_key: setting(&self.client_key, "CLIENT_KEY"),
            server_name: setting(&self.tls_server_name, "TLS_SERVER_NAME"),
            trusts_loopback: env.is_vault()
                && skip_verify::is_requested(self, env).unwrap_or(false),
        }
    }

    /// Returns the selected namespace, such as `shop/eu/`, or an empty string for the root.
    pub(crate) fn namespace(&self, env: &Env) -> Result<String, Failure> {
        namespace::selected(self.namespace.as_deref(), env)
    }

    /// Returns the server addresses, separated by commas.
    pub(crate) fn addresses(&self, env: &Env) -> String {
        self.address_from_flags()
            .or_else(|| env.setting("AGENT_ADDR"))
            .or_else(|| env.setting("ADDR"))
            .unwrap_or_else(|| DEFAULT_ADDRESS.to_owned())
    }

    fn build(&self, env: &Env, token: Option<Secret>) -> Result<Client, Failure> {
        let addresses = self.addresses(env);
        let mut builder = Client::builder()
            .addresses(addresses.split(',').map(str::trim))
            .namespace(self.namespace(env)?)
            .deadline(deadline(env)?)
            .retry_window(RETRY_WINDOW)
            .record_request_ids();

        let read_error =
            |path: &str, error| Failure::local(format!("Error reading {path}: {error}"));
        let tls = self.tls(env);
        if let Some(pem) = tls.ca_certificates(&addresses)? {
            builder = builder.ca_pem(pem);
        }

        match (tls.client_cert, tls.client_key) {
            (None, None) => {}
            (Some(certificate), Some(key)) => {
                let pem = fs::read(&certificate);
                let pem = pem.map_err(|error| read_error(&certificate, error))?;
                let secret = fs::read(&key)
                    .map(Zeroizing::new)
                    .and_then(|bytes| text::decode(&bytes).map_err(io::Error::other))
                    .map_err(|error| read_error(&key, error))?;
                builder = builder.client_certificate(pem, Secret::new(secret.as_str()));
            }
            _ => {
                let message = "Error: -client-cert and -client-key must be used together";
                return Err(Failure::local(message));
            }
        }

        if let Some(name) = tls.server_name {
            builder = builder.tls_server_name(name);
        }
        if let Some(token) = token {
            builder = builder.token(token);
        }

        builder
            .trust_loopback(tls.trusts_loopback)
            .build()
            .map_err(|error| Failure::local(format!("Error: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn addresses_come_from_the_flag_then_the_environment_then_the_default() {
        let args = |address: Option<&str>| ConnectionArgs {
            address: address.map(str::to_owned),
            ..Default::default()
        };
        let env = Env::from_pairs(&[("VAULT_ADDR", "http://b:1")]);
        let addresses = |args: &ConnectionArgs, env: &Env| {
            let client = args.anonymous(env).unwrap();
            client.addresses().map(str::to_owned).collect::<Vec<_>>()
        };
        assert_eq!(
            addresses(&args(Some("http://a:1, http://c:2")), &env),
            ["http://a:1", "http://c:2"]
        );
        assert_eq!(addresses(&args(None), &env), ["http://b:1"]);
        let failure = args(Some("a:1,")).anonymous(&env).unwrap_err();
        assert_eq!(failure.code(), 1);
    }
}
