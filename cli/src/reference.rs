//! Generates `docs/reference/cli.md` from the command definitions, and checks that it is current.

#[path = "../../tests/docs/placeholders.rs"]
mod placeholders;
#[path = "../../tests/docs/shared_rows.rs"]
mod shared_rows;

use std::{fmt::Write, fs, path::Path};

use clap::{Arg, Command};

use self::{placeholders::escape_placeholders, shared_rows::SharedRows};
use crate::{
    examples,
    help::{self, Block},
};

const INTRODUCTION: &str = "\
# CLI reference

Generated from the command definitions by `make docs`. For an introduction, see
[Command line](../clients/cli.md).
";

/// The help headings of flags that many commands share. Each such flag is described only once.
const SHARED_HEADINGS: [&str; 3] = ["Connection", "Output", "Dry run"];

#[test]
fn reference_page_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/cli.md");
    let page = page();
    if std::env::var_os("TENURE_WRITE_DOCS").is_some() {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, &page).unwrap();
    }
    assert!(
        fs::read_to_string(&path).is_ok_and(|current| current == page),
        "docs/reference/cli.md is outdated: run `make docs`"
    );
}

fn page() -> String {
    let mut root = crate::definition_without_examples();
    root.build();
    let read = root.find_subcommand("read").unwrap();
    let is_shared = |arg: &&Arg| SHARED_HEADINGS.contains(&arg.get_help_heading().unwrap_or(""));
    let shared: Vec<_> = arguments(read).filter(is_shared).collect();

    let mut page = INTRODUCTION.to_owned();
    page += &subcommand_table("tenure", &root);
    page += "\n## Conventions\n";
    page += &notes(&root);
    page += "\n## Shared flags\n\nCommands that call a server accept the connection flags, from \
             `-address` to `-tls-server-name`. Only those that [run in a \
             namespace](../clients/cli.md#namespaces) use `-namespace`. Each command lists the other shared flags that it \
             accepts.\n";
    page += &argument_table(&shared, &mut SharedRows::default());

    let mut printed = SharedRows::default();
    for (name, command) in help::all_commands(&root).iter().skip(1) {
        page += &section(name, command, &shared, &mut printed);
    }
    escape_placeholders(&page)
}

fn section(name: &str, command: &Command, shared: &[&Arg], printed: &mut SharedRows) -> String {
    let level = if name.split(' ').count() == 2 {
        "##"
    } else {
        "###"
    };
    let about = escape(&command.get_about().unwrap().to_string());
    let mut text = format!("\n{level} {name}\n\n{}.\n", about.trim_end_matches('.'));
    if command.has_subcommands() {
        return text + &subcommand_table(name, command);
    }

    let usage = command.clone().render_usage().to_string();
    // Flags are shown with one dash. The `--` that ends the flags keeps both.
    let usage = usage.trim_start_matches("Usage: ").replace(" --", " -");
    let usage = usage.replace(" - ", " -- ");
    writeln!(text, "\n```text\n{usage}\n```").unwrap();

    let (common, command_specific): (Vec<_>, Vec<_>) = arguments(command).partition(|arg| {
        let same =
            |other: &&Arg| other.get_id() == arg.get_id() && other.get_help() == arg.get_help();
        shared.iter().any(same)
    });
    printed.start_section("cli.md", name);
    text += &argument_table(&command_specific, printed);
    if !common.is_empty() {
        let mut names: Vec<_> = common
            .iter()
            .filter(|arg| arg.get_help_heading() != Some("Connection"))
            .map(|arg| format!("`-{}`", arg.get_long().unwrap()))
            .collect();
        if names.len() < common.len() {
            names.insert(0, "connection flags".to_owned());
        }
        writeln!(
            text,
            "\n[Shared flags](#shared-flags): {}.",
            names.join(", ")
        )
        .unwrap();
    }

    text += &notes(command);
    let examples = examples::for_command(name).join("\n\n");
    text + &format!("\n```bash\n{examples}\n```\n")
}

fn arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    command
        .get_arguments()
        .filter(|arg| !arg.is_hide_set() && arg.get_id() != "help")
}

fn subcommand_table(name: &str, command: &Command) -> String {
    let mut table = "\n| Command | Description |\n|---|---|\n".to_owned();
    for subcommand in help::visible_subcommands(command) {
        let child = subcommand.get_name();
        let anchor = format!("{name} {child}").replace(' ', "-");
        let about = escape(&help::summary(subcommand.get_about()));
        writeln!(table, "| [`{child}`](#{anchor}) | {about} |").unwrap();
    }
    table
}

fn argument_table(arguments: &[&Arg], printed: &mut SharedRows) -> String {
    let rows = arguments.iter().map(|arg| {
        let cells = [syntax(arg), description(arg)].map(|cell| cell.replace('|', "\\|"));
        format!("| {} |", cells.join(" | "))
    });
    let header = "| Argument | Description |\n|---|---|";
    printed.render(header, "Arguments as in", rows.collect())
}

/// Returns the forms of an argument, such as `-n`, `-key-shares=COUNT`.
fn syntax(arg: &Arg) -> String {
    let value = arg
        .get_value_names()
        .and_then(|names| names.first())
        .map_or_else(|| arg.get_id().as_str().to_uppercase(), ToString::to_string);
    let Some(longs) = arg.get_long_and_visible_aliases() else {
        return format!("`{value}`");
    };
    let value = match (arg.get_action().takes_values(), arg.is_require_equals_set()) {
        (false, _) => String::new(),
        (true, false) => format!("={value}"),
        (true, true) => format!("[={value}]"),
    };
    let short = arg.get_short().map(|short| format!("`-{short}`"));
    let longs = longs.iter().map(|long| format!("`-{long}{value}`"));
    Vec::from_iter(short.into_iter().chain(longs)).join(", ")
}

fn description(arg: &Arg) -> String {
    let help = arg.get_help().unwrap().to_string();
    let mut text = format!("{}.", escape(help.trim_end_matches('.')));
    if arg.get_action().takes_values() {
        let values = arg.get_possible_values();
        if !values.is_empty() && !arg.is_hide_possible_values_set() {
            let values = values.iter().map(|value| match value.get_help() {
                Some(help) => format!("`{}` ({help})", value.get_name()),
                None => format!("`{}`", value.get_name()),
            });
            write!(text, " Values: {}.", Vec::from_iter(values).join(", ")).unwrap();
        }
        if let ([default], false) = (arg.get_default_values(), arg.is_hide_default_value_set()) {
            write!(text, " Default: `{}`.", default.display()).unwrap();
        }
    }

    if let Some(variable) = arg.get_env() {
        write!(text, " Environment: `{}`.", variable.display()).unwrap();
    }
    text
}

fn notes(command: &Command) -> String {
    let blocks = help::notes(command).into_iter().map(|block| match block {
        Block::Text(text) => format!("\n{}\n", escape(&text)),
        Block::Verbatim(lines) => format!("\n```text\n{}\n```\n", lines.join("\n")),
    });
    blocks.collect()
}

/// Escapes Markdown syntax outside code spans.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    let mut in_code = false;
    for character in text.chars() {
        in_code ^= character == '`';
        if !in_code && matches!(character, '*' | '<' | '~') {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}
