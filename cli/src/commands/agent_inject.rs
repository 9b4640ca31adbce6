//! `tenure agent-inject`. All logic is in the agent crate, whose annotation table also defines the
//! flags for pod defaults.

use std::path::PathBuf;

use clap::{Arg, ArgMatches, Args, FromArgMatches};
use tenure_agent::inject::annotation::ValueType;
use tenure_agent::inject::values::Defaults;
use tenure_agent::inject::{InjectorOptions, serve, table};
use tenure_edge::config::{LogConfig, LogFormat, LogLevel};

use crate::failure::{Failure, code};

/// Help text.
pub(super) const HELP: &str = "Adds an agent to each pod that requests one with annotations. The flags and \
     environment variables match vault-k8s; flags take precedence. The TLS certificate is \
     reloaded when it changes. See deploy/kubernetes/agent for the manifests and \
     docs/reference/injector.md for the annotations.";

/// Flags of `tenure agent-inject`.
#[derive(Args, Clone, Debug)]
pub(crate) struct AgentInjectArgs {
    /// Address to listen on; :8080 listens on all interfaces
    #[arg(long, value_name = "HOST:PORT", default_value = ":8080")]
    #[arg(env = "AGENT_INJECT_LISTEN", hide_env_values = true)]
    listen: String,

    /// PEM file of the certificate to present to the Kubernetes API server
    #[arg(long, value_name = "FILE", env = "AGENT_INJECT_TLS_CERT_FILE")]
    #[arg(hide_env_values = true)]
    tls_cert_file: PathBuf,

    /// PEM file of the certificate's private key
    #[arg(long, value_name = "FILE", env = "AGENT_INJECT_TLS_KEY_FILE")]
    #[arg(hide_env_values = true)]
    tls_key_file: PathBuf,

    /// PEM file of the cluster's CA certificates, to pass to agents. Unlike -vault-cacert-bytes, a
    /// change needs no restart
    #[arg(long, value_name = "FILE", env = "AGENT_INJECT_VAULT_CACERT_FILE")]
    #[arg(hide_env_values = true)]
    vault_cacert_file: Option<PathBuf>,

    /// Log level: trace, debug, info, warn or error
    #[arg(long, value_name = "LEVEL", value_parser = LogLevel::parse, default_value = "info")]
    #[arg(env = "AGENT_INJECT_LOG_LEVEL", hide_env_values = true)]
    log_level: LogLevel,

    /// Log format: standard or json
    #[arg(long, value_name = "FORMAT", value_parser = LogFormat::parse, default_value = "standard")]
    #[arg(env = "AGENT_INJECT_LOG_FORMAT", hide_env_values = true)]
    log_format: LogFormat,

    #[command(flatten)]
    pods: PodArgs,
}

/// Defaults for pods that do not set the corresponding annotation.
#[derive(Clone, Debug)]
struct PodArgs(Defaults);

impl Args for PodArgs {
    fn augment_args(command: clap::Command) -> clap::Command {
        let flags = table::ALL.iter().filter_map(|annotation| {
            let (flag, variable) = annotation.flag?;
            let default = match annotation.default {
                "" => String::new(),
                default => format!(". Default: {default}"),
            };
            let about = annotation.about.trim_end_matches('.').replace('`', "");
            let value_type = annotation.value_type;

            let arg = Arg::new(flag)
                .long(flag)
                .help(format!("{about}{default}. Annotation: {}", annotation.name))
                .env(variable)
                .hide_env_values(true)
                .help_heading("Pod defaults")
                .value_parser(move |value: &str| match value {
                    // An empty variable counts as unset.
                    "" => Ok(String::new()),
                    value => value_type.check(value).map(|()| value.to_owned()),
                });

            Some(match value_type {
                ValueType::Flag => arg
                    .value_name("BOOL")
                    .num_args(0..=1)
                    .require_equals(true)
                    .default_missing_value("true"),
                _ => arg.value_name("VALUE"),
            })
        });

        command.args(flags)
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for PodArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut defaults = Defaults::default();
        for annotation in table::ALL {
            let value = annotation
                .flag
                .and_then(|(flag, _)| matches.get_one::<String>(flag));
            let set = defaults.set(annotation, value.map_or("", String::as_str));
            set.map_err(|error| clap::Error::raw(clap::error::ErrorKind::InvalidValue, error))?;
        }
        Ok(Self(defaults))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Runs the webhook until it stops, and returns the exit code.
pub(super) fn run(args: AgentInjectArgs) -> Result<u8, Failure> {
    let result = serve(InjectorOptions {
        listen: args.listen,
        cert_file: args.tls_cert_file,
        key_file: args.tls_key_file,
        ca_file: args.vault_cacert_file,
        log: LogConfig {
            level: args.log_level,
            format: args.log_format,
        },
        defaults: args.pods.0,
    });
    result.map_err(|error| Failure::local(format!("Error: {error}")))?;
    Ok(code::OK)
}
