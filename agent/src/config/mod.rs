//! The agent's configuration, in HCL or JSON, with the same stanzas as Vault Agent. Each stanza is
//! parsed by the module that uses it, and assembled here. Loading reads only the configuration
//! files and opens no socket.

mod address;
mod cluster;
pub mod keys;
pub(crate) mod namespace;
mod options;

#[cfg(test)]
mod mode_tests;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tenure_core::hcl::Document;
use tenure_edge::config::{
    ConfigError, Configured, Environment, LogConfig, LogFormat, LogLevel, Section, as_bool,
    as_string, source,
};

pub use self::cluster::ClusterConfig;
pub use self::options::Options;
use crate::auth::config::AutoAuth;
use crate::auth::methods::Method;
use crate::proxy::config::{ProxyConfig, TokenUse};
use crate::spiffe::config::SpiffeConfig;
use crate::template::config::TemplateConfig;

/// The agent's complete configuration.
#[derive(Clone, Debug)]
pub struct AgentConfig {
    /// `log_level`, `log_format`.
    pub log: LogConfig,
    /// `vault` or `tenure`: how to reach the cluster.
    pub cluster: ClusterConfig,
    /// `auto_auth`: the auth method and sinks.
    pub auto_auth: Option<AutoAuth>,
    /// `listener`, `cache`, `api_proxy`: the proxy's settings.
    pub proxy: ProxyConfig,
    /// `template`, `template_config`, `env_template`, `exec`: how secrets are rendered.
    pub template: TemplateConfig,
    /// `spiffe`: the workload identity.
    pub spiffe: Option<SpiffeConfig>,
    /// `pid_file`: the file that receives the process ID.
    pub pid_file: Option<PathBuf>,
    /// `exit_after_auth`: exit once the sinks and templates are written.
    pub exit_after_auth: bool,
    /// Warnings from parsing.
    pub warnings: Vec<String>,
}

/// The settings merged from the files read so far.
#[derive(Default)]
struct Draft {
    log_level: Option<Configured<LogLevel>>,
    log_format: Option<Configured<LogFormat>>,
    cluster: cluster::Draft,
    auto_auth: Option<AutoAuth>,
    proxy: ProxyConfig,
    template: TemplateConfig,
    spiffe: Option<SpiffeConfig>,
    pid_file: Option<Configured<PathBuf>>,
    exit_after_auth: Option<Configured<bool>>,
    warnings: Vec<String>,
}

impl AgentConfig {
    /// Loads and merges all configuration files and directories. Flags override the environment,
    /// which overrides the files.
    ///
    /// # Errors
    /// A file is unreadable or invalid. The error names the file and line.
    pub fn load(options: &Options, env: &Environment) -> Result<Self, ConfigError> {
        let mut draft = Draft::default();
        for file in source::expand_paths(&options.config)? {
            let (file, document) = source::read(&file)?;
            draft.read(file, document)?;
        }
        if options.config.is_empty() {
            let (file, document) = read_from_environment(env)?;
            draft.read(file, document)?;
        }
        draft.finish(options, env)
    }

    /// Like [`Self::load`], for a configuration that is not in a file. Errors refer to it as `name`.
    pub(crate) fn parse(
        name: &str,
        text: &str,
        options: &Options,
        env: &Environment,
    ) -> Result<Self, ConfigError> {
        let (file, document) = source::parse(Path::new(name), text)?;
        let mut draft = Draft::default();
        draft.read(file, document)?;
        draft.finish(options, env)
    }

    /// Checks that the agent would have an effect. A login may spend a single-use credential, and a
    /// service would take the agent's success to mean that its secrets are there.
    ///
    /// # Errors
    /// There is nothing to write, and no request to forward.
    pub(crate) fn require_work(&self) -> Result<(), ConfigError> {
        let has_sink = self.auto_auth.iter().any(|auth| !auth.sinks.is_empty());
        let is_served = |spiffe: &SpiffeConfig| !self.exit_after_auth || spiffe.directory.is_some();
        if has_sink || !self.template.is_empty() || self.spiffe.as_ref().is_some_and(is_served) {
            return Ok(());
        }

        if self.exit_after_auth {
            return Err(ConfigError::Missing {
                key: "exit_after_auth",
                problem: "the agent has nothing to write; add a sink or a template",
            });
        }

        if self.proxy.listeners.iter().all(|one| one.metrics_only) {
            return Err(ConfigError::Missing {
                key: "-config",
                problem: "the agent has nothing to do; add a sink, a template or a listener",
            });
        }

        Ok(())
    }
}

/// Reads a base64-encoded configuration from the environment, as injected pods use (`inject`).
fn read_from_environment(env: &Environment) -> Result<(Arc<Path>, Document), ConfigError> {
    let decode = |text: &str| {
        let bytes = STANDARD.decode(text.trim()).ok();
        let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
        text.ok_or_else(|| "is not base64-encoded UTF-8 text".to_owned())
    };
    let text = options::from_env(env, "CONFIG", decode)?;
    let text = text.ok_or(ConfigError::Missing {
        key: "-config",
        problem: "is required unless TENURE_CONFIG contains a configuration",
    })?;
    source::parse(Path::new("TENURE_CONFIG"), &text)
}

/// Overrides `slot` if a later file sets the value.
fn override_with<T>(slot: &mut Option<T>, later: Option<T>) {
    if later.is_some() {
        *slot = later;
    }
}

impl Draft {
    fn read(&mut self, file: Arc<Path>, document: Document) -> Result<(), ConfigError> {
        let mut top = Section::top_level(file, document, &keys::TOP).without_empty_strings();
        let path = |value: &_| as_string(value).map(PathBuf::from);

        let level = top.parse("log_level", |value| LogLevel::parse(&as_string(value)?))?;
        override_with(&mut self.log_level, level);
        let format = top.parse("log_format", |value| LogFormat::parse(&as_string(value)?))?;
        override_with(&mut self.log_format, format);
        override_with(&mut self.pid_file, top.parse("pid_file", path)?);
        let exit = top.parse("exit_after_auth", as_bool)?;
        override_with(&mut self.exit_after_auth, exit);

        for name in ["vault", "tenure"] {
            if let Some(section) = top.block(name)? {
                self.cluster.read(section, &mut self.warnings)?;
            }
        }

        if let Some(section) = top.block("auto_auth")? {
            if self.auto_auth.is_some() {
                return Err(section.error("auto_auth", "is already defined in another file"));
            }
            self.auto_auth = Some(AutoAuth::read(section, &mut self.warnings)?);
        }

        if let Some(section) = top.block("spiffe")? {
            self.spiffe = Some(SpiffeConfig::read(section, &mut self.warnings)?);
        }

        self.proxy.read(&mut top, &mut self.warnings)?;
        self.template.read(&mut top, &mut self.warnings)?;
        top.finish(&mut self.warnings)
    }

    fn finish(mut self, options: &Options, env: &Environment) -> Result<AgentConfig, ConfigError> {
        if self.auto_auth.is_none() && self.proxy.token != TokenUse::Never {
            return Err(ConfigError::Missing {
                key: "auto_auth",
                problem: "is required when use_auto_auth_token is set",
            });
        }

        let is_wrapped = self
            .auto_auth
            .as_ref()
            .is_some_and(|auth| auth.method.wrap_ttl.is_some());
        if is_wrapped && self.proxy.token != TokenUse::Never {
            self.warnings.push(
                "use_auto_auth_token: ignored: the agent never sees its token, because the method \
                 sets wrap_ttl"
                    .to_owned(),
            );
        }

        if self.spiffe.is_some() && (self.auto_auth.is_none() || is_wrapped) {
            return Err(ConfigError::Missing {
                key: "spiffe",
                problem: "requires auto_auth, with a method that does not set wrap_ttl",
            });
        }

        self.warnings.extend(self.proxy.warnings());
        self.template.check()?;
        if self.auto_auth.is_none() && !self.template.is_empty() {
            return Err(ConfigError::Missing {
                key: "auto_auth",
                problem: "is required to render templates",
            });
        }

        let level = options::from_env(env, "LOG_LEVEL", LogLevel::parse)?;
        let format = options::from_env(env, "LOG_FORMAT", LogFormat::parse)?;
        let format = options.log_format.or(format);
        let format = format.or(self.log_format.map(|configured| configured.value));

        let method = self.auto_auth.as_ref().map(|auth| &auth.method);
        let method_namespace = method.and_then(|method| method.namespace.as_deref());
        let cluster = self
            .cluster
            .finish(options, env, method_namespace, &mut self.warnings)?;
        if let Some(auto_auth) = &mut self.auto_auth
            && let Method::Cert(method) = &mut auto_auth.method.method
        {
            method.set_default_files(cluster.client_identity.as_ref())?;
        }
        self.template
            .set_command_environment(&cluster.environment());
        self.template.settings.attempts = cluster.template_attempts();

        let exit_after_auth = options
            .exit_after_auth
            .or(self.exit_after_auth.map(|configured| configured.value))
            .unwrap_or_default();
        if exit_after_auth && self.auto_auth.is_none() && self.template.is_empty() {
            return Err(ConfigError::Missing {
                key: "exit_after_auth",
                problem: "requires auto_auth or a template",
            });
        }

        let listeners = self.proxy.addresses();
        if cluster
            .addresses
            .iter()
            .any(|address| address.is_among(&listeners))
        {
            return Err(ConfigError::Missing {
                key: "vault: address",
                problem: "is one of this agent's own listeners, so the agent would call itself. \
                     Set it to the servers' address, or unset TENURE_ADDR and VAULT_ADDR",
            });
        }

        Ok(AgentConfig {
            log: LogConfig {
                level: options
                    .log_level
                    .or(level)
                    .or(self.log_level.map(|configured| configured.value))
                    .unwrap_or(LogLevel::Info),
                // Default to the log format of Vault Agent.
                format: match format {
                    Some(LogFormat::Json) => LogFormat::Json,
                    _ => LogFormat::Agent,
                },
            },
            cluster,
            auto_auth: self.auto_auth,
            proxy: self.proxy,
            template: self.template,
            spiffe: self.spiffe,
            pid_file: self.pid_file.map(|configured| configured.value),
            exit_after_auth,
            warnings: self.warnings,
        })
    }
}
