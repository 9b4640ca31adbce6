//! The statements that apply when a role or connection specifies none.

use tenure_backends::database::Statements;

use crate::effects::driver::PasswordUpdate;

const RENEWAL_SQL: &str = r#"ALTER ROLE "{{name}}" VALID UNTIL '{{expiration}}'"#;
const ROTATION_SQL: &str = r#"ALTER ROLE "{{name}}" WITH PASSWORD '{{password}}'"#;
/// Prevents a static role from managing the connection's own user, even if that user is set only in
/// the URL.
const REJECT_CONNECTION_USER_SQL: &str = "DO $tenure$ BEGIN IF session_user = '{{name}}' THEN
RAISE EXCEPTION 'this is the user of the connection: rotate-root changes its password'; END IF; END $tenure$";

/// Returns the statements that renew a user.
pub(super) fn renewal(user: &Statements) -> Statements {
    with_default(user, RENEWAL_SQL)
}

/// Returns the statements that set a password.
pub(super) fn rotation(update: PasswordUpdate<'_>) -> Statements {
    let mut user = with_default(update.statements(), ROTATION_SQL);
    if matches!(update, PasswordUpdate::StaticRole(_)) {
        let check = REJECT_CONNECTION_USER_SQL.to_owned();
        user.templates.insert(0, check);
    }
    user
}

fn with_default(user: &Statements, default: &str) -> Statements {
    let mut user = user.clone();
    if user.templates.is_empty() {
        user.templates.push(default.to_owned());
    }
    user
}
