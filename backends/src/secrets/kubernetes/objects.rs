//! Builds the Kubernetes objects that a lease owns.

use serde_json::{Value, json};
use tenure_core::{request_error::RequestError, types::UnixMillis};

use super::{names, role::Role};
use crate::{
    kubernetes::{EXPIRES_LABEL, IssuedObjects, OWNER_LABEL, ObjectKind},
    request::Request,
};

/// Chooses the name and the kinds of a new lease's objects.
pub(super) fn choose(
    request: &mut Request<'_>,
    role: &Role,
    namespace: &str,
    binding: ObjectKind,
) -> Result<IssuedObjects, RequestError> {
    let mut objects = IssuedObjects {
        namespace: namespace.to_owned(),
        owner: names::random_id(request),
        ..IssuedObjects::default()
    };

    // Tenure cannot read a Secret to see who owns it, so its name never comes from a template.
    if !role.service_account_name.is_empty() {
        objects.name = format!("tenure-{}", objects.owner);
        objects.has_unique_name = true;
        objects.push_kinds(ObjectKind::Secret);
        return Ok(objects);
    }

    let name = names::generate(&role.name_template, request.segment("name"), request)?;
    (objects.name, objects.has_unique_name) = (name.text, name.is_unique);

    objects.push_kinds(ObjectKind::ServiceAccount);
    if role.kubernetes_role_name.is_empty() {
        objects.push_kinds(role.role_kind());
    }
    objects.push_kinds(binding);

    Ok(objects)
}

/// Returns the body of each object. `expires` is the latest time at which their lease expires.
pub(super) fn manifests(
    role: &Role,
    objects: &IssuedObjects,
    expires: UnixMillis,
) -> Result<Vec<Value>, RequestError> {
    let mut labels = role.extra_labels.clone();
    labels.insert(OWNER_LABEL.to_owned(), objects.owner.clone());
    labels.insert(EXPIRES_LABEL.to_owned(), expires.as_seconds().to_string());
    let metadata =
        json!({ "name": objects.name, "labels": labels, "annotations": role.extra_annotations });

    let mut manifests = Vec::new();
    for kind in objects.kinds() {
        let mut manifest = match kind {
            ObjectKind::Secret => json!({ "type": "Opaque", "immutable": true }),
            ObjectKind::ServiceAccount => json!({}),
            ObjectKind::Role | ObjectKind::ClusterRole => json!({ "rules": role.rules()? }),
            ObjectKind::RoleBinding | ObjectKind::ClusterRoleBinding => binding(role, objects),
        };

        manifest["apiVersion"] = kind.api_version().into();
        manifest["kind"] = kind.name().into();
        manifest["metadata"] = metadata.clone();
        manifests.push(manifest);
    }

    Ok(manifests)
}

fn binding(role: &Role, objects: &IssuedObjects) -> Value {
    let role_name = match role.kubernetes_role_name.as_str() {
        "" => &objects.name,
        existing => existing,
    };

    json!({
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": role.role_kind().name(), "name": role_name },
        "subjects": [{ "kind": "ServiceAccount", "name": objects.name, "namespace": objects.namespace }],
    })
}
