//! Tests of static roles. No database is involved: each test reports the outcome of an attempt.

mod adoption;
mod failures;
mod ownership;
mod schedules;
mod two_users;

use serde_json::{Value, json};
use tenure_core::{
    request_error::RequestError,
    state::Mounts,
    types::{UnixMillis, limits::CREDENTIAL_ISSUE_MS_MAX},
};

use crate::{
    backend::Reply,
    follow_up::{RotationOutcome, RotationStatus, RotationTarget},
    secrets::database::tests::{begin, database_cluster, due_now, finish, scan},
    testing::*,
};

const ROLE: &str = "db/static-roles/other";
const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
/// The seconds after which an interrupted attempt can be repeated.
const ATTEMPT: u64 = CREDENTIAL_ISSUE_MS_MAX / 1_000;

/// A cluster, and one static role for the user `blue`.
struct Fixture {
    cluster: TestCluster,
    target: RotationTarget,
}

impl Fixture {
    /// Creates the cluster without the role, at midnight.
    fn empty() -> Self {
        let mut cluster = database_cluster();
        cluster.now = UnixMillis::new(cluster.now.get().next_multiple_of(24 * HOUR * 1_000));

        let target = RotationTarget {
            mount: cluster.rows::<Mounts>()[0].value[0].id,
            is_root: false,
            name: "other".to_owned(),
        };

        Self { cluster, target }
    }

    /// Creates the role, and completes its first rotation.
    fn rotated(fields: Value) -> Self {
        let mut role = Self::empty();
        role.write(fields).unwrap();
        role.finish(RotationOutcome::Changed);

        role
    }

    fn write(&mut self, mut fields: Value) -> Result<Reply, RequestError> {
        fields["db_name"] = json!("pg");
        if fields.get("username").is_none() {
            fields["username"] = json!("blue");
        }

        self.cluster
            .request(ROLE, TestRequest::Write(fields.to_string().as_bytes()))
    }

    /// Checks that a write is rejected with an error that starts with `expected`, and changes nothing.
    #[track_caller]
    fn assert_rejects(&mut self, fields: Value, expected: &str) {
        let before = self.cluster.store.records().clone();

        let error = self.write(fields).err().unwrap().to_string();

        assert!(error.starts_with(expected), "{error}");
        assert!(*self.cluster.store.records() == before, "{error}");
    }

    fn read(&mut self) -> Value {
        self.cluster.read(ROLE).unwrap()
    }

    fn credentials(&mut self) -> Value {
        self.cluster.read("db/static-creds/other").unwrap()
    }

    fn credential_warnings(&mut self) -> Vec<String> {
        let reply = self
            .cluster
            .request("db/static-creds/other", TestRequest::Read(&[]));
        reply.unwrap().warnings
    }

    fn request_rotation(&mut self) -> Result<Reply, RequestError> {
        self.cluster
            .request("db/rotate-role/other", TestRequest::Write(b"{}"))
    }

    fn finish(&mut self, outcome: RotationOutcome) -> RotationStatus {
        finish(&mut self.cluster, &self.target, outcome)
    }

    /// Runs an attempt as `rotate-role` does.
    fn rotate(&mut self, outcome: RotationOutcome) -> RotationStatus {
        self.request_rotation().unwrap();
        self.finish(outcome)
    }

    /// Runs an automatic attempt, which must be due.
    fn rotate_due(&mut self, outcome: RotationOutcome) -> RotationStatus {
        begin(&mut self.cluster, &self.target);
        self.finish(outcome)
    }

    fn wait(&mut self, seconds: u64) {
        self.cluster.advance_seconds(seconds);
    }

    fn is_due(&mut self) -> bool {
        !due_now(&mut self.cluster).is_empty()
    }

    fn is_reported(&mut self) -> bool {
        scan(&mut self.cluster).overdue > 0
    }
}
