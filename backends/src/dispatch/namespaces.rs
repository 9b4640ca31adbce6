//! Decides which backends are available outside the root namespace, and which of their endpoints
//! stay available while a namespace is deleted.

use tenure_core::{
    mount::mount_for_path,
    request_error::RequestError,
    token::Context,
    types::{Namespace, Path},
};

use super::route::without_slash;
use crate::framework::{
    backend::{Backend, MountKind, Verb},
    errors::UNSUPPORTED,
};

/// The backends that work in every namespace. Before adding one, check the rules for namespaces in
/// `docs/internals/writing-a-backend.md`.
const SECRETS_ENGINES: &[&str] = &[
    "kv",
    "aws",
    "cubbyhole",
    "database",
    "identity",
    "login-mfa",
    "password-policy",
    "pki",
    "plugin-reload",
    "ssh",
    "tools",
    "totp",
    "transit",
];
/// See [`SECRETS_ENGINES`].
const AUTH_METHODS: &[&str] = &[
    "approle",
    "aws",
    "cert",
    "github",
    "jwt",
    "kubernetes",
    "ldap",
    "oidc",
    "userpass",
];

/// The secrets engines and path patterns of the settings that revoking a credential can depend on.
const REPAIR_ENDPOINTS: &[(&str, &str)] = &[
    ("aws", "config/root"),
    ("database", "config"),
    ("database", "config/{name}"),
    ("database", "reset/{name}"),
    ("database", "roles"),
    ("database", "roles/{name}"),
];

/// Checks that a backend of this type can be mounted and used in `namespace`.
///
/// # Errors
/// Fails if the backend is available only in the root namespace.
pub fn check_namespace(
    namespace: &Namespace,
    kind: MountKind,
    name: &str,
) -> Result<(), RequestError> {
    let available = match kind {
        MountKind::Secrets => SECRETS_ENGINES,
        MountKind::Auth => AUTH_METHODS,
    };
    if namespace.is_root() || available.contains(&name) {
        return Ok(());
    }

    let message = format!("{name} is available only in the root namespace");
    Err(UNSUPPORTED.with_message(message))
}

/// Returns whether a request reads or changes the settings with which a closing namespace's
/// credentials are revoked.
pub fn runs_in_closing_namespace(context: Context<'_>, path: &str, verb: Verb) -> bool {
    engine_endpoint(context, path, verb).is_some_and(|found| REPAIR_ENDPOINTS.contains(&found))
}

/// Returns the secrets engine and the path pattern that serve a request.
fn engine_endpoint(
    context: Context<'_>,
    path: &str,
    verb: Verb,
) -> Option<(&'static str, &'static str)> {
    let path = Path::parse_logical(without_slash(path, verb)).ok()?;
    let mount = mount_for_path(context, &path).ok()??;
    let backend = Backend::for_mount(&mount).filter(|found| found.kind == MountKind::Secrets)?;

    let segments: Vec<_> = path
        .segments()
        .skip(mount.path.segments().count())
        .collect();
    let (endpoint, _) = backend.endpoint(verb, &segments).ok()?;
    Some((backend.name, endpoint.path))
}
