//! `tenure print`: prints the CLI's current settings.

use clap::Subcommand;

use super::common::Context;
use crate::{
    failure::{Failure, code},
    token_file,
};

/// Subcommands of `tenure print`.
#[derive(Subcommand, Debug)]
pub(crate) enum PrintCommand {
    /// Print the current token, from the environment, the token helper or the token file
    Token,
}

pub(crate) fn run(command: &PrintCommand, context: &mut Context<'_>) -> Result<u8, Failure> {
    match command {
        PrintCommand::Token => {
            let token = token_file::find(context.env, None, context.console)?;
            let token = token.as_ref().map_or("", |token| token.expose());
            context.console.line(token)?;
        }
    }
    Ok(code::OK)
}
