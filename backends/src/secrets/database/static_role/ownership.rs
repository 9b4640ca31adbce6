//! Gives each database user one owner of its password. With two, each rotation would invalidate the
//! password that the other one serves. Only a write that adds an owner is checked, so stored roles
//! keep working.

use std::collections::BTreeMap;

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

    /// Rejects a user that the write adds, if another role or a connection of the mount has it on the same
    /// server.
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

        let Some(own) = request.get::<Connection>(&self.db_name)? else {
            return Ok(());
        };
        let connections = connections_to_server(request, &own)?;
        let mut roles = all_roles(request)?;
        roles.retain(|(_, role)| connections.contains_key(&role.db_name));

        for (field, user) in added {
            if let Some((name, _)) = roles.iter().find(|(_, role)| role.has_user(user)) {
                let problem = format!(
                    "the static role {name:?} already rotates this user's password; use that role, \
                     or delete it first"
                );
                return Err(RequestError::argument(field.name, problem));
            }

            let mut others = connections
                .iter()
                .filter(|(name, _)| **name != self.db_name);
            if let Some((name, _)) = others.find(|(_, other)| other.username == *user) {
                let problem = format!(
                    "is the admin of the connection {name:?}; use rotate-root to change its password"
                );
                return Err(RequestError::argument(field.name, problem));
            }
        }
        Ok(())
    }
}

/// Returns the mount's stored connections that lead to the same server as `connection`.
fn connections_to_server(
    request: &Request<'_>,
    connection: &Connection,
) -> Result<BTreeMap<String, Connection>, RequestError> {
    let all = request.all_records::<Connection>()?.into_iter();
    Ok(all
        .filter(|(_, other)| other.has_same_server(connection))
        .collect())
}

/// Rejects a connection's new admin if a static role rotates that user on the same server.
pub(in crate::secrets::database) fn check_new_admin(
    request: &Request<'_>,
    name: &str,
    connection: &Connection,
) -> Result<(), RequestError> {
    let mut roles = all_roles(request)?;
    roles.retain(|(_, role)| role.has_user(&connection.username));
    if roles.is_empty() {
        return Ok(());
    }

    let connections = connections_to_server(request, connection)?;
    let is_on_server =
        |role: &StaticRole| role.db_name == name || connections.contains_key(&role.db_name);
    match roles.iter().find(|(_, role)| is_on_server(role)) {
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
