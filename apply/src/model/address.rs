//! The identity of an object, which consists of names only.

use std::fmt;

use tenure_backends::{MountKind, identity::DEFAULT_KEY};

use super::{
    mfa, namespace,
    schema::{IDENTITY, Kind, Type},
    system,
    value::quote,
};

/// Identifies an object in files and in a cluster.
#[derive(Clone)]
pub(crate) struct Address {
    pub r#type: &'static Type,
    /// The full path of the mount that the object is, or belongs to. Empty if there is none.
    pub mount: String,
    /// The object's name, or that of an alias's owner. Empty if the type has only one object.
    pub name: String,
}

impl Address {
    pub fn new(r#type: &'static Type, mount: &str, name: &str) -> Self {
        Self {
            r#type,
            mount: mount.to_owned(),
            name: name.to_owned(),
        }
    }

    /// Returns the address of the mount at a full path, such as `auth/approle`.
    pub fn for_mount(path: &str) -> Self {
        match path.strip_prefix("auth/") {
            Some("token") => Self::new(&system::TOKEN_MOUNT, path, "token"),
            Some(name) => Self::new(&system::AUTH_MOUNT, path, name),
            None => Self::new(&system::SECRETS_MOUNT, path, path),
        }
    }

    pub fn policy(name: &str) -> Self {
        Self::new(&system::POLICY, "", name)
    }

    pub fn entity(name: &str) -> Self {
        Self::new(&system::ENTITY, "", name)
    }

    pub fn group(name: &str) -> Self {
        Self::new(&system::GROUP, "", name)
    }

    pub fn mfa_method(name: &str) -> Self {
        Self::new(&mfa::METHOD, "", name)
    }

    pub fn mfa_enforcement(name: &str) -> Self {
        Self::new(&mfa::ENFORCEMENT, "", name)
    }

    pub fn namespace(name: &str) -> Self {
        Self::new(&namespace::CHILD, "", name)
    }

    pub fn is_mfa(&self) -> bool {
        matches!(self.kind(), Kind::MfaMethod | Kind::MfaEnforcement)
    }

    pub fn kind(&self) -> Kind {
        self.r#type.kind
    }

    /// Returns whether this is the key for identity tokens that every cluster has.
    pub fn is_default_identity_key(&self) -> bool {
        self.mount == IDENTITY
            && self.r#type.resource.parent() == Some("oidc/key")
            && self.name == DEFAULT_KEY
    }

    /// Returns the entity or group of an alias.
    pub fn owner(&self) -> Option<Self> {
        match self.kind() {
            Kind::EntityAlias => Some(Self::entity(&self.name)),
            Kind::GroupAlias => Some(Self::group(&self.name)),
            _ => None,
        }
    }

    /// Returns the path within the mount.
    pub fn relative_path(&self) -> String {
        match self.r#type.resource.parent() {
            Some(parent) => join(parent, &self.name),
            None => self.r#type.resource.path.to_owned(),
        }
    }

    /// Returns the API path of the object, or of an alias's owner.
    pub fn path(&self) -> String {
        match self.kind() {
            Kind::Mount(_) | Kind::EntityAlias => self.relative_path(),
            _ => join(&self.mount, &self.relative_path()),
        }
    }

    /// Returns the name by which `-delete` and `-resend` refer to the object.
    pub fn flag_name(&self) -> String {
        match self.kind() {
            Kind::Mount(_) => self.mount.clone(),
            _ => self.path(),
        }
    }

    /// Returns a string that is equal for all spellings of the address.
    pub fn key(&self) -> String {
        let path = if self.r#type.resource.folds_case {
            Self::new(self.r#type, &self.mount, &self.name.to_lowercase()).path()
        } else {
            self.path()
        };
        match self.kind() {
            Kind::EntityAlias | Kind::GroupAlias => format!("{path}\n{}", self.mount),
            Kind::Secret => format!("{path}\n"),
            _ => path,
        }
    }
}

/// Formats the address as the header of its block.
impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = quote(&self.name);
        match self.kind() {
            Kind::Mount(MountKind::Secrets) => write!(f, "secrets {name}"),
            Kind::Mount(MountKind::Auth) => write!(f, "auth {name}"),
            Kind::Policy => write!(f, "policy {name}"),
            Kind::Entity => write!(f, "entity {name}"),
            Kind::Group => write!(f, "group {name}"),
            Kind::EntityAlias => {
                let mount = Self::for_mount(&self.mount);
                write!(f, "entity {name} alias {}", quote(&mount.name))
            }
            Kind::GroupAlias => write!(f, "group {name} alias"),
            Kind::MfaMethod => write!(f, "mfa_method {name}"),
            Kind::MfaEnforcement => write!(f, "mfa_enforcement {name}"),
            Kind::Namespace => write!(f, "namespace {name}"),
            Kind::Secret => write!(f, "secret {}", quote(&self.path())),
            Kind::Issuer | Kind::Header | Kind::Plain => {
                write!(f, "resource {}", quote(&self.path()))
            }
        }
    }
}

/// Joins two paths, either of which can be empty.
pub(crate) fn join(parent: &str, child: &str) -> String {
    if parent.is_empty() || child.is_empty() {
        [parent, child].concat()
    } else {
        [parent, "/", child].concat()
    }
}

/// The auth method of token roles.
pub(crate) const TOKEN_METHOD: &str = "auth/token";

/// Returns the path of the auth method that an object is, or belongs to.
pub(crate) fn auth_method(address: &Address) -> Option<&str> {
    if address.r#type.resource.path.starts_with(TOKEN_METHOD) {
        Some(TOKEN_METHOD)
    } else {
        Some(address.mount.as_str()).filter(|mount| mount.starts_with("auth/"))
    }
}

/// Returns whether objects of this type can decide who has which policies, or what those allow.
pub(crate) fn affects_access(address: &Address) -> bool {
    auth_method(address).is_some()
        || address.is_mfa()
        || matches!(
            address.kind(),
            Kind::Policy | Kind::Entity | Kind::Group | Kind::GroupAlias | Kind::Namespace
        )
}
