//! `verify` without `-share`: unseals the snapshot, and decrypts and decodes every record.

use std::collections::BTreeMap;

use serde::Serialize;
use tenure_backup::BackupFrame;
use tenure_server::backup::{ContentCheck, SnapshotKeys};

use super::{
    super::{
        format_time_ms,
        offline::{Quorum, SnapshotFile},
    },
    VerifyArgs,
};
use crate::{
    commands::common::Context,
    failure::Failure,
    output::{Report, columns, key_values},
};

#[derive(Serialize)]
struct VerifyBody {
    verified: bool,
    cluster_id: String,
    revision: u64,
    time: String,
    version: String,
    seal: String,
    quorum_checked: bool,
    records: u64,
    failed: u64,
    tables: BTreeMap<&'static str, TableBody>,
}

#[derive(Serialize)]
struct TableBody {
    records: u64,
    failed: u64,
}

pub(super) async fn verify_records(
    args: &VerifyArgs,
    context: &mut Context<'_>,
) -> Result<(), Failure> {
    let quorum = if args.quorum {
        Quorum::Required
    } else {
        Quorum::IfNeeded
    };
    let file = SnapshotFile::read(&args.file).await?;
    let keys = file.unseal(&args.seal, quorum, context.console).await?;
    if !keys.has_quorum() {
        context
            .console
            .error("Decrypting with the seal. To check recovery keys too, add -quorum.");
    }

    let state = (ContentCheck::default(), keys);
    let (check, keys) = file.fold("Decrypting records", state, check_frame).await?;
    let result = check.result(keys.barrier());

    let tables = table_bodies(&check);
    let time = format_time_ms(file.summary.time_ms);
    let body = VerifyBody {
        verified: result.is_ok(),
        cluster_id: hex::encode(&file.summary.cluster_id),
        revision: file.summary.revision,
        time: time.clone(),
        version: file.summary.version.clone(),
        seal: file.seal.kind().to_owned(),
        quorum_checked: keys.has_quorum(),
        records: tables.values().map(|table| table.records).sum(),
        failed: tables.values().map(|table| table.failed).sum(),
        tables,
    };
    let report = Report::flat(render(&body), body)?;
    let shown = args.output.show(&report, context.env, context.console);

    // The result takes precedence, because a closed pipe alone exits with 0.
    result.map_err(|error| {
        Failure::local(format!("Error verifying the snapshot of {time}: {error}"))
    })?;
    shown
}

fn check_frame(
    (check, keys): &mut (ContentCheck, SnapshotKeys),
    frame: BackupFrame,
) -> Result<(), Failure> {
    check.add(keys.barrier(), frame);
    Ok(())
}

fn table_bodies(check: &ContentCheck) -> BTreeMap<&'static str, TableBody> {
    let mut tables = BTreeMap::new();
    for (name, rows) in check.rows().tables() {
        let table = TableBody {
            records: rows.total,
            failed: rows.failed,
        };
        tables.insert(*name, table);
    }

    tables
}

fn render(body: &VerifyBody) -> String {
    let tables: Vec<Vec<String>> = body
        .tables
        .iter()
        .map(|(name, table)| {
            vec![
                (*name).to_owned(),
                table.records.to_string(),
                table.failed.to_string(),
            ]
        })
        .collect();
    let facts = [
        ("cluster_id", body.cluster_id.clone()),
        ("revision", body.revision.to_string()),
        ("time", body.time.clone()),
        ("version", body.version.clone()),
        ("seal", body.seal.clone()),
        ("quorum_checked", body.quorum_checked.to_string()),
        ("records", body.records.to_string()),
        ("failed", body.failed.to_string()),
        ("verified", body.verified.to_string()),
    ];

    format!(
        "{}\n{}",
        columns(&["Table", "Records", "Failed"], &tables),
        key_values(&facts.map(|(key, value)| (key.to_owned(), value)))
    )
}
