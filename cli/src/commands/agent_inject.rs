//! `tenure agent-inject`: hands over to the agent crate. Its flags for pods are those that the list of
//! annotations names.

use std::path::PathBuf;

use clap::{Arg, ArgMatches, Args, FromArgMatches};
use tenure_agent::inject::annotation::Takes;
use tenure_agent::inject::values::Defaults;
use tenure_agent::inject::{InjectorOptions, serve, table};
use tenure_edge::config::{LogConfig, LogFormat, LogLevel};

use crate::failure::{Failure, code};

/// How it is used.
pub(super) const HELP: &str = "\
Answers the API server of a Kubernetes cluster: pods that ask for an agent by their annotations get one. The flags are
those of vault-k8s, and so are the variables of the environment, which count where a flag isn't given. The certificate
is read again when it changes. deploy/kubernetes/agent has the manifests, docs/agent-kubernetes.md the annotations.";

/// Flags of `tenure agent-inject`.
#[derive(Args, Clone, Debug)]
pub(crate) struct AgentInjectArgs {
    /// Address to listen on; :8080 is every address of the machine
    #[arg(long, value_name = "HOST:PORT", default_value = ":8080")]
    #[arg(env = "AGENT_INJECT_LISTEN", hide_env_values = true)]
    listen: String,

    /// File of the certificate that the API server sees (PEM)
    #[arg(long, value_name = "FILE", env = "AGENT_INJECT_TLS_CERT_FILE")]
    #[arg(hide_env_values = true)]
    tls_cert_file: PathBuf,

    /// File of its private key (PEM)
    #[arg(long, value_name = "FILE", env = "AGENT_INJECT_TLS_KEY_FILE")]
    #[arg(hide_env_values = true)]
    tls_key_file: PathBuf,

    /// How much is logged: trace, debug, info, warn or error
    #[arg(long, value_name = "LEVEL", value_parser = LogLevel::parse, default_value = "info")]
    #[arg(env = "AGENT_INJECT_LOG_LEVEL", hide_env_values = true)]
    log_level: LogLevel,

    /// How it is logged: standard or json
    #[arg(long, value_name = "FORMAT", value_parser = LogFormat::parse, default_value = "standard")]
    #[arg(env = "AGENT_INJECT_LOG_FORMAT", hide_env_values = true)]
    log_format: LogFormat,

    #[command(flatten)]
    pods: PodArgs,
}

/// What counts for pods that don't say it by an annotation.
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
            let takes = annotation.takes;
            let arg = Arg::new(flag)
                .long(flag)
                .help(format!("{about}{default}. Annotation: {}", annotation.name))
                .env(variable)
                .hide_env_values(true)
                .help_heading("Pods that say nothing else")
                .value_parser(move |value: &str| match value {
                    // A variable that is set to nothing counts as not set.
                    "" => Ok(String::new()),
                    value => takes.check(value).map(|()| value.to_owned()),
                });
            Some(match takes {
                Takes::Flag => arg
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

/// Answers until it is told to stop, and gives the exit code.
pub(super) fn run(args: AgentInjectArgs) -> Result<u8, Failure> {
    let done = serve(InjectorOptions {
        listen: args.listen,
        cert_file: args.tls_cert_file,
        key_file: args.tls_key_file,
        log: LogConfig {
            level: args.log_level,
            format: args.log_format,
        },
        defaults: args.pods.0,
    });
    done.map_err(|error| Failure::local(format!("Error: {error}")))?;
    Ok(code::OK)
}
