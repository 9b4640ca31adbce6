//! Static roles: existing database users whose passwords Tenure stores and rotates.

mod attempt;
mod endpoints;
mod timing;

#[cfg(test)]
mod tests;

pub(super) use self::endpoints::{
    FIELDS, READ_FIELDS, credentials, delete, exists, list, read, rotate, write,
};
use super::{
    change::PasswordChange,
    credential_config::{self, parse_policy, show_policy},
    statement_list::DECODED,
};
use crate::{declare::record, fields::Field, records::Record, request::Request, setting::Parsed};

record! {
    /// A stored static role.
    pub(super) struct StaticRole {
        /// Name of the connection.
        #[prost(string, tag = 1)]
        pub db_name: String = Text, parse(unless_empty);
        /// Database user whose password is rotated. The user must already exist, and cannot be
        /// changed later.
        #[prost(string, tag = 2)]
        username: String = Text, parse(unless_empty);
        /// Interval between password rotations. Must be at least 5 seconds.
        #[prost(uint64, tag = 4)]
        rotation_period: u64 = Duration;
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
        /// Type of credential. Only "password" is supported.
        credential_type = Choice(&["password"]).default(r#""password""#);
    }
    internal {
        /// Empty until the first rotation completes.
        #[prost(string, tag = 5)]
        password: String;
        /// The time of the last rotation.
        #[prost(uint64, tag = 6)]
        pub last_rotation_ms: u64;
        #[prost(message, optional, tag = 7)]
        pub change: Option<PasswordChange>;
        /// Why the last rotation failed, or empty if it succeeded. Stored from cluster version 9.
        #[prost(string, tag = 9)]
        last_error: String;
        /// When the unfinished rotation began, or 0. Stored from cluster version 9.
        #[prost(uint64, tag = 10)]
        pending_since_ms: u64;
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
    /// Returns whether an attempt is running, or an earlier one may have set a password that is not
    /// served yet.
    fn is_pending(&self) -> bool {
        let change = self.change.as_ref();
        change.is_some_and(|change| !change.new_password.is_empty())
    }
}
