//! `tenure operator raft snapshot restore`.

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use tenure_client::proto::{RestoreMode, RestoreOptions, RestoreReport, RestoreSnapshotResponse};

use super::{format_time_ms, input};
use crate::{
    commands::common::{CommonArgs, Context},
    console::Console,
    failure::Failure,
    output::{Report, key_values, time},
    progress::{Progress, Unit},
};

/// Flags of `tenure operator raft snapshot restore`.
#[derive(Args, Clone, Debug)]
pub(crate) struct RestoreArgs {
    /// Snapshot file to restore, or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Allow a snapshot that has different unseal keys. All servers then seal, and need the
    /// snapshot's unseal keys
    #[arg(long)]
    force: bool,

    /// Allow a snapshot whose seal key is lost, if recovery unseal was enabled in it. All servers
    /// then stay sealed until `tenure operator unseal -recover` completes. Requires -force
    #[arg(long, requires = "force")]
    recover: bool,

    /// Restore the snapshot unchanged. Tokens, passwords and other credentials that were revoked or
    /// replaced since it was saved become valid again
    #[arg(long)]
    exact: bool,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Serialize)]
struct RestoreBody {
    revision: u64,
    snapshot_cluster_id: String,
    snapshot_revision: u64,
    snapshot_time: Option<String>,
    records: u64,
    mode: &'static str,
    #[serde(flatten)]
    report: Option<ReportBody>,
}

#[derive(Serialize)]
struct ReportBody {
    kept_invalid: KeptInvalid,
    returned: Vec<Returned>,
    returned_count: u64,
    caller_token_valid: bool,
    root_token_valid: bool,
    auth_methods: Vec<String>,
}

#[derive(Serialize)]
struct KeptInvalid {
    tokens: u64,
    leases: u64,
    secret_ids: u64,
    passwords: u64,
    mfa_secrets: u64,
    disabled_entities: u64,
    certificates: u64,
}

#[derive(Serialize)]
struct Returned {
    kind: String,
    path: String,
}

impl From<&RestoreReport> for ReportBody {
    fn from(report: &RestoreReport) -> Self {
        let returned = report.returned.iter().map(|object| Returned {
            kind: object.kind.clone(),
            path: object.path.clone(),
        });

        Self {
            kept_invalid: KeptInvalid {
                tokens: report.tokens,
                leases: report.leases,
                secret_ids: report.secret_ids,
                passwords: report.passwords,
                mfa_secrets: report.mfa_secrets,
                disabled_entities: report.disabled_entities,
                certificates: report.certificates,
            },
            returned: returned.collect(),
            returned_count: report.returned_count,
            caller_token_valid: report.caller_token_valid,
            root_token_valid: report.root_token_valid,
            auth_methods: report.auth_methods.clone(),
        }
    }
}

/// Warns if Ctrl-C drops the command during the request, which the server may still complete.
struct InterruptionNotice<'a>(Option<&'a mut Console>);

impl Drop for InterruptionNotice<'_> {
    fn drop(&mut self) {
        if let Some(console) = &mut self.0 {
            console.error(
                "Interrupted. The outcome is unknown: the snapshot may have been restored. Check \
                 the data before you retry.",
            );
        }
    }
}

pub(super) async fn run(args: RestoreArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    let client = context.client(&args.common)?;
    // Reject an invalid output format and a damaged snapshot before anything is uploaded.
    args.common.output.format(context.env)?;
    let (summary, snapshot) = input::prepare_upload(&args.file).await?;

    let cluster_id = hex::encode(&summary.cluster_id);
    let saved_at = format_time_ms(summary.time_ms);
    context.console.error(&format!(
        "The snapshot was saved by cluster {cluster_id} at {saved_at}."
    ));

    let mut notice = InterruptionNotice(Some(context.console));
    let unit = snapshot
        .remaining()
        .map_or(Unit::Bytes, Unit::BytesWithTotal);
    let progress = Progress::start("Restoring snapshot", unit);
    let counter = progress.counter().clone();
    let options = RestoreOptions {
        force: args.force,
        recover: args.recover,
        exact: args.exact,
    };
    let restored = client
        .restore_snapshot_with(options, move || Ok(counter.track(snapshot.clone())))
        .await;
    notice.0 = None;
    drop((progress, notice));
    let restored = restored.map_err(|error| Failure::call("restoring the snapshot", &error))?;

    let output = &args.common.output;
    let shown = to_report(&restored, cluster_id)
        .and_then(|report| output.show(&report, context.env, context.console));

    // The restore has happened even if its report cannot be printed.
    for line in describe(&restored, options, &saved_at) {
        context.console.error(&line);
    }
    shown
}

fn to_report(
    restored: &RestoreSnapshotResponse,
    cluster_id: String,
) -> Result<Report<RestoreBody>, Failure> {
    let body = RestoreBody {
        revision: restored.revision,
        snapshot_cluster_id: cluster_id,
        snapshot_revision: restored.snapshot_revision,
        snapshot_time: restored.snapshot_time.as_ref().map(time),
        records: restored.records,
        mode: match restored.mode() {
            RestoreMode::Corrected => "corrected",
            RestoreMode::Exact => "exact",
            RestoreMode::OtherCluster => "other_cluster",
            RestoreMode::Unspecified => "unknown",
        },
        report: restored.report.as_ref().map(ReportBody::from),
    };

    let rows = [
        ("revision", body.revision.to_string()),
        ("snapshot_cluster_id", body.snapshot_cluster_id.clone()),
        ("snapshot_revision", body.snapshot_revision.to_string()),
        (
            "snapshot_time",
            body.snapshot_time.clone().unwrap_or_default(),
        ),
        ("records", body.records.to_string()),
        ("mode", body.mode.to_owned()),
    ];
    let rows = rows.map(|(key, value)| (key.to_owned(), value));
    Report::flat(key_values(&rows), body)
}

/// Returns the lines that tell the operator what the restore did, and what to do next.
fn describe(
    restored: &RestoreSnapshotResponse,
    options: RestoreOptions,
    saved_at: &str,
) -> Vec<String> {
    let mut lines = vec![
        "The snapshot is restored. Expiration is held: expired leases and tokens are not cleaned \
         up until you run `tenure operator expiration resume`. Do not run it while another cluster \
         still uses the snapshot's databases and cloud accounts, because it deletes users and \
         rotates passwords there. Revoking leases, disabling mounts or deleting namespaces deletes \
         such users even while expiration is held."
            .to_owned(),
    ];

    if let Some(report) = &restored.report {
        lines.extend(describe_corrections(report));
        if options.force {
            lines.push("The snapshot's key shares unseal the nodes from now on.".to_owned());
        }
        return lines;
    }

    let cause = match restored.mode() {
        RestoreMode::OtherCluster => {
            format!("This cluster cannot know what the other cluster revoked after {saved_at}.")
        }
        RestoreMode::Unspecified if !options.exact => format!(
            "The server runs an older release, which may have undone all revocations after \
             {saved_at}."
        ),
        _ => format!("The restore has undone all revocations after {saved_at}."),
    };
    lines.push(format!(
        "WARNING! {cause} Every token, password, secret ID and certificate in the snapshot is valid \
         again until it expires. Use a token or a login from the snapshot: later tokens no longer \
         exist."
    ));

    if options.recover {
        lines.push(
            "If the nodes stay sealed, submit a quorum of the snapshot's recovery keys to one of \
             them with `tenure operator unseal -recover`."
                .to_owned(),
        );
    } else if options.force {
        lines.push(
            "If the snapshot uses other keys, the nodes may have sealed themselves. Check each \
             with `tenure status`, and unseal it with the snapshot's key shares."
                .to_owned(),
        );
    }
    lines
}

fn describe_corrections(report: &RestoreReport) -> Vec<String> {
    let counts = [
        ("revoked or spent tokens", report.tokens),
        ("revoked leases", report.leases),
        ("destroyed or spent secret IDs", report.secret_ids),
        ("replaced or deleted passwords", report.passwords),
        ("replaced or deleted MFA secrets", report.mfa_secrets),
        ("disabled entities", report.disabled_entities),
        ("revoked certificates", report.certificates),
    ];
    let mut lines = vec!["\nThese were ended after the snapshot, and stay invalid:".to_owned()];
    lines.extend(counts.map(|(name, count)| format!("  {name}: {count}")));

    if report.returned_count > 0 {
        lines.push("\nThese were deleted after the snapshot, and exist again:".to_owned());
    }
    for object in &report.returned {
        let note = match object.kind.as_str() {
            "namespace" | "mount" => {
                " (with its saved passwords, secret IDs and certificates, and without what was disabled in it since)"
            }
            "role" => " (with its secret IDs that have no use limit)",
            "user" => " (without a password)",
            "entity" => " (without its tokens)",
            _ => "",
        };
        lines.push(format!("  {} {}{note}", object.kind, object.path));
    }

    let listed = report.returned.len() as u64;
    if report.returned_count > listed {
        lines.push(format!("  and {} more", report.returned_count - listed));
    }

    lines.push(
        "\nPolicies, group memberships, roles and other settings are as in the snapshot. Repeat any \
         later change that withdrew access through them. Later tokens and renewals are lost, so \
         clients may have to log in again."
            .to_owned(),
    );
    lines.push(describe_access(report));
    lines
}

fn describe_access(report: &RestoreReport) -> String {
    let root = if report.root_token_valid {
        "A root token is valid."
    } else {
        "No root token is valid; `tenure operator generate-root` creates one."
    };

    if report.caller_token_valid {
        format!("Your token is still valid. {root}")
    } else if report.auth_methods.is_empty() {
        format!("WARNING! Your token is no longer valid, and no auth method is usable. {root}")
    } else {
        let paths = report.auth_methods.join(", ");
        format!(
            "WARNING! Your token is no longer valid. Log in again at {paths}, with a login that the snapshot has. {root}"
        )
    }
}
