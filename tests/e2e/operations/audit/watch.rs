//! Each value that a watch delivers is audited as a read, and is withheld if that fails.

use std::fs::OpenOptions;

use serde_json::{Map, Value, json};
use tenure_tests::server_cluster::ServerOptions;

use super::trouble::{FILE_SIZE_LIMIT, IGNORE_XFSZ};
use super::{audit_log_path, options_with_file_device, read_records, request_path};
use crate::engines::kv_watch::{RawWatch, expect_events, mount_kv, open, request, write};
use crate::support::raw_grpc;
use crate::{run, start};

#[test]
#[ignore = "system: real time"]
fn watched_values_are_audited_or_withheld() {
    run(async |scenario| {
        let options = ServerOptions {
            launcher: IGNORE_XFSZ.map(str::to_owned).to_vec(),
            ..options_with_file_device(1)?
        };
        let mut cluster = start(scenario, options).await?;
        let (root, log) = (cluster.client()?, audit_log_path(&cluster, 0)?);
        mount_kv(&root, "kv", 2).await?;
        write(&root, "kv/data/app/a", json!({"data": {"key": "first-value"}})).await?;
        let (mut watch, _) = open(&root, "kv", "app/").await?;
        write(&root, "kv/data/app/b", json!({"data": {"key": "second-value"}})).await?;
        expect_events(&mut watch, &[r#"Write app/b 1 {"key":"second-value"}"#]).await?;

        let records = read_records(&log)?;
        let opened = records.iter().find(|one| request_path(one) == "kv/metadata/app");
        let id = &opened.ok_or("the watch has no record")?["request"]["id"];
        let is_of_watch = |one: &&Value| one["request"]["id"] == *id && one["type"] == "response";
        let responses: Vec<_> = records.iter().filter(is_of_watch).collect();
        let paths: Vec<_> = responses.iter().map(|one| request_path(one)).collect();
        let expected = ["kv/metadata/app", "kv/data/app/a", "kv/data/app/b"];
        ensure!(paths == expected, "{paths:?}");
        for record in &responses[1..] {
            let line = record.to_string();
            let is_hashed = record["response"]["data"].to_string().contains("hmac-sha256:");
            let is_read = record["request"]["operation"] == "read";
            ensure!(is_read && is_hashed && !line.contains("-value"), "{line}");
        }

        // Leave room for the records of opening a watch, but not for the audit record of this large
        // value.
        let fields: Map<_, _> = (0..2_000).map(|n| (format!("field{n}"), json!("x"))).collect();
        write(&root, "kv/data/large", json!({"data": fields})).await?;
        let file = OpenOptions::new().write(true).open(&log)?;
        file.set_len(FILE_SIZE_LIMIT - (16 << 10))?;
        let process = cluster.node_mut(0)?.process()?;
        process.limit_file_size(FILE_SIZE_LIMIT)?;
        let stream = RawWatch::open(&cluster, 0, request("kv", "large", None)).await?;
        let (messages, status) = stream.read_to_end().await?;
        ensure!(messages.is_empty(), "a value was not withheld");
        ensure!(raw_grpc::details(&status)?.0 == "NOT_AUDITED", "{status}");
        Ok(())
    });
}
