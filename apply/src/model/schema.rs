//! The types of objects. Those of backends derive from their declarations.

use std::{collections::BTreeMap, ptr, sync::LazyLock};

use tenure_backends::{
    ALL, Backend, MountKind, Verb, fields::Field, resource::Resource, unsupported::Unsupported,
};
use tenure_core::mount::PASSWORD_POLICIES;

use super::{
    address::Address,
    issuer, system,
    value::{Values, text},
};

/// The name and mount path of the identity backend.
pub(crate) const IDENTITY: &str = "identity";

/// The segments that precede a secret's name in a kv version 2 mount.
pub(crate) const KV_SECRET_ROUTES: [&str; 8] = [
    "data",
    "delete",
    "destroy",
    "detailed-metadata",
    "metadata",
    "move",
    "subkeys",
    "undelete",
];

/// How objects of a type are declared, read and written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Mount(MountKind),
    Policy,
    Entity,
    Group,
    EntityAlias,
    GroupAlias,
    /// A TOTP method for login MFA.
    MfaMethod,
    MfaEnforcement,
    /// A child namespace, without its contents.
    Namespace,
    /// A kv secret, which is created but never read.
    Secret,
    /// A PKI issuer.
    Issuer,
    /// A request header in audit records.
    Header,
    /// Anything that is read and written at its own path.
    Plain,
}

/// A type of object.
pub(crate) struct Type {
    pub kind: Kind,
    pub resource: Resource,
    pub fields: Vec<Field>,
    pub unsupported: &'static [Unsupported],
    pub backend: Option<&'static Backend>,
    pub can_delete: bool,
}

static BACKEND_TYPES: LazyLock<Vec<Type>> = LazyLock::new(|| {
    let backends = ALL.iter().copied();
    let types = backends.flat_map(|backend| {
        backend
            .resources()
            .map(move |resource| Type::for_backend(backend, resource))
    });
    types.collect()
});

impl Type {
    fn for_backend(backend: &'static Backend, resource: Resource) -> Self {
        let write = backend.endpoint_at(Verb::Write, resource.path);
        let mut new = Self {
            kind: Kind::Plain,
            resource,
            fields: write.map_or_else(Vec::new, |write| write.fields.to_vec()),
            unsupported: write.map_or(&[], |write| write.unsupported),
            backend: Some(backend),
            can_delete: backend.endpoint_at(Verb::Delete, resource.path).is_some(),
        };

        for field in new.update_fields() {
            if new.field(field.name).is_none() {
                new.fields.push(*field);
            }
        }

        if backend.name == "pki" && resource.parent() == Some(issuer::PARENT) {
            new.kind = Kind::Issuer;
            new.fields.extend(issuer::CREATION_FIELDS);
            new.resource.inputs = &[issuer::GENERATE];
        }

        new
    }

    /// Returns the types of a backend's objects.
    pub fn all_for(backend: &'static Backend) -> impl Iterator<Item = &'static Self> {
        BACKEND_TYPES
            .iter()
            .filter(move |one| one.backend.is_some_and(|own| ptr::eq(own, backend)))
    }

    /// Returns whether only the root namespace has objects of this type.
    pub fn is_root_only(&self) -> bool {
        matches!(self.kind, Kind::Plain | Kind::Header) && self.resource.path.starts_with("sys/")
    }

    /// Returns the field with this name or legacy name.
    pub fn field(&self, name: &str) -> Option<&Field> {
        self.fields.iter().find(|field| field.has_name(name))
    }

    /// Returns the fields that a read returns.
    pub fn readable_fields(&self) -> impl Iterator<Item = &Field> {
        let fields = self.fields.iter();
        fields.filter(|field| {
            let mut rejected = self.resource.rejected.iter();
            !field.write_only
                && !self.resource.inputs.contains(&field.name)
                && !rejected.any(|(name, _)| *name == field.name)
        })
    }

    /// Returns the fields of the write at a backend's pattern.
    pub fn fields_at(&self, pattern: &str) -> &'static [Field] {
        let write = self
            .backend
            .and_then(|backend| backend.endpoint_at(Verb::Write, pattern));
        write.map_or(&[], |write| write.fields)
    }

    /// Returns the fields of the separate update endpoint, if there is one.
    pub fn update_fields(&self) -> &'static [Field] {
        let suffix = self.resource.update_suffix;
        suffix.map_or(&[], |suffix| {
            self.fields_at(&format!("{}/{suffix}", self.resource.path))
        })
    }

    /// Returns the address that `path`, which is relative to `mount`, names in this type.
    fn match_path(&'static self, mount: &str, path: &str) -> Option<Address> {
        let name = match self.resource.parent() {
            None => (path == self.resource.path).then_some("")?,
            Some("") => path,
            Some(parent) => path.strip_prefix(parent)?.strip_prefix('/')?,
        };
        let allows_slashes = self.resource.path.ends_with("...}");
        (allows_slashes || !name.contains('/')).then(|| Address::new(self, mount, name))
    }
}

/// The backends of mounts, by the mount's full path.
#[derive(Clone)]
pub(crate) struct Mounts(pub BTreeMap<String, &'static Backend>);

impl Default for Mounts {
    fn default() -> Self {
        let built_in = ALL.iter().filter_map(|backend| match backend.name {
            "password-policy" => Some((PASSWORD_POLICIES.to_owned(), *backend)),
            IDENTITY => Some((IDENTITY.to_owned(), *backend)),
            _ => None,
        });
        Self(built_in.collect())
    }
}

impl Mounts {
    /// Adds an object, if it is a mount of a known type.
    pub fn add(&mut self, address: &Address, values: &Values) {
        if let Some(backend) = backend(address, values) {
            self.0.insert(address.mount.clone(), backend);
        }
    }

    /// Returns the mount that contains `path`, its backend, and the rest of the path.
    pub fn route<'p>(&self, path: &'p str) -> Option<(&'p str, &'static Backend, &'p str)> {
        path.match_indices('/').find_map(|(index, _)| {
            let (mount, rest) = path.split_at(index);
            Some((mount, *self.0.get(mount)?, rest.get(1..)?))
        })
    }

    /// Returns the address of the resource at an API path, or `None` if no mount contains it.
    pub fn resource(&self, path: &str) -> Result<Option<Address>, String> {
        let system = || system::RESOURCES.iter();
        if let Some(address) = system().find_map(|one| one.match_path("", path)) {
            return Ok(Some(address));
        }

        let not_one_of = |types: Vec<&Type>| {
            let paths: Vec<_> = types.iter().map(|one| one.resource.path).collect();
            format!(
                "is not configuration; the resources here are: {}",
                paths.join(", ")
            )
        };

        let Some((mount, backend, rest)) = self.route(path) else {
            let is_under = |prefix| path.starts_with(prefix);
            return match ["sys/", "auth/token/", "cubbyhole/"].map(is_under) {
                [false, false, false] => Ok(None),
                _ => Err(not_one_of(system().collect())
                    + "; namespaces, mounts, policies, entities and groups have their own block types"),
            };
        };

        let address = Type::all_for(backend).find_map(|one| one.match_path(mount, rest));
        match address {
            None if backend.name == "kv" => {
                Err("is not configuration; use a secret block for a kv secret".to_owned())
            }
            None if mount == IDENTITY && rest.starts_with("mfa/") => {
                Err("is not a resource; use an mfa_method or mfa_enforcement block".to_owned())
            }
            None if mount == IDENTITY => Err(not_one_of(Type::all_for(backend).collect())
                + "; entities and groups have their own block types"),
            None => Err(not_one_of(Type::all_for(backend).collect())),
            address => Ok(address),
        }
    }
}

/// Returns the backend's name for a mount's type, which can be an older name.
pub(crate) fn backend_name(mount_type: &str) -> &str {
    match mount_type {
        "generic" => "kv",
        name => name,
    }
}

/// Returns the backend of an object that is a mount.
pub(crate) fn backend(address: &Address, values: &Values) -> Option<&'static Backend> {
    let Kind::Mount(kind) = address.r#type.kind else {
        return None;
    };
    let name = backend_name(text(values.get("type")?));
    let version = values
        .get("options")
        .map(|options| text(&options["version"]));
    let version = version.and_then(|text| text.parse().ok()).unwrap_or(1);
    ALL.iter().copied().find(|backend| {
        (backend.kind, backend.name, backend.is_built_in()) == (kind, name, false)
            && backend.version.is_none_or(|own| own == version)
    })
}
