//! Keeps a new user from locking out the admin, which is the PostgreSQL user that Tenure logs in
//! as. From PostgreSQL 16 on, an admin that is not a superuser is a member of each user that it
//! creates, and cannot give up that membership. The admin is therefore also a member of the user's
//! groups, which `pg_hba.conf` may bar from password logins, as with `rds_iam`. Tenure could then
//! revoke nothing once its open sessions are gone.

use postgres_protocol::escape::escape_literal;
use tenure_backends::database::{DatabaseServer, DatabaseUserRevocation};
use tokio::time::{Instant, timeout_at};

use super::{
    connect::{self, HostCursor},
    revocation,
    session::{Session, SessionError},
};
use crate::effects::pooled_driver::IncompleteRevocation;

/// Drops the new user `name` and returns an error if the admin can no longer log in.
pub(super) async fn check_new_user(
    session: &mut Session,
    (server, cursor): (&DatabaseServer, HostCursor),
    name: &str,
    deadline: Instant,
) -> Result<(), SessionError> {
    let groups: Vec<_> = session
        .query(&new_groups_query(name), deadline)
        .await?
        .into_iter()
        .flatten()
        .collect();
    if groups.is_empty() {
        return Ok(());
    }

    let denial = match timeout_at(deadline, connect::open(server, &cursor)).await {
        Ok(Err(error)) if error.is_denied => error.problem,
        _ => return Ok(()),
    };

    // Use the default revocation, because the role's own statements might keep the user and its
    // memberships.
    let user = DatabaseUserRevocation {
        companions: Vec::new(),
        name: name.to_owned(),
        templates: Vec::new(),
        creation: Vec::new(),
        hosts: Vec::new(),
        issuing_path: "failed requests".to_owned(),
        is_retry: false,
    };
    let outcome = match revocation::revoke(session, &[user], deadline).await {
        Ok(None) => "the user was dropped".to_owned(),
        Ok(Some(IncompleteRevocation { problem, .. })) | Err(problem) => {
            format!("drop the user {name:?} as a superuser ({problem})")
        }
    };

    Err(SessionError::Rejected(format!(
        "creating the user made the admin a member of {}, and the admin could no longer log in; \
         {outcome}. Create and revoke such users through SECURITY DEFINER functions. The login \
         failed with: {denial}",
        groups.join(", ")
    )))
}

/// Returns a query for the groups that the admin may have joined through the user `name`.
fn new_groups_query(name: &str) -> String {
    let name = escape_literal(name);
    format!(
        "SELECT DISTINCT pg_get_userbyid(joined.roleid)
FROM pg_auth_members creator JOIN pg_auth_members joined ON joined.member = creator.roleid
WHERE creator.roleid = (SELECT oid FROM pg_roles WHERE rolname = {name})
AND pg_has_role(session_user, creator.member, 'MEMBER') AND NOT EXISTS (
SELECT FROM pg_auth_members direct WHERE direct.member = creator.member AND direct.roleid = joined.roleid)"
    )
}
