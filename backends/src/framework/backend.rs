//! The backend interface: a name and a table of endpoints. Routing, policy checks, field
//! validation, audit visibility, help, reference docs and the gRPC and HTTP APIs are all derived
//! from the table.

use std::mem;

pub use tenure_core::mount::MountKind;
use tenure_core::{
    policy::Operation,
    request_error::RequestError,
    token::TokenParams,
    types::{ClusterVersion, EntityId, limits::SECRET_DATA_BYTES_MAX},
};

use super::{
    errors::{NO_SUCH_PATH, NOT_FOUND, UNSUPPORTED},
    fields::{Field, FieldKind},
    hooks::CredentialHooks,
    names::CaseInsensitive,
    pattern::{self, Capture},
    request::{Request, Scope},
    resource::Configuration,
    restore::RestoreHook,
    unknown::reject_unknown,
    unsupported::{SNAPSHOT_PARAMETERS, Unsupported, check_unused_fields},
    watch::WatchSupport,
};
pub use super::{
    reply::{RawBody, Reply},
    support::{Adapter, AliasName, Availability, LoginSupport, Migration},
};

/// Handles a request to an endpoint.
pub type EndpointHandler = fn(&mut Request<'_>) -> Result<Reply, RequestError>;
/// Returns whether the resource at the request's path exists.
pub type Exists = fn(&Scope<'_>) -> Result<bool, RequestError>;
/// Returns whether a condition holds for the request's path.
pub type Condition = fn(&Scope<'_>) -> Result<bool, RequestError>;
/// Acts on the IDs of entities that are being disabled, deleted or revoked.
pub(crate) type EntityHook = fn(&mut Request<'_>, &[EntityId]) -> Result<(), RequestError>;
/// Revalidates a login from its stored [`Login::renewal`] data.
pub type Renew = fn(&mut Request<'_>, &[u8]) -> Result<Login, RequestError>;

/// A secrets engine or an auth method.
pub struct Backend {
    /// The mount type, such as `kv`.
    pub name: &'static str,
    /// Whether this is a secrets engine or an auth method.
    pub kind: MountKind,
    /// The value of the mount option `version` that selects this backend, if its type has several
    /// versions.
    pub version: Option<u32>,
    /// Where the backend can be mounted.
    pub availability: Availability,
    /// How its mounts are copied from another server.
    pub migration: Migration,
    /// A description in one or two sentences.
    pub help: &'static str,
    /// The endpoints. The most specific pattern wins, even if it does not support the operation.
    pub endpoints: &'static [Endpoint],
    /// The names in paths that are case-insensitive. Only auth methods and `identity` can have any.
    pub case_insensitive_names: &'static [CaseInsensitive],
    /// The error for a path that matches no endpoint.
    pub no_such_path: RequestError,
    /// Login behaviour. Set only for auth methods.
    pub logins: Option<LoginSupport>,
    /// Whether users are locked out under their lower-case names, although aliases keep their case.
    pub has_case_insensitive_lockout: bool,
    /// Whether a disabled entity's login has its own reason, which does not count towards a lockout.
    pub reports_disabled_entity: bool,
    /// The default of `case_insensitive_aliases` for a new mount.
    pub has_case_insensitive_aliases: bool,
    /// A task that the active node runs on each mount about once a minute, without a caller. It is
    /// paginated like a list.
    pub periodic: Option<EndpointHandler>,
    /// Renews, revokes and rotates credentials. Set only for engines that must act when a lease
    /// ends.
    pub credentials: Option<CredentialHooks>,
    /// The cluster version from which the backend can be mounted, because every node then has it.
    pub min_cluster_version: ClusterVersion,
    /// Which endpoints are configuration.
    pub configuration: Configuration,
    /// The path patterns of the writes that issue a credential or use a key. Usage reports list
    /// them with the reads, as they do every write that returns a lease.
    pub issuing_writes: &'static [&'static str],
    /// Keeps a restore from reviving the credentials in a mount's records.
    pub(crate) restore: Option<RestoreHook>,
    /// Runs on each mount in the transaction that ends the access of entities of its namespace.
    pub(crate) end_entities: Option<EntityHook>,
    /// How its secrets are watched, if they can be.
    pub(crate) watch: Option<&'static WatchSupport>,
}

impl Backend {
    /// Creates a backend that any cluster can mount, and that has only endpoints. The other
    /// builders add to it.
    pub const fn new(
        name: &'static str,
        kind: MountKind,
        availability: Availability,
        migration: Migration,
        help: &'static str,
        endpoints: &'static [Endpoint],
    ) -> Self {
        Self {
            name,
            kind,
            version: None,
            availability,
            migration,
            help,
            endpoints,
            case_insensitive_names: &[],
            no_such_path: NO_SUCH_PATH,
            logins: None,
            has_case_insensitive_lockout: false,
            reports_disabled_entity: false,
            has_case_insensitive_aliases: false,
            periodic: None,
            credentials: None,
            min_cluster_version: ClusterVersion::MINIMUM,
            configuration: Configuration::excluding(&[]),
            issuing_writes: &[],
            restore: None,
            end_entities: None,
            watch: None,
        }
    }

    /// Sets the value of the mount option `version` that selects this backend.
    pub const fn with_version(mut self, version: u32) -> Self {
        self.version = Some(version);
        self
    }

    /// Sets the error for a path that matches no endpoint.
    pub const fn with_no_such_path(mut self, error: RequestError) -> Self {
        // A constant function cannot drop the previous value, which owns no memory.
        mem::forget(mem::replace(&mut self.no_such_path, error));
        self
    }

    /// Sets the login behaviour of an auth method.
    pub const fn with_logins(mut self, logins: LoginSupport) -> Self {
        mem::forget(self.logins.replace(logins));
        self
    }

    /// Declares that users are locked out under their lower-case names.
    pub const fn with_case_insensitive_lockout(mut self) -> Self {
        self.has_case_insensitive_lockout = true;
        self
    }

    /// Declares that a disabled entity's login fails with `ENTITY_DISABLED`. That confirms the
    /// credentials, so it does not suit passwords.
    pub const fn reporting_disabled_entity(mut self) -> Self {
        self.reports_disabled_entity = true;
        self
    }

    /// Declares that new mounts have `case_insensitive_aliases` by default.
    pub const fn with_case_insensitive_aliases(mut self) -> Self {
        self.has_case_insensitive_aliases = true;
        self
    }

    /// Declares the case-insensitive names in paths. Handlers read them with [`Scope::name`].
    pub const fn with_names(mut self, names: &'static [CaseInsensitive]) -> Self {
        self.case_insensitive_names = names;
        self
    }

    /// Sets the periodic task.
    pub const fn with_periodic(mut self, task: EndpointHandler) -> Self {
        self.periodic = Some(task);
        self
    }

    /// Sets the hooks that renew, revoke and rotate credentials.
    pub const fn with_credentials(mut self, hooks: CredentialHooks) -> Self {
        self.credentials = Some(hooks);
        self
    }

    /// Sets which endpoints are configuration.
    pub const fn with_configuration(mut self, configuration: Configuration) -> Self {
        self.configuration = configuration;
        self
    }

    /// Declares the writes that issue a credential or use a key.
    pub const fn with_issuing_writes(mut self, patterns: &'static [&'static str]) -> Self {
        self.issuing_writes = patterns;
        self
    }

    /// Sets the hook that corrects a mount's records in a restore.
    pub(crate) const fn with_restore(mut self, hook: RestoreHook) -> Self {
        self.restore = Some(hook);
        self
    }

    /// Sets the hook for entities that are disabled, deleted or revoked.
    pub(crate) const fn with_entity_hook(mut self, hook: EntityHook) -> Self {
        self.end_entities = Some(hook);
        self
    }

    /// Makes the backend's secrets watchable.
    pub(crate) const fn with_watch(mut self, watch: &'static WatchSupport) -> Self {
        self.watch = Some(watch);
        self
    }

    /// Sets the cluster version from which the backend can be mounted.
    pub const fn since(mut self, version: ClusterVersion) -> Self {
        self.min_cluster_version = version;
        self
    }

    /// Returns whether the backend is always mounted at a fixed path.
    pub fn is_built_in(&self) -> bool {
        self.migration == Migration::BuiltIn
    }

    /// Returns whether the backend's secrets can be watched.
    pub fn is_watchable(&self) -> bool {
        self.watch.is_some()
    }

    /// Returns whether a write to a path, relative to the mount, issues a credential or uses a key.
    pub fn is_issuing_write(&self, relative_path: &str) -> bool {
        let segments: Vec<_> = relative_path.split('/').collect();
        pattern::best_match(self.issuing_writes.iter().copied(), &segments).is_some()
    }

    /// Returns whether a path pattern stays available while its mount or namespace is deleted.
    pub(crate) fn is_repair_path(&self, pattern: &str) -> bool {
        let hooks = self.credentials.as_ref();
        hooks.is_some_and(|hooks| hooks.repair_paths.contains(&pattern))
    }

    /// Returns the source of its logins' alias names, if it is an auth method.
    pub fn alias_name(&self) -> Option<AliasName> {
        Some(self.logins.as_ref()?.alias_name)
    }

    /// Returns the endpoint for a path relative to the mount, and the captured variables.
    pub(crate) fn endpoint<'p>(
        &'static self,
        verb: Verb,
        relative_path: &[&'p str],
    ) -> Result<(&'static Endpoint, Vec<Capture<'p>>), RequestError> {
        let path = self
            .pattern(relative_path)
            .ok_or_else(|| self.no_such_path.clone())?;
        let captures = pattern::captures(path, relative_path);
        for capture in &captures {
            capture.check()?;
        }

        let is_complete = captures.iter().all(|capture| !capture.segments.is_empty());
        if !is_complete && !verb.is_list() {
            // The path lacks a name.
            return Err(match (relative_path, verb) {
                ([], Verb::Read) => NOT_FOUND,
                ([], _) => UNSUPPORTED,
                _ => self.no_such_path.clone(),
            });
        }

        let mut endpoints = self.endpoints.iter();
        let found = endpoints.find(|endpoint| endpoint.path == path && endpoint.verb == verb);
        Ok((found.ok_or(UNSUPPORTED)?, captures))
    }

    /// Returns the most specific pattern that matches a path.
    pub(crate) fn pattern(&self, relative_path: &[&str]) -> Option<&'static str> {
        let patterns = self.endpoints.iter().map(|endpoint| endpoint.path);
        pattern::best_match(patterns, relative_path)
    }
}

/// One operation on one path pattern, relative to the mount.
#[derive(Clone, Copy)]
pub struct Endpoint {
    /// The pattern, such as `creds/{role}`. `{x}` matches one segment. A final `{x...}` matches one
    /// or more, or zero or more in a list request.
    pub path: &'static str,
    /// The operation.
    pub verb: Verb,
    /// The authentication that the endpoint requires.
    pub caller: EndpointAuth,
    /// The fields that the endpoint implements. An unknown field fails a write, and a read ignores
    /// it with a warning.
    pub fields: &'static [Field],
    /// The fields that Vault or OpenBao accept here and that Tenure does not implement.
    pub unsupported: &'static [Unsupported],
    /// Checks whether the resource exists, to distinguish the `update` capability from `create`. If
    /// `None`, a write is an action and requires `update`.
    pub exists: Option<Exists>,
    /// Whether a standby can serve this write, because it computes a result and rarely changes
    /// state. If it does change state, it is forwarded to the active node.
    pub runs_on_standby: bool,
    /// Like `runs_on_standby`, for a write that changes state unless the stored settings say
    /// otherwise. It runs before the caller is authorized.
    pub runs_on_standby_if: Option<Condition>,
    /// The maximum size of a request's data. Raise it only if the data is not stored.
    pub data_bytes_max: usize,
    /// The members of the result that are credentials or keys which no later request returns, so
    /// that a client can guard them against loss. `*` means every member.
    pub shown_once: &'static [&'static str],
    /// The handler. It is pure except for randomness, and may run again on a newer state. Its only
    /// outputs are the request's transaction and the reply.
    pub run: EndpointHandler,
    /// One line of help.
    pub help: &'static str,
}

impl Endpoint {
    /// Creates an endpoint that requires a token and has no fields. Override the defaults with
    /// struct update syntax.
    pub const fn new(
        verb: Verb,
        path: &'static str,
        run: EndpointHandler,
        help: &'static str,
    ) -> Self {
        Self {
            path,
            verb,
            caller: EndpointAuth::Token,
            fields: &[],
            unsupported: &[],
            exists: None,
            runs_on_standby: false,
            runs_on_standby_if: None,
            data_bytes_max: SECRET_DATA_BYTES_MAX,
            shown_once: &[],
            run,
            help,
        }
    }

    /// Sets [`Self::shown_once`].
    pub const fn with_shown_once(self, shown_once: &'static [&'static str]) -> Self {
        Self { shown_once, ..self }
    }

    /// Returns whether the endpoint implements a field of this name.
    pub fn has_field(&self, name: &str) -> bool {
        let mut declared = self.fields.iter();
        declared.any(|field| field.kind == FieldKind::Others || field.has_name(name))
    }

    /// Returns the names of the request fields, given as name and JSON text, that the endpoint
    /// ignores.
    ///
    /// # Errors
    /// As for [`check_unused_fields`] and, unless this is a read, [`reject_unknown`].
    pub fn ignored_fields<'a>(
        &self,
        fields: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Vec<&'a str>, RequestError> {
        let unused: Vec<_> = fields
            .into_iter()
            .filter(|(name, _)| !self.has_field(name))
            .collect();
        match self.verb {
            Verb::Read => drop(check_unused_fields(
                &[SNAPSHOT_PARAMETERS],
                unused.iter().copied(),
            )?),
            Verb::List | Verb::Scan => {}
            Verb::Write | Verb::Patch | Verb::Delete => {
                reject_unknown(
                    "field",
                    self.fields,
                    self.unsupported,
                    unused.iter().copied(),
                )?;
            }
        }
        check_unused_fields(self.unsupported, unused)
    }
}

/// An operation on a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Reads a resource.
    Read,
    /// Creates or replaces a resource, or performs an action.
    Write,
    /// Merges data into a resource.
    Patch,
    /// Lists the names directly under a path.
    List,
    /// Lists all paths under a path, recursively.
    Scan,
    /// Deletes a resource.
    Delete,
}

impl Verb {
    /// Returns whether this is a list or a scan.
    pub fn is_list(self) -> bool {
        matches!(self, Self::List | Self::Scan)
    }

    /// Returns the policy operation. For a write, `exists` selects update rather than create.
    pub fn operation(self, exists: bool) -> Operation {
        match self {
            Self::Read => Operation::Read,
            Self::Write if exists => Operation::Update,
            Self::Write => Operation::Create,
            Self::Patch => Operation::Patch,
            Self::List => Operation::List,
            Self::Scan => Operation::Scan,
            Self::Delete => Operation::Delete,
        }
    }
}

/// The authentication that an endpoint requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndpointAuth {
    /// A token whose policies allow the operation.
    Token,
    /// A token that also has `sudo` on the path.
    Sudo,
    /// No token. For logins and for public data, such as a CA certificate. A read, a list or a
    /// write can be unauthenticated.
    Unauthenticated,
}

/// A successful login.
pub struct Login {
    /// The user's name in this auth method, which identifies the entity.
    pub alias: String,
    /// The settings of the token to create.
    pub token_params: TokenParams,
    /// Backend-specific data for `renew`, stored with the token.
    pub renewal: Vec<u8>,
}
