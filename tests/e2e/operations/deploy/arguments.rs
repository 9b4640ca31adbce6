//! Checks the arguments and environment variables in the manifests and in the Kubernetes guides
//! against the CLI's definition and help.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::checks::Findings;
use super::files::{CHART_REFERENCE, Files, GUIDE, Pod, RECOVERY_GUIDE};
use crate::TestResult;

/// The variables that the server reads, without their prefix.
pub const SERVER_VARIABLES: [&str; 6] =
    ["RAFT_NODE_ID", "RAFT_PATH", "API_ADDR", "CLUSTER_ADDR", "LOG_LEVEL", "LOG_FORMAT"];
/// Parses a pod's arguments and returns the path given to `-config`.
pub fn config_path(pod: &Pod) -> TestResult<PathBuf> {
    let args: Vec<&str> = pod.arguments.iter().map(String::as_str).collect();
    let matches = parse_command_line(&args)?;
    let (command, matches) = matches.subcommand().ok_or("no command")?;
    if command != "server" {
        bail!("the pods run `tenure {command}`");
    }
    let mut paths = matches.get_many::<PathBuf>("config").into_iter().flatten();
    match (paths.next(), paths.next()) {
        (Some(path), None) => Ok(path.clone()),
        _ => Err(failure!("expected exactly one -config")),
    }
}

/// Parses the arguments after `tenure` with the CLI's definition.
fn parse_command_line(args: &[&str]) -> TestResult<clap::ArgMatches> {
    // The CLI accepts long flags with one dash, by adding the second.
    let normalized = args.iter().map(|word| match word.strip_prefix('-') {
        Some(rest) if rest.len() > 1 && !rest.starts_with('-') => format!("-{word}"),
        _ => (*word).to_owned(),
    });
    let all = std::iter::once("tenure".to_owned()).chain(normalized);
    let parsed = tenure_cli::definition().try_get_matches_from(all);
    parsed.map_err(|error| failure!("tenure {}: {error}", args.join(" ")))
}

/// Checks that every `TENURE_` or `VAULT_` variable appears in the help.
pub fn check_environment(pod: &Pod, findings: &mut Findings) {
    let mut definition = tenure_cli::definition();
    let mut help = definition.render_long_help().to_string();
    if let Some(server) = definition.find_subcommand_mut("server") {
        let server = server.render_long_help().to_string();
        for name in SERVER_VARIABLES {
            for prefix in ["TENURE_", "VAULT_"] {
                findings.expect(server.contains(&format!("{prefix}{name}")), || {
                    format!("`tenure server -help` does not mention {prefix}{name}")
                });
            }
        }
        help.push_str(&server);
    }
    let known: BTreeSet<&str> =
        help.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').collect();
    for (name, _) in &pod.environment {
        let is_tenure_variable = name.starts_with("TENURE_") || name.starts_with("VAULT_");
        findings.expect(!is_tenure_variable || known.contains(name.as_str()), || {
            format!("environment: {name} is not a variable that tenure reads")
        });
    }
}

/// Checks that every `tenure` command in the Kubernetes guides parses.
pub fn check_guide_commands(files: &Files, findings: &mut Findings) -> TestResult {
    for (page, minimum) in [(GUIDE, 6), (CHART_REFERENCE, 4), (RECOVERY_GUIDE, 5)] {
        let count = check_page_commands(page, files.get(page)?, findings);
        findings.expect(count >= minimum, || format!("{page} has {count} commands"));
    }
    Ok(())
}

/// Checks the `tenure` commands in a page's code blocks, and returns their number.
fn check_page_commands(page: &str, manual: &str, findings: &mut Findings) -> usize {
    let mut in_code_block = false;
    let mut count = 0;
    for line in manual.replace("\\\n", " ").lines() {
        if line.starts_with("```") {
            in_code_block = !in_code_block;
            continue;
        }
        let args: Vec<&str> = line.split_whitespace().collect();
        let starts_with_tenure = args.first() == Some(&"tenure");
        let args_start = match args.windows(2).position(|two| two == ["--", "tenure"]) {
            Some(at) => at + 2,
            None if starts_with_tenure => 1,
            None => continue,
        };
        if !in_code_block {
            continue;
        }
        let rest = args[args_start..].iter().copied();
        let command: Vec<&str> =
            rest.take_while(|word| !["|", "<", ">", "#", "&&", ";"].contains(word)).collect();
        count += 1;
        if let Err(error) = parse_command_line(&command) {
            findings.0.push(format!("{page}: {error}"));
        }
    }
    count
}
