//! Describes the state in which a failure or an interrupt has left a plan.

use crate::{
    error::Error,
    planning::{
        access::Engine,
        diff::Change,
        plan::Plan,
        rehearse::{Secrets, without_secrets},
    },
};

/// A change that ended with an error.
pub(super) struct FailedChange {
    /// Its position in the plan.
    pub index: usize,
    pub error: Error,
    /// Whether the server may have applied it, or a part of it.
    pub may_be_applied: bool,
}

/// Returns the error of a run that ended early. Without `failures`, the run was interrupted.
pub(super) fn describe(
    plan: &Plan,
    secrets: &[Secrets],
    is_applied: Vec<bool>,
    failures: Vec<FailedChange>,
) -> Error {
    let count = is_applied.iter().filter(|is_applied| **is_applied).count();
    let total = is_applied.len();

    let mut error = Error::default();
    if failures.is_empty() {
        error.add(Error::new(format!(
            "interrupted after {count} of {total} changes; run the command again to apply the rest"
        )));
    } else {
        let remaining = total - count;
        error.add_note(&format!(
            "Stopped after {count} of {total} changes, with {remaining} remaining."
        ));
    }
    error.is_transient = failures.iter().all(|failure| failure.error.is_transient);

    let mut uncertain = Vec::new();
    for failure in failures {
        let index = failure.index;
        let locate = |problem: &str| locate(&plan.changes[index], problem, &secrets[index]);
        error.add(failure.error.map(locate));
        uncertain.extend(failure.may_be_applied.then_some(index));
    }

    if !uncertain.is_empty() {
        let address = |index: &usize| plan.changes[*index].address.to_string();
        let addresses = Vec::from_iter(uncertain.iter().map(address)).join(", ");
        error.add_note(&format!(
            "The outcome is unknown, so these changes may have been applied: {addresses}"
        ));
    }

    for line in interim_access(plan, is_applied, &uncertain) {
        error.add_note(&line);
    }
    error
}

/// Adds the object and its place in the files to the message of a failed change.
fn locate(change: &Change, problem: &str, secrets: &Secrets) -> String {
    let address = &change.address;
    let Some(object) = &change.object else {
        return format!("{address}: {problem}");
    };
    // The server's message follows the HTTP status.
    let (request, message) = problem.split_at(problem.find("): ").map_or(0, |index| index + 3));
    let location = object.location_of(object.field_named_in(message));
    format!(
        "{location}: {address}: {request}{}",
        without_secrets(message, secrets)
    )
}

/// Describes the access that neither the old nor the new configuration grants, in two states: with
/// only the applied changes, and with the `uncertain` changes too. The uncertain changes were in
/// flight together, so each affects different tokens or paths, and no subset of them grants more.
fn interim_access(plan: &Plan, is_applied: Vec<bool>, uncertain: &[usize]) -> Vec<String> {
    let engine = Engine::new(&plan.snapshot, &plan.changes);
    let mut lines = Vec::new();

    let mut with_uncertain = is_applied.clone();
    for index in uncertain {
        with_uncertain[*index] = true;
    }
    let condition = match uncertain {
        [] => None,
        [_] => Some("If that write was applied, then until"),
        _ => Some("If those writes were applied, then until"),
    };
    let with_uncertain = condition.map(|start| (with_uncertain, start));

    for (state, start) in [(is_applied, "Until")].into_iter().chain(with_uncertain) {
        if !state.contains(&true) || !state.contains(&false) {
            continue;
        }

        let report = engine.excess(&state);
        if !report.is_empty() {
            lines.push(format!("{start} the rest is applied, there is access that neither the old nor the new configuration grants:"));
            lines.extend(report.blocks().flatten());
        }

        let gap = report.gaps.first().map(|gap| {
            format!("The check for access that exists only in this state is incomplete: {gap}")
        });
        lines.extend(gap.filter(|gap| !lines.contains(gap)));
    }

    lines
}
