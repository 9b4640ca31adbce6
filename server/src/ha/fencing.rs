//! Delivers a recovered cluster's fences, and seals this node if it is fenced itself.

use std::{sync::Arc, time::Duration};

use tenure_proto::internal::{FenceProgress, Recovery};
use tenure_raft::{
    fence::awaits_fence,
    node::{Node, OtherSurvivor},
    reads::ReadError,
};
use tokio::time::sleep;
use tonic::Code;

use crate::{error::Error, problems::Problems, state::State};

/// Problem kind: a recovered cluster has stopped this node.
const FENCED: &str = "fenced";
/// Problem kind: the voters that a recovery removed may still form a quorum.
const FENCE_UNCONFIRMED: &str = "fence_unconfirmed";
/// Problem kind: another cluster was recovered from the same data, and is running.
const OTHER_SURVIVOR: &str = "other_survivor";

const FENCED_TEXT: &str = "this node is fenced, because a recovered cluster has replaced its \
    cluster. Move its data directory aside, keep that directory, and join the new cluster";
const INTERVAL: Duration = Duration::from_secs(1);

/// Fails if the node is fenced, and must stay sealed.
pub(crate) fn check_not_fenced(node: &Node) -> Result<(), Error> {
    if node.is_fenced() {
        return Err(Error::new(Code::FailedPrecondition, "FENCED", FENCED_TEXT));
    }
    Ok(())
}

/// Runs until the task is cancelled.
pub async fn run(State { node, keys, .. }: State, problems: Arc<Problems>) {
    tokio::select! {
        biased;
        () = node.fenced() => {}
        () = deliver_repeatedly(&node, &problems) => {}
        () = node.watch_for_survivors() => {}
        () = report_survivors(&node, &problems) => {}
    }
    problems.clear(OTHER_SURVIVOR);
    problems.clear(FENCE_UNCONFIRMED);

    // An unseal that was already in progress can still install its keys.
    loop {
        keys.close();
        node.set_unsealed(false).await;
        problems.set(FENCED, FENCED_TEXT);

        sleep(INTERVAL).await;
    }
}

async fn deliver_repeatedly(node: &Node, problems: &Problems) {
    loop {
        match node.recoveries() {
            Ok(recoveries) => {
                report(&recoveries, problems);

                if let Err(error) = node.deliver_fences(&recoveries).await {
                    tracing::warn!(%error, "failed to record which members are fenced; retrying");
                }
            }
            Err(error @ ReadError::State(_)) => {
                tracing::warn!(%error, "failed to read the recovery records; retrying");
            }
            // The node has no state yet, or is replacing it.
            Err(_) => {}
        }

        sleep(INTERVAL).await;
    }
}

fn report(recoveries: &[Recovery], problems: &Problems) {
    let Some(recovery) = recoveries.iter().rfind(|recovery| awaits_fence(recovery)) else {
        return problems.clear(FENCE_UNCONFIRMED);
    };

    let id = recovery.id;
    let advice = match recovery.progress() {
        FenceProgress::Requested => format!(
            "The fence is not confirmed yet. If they are destroyed, run `tenure \
             operator raft fence -dismiss {id}`."
        ),
        FenceProgress::Rejected => format!(
            "They rejected the fence, because a member with the recovered node's name still runs \
             there. Unless this is a drill, stop that member and run `tenure operator raft fence \
             {id}`."
        ),
        _ => format!("Unless this is a drill, run `tenure operator raft fence {id}`."),
    };

    let text = format!("The voters from before the recovery may still accept writes. {advice}");
    problems.set(FENCE_UNCONFIRMED, text);
}

async fn report_survivors(node: &Node, problems: &Problems) {
    loop {
        match node.other_survivors().as_slice() {
            [] => problems.clear(OTHER_SURVIVOR),
            survivors => problems.set(OTHER_SURVIVOR, describe_survivors(survivors)),
        }

        sleep(INTERVAL).await;
    }
}

fn describe_survivors(survivors: &[OtherSurvivor]) -> String {
    let names: Vec<_> = survivors.iter().map(|node| node.name.as_str()).collect();

    format!(
        "Another cluster was recovered from the same data, and may accept writes on these nodes: \
         {}. A fence does not stop it. Choose one cluster, stop all nodes of the other, and move \
         their data directories aside.",
        names.join(", ")
    )
}
