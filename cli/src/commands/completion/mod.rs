//! `tenure completion`: prints a shell completion script.
//!
//! clap knows long flags only with two dashes, so each shell's module adds the single-dash form.

mod bash;
mod fish;
mod zsh;

use clap::{Args, Command, ValueEnum};
use clap_complete::Generator;

use super::common::Context;
use crate::{
    examples,
    failure::{Failure, code},
    help::{summary, visible_subcommands},
};

/// Flags of `tenure completion`.
#[derive(Args, Clone, Debug)]
pub(crate) struct CompletionArgs {
    /// Shell to print the script for
    #[arg(value_enum)]
    shell: Shell,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

pub(crate) fn run(
    args: &CompletionArgs,
    definition: Command,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let root = completed_commands(&examples::add_to_help(definition));
    let script = match args.shell {
        Shell::Bash => bash::script(&generate(clap_complete::aot::Bash, &root)?),
        Shell::Zsh => zsh::script(&generate(clap_complete::aot::Zsh, &root)?),
        Shell::Fish => fish::script(&root),
    };
    context.console.print(&script)?;
    Ok(code::OK)
}

/// Returns the visible commands with one-sentence descriptions. The root is rebuilt because
/// `clap_complete` would also offer hidden commands.
fn completed_commands(definition: &Command) -> Command {
    let root = Command::new("tenure")
        .bin_name("tenure")
        .version(env!("CARGO_PKG_VERSION"))
        .disable_version_flag(true)
        .disable_help_subcommand(true)
        .args(definition.get_arguments().cloned())
        .subcommands(visible_subcommands(definition).cloned());
    let mut root = shorten_help(root);
    root.build();
    root
}

fn shorten_help(command: Command) -> Command {
    let about = summary(command.get_about());
    let command = command.about(about).mut_args(|arg| {
        let help = summary(arg.get_help());
        arg.help(help)
    });
    command.mut_subcommands(shorten_help)
}

fn generate(shell: impl Generator, root: &Command) -> Result<String, Failure> {
    let mut script = Vec::new();
    shell
        .try_generate(root, &mut script)
        .map_err(|error| Failure::local(format!("Error generating the script: {error}")))?;
    Ok(String::from_utf8_lossy(&script).into_owned())
}
