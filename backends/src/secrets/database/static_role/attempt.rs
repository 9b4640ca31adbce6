//! Starts an attempt to rotate a static role's password, and records its result.

use tenure_core::{random::Random, request_error::RequestError, state::Txn, types::UnixMillis};

use super::StaticRole;
use crate::{
    database::{DatabaseCall, DatabaseOperation},
    follow_up::{Rotation, RotationOutcome, RotationStatus, RotationTarget},
    limits::ROTATION_ERROR_BYTES_MAX,
    request::Scope,
    secrets::database::{
        change::{PasswordChange, set_password},
        connection::Connection,
    },
};

impl StaticRole {
    /// Starts a rotation of the password.
    pub fn begin(
        &mut self,
        scope: &Scope<'_>,
        name: &str,
        connection: &Connection,
        txn: &mut Txn,
        random: &mut dyn Random,
    ) -> Result<Rotation, RequestError> {
        // Check on every rotation, because the connection's allowed roles and user may have
        // changed.
        self.check_connection(name, connection)?;

        let now = scope.context.now;
        if self.pending_since_ms == 0 {
            self.pending_since_ms = now.get();
        }

        let view = scope.context.view;
        let target = RotationTarget {
            mount: scope.mount.id,
            is_root: false,
            name: name.to_owned(),
        };
        let pending = self.change.as_ref().filter(|_| self.is_pending());
        let earlier_link = pending.map(|change| target.work_link(view, &change.new_password));

        let generated = connection.new_password(scope, &self.password_policy, random);
        let new_password =
            PasswordChange::begin_with_new_password(&mut self.change, now, generated)?;

        // A retry of the request that started the rotation must not start another one.
        let link = target.work_link(view, new_password.expose());
        let inherits_link = match earlier_link {
            Some(earlier) => earlier.move_to(&link, view, txn, random)?,
            None => false,
        };

        let templates_and_user = (&*self.rotation_statements, self.rotated_user());
        let statements = set_password(connection, templates_and_user, new_password)?;

        Ok(Rotation {
            target,
            started_at: now,
            status_if_interrupted: self.status(now),
            call: DatabaseCall {
                server: connection.server(scope, &self.db_name),
                operation: DatabaseOperation::Run(statements),
            },
            // No login probes, because the user may not be allowed to log in from this host.
            probes: None,
            inherits_link,
            request: None,
        })
    }

    /// Records the outcome of an attempt. Returns false if the initial rotation failed, in which
    /// case the role must be deleted.
    pub fn finish(&mut self, outcome: RotationOutcome, now: UnixMillis) -> bool {
        let switches_user = self.alternates();
        let change = self.change.as_ref();
        let is_rejected = outcome == RotationOutcome::NotApplied
            && change.is_some_and(PasswordChange::is_first_attempt);
        if is_rejected && self.password.is_empty() {
            return false;
        }

        // `NotApplied` discards a first attempt. While a rotation is due, `Unknown` makes the next
        // attempt back off instead.
        let recorded = if is_rejected && self.needs_rotation(now) {
            RotationOutcome::Unknown
        } else {
            outcome
        };
        PasswordChange::record_outcome(&mut self.change, &mut self.password, recorded, now);

        if outcome == RotationOutcome::Changed {
            self.set_changed(now);
            self.serves_alternate ^= switches_user;
            self.is_adopted = false;
            self.last_error.clear();
        }

        // Without a new password, the rotation no longer counts as pending.
        if let Some(change) = self.change.as_mut().filter(|_| is_rejected) {
            change.new_password.clear();
        }

        if !self.is_pending() {
            self.pending_since_ms = 0;
        }

        true
    }

    /// Stores the cause of a failure, and returns whether the record changed. Drivers remove
    /// passwords from their errors.
    pub fn set_error(&mut self, error: &str) -> bool {
        let error = &error[..error.floor_char_boundary(ROTATION_ERROR_BYTES_MAX)];
        if self.last_error == error {
            return false;
        }

        error.clone_into(&mut self.last_error);
        true
    }

    /// Returns what will happen to the password without another request.
    pub fn status(&self, now: UnixMillis) -> RotationStatus {
        if self.is_pending() && self.alternates() {
            RotationStatus::SwitchPending
        } else if self.is_pending() {
            RotationStatus::Pending
        } else if self.needs_rotation(now) {
            RotationStatus::Due
        } else {
            RotationStatus::Idle
        }
    }
}
