//! The help of `tenure` itself: how to try it, and its commands in groups.
//!
//! clap has no headings for subcommands, so this help has its own template. Man pages, completions
//! and the CLI reference do not use the template.

use clap::Command;

const INTRODUCTION: &str = if cfg!(feature = "server") {
    "\
To try Tenure, start a dev server, which discards its data when it exits:
  tenure server -dev

Then store and read a secret in another terminal:
  export TENURE_ADDR=http://127.0.0.1:8200
  tenure kv put secret/app password=abc
  tenure kv get secret/app"
} else {
    "\
This client build has no server. To try Tenure, start a dev server with the full build for Linux:
  tenure server -dev"
};

/// The headings, each with the names of its commands, in the order of the help.
const GROUPS: &[(&str, &[&str])] = &[
    (
        "Read and write secrets",
        &[
            "kv", "read", "write", "patch", "list", "scan", "delete", "unwrap", "ssh", "transit",
        ],
    ),
    (
        "Log in and manage access",
        &["login", "token", "lease", "policy", "auth", "mfa", "access"],
    ),
    (
        "Deliver secrets to programs",
        &["run", "agent", "agent-inject"],
    ),
    (
        "Configure a cluster",
        &["secrets", "namespace", "quota", "plan", "apply", "export"],
    ),
    (
        "Operate a cluster",
        &[
            "server",
            "status",
            "operator",
            "audit",
            "migrate",
            "version-history",
        ],
    ),
    (
        "Other commands",
        &["path-help", "print", "completion", "version"],
    ),
];

/// Replaces the flat list of commands in the help of `root` by the introduction and the groups.
pub(crate) fn add_to_help(root: Command) -> Command {
    let groups: Vec<_> = GROUPS
        .iter()
        .map(|(heading, names)| format!("{heading}:\n{}", list_commands(&root, names)))
        .collect();

    root.help_template(format!(
        "{{about}}\n\n{INTRODUCTION}\n\n{{usage-heading}} {{usage}}\n\n{}\n\
         For a command's flags and examples, add -help to it, or run `tenure help COMMAND`.\n\n\
         Options:\n{{options}}{{after-help}}",
        groups.join("\n")
    ))
}

/// Returns the names and descriptions of these subcommands of `root`, aligned and wrapped by clap.
fn list_commands(root: &Command, names: &[&'static str]) -> String {
    let commands = names.iter().filter_map(|&name| {
        let about = root.find_subcommand(name)?.get_about()?;
        Some(Command::new(name).about(about.clone()))
    });

    Command::new("group")
        .subcommands(commands)
        .disable_help_subcommand(true)
        .help_template("{subcommands}")
        .render_help()
        .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::help::visible_subcommands;

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let root = crate::definition();
        let mut visible = Vec::from_iter(visible_subcommands(&root).map(Command::get_name));
        let mut grouped = Vec::from_iter(GROUPS.iter().flat_map(|(_, names)| *names).copied());

        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, visible);
    }

    #[test]
    fn help_describes_every_command_after_the_introduction() {
        let single_spaced = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
        let mut root = crate::definition();
        let help = root.render_help().to_string();
        let (introduction, commands) = help.split_once("Usage:").unwrap();
        let commands = single_spaced(commands);

        assert!(introduction.contains("\n  tenure server -dev\n"), "{help}");
        for command in visible_subcommands(&root) {
            let entry = format!("{} {}", command.get_name(), command.get_about().unwrap());
            assert!(commands.contains(&entry), "missing: {entry}\n{help}");
        }
    }
}
