//! Pairs request and response records, and counts equal requests in one row.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    hash::{BuildHasher, RandomState},
    mem,
};

use serde::Serialize;

use super::{
    Usage,
    activity::{Activity, Section},
};
use crate::{
    limits::RECENT_REQUESTS_MAX,
    model::audit_record::{AuditTime, Record, RecordType, sanitized},
    reading::audit_files::Coverage,
};

/// The requests with the same path, operation, caller and result.
#[derive(Serialize)]
pub struct UsageRow {
    /// The properties that the requests share.
    #[serde(flatten)]
    pub activity: Activity,
    /// The number of requests. Duplicate records that are far apart count twice.
    pub count: u64,
    /// The time of the first request.
    pub first: AuditTime,
    /// The time of the last request.
    pub last: AuditTime,
    /// The client addresses.
    pub addresses: BTreeSet<String>,
}

#[derive(Default)]
pub(super) struct Tally {
    rows: BTreeMap<Activity, UsageRow>,
    /// The requests that have no response so far.
    pending: HashMap<u64, UsageRow>,
    /// The recent requests that have a response.
    completed: HashSet<u64>,
    /// The recent responses. A watch has several under one request ID.
    counted: HashSet<u64>,
    hasher: RandomState,
}

impl Tally {
    pub fn add(&mut self, record: &Record) {
        let request = &record.request;
        let id = self
            .hasher
            .hash_one((&request.id, request.full_path(), &request.client_token));
        let mut row = UsageRow {
            activity: Activity::new(record),
            count: 1,
            first: record.time,
            last: record.time,
            addresses: BTreeSet::from([sanitized(&request.remote_address)]),
        };

        if record.r#type == RecordType::Response {
            self.pending.remove(&id);
            self.completed.insert(id);

            let is_new = self
                .counted
                .insert(self.hasher.hash_one((&request.id, &row.activity)));
            row.count = u64::from(is_new);
            self.merge(row);
        } else if !self.completed.contains(&id) {
            self.pending.insert(id, row);
        }

        // Forgetting a request can count it twice, but never loses it.
        if self.pending.len() > RECENT_REQUESTS_MAX {
            self.merge_pending();
        }
        if self.counted.len().max(self.completed.len()) > RECENT_REQUESTS_MAX {
            self.counted.clear();
            self.completed.clear();
        }
    }

    pub fn finish(mut self, coverage: Coverage) -> Usage {
        self.merge_pending();

        let mut usage = Usage {
            coverage,
            ..Usage::default()
        };
        for row in self.rows.into_values() {
            match row.activity.section {
                Section::Reads => usage.reads.push(row),
                Section::Lists => usage.lists.push(row),
                Section::Changes => usage.changes.push(row),
                Section::Failures => usage.failures.push(row),
            }
        }
        usage
    }

    fn merge_pending(&mut self) {
        for row in mem::take(&mut self.pending).into_values() {
            self.merge(row);
        }
    }

    fn merge(&mut self, row: UsageRow) {
        if let Some(same) = self.rows.get_mut(&row.activity) {
            same.count += row.count;
            same.first = same.first.min(row.first);
            same.last = same.last.max(row.last);
            same.addresses.extend(row.addresses);
        } else {
            self.rows.insert(row.activity.clone(), row);
        }
    }
}
