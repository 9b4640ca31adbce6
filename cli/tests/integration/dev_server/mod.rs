//! Runs the binary against its own dev server, for behaviour that depends on the real API.

mod apply;
mod audit;
mod counting;
mod dry_run;
mod exposure;
mod files;
mod input;
mod kv_move;
mod marker_key;
mod mfa;
mod migrate;
mod migrate_only;
mod namespaces;
mod proxy_errors;
mod rekey;
mod run;
mod scripting;
mod sessions;
mod ssh;
mod transit;
mod unix_socket;
mod vault_command;
mod vault_flags;

use std::{
    io::{BufRead, BufReader},
    path::PathBuf,
    process::{Child, Command, Output, Stdio},
    time::Duration,
};

use tempfile::TempDir;
use tenure_testing::time_limit;

const ROOT_TOKEN: &str = "dev-root-canary";

const JOB_HELPERS: &str = r#"
wait_for() {
  for _ in $(seq $POLLS); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done
  echo "timed out waiting for: $*" >&2; return 1
}
trap 'jobs -p >jobs; kill $(cat jobs) 2>/dev/null || true' EXIT
"#;
/// Creates the AppRole `app`, whose role ID is `app` and whose policy allows reading `secret/app`.
const APPROLE: &str = r#"{
echo 'path "secret/data/app" { capabilities = ["read"] }' | tenure policy write app -
tenure auth enable approle
tenure write auth/approle/role/app role_id=app token_policies=app
tenure write -f -field=secret_id auth/approle/role/app/secret-id >secret-id
echo app >role-id
tenure kv put secret/app password=canary
} >/dev/null
"#;

/// Returns the binary under test. A measurement selects a release build with `TENURE_TEST_BINARY`,
/// whose file must be named `tenure`.
fn binary() -> PathBuf {
    match std::env::var_os("TENURE_TEST_BINARY") {
        Some(selected) => std::fs::canonicalize(selected).unwrap(),
        None => env!("CARGO_BIN_EXE_tenure").into(),
    }
}

/// A dev server on a free loopback port. It is killed on drop.
struct DevServer {
    process: Child,
    address: String,
    unseal_key: String,
    home: TempDir,
}

impl DevServer {
    fn start() -> Self {
        let home = TempDir::new().unwrap();
        let config = home.path().join("server.hcl");
        std::fs::write(&config, "unsafe_allow_api_audit_creation = true\n").unwrap();
        let log = tempfile::NamedTempFile::new().unwrap();
        let process = Command::new(binary())
            .args(["server", "-dev", "-dev-no-store-token"])
            .args([
                "-dev-listen-address=127.0.0.1:0",
                "-dev-root-token-id",
                ROOT_TOKEN,
            ])
            .arg("-config")
            .arg(config)
            .env_clear()
            .env("TMPDIR", home.path())
            .stdout(Stdio::piped())
            .stderr(log.reopen().unwrap())
            .spawn()
            .unwrap();
        let mut server = Self {
            process,
            address: String::new(),
            unseal_key: String::new(),
            home,
        };
        let banner = BufReader::new(server.process.stdout.as_mut().unwrap());
        let mut lines = banner.lines().map_while(Result::ok);
        let address = lines.find_map(|line| {
            let address = line.trim().strip_prefix("export TENURE_ADDR=")?;
            Some(address.trim_matches('\'').to_owned())
        });
        server.address = address.unwrap_or_else(|| {
            panic!(
                "the server exited: {}",
                std::fs::read_to_string(&log).unwrap()
            )
        });

        let key = lines.find_map(|line| line.strip_prefix("Unseal key: ").map(str::to_owned));
        server.unseal_key = key.unwrap();
        server
    }

    /// Runs a shell script that has the binary in its `PATH` and the root token. `$LIMIT` is the
    /// time limit of one step in seconds, and `$POLLS` is the same limit in tenths of a second.
    fn shell(&self, script: &str) -> Output {
        let binary = binary();
        let bin = binary.parent().unwrap().display();
        let limit = time_limit(Duration::from_secs(60)).as_secs();

        sh().args(["-ec", script])
            .current_dir(self.home.path())
            .env_clear()
            .env("PATH", format!("{bin}:{}", std::env::var("PATH").unwrap()))
            .env("LIMIT", limit.to_string())
            .env("POLLS", (limit * 10).to_string())
            .env("HOME", self.home.path())
            .env("TENURE_ADDR", &self.address)
            .env("TENURE_TOKEN", ROOT_TOKEN)
            .output()
            .unwrap()
    }

    /// Runs a script that must succeed, and returns its standard output.
    fn run(&self, script: &str) -> String {
        let output = self.shell(script);
        let [stdout, stderr] = [output.stdout, output.stderr].map(String::from_utf8);
        let (stdout, stderr) = (stdout.unwrap(), stderr.unwrap());
        assert!(output.status.success(), "{script}\n{stdout}\n{stderr}");
        stdout
    }

    /// Runs a script that can also use `wait_for COMMAND…`, and that kills its jobs when it exits.
    fn run_with_jobs(&self, script: &str) -> String {
        self.run(&format!("{JOB_HELPERS}{script}"))
    }

    /// Runs a script that must exit with `code` and print `message` to standard error.
    fn assert_fails(&self, script: &str, code: i32, message: &str) {
        let output = self.shell(script);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{script}\n{stderr}");
        assert!(stderr.contains(message), "{script}\n{stderr}");
    }

    /// Returns a token that has only this policy.
    fn token_with_policy(&self, policy: &str) -> String {
        std::fs::write(self.home.path().join("only.hcl"), policy).unwrap();
        self.run(
            "tenure policy write only only.hcl >&2
             tenure token create -policy=only -no-default-policy -field=token",
        )
    }
}

/// Returns a command that starts `sh` with the default action for SIGHUP. Under `nohup`, scripts
/// would otherwise inherit an ignored signal, which a shell cannot trap.
fn sh() -> Command {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = mask.map_or(0, |mask| u128::from_str_radix(mask.trim(), 16).unwrap());

    if ignored & (1 << (libc::SIGHUP - 1)) == 0 {
        return Command::new("sh");
    }

    let mut command = Command::new("env");
    command.args(["--default-signal=HUP", "sh"]);
    command
}

impl Drop for DevServer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
