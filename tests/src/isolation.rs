//! Keeps tests away from the developer's credentials and from outside hosts.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

/// The variables that a child process inherits, besides `TENURE_TEST_*`.
const INHERITED: [&str; 3] = ["PATH", "TMPDIR", "RUST_BACKTRACE"];

/// The programs that a first-tier test may start. The build needs or produces each of them.
const FIRST_TIER_PROGRAMS: [&str; 9] = [
    "bash",
    "cp",
    "env",
    "mkfifo",
    "sh",
    "sha256sum",
    "tar",
    "tenure",
    "timeout",
];

/// Creates a command with a clean environment: no credentials, proxies or home directory, and no
/// fallback to a cloud's metadata service. Tests start every process this way (see `clippy.toml`).
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let path = Path::new(&program);
    let is_this_test = std::env::current_exe().is_ok_and(|test| test == path);
    if !is_this_test && !FIRST_TIER_PROGRAMS.iter().any(|name| path.ends_with(name)) {
        tenure_testing::require_system_tier("other programs");
    }

    let inherited = std::env::vars_os().filter(|(name, _)| {
        name.to_str()
            .is_some_and(|name| INHERITED.contains(&name) || name.starts_with("TENURE_TEST_"))
    });
    #[allow(clippy::disallowed_methods)]
    let mut command = Command::new(program);
    command
        .env_clear()
        .envs(inherited)
        .env("HOME", "/nonexistent")
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("GCE_METADATA_HOST", "127.0.0.1:1")
        .env("AZURE_POD_IDENTITY_AUTHORITY_HOST", "http://127.0.0.1:1");
    command
}

/// Points a guide at the test's own servers by applying each `(from, to)` replacement in order.
///
/// Fails if a pattern is missing: the edited guide would otherwise run against the host it names.
pub fn redirect(guide: &str, replacements: &[(&str, &str)]) -> Result<String, String> {
    let mut guide = guide.to_owned();
    for (from, to) in replacements {
        if !guide.contains(from) {
            return Err(format!("the guide no longer contains {from:?}"));
        }
        guide = guide.replace(from, to);
    }
    Ok(guide)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn children_do_not_inherit_the_environment() {
        // Cargo sets this variable for every test.
        assert!(std::env::var_os("CARGO_MANIFEST_DIR").is_some());
        let output = command("env").output().unwrap();
        let variables = String::from_utf8_lossy(&output.stdout);
        assert!(!variables.contains("CARGO_MANIFEST_DIR"), "{variables}");
        assert!(variables.contains("HOME=/nonexistent\n"), "{variables}");
        assert!(variables.contains("AWS_EC2_METADATA_DISABLED=true\n"));
    }

    #[test]
    fn redirect_fails_when_a_pattern_is_missing() {
        let guide = "host=db.example.com";
        let local = redirect(guide, &[("db.example.com", "127.0.0.1")]);
        assert_eq!(local.unwrap(), "host=127.0.0.1");
        let error = redirect(guide, &[("pg.example.com", "127.0.0.1")]).unwrap_err();
        assert!(error.contains("pg.example.com"), "{error}");
    }
}
