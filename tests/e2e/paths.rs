//! The generic `read`, `write`, `list` and `delete` commands, including on `sys/` and `auth/`
//! paths, and other CLI basics.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;
use tenure_tests::Process;
use tenure_tests::ports::free_address;
use tenure_tests::server_cluster::{Authority, Outcome, SOON, ServerCluster, tenure_binary, until};

use crate::{ensure, run, run_with_input, text, three};

/// Runs the CLI against one node, with its own home directory.
pub struct Shell {
    address: String,
    ca: String,
    home: PathBuf,
    /// The value of `TENURE_TOKEN`. Empty means no token.
    pub token: String,
}

impl Shell {
    pub fn of(cluster: &ServerCluster, index: usize, folder: &Path) -> Outcome<Self> {
        let ca = folder.join("ca.pem");
        std::fs::write(&ca, cluster.authority.pem()).map_err(text)?;
        Ok(Self {
            address: cluster.node(index)?.url(),
            ca: ca.display().to_string(),
            home: folder.to_owned(),
            token: cluster.root().expose().to_owned(),
        })
    }

    pub fn run(&self, words: &[&str], input: &str) -> Outcome<Output> {
        run_with_input(&mut self.command(words)?, input)
    }

    /// Builds a command whose environment has only the settings for reaching the cluster.
    pub fn command(&self, words: &[&str]) -> Outcome<Command> {
        let mut command = tenure_tests::command(tenure_binary()?);
        command
            .args(words)
            .env("HOME", &self.home)
            .env("TENURE_ADDR", &self.address)
            .env("TENURE_CACERT", &self.ca)
            .env("TENURE_TOKEN", &self.token);
        Ok(command)
    }

    pub fn good(&self, words: &[&str]) -> Outcome<String> {
        self.good_with(words, "")
    }

    /// Runs a command that must succeed with `input` on standard input, and returns its output.
    pub fn good_with(&self, words: &[&str], input: &str) -> Outcome<String> {
        let output = self.run(words, input)?;
        ensure(output.status.success(), || format!("{words:?}: {output:?}"))?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn json(&self, words: &[&str]) -> Outcome<Value> {
        // Flags must come before the positional arguments.
        let words = [&words[..1], &["-format=json"], &words[1..]].concat();
        serde_json::from_str(&self.good(&words)?).map_err(text)
    }
}

#[test]
fn the_generic_commands_reach_sys_and_auth() {
    run("paths::sys_and_auth", async |scenario| {
        let cluster = three(scenario).await?;
        // Include the standbys.
        for index in 0..3 {
            let shell = Shell::of(&cluster, index, scenario.dir())?;
            let mounts = shell.json(&["read", "sys/mounts"])?;
            ensure(mounts["data"]["cubbyhole/"]["type"] == "cubbyhole", || {
                mounts.to_string()
            })?;
            let rule = r#"policy=path "a" { capabilities = ["read"] }"#;
            shell.good(&["write", "sys/policies/acl/written", rule])?;
            let names = shell.json(&["list", "sys/policies/acl"])?;
            ensure(names.to_string().contains("written"), || names.to_string())?;
            let read = shell.good(&["read", "-field=policy", "sys/policies/acl/written"])?;
            ensure(rule.ends_with(&read), || read)?;
            shell.good(&["delete", "sys/policies/acl/written"])?;
            let gone = shell.run(&["read", "sys/policies/acl/written"], "")?;
            ensure(gone.status.code() == Some(2), || format!("{gone:?}"))?;

            let made = shell.json(&["write", "auth/token/create", "policies=default", "ttl=1h"])?;
            let token = made["auth"]["client_token"].as_str().ok_or("no token")?;
            ensure(token.len() == 28, || format!("{} characters", token.len()))?;
            // Passing a token as an argument, as tutorials do, prints a warning that omits the
            // token.
            let looked = shell.run(&["token", "lookup", token], "")?;
            let complaint = String::from_utf8_lossy(&looked.stderr).into_owned();
            ensure(
                looked.status.success()
                    && complaint.contains("WARNING")
                    && !complaint.contains(token),
                || format!("{looked:?}"),
            )?;
            let allowed =
                shell.good(&["token", "capabilities", token, "auth/token/lookup-self"])?;
            ensure(allowed.trim() == "read", || allowed)?;
            let none = shell.run(&["write", "-force", "sys/none"], "")?;
            ensure(none.status.code() == Some(2), || format!("{none:?}"))?;
        }
        let shell = Shell::of(&cluster, 0, scenario.dir())?;
        shell.good(&["secrets", "enable", "kv"])?;
        for name in ["kv/a", "kv/a/b/c"] {
            shell.good(&["kv", "put", name, "k=v"])?;
        }
        for words in [&["scan", "kv/"][..], &["kv", "scan", "kv"]] {
            let shown = shell.good(words)?;
            ensure(shown.ends_with("\na\na/b/c\n"), || shown)?;
        }
        let none = shell.run(&["scan", "kv/none"], "")?;
        ensure(none.status.code() == Some(2), || format!("{none:?}"))?;
        shell.good(&["kv", "enable-versioning", "kv/"])?;
        shell.good(&["kv", "put", "kv/a", "k=w"])?;
        shell.good(&["patch", "kv/metadata/a", "max_versions=3"])?;
        let known = shell.good(&["kv", "metadata", "get", "kv/a"])?;
        ensure(
            known
                .lines()
                .any(|line| line.starts_with("max_versions") && line.ends_with(" 3")),
            || known,
        )?;
        let tree = shell.good(&["token", "tree"])?;
        ensure(tree.lines().any(|line| line.starts_with("  token")), || {
            tree
        })
    });
}

/// The CLI presents a client certificate to a listener that requires one.
#[test]
fn a_client_certificate_is_shown_to_who_asks_for_one() {
    run("paths::cli_presents_a_client_certificate", async |scenario| {
        let (api, peer) = (free_address(), free_address());
        let (authority, folder) = (Authority::new()?, scenario.dir().join("node"));
        let (certificate, key) = authority.server(&folder, api.ip())?;
        let ca = folder.join("ca.pem");
        std::fs::write(&ca, authority.pem()).map_err(text)?;
        let (certificate, key) = (certificate.display(), key.display());
        let config = format!(
            "listener \"tcp\" {{\n  address = \"{api}\"\n  cluster_address = \"{peer}\"\n  \
             tls_cert_file = \"{certificate}\"\n  tls_key_file = \"{key}\"\n  \
             tls_client_ca_file = \"{ca}\"\n  tls_require_and_verify_client_cert = true\n}}\n\
             storage \"raft\" {{\n  path = \"{data}\"\n  node_id = \"a\"\n}}\n\
             api_addr = \"https://{api}\"\ncluster_addr = \"https://{peer}\"\n",
            ca = ca.display(),
            data = folder.join("data").display(),
        );
        let file = folder.join("tenure.hcl");
        std::fs::write(&file, config).map_err(text)?;
        let mut command = tenure_tests::command(tenure_binary()?);
        command
            .arg("server")
            .arg(format!("-config={}", file.display()));
        let _server = Process::spawn(command, &scenario.logs(), "a").map_err(text)?;

        let shell = Shell {
            address: format!("https://{api}"),
            ca: ca.display().to_string(),
            home: folder.to_owned(),
            token: "none".to_owned(),
        };
        let (certificate, key) = (
            format!("-client-cert={certificate}"),
            format!("-client-key={key}"),
        );
        // Exit code 2 means that the uninitialized server responded.
        until("the server responds", SOON, async || {
            let shown = shell.run(&["status", &certificate, &key], "")?;
            ensure(shown.status.code() == Some(2), || format!("{shown:?}"))
        })
        .await?;
        for words in [&["status"][..], &["status", &certificate]] {
            let refused = shell.run(words, "")?;
            ensure(refused.status.code() == Some(1), || format!("{refused:?}"))?;
        }
        Ok(())
    });
}
