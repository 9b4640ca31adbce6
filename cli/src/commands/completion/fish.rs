//! Fish completion. It does not use `clap_complete`, whose fish generator stops at two levels of
//! subcommands and would omit commands such as `operator raft snapshot save`.

use clap::{Arg, Command};

use crate::help::{all_commands, summary, visible_subcommands};

/// Defines the condition `__tenure_using NAME`, which holds if NAME is the command being typed.
const PRELUDE: &str = r#"
function __tenure_using
    set -l name tenure
    for word in (commandline -opc)[2..]
        contains -- "$name $word" $__tenure_commands; or break
        set name "$name $word"
    end
    test "$name" = "$argv"
end

"#;

/// Returns the script for `root`, which must be built.
pub(super) fn script(root: &Command) -> String {
    let commands = all_commands(root);
    let names: Vec<_> = commands.iter().map(|(name, _)| quote(name)).collect();
    let mut script = format!("set -g __tenure_commands {}\n{PRELUDE}", names.join(" "));
    for (name, command) in commands {
        let subcommands = visible_subcommands(command).map(|subcommand| {
            let about = quote(&summary(subcommand.get_about()));
            format!(" -f -a {} -d {about}", subcommand.get_name())
        });
        let arguments = command.get_arguments().filter(|arg| !arg.is_hide_set());
        for options in subcommands.chain(arguments.filter_map(argument_options)) {
            script.push_str(&format!(
                "complete -c tenure -n '__tenure_using {name}'{options}\n"
            ));
        }
    }
    script
}

/// Returns the options of fish's `complete` for an argument, or `None` if it has nothing to offer.
fn argument_options(arg: &Arg) -> Option<String> {
    let mut options = String::new();
    if let Some(short) = arg.get_short() {
        options.push_str(&format!(" -s {short}"));
    }
    for long in arg.get_long_and_visible_aliases().unwrap_or_default() {
        // `-o` declares the single-dash form.
        options.push_str(&format!(" -o {long} -l {long}"));
    }

    // The value of a flag such as `-orphan[=BOOL]` is optional, so the next word is not its value.
    if arg.get_action().takes_values() && !arg.is_require_equals_set() {
        if !arg.is_positional() {
            options.push_str(" -r");
        }
        let values = arg.get_possible_values();
        let values: Vec<_> = values.iter().map(|value| value.get_name()).collect();
        if !values.is_empty() {
            options.push_str(&format!(" -f -a {}", quote(&values.join(" "))));
        }
    }

    (!options.is_empty()).then(|| format!("{options} -d {}", quote(&summary(arg.get_help()))))
}

fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'"))
}
