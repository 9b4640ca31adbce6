//! Looks up and validates backends by mount type and options.

use std::collections::BTreeMap;

use tenure_core::{refusal::Refusal, state::MountRecord};

use crate::{
    ALL,
    backend::{Backend, Kind},
};

impl Backend {
    /// Returns the mount's backend, or `None` if this build does not include it.
    pub fn of(mount: &MountRecord) -> Option<&'static Self> {
        let mut fitting = ALL.iter().copied().filter(|backend| {
            // A secrets engine and an auth method may share a name.
            backend.kind == mount.kind() && backend.name == mount.backend
        });
        let version = mount.version();
        fitting.find(|backend| backend.version.is_none_or(|of| of == version))
    }
}

/// Checks that a backend of this type can be mounted with these options.
///
/// # Errors
/// Fails if the type or an option is unsupported.
pub fn check_mount(
    kind: Kind,
    name: &str,
    options: &BTreeMap<String, String>,
) -> Result<(), Refusal> {
    let fitting = ALL
        .iter()
        .filter(|backend| backend.kind == kind && backend.name == name);
    let versions: Vec<_> = fitting
        .filter(|backend| !backend.built_in)
        .map(|backend| backend.version)
        .collect();
    if versions.is_empty() {
        let problem = match kind {
            Kind::Secrets => "no such secrets engine",
            Kind::Auth => "no such auth method",
        };
        return Err(Refusal::argument("type", problem));
    }
    let versions: Vec<_> = versions.iter().flatten().map(u32::to_string).collect();
    let problem = match options.get(MountRecord::VERSION) {
        _ if versions.is_empty() && !options.is_empty() => format!("{name} accepts no options"),
        _ if options.keys().any(|option| option != MountRecord::VERSION) => {
            format!("{name} accepts only the \"version\" option")
        }
        Some(version) if !versions.contains(version) => {
            format!("version must be {}", versions.join(" or "))
        }
        _ => return Ok(()),
    };
    Err(Refusal::argument("options", problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_known_can_be_mounted() {
        let check = |kind, name, options: &[(&str, &str)]| {
            let options = options
                .iter()
                .map(|(name, value)| (name.to_string(), value.to_string()));
            match check_mount(kind, name, &options.collect()) {
                Ok(()) => "ok".to_owned(),
                Err(refusal) => refusal.to_string(),
            }
        };
        let kv = |options| check(Kind::Secrets, "kv", options);
        assert_eq!(kv(&[]), "ok");
        assert_eq!(kv(&[("version", "2")]), "ok");
        assert_eq!(kv(&[("version", "3")]), "options: version must be 1 or 2");
        assert_eq!(kv(&[("version", "x")]), "options: version must be 1 or 2");
        assert_eq!(kv(&[("a", "1")]), "options: kv accepts only the \"version\" option");
        for (kind, name) in [
            (Kind::Secrets, "cubbyhole"),
            (Kind::Secrets, "none"),
            (Kind::Auth, "kv"),
        ] {
            assert!(check(kind, name, &[]).starts_with("type: no "), "{name}");
        }
    }
}
