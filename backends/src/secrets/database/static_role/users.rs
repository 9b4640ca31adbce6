//! The one or two users of a static role. With two, a rotation sets the password of the user that is
//! not served, and the commit that records its success switches to that user. The served credential
//! is therefore valid however the rotation ends.

use tenure_core::{
    mount::UseSecrets,
    policy::Operation,
    request_error::RequestError,
    token::{ErrorKind, TokenError, may_be_allowed},
    types::Path,
};

use super::StaticRole;
use crate::{
    limits::ALTERNATION_PAUSE_SECONDS,
    request::Request,
    secrets::database::{change::rotation_pending_error, connection::Connection, statement_list},
};

impl StaticRole {
    pub(super) fn has_two_users(&self) -> bool {
        !self.alternate_username.is_empty()
    }

    /// Returns whether the next rotation switches users. The first one does not, because no user is
    /// served yet.
    pub(super) fn alternates(&self) -> bool {
        self.has_two_users() && !self.password.is_empty()
    }

    /// Returns the user whose password is served.
    pub(super) fn served_user(&self) -> &str {
        if self.serves_alternate {
            &self.alternate_username
        } else {
            &self.username
        }
    }

    /// Returns the user whose password the next rotation sets.
    pub(super) fn rotated_user(&self) -> &str {
        if self.alternates() && !self.serves_alternate {
            &self.alternate_username
        } else {
            &self.username
        }
    }

    /// Checks that the connection may manage the role's users.
    pub(super) fn check_connection(
        &self,
        name: &str,
        connection: &Connection,
    ) -> Result<(), RequestError> {
        connection.check_role(name)?;

        let users = [
            (Self::FIELD.username, &self.username),
            (Self::FIELD.alternate_username, &self.alternate_username),
        ];
        for (field, user) in users.into_iter().filter(|(_, user)| !user.is_empty()) {
            if *user == connection.username {
                let problem =
                    "is the connection's own user; use rotate-root to change its password";
                return Err(RequestError::argument(field.name, problem));
            }

            let checked = connection.plugin().check_username(user);
            checked.map_err(|problem| RequestError::argument(field.name, problem))?;
        }

        Ok(())
    }

    /// Validates the second user after a write. `old` is its name before the write.
    pub(super) fn check_alternate(
        &self,
        request: &Request<'_>,
        name: &str,
        old: &str,
    ) -> Result<(), RequestError> {
        let field = Self::FIELD.alternate_username;
        if !old.is_empty() && old != self.alternate_username {
            return Err(RequestError::argument(
                field.name,
                "cannot be changed or removed; read the served credential, delete the role, and \
                 create one that adopts that credential",
            ));
        }
        if !self.has_two_users() {
            return Ok(());
        }

        // Statements that do not quote the name would treat both spellings as one user.
        if self.alternate_username.to_lowercase() == self.username.to_lowercase() {
            return Err(RequestError::argument(
                field.name,
                "must differ from username, and not only in case",
            ));
        }

        // Statements with a literal name would set one user's password, which is then served for the
        // other.
        let statements = statement_list::decode(&self.rotation_statements);
        let mut each = statements.iter().flat_map(|script| script.split(';'));
        if !statements.is_empty() && !each.any(sets_rotated_password) {
            let problem = "must have {{name}} and {{password}} in one statement, because the role has two users";
            return Err(RequestError::argument(
                Self::FIELD.rotation_statements.name,
                problem,
            ));
        }

        if old.is_empty() {
            // The pending password belongs to the first user, so its completion must not switch.
            if self.is_pending() {
                return Err(rotation_pending_error());
            }
            self.check_connection(name, &Connection::load(request, &self.db_name)?)?;
        }

        Ok(())
    }

    /// Returns the warning for a requested rotation that switches users.
    pub(super) fn switch_warning(&self) -> Option<String> {
        self.alternates().then(|| {
            format!(
                "The role now serves {}. The previous credential, of {}, works until the next \
                 rotation. If that credential has leaked, rotate again.",
                self.rotated_user(),
                self.served_user()
            )
        })
    }

    /// Returns a warning if rotations follow each other faster than clients may switch users.
    pub(super) fn short_period_warning(&self) -> Option<String> {
        let is_short = (1..ALTERNATION_PAUSE_SECONDS).contains(&self.rotation_period);

        (is_short && self.has_two_users() && !self.disable_automated_rotation).then(|| {
            format!(
                "The previous credential works for only {} seconds after a rotation. Clients must \
                 switch users within that time.",
                self.rotation_period
            )
        })
    }
}

fn sets_rotated_password(statement: &str) -> bool {
    let has_name = statement.contains("{{name}}") || statement.contains("{{username}}");
    has_name && statement.contains("{{password}}")
}

/// Checks that the caller may add a user to an existing role. Like the first user, that needs the
/// `create` capability, because a policy that allows only updates, and denies `rotation_statements`,
/// must not give access to another user.
pub(super) fn authorize_second_user(request: &Request<'_>, name: &str) -> Result<(), RequestError> {
    let caller = request.caller.ok_or(TokenError::InvalidToken)?;

    // The update has passed the parameter constraints of the same rule.
    if may_be_allowed(request.context, caller, [creation(request, name)?])? {
        return Ok(());
    }

    Err(RequestError::new(
        ErrorKind::PermissionDenied,
        "PERMISSION_DENIED",
        "permission denied: adding alternate_username requires the create capability on the role",
    ))
}

/// Returns the action of creating a role in the request's mount.
pub(super) fn creation(request: &Request<'_>, name: &str) -> Result<UseSecrets, RequestError> {
    let path = format!("{}/static-roles/{name}", request.mount.path.as_str());

    Ok(UseSecrets {
        path: Path::parse(&path).map_err(|error| RequestError::argument("path", error))?,
        operation: Operation::Create,
        root_protected: false,
    })
}
