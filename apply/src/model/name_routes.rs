//! Finds the paths of a namespace in which policies match a name in any case.

use tenure_backends::Backend;
use tenure_core::policy::{NameInPath, NameRoute};

use super::schema::{IDENTITY, Mounts};

/// The properties of an auth method that decide which of its names are case-insensitive.
pub(crate) struct AuthMount {
    /// The path within its namespace, such as `auth/userpass`.
    pub path: String,
    pub backend: &'static Backend,
    pub accessor: String,
    /// Whether an LDAP method has `case_sensitive_names`.
    pub keeps_case: bool,
}

/// Returns the routes of the namespace at `prefix`, which is relative to the policies' namespace.
pub(crate) fn name_routes(prefix: &str, methods: &[AuthMount]) -> Vec<NameRoute> {
    let mut routes = Vec::from_iter(NameRoute::system());
    if let Some(identity) = Mounts::default().0.get(IDENTITY) {
        routes.extend(identity.name_routes(IDENTITY, false));
    }

    for method in methods {
        let backend = method.backend;
        routes.extend(backend.name_routes(&method.path, method.keeps_case));

        let logins = backend.logins.as_ref();
        if backend.has_case_insensitive_lockout || logins.is_some_and(|one| one.case_insensitive) {
            routes.push(NameRoute {
                prefix: format!("sys/locked-users/{}/", method.accessor),
                name: NameInPath::LOCKED_USER,
            });
        }
    }

    routes.extend(Vec::from_iter(
        routes.iter().flat_map(NameRoute::as_lease_prefix),
    ));

    for route in &mut routes {
        route.prefix.insert_str(0, prefix);
        route.name.segment += prefix.matches('/').count();
    }

    routes
}
