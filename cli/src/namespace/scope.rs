//! Defines which commands use the selected namespace. A command that is not listed here does.

use clap::{ArgMatches, Command};

use super::selection::{FLAG, Selection};
use crate::{
    console::Console,
    env::Env,
    failure::{Failure, code},
};

/// The ID of `-namespace` in the connection flags.
const FLAG_ID: &str = "namespace";

/// The effect of a selected namespace on a command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// The command runs in the namespace.
    Namespace,
    /// The same, but the command has its own rules for selecting it.
    OwnSelection,
    /// The command describes a node or the cluster. It ignores the variables and warns about the flag.
    Status,
    /// The command manages a node or the cluster. It ignores the variables and rejects the flag.
    Cluster,
    /// The same, with a warning about a variable, which a user could expect to narrow the command.
    ClusterWithWarning,
    /// The command rejects both, because a user could expect it to affect only the namespace.
    RootOnly,
}

impl Scope {
    /// Returns the scope of a command such as `tenure kv get`.
    fn for_command(name: &str) -> Self {
        match Vec::from_iter(name.split(' ').skip(1)).as_slice() {
            ["audit" | "quota", ..] | ["operator", "raft", "snapshot", "restore"] => Self::RootOnly,
            ["operator", "seal" | "rotate" | "rekey" | "generate-root"]
            | ["operator", "raft", "snapshot", "save"] => Self::ClusterWithWarning,
            ["operator" | "server", ..] => Self::Cluster,
            ["status" | "version-history"] => Self::Status,
            ["agent" | "migrate"] => Self::OwnSelection,
            _ => Self::Namespace,
        }
    }
}

/// Hides `-namespace` in the help of a command that does not run in a namespace.
pub(crate) fn hide_unused_flag(command: Command, name: &str) -> Command {
    if matches!(
        Scope::for_command(name),
        Scope::Namespace | Scope::OwnSelection
    ) {
        return command;
    }

    command.mut_args(|arg| {
        if arg.get_id() == FLAG_ID {
            arg.hide(true)
        } else {
            arg
        }
    })
}

/// The scope of the command that is being run, and its `-namespace` flag.
pub(crate) struct CommandScope<'a> {
    name: String,
    scope: Scope,
    flag: Option<&'a str>,
}

impl<'a> CommandScope<'a> {
    pub(crate) fn from_matches(mut matches: &'a ArgMatches) -> Self {
        let mut name = "tenure".to_owned();
        while let Some((word, nested)) = matches.subcommand() {
            name = format!("{name} {word}");
            matches = nested;
        }

        let flag = matches.try_get_one::<String>(FLAG_ID).ok().flatten();
        Self {
            scope: Scope::for_command(&name),
            flag: flag.map(String::as_str),
            name,
        }
    }

    /// Returns the environment to run the command in. Fails if the command rejects the namespace.
    pub(crate) fn enter(&self, env: Env, console: &mut Console) -> Result<Env, Failure> {
        let selection = match self.scope {
            Scope::Namespace | Scope::OwnSelection => return Ok(env),
            Scope::Status | Scope::Cluster if self.flag.is_none() => None,
            Scope::ClusterWithWarning if self.flag.is_none() => {
                Selection::find(None, &env).unwrap_or_default()
            }
            _ => Selection::find(self.flag, &env)?,
        };

        if let Some(Selection { path, source }) = selection {
            let name = &self.name;
            let is_ignored = match self.scope {
                Scope::Status => true,
                Scope::ClusterWithWarning => self.flag.is_none(),
                _ => false,
            };

            if !is_ignored {
                return Err(Failure::local(format!(
                    "Error: {source} selects {path}, but `{name}` is available only in the root \
                     namespace. Nothing was changed. To run it there, use {FLAG}=root"
                )));
            }

            console.error(&format!(
                "WARNING! {source} is ignored: `{name}` applies to all namespaces"
            ));
        }

        Ok(env.cluster_wide())
    }

    /// Adds the namespace and its source to the failure of a rejected request.
    pub(crate) fn explain(&self, failure: Failure, env: &Env) -> Failure {
        if self.scope != Scope::Namespace || failure.code() != code::REJECTED {
            return failure;
        }
        let Ok(Some(Selection { path, source })) = Selection::find(self.flag, env) else {
            return failure;
        };

        let mut note = format!("Namespace: {path} (from {source}).");
        let suggests_command = failure.message().unwrap_or_default().contains("`tenure ");
        if suggests_command && self.flag.is_some() {
            note.push_str(" Pass the same flag to other commands for this namespace.");
        }

        failure.with_note(&note)
    }
}
