//! What a backend declares for namespaces and for the tools: `tenure plan`, `access` and `migrate`.
//! None of these facts has a default, because a wrong one would misreport or widen access.

use tenure_core::request_error::RequestError;

use super::backend::Renew;

/// Where a backend can be mounted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    /// In every namespace. The backend follows the rules for namespaces in
    /// `docs/internals/writing-a-backend.md`.
    AllNamespaces,
    /// Only in the root namespace.
    RootOnly,
}

/// How `tenure migrate` copies the contents of a mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Migration {
    /// Each resource is written as the source returns it, and its write-only secrets are reported.
    /// Only for a secrets engine that stores nothing but its resources.
    Resources,
    /// `migrate/src/backends.rs` has code for this backend.
    Adapted(Adapter),
    /// The backend is always mounted at a fixed path, and cannot be mounted elsewhere.
    BuiltIn,
}

/// The backends for which `tenure migrate` has code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is the name of a backend")]
pub enum Adapter {
    AwsEngine,
    Database,
    KubernetesEngine,
    Kv,
    Pki,
    Spiffe,
    Ssh,
    Totp,
    Transit,
    AppRole,
    AwsAuth,
    Cert,
    Github,
    Jwt,
    KubernetesAuth,
    Ldap,
    Userpass,
}

/// The login behaviour of an auth method.
pub struct LoginSupport {
    /// Whether user names are case-insensitive. If so, they are normalized to lower case.
    pub case_insensitive: bool,
    /// Revalidates a login when its token is renewed. The user may have been deleted or given other
    /// policies.
    pub renew: Renew,
    /// The error for invalid credentials, regardless of the cause.
    pub refusal: RequestError,
    /// The directories of the roles, users or mappings that give tokens their policies. Each ends
    /// in a slash.
    pub role_directories: &'static [&'static str],
    /// The one of those directories whose entries each apply to the login of the same name.
    pub user_directory: Option<&'static str>,
    /// The one of those directories whose entries each apply to the members of an external group.
    pub group_directory: Option<&'static str>,
    /// Whether `config` admits clients that have no entry in those directories, and gives them
    /// policies.
    pub admits_without_role: bool,
    /// The source of the name of a login's alias.
    pub alias_name: AliasName,
    /// Whether a login can make its entity a member of external groups.
    pub reports_groups: bool,
    /// Whether a login can give its alias metadata.
    pub reports_metadata: bool,
}

impl LoginSupport {
    /// Returns the canonical form of a user name.
    pub fn normalize_name(&self, name: &str) -> String {
        if self.case_insensitive {
            name.to_lowercase()
        } else {
            name.to_owned()
        }
    }
}

/// The source of the name of a login's alias.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AliasName {
    /// The name of a user that the mount stores, in lower case.
    StoredUser,
    /// The ID at `<role>/role-id`. It is a credential, so reports must not show it.
    RoleId,
    /// A name from another system.
    External,
}
