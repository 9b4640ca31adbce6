//! Decides what a watch of secrets may see. Every check and every value goes through the endpoint
//! that a read or a list would use, so a watch allows nothing that those requests do not.

mod events;

#[cfg(test)]
mod tests;

use tenure_core::{
    event::IN_CHILD_NAMESPACE,
    mount::{MountError, UseSecrets, route},
    namespace,
    request_error::RequestError,
    state::MountRecord,
    token::{CallerToken, Context, ErrorKind, Permit, authorize, authorize_with},
    types::{MountId, Namespace, Path},
};

pub use self::events::{WatchEvent, WatchedValue};
use super::route::Target;
use crate::framework::{
    backend::{Backend, Verb},
    watch::WatchSupport,
};

const NOT_WATCHABLE: RequestError = RequestError::new(
    ErrorKind::InvalidArgument,
    "NOT_WATCHABLE",
    "only kv secrets, database static roles and the trust of a spiffe mount can be watched",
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
    /// Returns a read or list of the path exactly as the request gives it, without resolving the
    /// mount or adding the backend's prefix, such as `data/`.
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
        if self.is_prefix {
            Verb::List
        } else {
            Verb::Read
        }
    }

    fn mount(&self) -> &str {
        self.mount.strip_suffix('/').unwrap_or(self.mount)
    }

    fn path(&self) -> &str {
        self.path
            .strip_suffix('/')
            .filter(|_| self.is_prefix)
            .unwrap_or(self.path)
    }
}

/// The secret or directory that a watch follows, resolved against one revision of the state.
pub struct WatchTarget {
    namespace: Namespace,
    mount: MountRecord,
    support: &'static WatchSupport,
    /// Empty for the whole mount.
    name: String,
    is_prefix: bool,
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
        // Use-limited tokens are denied, because each event would have to consume one use.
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
        let path = if target.is_prefix {
            target.list_path(&target.name)
        } else {
            target.read_path(&target.name)
        };
        let (_, permit) = permit(context, caller, &path, request.verb(), &[])?;
        Ok((target, permit.action().clone()))
    }

    fn resolve(
        context: Context<'_>,
        request: WatchRequest<'_>,
        path: &Path,
    ) -> Result<Self, RequestError> {
        let first_segment = path.segments().next().unwrap_or_default();
        let route = match route(context, path) {
            Err(MountError::Reserved) => return Err(NOT_WATCHABLE),
            Err(_) if namespace::child(context, first_segment)?.is_some() => {
                return Err(RequestError::argument("path", IN_CHILD_NAMESPACE));
            }
            route => route?,
        };
        if !request.mount.is_empty() && request.mount() != route.mount.path.as_str() {
            return Err(MountError::NotFound.into());
        }

        let support = Backend::for_mount(&route.mount)
            .and_then(|backend| backend.watch)
            .ok_or(NOT_WATCHABLE)?;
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
                namespace: context.namespace().clone(),
                mount: MountRecord::clone(&route.mount),
                support,
                name,
                is_prefix: request.is_prefix,
            }),
        }
    }

    /// Returns the mount's namespace.
    pub fn namespace(&self) -> &Namespace {
        &self.namespace
    }

    /// Returns the mount's ID.
    pub fn mount_id(&self) -> MountId {
        self.mount.id
    }

    /// Returns the name of the secret or directory within the mount.
    pub fn name(&self) -> &str {
        &self.name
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
            let is_hidden = acl
                .list_rules(context, &directory)?
                .is_some_and(|rules| !rules.is_visible(entry));
            if is_hidden || !is_allowed(&directory, Verb::List)? {
                return Ok(false);
            }
            directory = join(&[&directory, entry.trim_end_matches('/')]);
        }

        Ok(true)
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

/// Joins the parts that are not empty with slashes.
pub(super) fn join(parts: &[&str]) -> String {
    parts
        .iter()
        .copied()
        .filter(|part| !part.is_empty())
        .collect::<Vec<_>>()
        .join("/")
}
