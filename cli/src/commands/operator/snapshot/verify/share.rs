//! `verify -share`: checks a key share against the snapshot's share digests, which are not encrypted.

use std::{fs::File, io};

use serde::Serialize;
use tenure_backup::{BackupFrame, Decoder, Summary};
use tenure_core::state::{
    SealConfig, SealConfigs, ShareDigestSets, ShareDigests, SharedTable, key_of,
};
use tenure_edge::process::harden;

use super::{
    super::{
        format_time_ms,
        input::{Reader, with_input},
        shares::{ShareReader, check_stdin_is_free},
    },
    VerifyArgs,
};
use crate::{
    commands::common::Context,
    failure::Failure,
    output::{Report, key_values},
};

#[derive(Serialize)]
struct ShareBody {
    cluster_id: String,
    time: String,
    shares: u8,
    threshold: u8,
    valid_shares: usize,
}

pub(super) async fn verify_share(
    args: &VerifyArgs,
    context: &mut Context<'_>,
) -> Result<(), Failure> {
    check_stdin_is_free(&args.file)?;
    let (summary, config, digests) = with_input(&args.file, read_digests).await?;

    harden();
    let reader = ShareReader {
        digests: Some(&digests),
        time_ms: summary.time_ms,
    };
    let valid_shares = reader.read(1, context.console).await?.len();

    let body = ShareBody {
        cluster_id: hex::encode(&summary.cluster_id),
        time: format_time_ms(summary.time_ms),
        shares: config.shares,
        threshold: config.threshold,
        valid_shares,
    };
    let rows = [
        ("cluster_id", body.cluster_id.clone()),
        ("time", body.time.clone()),
        ("shares", body.shares.to_string()),
        ("threshold", body.threshold.to_string()),
        ("valid_shares", body.valid_shares.to_string()),
    ];
    let table = format!(
        "{}\nSuccess! Each key share that you entered belongs to this snapshot.\n",
        key_values(&rows.map(|(key, value)| (key.to_owned(), value)))
    );

    let report = Report::flat(table, body)?;
    args.output.show(&report, context.env, context.console)
}

fn read_digests(
    file: File,
    reader: &Reader,
) -> Result<(Summary, SealConfig, ShareDigests), Failure> {
    let mut config = None;
    let mut digests = None;
    let summary = reader.read(file, Decoder::default(), io::sink(), |frame| {
        find_record::<SealConfigs>(&frame, &mut config)?;
        find_record::<ShareDigestSets>(&frame, &mut digests)
    })?;

    let config =
        config.ok_or_else(|| Failure::local("Error: the snapshot has no seal configuration"))?;
    let digests = digests.ok_or_else(|| {
        Failure::local(format!(
            "Error: the snapshot of {} has no share digests, so a single share cannot be checked. \
             Check a quorum of shares instead: replace -share with -quorum, and add -config for \
             auto-unseal. A rekey adds digests to later snapshots.",
            format_time_ms(summary.time_ms)
        ))
    })?;

    Ok((summary, config, digests))
}

/// Sets `found` if the frame has the only record of the unencrypted table `T`.
fn find_record<T: SharedTable<Key = ()>>(
    frame: &BackupFrame,
    found: &mut Option<T::Value>,
) -> Result<(), Failure> {
    let key = key_of::<T>(&());

    if let BackupFrame::Records(records) = frame
        && let Some(record) = records.iter().find(|record| record.key == key)
    {
        let value = T::decode(&record.value).ok_or_else(|| {
            Failure::local(format!(
                "Error: the snapshot's {} record is malformed",
                T::NAME
            ))
        })?;
        *found = Some(value);
    }

    Ok(())
}
