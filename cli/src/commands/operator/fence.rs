//! `tenure operator raft fence`: stops the members that a recovery removed.

use clap::Args;
use serde_json::{Value, json};
use tenure_client::proto::{FenceStatus, OldMember, OtherSurvivor, Recovery};

use super::super::common::{CommonArgs, Context};
use crate::{
    failure::{Failure, code},
    output::{Report, columns, key_values, time},
};

/// Flags of `tenure operator raft fence`.
#[derive(Args, Clone, Debug)]
pub(crate) struct FenceArgs {
    /// The recovery's ID, as `recover` printed it. Without one, all unconfirmed recoveries
    #[arg(value_name = "RECOVERY_ID")]
    recovery_id: Option<u64>,

    /// Only print the progress. The exit code is 2 unless the fence is confirmed, and all other
    /// recoveries are confirmed or dismissed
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
    let result = match args.recovery_id {
        Some(id) if args.status => client.recovery_status(id).await,
        Some(id) if args.dismiss => client.dismiss_recovery(id).await,
        Some(id) => client.fence_recovery(id).await,
        None if args.status => client.fence_status().await,
        None if args.dismiss => client.dismiss_fence().await,
        None => client.fence().await,
    };

    let action = if args.status {
        "reading the fence"
    } else if args.dismiss {
        "dismissing the fence"
    } else {
        "requesting the fence"
    };
    let status = result.map_err(|error| {
        // Under the name `vault` too, a connection error must differ from an unconfirmed fence.
        let failure = Failure::call(action, &error);
        let code = failure.code();
        failure.with_vault_code(code)
    })?;

    output.show(&report(&status)?, context.env, context.console)?;

    if args.status && !status.confirmed {
        return Ok(code::REJECTED);
    }
    Ok(code::OK)
}

fn report(status: &FenceStatus) -> Result<Report<Value>, Failure> {
    let tables: String = status.recoveries.iter().map(recovery_table).collect();
    let document = json!({
        "confirmed": status.confirmed,
        "recoveries": status.recoveries.iter().map(recovery_json).collect::<Value>(),
        "other_survivors": status.other_survivors.iter().map(survivor_json).collect::<Value>(),
    });
    Report::flat(tables + &summary(status), document)
}

fn summary(status: &FenceStatus) -> String {
    if status.recoveries.is_empty() {
        return "This cluster has no record of a recovery.\n".to_owned();
    }
    if status.confirmed {
        return "The fence is confirmed: the cluster from before the recovery accepts no more writes.\n".to_owned();
    }

    if !status.other_survivors.is_empty() {
        let rows: Vec<_> = status.other_survivors.iter().map(survivor_row).collect();
        let survivors = columns(&["Other Survivor", "Address", "Recovery ID"], &rows);

        return format!(
            "{survivors}\nThe fence is NOT confirmed: another cluster was recovered from the same \
             data, and is running.\nChoose one cluster, and stop all nodes of the other.\n"
        );
    }

    let mut states = status.recoveries.iter().map(|one| one.fence.as_str());
    if states.all(|state| matches!(state, "confirmed" | "dismissed")) {
        return "The fence is NOT confirmed: it was dismissed, so this cluster no longer waits for it.\n".to_owned();
    }

    let advice: String = status.recoveries.iter().filter_map(advice).collect();
    format!(
        "The fence is NOT confirmed: an old cluster may still accept writes.\n{advice}Check again \
         with: tenure operator raft fence -status\n"
    )
}

/// Returns the next step for a recovery whose fence makes no progress by itself.
fn advice(recovery: &Recovery) -> Option<String> {
    let id = recovery.id;

    match recovery.fence.as_str() {
        "not_requested" => Some(format!(
            "Recovery {id} has no fence. Unless this is a drill, run: tenure operator raft fence {id}\n"
        )),
        "requested" if recovery.old_members.iter().all(|member| member.fenced) => Some(format!(
            "Every known member from before recovery {id} is fenced, but they are not a majority \
             that counts. If there are no others, run: tenure operator raft fence -dismiss {id}\n"
        )),
        "rejected" => Some(format!(
            "The old cluster still has a running member named {}. Unless this is a drill, stop that \
             member and run: tenure operator raft fence {id}\n",
            recovery.survivor
        )),
        "disabled" => Some(format!(
            "Recovery {id} cannot fence. So that other recoveries can be confirmed, run: tenure \
             operator raft fence -dismiss {id}\n"
        )),
        _ => None,
    }
}

fn survivor_row(survivor: &OtherSurvivor) -> Vec<String> {
    vec![
        survivor.name.clone(),
        survivor.peer_address.clone(),
        survivor.recovery_id.to_string(),
    ]
}

fn recovery_table(recovery: &Recovery) -> String {
    let time_or_unknown = |at: Option<_>| at.map_or_else(|| "unknown".to_owned(), time);
    let facts = key_values(&[
        ("Recovery ID".to_owned(), recovery.id.to_string()),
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

    if recovery.old_members.is_empty() {
        return format!("{facts}\n");
    }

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

fn survivor_json(survivor: &OtherSurvivor) -> Value {
    json!({
        "name": survivor.name,
        "peer_address": survivor.peer_address,
        "recovery_id": survivor.recovery_id,
    })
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
        "id": recovery.id,
        "survivor": recovery.survivor,
        "recover_time": recovery.recover_time.as_ref().map(time),
        "complete_until": recovery.complete_until.as_ref().map(time),
        "fence": recovery.fence,
        "old_members": members.collect::<Value>(),
    })
}
