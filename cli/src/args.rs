//! Accepts Vault's single-dash flags (`-ttl=10h`) by rewriting them to `--ttl=10h` before clap
//! parses the arguments. The rewrite is purely syntactic.

use std::ffi::{OsStr, OsString};

/// Adds a second dash to single-dash long flags. Leaves `-` (standard input), short flags (`-h`,
/// `-n=5`), negative numbers and everything after `--` unchanged.
pub(crate) fn double_dashes<I: IntoIterator<Item = OsString>>(argv: I) -> Vec<OsString> {
    let mut literal = false;
    argv.into_iter()
        .enumerate()
        .map(|(index, word)| {
            // The first argument is the program name.
            literal |= index > 0 && word == "--";
            if index == 0 || literal || !is_long_with_one_dash(&word) {
                return word;
            }
            let mut doubled = OsString::from("-");
            doubled.push(word);
            doubled
        })
        .collect()
}

/// Inserts `--` before the first operand of a command that passes its operands to another program,
/// so that [`double_dashes`] leaves that program's flags alone.
pub(crate) fn separate_trailing(mut argv: Vec<OsString>, root: &clap::Command) -> Vec<OsString> {
    let command = argv.get(1).and_then(|name| root.find_subcommand(name));
    let has_trailing = |command: &&clap::Command| {
        command
            .get_arguments()
            .any(|arg| arg.is_trailing_var_arg_set())
    };
    let Some(command) = command.filter(has_trailing) else {
        return argv;
    };

    let mut index = 2;
    while let Some(word) = argv.get(index).filter(|word| *word != "--") {
        if !word.as_encoded_bytes().starts_with(b"-") {
            argv.insert(index, "--".into());
            break;
        }

        let name = word.to_str().map(|word| word.trim_start_matches('-'));
        let takes_next = command.get_arguments().any(|arg| {
            arg.get_long() == name
                && arg.get_action().takes_values()
                && !arg.is_require_equals_set()
        });
        index += 1 + usize::from(takes_next);
    }

    argv
}

fn is_long_with_one_dash(word: &OsStr) -> bool {
    let [b'-', rest @ ..] = word.as_encoded_bytes() else {
        return false;
    };
    let name = rest.split(|byte| *byte == b'=').next().unwrap_or_default();
    match name {
        [] | [_] => false,
        [first, ..] => first.is_ascii_alphabetic(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn normalized(words: &[&str]) -> Vec<String> {
        double_dashes(words.iter().map(OsString::from))
            .into_iter()
            .map(|word| word.into_string().unwrap())
            .collect()
    }

    #[test]
    fn long_flags_get_a_second_dash() {
        assert_eq!(
            normalized(&[
                "tenure", "token", "create", "-ttl=10h", "--ttl", "10h", "-ttl", "10h"
            ]),
            [
                "tenure",
                "token",
                "create",
                "--ttl=10h",
                "--ttl",
                "10h",
                "--ttl",
                "10h"
            ]
        );
    }

    #[test]
    fn other_arguments_are_unchanged() {
        let words = [
            "tenure", "-h", "-n=5", "-n", "5", "-", "-5s", "@file", "--", "-ttl=1h", "-x",
        ];
        assert_eq!(normalized(&words), words);
        assert_eq!(normalized(&["-tenure"]), ["-tenure"]);
        assert!(normalized(&[]).is_empty());
    }

    #[test]
    fn values_with_dashes_and_equals_are_unchanged() {
        assert_eq!(
            normalized(&["t", "-metadata", "a=-b", "-metadata=k=v"]),
            ["t", "--metadata", "a=-b", "--metadata=k=v"]
        );
    }
}
