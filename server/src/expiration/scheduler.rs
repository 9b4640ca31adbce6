//! Chooses which job runs next, and how many rows its step covers.

use std::collections::BTreeMap;

use tenure_core::types::limits::CLEANUP_ROWS_MAX;

use super::{job::JobKind, jobs::JOB_ORDER};
use crate::limits::CREDENTIAL_REVOCATION_BATCH;

/// The position in the round-robin order, and each job's batch size.
#[derive(Default)]
pub(super) struct Scheduler {
    turn: usize,
    /// Batch sizes of the jobs whose steps were shrunk, by job name.
    rows_max: BTreeMap<&'static str, usize>,
}

impl Scheduler {
    /// Returns the jobs in the order in which to poll them for the next step.
    pub(super) fn order(&self) -> impl Iterator<Item = JobKind> + use<> {
        let turn = self.turn;
        (0..JOB_ORDER.len())
            .filter_map(move |step| JOB_ORDER.get((turn + step) % JOB_ORDER.len()).copied())
    }

    /// Advances the round-robin position past this job.
    pub(super) fn advance_past(&mut self, kind: JobKind) {
        let skipped = self.order().position(|next| next.name == kind.name);
        self.turn = (self.turn + skipped.unwrap_or(0) + 1) % JOB_ORDER.len();
    }

    /// Returns the maximum number of rows for the job's next step. A paced job, which pauses after
    /// each step, takes smaller ones.
    pub(super) fn rows_max(&self, kind: JobKind, is_paced: bool) -> usize {
        let limit = match is_paced {
            true => CREDENTIAL_REVOCATION_BATCH,
            false => CLEANUP_ROWS_MAX,
        };
        let shrunk = self.rows_max.get(kind.name);
        shrunk.map_or(limit, |rows| limit.min(*rows))
    }

    /// Halves the batch size after a step of `rows` rows was rejected. Returns false if the step
    /// covered only one row.
    pub(super) fn shrink(&mut self, kind: JobKind, rows: usize) -> bool {
        self.rows_max.insert(kind.name, (rows / 2).max(1));
        rows > 1
    }

    /// Doubles the batch size after a step of at most `rows` rows used no more than half of the
    /// byte limit.
    pub(super) fn grow(&mut self, kind: JobKind, rows: usize) {
        if rows * 2 >= CLEANUP_ROWS_MAX {
            self.rows_max.remove(kind.name);
        } else {
            self.rows_max.insert(kind.name, rows * 2);
        }
    }
}

#[cfg(test)]
mod tests;
