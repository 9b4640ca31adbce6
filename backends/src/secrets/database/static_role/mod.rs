//! Static roles: existing database users whose passwords Tenure stores and rotates.

mod adoption;
mod attempt;
mod endpoints;
mod ownership;
mod schedule;
mod timing;
mod users;

#[cfg(test)]
mod tests;

use tenure_core::types::UnixMillis;

pub(super) use self::{
    endpoints::{FIELDS, READ_FIELDS, credentials, delete, exists, list, read, rotate, write},
    ownership::check_new_admin,
};
use super::{
    change::PasswordChange,
    credential_config::{self, parse_policy, show_policy},
    statement_list::DECODED,
};
use crate::{
    Comparison, declare::record, fields::Field, records::Record, request::Request, setting::Parsed,
};

/// A policy that restricts the user also restricts the second one.
const LIKE_USERNAME: Comparison = Comparison::AlsoNamed(&["username"]);

record! {
    /// A stored static role.
    pub(super) struct StaticRole {
        /// Name of the connection.
        #[prost(string, tag = 1)]
        pub db_name: String = Text, parse(unless_empty);
        /// Database user whose password is rotated. The user must already exist, must not have
        /// another static role, and cannot be changed later.
        #[prost(string, tag = 2)]
        username: String = Text, parse(unless_empty);
        /// Second existing user with the same privileges. Each rotation then sets the password of
        /// the user that is not served, and switches to it. It can be added later, but not changed.
        #[prost(string, tag = 17)]
        alternate_username: String = Text.compared_as(LIKE_USERNAME), omit_if_empty();
        /// Interval between password rotations. Must be at least 5 seconds. Replaces
        /// `rotation_schedule`.
        #[prost(uint64, tag = 4)]
        rotation_period: u64 = Duration, omit_if_empty();
        /// Times of the rotations, as five cron fields in UTC, such as "30 3 * * SUN". Replaces
        /// `rotation_period`. Fields can have lists, ranges, steps, names and `?`. If both day
        /// fields are restricted, either one matches. The limit is 256 bytes. A new schedule starts
        /// at its next occurrence. Restarts, failovers, identical writes and `rotate-role` do not
        /// move an occurrence. A connection rotates one role at a time.
        #[prost(string, tag = 14)]
        rotation_schedule: String = Text, check(schedule::check), omit_if_empty();
        /// How late a rotation of the schedule may start. A later one waits for the next
        /// occurrence. Must be at least one hour, or 0 for no limit.
        #[prost(uint64, tag = 15)]
        rotation_window: u64 = Duration, omit_if_empty();
        /// Whether the password is rotated only on request. No period or schedule is then required,
        /// and credentials have no `ttl`. When you set it back to false, a schedule waits for its
        /// next occurrence, but an elapsed period causes a rotation at once.
        #[prost(bool, tag = 11)]
        disable_automated_rotation: bool = Bool, omit_if_empty();
        /// Whether a new role adopts the user's current password instead of rotating it. Requires
        /// `password`, which implies it. It has no effect on an existing role.
        #[prost(bool, tag = 12)]
        skip_import_rotation: bool = Bool, omit_if_empty();
        /// Statements that set the password, with the placeholders {{name}} and {{password}}.
        /// Defaults to ALTER ROLE or ALTER USER.
        #[prost(string, repeated, tag = 3)]
        rotation_statements: Vec<String> = Statements.compared_as(DECODED);
        /// Credential options. The key password_policy names a password policy that overrides the
        /// connection's.
        #[prost(string, tag = 8)]
        password_policy: String =
            Map.named("credential_config"), parse(parse_policy), show(show_policy), omit_if_empty();
    }
    inputs {
        /// The user's current password, which a new role adopts. It is not verified. It can be
        /// corrected until Tenure first rotates it, and is ignored afterwards.
        password = Text.secret().write_only().ignored_if_empty();
        /// Type of credential. Only "password" is supported.
        credential_type = Choice(&["password"]).default(r#""password""#);
    }
    internal {
        /// The served password. Empty until it is adopted or the first rotation completes.
        #[prost(string, tag = 5)]
        password: String;
        /// When the password was rotated or adopted. It is also the version that watchers see.
        #[prost(uint64, tag = 6)]
        pub last_rotation_ms: u64;
        #[prost(message, optional, tag = 7)]
        pub change: Option<PasswordChange>;
        /// Why the last rotation failed, or empty if it succeeded.
        #[prost(string, tag = 9)]
        last_error: String;
        /// When the unfinished rotation began, or 0.
        #[prost(uint64, tag = 10)]
        pending_since_ms: u64;
        /// Whether the password was adopted, and no rotation has completed since.
        #[prost(bool, tag = 13)]
        is_adopted: bool;
        /// The first occurrence of the schedule since the password or the schedule changed, or
        /// rotation was enabled. 0 without a schedule. Storing it saves the scan for due roles from
        /// parsing every schedule.
        #[prost(uint64, tag = 16)]
        scheduled_ms: u64;
        /// Whether `password` belongs to `alternate_username`.
        #[prost(bool, tag = 18)]
        serves_alternate: bool;
    }
    respond = credential_config::add_type;
}

/// Parses a string. An empty one keeps the stored value.
fn unless_empty(request: &Request<'_>, field: &Field) -> Parsed<String> {
    Ok(request.text(field)?.filter(|text| !text.is_empty()))
}

impl Record for StaticRole {
    const KIND: u8 = 2;
}

impl StaticRole {
    /// Records that the served password changed. The time always increases, so that watchers see a
    /// new version.
    fn set_changed(&mut self, now: UnixMillis) {
        self.last_rotation_ms = now.get().max(self.last_rotation_ms.saturating_add(1));
        self.restart_schedule(now);
    }

    /// Returns whether an attempt is running, or an earlier one may have set a password that is not
    /// served yet.
    fn is_pending(&self) -> bool {
        let change = self.change.as_ref();
        change.is_some_and(|change| !change.new_password.is_empty())
    }
}
