//! Runs writes against an empty mount in memory, to learn without a cluster whether a backend
//! accepts them and how they read back. It never calls an external service.

use std::collections::BTreeMap;

use prost::bytes::Bytes;
use serde_json::Value;
use tenure_core::{
    barrier::{Barrier, Keyring},
    cache::{Cache, PrivateKeyCache},
    mount::token_mount,
    random::Random,
    request_error::RequestError,
    state::{Op, Store, StoreError, StoredRecord, Txn, View},
    token::{Context, Revocations, TtlConfig},
    types::{ClusterVersion, Ttl, UnixMillis},
};

use crate::{
    backend::{Backend, Reply, Verb},
    external_call::{ExternalCall, ExternalCalls, ExternalResult, Planning},
    request::{Request, Scope},
    values::Body,
};

const MOUNT_TTL_SECONDS: u64 = 50 * 365 * 24 * 3600;

/// The result of a rehearsal.
pub enum Rehearsed {
    /// The writes succeeded, and the read returned this data.
    Read(Value),
    /// A write was rejected with this message.
    Rejected(String),
    /// The result depends on an external service, or there is nothing to read.
    Unknown,
}

/// Runs rehearsals. Its keys are predictable, and protect nothing.
pub struct Rehearsal {
    barrier: Barrier,
    now: UnixMillis,
    /// Whether slow computations, such as key generation, are run instead of skipped.
    pub computes: bool,
}

impl Rehearsal {
    /// Creates a rehearsal at the time `now`. Returns `None` if the cipher is unavailable.
    pub fn new(now: UnixMillis) -> Option<Self> {
        let barrier = Barrier::new(&Keyring::generate(now, &mut Sequence(0))).ok()?;
        Some(Self {
            barrier,
            now,
            computes: false,
        })
    }

    /// Sends `writes`, each a path and a JSON body, to a new mount, and then reads `path`. Paths are
    /// relative to the mount.
    pub fn run(&self, backend: &'static Backend, writes: &[(&str, &str)], path: &str) -> Rehearsed {
        let mut store = Rows::default();
        for (path, body) in writes {
            match self.request(&store, backend, (Verb::Write, path), body) {
                Some(Ok((txn, _))) => store.commit(txn),
                Some(Err(error)) => return Rehearsed::Rejected(error.to_string()),
                None => return Rehearsed::Unknown,
            }
        }
        let read = self.request(&store, backend, (Verb::Read, path), "");
        read.and_then(|read| serde_json::from_slice(&read.ok()?.1.data).ok())
            .map_or(Rehearsed::Unknown, Rehearsed::Read)
    }

    /// Returns `None` if the result depends on an external call.
    fn request(
        &self,
        store: &Rows,
        backend: &'static Backend,
        target: (Verb, &str),
        body: &str,
    ) -> Option<Result<(Txn, Reply), RequestError>> {
        let mut calls = ExternalCalls::default();
        let mut has_skipped = false;
        loop {
            let call = match calls.plan(|calls| self.plan(store, backend, target, body, calls)) {
                // The error may be due to the missing result.
                Planning::Finished(Err(_)) if has_skipped => return None,
                Planning::Finished(result) => return Some(result),
                Planning::Suspended(call) => call,
            };

            let result = match &call {
                ExternalCall::Compute { computation, input } if self.computes => {
                    ExternalResult::Computed((computation.run)(input))
                }
                ExternalCall::ComputeParts {
                    computation,
                    inputs,
                } if self.computes => {
                    let keys = PrivateKeyCache::default();
                    let outputs = inputs.iter().map(|input| (computation.run)(input, &keys));
                    ExternalResult::ComputedParts(outputs.collect())
                }
                ExternalCall::Compute { .. } if !has_skipped => {
                    has_skipped = true;
                    ExternalResult::Computed(Some(Vec::new().into()))
                }
                ExternalCall::SlowPlan => ExternalResult::SlowPlanAllowed,
                _ => return None,
            };
            calls.add(call, result);
        }
    }

    fn plan(
        &self,
        store: &Rows,
        backend: &'static Backend,
        (verb, path): (Verb, &str),
        body: &str,
        calls: &ExternalCalls,
    ) -> Result<(Txn, Reply), RequestError> {
        let segments: Vec<_> = path.split('/').collect();
        let (endpoint, mut captures) = backend.endpoint(verb, &segments)?;
        if body.len() > endpoint.data_bytes_max {
            return Err(crate::errors::too_large(endpoint.data_bytes_max));
        }
        let body = Body::read(body.as_bytes())?;
        body.check(endpoint.fields)?;

        let view = View::root(store, &self.barrier);
        let context = Context {
            view: &view,
            revocations: &Revocations::default(),
            ttl: &TtlConfig::default(),
            cache: &Cache::default(),
            now: self.now,
            parameters: &(),
            remote: None,
            find_name: crate::find_name,
            client_certificates: &[],
            wrap_ttl: None,
        };

        let mut mount = token_mount(&view)?;
        backend.name.clone_into(&mut mount.backend);
        // The real mount may allow long lifetimes.
        mount.max_ttl = Ttl::from_seconds(MOUNT_TTL_SECONDS).ok();
        backend.normalize(&Scope::for_mount(context, &mount), endpoint, &mut captures)?;

        let mut random = Sequence(store.revision);
        let scope = Scope {
            context,
            caller: None,
            mount: &mount,
            captures: &captures,
        };
        let mut request = Request::new(scope, &body, &mut random, calls);

        let reply = (endpoint.run)(&mut request)?;
        Ok((request.txn, reply))
    }
}

/// A linear congruential generator, so that a rehearsal is repeatable.
struct Sequence(u64);

impl Random for Sequence {
    fn fill(&mut self, bytes: &mut [u8]) {
        for byte in bytes {
            self.0 = self
                .0
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            [*byte, ..] = self.0.to_be_bytes();
        }
    }
}

#[derive(Default)]
struct Rows {
    records: BTreeMap<Bytes, StoredRecord>,
    revision: u64,
}

impl Rows {
    fn commit(&mut self, txn: Txn) {
        self.revision += 1;
        for op in txn.into_ops() {
            match op {
                Op::Put { key, value, .. } => {
                    let record = StoredRecord {
                        value,
                        create_revision: self.revision,
                        mod_revision: self.revision,
                    };
                    self.records.insert(key, record);
                }
                Op::Delete(key) => drop(self.records.remove(&key)),
                Op::DeleteRange(start, end) => {
                    self.records.retain(|key, _| *key < start || *key >= end);
                }
                // Only events are stored like this, and no backend reads them.
                Op::PutAtRevision { .. } => {}
            }
        }
    }
}

impl Store for Rows {
    fn get(&self, key: &[u8]) -> Result<Option<StoredRecord>, StoreError> {
        Ok(self.records.get(key).cloned())
    }

    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, StoredRecord)>, StoreError> {
        let rows = self
            .records
            .iter()
            .filter(|(key, _)| (start..end).contains(&key.as_ref()))
            .map(|(key, record)| (key.clone(), record.clone()));
        Ok(rows.take(limit).collect())
    }

    fn revision(&self) -> u64 {
        self.revision
    }

    fn cluster_version(&self) -> u32 {
        ClusterVersion::CURRENT.get()
    }
}
