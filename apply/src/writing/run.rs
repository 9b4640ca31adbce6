//! Applies a plan with ordinary requests, several at a time where their order does not matter. Every
//! step leaves a state from which a new plan leads to the same result.

use std::{collections::VecDeque, sync::Mutex};

use super::{
    failure::{FailedChange, describe},
    write::{Attempt, Session},
};
use crate::{
    dispatch::{Dispatcher, TaskVerdict},
    error::{Error, Result, printable},
    model::namespace::label,
    planning::{
        options::Options,
        overlap::Overlap,
        plan::Plan,
        rehearse::{Rehearser, Secrets, without_secrets},
    },
    reading::{
        api::{Api, concurrently},
        cluster::{BoxFuture, Cluster},
        snapshot::Snapshot,
    },
};

/// Makes the changes of a plan, and reports each to `progress`, in the plan's order. All secrets are
/// resolved and validated before the first write.
///
/// # Errors
/// Starts no further write once a request fails, an object has changed since the plan, or the
/// command is [interrupted](Cluster::is_interrupted). It waits for the writes in flight, and applied
/// changes stay applied. The error reports each change that failed or has an unknown outcome, and
/// any access that exists only in that state.
pub async fn apply(
    plan: &Plan,
    cluster: &dyn Cluster,
    options: &Options,
    progress: &mut (dyn FnMut(&str) + Send),
) -> Result<()> {
    let api = Api(cluster);
    check_namespace(&plan.snapshot, api).await?;

    let secrets = prepare(plan, api, options).await?;
    let mut run = Run {
        plan,
        secrets: &secrets,
        is_applied: vec![false; plan.changes.len()],
        failures: Vec::new(),
        progress,
    };

    let overlap = Overlap::new(plan);
    let names = Mutex::new(plan.snapshot.names.clone());
    let is_interrupted = || cluster.is_interrupted();
    let wait = |pause| cluster.wait(pause);
    let mut pending = VecDeque::from_iter(0..plan.changes.len());

    loop {
        let dispatcher = Dispatcher::new(&is_interrupted, &wait);
        let session = Session {
            api,
            plan,
            options,
            names: &names,
            dispatcher: &dispatcher,
        };

        let task = |position: usize| -> BoxFuture<'_, _> {
            let change = &plan.changes[pending[position]];
            let secrets = &secrets[pending[position]];
            Box::pin(async move {
                let attempt = session.attempt(change, secrets).await;
                let verdict = verdict(&attempt);
                (attempt, verdict)
            })
        };
        dispatcher
            .run(
                pending.len(),
                |earlier, later| overlap.allows(pending[earlier], pending[later]),
                task,
                |position, attempt| run.record(pending[position], attempt),
            )
            .await;

        pending.retain(|index| !run.is_applied[*index]);
        if pending.is_empty() {
            return Ok(());
        }

        let is_interrupted = cluster.is_interrupted();
        if is_interrupted {
            // A change that was waiting for a rate limit has not failed.
            run.failures
                .retain(|failure| failure.may_be_applied || failure.error.status != Some(429));
        }

        let gain = run.needed_gain(&pending).filter(|_| !is_interrupted);
        let Some(gain) = gain.and_then(|position| pending.remove(position)) else {
            return Err(describe(plan, &secrets, run.is_applied, run.failures));
        };

        pending.push_front(gain);
        run.failures.clear();
    }
}

/// The outcomes of the changes so far.
struct Run<'a> {
    plan: &'a Plan,
    secrets: &'a [Secrets],
    is_applied: Vec<bool>,
    failures: Vec<FailedChange>,
    progress: &'a mut (dyn FnMut(&str) + Send),
}

impl Run<'_> {
    fn record(&mut self, index: usize, attempt: Attempt) {
        let change = &self.plan.changes[index];
        let address = &change.address;

        match attempt.result {
            Ok(false) => {}
            Ok(true) => {
                self.is_applied[index] = true;
                (self.progress)(&printable(&format!("{}d {address}", change.action().1)));
            }
            Err(error) => self.failures.push(FailedChange {
                index,
                error,
                may_be_applied: attempt.may_have_written,
            }),
        }

        for warning in attempt.warnings {
            let warning = without_secrets(&warning, &self.secrets[index]);
            (self.progress)(&printable(&format!("  warning: {address}: {warning}")));
        }
    }

    /// After a denial, returns the position in `pending` of a change that was kept for last, and
    /// through which the caller may gain the missing access.
    fn needed_gain(&self, pending: &VecDeque<usize>) -> Option<usize> {
        let is_gain = |index: &usize| self.plan.changes[*index].has_deferred_gain;

        match &self.failures[..] {
            [failure] if failure.error.status == Some(403) && !is_gain(&failure.index) => {
                pending.iter().position(is_gain)
            }
            _ => None,
        }
    }
}

fn verdict(attempt: &Attempt) -> TaskVerdict {
    let Err(error) = &attempt.result else {
        return TaskVerdict::Continue;
    };

    match error.status {
        _ if attempt.may_have_written => TaskVerdict::Stop,
        Some(429) => TaskVerdict::RateLimited(error.retry_after),
        Some(503) => TaskVerdict::Overloaded,
        _ => TaskVerdict::Stop,
    }
}

/// Fails unless the selected namespace is the one that the plan read.
async fn check_namespace(planned: &Snapshot, api: Api<'_>) -> Result<()> {
    let path = &planned.namespace;
    if path != api.namespace() {
        return Err(Error::new(format!(
            "the plan is for the namespace {}, but {} is selected",
            label(path),
            label(api.namespace())
        )));
    }

    if !path.is_empty() && Snapshot::read_mounts(api).await?.incarnation() != planned.incarnation()
    {
        return Err(Error::transient(format!(
            "the namespace {path} was replaced since the plan; plan again"
        )));
    }

    Ok(())
}

/// Returns the secrets of each change, unless something would stop the plan midway.
async fn prepare(plan: &Plan, api: Api<'_>, options: &Options) -> Result<Vec<Secrets>> {
    let mut errors = Error::default();
    for obstacle in &plan.obstacles {
        errors.add(Error::new(obstacle));
    }
    errors.into_result()?;

    let mut reads: Vec<BoxFuture<'_, _>> = Vec::new();
    for change in &plan.changes {
        for (_, reference) in change.secrets() {
            reads.push(Box::pin(async move {
                let mounts = &plan.snapshot.mounts;
                match reference.resolve(&options.sources, api, mounts).await {
                    Err(error) if error.is_transient() => Err(error),
                    result => Ok(result),
                }
            }));
        }
    }
    let mut resolved = concurrently(reads).await?.into_iter().flatten();

    let rehearser = Rehearser::new()?;
    let mut all = Vec::new();
    let mut errors = Error::default();
    for change in &plan.changes {
        let mut secrets = Secrets::new();
        if let Some(object) = &change.object {
            for ((field, _), result) in change.secrets().zip(&mut resolved) {
                match result {
                    Ok(secret) => drop(secrets.insert(field.to_owned(), secret)),
                    Err(error) => errors.add(object.error(&format!("{field}: {error}"))),
                }
            }
            errors.collect(rehearser.check_secrets(object, &secrets));
        }
        all.push(secrets);
    }

    errors.into_result()?;
    Ok(all)
}
