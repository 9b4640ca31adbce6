//! The endpoints for barred logins.

use serde_json::json;
use tenure_core::{
    identity,
    request_error::RequestError,
    state::{BarId, BarredLogins},
};

use super::list_with_details;
use crate::{
    backend::Reply,
    json::time,
    request::{Request, Scope},
};

/// Describes a denied login to the scope's auth method, and how an operator can allow it. It omits the
/// login's name, because an AppRole's is its role ID.
pub(crate) fn log_warning(scope: &Scope<'_>, id: BarId) -> String {
    format!(
        "login at {} denied: its alias was removed from an entity that was disabled or needed a \
         second factor; to allow it, create the alias again, or delete \
         {}identity/entity-alias/barred/{id}",
        scope.full_mount_path(),
        scope.context.namespace().path(),
    )
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let context = request.context;
    identity::require_bars(context)?;

    list_with_details::<BarredLogins>(request, |bar| {
        let name = bar.names.first().map_or("", String::as_str);
        let id = identity::bar_id(context.view.barrier(), &bar.mount, name);
        let mount = identity::auth_mount(context, &bar.mount)?;

        let details = json!({
            "creation_time": time(bar.created),
            "disabled": bar.disabled,
            "enforcements": bar.enforcements,
            "entity_id": bar.entity.to_string(),
            "group_enforcements": bar.group_enforcements,
            "mount_accessor": bar.mount,
            "mount_path": mount.map(|mount| format!("{}/", mount.path.as_str())),
            "names": bar.names,
        });
        Ok(vec![(id.to_string(), details)])
    })
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    identity::require_bars(request.context)?;
    let id = BarId::parse(request.segment("id")).ok_or_else(|| {
        RequestError::argument(
            "id",
            "must be a key from the list of identity/entity-alias/barred",
        )
    })?;

    let plan = identity::delete_bar(request.context, &id);
    request.txn.append(plan.txn);
    Ok(Reply::default())
}
