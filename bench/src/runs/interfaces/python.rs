//! The CPU time of a read with the Python SDK's asyncio client, beside its blocking client.

use std::path::{self, Path};

use tenure_tests::server_cluster::Outcome;

use super::{
    Arguments,
    ratio::{Figure, Ratio, Target},
    server::{Server, run_command},
};

const SCRIPT: &str = include_str!("python_reads.py");
const CLIENTS: [&str; 2] = ["asyncio", "blocking"];
const READS: usize = 1_000;
/// Equal CPU time, with 10% for the variation between processes.
const TARGET: f64 = 1.1;

pub async fn measure(arguments: &Arguments, dir: &Path) -> Outcome<Vec<Ratio>> {
    let Some(python) = &arguments.python else {
        return Ok(Vec::new());
    };
    let sdk = arguments.python_sdk.as_ref().map(path::absolute);
    let sdk = sdk.transpose().map_err(|error| error.to_string())?;
    let reads = arguments.size(READS).to_string();

    let server = Server::start_with_kv(dir, None).await?;
    server.write_secrets(&["kv/data/app"]).await?;
    server.write_file("reads.py", SCRIPT)?;

    let read_cpu_ms = async |index: usize| {
        let mut command = server.command(python)?;
        command
            .args(["-B", "reads.py", CLIENTS[index], &reads])
            .envs(sdk.iter().map(|sdk| ("PYTHONPATH", sdk)));

        let output = run_command(command).await?.output;
        let cpu_ms = output.trim().parse();
        cpu_ms.map_err(|_| format!("expected a number from Python, but got {output:?}"))
    };
    let [asyncio, blocking] = arguments.take_turns(read_cpu_ms).await?;

    Ok(vec![Ratio {
        label: "CPU of a read with Python's asyncio client / blocking client".to_owned(),
        measured: Figure::Millis(asyncio),
        baseline: Figure::Millis(blocking),
        target: Target::Required(TARGET),
    }])
}
