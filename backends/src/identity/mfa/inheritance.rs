//! A namespace can read its ancestors' MFA methods, and enroll its entities in them. Those secrets
//! are stored in the entity's namespace.

use tenure_core::{
    mount::identity_mount, request_error::RequestError, token::Context, types::Namespace,
};

use super::{enrollment::Enrollment, method::Method};
use crate::{
    identity::enable_periodic,
    records::Record,
    request::{Request, Scope},
};

/// A method of the request's namespace or of an ancestor.
pub(super) struct VisibleMethod {
    pub id: String,
    pub owner: Namespace,
    pub method: Method,
}

/// Marks an ancestor's method for which this namespace may have secrets. Its record name is the
/// method's ID.
#[derive(prost::Message)]
struct InheritedMethod {}

impl Record for InheritedMethod {
    const KIND: u8 = 7;
}

/// Reads records of the identity mount of `owner`.
pub(super) fn read_from<T>(
    context: Context<'_>,
    owner: &Namespace,
    read: impl FnOnce(&Scope<'_>) -> Result<T, RequestError>,
) -> Result<T, RequestError> {
    context.in_namespace(owner, |context| {
        let mount = identity_mount(context.view)?;
        read(&Scope::for_mount(context, &mount))
    })
}

/// Returns the methods of the context's namespace, then those of its parent, and so on.
pub(super) fn visible_methods(context: Context<'_>) -> Result<Vec<VisibleMethod>, RequestError> {
    let mut visible = Vec::new();
    for owner in context.namespace().self_and_ancestors() {
        for (id, method) in read_from(context, &owner, |scope| scope.all_records::<Method>())? {
            let owner = owner.clone();
            visible.push(VisibleMethod { id, owner, method });
        }
    }

    Ok(visible)
}

/// Returns the method with this ID.
pub(super) fn find_by_id(
    context: Context<'_>,
    id: &str,
) -> Result<Option<VisibleMethod>, RequestError> {
    for owner in context.namespace().self_and_ancestors() {
        if let Some(method) = read_from(context, &owner, |scope| scope.get::<Method>(id))? {
            let id = id.to_owned();
            return Ok(Some(VisibleMethod { id, owner, method }));
        }
    }

    Ok(None)
}

/// Returns the method with this ID, or the nearest one with this name.
pub(super) fn find(
    context: Context<'_>,
    id_or_name: &str,
) -> Result<Option<VisibleMethod>, RequestError> {
    if id_or_name.is_empty() {
        return Ok(None);
    }

    let mut methods = visible_methods(context)?.into_iter();
    Ok(methods.find(|found| found.id == id_or_name || found.method.name == id_or_name))
}

impl VisibleMethod {
    pub fn is_local(&self, context: Context<'_>) -> bool {
        self.owner == *context.namespace()
    }

    /// Checks that a request in the context's namespace may change the method.
    pub fn require_local(&self, context: Context<'_>) -> Result<(), RequestError> {
        if self.is_local(context) {
            return Ok(());
        }

        let problem = "the MFA method belongs to a parent namespace, and can be changed only there";
        Err(RequestError::argument("method_id", problem))
    }

    /// Ensures that the secrets in the request's namespace are deleted after the method is.
    pub fn track_enrollments(&self, request: &mut Request<'_>) -> Result<(), RequestError> {
        if self.is_local(request.context) || request.contains::<InheritedMethod>(&self.id)? {
            return Ok(());
        }

        request.put(&self.id, &InheritedMethod {})?;
        enable_periodic(request)
    }
}

/// Deletes the secrets for one method that an ancestor has deleted. They are already unusable,
/// because a method's ID is never reused.
pub(in crate::identity) fn delete_orphaned_enrollments(
    request: &mut Request<'_>,
) -> Result<(), RequestError> {
    for (id, _) in request.all_records::<InheritedMethod>()? {
        if find_by_id(request.context, &id)?.is_none() {
            request.delete_group::<Enrollment>(&id);
            request.delete::<InheritedMethod>(&id);
            break;
        }
    }

    Ok(())
}
