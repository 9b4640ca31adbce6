//! Decides what a watch of secrets may see. Every check and every value goes through the endpoint
//! that a read or a list would use, so a watch allows nothing that those requests do not.

use tenure_core::{
    mount::{MountError, UseSecrets, route},
    random::Random,
    request_error::RequestError,
    state::{MountRecord, SecretChange, SecretEvent, SecretOperation, Txn},
    token::{CallerToken, Context, ErrorKind, Permit, authorize, authorize_with},
    types::{MountId, Path, UnixMillis},
};
use zeroize::Zeroizing;

use super::route::Target;
use crate::{
    framework::{
        backend::Verb,
        external_call::ExternalCalls,
        fields::Body,
        pattern::Capture,
        refusals::NOT_FOUND,
        request::{Page, Request, Scope},
        watch::{LatestVersion, WatchSupport},
    },
    json,
};

#[cfg(test)]
mod tests;

const NOT_WATCHABLE: RequestError = RequestError::new(
    ErrorKind::InvalidArgument,
    "NOT_WATCHABLE",
    "only kv secrets and database static roles can be watched",
);

const USE_LIMITED: RequestError = RequestError::new(
    ErrorKind::PermissionDenied,
    "PERMISSION_DENIED",
    "permission denied: a token with a use limit cannot watch secrets",
);

/// The secrets that a client asks to watch.
#[derive(Clone, Copy)]
pub struct WatchRequest<'a> {
    /// The mount's path. If empty, `path` is the logical path at which the secret is read.
    pub mount: &'a str,
    /// The name of the secret or directory.
    pub path: &'a str,
    /// Whether `path` is a directory.
    pub is_prefix: bool,
}

impl WatchRequest<'_> {
    /// Returns the action that the request names literally, before its mount is known.
    ///
    /// # Errors
    /// Fails if the path is invalid.
    pub fn action(&self) -> Result<UseSecrets, RequestError> {
        let path = Path::parse_logical(&join(&[self.mount(), self.path()]));
        Ok(UseSecrets {
            operation: self.verb().operation(true),
            path: path.map_err(|error| RequestError::argument("path", error))?,
            root_protected: false,
        })
    }

    fn verb(&self) -> Verb {
        match self.is_prefix {
            true => Verb::List,
            false => Verb::Read,
        }
    }

    fn mount(&self) -> &str {
        self.mount.strip_suffix('/').unwrap_or(self.mount)
    }

    fn path(&self) -> &str {
        let directory = self.path.strip_suffix('/').filter(|_| self.is_prefix);
        directory.unwrap_or(self.path)
    }
}

/// The secret or directory that a watch follows, resolved on one state.
pub struct WatchTarget {
    mount: MountRecord,
    support: &'static WatchSupport,
    /// Empty for the whole mount.
    name: String,
    is_prefix: bool,
}

/// The state of a secret or a change to it, before it is authorized.
#[derive(Debug)]
pub struct WatchEvent {
    /// The change, or `None` for the current state.
    pub operation: Option<SecretOperation>,
    /// The secret's name within its mount.
    pub name: Path,
    /// The revision of the change or the state.
    pub revision: u64,
    /// The version, or 0 if there is none to report.
    pub version: u64,
    /// Whether the event concerns what a read of the latest version returns.
    pub is_latest: bool,
    /// For the current state, whether the version is deleted or destroyed.
    pub is_deleted: bool,
    /// The time of the change.
    pub at: Option<UnixMillis>,
    /// Identifies the value even if `version` is not reported.
    stored_version: u64,
}

/// A value for a watcher, with the read that produced it. It has no `Debug`, because it is secret.
pub struct WatchedValue {
    /// The secret's fields, as a JSON object.
    pub data: Zeroizing<Vec<u8>>,
    /// The read that was authorized.
    pub action: UseSecrets,
    /// The read's parameters, as a JSON object, or empty.
    pub parameters: String,
    /// The read's whole response.
    pub response: Zeroizing<Vec<u8>>,
}

impl WatchTarget {
    /// Resolves a request and checks that the caller may read the secret or list the directory.
    /// Returns the target and the action that was authorized.
    ///
    /// # Errors
    /// Fails if the caller is not authorized, or the path cannot be watched.
    pub fn authorize(
        context: Context<'_>,
        caller: &CallerToken,
        request: WatchRequest<'_>,
    ) -> Result<(Self, UseSecrets), RequestError> {
        // Each delivery would have to spend a use.
        if caller.is_use_limited() {
            return Err(USE_LIMITED);
        }
        let literal = request.action()?;
        let target = Self::resolve(context, request, &literal.path);
        let mount = match &target {
            Ok(target) => target.mount.path.as_str(),
            Err(_) if request.mount.is_empty() => request.path(),
            Err(_) => request.mount(),
        };
        // Only a caller with some access to a mount may learn whether it exists, and its type.
        if !caller.entry().acl(context)?.allows_any_under(mount) {
            authorize(context, caller, literal)?;
        }
        let target = target?;
        let path = match target.is_prefix {
            true => target.list_path(&target.name),
            false => target.read_path(&target.name),
        };
        let (_, permit) = permit(context, caller, &path, request.verb(), &[])?;
        Ok((target, permit.action().clone()))
    }

    fn resolve(
        context: Context<'_>,
        request: WatchRequest<'_>,
        path: &Path,
    ) -> Result<Self, RequestError> {
        let route = match route(context, path) {
            Err(MountError::Reserved) => return Err(NOT_WATCHABLE),
            route => route?,
        };
        if !request.mount.is_empty() && request.mount() != route.mount.path.as_str() {
            return Err(MountError::NotFound.into());
        }
        let support = WatchSupport::for_mount(&route.mount).ok_or(NOT_WATCHABLE)?;
        let segments = match route.subpath.as_slice() {
            all if !request.mount.is_empty() || support.read_prefix.is_empty() => all,
            [first, rest @ ..] if *first == support.read_prefix => rest,
            _ => return Err(NOT_WATCHABLE),
        };
        let name = segments.join("/");
        let problem = match (segments.len(), request.is_prefix) {
            (0, true) => None,
            (0, false) => Some("is required, unless `prefix` is set".to_owned()),
            (1, true) | (2.., _) if !support.has_directories => {
                Some("this secrets engine has no directories".to_owned())
            }
            _ => Path::parse(&name).err().map(|error| error.to_string()),
        };
        match problem {
            Some(problem) => Err(RequestError::argument("path", problem)),
            None => Ok(Self {
                mount: route.mount,
                support,
                name,
                is_prefix: request.is_prefix,
            }),
        }
    }

    /// Returns the mount's ID.
    pub fn mount_id(&self) -> MountId {
        self.mount.id
    }

    /// Returns the name of the secret or directory within the mount.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns whether this event means that the changes before it do not lead to the state after
    /// it, so that a watch must start again from the current state.
    pub fn is_interrupted_by(&self, event: &SecretEvent) -> bool {
        let own = self.mount.path.as_str();
        match event {
            SecretEvent::Changed(_) => false,
            SecretEvent::RecordingStarted => true,
            SecretEvent::MountChanged(path) => {
                let path = path.as_str();
                path == own || is_below(path, own) || is_below(own, path)
            }
        }
    }

    /// Returns the events for a change, one per version, or none if it is to another secret.
    pub fn events(&self, change: &SecretChange, revision: u64) -> Vec<WatchEvent> {
        let is_watched = match self.is_prefix {
            true => self.name.is_empty() || is_below(change.name.as_str(), &self.name),
            false => change.name.as_str() == self.name,
        };
        if change.mount != self.mount.id || !is_watched {
            return Vec::new();
        }
        let event = |version: u64| WatchEvent {
            operation: Some(change.operation),
            name: change.name.clone(),
            revision,
            version: self.reported(version),
            is_latest: match change.operation {
                SecretOperation::Remove => true,
                SecretOperation::Metadata => false,
                _ => version == change.latest_version,
            },
            is_deleted: false,
            at: Some(change.at),
            stored_version: version,
        };
        match change.versions.is_empty() {
            true => vec![event(0)],
            false => change.versions.iter().copied().map(event).collect(),
        }
    }

    /// Returns a page of the state, and the token of the next page, which is empty on the last.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn state(
        &self,
        context: Context<'_>,
        page: Page<'_>,
        random: &mut dyn Random,
    ) -> Result<(Vec<WatchEvent>, String), RequestError> {
        let (names, next_page) = match self.is_prefix {
            true => self.scan(context, page, random)?,
            false => (vec![self.name.clone()], String::new()),
        };
        let mut events = Vec::new();
        for name in names {
            let Some(latest) = self.latest(context, &name)? else {
                continue;
            };
            events.push(WatchEvent {
                operation: None,
                name: Path::parse(&name).map_err(|error| RequestError::argument("path", error))?,
                revision: context.view.revision(),
                version: self.reported(latest.version),
                is_latest: true,
                is_deleted: latest.is_deleted,
                at: None,
                stored_version: latest.version,
            });
        }
        Ok((events, next_page))
    }

    fn scan(
        &self,
        context: Context<'_>,
        page: Page<'_>,
        random: &mut dyn Random,
    ) -> Result<(Vec<String>, String), RequestError> {
        let (body, calls) = (Body::read(&[])?, ExternalCalls::default());
        let captures = captures(&self.name);
        let reply = (self.support.scan)(&mut Request {
            scope: self.scope(context, &captures),
            page,
            txn: Txn::default(),
            random,
            body: &body,
            calls: &calls,
        });
        match reply {
            Err(error) if error.reason == NOT_FOUND.reason => Ok(Default::default()),
            Err(error) => Err(error),
            Ok(reply) => {
                let names = reply.keys.iter().map(|name| join(&[&self.name, name]));
                Ok((names.collect(), reply.next_page))
            }
        }
    }

    /// Returns whether the caller may see a watched secret. It must be allowed to read the secret
    /// and, below a prefix, to find it by listing each directory on the way.
    ///
    /// # Errors
    /// Fails if the token is invalid or the state cannot be read.
    pub fn is_visible(
        &self,
        context: Context<'_>,
        caller: &CallerToken,
        name: &Path,
    ) -> Result<bool, RequestError> {
        let is_allowed = |path: &str, verb| -> Result<bool, RequestError> {
            Ok(unless_denied(permit(context, caller, path, verb, &[]))?.is_some())
        };
        if !is_allowed(&self.read_path(name.as_str()), Verb::Read)? {
            return Ok(false);
        }
        if !self.is_prefix {
            return Ok(true);
        }
        let acl = caller.entry().acl(context)?;
        let below = name.as_str().get(self.name.len()..).unwrap_or_default();
        let mut directory = self.list_path(&self.name);
        for entry in below.trim_start_matches('/').split_inclusive('/') {
            let is_hidden =
                (acl.list_rules(&directory)).is_some_and(|rules| !rules.is_visible(entry));
            if is_hidden || !is_allowed(&directory, Verb::List)? {
                return Ok(false);
            }
            directory = join(&[&directory, entry.trim_end_matches('/')]);
        }
        Ok(true)
    }

    /// Reads the value that an event is about, if it is still stored and the caller may read it.
    ///
    /// # Errors
    /// Fails if the token is invalid or the state cannot be read.
    pub fn value(
        &self,
        context: Context<'_>,
        caller: &CallerToken,
        event: &WatchEvent,
        random: &mut dyn Random,
    ) -> Result<Option<WatchedValue>, RequestError> {
        // Only the latest version counts, so that one revision carries at most one value.
        let has_value = matches!(
            event.operation,
            None | Some(SecretOperation::Write | SecretOperation::Undelete)
        );
        if !has_value || !event.is_latest || event.is_deleted {
            return Ok(None);
        }
        let latest = self.latest(context, event.name.as_str())?;
        let parameters = match latest.filter(|latest| latest.since_revision <= event.revision) {
            Some(latest) if latest.version == event.stored_version => String::new(),
            // Policies can forbid reading an older version.
            Some(_) if self.support.has_versions => format!("{{\"version\":{}}}", event.version),
            _ => return Ok(None),
        };
        let path = self.read_path(event.name.as_str());
        let permitted = permit(context, caller, &path, Verb::Read, parameters.as_bytes());
        let Some((target, permit)) = unless_denied(permitted)? else {
            return Ok(None);
        };
        let reply = match target.run(&permit, Page::default(), random, &ExternalCalls::default()) {
            Ok(planned) if !planned.reply.deleted => planned.reply,
            Err(error) if error.kind == ErrorKind::Storage => return Err(error),
            _ => return Ok(None),
        };
        let data = match self.support.has_versions {
            true => data_field(&reply.data),
            false => Some(reply.data.clone()),
        };
        let action = permit.action().clone();
        Ok(data.map(|data| WatchedValue {
            data,
            action,
            parameters,
            response: reply.data,
        }))
    }

    fn latest(
        &self,
        context: Context<'_>,
        name: &str,
    ) -> Result<Option<LatestVersion>, RequestError> {
        (self.support.latest)(&self.scope(context, &captures(name)))
    }

    fn scope<'a>(&'a self, context: Context<'a>, captures: &'a [Capture<'a>]) -> Scope<'a> {
        Scope {
            context,
            caller: None,
            mount: &self.mount,
            captures,
        }
    }

    fn reported(&self, version: u64) -> u64 {
        if self.support.has_versions {
            version
        } else {
            0
        }
    }

    fn read_path(&self, name: &str) -> String {
        join(&[self.mount.path.as_str(), self.support.read_prefix, name])
    }

    fn list_path(&self, name: &str) -> String {
        join(&[self.mount.path.as_str(), self.support.list_prefix, name])
    }
}

/// Authorizes a request in the same way as the pipeline.
fn permit<'a, 'c>(
    context: Context<'c>,
    caller: &CallerToken,
    path: &'a str,
    verb: Verb,
    data: &'a [u8],
) -> Result<(Target<'a>, Permit<'c, UseSecrets>), RequestError> {
    let target = Target::find(context, caller, path, verb, data)?;
    let permit = authorize_with(context, caller, target.action(), &target)?;
    Ok((target, permit))
}

fn unless_denied<T>(result: Result<T, RequestError>) -> Result<Option<T>, RequestError> {
    match result {
        Err(error) if error.kind == ErrorKind::PermissionDenied => Ok(None),
        result => result.map(Some),
    }
}

fn data_field(response: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let fields = json::inner_object(std::str::from_utf8(response).ok()?)?;
    Some(Zeroizing::new(fields.get("data")?.as_bytes().to_vec()))
}

fn captures(name: &str) -> [Capture<'_>; 1] {
    [Capture {
        name: "path",
        segments: name.split_terminator('/').collect(),
    }]
}

/// Joins the parts that are not empty with slashes.
fn join(parts: &[&str]) -> String {
    let parts = parts.iter().copied().filter(|part| !part.is_empty());
    parts.collect::<Vec<_>>().join("/")
}

fn is_below(path: &str, directory: &str) -> bool {
    let rest = path.strip_prefix(directory);
    rest.is_some_and(|rest| rest.starts_with('/'))
}
