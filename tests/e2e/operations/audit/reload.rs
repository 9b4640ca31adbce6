//! A request that waits for a hung device succeeds if a reload adds a working one in the meantime.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use serde_json::{Value, json};
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};

use super::{
    FILE_DEVICE, PIPE_DEVICE, audit_log_path, create_pipe, options_with_file_device,
    pipe_filling_policies, read_records, reload_audit_config, request_path,
};
use crate::http_client::Http;
use crate::{TestResult, run, start};

/// The types of a request's records, in order.
const RECORD_TYPES: [&str; 2] = ["request", "response"];

/// A write during which the pipe device hangs.
struct StalledWrite {
    path: &'static str,
    body: Value,
    /// The number of records that the pipe accepts before it hangs.
    accepted_records: usize,
    /// The audit stanzas that are loaded while the pipe hangs.
    new_devices: String,
}

impl StalledWrite {
    /// Returns a write whose records are both larger than a pipe's buffer.
    fn large_secret() -> Self {
        Self {
            path: "cubbyhole/large",
            body: json!({ "values": vec!["a"; 1_900] }),
            accepted_records: 0,
            new_devices: FILE_DEVICE.to_owned(),
        }
    }

    /// Checks that the write succeeds, and that the file device has exactly the remaining records.
    async fn check(self, scenario: &Scenario) -> TestResult {
        let mut cluster = start(scenario, options_with_file_device(1)?).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;

        create_pipe(&cluster, 0, "unread")?;
        let pipe = create_pipe(&cluster, 0, "pipe")?;
        let reader = std::thread::spawn(move || read_and_stall(&pipe, self.accepted_records));
        reload_audit_config(&mut cluster, 0, PIPE_DEVICE).await?;

        let body = self.body.to_string();
        let reload = async {
            wait_until("the pipe hangs", WAIT_TIMEOUT, async || {
                ensure!(reader.is_finished(), "not yet");
                Ok(())
            })
            .await?;

            reload_audit_config(&mut cluster, 0, &self.new_devices).await
        };
        let response = tokio::try_join!(http.request("POST", self.path, &body), reload)?.0;
        reader.join().map_err(|_| "the reader thread panicked")??;
        ensure!(matches!(response.status, 200 | 204), "{response:?}");

        let mut records = read_records(&audit_log_path(&cluster, 0)?)?;
        records.retain(|record| request_path(record) == self.path);
        let types: Vec<_> = records.iter().map(|record| record["type"].clone()).collect();
        ensure!(types == RECORD_TYPES[self.accepted_records..], "{types:?}");

        if response.status == 200 {
            http.with_token(&response.text("/auth/client_token")?);
            http.request("GET", "auth/token/lookup-self", "").await?.must_be(200)?;
        }

        Ok(())
    }
}

/// Reads `records` records and the start of the next one. Returns the pipe, so that it stays open.
fn read_and_stall(pipe: &Path, records: usize) -> io::Result<File> {
    let mut reader = BufReader::new(File::open(pipe)?);
    for _ in 0..records {
        reader.skip_until(b'\n')?;
    }

    reader.fill_buf()?;
    Ok(reader.into_inner())
}

#[test]
#[ignore = "system: real time"]
fn request_record_moves_to_the_new_device() {
    run(async |scenario| StalledWrite::large_secret().check(scenario).await);
}

#[test]
#[ignore = "system: real time"]
fn token_stays_valid_if_the_new_device_records_its_response() {
    run(async |scenario| {
        let write = StalledWrite {
            path: "auth/token/create",
            body: json!({ "policies": pipe_filling_policies() }),
            accepted_records: 1,
            new_devices: FILE_DEVICE.to_owned(),
        };

        write.check(scenario).await
    });
}

/// The reload waits for a pipe that never opens, so it finishes after the record has timed out.
#[test]
#[ignore = "system: real time"]
fn response_record_waits_for_a_slow_reload() {
    run(async |scenario| {
        let write = StalledWrite {
            accepted_records: 1,
            new_devices: PIPE_DEVICE.replace("/pipe", "/unread") + FILE_DEVICE,
            ..StalledWrite::large_secret()
        };

        write.check(scenario).await
    });
}
