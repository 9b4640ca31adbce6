//! `tenure token`: manages tokens.

mod capabilities;
mod create;
pub(super) mod http_request;
mod list;
mod lookup;
mod renew;
mod revoke;
mod role;
mod tree;

use clap::{Args, Subcommand};
use tenure_client::Secret;

use super::Context;
use crate::{failure::Failure, secret_input::Source};

/// Subcommands of `tenure token`.
#[derive(Subcommand, Debug)]
pub(crate) enum TokenCommand {
    /// Create a token, by default as a child of the current token
    Create(create::CreateArgs),
    /// Print information about a token
    #[command(after_help = TOKEN_ARGUMENT_HELP)]
    Lookup(lookup::LookupArgs),
    /// Renew a token
    #[command(after_help = TOKEN_ARGUMENT_HELP)]
    Renew(renew::RenewArgs),
    /// Revoke a token and its descendants
    #[command(after_help = TOKEN_ARGUMENT_HELP)]
    Revoke(revoke::RevokeArgs),
    /// List the cluster's tokens with their origin, policies and TTL
    List(list::ListArgs),
    /// Print tokens as a tree of parents and children
    Tree(tree::TreeArgs),
    /// Write, read, list and delete token roles
    #[command(subcommand, arg_required_else_help = true)]
    Role(role::RoleCommand),
    /// Print a token's capabilities on one or more paths
    #[command(after_help = TOKEN_ARGUMENT_HELP)]
    Capabilities(capabilities::CapabilitiesArgs),
}

/// Help text on passing a token.
pub(super) const TOKEN_ARGUMENT_HELP: &str = "Passing a token as an argument prints a warning, because other users of this machine \
     can see it. Use - to read it from standard input (or a hidden prompt on a terminal), or \
     @file to read it from a file. Accessors are not secret.";

pub(crate) async fn run(command: TokenCommand, context: &mut Context<'_>) -> Result<u8, Failure> {
    match command {
        TokenCommand::Create(args) => create::run(args, context).await,
        TokenCommand::Lookup(args) => lookup::run(args, context).await,
        TokenCommand::Renew(args) => renew::run(args, context).await,
        TokenCommand::Revoke(args) => revoke::run(args, context).await,
        TokenCommand::List(args) => list::run(args, context).await,
        TokenCommand::Tree(args) => tree::run(args, context).await,
        TokenCommand::Role(command) => role::run(command, context).await,
        TokenCommand::Capabilities(args) => capabilities::run(args, context).await,
    }
}

/// Reads the token from a positional argument, which may be `-` or `@file`.
async fn token_argument(argument: &str, context: &mut Context<'_>) -> Result<Secret, Failure> {
    Source::parse(argument, "Token")?
        .read("Token", context.console)
        .await
}

/// The `-accessor` flag. In Vault it marks the positional argument as an accessor, but many guides
/// write `-accessor=<accessor>`, so both forms are accepted.
#[derive(Args, Clone, Debug)]
pub(crate) struct AccessorArgs {
    /// Treat the argument as an accessor. -accessor=ACCESSOR also works
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true",
          value_name = "ACCESSOR")]
    accessor: Option<String>,
}

impl AccessorArgs {
    /// Returns the accessor from either form, or `None` if the flag is not set.
    fn resolve<'a>(&'a self, argument: Option<&'a str>) -> Result<Option<&'a str>, Failure> {
        let accessor = match (self.accessor.as_deref(), argument) {
            (None | Some("false"), _) => return Ok(None),
            (Some("true"), argument) => argument,
            (accessor, None) => accessor,
            (Some(_), Some(_)) => {
                return Err(Failure::local(
                    "Error: specify only one accessor: -accessor=ACCESSOR or -accessor ACCESSOR",
                ));
            }
        };
        let accessor = accessor.filter(|accessor| !accessor.is_empty());
        let accessor =
            accessor.ok_or_else(|| Failure::local("Error: -accessor requires an accessor"));
        accessor.map(Some)
    }
}
