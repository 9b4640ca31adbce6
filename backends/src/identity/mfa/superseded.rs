//! Cancels the waiting logins that a later login or renewal contradicts. Completing one would
//! restore its older groups or alias metadata for all of the entity's tokens.

use std::collections::BTreeSet;

use tenure_core::{
    identity::{GroupLookup, find_group},
    request_error::RequestError,
    state::{MountRecord, ReadError},
    token::Context,
    types::{EntityId, GroupId, Meta},
};

use super::pending::{PendingIds, PendingLogin};
use crate::request::Request;

/// What an auth method has reported about a user, in a login or renewal that now takes effect.
pub(crate) struct UserReport<'a> {
    pub mount: &'a MountRecord,
    pub entity: EntityId,
    /// The names of the user's groups in the auth method.
    pub groups: &'a [String],
    /// `None` for a renewal, which does not change it.
    pub alias_meta: Option<&'a Meta>,
    /// The login's own request ID, if it has waited. The logins after it are newer.
    pub request_id: Option<&'a str>,
}

impl UserReport<'_> {
    /// Deletes the earlier waiting logins that reported something else. `request` must be on the
    /// identity mount.
    pub fn cancel_superseded_logins(&self, request: &mut Request<'_>) -> Result<(), RequestError> {
        let entity = self.entity.to_string();
        let Some(PendingIds { ids }) = request.get(&entity)? else {
            return Ok(());
        };
        let groups = self.group_ids(request.context, self.groups)?;

        // Finished logins leave the list too, so that they are not read again.
        let mut waiting = Vec::new();
        let mut is_earlier = true;
        for id in &ids {
            if self.request_id == Some(id.as_str()) {
                is_earlier = false;
            } else if let Some(pending) = request.get_live::<PendingLogin>(id)? {
                if is_earlier && self.contradicts(request.context, &groups, &pending)? {
                    request.delete_expiring(id, &pending)?;
                } else {
                    waiting.push(id.clone());
                }
            }
        }

        if waiting.is_empty() {
            request.delete::<PendingIds>(&entity);
        } else if waiting.len() < ids.len() {
            request.put(&entity, &PendingIds { ids: waiting })?;
        }
        Ok(())
    }

    fn contradicts(
        &self,
        context: Context<'_>,
        groups: &BTreeSet<GroupId>,
        pending: &PendingLogin,
    ) -> Result<bool, ReadError> {
        let Some((login, params)) = pending.login() else {
            return Ok(true);
        };
        if login.mount != self.mount.id {
            return Ok(false);
        }

        let has_other_meta = self
            .alias_meta
            .is_some_and(|meta| *meta != params.alias_meta);
        let names = params.group_aliases.unwrap_or_default();
        Ok(has_other_meta || self.group_ids(context, &names)? != *groups)
    }

    /// Returns the external groups that have one of the names as their alias.
    fn group_ids(
        &self,
        context: Context<'_>,
        names: &[String],
    ) -> Result<BTreeSet<GroupId>, ReadError> {
        let mut ids = BTreeSet::new();
        for name in names {
            let group = find_group(context, GroupLookup::Alias(&self.mount.accessor, name))?;
            ids.extend(group.map(|group| group.id));
        }

        Ok(ids)
    }
}
