//! Gives each database user one owner of its password. With two, each rotation would invalidate the
//! password that the other one serves. Only a write that adds an owner is checked, so stored roles
//! keep working.

use std::collections::BTreeSet;

use tenure_core::{request_error::RequestError, types::limits::PAGE_ROWS_MAX};

use super::StaticRole;
use crate::{request::Request, secrets::database::connection::Connection};

impl StaticRole {
    /// Returns whether the role rotates this user. Case is ignored, because statements that do not
    /// quote the name treat both spellings as one user.
    fn has_user(&self, user: &str) -> bool {
        [&self.username, &self.alternate_username]
            .iter()
            .any(|own| !own.is_empty() && own.to_lowercase() == user.to_lowercase())
    }

    /// Rejects a user that the write adds, if another role of the mount has it in the same database.
    pub(super) fn check_added_users(
        &self,
        request: &Request<'_>,
        is_new: bool,
        old_alternate: &str,
    ) -> Result<(), RequestError> {
        let mut added = Vec::new();
        if is_new {
            added.push((Self::FIELD.username, &self.username));
        }
        if self.alternate_username != old_alternate {
            added.push((Self::FIELD.alternate_username, &self.alternate_username));
        }
        if added.is_empty() {
            return Ok(());
        }

        let mut roles = all_roles(request)?;
        roles.retain(|(_, role)| added.iter().any(|(_, user)| role.has_user(user)));
        let connections = self.equivalent_connections(request, &roles)?;
        roles.retain(|(_, role)| connections.contains(&role.db_name));

        for (field, user) in added {
            if let Some((name, _)) = roles.iter().find(|(_, role)| role.has_user(user)) {
                let problem = format!(
                    "the static role {name:?} already rotates this user's password; use that role, \
                     or delete it first"
                );
                return Err(RequestError::argument(field.name, problem));
            }
        }
        Ok(())
    }

    /// Returns the role's connection, and those of `others` that lead to the same database.
    fn equivalent_connections(
        &self,
        request: &Request<'_>,
        others: &[(String, Self)],
    ) -> Result<BTreeSet<String>, RequestError> {
        let target = |name: &str| {
            let connection = request.get::<Connection>(name)?;
            Ok::<_, RequestError>(connection.map(|connection| connection.target()))
        };
        let own = target(&self.db_name)?;

        let mut names = BTreeSet::from([self.db_name.clone()]);
        for (_, role) in others {
            if own.is_some() && target(&role.db_name)? == own {
                names.insert(role.db_name.clone());
            }
        }
        Ok(names)
    }
}

/// Rejects a connection's new admin if one of its static roles rotates that user.
pub(in crate::secrets::database) fn check_new_admin(
    request: &Request<'_>,
    connection: &str,
    user: &str,
) -> Result<(), RequestError> {
    let roles = all_roles(request)?;
    let mut roles = roles.iter().filter(|(_, role)| role.db_name == connection);

    match roles.find(|(_, role)| role.has_user(user)) {
        Some((name, _)) => Err(RequestError::argument(
            Connection::FIELD.username.name,
            format!(
                "the static role {name:?} rotates this user's password; choose another admin, or \
                 delete that role first"
            ),
        )),
        None => Ok(()),
    }
}

/// Returns the mount's static roles. The request then conflicts with one that adds a role.
fn all_roles(request: &Request<'_>) -> Result<Vec<(String, StaticRole)>, RequestError> {
    if request.has_at_least::<StaticRole>(None, PAGE_ROWS_MAX)? {
        request.begin_slow_plan()?;
    }
    request.all_records()
}
