//! Fails when a CLI flag, configuration key or metric of the last release disappears.
//!
//! The lists are in `tests/upgrade/released`. At a release, `TENURE_RECORD_INTERFACES=1` adds the
//! new entries to them. `released_sdk.rs` does the same job for the SDK at compile time.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use tenure_edge::config::keys::{KeyTable, UnsupportedKey};
use tenure_server::config::keys::{TABLES, VARIABLES};
use tenure_tests::server_cluster::{ServerOptions, WAIT_TIMEOUT, wait_until};

use crate::{TestResult, run, start};

/// Checks that `current` contains every line of the released list `name`.
fn check_released(name: &str, current: &BTreeSet<String>) -> TestResult {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("upgrade/released/{name}.txt"));
    let released = fs::read_to_string(&path)?;
    let missing: Vec<&str> = released.lines().filter(|line| !current.contains(*line)).collect();
    ensure!(
        missing.is_empty(),
        "the last release had these, so they must keep working: {missing:#?}"
    );
    if std::env::var_os("TENURE_RECORD_INTERFACES").is_some() {
        let lines: Vec<&str> = current.iter().map(String::as_str).collect();
        return Ok(fs::write(&path, lines.join("\n") + "\n")?);
    }
    ensure!(!released.is_empty(), "{name}.txt is empty");
    Ok(())
}

#[test]
fn released_commands_and_flags_exist() {
    let mut current = BTreeSet::new();
    collect_flags(&tenure_cli::definition(), "tenure", &mut current);
    check_released("cli", &current).unwrap_or_else(|error| panic!("{error}"));
}

fn collect_flags(command: &clap::Command, path: &str, found: &mut BTreeSet<String>) {
    found.insert(path.to_owned());
    for argument in command.get_arguments() {
        let aliases = argument.get_all_aliases().unwrap_or_default();
        let names = argument.get_long().into_iter().chain(aliases);
        let short = argument.get_short().map(String::from);
        found.extend(names.chain(short.as_deref()).map(|name| format!("{path} -{name}")));
        found.extend(argument.get_env().map(|name| format!("{path} ${}", name.display())));
    }
    for subcommand in command.get_subcommands() {
        for name in subcommand.get_all_aliases().chain([subcommand.get_name()]) {
            collect_flags(subcommand, &format!("{path} {name}"), found);
        }
    }
}

#[test]
fn released_configuration_keys_exist() {
    let variables = VARIABLES.iter();
    let mut current: BTreeSet<String> =
        variables.map(|variable| format!("server: $TENURE_{}", variable.name)).collect();
    let mut collect = |program: &str, tables: &[&KeyTable]| {
        for table in tables {
            // A key that is ignored with a warning must not become an error either.
            let unsupported = table.unsupported.iter();
            let accepted =
                unsupported.filter(|(_, effect)| !matches!(effect, UnsupportedKey::Rejected(_)));
            let names = table.keys.iter().map(|key| key.name);
            for name in names.chain(accepted.map(|(name, _)| *name)) {
                current.insert(match table.stanza {
                    "" => format!("{program}: {name}"),
                    stanza => format!("{program}: {stanza}: {name}"),
                });
            }
        }
    };
    collect("server", TABLES);
    collect("agent", &tenure_agent::config::keys::tables());
    check_released("config", &current).unwrap_or_else(|error| panic!("{error}"));
}

/// An idle server must export its metrics with their types and labels.
#[test]
fn released_metrics_are_exported() {
    run(async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let client = cluster.client()?;
        wait_until("every released metric", WAIT_TIMEOUT, async || {
            let metrics = client.metrics().await?;
            let current = metrics.lines().flat_map(describe_metric_line).collect();
            check_released("metrics", &current)
        })
        .await?;
        Ok(())
    });
}

/// Returns `name type` for a `# TYPE` line, and `name{label}` for each label of a sample.
fn describe_metric_line(line: &str) -> Vec<String> {
    if let Some(declaration) = line.strip_prefix("# TYPE ") {
        return vec![declaration.to_owned()];
    }
    let Some((name, labels)) = line.split_once('{').filter(|_| !line.starts_with('#')) else {
        return Vec::new();
    };
    let labels = labels.split("\",").filter_map(|pair| pair.split_once('='));
    labels.map(|(label, _)| format!("{name}{{{label}}}")).collect()
}

/// An idle server exports neither the agent's metrics nor those that appear only after an event, so
/// this test searches the source for their registrations.
#[test]
fn released_metrics_are_registered() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut current = BTreeSet::new();
    for directory in ["agent/src", "edge/src", "server/src"] {
        collect_registrations(&root.join(directory), &mut current);
    }
    check_released("metric-registrations", &current).unwrap_or_else(|error| panic!("{error}"));
}

fn collect_registrations(path: &Path, found: &mut BTreeSet<String>) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            collect_registrations(&entry.unwrap().path(), found);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        let source = fs::read_to_string(path).unwrap();
        for call in source.split(".register").skip(1) {
            let arguments = call.trim_start_matches("_with_unit").strip_prefix('(');
            let literal = arguments.and_then(|rest| rest.trim_start().strip_prefix('"'));
            let name = literal.and_then(|rest| rest.split('"').next());
            found.extend(name.map(str::to_owned));
        }
    }
}
