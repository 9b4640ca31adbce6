//! Suggests commands for an unknown name. Early Vault versions used `vault revoke` and `vault
//! token-create`, and users also look for commands in the wrong group.

use clap::Command;

/// Returns the full names of the commands that end in `word`, treating its dashes as spaces.
pub(crate) fn similar_commands(program: &Command, word: &str) -> Vec<String> {
    let mut found = Vec::new();
    search(program, program.get_name(), word, &mut found);
    found
}

fn search(group: &Command, parent_name: &str, word: &str, found: &mut Vec<String>) {
    for command in group
        .get_subcommands()
        .filter(|command| !command.is_hide_set())
    {
        let name = format!("{parent_name} {}", command.get_name());
        if command.get_name() == word || name.ends_with(&format!(" {}", word.replace('-', " "))) {
            found.push(name.clone());
        }
        search(command, &name, word, found);
    }
}

#[cfg(test)]
mod tests {
    use super::similar_commands;

    #[test]
    fn legacy_names_suggest_the_current_command() {
        let program = crate::definition();
        let suggest = |word: &str| similar_commands(&program, word).join(", ");
        assert_eq!(
            suggest("revoke"),
            "tenure token revoke, tenure lease revoke"
        );
        assert_eq!(suggest("token-create"), "tenure token create");
        assert_eq!(suggest("unseal"), "tenure operator unseal");
        assert_eq!(suggest("frobnicate"), "");
    }
}
