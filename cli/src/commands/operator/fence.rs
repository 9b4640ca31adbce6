//! `tenure operator raft fence`: stops the members that a recovery removed.

use clap::Args;
use serde_json::{Value, json};
use tenure_client::proto::{FenceStatus, OldMember, Recovery};

use super::super::common::{CommonArgs, Context};
use crate::{
    failure::{Failure, code},
    output::{Report, columns, key_values, time},
};

/// Flags of `tenure operator raft fence`.
#[derive(Args, Clone, Debug)]
pub(crate) struct FenceArgs {
    /// Only print the progress. The exit code is 2 unless the fence is confirmed
    #[arg(long)]
    status: bool,

    /// Stop waiting for the old voters instead, because they are destroyed
    #[arg(long, conflicts_with = "status")]
    dismiss: bool,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(args: FenceArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let output = &args.common.output;
    output.check(&report(&FenceStatus::default())?, context.env)?;

    let client = context.client(&args.common)?;
    let (action, result) = if args.status {
        ("reading the fence", client.fence_status().await)
    } else if args.dismiss {
        ("dismissing the fence", client.dismiss_fence().await)
    } else {
        ("requesting the fence", client.fence().await)
    };
    let status = result.map_err(|error| Failure::call(action, &error))?;

    output.show(&report(&status)?, context.env, context.console)?;

    if args.status && !status.confirmed {
        return Ok(code::REJECTED);
    }
    Ok(code::OK)
}

fn report(status: &FenceStatus) -> Result<Report<Value>, Failure> {
    let summary = if status.recoveries.is_empty() {
        "This cluster has no record of a recovery.\n"
    } else if status.confirmed {
        "The fence is confirmed: the cluster from before the last recovery accepts no more writes.\n"
    } else {
        "The fence is NOT confirmed: the old cluster may still accept writes.\nCheck again with: \
         tenure operator raft fence -status\n"
    };

    let tables: String = status.recoveries.iter().map(recovery_table).collect();
    let document = json!({
        "confirmed": status.confirmed,
        "recoveries": status.recoveries.iter().map(recovery_json).collect::<Value>(),
    });
    Report::flat(tables + summary, document)
}

fn recovery_table(recovery: &Recovery) -> String {
    let time_or_unknown = |at: Option<_>| at.map_or_else(|| "unknown".to_owned(), time);
    let facts = key_values(&[
        ("Recovered From".to_owned(), recovery.survivor.clone()),
        (
            "Recovered At".to_owned(),
            time_or_unknown(recovery.recover_time.as_ref()),
        ),
        (
            "Complete Up To".to_owned(),
            time_or_unknown(recovery.complete_until.as_ref()),
        ),
        ("Fence".to_owned(), recovery.fence.replace('_', " ")),
    ]);

    let rows: Vec<_> = recovery.old_members.iter().map(member_row).collect();
    let members = columns(&["Old Member", "Address", "Voter", "Fenced"], &rows);

    format!("{facts}\n{members}\n")
}

fn member_row(member: &OldMember) -> Vec<String> {
    let fenced = if member.fenced { "true" } else { "unknown" };

    vec![
        member.name.clone(),
        member.peer_address.clone(),
        (!member.non_voter).to_string(),
        fenced.to_owned(),
    ]
}

fn recovery_json(recovery: &Recovery) -> Value {
    let members = recovery.old_members.iter().map(|member| {
        json!({
            "name": member.name,
            "peer_address": member.peer_address,
            "non_voter": member.non_voter,
            "fenced": member.fenced,
        })
    });

    json!({
        "survivor": recovery.survivor,
        "recover_time": recovery.recover_time.as_ref().map(time),
        "complete_until": recovery.complete_until.as_ref().map(time),
        "fence": recovery.fence,
        "old_members": members.collect::<Value>(),
    })
}
