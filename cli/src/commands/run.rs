//! `tenure run`. All logic is in the agent crate.

use std::{ffi::OsString, time::Duration};

use clap::Args;
use tenure_agent::launch::{self, Launch, LaunchError, Login};
use tenure_edge::config::LogLevel;

use super::{
    agent,
    common::{Context, parse_pairs},
};
use crate::{
    connection::ConnectionArgs,
    duration,
    failure::{Failure, code},
    token_file,
};

/// Help text on logins and exit codes.
pub(super) const HELP: &str = "\
Without -method, the command logs in with AppRole if TENURE_ROLE_ID is set. Otherwise it uses your
token, which it never revokes. These variables replace a method's credential files, and the program
inherits none of them:

  approle     TENURE_ROLE_ID, TENURE_SECRET_ID
  github      TENURE_AUTH_GITHUB_TOKEN
  jwt         TENURE_JWT
  ldap        TENURE_LDAP_PASSWORD
  token_file  TENURE_TOKEN
  userpass    TENURE_PASSWORD

Leases are renewed while the program runs, and revoked when it exits. The program gets the terminal
and this command's signals. TENURE_AGENT_ADDR is not used, because an agent shares its leases.

The exit code is the program's, or 128 plus the number of the signal that killed it. If the program
did not start, it is 1 for an invalid flag or field, 2 for a failed login or read, 126 if the program
cannot be executed, and 127 if it was not found.";

/// Flags of `tenure run`.
#[derive(Args, Clone, Debug)]
pub(crate) struct RunArgs {
    /// Set the variable NAME to a field of the secret at PATH; may be repeated
    #[arg(long, value_name = "NAME=PATH#FIELD")]
    env: Vec<String>,

    /// Set a variable for each field of the secret at PATH, named PREFIX and the field's name.
    /// Inherited variables are not overridden; may be repeated
    #[arg(long, value_name = "PREFIX=PATH")]
    env_all: Vec<String>,

    /// Restart the program when a secret changes or a lease is replaced
    #[arg(long)]
    restart: bool,

    /// Delay each restart by a random time up to this long, so that replicas do not stop together.
    /// Default: 5s
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    splay: Option<Duration>,

    /// Auth method to log in with: approle, aws, cert, github, jwt, kubernetes, ldap, token_file
    /// or userpass
    #[arg(long, value_name = "TYPE")]
    method: Option<String>,

    /// Path of the auth method. Default: its type
    #[arg(long, value_name = "PATH")]
    path: Option<String>,

    /// Setting of the auth method, as in the agent's configuration, such as role=orders; may be
    /// repeated
    #[arg(long, value_name = "KEY=VALUE")]
    login: Vec<String>,

    /// Log level: trace, debug, info, warn or error. Default: warn. Environment: TENURE_LOG_LEVEL or
    /// VAULT_LOG_LEVEL
    #[arg(long, value_name = "LEVEL", value_parser = LogLevel::parse)]
    log_level: Option<LogLevel>,

    /// Program to run, and its arguments
    #[arg(last = true, required = true, value_name = "PROGRAM")]
    command: Vec<OsString>,

    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Runs the program, and returns its exit code.
pub(super) fn run(args: RunArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let implied = context.env.setting("ROLE_ID").map(|_| "approle".to_owned());
    parse_pairs(
        "-login",
        args.login.iter().filter(|entry| entry.contains('=')),
    )?;

    let login = match args.method.or(implied) {
        Some(kind) => Login::Method {
            kind,
            mount: args.path,
            settings: args.login,
        },
        None if args.path.is_some() || !args.login.is_empty() => {
            return Err(Failure::local("Error: -path and -login require -method"));
        }
        None => {
            let Some(token) = token_file::find(
                context.env,
                args.connection.address.as_deref(),
                context.console,
            )?
            else {
                return Err(Failure::local(
                    "Error: no token was found. Run `tenure login`, set TENURE_TOKEN, or use \
                     -method",
                ));
            };
            Login::Token(token)
        }
    };

    let launch = Launch {
        options: tenure_agent::Options {
            log_level: args.log_level,
            ..agent::connection_options(args.connection)
        },
        login,
        env: args.env,
        env_all: args.env_all,
        restart: args.restart,
        splay: args.splay,
        command: args.command,
    };

    launch::run(launch).map_err(|error| {
        let code = match error {
            LaunchError::Invalid(_) => code::LOCAL,
            LaunchError::Request(_) => code::REJECTED,
            LaunchError::NotExecutable(_) => code::NOT_EXECUTABLE,
            LaunchError::NotFound(_) => code::UNKNOWN_COMMAND,
        };
        context.console.error(&format!("Error: {error}"));
        Failure::quiet(code)
    })
}
