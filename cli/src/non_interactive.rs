//! The `-non-interactive` flag, which every command that calls a server has.

use clap::{Arg, ArgAction, ArgMatches, Command};

const ID: &str = "non_interactive";

/// Adds the flag to a command that has the connection flags, unless it defines its own.
pub(crate) fn add_flag(command: Command, _name: &str) -> Command {
    if !has_argument(&command, "agent_address") || has_argument(&command, ID) {
        return command;
    }

    command.arg(
        Arg::new(ID)
            .long("non-interactive")
            .action(ArgAction::SetTrue)
            .help("Fail instead of prompting for a secret")
            .help_heading("Output"),
    )
}

fn has_argument(command: &Command, id: &str) -> bool {
    command.get_arguments().any(|arg| arg.get_id() == id)
}

pub(crate) fn is_set(matches: &ArgMatches) -> bool {
    match matches.subcommand() {
        Some((_, nested)) => is_set(nested),
        None => matches!(matches.try_get_one(ID), Ok(Some(true))),
    }
}
