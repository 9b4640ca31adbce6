//! Tests the files that packages install: completion scripts and man pages.

use std::{env, fs, process::Command};

fn stdout(command: &mut Command) -> String {
    // Bash would run the user's `BASH_ENV`, and warn about a locale that is not installed.
    command
        .env_clear()
        .env("PATH", env::var_os("PATH").unwrap());

    let output = command.output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && stderr.is_empty(), "{stderr}");
    String::from_utf8(output.stdout).unwrap()
}

fn tenure(args: &[&str]) -> String {
    stdout(Command::new(env!("CARGO_BIN_EXE_tenure")).args(args))
}

/// Returns Bash's completions for the last of `words`.
fn complete_in_bash(words: &[&str]) -> String {
    let driver = r#"
        source <("$0" completion bash)
        COMP_WORDS=(tenure "$@")
        COMP_CWORD=$#
        [[ $(complete -p tenure) =~ -F\ ([a-z_]+) ]]
        "${BASH_REMATCH[1]}" tenure "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"
        printf %s "${COMPREPLY[*]}"
    "#;
    let mut bash = Command::new("bash");
    stdout(
        bash.args(["-c", driver, env!("CARGO_BIN_EXE_tenure")])
            .args(words),
    )
}

#[test]
fn bash_completes_commands_flags_and_values() {
    for (words, expected) in [
        (&["tok"][..], "token"),
        (&["ma"], ""),
        (&["operator", "raft", "snapshot", "re"], "restore"),
        (&["operator", "step-down", "-add"], "-address"),
        (&["token", "create", "-tt"], "-ttl"),
        (&["token", "create", "--tt"], "--ttl"),
        (&["token", "create", "-format", "j"], "json"),
        (&["token", "create", "--format", "j"], "json"),
        (&["token", "create", "-type", "=", "b"], "batch"),
    ] {
        assert_eq!(complete_in_bash(words), expected, "{words:?}");
    }
}

#[test]
fn zsh_and_fish_scripts_have_both_flag_forms_at_every_depth() {
    let zsh = tenure(&["completion", "zsh"]);
    assert!(zsh.starts_with("#compdef tenure\n"));
    assert!(zsh.contains("'-force[Allow a snapshot") && zsh.contains("'--force[Allow a snapshot"));
    assert!(!zsh.contains("_arguments_options=(-s"));
    let fish = tenure(&["completion", "fish"]);
    assert!(fish.contains("tenure operator raft snapshot restore' -o force -l force -d"));
}

#[test]
fn man_writes_a_page_for_each_visible_command() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("share/man1");
    assert_eq!(tenure(&["man", dir.to_str().unwrap()]), "");
    let page = |name: &str| fs::read_to_string(dir.join(name));
    assert!(page("tenure.1").unwrap().contains(r"tenure\-kv(1)"));
    let get = page("tenure-kv-get.1").unwrap();
    assert!(get.contains(r"tenure\-kv\-get \- Read a secret"), "{get}");
    assert!(get.contains(".SH EXAMPLES") && get.contains("\ntenure kv get secret/app\n"));
    assert!(page("tenure-operator-raft-snapshot-save.1").is_ok());
    assert!(page("tenure-man.1").is_err() && page("tenure-help.1").is_err());
    assert!(!tenure(&["-help"]).contains("\n  man "));
}
