//! Queues CPU-heavy work. Slow computations, short computations and slow plans each have a queue,
//! so that a millisecond key operation does not wait behind password hashing.

use std::{num::NonZero, thread::available_parallelism};

use tenure_admission::{ClientNetwork, Job, WorkLimits, WorkQueue, WorkRejection, Worker};
use tenure_backends::external_call::ExternalCalls;
use tenure_edge::listen::Applied;
use tokio::time::timeout_at;
use tonic::Code;

use super::Context;
use crate::{
    error::Error,
    limits::{
        CPU_QUEUE_BYTES_MAX, SHORT_JOBS_WAITING_MAX, SLOW_JOBS_RUNNING_MAX, SLOW_JOBS_WAITING_MAX,
    },
};

/// A node's queues. Each can use every core, because Raft has its own threads.
pub(super) struct CpuQueues {
    /// For password hashes and key generation.
    pub slow: CpuQueue,
    /// For signatures and the parts of a batch.
    pub short: CpuQueue,
    /// For plans that are slow themselves, such as those that encode a large CRL.
    pub plans: CpuQueue,
}

impl CpuQueues {
    pub fn new() -> Self {
        let cores = available_parallelism().map_or(1, NonZero::get);
        let slow_workers = cores.min(SLOW_JOBS_RUNNING_MAX);

        Self {
            slow: CpuQueue::new(slow_workers, SLOW_JOBS_WAITING_MAX),
            short: CpuQueue::new(cores, SHORT_JOBS_WAITING_MAX),
            plans: CpuQueue::new(slow_workers, SLOW_JOBS_WAITING_MAX),
        }
    }
}

pub(super) struct CpuQueue(WorkQueue);

impl CpuQueue {
    fn new(workers: usize, waiting_max: usize) -> Self {
        Self(WorkQueue::new(WorkLimits {
            workers,
            bytes_max: CPU_QUEUE_BYTES_MAX,
            job_bytes_min: CPU_QUEUE_BYTES_MAX / waiting_max,
        }))
    }

    /// Waits for a worker, which is released when the result is dropped.
    pub async fn worker(&self, job: Job) -> Result<Worker, Error> {
        match timeout_at(job.deadline, self.0.acquire(job)).await {
            Ok(acquired) => acquired.map_err(overloaded),
            Err(_) => Err(Error::deadline(Applied::No)),
        }
    }
}

/// Describes a call's work of this kind, for which it holds `bytes` while it waits.
pub(super) fn job(
    kind: &'static str,
    bytes: usize,
    results: &ExternalCalls,
    context: &Context,
) -> Job {
    Job {
        client: ClientNetwork::from_address(context.address()),
        is_authorized: results.login.is_authorized(),
        is_continuation: false,
        kind,
        bytes,
        deadline: context.deadline,
    }
}

fn overloaded(rejection: WorkRejection) -> Error {
    let detail = match rejection {
        WorkRejection::TooLate => " for this one to meet its deadline",
        WorkRejection::ClientLimit => " from this address",
        WorkRejection::Full => "",
    };
    let message = format!(
        "too many logins, key operations or CRL fetches are in progress{detail}; try again later"
    );

    Error::new(Code::ResourceExhausted, "OVERLOADED", message)
}
