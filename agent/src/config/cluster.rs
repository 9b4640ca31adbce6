//! The `vault` stanza, also accepted as `tenure`: the cluster's addresses and TLS settings.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use tenure_client::{Builder, Client, Secret};
use tenure_core::hcl::NodeKind;
use tenure_edge::config::{
    ApiUrl, ConfigError, Environment, HostPort, Section, Value, as_bool, as_string, defaults,
};

use super::address::ServerAddress;
use super::options::{Options, from_env};
use super::{keys, namespace, override_with};
use crate::limits::CLUSTER_CALL_MS_MAX;
use crate::limits::TEMPLATE_ATTEMPTS;

/// How the agent connects to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterConfig {
    /// `address`: one or more URLs, tried in order.
    pub addresses: Vec<ServerAddress>,
    /// The namespace of templates and the proxy, such as `shop/eu/`. The root's path is empty.
    pub namespace: String,
    /// The namespace of logins: `namespace`, or one of its ancestors.
    pub login_namespace: String,
    /// `ca_cert`: a PEM file of CA certificates.
    pub ca_cert: Option<PathBuf>,
    /// `ca_path`: a directory of such files.
    pub ca_path: Option<PathBuf>,
    /// `TENURE_CACERT_BYTES`: PEM CA certificates, used if neither of those is set.
    pub ca_pem: Option<String>,
    /// `client_cert`, `client_key`: the client certificate for mutual TLS.
    pub client_identity: Option<(PathBuf, PathBuf)>,
    /// `tls_server_name`: the name to verify in the servers' certificates.
    pub tls_server_name: Option<String>,
    /// `retry { num_retries }`. A negative number disables retries, and 0 selects the defaults.
    pub num_retries: i64,
}

/// The cluster settings merged from the files read so far.
#[derive(Default)]
pub(super) struct Draft {
    addresses: Option<Vec<ServerAddress>>,
    namespace: Option<String>,
    ca_cert: Option<PathBuf>,
    ca_path: Option<PathBuf>,
    client_cert: Option<PathBuf>,
    client_key: Option<PathBuf>,
    tls_server_name: Option<String>,
    num_retries: Option<i64>,
    skip_verify: Option<bool>,
}

impl Draft {
    pub(super) fn read(
        &mut self,
        section: Section,
        warnings: &mut Vec<String>,
    ) -> Result<(), ConfigError> {
        let mut section = section.with_table(&keys::CLUSTER).without_empty_strings();
        if let Some(configured) = section.parse("address", parse_addresses)? {
            self.addresses = Some(configured.value);
        }

        override_with(&mut self.namespace, namespace::read(&mut section)?);

        for (key, slot) in [
            ("ca_cert", &mut self.ca_cert),
            ("ca_path", &mut self.ca_path),
            ("client_cert", &mut self.client_cert),
            ("client_key", &mut self.client_key),
        ] {
            let path = section.parse(key, |value| as_string(value).map(PathBuf::from))?;
            override_with(slot, path.map(|configured| configured.value));
        }

        let name = section.parse("tls_server_name", as_string)?;
        override_with(
            &mut self.tls_server_name,
            name.map(|configured| configured.value),
        );

        let skip_verify = section.parse("tls_skip_verify", as_bool)?;
        override_with(
            &mut self.skip_verify,
            skip_verify.map(|configured| configured.value),
        );

        if let Some(retry) = section.block("retry")? {
            let mut retry = retry.with_table(&keys::RETRY);
            let retries = retry.parse("num_retries", parse_integer)?;
            override_with(
                &mut self.num_retries,
                retries.map(|configured| configured.value),
            );
            retry.finish(warnings)?;
        }

        section.finish(warnings)
    }

    pub(super) fn finish(
        self,
        options: &Options,
        env: &Environment,
        method_namespace: Option<&str>,
        warnings: &mut Vec<String>,
    ) -> Result<ClusterConfig, ConfigError> {
        let configured = self.namespace.as_deref();
        let namespaces = namespace::select(options, env, method_namespace, configured, warnings)?;

        let path = |variable| from_env(env, variable, |text| Ok(PathBuf::from(text)));
        let parse_flag = |text: &str| {
            Ok(!matches!(
                text,
                "0" | "f" | "F" | "false" | "False" | "FALSE"
            ))
        };
        let skip_verify = match from_env(env, "SKIP_VERIFY", parse_flag)? {
            _ if options.tls_skip_verify => Some("-tls-skip-verify"),
            Some(skip) => skip.then_some("TENURE_SKIP_VERIFY, VAULT_SKIP_VERIFY"),
            None => self
                .skip_verify
                .unwrap_or_default()
                .then_some("vault: tls_skip_verify"),
        };

        let client_cert = options.client_cert.clone().or(path("CLIENT_CERT")?);
        let client_key = options.client_key.clone().or(path("CLIENT_KEY")?);
        let client_identity = match (
            client_cert.or(self.client_cert),
            client_key.or(self.client_key),
        ) {
            (None, None) => None,
            (Some(certificate), Some(key)) => Some((certificate, key)),
            _ => {
                return Err(ConfigError::Missing {
                    key: "vault: client_cert, client_key",
                    problem: "must be set together",
                });
            }
        };

        let overridden = match &options.address {
            Some(text) => {
                let overridden = parse_address_list(text);
                Some(overridden.map_err(|problem| ConfigError::File {
                    path: PathBuf::from("-address"),
                    problem,
                })?)
            }
            None => from_env(env, "ADDR", parse_address_list)?,
        };

        let default_addresses = || {
            let host = HostPort::new("127.0.0.1", defaults::API_PORT);
            host.map(|host| vec![ServerAddress::Tcp(ApiUrl::new(true, host))])
                .unwrap_or_default()
        };
        let addresses = overridden
            .or(self.addresses)
            .unwrap_or_else(default_addresses);

        match skip_verify {
            Some(key) if addresses.iter().any(ServerAddress::is_tls) => {
                return Err(ConfigError::Missing {
                    key,
                    problem: "not supported: certificate verification cannot be disabled; set ca_cert to the CA certificate instead",
                });
            }
            Some(key) => warnings.push(format!("{key}: ignored: no server address uses TLS")),
            None => {}
        }

        let parse_string = |text: &str| Ok(text.to_owned());
        let tls_server_name = options.tls_server_name.clone();
        Ok(ClusterConfig {
            addresses,
            namespace: namespaces.secrets,
            login_namespace: namespaces.login,
            ca_cert: options.ca_cert.clone().or(path("CACERT")?).or(self.ca_cert),
            ca_path: options.ca_path.clone().or(path("CAPATH")?).or(self.ca_path),
            ca_pem: from_env(env, "CACERT_BYTES", parse_string)?,
            client_identity,
            tls_server_name: tls_server_name
                .or(from_env(env, "TLS_SERVER_NAME", parse_string)?)
                .or(self.tls_server_name),
            num_retries: self.num_retries.unwrap_or_default(),
        })
    }
}

fn parse_integer(value: &Value) -> Result<i64, String> {
    let text = as_string(value)?;
    text.trim()
        .parse()
        .map_err(|_| format!("{text:?} is not an integer"))
}

fn parse_addresses(value: &Value) -> Result<Vec<ServerAddress>, String> {
    let NodeKind::List(elements, _) = &value.kind else {
        return parse_address_list(&as_string(value)?);
    };
    let parse_element = |element: &_| -> Result<ServerAddress, String> {
        let element: &tenure_core::hcl::Element = element;
        ServerAddress::parse(&as_string(&element.node)?)
    };
    let urls: Vec<_> = elements
        .iter()
        .map(parse_element)
        .collect::<Result<_, _>>()?;
    if urls.is_empty() {
        Err("must not be empty".to_owned())
    } else {
        Ok(urls)
    }
}

fn parse_address_list(text: &str) -> Result<Vec<ServerAddress>, String> {
    text.split(',')
        .map(|one| ServerAddress::parse(one.trim()))
        .collect()
}

impl ClusterConfig {
    /// Returns the number of attempts to read a template's secret before `exit_on_retry_failure` applies.
    pub(super) fn template_attempts(&self) -> u32 {
        match self.num_retries {
            ..0 => 1,
            0 => TEMPLATE_ATTEMPTS,
            retries => u32::try_from(retries).unwrap_or(u32::MAX).saturating_add(1),
        }
    }

    /// Creates a client without a token, reading the certificate files. Must be called inside a
    /// Tokio runtime.
    ///
    /// # Errors
    /// A file is unreadable or contains no certificate.
    pub fn client(&self) -> Result<Client, String> {
        let addresses = self.addresses.iter().map(ToString::to_string);
        let mut builder = Client::builder()
            .addresses(addresses)
            .namespace(self.namespace.as_str())
            .deadline(Duration::from_millis(CLUSTER_CALL_MS_MAX));
        if self.num_retries < 0 {
            builder = builder.retry_window(Duration::ZERO);
        }
        self.with_tls(builder)?
            .build()
            .map_err(|error| error.to_string())
    }

    /// Returns the variables with which a template's command can reach the cluster, as in Vault Agent.
    pub(crate) fn environment(&self) -> Vec<(&'static str, OsString)> {
        let variables = [
            (
                "VAULT_ADDR",
                self.addresses
                    .first()
                    .map(|address| address.to_string().into()),
            ),
            ("VAULT_CACERT", self.ca_cert.clone().map(OsString::from)),
            ("VAULT_CAPATH", self.ca_path.clone().map(OsString::from)),
            (
                "VAULT_TLS_SERVER_NAME",
                self.tls_server_name.clone().map(OsString::from),
            ),
        ];
        variables
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
            .chain(namespace::variables(&self.namespace))
            .collect()
    }

    /// Returns the modification time of each certificate file.
    pub(crate) fn certificate_mtimes(&self) -> Vec<Option<SystemTime>> {
        let identity = self
            .client_identity
            .iter()
            .flat_map(|(certificate, key)| [certificate, key]);
        self.ca_cert
            .iter()
            .chain(&self.ca_path)
            .chain(identity)
            .map(|file| std::fs::metadata(file).ok()?.modified().ok())
            .collect()
    }

    fn with_tls(&self, mut builder: Builder) -> Result<Builder, String> {
        let mut ca_bundle = Vec::new();
        if let Some(file) = &self.ca_cert {
            ca_bundle.extend(read(file)?);
        }

        if let Some(dir) = &self.ca_path {
            let unreadable = |error| format!("{}: {error}", dir.display());
            for entry in std::fs::read_dir(dir).map_err(unreadable)? {
                let path = entry.map_err(unreadable)?.path();
                if path.is_file() {
                    ca_bundle.push(b'\n');
                    let entry = tenure_pem::directory_entry(&read(&path)?);
                    let entry = entry.map_err(|error| format!("{}: {error}", path.display()))?;
                    ca_bundle.extend(entry.bytes());
                }
            }
        }

        if let (true, Some(pem)) = (ca_bundle.is_empty(), &self.ca_pem) {
            ca_bundle.extend(pem.bytes());
        }
        if !ca_bundle.is_empty() {
            builder = builder.ca_pem(ca_bundle);
        } else if let Some(path) = self.ca_cert.as_ref().or(self.ca_path.as_ref())
            && self.addresses.iter().any(ServerAddress::is_tls)
        {
            // The client would trust the system's CAs instead.
            return Err(format!(
                "{}: the CA file or directory is empty",
                path.display()
            ));
        }

        if let Some((certificate, key)) = &self.client_identity {
            let key = String::from_utf8(read(key)?)
                .map_err(|_| format!("{}: not a PEM file", key.display()))?;
            builder = builder.client_certificate(read(certificate)?, Secret::new(key));
        }

        Ok(match &self.tls_server_name {
            Some(name) => builder.tls_server_name(name),
            None => builder,
        })
    }
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()))
}
