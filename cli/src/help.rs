//! Helpers for walking the command definitions, shared by completion and generated documentation.

use clap::Command;

/// Returns the subcommands that users see: neither hidden nor clap's generated `help`.
pub(crate) fn visible_subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    let has_generated_help = !command.is_disable_help_subcommand_set();
    command.get_subcommands().filter(move |subcommand| {
        !(subcommand.is_hide_set() || has_generated_help && subcommand.get_name() == "help")
    })
}

/// Returns `root` and its visible descendants in help order, each with its full name, such as
/// `tenure kv get`.
pub(crate) fn all_commands(root: &Command) -> Vec<(String, &Command)> {
    let mut commands = vec![(root.get_name().to_owned(), root)];
    for subcommand in visible_subcommands(root) {
        let nested = all_commands(subcommand).into_iter();
        commands.extend(nested.map(|(name, found)| (format!("{} {name}", root.get_name()), found)));
    }
    commands
}

/// Applies `update` to every command without subcommands. It receives the command's full name.
pub(crate) fn map_leaves(
    command: Command,
    name: &str,
    update: &impl Fn(Command, &str) -> Command,
) -> Command {
    if !command.has_subcommands() {
        return update(command, name);
    }
    command.mut_subcommands(|subcommand| {
        let name = format!("{name} {}", subcommand.get_name());
        map_leaves(subcommand, &name, update)
    })
}

/// Returns the first sentence of a help text, without its period.
pub(crate) fn summary(help: Option<&clap::builder::StyledStr>) -> String {
    let help = help.map(ToString::to_string).unwrap_or_default();
    let sentence = help.split(". ").next().unwrap_or_default();
    sentence.trim_end_matches('.').to_owned()
}

/// A paragraph of a command's notes (clap's `after_help`).
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Block {
    /// Prose, with its lines joined.
    Text(String),
    /// Indented lines whose layout matters, without the two-space indent.
    Verbatim(Vec<String>),
}

/// Splits a command's notes into prose and indented blocks.
pub(crate) fn notes(command: &Command) -> Vec<Block> {
    let text = command.get_after_help().map(ToString::to_string);
    let mut blocks = Vec::new();
    let mut continues = false;
    for line in text.unwrap_or_default().lines() {
        match (line.strip_prefix("  "), blocks.last_mut()) {
            _ if line.is_empty() => {}
            (Some(line), Some(Block::Verbatim(lines))) => lines.push(line.to_owned()),
            (Some(line), _) => blocks.push(Block::Verbatim(vec![line.to_owned()])),
            (None, Some(Block::Text(text))) if continues => *text = format!("{text} {line}"),
            (None, _) => blocks.push(Block::Text(line.to_owned())),
        }
        continues = !line.is_empty();
    }
    blocks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_are_split_into_prose_and_indented_blocks() {
        let command = Command::new("x").after_help("One\ntwo.\n\nCodes:\n  0  a\n    b\n\nEnd.");
        let expected = [
            Block::Text("One two.".into()),
            Block::Text("Codes:".into()),
            Block::Verbatim(vec!["0  a".into(), "  b".into()]),
            Block::Text("End.".into()),
        ];
        assert_eq!(notes(&command), expected);
    }

    #[test]
    fn hidden_and_generated_commands_are_skipped() {
        let mut root = crate::definition();
        root.build();
        let commands = all_commands(&root);
        let has = |wanted: &str| commands.iter().any(|(name, _)| name == wanted);
        assert!(has("tenure operator raft snapshot save") && has("tenure auth help"));
        assert!(!has("tenure man") && !has("tenure help") && !has("tenure kv help"));
    }
}
