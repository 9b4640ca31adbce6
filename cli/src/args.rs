//! Rewrites Vault's flag syntax into clap's: one dash before a long flag (`-ttl=10h`), and a value
//! on a boolean flag (`-force=true`). It also handles the flags and commands that only Vault has.

#[cfg(test)]
mod tests;
mod vault_only;

use std::{
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt,
};

use clap::{Arg, ArgAction, Command};
use tenure_edge::config::parse_bool;

use crate::failure::Failure;

/// A command line that clap can parse.
#[derive(Debug, Default)]
pub(crate) struct CommandLine {
    pub(crate) words: Vec<OsString>,
    /// The warnings about flags that were left out.
    pub(crate) warnings: Vec<String>,
}

impl CommandLine {
    /// Rewrites `argv`, which starts with the program's name. Everything after `--`, and the
    /// operands that a command passes to another program, stay unchanged.
    pub(crate) fn new(
        argv: impl IntoIterator<Item = OsString>,
        root: &Command,
    ) -> Result<Self, Failure> {
        let mut rest = argv.into_iter().peekable();
        let mut line = Self::default();
        line.words.extend(rest.next());

        let mut command = root;
        let mut name = String::new();
        while let Some(word) = rest.peek() {
            let nested_name = format!("{name} {}", word.display()).trim_start().to_owned();
            let Some(nested) = command.find_subcommand(word) else {
                vault_only::check_command(&nested_name)?;
                break;
            };

            (command, name) = (nested, nested_name);
            line.words.extend(rest.next());
        }

        if command.has_subcommands() {
            line.words.extend(rest.map(with_two_dashes));
        } else {
            line.push_arguments(command, &name, &mut rest)?;
            line.words.extend(rest);
        }

        Ok(line)
    }

    /// Rewrites the arguments of the command `name`, up to the last one that can be its flag.
    fn push_arguments(
        &mut self,
        command: &Command,
        name: &str,
        rest: &mut impl Iterator<Item = OsString>,
    ) -> Result<(), Failure> {
        let has_trailing = command.get_arguments().any(Arg::is_trailing_var_arg_set);

        while let Some(word) = rest.next() {
            if word == "--" {
                self.words.push(word);
                break;
            }
            if has_trailing && !word.as_bytes().starts_with(b"-") {
                self.words.extend(["--".into(), word]);
                break;
            }

            let Some(flag) = Flag::parse(&word) else {
                self.words.push(word);
                continue;
            };

            if let Some(arg) = find_flag(command, flag.name) {
                self.push_flag(arg, flag, rest)?;
            } else if let Some(rule) = vault_only::find_rule(name, flag.name) {
                let value = match flag.value {
                    _ if !rule.takes_value(flag.name) => flag.is_true()?.then(|| "true".into()),
                    Some(value) => Some(value.to_owned()),
                    None => Some(flag.next_value(rest)?),
                };
                self.warnings
                    .extend(rule.apply(flag.name, &value.unwrap_or_default())?);
            } else {
                self.words.push(with_two_dashes(word));
            }
        }

        Ok(())
    }

    fn push_flag(
        &mut self,
        arg: &Arg,
        flag: Flag<'_>,
        rest: &mut impl Iterator<Item = OsString>,
    ) -> Result<(), Failure> {
        let mut word = OsString::from(format!("--{}", arg.get_long().unwrap_or(flag.name)));

        // A false flag is left out, so that it neither satisfies nor conflicts with another flag.
        if matches!(arg.get_action(), ArgAction::SetTrue) {
            self.words.retain(|earlier| *earlier != word);
            self.words.extend(flag.is_true()?.then_some(word));
            return Ok(());
        }

        let value = match flag.value {
            _ if is_boolean(arg) => flag.value.map(canonical_boolean),
            Some(value) => Some(value.to_owned()),
            None if arg.is_allow_hyphen_values_set() => rest.next(),
            None => Some(flag.next_value(rest)?),
        };
        if let Some(value) = value {
            word.push("=");
            word.push(value);
        }

        self.words.push(word);
        Ok(())
    }
}

/// An argument of the form `-name` or `-name=value`, with one dash or two.
#[derive(Clone, Copy)]
struct Flag<'a> {
    name: &'a str,
    value: Option<&'a OsStr>,
}

impl<'a> Flag<'a> {
    fn parse(word: &'a OsStr) -> Option<Self> {
        let text = word.as_bytes().strip_prefix(b"-")?;
        let text = text.strip_prefix(b"-").unwrap_or(text);
        if !text.first()?.is_ascii_alphabetic() {
            return None;
        }

        let mut parts = text.splitn(2, |byte| *byte == b'=');
        Some(Self {
            name: str::from_utf8(parts.next()?).ok()?,
            value: parts.next().map(OsStr::from_bytes),
        })
    }

    /// Returns the value of a boolean flag.
    fn is_true(self) -> Result<bool, Failure> {
        self.value
            .map_or(Some(true), boolean)
            .ok_or_else(|| Failure::local(format!("Error: -{} must be true or false", self.name)))
    }

    /// Takes the flag's value from the next argument, which must not be another flag.
    fn next_value(self, rest: &mut impl Iterator<Item = OsString>) -> Result<OsString, Failure> {
        let value = rest
            .next()
            .filter(|word| word != "--" && Flag::parse(word).is_none());
        value.ok_or_else(|| {
            Failure::local(format!(
                "Error: -{0} requires a value, as in -{0}=VALUE",
                self.name
            ))
        })
    }
}

fn find_flag<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|arg| {
        arg.get_long() == Some(name)
            || arg
                .get_short()
                .is_some_and(|short| name.chars().eq([short]))
            || arg.get_all_aliases().unwrap_or_default().contains(&name)
    })
}

/// Returns whether the flag can be given without a value.
fn is_boolean(arg: &Arg) -> bool {
    !arg.get_action().takes_values()
        || arg
            .get_num_args()
            .is_some_and(|count| count.min_values() == 0)
}

/// Parses a boolean as Go does. An empty value, as from an unset variable, is invalid.
fn boolean(value: &OsStr) -> Option<bool> {
    parse_bool(value.to_str().filter(|text| !text.is_empty())?).ok()
}

/// Spells a boolean as `true` or `false`, and returns any other value unchanged.
fn canonical_boolean(value: &OsStr) -> OsString {
    boolean(value).map_or_else(|| value.to_owned(), |value| value.to_string().into())
}

/// Adds a second dash to a long flag that has one.
fn with_two_dashes(word: OsString) -> OsString {
    let is_long = Flag::parse(&word).is_some_and(|flag| flag.name.len() > 1);
    if !is_long || word.as_bytes().starts_with(b"--") {
        return word;
    }

    let mut doubled = OsString::from("-");
    doubled.push(word);
    doubled
}
