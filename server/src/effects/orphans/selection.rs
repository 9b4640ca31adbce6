//! Decides which of a connection's marked users are orphans.

use std::collections::BTreeSet;

use tenure_backends::{
    CredentialRevocation, credential_revocation, database::DatabaseUserRevocation,
};
use tenure_core::{
    state::{
        ConnectionKey, CredentialQueue, Credentials as Records, OrphanSearch, key_of, successor,
    },
    token::Context,
    types::limits::PAGE_ROWS_MAX,
};

use crate::{effects::driver::MarkedUser, error::Error};

/// Returns whether a user was issued too late for `search` to cover it. If this cluster has no
/// lease for it, a cluster that was recovered from this one does.
///
/// Neither comparison is enough. A lost leader's clock may have been ahead, and an abandoned
/// survivor may have used higher revisions.
pub(super) fn is_issued_later(user: &MarkedUser, search: &OrphanSearch) -> bool {
    user.issued.is_some_and(|issued| {
        issued.revision >= search.restore_revision && issued.at > search.started_at
    })
}

/// Returns the revocations of the marked users that have no lease.
pub(super) fn without_lease(
    context: Context<'_>,
    connection: &ConnectionKey,
    marked: Vec<MarkedUser>,
) -> Result<Vec<DatabaseUserRevocation>, Error> {
    let leased_names = if marked.iter().any(|user| user.lease.is_none()) {
        leased_names(context, connection)?
    } else {
        BTreeSet::new()
    };

    let mut orphans = Vec::new();
    for user in marked {
        let has_lease = match &user.lease {
            Some(lease) => context.view.peek_revision::<Records>(lease)?.is_some(),
            None => leased_names.contains(&user.name),
        };
        if !has_lease {
            orphans.push(DatabaseUserRevocation {
                companions: Vec::new(),
                // Revocation reassigns the objects of all users with the same issuing path to one
                // owner. This user's path is unknown, so use its name, which gives its objects an
                // owner of their own.
                issuing_path: user.name.clone(),
                is_retry: false,
                name: user.name,
                templates: Vec::new(),
                creation: Vec::new(),
                hosts: user.hosts,
            });
        }
    }

    Ok(orphans)
}

/// Returns the names of the connection's users that have a lease. All are read from one view,
/// because a renewal moves its row in the queue, so that a scan across views could miss it.
fn leased_names(
    context: Context<'_>,
    connection: &ConnectionKey,
) -> Result<BTreeSet<String>, Error> {
    let view = context.view;
    let mut names = BTreeSet::new();
    let (mut start, end) = CredentialQueue::connection_range(connection);
    loop {
        let rows = view.peek_keys::<CredentialQueue>((start, end.clone()), PAGE_ROWS_MAX)?;
        let Some((last, _)) = rows.last() else {
            return Ok(names);
        };
        start = successor(&key_of::<CredentialQueue>(last));
        for (queued, _) in rows {
            if let Some(row) = view.peek_row::<Records>(&queued.lease)?
                && let CredentialRevocation::Database(_, user) =
                    credential_revocation(context, &row.value)?
            {
                names.insert(user.name);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_core::types::UnixMillis;

    use super::*;
    use crate::effects::driver::IssueStamp;

    #[test]
    fn a_later_user_needs_a_later_revision_and_a_later_time() {
        let search = OrphanSearch {
            restore_revision: 100,
            started_at: UnixMillis::new(50),
            pending: BTreeSet::new(),
        };

        for (stamp, is_later) in [
            (None, false),
            (Some((99, 49)), false),
            (Some((99, 51)), false),
            (Some((200, 49)), false),
            (Some((200, 51)), true),
        ] {
            let user = MarkedUser {
                name: "user".to_owned(),
                lease: None,
                issued: stamp.map(|(revision, ms)| IssueStamp {
                    revision,
                    at: UnixMillis::new(ms),
                }),
                hosts: Vec::new(),
            };

            assert_eq!(is_issued_later(&user, &search), is_later, "{stamp:?}");
        }
    }
}
