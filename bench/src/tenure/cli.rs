//! Runs the `tenure` command against the cluster.

use std::{
    io::{self, Write},
    process::Stdio,
    time::{Duration, Instant},
};

use tenure_tests::{
    isolation,
    server_cluster::{Outcome, tenure_binary},
};
use tokio::task::spawn_blocking;

use super::Tenure;
use crate::operation::TargetNode;

impl Tenure {
    /// Runs a command against the active node, with a short `input`. Returns its output and how long
    /// it took.
    ///
    /// # Errors
    /// Fails if the command does.
    pub async fn run_cli(
        &mut self,
        arguments: &[&str],
        input: &str,
    ) -> Outcome<(String, Duration)> {
        let active = self.node_index(TargetNode::Active).await?;
        let name = arguments.join(" ");
        let failed = |error: io::Error| format!("failed to run `tenure {name}`: {error}");

        let (stdin, mut writer) = io::pipe().map_err(failed)?;
        writer.write_all(input.as_bytes()).map_err(failed)?;
        drop(writer);

        let mut command = isolation::command(tenure_binary()?);
        command
            .args(arguments)
            .env("TENURE_ADDR", self.cluster.node(active)?.url())
            .env("TENURE_TOKEN", self.keys.root.expose())
            .stdin(Stdio::from(stdin));

        let started = Instant::now();
        let output = spawn_blocking(move || command.output()).await;
        let output = output.map_err(io::Error::other).flatten().map_err(failed)?;
        if !output.status.success() {
            let error = String::from_utf8_lossy(&output.stderr);
            return Err(format!("`tenure {name}` failed: {error}"));
        }

        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        Ok((text, started.elapsed()))
    }
}
