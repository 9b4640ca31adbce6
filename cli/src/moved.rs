//! Suggests commands for an unknown name. Early Vault versions used `vault revoke` and `vault
//! token-create`, and users also look for commands in the wrong group.

use clap::Command;

/// Returns the full names of the commands that end in `word`, treating its dashes as spaces.
pub(crate) fn commands_like(program: &Command, word: &str) -> Vec<String> {
    let mut found = Vec::new();
    search(program, program.get_name(), word, &mut found);
    found
}

fn search(group: &Command, above: &str, word: &str, found: &mut Vec<String>) {
    for command in group
        .get_subcommands()
        .filter(|command| !command.is_hide_set())
    {
        let name = format!("{above} {}", command.get_name());
        if command.get_name() == word || name.ends_with(&format!(" {}", word.replace('-', " "))) {
            found.push(name.clone());
        }
        search(command, &name, word, found);
    }
}

#[cfg(test)]
mod tests {
    use super::commands_like;

    #[test]
    fn older_names_lead_to_the_command() {
        let program = crate::definition();
        let there = |word: &str| commands_like(&program, word).join(", ");
        assert_eq!(there("revoke"), "tenure token revoke, tenure lease revoke");
        assert_eq!(there("token-create"), "tenure token create");
        assert_eq!(there("unseal"), "tenure operator unseal");
        assert_eq!(there("frobnicate"), "");
    }
}
