//! Passes extreme values to every option and argument of every CLI command. The cases come from the
//! clap definition, so new commands are covered automatically. The CLI must exit cleanly, and the
//! server must be unaffected. `make test-system` runs a sample of the cases.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use clap::{Arg, ArgAction};
use tenure_tests::ports::free_address;
use tenure_tests::server_cluster::{WAIT_TIMEOUT, in_parallel, tenure_binary, wait_until};
use tenure_tests::{Process, sweep_step};
use tokio::io::AsyncWriteExt;

use crate::{TestResult, run};

/// Commands that would write files, or start, seal or step down a server.
const SKIPPED_COMMANDS: [&str; 4] = ["man", "server", "operator seal", "operator step-down"];
/// The subcommand of `kv` and `lease` that runs until it is interrupted.
const ENDLESS_COMMAND: &str = "watch";
/// The exit code after an interrupt.
const INTERRUPTED_EXIT_CODE: usize = 130;
/// The argument that would revoke the test's own token.
const REVOKE_SELF_ARG: &str = "revoke_self";
/// Every command must exit within this time, for any input.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(20);
/// Number of concurrent commands.
const WORKERS: usize = 4;
/// The test's token, which must not appear in any error output.
const ROOT_TOKEN: &str = "sweep-root-0123456789abcdef";
/// A secret that is passed where no secret is expected.
const MISPLACED_SECRET: &str = "hvs.misplacedmisplacedmisplaced";
/// A valid path on the dev server.
const VALID_PATH: &str = "secret/sweep";

/// One invocation: its arguments after `tenure`, and its standard input.
#[derive(Clone)]
struct Case {
    args: Vec<OsString>,
    input: Arc<[u8]>,
    directory: PathBuf,
}

#[test]
#[ignore = "system: heavy load"]
fn every_argument_of_every_command() {
    run(async |scenario| {
        let directory = scenario.dir().to_owned();
        let address = free_address();
        let listen = format!("-dev-listen-address={address}");
        let mut command = tenure_tests::command(tenure_binary()?);
        command
            .args(["server", "-dev", "-dev-no-store-token", &listen])
            .arg(format!("-dev-root-token-id={ROOT_TOKEN}"))
            .env("HOME", &directory);
        let mut server = Process::spawn(command, &scenario.logs(), "dev")?;
        let shell = Shell { home: directory.clone(), address: format!("http://{address}") };
        wait_until("the server accepts requests", WAIT_TIMEOUT, async || {
            shell.run_ok(&["kv", "put", "secret/kept", "k=v"], "").await
        })
        .await?;
        let check_commands = create_fixtures(&shell, &directory).await?;
        let before = read_fixtures(&shell, &check_commands).await?;

        let cases = build_cases(&directory)?;
        ensure!(cases.len() > 1_500, "{} cases", cases.len());
        let cases: Vec<_> = cases.into_iter().step_by(sweep_step()).collect();
        scenario.log(format!("{} command lines", cases.len()));
        let failures = Arc::new(Mutex::new(Vec::new()));
        let codes = Arc::new([const { AtomicUsize::new(0) }; 3]);
        let (shared_failures, shared_codes, shared_shell) =
            (Arc::clone(&failures), Arc::clone(&codes), shell.clone());
        in_parallel(cases, WORKERS, move |case| {
            let (failures, shell) = (Arc::clone(&shared_failures), shared_shell.clone());
            let codes = Arc::clone(&shared_codes);
            async move {
                match check_case(&shell, &case).await {
                    Ok(code) => drop(codes[code].fetch_add(1, Ordering::Relaxed)),
                    Err(failure) => failures.lock().unwrap().push(failure),
                }
                TestResult::Ok(())
            }
        })
        .await?;
        let codes = codes.each_ref().map(|code| code.load(Ordering::Relaxed));
        scenario.log(format!("exit codes 0, 1 and 2: {codes:?}"));
        // Enough cases must get past the CLI's own argument parsing.
        ensure!((codes[0] + codes[2]) * sweep_step() > 1_000, "too few cases reached the server");
        let failures = std::mem::take(&mut *failures.lock().unwrap());
        let first = &failures[..failures.len().min(40)];
        ensure!(failures.is_empty(), "{} faults: {first:#?}", failures.len());

        ensure!(server.exited().is_none(), "the server exited");
        shell.run_ok(&["status"], "").await?;
        let after = read_fixtures(&shell, &check_commands).await?;
        ensure!(before == after, "{before:?}\nbecame\n{after:?}");
        Ok(())
    });
}

/// A home directory and a server address.
#[derive(Clone)]
struct Shell {
    home: PathBuf,
    address: String,
}

impl Shell {
    async fn run(&self, args: &[OsString], input: &[u8], directory: &Path) -> TestResult<Output> {
        let program = tenure_binary()?;
        // Interrupt an endless command after two seconds.
        let mut command = if args.get(1).is_some_and(|arg| arg == ENDLESS_COMMAND) {
            let mut command = tokio::process::Command::from(tenure_tests::command("timeout"));
            command.args(["--preserve-status", "--signal=INT", "2"]);
            command.arg(program);
            command
        } else {
            tokio::process::Command::from(tenure_tests::command(program))
        };
        command
            .args(args)
            .current_dir(directory)
            .env("HOME", &self.home)
            .env("TENURE_ADDR", &self.address)
            .env("TENURE_TOKEN", ROOT_TOKEN)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        let mut child = command.spawn()?;
        let stdin = child.stdin.take();
        let write_input = async {
            if let Some(mut stdin) = stdin {
                // A command that does not read its input may already have exited.
                let _ = stdin.write_all(input).await;
            }
        };
        let finished = async { tokio::join!(write_input, child.wait_with_output()).1 };
        let finished = tokio::time::timeout(COMMAND_TIMEOUT, finished).await;
        Ok(finished.map_err(|_| format!("still running after {COMMAND_TIMEOUT:?}"))??)
    }

    /// Runs a command that must succeed, and returns its output.
    async fn run_ok(&self, args: &[&str], input: &str) -> TestResult<String> {
        let list: Vec<OsString> = args.iter().map(OsString::from).collect();
        let output = self.run(&list, input.as_bytes(), &self.home).await?;
        ensure!(output.status.success(), "tenure {args:?}: {output:?}");
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Creates data that the test must leave unchanged, and returns the commands that read it.
async fn create_fixtures(shell: &Shell, directory: &Path) -> TestResult<Vec<Vec<String>>> {
    let policy = directory.join("kept.hcl");
    let policy = policy.to_str().ok_or("the directory name is not UTF-8")?.to_owned();
    std::fs::write(&policy, "path \"kept\" { capabilities = [\"read\"] }\n")?;
    shell.run_ok(&["policy", "write", "kept", &policy], "").await?;
    let create = ["token", "create", "-policy=kept", "-field=token_accessor"];
    let accessor = shell.run_ok(&create, "").await?.trim().to_owned();
    let grant = ["lease", "grant", "kept", "-", "-field=lease_id"];
    let lease = shell.run_ok(&grant, "the payload").await?.trim().to_owned();
    let to_args = |all: &[&str]| all.iter().map(|word| (*word).to_owned()).collect();
    let mut commands = vec![
        to_args(&["kv", "get", "-field=k", "secret/kept"]),
        to_args(&["policy", "read", "kept"]),
        to_args(&["lease", "lookup", "-payload", &lease]),
    ];
    for field in ["policies", "expire_time", "display_name"] {
        let field = format!("-field={field}");
        commands.push(to_args(&["token", "lookup", "-accessor", &accessor, &field]));
    }
    Ok(commands)
}

async fn read_fixtures(shell: &Shell, commands: &[Vec<String>]) -> TestResult<Vec<String>> {
    let mut all = Vec::new();
    for args in commands {
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        all.push(shell.run_ok(&args, "").await?);
    }
    Ok(all)
}

/// Checks that a command succeeds, or fails with exit code 1 or 2 and a message. It must not panic
/// or print a secret. Returns the exit code.
async fn check_case(shell: &Shell, case: &Case) -> TestResult<usize> {
    let line: String = format!("{:?}", case.args).chars().take(300).collect();
    let output = shell.run(&case.args, &case.input, &case.directory).await;
    let output = output.map_err(|reason| format!("{line}: {reason}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    let stderr_start: String = stderr.chars().take(300).collect();
    let describe = || format!("{line}: {:?}: {stderr_start}", output.status);
    let code = output.status.code();
    let code = code.and_then(|code| usize::try_from(code).ok());
    // A command that ran until it was interrupted counts as a success.
    let code = code.map(|code| if code == INTERRUPTED_EXIT_CODE { 0 } else { code });
    let code = code.filter(|code| *code <= 2).ok_or_else(describe)?;
    ensure!(code == 0 || !stderr.trim().is_empty(), "{}", describe());
    ensure!(!stderr.contains("panicked at"), "{}", describe());
    let warns_about_secret = stderr.contains("passed on the command line");
    let leaks_secret =
        stderr.contains(ROOT_TOKEN) || (warns_about_secret && stderr.contains(MISPLACED_SECRET));
    ensure!(!leaks_secret, "{}", describe());
    Ok(code)
}

/// Returns all cases. Each has one extreme value, and plausible values for the other arguments.
fn build_cases(directory: &Path) -> TestResult<Vec<Case>> {
    let files = directory.join("files");
    std::fs::create_dir_all(&files)?;
    for (name, size) in [("big", 1 << 20), ("empty", 0)] {
        std::fs::write(files.join(name), vec![b'x'; size])?;
    }
    std::fs::write(files.join("secret"), "hvs.unknown")?;
    let mut leaves = Vec::new();
    let mut definition = tenure_cli::definition();
    definition.build();
    collect_leaf_commands(&definition, "", &mut leaves);
    let (mut cases, mut tested_global_options) = (Vec::new(), std::collections::BTreeSet::new());
    for (name, command) in leaves {
        if SKIPPED_COMMANDS.contains(&name.as_str()) {
            continue;
        }
        // Give each command its own directory, so that no other command reads its output files.
        let command_dir = directory.join("at").join(name.replace(' ', "-"));
        std::fs::create_dir_all(&command_dir)?;
        for arg in command.get_arguments() {
            let id = arg.get_id().as_str();
            // Test each global option only once.
            let already_tested =
                arg.get_help_heading().is_some() && !tested_global_options.insert(id.to_owned());
            if already_tested || matches!(id, "help" | "version" | REVOKE_SELF_ARG) {
                continue;
            }
            for (value, input) in extreme_values(arg, &files) {
                let args = command_line(&name, &command, arg, value.as_deref(), &files);
                cases.push(Case { args, input, directory: command_dir.clone() });
            }
        }
    }
    Ok(cases)
}

/// Collects the leaf commands with their full names.
fn collect_leaf_commands(
    command: &clap::Command,
    parent_name: &str,
    leaves: &mut Vec<(String, clap::Command)>,
) {
    let inner = command.get_subcommands();
    for inner in inner.filter(|inner| inner.get_name() != "help") {
        let name = format!("{parent_name} {}", inner.get_name()).trim().to_owned();
        if inner.has_subcommands() {
            collect_leaf_commands(inner, &name, leaves)
        } else {
            leaves.push((name, inner.clone()))
        }
    }
}

/// Builds a command line with `value` for the argument under test and plausible values for the
/// rest. Options come first.
fn command_line(
    name: &str,
    command: &clap::Command,
    tested: &Arg,
    value: Option<&OsStr>,
    files: &Path,
) -> Vec<OsString> {
    let mut args: Vec<OsString> = name.split(' ').map(OsString::from).collect();
    let mut positionals = Vec::new();
    let conflicts: Vec<_> = command.get_arg_conflicts_with(tested);
    for arg in command.get_arguments() {
        let is_tested = arg.get_id() == tested.get_id();
        if !is_tested && conflicts.iter().any(|other| other.get_id() == arg.get_id()) {
            continue;
        }
        let value =
            if is_tested { value.map(OsStr::to_owned) } else { Some(plausible_value(arg, files)) };
        // Always pass a quota's path. A quota without one is global, and would limit the other
        // cases.
        let is_quota_path = name.starts_with("quota") && arg.get_id() == "path";
        match arg.get_long() {
            None => positionals.extend(value),
            Some(long) if is_tested || is_quota_path || arg.is_required_set() => {
                let mut word = OsString::from(format!("--{long}"));
                if let Some(value) = value {
                    word.push("=");
                    word.push(value);
                }
                args.push(word);
            }
            Some(_) => {}
        }
    }
    if !positionals.is_empty() {
        // After `--`, values that start with a dash are positional too.
        args.push("--".into());
        args.extend(positionals);
    }
    args
}

fn plausible_value(arg: &Arg, files: &Path) -> OsString {
    let hint = arg.get_value_names().and_then(|names| names.first());
    match (hint.map(|name| name.as_str()), arg.get_id().as_str()) {
        (Some("KEY=VALUE"), _) => "k=v".into(),
        (Some(hint), _) if hint.contains("@FILE") => format!("@{}/secret", files.display()).into(),
        (Some(hint), _) if hint.contains("FILE") => "there-is-none".into(),
        (Some("TYPE"), _) => "kv".into(),
        // High enough that the quota does not reject later cases.
        (_, "rate" | "max_leases") => "1000000000".into(),
        (Some("NUMBERS" | "NUMBER" | "COUNT"), _) => "1".into(),
        _ => VALID_PATH.into(),
    }
}

/// Returns extreme values for an argument, each with its standard input. A flag has no value.
fn extreme_values(arg: &Arg, files: &Path) -> Vec<(Option<OsString>, Arc<[u8]>)> {
    let nothing: Arc<[u8]> = Arc::from([]);
    if matches!(arg.get_action(), ArgAction::SetTrue) {
        return vec![(None, nothing)];
    }
    let file = |name: &str| format!("@{}/{name}", files.display());
    let texts = [
        String::new(),
        "0".into(),
        "1".into(),
        "-1".into(),
        "-5s".into(),
        u32::MAX.to_string(),
        u64::MAX.to_string(),
        format!("{}0", u64::MAX),
        format!("{}h", i64::MAX),
        // Close to the kernel's limit for one argument.
        "x".repeat(120_000),
        "\u{1b}[2J".into(),
        "\u{202e}é".into(),
        "..".into(),
        "a/../b".into(),
        "a//b".into(),
        "%2e%2e/a".into(),
        "sys/mounts".into(),
        " RoOt ".into(),
        MISPLACED_SECRET.into(),
        file("empty"),
        file("big"),
    ];
    let values = texts.into_iter().map(OsString::from);
    let values = values.chain([OsStr::from_bytes(b"\xff\xfe").to_owned()]);
    let mut all: Vec<_> = values.map(|value| (Some(value), Arc::clone(&nothing))).collect();
    for size in [0, 1 << 20] {
        all.push((Some("-".into()), vec![b'x'; size].into()));
    }
    all
}
