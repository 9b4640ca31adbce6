//! The `tenure` command line. It parses arguments, calls the server through the client crate and
//! prints the response.
//!
//! The CLI leaves all validation and authorization to the server. It warns about secrets passed as
//! arguments, and must never print a secret that was not requested.

mod args;
mod commands;
mod connection;
mod console;
mod data_input;
mod dotenv;
mod duration;
mod env;
mod examples;
mod failure;
mod files;
#[doc(hidden)]
pub mod fuzz;
mod help;
mod hint;
mod interrupt;
mod namespace;
mod non_interactive;
mod output;
mod overview;
mod platform;
mod progress;
#[cfg(test)]
mod reference;
mod secret_input;
mod skip_verify;
mod suggest;
mod token_file;
mod vault_phrase;

use std::ffi::OsString;

use clap::{
    CommandFactory, FromArgMatches, Parser,
    error::{ContextKind, ContextValue, ErrorKind},
};

use crate::{
    commands::{
        Command,
        dry_run::{self, DryRun},
    },
    console::Console,
    env::Env,
    failure::{Failure, code},
    namespace::CommandScope,
};

/// A secrets server with leased tokens and credentials
#[derive(Parser, Debug)]
#[command(name = "tenure", version, propagate_version = false)]
#[command(disable_version_flag = true, arg_required_else_help = true)]
#[command(after_help = CONVENTIONS)]
struct Cli {
    /// Print the version
    #[arg(short = 'v', long, action = clap::ArgAction::Version)]
    version: (),

    #[command(subcommand)]
    command: Command,
}

/// Help text that applies to all commands.
const CONVENTIONS: &str = "\
Flags take one dash or two, and = or a space before the value: -ttl=10h, --ttl=10h, -ttl 10h and
--ttl 10h are equivalent. A boolean flag takes a value only after =, as in -force=false.

Other users of this machine can see command arguments. Passing a secret as an argument (a token,
unseal key, join token or payload) prints a warning. Use - to read it from standard input (or a
hidden prompt on a terminal), or @file. For `write` and `kv put`, use key=@file, key=- or -.

Exit codes:
  0    Success. For `tenure status`: unsealed
  1    Usage, local or connection error. For `tenure status`: any error
  2    The server rejected the request. For `tenure status`: sealed or uninitialized
  127  Unknown command
  130  Interrupted

Environment (the TENURE_ form takes precedence; an empty variable counts as unset):
  TENURE_ADDR, VAULT_ADDR                        Same as -address
  TENURE_AGENT_ADDR, VAULT_AGENT_ADDR            Agent to use instead of the servers
  TENURE_TOKEN, VAULT_TOKEN                      Token to authenticate with
  TENURE_CACERT, VAULT_CACERT                    Same as -ca-cert
  TENURE_CAPATH, VAULT_CAPATH                    Same as -ca-path
  TENURE_CLIENT_CERT, VAULT_CLIENT_CERT          Same as -client-cert
  TENURE_CLIENT_KEY, VAULT_CLIENT_KEY            Same as -client-key
  TENURE_TLS_SERVER_NAME, VAULT_TLS_SERVER_NAME  Same as -tls-server-name
  TENURE_CLIENT_TIMEOUT, VAULT_CLIENT_TIMEOUT    Timeout of a request. Default: 60s
  TENURE_FORMAT, VAULT_FORMAT                    Same as -format
  TENURE_WRAP_TTL, VAULT_WRAP_TTL                Same as -wrap-ttl
  TENURE_MFA, VAULT_MFA                          Same as -mfa
  TENURE_NAMESPACE, VAULT_NAMESPACE              Same as -namespace. BAO_NAMESPACE is read too

The namespace variables do not apply to `status`, `version-history` and `operator`, which concern a
node or the cluster. `audit`, `quota` and snapshot restores fail unless the root is selected.

If neither token variable is set, the token is read from ~/.tenure-token, which `tenure login`
writes, and then from ~/.vault-token. A token_helper in ~/.vault, or in the file that
TENURE_CONFIG_PATH or VAULT_CONFIG_PATH names, replaces both files.

If Tenure is invoked as `vault`, through a link, its only token file is ~/.vault-token, and it uses
Vault's exit codes: a connection error exits with 2, unless 2 is a result, as in `status` or `plan`.";

/// Runs the command line and returns the exit code.
pub fn main<I: IntoIterator<Item = OsString>>(argv: I) -> u8 {
    let mut console = Console::new();
    let mut root = definition();
    let line = match args::CommandLine::new(argv, &root) {
        Ok(line) => line,
        Err(failure) => return report(&failure, &mut console),
    };

    let parsed = root
        .try_get_matches_from_mut(&line.words)
        .and_then(|matches| Ok((Cli::from_arg_matches(&matches)?, matches)));
    let (cli, matches) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => return usage(&error, line.words.len(), &mut console),
    };

    if non_interactive::is_set(&matches) {
        console.forbid_prompts();
    }
    for warning in &line.warnings {
        console.error(warning);
    }

    let scope = CommandScope::from_matches(&matches);
    let env = match scope.enter(Env::process(), &mut console) {
        Ok(env) => env,
        Err(failure) => return report(&failure, &mut console),
    };

    match skip_verify::check(&root, &matches, &env) {
        Ok(warnings) => warnings.iter().for_each(|warning| console.error(warning)),
        Err(failure) => return report(&failure, &mut console),
    }

    let result = match DryRun::from_matches(&root, &matches) {
        Some(dry_run) => dry_run.run(cli.command, &env, &mut console),
        None => commands::run(cli.command, definition_without_examples, &env, &mut console),
    };
    match result.map_err(|failure| scope.explain(failure, &env)) {
        Ok(code) => code,
        Err(failure) => report(&skip_verify::explain(failure, &env), &mut console),
    }
}

/// Prints a failure and returns its exit code.
fn report(failure: &Failure, console: &mut Console) -> u8 {
    failure.report(&Env::process(), console)
}

/// Prints a clap error and returns the exit code. Help and version go to stdout, errors to stderr.
fn usage(error: &clap::Error, arg_count: usize, console: &mut Console) -> u8 {
    let text = error.render().to_string();
    let code = match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            return match console.print(&text) {
                Ok(()) => code::OK,
                Err(failure) => failure.code(),
            };
        }
        ErrorKind::InvalidSubcommand => code::UNKNOWN_COMMAND,
        // Without any arguments, exit as for an unknown command.
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand if arg_count < 2 => {
            code::UNKNOWN_COMMAND
        }
        _ => code::LOCAL,
    };

    if error.kind() == ErrorKind::UnknownArgument
        && let Some(ContextValue::String(argument)) = error.get(ContextKind::InvalidArg)
        && may_be_secret(argument)
    {
        console.error(
            "error: unexpected argument that starts with a dash (not shown, because it may be a \
             secret). Pass data as key=value; see -help for the flags",
        );
        return code;
    }

    if let Some(ContextValue::String(argument)) = error.get(ContextKind::InvalidArg)
        && let Some(failure) = secret_input::misplaced_key_share(argument)
    {
        return report(&failure, console);
    }

    console.error(text.trim_end());
    if let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) {
        let suggestions = suggest::similar_commands(&definition(), word);
        if !suggestions.is_empty() {
            console.error(&format!("\nDid you mean: {}", suggestions.join(", ")));
        }
    }

    code
}

/// Returns whether an argument starts with a dash but does not look like a flag's name.
fn may_be_secret(argument: &str) -> bool {
    let is_name = argument
        .bytes()
        .all(|byte| matches!(byte, b'a'..=b'z' | b'-' | b'_'));
    argument.starts_with('-') && argument.len() > 2 && !is_name
}

/// Returns the definition of all commands, for shell completion and generated documentation.
pub fn definition() -> clap::Command {
    overview::add_to_help(examples::add_to_help(definition_without_examples()))
}

/// Like [`definition`], for documents that format the examples themselves.
fn definition_without_examples() -> clap::Command {
    let root = help::map_leaves(Cli::command(), "tenure", &non_interactive::add_flag);
    let root = help::map_leaves(root, "tenure", &namespace::hide_unused_flag);
    help::map_leaves(root, "tenure", &dry_run::add_flags)
}
