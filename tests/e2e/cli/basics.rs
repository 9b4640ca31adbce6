//! The `tenure` binary: the dev server, common commands and their exit codes.

use std::path::Path;
use std::process::Output;

use tenure_tests::Process;
use tenure_tests::ports::free_address;
use tenure_tests::server_cluster::{
    ServerCluster, ServerOptions, WAIT_TIMEOUT, tenure_binary, wait_until,
};

use crate::{TestResult, run, run_with_input};

/// A CLI user, with a server address, a home directory and optionally a token.
pub struct CliUser<'a> {
    pub home: &'a Path,
    pub address: String,
    pub ca: Option<String>,
    pub token: Option<String>,
}

impl CliUser<'_> {
    fn run(&self, arguments: &[&str]) -> TestResult<Output> {
        self.run_with(arguments, "")
    }

    fn run_with(&self, arguments: &[&str], input: &str) -> TestResult<Output> {
        let mut command = tenure_tests::command(tenure_binary()?);
        command.args(arguments).env("HOME", self.home).env("TENURE_ADDR", &self.address);
        if let Some(ca) = &self.ca {
            command.env("TENURE_CACERT", ca);
        }
        if let Some(token) = &self.token {
            command.env("TENURE_TOKEN", token);
        }
        run_with_input(&mut command, input)
    }

    /// Runs a command that must succeed, and returns its output.
    pub fn run_ok(&self, arguments: &[&str]) -> TestResult<String> {
        self.run_ok_with_input(arguments, "")
    }

    pub fn run_ok_with_input(&self, arguments: &[&str], input: &str) -> TestResult<String> {
        let output = self.run_with(arguments, input)?;
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&output.stderr);
        let describe = || format!("tenure {arguments:?}: {}\n{stdout}{stderr}", output.status);
        ensure!(output.status.success(), "{}", describe());
        Ok(stdout)
    }

    pub fn exit_code(&self, arguments: &[&str]) -> TestResult<Option<i32>> {
        Ok(self.run(arguments)?.status.code())
    }
}

/// Starts a dev server, then creates, renews and revokes a token with the CLI.
#[test]
fn dev_server_works_with_the_cli() {
    run(async |scenario| {
        let home = scenario.dir().join("home");
        std::fs::create_dir_all(&home)?;
        let address = free_address();
        let mut command = tenure_tests::command(tenure_binary()?);
        command
            .args(["server", "-dev", &format!("-dev-listen-address={address}")])
            .env("HOME", &home);
        let mut server = Process::spawn(command, &scenario.logs(), "dev")?;
        let user =
            CliUser { home: &home, address: format!("http://{address}"), ca: None, token: None };
        wait_until("the development server is unsealed", WAIT_TIMEOUT, async || {
            if let Some(exit) = server.exited() {
                return Ok(Err(failure!("the server exited: {exit}")));
            }
            match user.exit_code(&["status"])? {
                Some(0) => Ok(Ok(())),
                code => Err(failure!("status exits {code:?}")),
            }
        })
        .await??;
        wait_until("the dev server has stored its root token", WAIT_TIMEOUT, async || {
            user.run_ok(&["token", "lookup"]).map(drop)
        })
        .await?;
        let stdout = std::fs::read_to_string(server.stdout())?;
        ensure!(stdout.contains("Root token") && stdout.contains("TENURE_ADDR"), "{stdout}");

        // Follow the documentation, using the token in ~/.tenure-token.
        let table = user.run_ok(&["token", "create", "-ttl=10h", "-policy=default"])?;
        ensure!(table.contains("token_duration") && table.contains("10h"), "{table}");
        for arguments in [
            ["token", "create", "--ttl", "10h", "-format=json"],
            ["token", "create", "-ttl", "36000", "-format=json"],
        ] {
            let json: serde_json::Value = serde_json::from_str(&user.run_ok(&arguments)?)?;
            ensure!(json["auth"]["lease_duration"] == 36_000, "{json}");
        }
        let token = user.run_ok(&["token", "create", "-ttl=1h", "-field=token"])?;
        let holder =
            CliUser { token: Some(token.trim().to_owned()), address: user.address.clone(), ..user };
        let output = holder.run_ok(&["token", "lookup", "-format=yaml"])?;
        ensure!(output.contains("display_name"), "{output}");
        holder.run_ok(&["token", "renew", "-increment=2h"])?;
        let user = CliUser { home: &home, token: None, ca: None, address: holder.address.clone() };
        user.run_ok_with_input(&["token", "revoke", "-"], &token)?;
        ensure!(holder.exit_code(&["token", "lookup"])? == Some(2), "a revoked token works");

        server.terminate();
        let exit = server.wait_exit(WAIT_TIMEOUT)?;
        ensure!(exit.success(), "the dev server exited with {exit}");
        ensure!(user.exit_code(&["status"])? == Some(1), "status without a server");
        Ok(())
    });
}

/// Operates a cluster using only the CLI, and checks the exit codes of `status`.
#[test]
#[ignore = "system: elections"]
fn cluster_can_be_operated_with_the_cli() {
    run(async |scenario| {
        let mut cluster = ServerCluster::spawn(
            scenario.dir(),
            &scenario.logs(),
            ServerOptions::new(3)?.with_elections(),
        )
        .await?;
        let ca = scenario.dir().join("ca.pem");
        std::fs::write(&ca, cluster.ca.pem())?;
        let user_at = |index: usize, token: Option<&str>| -> TestResult<CliUser<'_>> {
            Ok(CliUser {
                home: scenario.dir(),
                address: cluster.node(index)?.url(),
                ca: Some(ca.display().to_string()),
                token: token.map(str::to_owned),
            })
        };
        ensure!(user_at(0, None)?.exit_code(&["status"])? == Some(2), "status before init");
        let initialized = user_at(0, None)?.run_ok(&[
            "operator",
            "init",
            "-key-shares=5",
            "-key-threshold=3",
            "-format=json",
        ])?;
        let initialized: serde_json::Value = serde_json::from_str(&initialized)?;
        let root = initialized["root_token"].as_str().ok_or("no root token")?.to_owned();
        let shares: Vec<String> = initialized["unseal_keys_b64"]
            .as_array()
            .ok_or("no shares")?
            .iter()
            .filter_map(|share| share.as_str().map(str::to_owned))
            .collect();
        ensure!(shares.len() == 5, "{} shares", shares.len());
        ensure!(user_at(0, None)?.exit_code(&["status"])? == Some(2), "status while sealed");
        for index in 0..3 {
            let node = cluster.node(index)?;
            wait_until("the node reports its unseal threshold", WAIT_TIMEOUT, async || match node
                .status()
                .await
            {
                Ok(status) if status.threshold == 3 => Ok(()),
                Ok(status) => Err(failure!("{status:?}")),
                Err(error) => Ok(Err(error.to_string())?),
            })
            .await?;
            for share in &shares[..3] {
                user_at(index, None)?.run_ok_with_input(&["operator", "unseal", "-"], share)?;
            }
            wait_until("status exits 0", WAIT_TIMEOUT, async || {
                match user_at(index, None)?.exit_code(&["status"])? {
                    Some(0) => Ok(()),
                    code => Err(failure!("{code:?}")),
                }
            })
            .await?;
        }
        let admin = user_at(1, Some(&root))?;
        wait_until("three peers are listed", WAIT_TIMEOUT, async || {
            let peers = admin.run_ok(&["operator", "raft", "list-peers", "-format=json"])?;
            let count = (1..=3).filter(|n| peers.contains(&format!("node-{n}"))).count();
            ensure!(count == 3, "{peers}");
            Ok(())
        })
        .await?;
        let token = admin.run_ok(&["token", "create", "-policy=default", "-field=token"])?;
        let denied = user_at(2, Some(token.trim()))?.exit_code(&["operator", "seal"])?;
        ensure!(denied == Some(2), "seal without root: {denied:?}");
        wait_until("the active node steps down", WAIT_TIMEOUT, async || {
            admin.run_ok(&["operator", "step-down"]).map(drop)
        })
        .await?;
        user_at(2, Some(&root))?.run_ok(&["operator", "seal"])?;
        ensure!(user_at(2, None)?.exit_code(&["status"])? == Some(2), "status after seal");
        // A local error exits with 1, and an error from the server with 2.
        let unreachable =
            CliUser { address: format!("https://{}", free_address()), ..user_at(0, None)? };
        ensure!(unreachable.exit_code(&["status"])? == Some(1), "status of an unreachable server");
        let without_ca = CliUser { ca: None, ..user_at(0, None)? };
        ensure!(without_ca.exit_code(&["status"])? == Some(1), "status of an unknown issuer");
        let unknown = user_at(0, Some("hvs.unknown"))?.exit_code(&["token", "lookup"])?;
        ensure!(unknown == Some(2), "lookup of an unknown token: {unknown:?}");
        ensure!(admin.exit_code(&["no-such-command"])? == Some(127), "an unknown command");
        for bad in [
            vec!["token", "create", "-ttl=-5s"],
            vec!["token", "create", "-ttl=eternity"],
            vec!["token", "create", "-no-such-flag"],
            vec!["server", "-config=/nonexistent/file.hcl"],
            vec!["server"],
        ] {
            let code = admin.exit_code(&bad)?;
            ensure!(code == Some(1), "{bad:?} exits {code:?}");
        }
        for node in &mut cluster.nodes {
            ensure!(node.is_running(), "{} died", node.name);
        }
        Ok(())
    });
}
