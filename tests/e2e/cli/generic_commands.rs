//! The generic `read`, `write`, `list` and `delete` commands, including on `sys/` and `auth/`
//! paths, and other CLI basics.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;
use tenure_tests::Process;
use tenure_tests::ports::free_address;
use tenure_tests::server_cluster::{
    ServerCluster, TestCa, WAIT_TIMEOUT, tenure_binary, wait_until,
};

use crate::{TestResult, run, run_with_input, stable_cluster};

/// Runs the CLI against one node, with its own home directory.
pub struct Shell {
    address: String,
    ca: String,
    home: PathBuf,
    /// The value of `TENURE_TOKEN`. Empty means no token.
    pub token: String,
}

impl Shell {
    pub fn new(cluster: &ServerCluster, index: usize, dir: &Path) -> TestResult<Self> {
        let ca = dir.join("ca.pem");
        std::fs::write(&ca, cluster.ca.pem())?;
        Ok(Self {
            address: cluster.node(index)?.url(),
            ca: ca.display().to_string(),
            home: dir.to_owned(),
            token: cluster.root().expose().to_owned(),
        })
    }

    pub fn run(&self, args: &[&str], input: &str) -> TestResult<Output> {
        run_with_input(&mut self.command(args)?, input)
    }

    /// Builds a command whose environment has only the settings for reaching the cluster.
    pub fn command(&self, args: &[&str]) -> TestResult<Command> {
        let mut command = tenure_tests::command(tenure_binary()?);
        command
            .args(args)
            .env("HOME", &self.home)
            .env("TENURE_ADDR", &self.address)
            .env("TENURE_CACERT", &self.ca)
            .env("TENURE_TOKEN", &self.token);
        Ok(command)
    }

    pub fn run_ok(&self, args: &[&str]) -> TestResult<String> {
        self.run_ok_with_input(args, "")
    }

    /// Runs a command that must succeed with `input` on standard input, and returns its output.
    pub fn run_ok_with_input(&self, args: &[&str], input: &str) -> TestResult<String> {
        let output = self.run(args, input)?;
        ensure!(output.status.success(), "{args:?}: {output:?}");
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn json(&self, args: &[&str]) -> TestResult<Value> {
        // Flags must come before the positional arguments.
        let args = [&args[..1], &["-format=json"], &args[1..]].concat();
        Ok(serde_json::from_str(&self.run_ok(&args)?)?)
    }
}

#[test]
fn the_generic_commands_reach_sys_and_auth() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        // Include the standbys.
        for index in 0..3 {
            let shell = Shell::new(&cluster, index, scenario.dir())?;
            let mounts = shell.json(&["read", "sys/mounts"])?;
            ensure!(mounts["data"]["cubbyhole/"]["type"] == "cubbyhole", "{mounts}");
            let rule = r#"policy=path "a" { capabilities = ["read"] }"#;
            shell.run_ok(&["write", "sys/policies/acl/written", rule])?;
            let names = shell.json(&["list", "sys/policies/acl"])?;
            ensure!(names.to_string().contains("written"), "{names}");
            let read = shell.run_ok(&["read", "-field=policy", "sys/policies/acl/written"])?;
            ensure!(rule.ends_with(&read), "{read}");
            shell.run_ok(&["delete", "sys/policies/acl/written"])?;
            let gone = shell.run(&["read", "sys/policies/acl/written"], "")?;
            ensure!(gone.status.code() == Some(2), "{gone:?}");

            let created =
                shell.json(&["write", "auth/token/create", "policies=default", "ttl=1h"])?;
            let token = created["auth"]["client_token"].as_str().ok_or("no token")?;
            ensure!(token.len() == 28, "{} characters", token.len());
            // Passing a token as an argument, as tutorials do, prints a warning that omits the
            // token.
            let lookup = shell.run(&["token", "lookup", token], "")?;
            let stderr = String::from_utf8_lossy(&lookup.stderr).into_owned();
            ensure!(
                lookup.status.success() && stderr.contains("WARNING") && !stderr.contains(token),
                "{lookup:?}"
            );
            let allowed =
                shell.run_ok(&["token", "capabilities", token, "auth/token/lookup-self"])?;
            ensure!(allowed.trim() == "read", "{allowed}");
            let missing = shell.run(&["write", "-force", "sys/none"], "")?;
            ensure!(missing.status.code() == Some(2), "{missing:?}");
        }
        let shell = Shell::new(&cluster, 0, scenario.dir())?;
        shell.run_ok(&["secrets", "enable", "kv"])?;
        for name in ["kv/a", "kv/a/b/c"] {
            shell.run_ok(&["kv", "put", name, "k=v"])?;
        }
        for args in [&["scan", "kv/"][..], &["kv", "scan", "kv"]] {
            let output = shell.run_ok(args)?;
            ensure!(output.ends_with("\na\na/b/c\n"), "{output}");
        }
        let missing = shell.run(&["scan", "kv/none"], "")?;
        ensure!(missing.status.code() == Some(2), "{missing:?}");
        shell.run_ok(&["kv", "enable-versioning", "kv/"])?;
        shell.run_ok(&["kv", "put", "kv/a", "k=w"])?;
        shell.run_ok(&["patch", "kv/metadata/a", "max_versions=3"])?;
        let metadata = shell.run_ok(&["kv", "metadata", "get", "kv/a"])?;
        ensure!(
            metadata.lines().any(|line| line.starts_with("max_versions") && line.ends_with(" 3")),
            "{metadata}"
        );
        let tree = shell.run_ok(&["token", "tree"])?;
        ensure!(tree.lines().any(|line| line.starts_with("  token")), "{tree}");
        Ok(())
    });
}

/// The CLI presents a client certificate to a listener that requires one.
#[test]
fn cli_presents_a_client_certificate() {
    run(async |scenario| {
        let (api, peer) = (free_address(), free_address());
        let (test_ca, dir) = (TestCa::new()?, scenario.dir().join("node"));
        let (certificate, key) = test_ca.issue_server_certificate(&dir, api.ip())?;
        let ca = dir.join("ca.pem");
        std::fs::write(&ca, test_ca.pem())?;
        let (certificate, key) = (certificate.display(), key.display());
        let config = format!(
            "listener \"tcp\" {{\n  address = \"{api}\"\n  cluster_address = \"{peer}\"\n  \
             tls_cert_file = \"{certificate}\"\n  tls_key_file = \"{key}\"\n  \
             tls_client_ca_file = \"{ca}\"\n  tls_require_and_verify_client_cert = true\n}}\n\
             storage \"raft\" {{\n  path = \"{data}\"\n  node_id = \"a\"\n}}\n\
             api_addr = \"https://{api}\"\ncluster_addr = \"https://{peer}\"\n",
            ca = ca.display(),
            data = dir.join("data").display(),
        );
        let file = dir.join("tenure.hcl");
        std::fs::write(&file, config)?;
        let mut command = tenure_tests::command(tenure_binary()?);
        command.arg("server").arg(format!("-config={}", file.display()));
        let _server = Process::spawn(command, &scenario.logs(), "a")?;

        let shell = Shell {
            address: format!("https://{api}"),
            ca: ca.display().to_string(),
            home: dir.to_owned(),
            token: "none".to_owned(),
        };
        let (certificate, key) =
            (format!("-client-cert={certificate}"), format!("-client-key={key}"));
        // Exit code 2 means that the uninitialized server responded.
        wait_until("the server responds", WAIT_TIMEOUT, async || {
            let output = shell.run(&["status", &certificate, &key], "")?;
            ensure!(output.status.code() == Some(2), "{output:?}");
            Ok(())
        })
        .await?;
        for args in [&["status"][..], &["status", &certificate]] {
            let rejected = shell.run(args, "")?;
            ensure!(rejected.status.code() == Some(1), "{rejected:?}");
        }
        Ok(())
    });
}
