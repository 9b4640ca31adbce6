//! The list of all backends, and their lookup by mount type and options. No other shared module
//! imports a backend.

use std::collections::BTreeMap;

use tenure_core::{
    cluster_version,
    request_error::RequestError,
    state::{MountRecord, View},
    types::Namespace,
};

use crate::{
    auth,
    errors::UNSUPPORTED,
    framework::backend::{Availability, Backend, LoginSupport, MountKind},
    identity, password_policy, plugin_reload, secrets,
};

/// All backends. Register a new backend here.
pub static ALL: &[&Backend] = &[
    &secrets::aws::BACKEND,
    &secrets::kubernetes::BACKEND,
    &secrets::kv::V1,
    &secrets::kv::V2,
    &secrets::cubbyhole::BACKEND,
    &secrets::database::BACKEND,
    &secrets::transit::BACKEND,
    &secrets::transit::tools::BACKEND,
    &secrets::totp::BACKEND,
    &secrets::pki::BACKEND,
    &secrets::ssh::BACKEND,
    &secrets::spiffe::BACKEND,
    &identity::BACKEND,
    &identity::mfa::VALIDATION,
    &password_policy::BACKEND,
    &plugin_reload::BACKEND,
    &auth::aws::BACKEND,
    &auth::cert::BACKEND,
    &auth::userpass::BACKEND,
    &auth::approle::BACKEND,
    &auth::jwt::JWT,
    &auth::jwt::OIDC,
    &auth::kubernetes::BACKEND,
    &auth::github::BACKEND,
    &auth::ldap::BACKEND,
];

/// Returns the versions of a backend. A secrets engine and an auth method may share a name.
fn backends_named(kind: MountKind, name: &str) -> impl Iterator<Item = &'static Backend> {
    ALL.iter()
        .copied()
        .filter(move |backend| backend.kind == kind && backend.name == name)
}

impl Backend {
    /// Returns the mount's backend, or `None` if this build does not include it.
    pub fn for_mount(mount: &MountRecord) -> Option<&'static Self> {
        let version = mount.version();
        backends_named(mount.kind(), &mount.backend)
            .find(|backend| backend.version.is_none_or(|supported| supported == version))
    }

    /// Returns the backend of a type that can be mounted, or `None` if this release does not know
    /// the type. If it has several versions, returns the first.
    pub fn find(kind: MountKind, name: &str) -> Option<&'static Self> {
        backends_named(kind, name).find(|backend| !backend.is_built_in())
    }

    pub(crate) fn check_namespace(&self, namespace: &Namespace) -> Result<(), RequestError> {
        if namespace.is_root() || self.availability == Availability::AllNamespaces {
            return Ok(());
        }

        let message = format!("{} is available only in the root namespace", self.name);
        Err(UNSUPPORTED.with_message(message))
    }
}

impl LoginSupport {
    /// Returns the mount's login behaviour, or `None` if it does not support logins.
    pub fn for_mount(mount: &MountRecord) -> Option<&'static Self> {
        Backend::for_mount(mount)?.logins.as_ref()
    }

    /// Returns the login behaviour of a type of auth method, or `None` if this release does not
    /// know the type. The token store is not a backend.
    pub fn for_type(name: &str) -> Option<&'static Self> {
        Backend::find(MountKind::Auth, name)?.logins.as_ref()
    }
}

/// Checks that a backend of this type can be mounted with these options.
///
/// # Errors
/// Fails if the type or an option is unsupported.
pub fn check_mount(
    kind: MountKind,
    name: &str,
    options: &BTreeMap<String, String>,
) -> Result<(), RequestError> {
    let versions: Vec<_> = backends_named(kind, name)
        .filter(|backend| !backend.is_built_in())
        .map(|backend| backend.version)
        .collect();
    if versions.is_empty() {
        return Err(unknown_type_error(kind));
    }

    let versions: Vec<_> = versions.iter().flatten().map(u32::to_string).collect();
    let invalid = |problem: String| Err(RequestError::argument("options", problem));

    if versions.is_empty() && !options.is_empty() {
        return invalid(format!("{name} accepts no options"));
    }
    if options.keys().any(|option| option != MountRecord::VERSION) {
        return invalid(format!("{name} accepts only the \"version\" option"));
    }
    if let Some(version) = options.get(MountRecord::VERSION)
        && !versions.contains(version)
    {
        return invalid(format!("version must be {}", versions.join(" or ")));
    }

    Ok(())
}

fn unknown_type_error(kind: MountKind) -> RequestError {
    let problem = match kind {
        MountKind::Secrets => "no such secrets engine",
        MountKind::Auth => "no such auth method",
    };

    let mut available: Vec<_> = ALL
        .iter()
        .filter(|backend| backend.kind == kind && !backend.is_built_in())
        .map(|backend| backend.name)
        .collect();
    available.sort_unstable();
    available.dedup();

    let problem = format!("{problem}; available types: {}", available.join(", "));
    RequestError::argument("type", problem)
}

/// Checks that every node of the cluster can serve a mount of this type.
///
/// # Errors
/// Fails if the cluster version is below the backend's [`Backend::min_cluster_version`].
pub fn check_cluster_version(
    view: &View<'_>,
    kind: MountKind,
    name: &str,
) -> Result<(), RequestError> {
    for backend in backends_named(kind, name) {
        if let Some(version) = backend.min_cluster_version.above_minimum() {
            cluster_version::require(view, version, backend.name)?;
        }
    }
    Ok(())
}

/// Checks that a backend of this type can be mounted in `namespace`.
///
/// # Errors
/// Fails if the backend is available only in the root namespace.
pub fn check_namespace(
    namespace: &Namespace,
    kind: MountKind,
    name: &str,
) -> Result<(), RequestError> {
    backends_named(kind, name).try_for_each(|backend| backend.check_namespace(namespace))
}

/// Returns the default of `case_insensitive_aliases` for a new mount of this type.
pub fn has_case_insensitive_aliases(name: &str) -> bool {
    ALL.iter()
        .any(|backend| backend.name == name && backend.has_case_insensitive_aliases)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_types_and_options_are_rejected() {
        let check = |kind, name, options: &[(&str, &str)]| {
            let options = options
                .iter()
                .map(|(name, value)| (name.to_string(), value.to_string()));
            match check_mount(kind, name, &options.collect()) {
                Ok(()) => "ok".to_owned(),
                Err(error) => error.to_string(),
            }
        };
        let kv = |options| check(MountKind::Secrets, "kv", options);
        assert_eq!(kv(&[]), "ok");
        assert_eq!(kv(&[("version", "2")]), "ok");
        assert_eq!(kv(&[("version", "3")]), "options: version must be 1 or 2");
        assert_eq!(kv(&[("version", "x")]), "options: version must be 1 or 2");
        assert_eq!(
            kv(&[("a", "1")]),
            "options: kv accepts only the \"version\" option"
        );
        let unknown = check(MountKind::Secrets, "none", &[]);
        assert!(unknown.contains("available types: aws, database, kubernetes, kv, "));
        for (kind, name) in [
            (MountKind::Secrets, "cubbyhole"),
            (MountKind::Secrets, "none"),
            (MountKind::Auth, "kv"),
        ] {
            assert!(check(kind, name, &[]).starts_with("type: no "), "{name}");
        }
    }
}
