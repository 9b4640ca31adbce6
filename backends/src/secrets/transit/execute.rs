//! Executes cryptographic jobs. Large batches and slow operations run in the bounded compute
//! pool, so that they do not block other requests.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use prost::Message;
use tenure_core::{
    cache::PrivateKeyCache,
    request_error::RequestError,
    state::{BackendRows, ReadError, Table},
};
use zeroize::Zeroizing;

use super::{
    cipher,
    job::{Job, Task},
    key_type::KeyType,
    material::SecretBytes,
    signature,
};
use crate::{
    external_call::KeyComputation,
    limits::{TRANSIT_CHUNK_CPU_US_MAX, TRANSIT_INLINE_CPU_US_MAX, TRANSIT_REQUEST_CPU_US_MAX},
    request::Request,
};

const COMPUTE: KeyComputation = KeyComputation {
    name: "transit: use keys",
    run: compute,
};
/// The throughput of the slowest hash algorithm, in bytes per microsecond.
const BYTES_PER_US: usize = 300;

/// The output of a job.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
pub(super) struct Output {
    #[prost(message, required, tag = "1")]
    pub bytes: SecretBytes,
    /// The public key for a signature made with a derived key.
    #[prost(bytes = "vec", tag = "2")]
    pub public_key: Vec<u8>,
    /// The key version.
    #[prost(uint32, tag = "3")]
    pub version: u32,
}

impl Output {
    /// Returns whether verification succeeded.
    pub fn is_valid(&self) -> bool {
        self.bytes.expose() == [1]
    }
}

#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
struct Jobs {
    #[prost(message, repeated, tag = "1")]
    jobs: Vec<Job>,
}

/// The result of each job. A failed job has no output.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
struct Results {
    #[prost(message, repeated, tag = "1")]
    results: Vec<JobResult>,
}

#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
struct JobResult {
    #[prost(message, optional, tag = "1")]
    output: Option<Output>,
}

impl Job {
    fn run(&self, keys: &PrivateKeyCache) -> Option<Output> {
        let encode_bool = |is_valid: bool| SecretBytes::new(vec![is_valid.into()]);
        let mut public_key = Vec::new();
        let bytes = match self.task() {
            Task::Encrypt => cipher::encrypt(self)?,
            Task::Decrypt => cipher::decrypt(self, keys)?,
            Task::Sign => signature::sign(self, keys, &mut public_key)?,
            Task::Verify => encode_bool(signature::verify(self)?),
            Task::Hmac => SecretBytes::new(hmac(self)?),
            Task::VerifyHmac => {
                encode_bool(verify_slices_are_equal(&hmac(self)?, &self.signature).is_ok())
            }
            Task::Hash => SecretBytes::new(self.scheme.hash().digest(self.input.expose())),
        };
        Some(Output {
            bytes,
            public_key,
            version: self.version,
        })
    }

    /// Runs the job, and returns the caller's error if it fails.
    pub fn result(&self, request: &Request<'_>) -> Result<Output, RequestError> {
        self.run(&request.context.cache.private_keys)
            .ok_or_else(|| self.error())
    }

    fn error(&self) -> RequestError {
        RequestError::invalid(match self.task() {
            Task::Encrypt => "plaintext: is too long for this key type",
            Task::Decrypt => "cipher: message authentication failed",
            _ => "input: this key type does not support the hash algorithm or the digest length",
        })
    }

    /// Returns the estimated CPU time in microseconds.
    fn cpu_us(&self) -> u64 {
        let key_type = self.key_type();
        let key_us = match self.task() {
            Task::Hmac | Task::VerifyHmac | Task::Hash => KeyType::Hmac.cpu_us(),
            // RSA public key operations are much faster.
            Task::Encrypt | Task::Verify if key_type.rsa().is_some() => key_type.cpu_us() / 20,
            Task::Verify => key_type.cpu_us() * 2,
            Task::Encrypt | Task::Decrypt | Task::Sign => key_type.cpu_us(),
        };
        let input_us = self.input.expose().len() / BYTES_PER_US;
        key_us.saturating_add(u64::try_from(input_us).unwrap_or(u64::MAX))
    }
}

/// Returns the HMAC of the job's input.
fn hmac(job: &Job) -> Option<Vec<u8>> {
    job.scheme.hash().hmac(job.key.expose(), job.input.expose())
}

fn compute(jobs: &[u8], keys: &PrivateKeyCache) -> Option<Zeroizing<Vec<u8>>> {
    let jobs = Jobs::decode(jobs).ok()?.jobs;
    let results = jobs.iter().map(|job| JobResult {
        output: job.run(keys),
    });
    let results = Results {
        results: results.collect(),
    };
    Some(Zeroizing::new(results.encode_to_vec()))
}

/// Runs the valid jobs, and passes the other items' errors through.
pub(super) fn run(
    request: &Request<'_>,
    jobs: Vec<Result<Job, RequestError>>,
) -> Result<Vec<Result<Output, RequestError>>, RequestError> {
    let cpu_us: u64 = jobs.iter().flatten().map(Job::cpu_us).sum();
    if cpu_us > TRANSIT_REQUEST_CPU_US_MAX {
        let message = "too much work for one request; send fewer batch items";
        return Err(RequestError::invalid(message));
    }
    if cpu_us <= TRANSIT_INLINE_CPU_US_MAX {
        return Ok(jobs.into_iter().map(|job| job?.result(request)).collect());
    }

    let mut parts = vec![Jobs::default()];
    let mut part_us = 0;
    for job in jobs.iter().flatten() {
        if part_us > 0 && part_us + job.cpu_us() > TRANSIT_CHUNK_CPU_US_MAX {
            parts.push(Jobs::default());
            part_us = 0;
        }
        part_us += job.cpu_us();
        if let Some(part) = parts.last_mut() {
            part.jobs.push(job.clone());
        }
    }

    let parts = parts
        .iter()
        .map(|part| Zeroizing::new(part.encode_to_vec()));
    let mut results = Vec::with_capacity(jobs.len());
    for part in request.compute_parts(COMPUTE, parts.collect())? {
        let malformed = |_| ReadError::Malformed {
            table: BackendRows::NAME,
        };
        results.extend(Results::decode(part).map_err(malformed)?.results);
    }

    let mut results = results.into_iter();
    let done = jobs.into_iter().map(|job| {
        let job = job?;
        results
            .next()
            .and_then(|result| result.output)
            .ok_or_else(|| job.error())
    });
    Ok(done.collect())
}
