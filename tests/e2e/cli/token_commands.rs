//! Runs the commands in token_commands.md against a dev server, and compares their output with
//! that page.

use std::path::{Path, PathBuf};

use tenure_tests::Process;
use tenure_tests::ports::free_address;
use tenure_tests::server_cluster::{WAIT_TIMEOUT, tenure_binary, wait_until};

use crate::{TestResult, run, run_with_input};

const PAGE: &str = include_str!("token_commands.md");
/// `make compare` sets this variable to the path of OpenBao's binary.
const BAO: &str = "TENURE_TEST_BAO";
/// The page's wildcard for output that changes between runs.
const WILDCARD: char = '…';

/// A command from the page, with its expected output.
struct Step<'a> {
    command: &'a str,
    /// Each line includes its diff marker.
    lines: Vec<&'a str>,
    exit: i32,
}

/// Checks the output and exit code of every command on the page. Also fails if the page marks a
/// line with `+`, as differing from OpenBao, without explaining it under "Differences".
#[test]
#[ignore = "system: other programs"]
fn token_commands_match_the_documented_output() {
    run(async |scenario| {
        let steps = parse_steps(PAGE)?;
        ensure!(steps.len() > 35, "{} commands", steps.len());
        check_differences_are_explained(&steps)?;
        let program = tenure_binary()?;
        run_steps(&steps, &program, &scenario.dir().join("tenure"), false).await?;
        if let Some(bao) = std::env::var_os(BAO) {
            let dir = scenario.dir().join("openbao");
            run_steps(&steps, &PathBuf::from(bao), &dir, true).await?;
            scenario.log("OpenBao's output matches too");
        }
        Ok(())
    });
}

/// The commands in the ```` ```diff ```` blocks of a page.
fn parse_steps(page: &str) -> TestResult<Vec<Step<'_>>> {
    let blocks = page.split("```diff\n").skip(1);
    let lines = blocks.flat_map(|rest| rest.split("```").next().unwrap_or_default().lines());
    let mut steps: Vec<Step<'_>> = Vec::new();
    for line in lines.filter(|line| !line.trim().is_empty()) {
        if let Some(command) = line.strip_prefix(" $ ") {
            steps.push(Step { command, lines: Vec::new(), exit: 0 });
            continue;
        }
        let step = steps.last_mut().ok_or("a line before any command")?;
        match line.strip_prefix(" (exit ") {
            Some(code) => step.exit = code.trim_end_matches(')').parse()?,
            None => step.lines.push(line),
        }
    }
    Ok(steps)
}

fn check_differences_are_explained(steps: &[Step<'_>]) -> TestResult {
    let reasons = PAGE.split_once("\n## Differences\n").ok_or("no reasons")?.1;
    for line in steps.iter().flat_map(|step| &step.lines) {
        let word = line.strip_prefix('+').and_then(|line| line.split_whitespace().next());
        ensure!(
            word.is_none_or(|word| reasons.contains(&format!("`{word}`"))),
            "{line:?} has no reason"
        );
    }
    Ok(())
}

/// Runs the commands against a dev server that `program` starts.
async fn run_steps(
    steps: &[Step<'_>],
    program: &Path,
    home: &Path,
    is_openbao: bool,
) -> TestResult {
    std::fs::create_dir_all(home)?;
    let address = free_address();
    let mut server = tenure_tests::command(program);
    server.args(["server", "-dev", &format!("-dev-listen-address={address}")]).env("HOME", home);
    let mut server = Process::spawn(server, home, "server")?;
    let shell = |line: &str, variables: &[(&str, String)]| {
        let mut command = tenure_tests::command("bash");
        command
            .args(["-c", &format!("tenure() {{ \"$PROGRAM\" \"$@\"; }}; exec 2>&1; {line}")])
            .current_dir(home)
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .env("HOME", home)
            .env("PROGRAM", program)
            .env("VAULT_ADDR", format!("http://{address}"))
            .envs(variables.iter().map(|(name, value)| (name, value)));
        run_with_input(&mut command, "")
    };
    wait_until("the server has stored its token", WAIT_TIMEOUT, async || {
        let lookup = shell("tenure token lookup", &[])?;
        ensure!(lookup.status.success(), "{lookup:?}");
        Ok(())
    })
    .await?;

    let mut variables = [("TOKEN", String::new()), ("ACCESSOR", String::new())];
    for step in steps {
        let output = shell(step.command, &variables)?;
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        let printed: Vec<&str> = printed.lines().filter(|line| !line.trim().is_empty()).collect();
        let describe_mismatch =
            |reason: &str| format!("$ {}\n{}\n{reason}", step.command, printed.join("\n"));
        let code = output.status.code();
        ensure!(code == Some(step.exit), "{}", describe_mismatch(&format!("exits {code:?}")));
        for line in &printed {
            let mut words = line.split_whitespace();
            let variable_index = match words.next() {
                Some("token" | "id") => 0,
                Some("token_accessor" | "accessor") => 1,
                _ => continue,
            };
            if let Some(value) = words.next().filter(|value| *value != "n/a") {
                variables[variable_index].1 = value.to_owned();
            }
        }
        // OpenBao's error messages differ, so compare only the exit code.
        if is_openbao && step.exit != 0 {
            continue;
        }
        let expected: Vec<String> = (step.lines.iter())
            .filter(|line| !(is_openbao && line.starts_with('+')))
            .map(|line| if is_openbao { for_openbao(&line[1..]) } else { line[1..].to_owned() })
            .collect();
        ensure!(
            expected.len() == printed.len(),
            "{}",
            describe_mismatch("has a different number of lines")
        );
        for (expected, line) in expected.iter().zip(&printed) {
            ensure!(
                matches_pattern(expected, line),
                "{}",
                describe_mismatch(&format!("does not match {expected:?}"))
            );
        }
    }
    ensure!(server.exited().is_none(), "the server exited");
    server.terminate();
    server.wait_exit(WAIT_TIMEOUT).map(drop)?;
    // A clean shutdown logs no errors.
    let log = std::fs::read_to_string(server.stderr())?;
    ensure!(is_openbao || !log.contains("ERROR"), "{log}");
    Ok(())
}

/// Adapts an expected line for OpenBao, which has different token prefixes and rounds remaining
/// TTLs.
fn for_openbao(line: &str) -> String {
    let line = line.replace("hvs.", "s.").replace("hvb.", "b.");
    match line.split_once(" ttl ").or_else(|| line.split_once("ttl ")) {
        Some(("", rest)) if rest.contains(WILDCARD) => format!("ttl {WILDCARD}"),
        _ => line,
    }
}

/// Returns whether a line matches a pattern from the page, ignoring column widths.
fn matches_pattern(expected: &str, line: &str) -> bool {
    let normalize = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let (expected, line) = (normalize(expected), normalize(line));
    let mut parts = expected.split(WILDCARD);
    let Some(mut rest) = parts.next().and_then(|start| line.strip_prefix(start)) else {
        return false;
    };
    let parts: Vec<&str> = parts.collect();
    for (index, part) in parts.iter().enumerate() {
        // A wildcard matches at least one character. The last part must match the end of the line.
        let from = rest.chars().next().map_or(0, char::len_utf8);
        let found = match (index + 1 == parts.len(), rest.get(from..)) {
            (_, None) => None,
            (true, Some(tail)) => tail.ends_with(part).then_some(rest.len()),
            (false, Some(tail)) => tail.find(part).map(|at| from + at + part.len()),
        };
        match found {
            Some(end) if from > 0 => rest = &rest[end..],
            _ => return false,
        }
    }
    rest.is_empty()
}

#[test]
fn wildcard_patterns_match_lines() {
    for (expected, line) in [
        ("ttl   9h59m…s", "ttl 9h59m59s"),
        ("id hvs.…", "id     hvs.abc"),
        ("a", "a"),
        ("* …olicy \"x\" is…", "  * policy \"x\" isn't there"),
    ] {
        assert!(matches_pattern(expected, line), "{expected}");
    }
    for (expected, line) in [
        ("ttl 9h59m…s", "ttl 10h"),
        ("accessor …", "accessor"),
        ("a", "a b"),
        ("id hvs.…", "id hvb.abc"),
        ("…b", "ba"),
    ] {
        assert!(!matches_pattern(expected, line), "{expected}");
    }
}
