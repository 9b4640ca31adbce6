//! Tests that the declarations of resources match the endpoints.

use std::collections::BTreeSet;

use crate::{ALL, Backend, EndpointAuth, Migration, MountKind, Verb, resource::Resource};

fn write_paths(resource: &Resource) -> Vec<String> {
    let update = (resource.update_suffix).map(|suffix| format!("{}/{suffix}", resource.path));
    update.into_iter().chain([resource.path.into()]).collect()
}

fn field_names(backend: &Backend, resource: &Resource) -> BTreeSet<&'static str> {
    let paths = write_paths(resource).into_iter();
    let writes = paths.map(|path| backend.endpoint_at(Verb::Write, &path).unwrap());
    let fields = writes.flat_map(|write| write.fields);
    fields.map(|field| field.name).collect()
}

#[test]
fn every_write_is_a_resource_or_excluded() {
    let mut undeclared = Vec::new();
    for backend in ALL {
        let resources: Vec<_> = backend.resources().flat_map(|r| write_paths(&r)).collect();
        for write in backend.endpoints.iter().filter(|e| e.verb == Verb::Write) {
            if write.caller != EndpointAuth::Unauthenticated
                && !resources.iter().any(|path| path == write.path)
                && !backend.configuration.excludes(write.path)
            {
                undeclared.push(format!("{}: {}", backend.name, write.path));
            }
        }
    }
    assert!(
        undeclared.is_empty(),
        "add a read and a list endpoint, or exclude these in the backend's Configuration: \
         {undeclared:#?}"
    );
}

#[test]
fn declarations_name_existing_endpoints_and_fields() {
    for backend in ALL {
        for resource in backend.configuration.resources {
            let names = field_names(backend, resource);
            let offline: serde_json::Map<_, _> = serde_json::from_str(resource.offline).unwrap();
            let pairs = [
                resource.rejected,
                resource.references,
                resource.secrets.unwrap_or_default(),
            ];
            let lists = [
                resource.fixed,
                resource.one_way,
                resource.computed,
                resource.inputs,
                resource.rotated,
                resource.redacted,
            ];
            let named = (lists.concat().into_iter())
                .chain(pairs.concat().into_iter().map(|(name, _)| name))
                .chain(resource.deletion_field)
                .map(str::to_owned)
                .chain(offline.keys().cloned());
            for name in named {
                let (backend, path) = (backend.name, resource.path);
                let field = name.split('.').next().unwrap();
                assert!(names.contains(field), "{backend} {path}: {name}");
            }
        }
    }
}

#[test]
fn declared_paths_have_endpoints() {
    for backend in ALL {
        for directory in backend
            .logins
            .iter()
            .flat_map(|logins| logins.role_directories)
        {
            let list = backend.endpoint_at(Verb::List, directory.strip_suffix('/').unwrap());
            assert!(list.is_some(), "{} {directory}", backend.name);
        }

        if let Some(logins) = &backend.logins {
            for directory in logins.user_directory.iter().chain(&logins.group_directory) {
                assert!(logins.role_directories.contains(directory), "{directory}");
            }

            let needs_users = logins.alias_name == crate::AliasName::StoredUser;
            assert!(!needs_users || logins.user_directory.is_some());
        }

        for path in backend
            .credentials
            .iter()
            .flat_map(|hooks| hooks.repair_paths)
        {
            let has_path = backend
                .endpoints
                .iter()
                .any(|endpoint| endpoint.path == *path);
            assert!(has_path, "{} {path}", backend.name);
        }

        for path in backend.issuing_writes {
            let write = backend.endpoint(Verb::Write, &path.split('/').collect::<Vec<_>>());
            assert!(write.is_ok(), "{} {path}", backend.name);
        }
    }
}

/// The order in which its settings and roles are copied decides who can log in.
#[test]
fn an_auth_method_has_its_own_migration() {
    for backend in ALL.iter().filter(|backend| backend.kind == MountKind::Auth) {
        assert_ne!(backend.migration, Migration::Resources, "{}", backend.name);
    }
}

#[test]
fn a_new_backend_needs_no_declaration() {
    let resources = super::example_engine::BACKEND.resources();
    let paths: Vec<_> = resources.map(|resource| resource.path).collect();
    assert_eq!(paths, ["roles/{name}"]);
}
