//! Routes a request to its endpoint, and runs the endpoint. The pipeline checks policies between
//! these two steps; nothing here authorizes a request.

use tenure_core::{
    mount::{MountError, SharedMount, UseSecrets, mount_for_path, route_even_if_closing},
    policy::{Parameters, RequestParameters},
    random::Random,
    request_error::RequestError,
    state::{MountRecord, Txn},
    token::{CallerToken, Context, ErrorKind, Permit, TokenError, may_be_allowed},
    types::{Path, limits::SECRET_DATA_BYTES_MAX, split_segments},
};

use super::entities::run_entity_hooks;
use crate::framework::{
    backend::{self, Backend, Endpoint, LoginSupport, Reply, Verb},
    errors::too_large,
    external_call::ExternalCalls,
    follow_up::AfterCommit,
    parameters::ParameterReader,
    pattern::Capture,
    request::{Page, Request, Scope},
    unknown, unsupported,
    values::Body,
};

/// A request to a path under a mount.
pub struct Target<'a> {
    action: UseSecrets,
    verb: Verb,
    data: &'a [u8],
    /// The resolved endpoint. A routing error is revealed only to an authorized caller.
    resolved: Result<ResolvedEndpoint<'a>, RequestError>,
}

struct ResolvedEndpoint<'a> {
    mount: SharedMount,
    endpoint: &'static Endpoint,
    captures: Vec<Capture<'a>>,
}

/// A request's writes, and the response to send once they are committed.
#[derive(Default)]
pub struct Planned {
    /// The writes, which may be empty.
    pub txn: Txn,
    /// The response.
    pub reply: Reply,
    /// The work that follows the commit.
    pub after_commit: AfterCommit,
}

impl Planned {
    /// Collects the results of a handler.
    pub(super) fn new(request: Request<'_>, reply: Reply) -> Self {
        Self {
            txn: request.txn,
            reply,
            after_commit: request.after_commit,
        }
    }
}

/// The error for a permit (the proof of a passed policy check) that was issued for another request.
const NOT_PERMITTED: RequestError = RequestError::new(
    ErrorKind::PermissionDenied,
    "PERMISSION_DENIED",
    "permission denied: a different request was authorized",
);

impl<'a> Target<'a> {
    /// Resolves a path, and determines whether a write needs the `create` or `update` capability.
    /// `data` is a JSON object, or empty.
    ///
    /// # Errors
    /// Fails if the path is invalid or the state cannot be read.
    pub fn find(
        context: Context<'_>,
        caller: &CallerToken,
        path: &'a str,
        verb: Verb,
        data: &'a [u8],
    ) -> Result<Self, RequestError> {
        let mut target = Self::parse(path, verb, data)?;
        // Skip routing for an unauthorized caller, so that timing does not reveal what is mounted.
        if !may_be_allowed(context, caller, target.candidate_actions())? {
            return Ok(target);
        }
        target.resolve(context, path);
        if verb == Verb::Write
            && let Ok(resolved) = &target.resolved
            && let Some(exists) = resolved.endpoint.exists
        {
            // If the check fails, the handler reports the error later.
            let exists = exists(&resolved.scope(context, Some(caller))).unwrap_or(true);
            target.action.operation = verb.operation(exists);
        }
        Ok(target)
    }

    /// Resolves a path that needs no token, such as a login. Returns `None` if it needs one.
    pub fn find_unauthenticated(
        context: Context<'_>,
        path: &'a str,
        verb: Verb,
        data: &'a [u8],
    ) -> Option<Self> {
        let mut target = Self::parse(path, verb, data).ok()?;
        // Every read passes through here, so match patterns only if one can be unauthenticated.
        let mount = mount_for_path(context, &target.action.path).ok()??;
        let backend = Backend::for_mount(&mount)?;
        let mut endpoints = backend.endpoints.iter();
        endpoints.find(|endpoint| {
            endpoint.verb == verb && endpoint.caller == backend::EndpointAuth::Unauthenticated
        })?;
        target.resolve(context, path);
        target.is_unauthenticated().then_some(target)
    }

    fn route(
        context: Context<'_>,
        path: &'a str,
        verb: Verb,
        data: &'a [u8],
    ) -> Result<Self, RequestError> {
        let mut target = Self::parse(path, verb, data)?;
        target.resolve(context, path);
        Ok(target)
    }

    /// Parses the path without resolving it.
    fn parse(path: &'a str, verb: Verb, data: &'a [u8]) -> Result<Self, RequestError> {
        let path = Path::parse_logical(without_slash(path, verb));
        Ok(Self {
            action: UseSecrets {
                operation: verb.operation(true),
                root_protected: false,
                path: path.map_err(|error| RequestError::argument("path", error))?,
            },
            verb,
            data,
            resolved: Err(NOT_PERMITTED),
        })
    }

    /// Resolves the path to a mount and endpoint.
    fn resolve(&mut self, context: Context<'_>, path: &'a str) {
        let text = without_slash(path, self.verb);
        self.resolved = ResolvedEndpoint::resolve(context, text, &self.action.path, self.verb);
        let is_sudo = |resolved: &ResolvedEndpoint<'_>| {
            resolved.endpoint.caller == backend::EndpointAuth::Sudo
        };
        self.action.root_protected = self.resolved.as_ref().is_ok_and(is_sudo);
    }

    fn is_unauthenticated(&self) -> bool {
        let resolved = self.resolved.as_ref();
        resolved.is_ok_and(|resolved| {
            resolved.endpoint.caller == backend::EndpointAuth::Unauthenticated
        })
    }

    /// Returns whether a standby can serve a write to this path.
    pub fn runs_on_standby(context: Context<'_>, path: &str) -> bool {
        let target = Target::route(context, path, Verb::Write, &[]);
        let resolved = target.and_then(|target| target.resolved);
        resolved.is_ok_and(|resolved| {
            let holds = |condition: backend::Condition| {
                condition(&resolved.scope(context, None)).unwrap_or(false)
            };
            resolved.endpoint.runs_on_standby
                || resolved.endpoint.runs_on_standby_if.is_some_and(holds)
        })
    }

    /// Returns the mount that serves the path, if any.
    pub fn mount(&self) -> Option<&MountRecord> {
        self.resolved.as_ref().ok().map(|resolved| &*resolved.mount)
    }

    /// Resolves a request that `permit` has already authorized. A write keeps the operation, create
    /// or update, that the permit was issued for.
    ///
    /// # Errors
    /// Fails if the permit is for a different request.
    pub fn permitted(
        permit: &Permit<'_, UseSecrets>,
        path: &'a str,
        verb: Verb,
        data: &'a [u8],
    ) -> Result<Self, RequestError> {
        let mut target = Self::route(permit.context(), path, verb, data)?;
        if target.candidate_actions().contains(permit.action()) {
            target.action = permit.action().clone();
        } else {
            return Err(NOT_PERMITTED);
        }
        Ok(target)
    }

    /// Returns the action that policies must allow.
    pub fn action(&self) -> UseSecrets {
        self.action.clone()
    }

    /// Returns the actions of which one must be allowed when the exact one is not known: for a
    /// write, both `create` and `update`. A retried request needs both, because its first attempt
    /// may have created the resource that now exists.
    pub fn candidate_actions(&self) -> Vec<UseSecrets> {
        let operations = match self.verb {
            Verb::Write => vec![self.verb.operation(false), self.verb.operation(true)],
            _ => vec![self.action.operation],
        };
        let action = |operation| UseSecrets {
            operation,
            ..self.action()
        };
        operations.into_iter().map(action).collect()
    }

    /// Plans an authorized request: computes its writes and response without committing them. Pure
    /// except for randomness, and safe to call again.
    ///
    /// # Errors
    /// Returns the error for the caller. Call this inside [`ExternalCalls::plan`], which reports a
    /// handler that has stopped at an external call.
    pub fn run(
        &self,
        permit: &Permit<'_, UseSecrets>,
        page: Page<'_>,
        random: &mut dyn Random,
        calls: &ExternalCalls,
    ) -> Result<Planned, RequestError> {
        if *permit.action() != self.action {
            return Err(NOT_PERMITTED);
        }
        let caller = Some(permit.caller());
        self.plan(permit.context(), caller, page, random, calls)
    }

    /// Plans a request that needs no token. A list returns its first page.
    ///
    /// # Errors
    /// See [`Self::run`]. Also fails if the endpoint requires a token.
    pub fn run_unauthenticated(
        &self,
        context: Context<'_>,
        random: &mut dyn Random,
        calls: &ExternalCalls,
    ) -> Result<Planned, RequestError> {
        self.run_unauthenticated_page(context, Page::default(), random, calls)
    }

    /// Like [`Self::run_unauthenticated`], for a given page of a list.
    ///
    /// # Errors
    /// See [`Self::run_unauthenticated`].
    pub fn run_unauthenticated_page(
        &self,
        context: Context<'_>,
        page: Page<'_>,
        random: &mut dyn Random,
        calls: &ExternalCalls,
    ) -> Result<Planned, RequestError> {
        if self.is_unauthenticated() {
            calls.login.mark_unauthenticated();
            self.plan(context, None, page, random, calls)
                .map_err(|error| self.login_error(error))
        } else {
            Err(TokenError::InvalidToken.into())
        }
    }

    /// Replaces an invalid credentials error with the auth method's uniform login error.
    pub fn login_error(&self, error: impl Into<RequestError>) -> RequestError {
        let error = error.into();
        let logins = self.mount().and_then(LoginSupport::for_mount);
        match logins {
            Some(logins) if error.reason == TokenError::WrongCredentials.reason() => {
                let mut refusal = logins.refusal.clone();
                refusal.log_warning = error.log_warning;
                refusal
            }
            _ => error,
        }
    }

    /// Returns the request's data, unless it exceeds the endpoint's size limit.
    fn checked_data(&self) -> Result<&[u8], RequestError> {
        let bytes_max = match &self.resolved {
            Ok(resolved) => resolved.endpoint.data_bytes_max,
            Err(_) => SECRET_DATA_BYTES_MAX,
        };
        if self.data.len() <= bytes_max {
            Ok(self.data)
        } else {
            Err(too_large(bytes_max))
        }
    }

    fn plan(
        &self,
        context: Context<'_>,
        caller: Option<&CallerToken>,
        page: Page<'_>,
        random: &mut dyn Random,
        calls: &ExternalCalls,
    ) -> Result<Planned, RequestError> {
        let body = Body::read(self.checked_data()?)?;
        let resolved = self.resolved.as_ref().map_err(RequestError::clone)?;
        let sent_fields = body.fields().iter().map(|(name, value)| (&**name, *value));
        let sent_fields = sent_fields.filter(|field| !resolved.is_repeated_from_path(*field));
        let ignored = resolved.endpoint.ignored_fields(sent_fields)?;
        body.check(resolved.endpoint.fields)?;

        let mut request = Request {
            page,
            ..Request::new(resolved.scope(context, caller), &body, random, calls)
        };
        let mut reply = (resolved.endpoint.run)(&mut request)?;
        run_entity_hooks(context, &mut request.txn, request.random)?;
        reply
            .warnings
            .extend(unsupported::warning("fields", &ignored));

        Ok(Planned::new(request, reply))
    }
}

/// Strips the optional trailing slash from a list path.
pub(super) fn without_slash(path: &str, verb: Verb) -> &str {
    match path.strip_suffix('/') {
        Some(prefix) if verb.is_list() => prefix,
        _ => path,
    }
}

/// Provides the parameters that policy constraints check, as the endpoint interprets them.
impl RequestParameters for Target<'_> {
    fn parameters(&self) -> Parameters<'_> {
        let reader = match &self.resolved {
            Ok(resolved) => {
                let all = Backend::for_mount(&resolved.mount).map(|backend| backend.endpoints);
                ParameterReader::for_endpoint(resolved.endpoint, &resolved.captures)
                    .with_other_routes(resolved.endpoint, all.unwrap_or_default())
            }
            Err(_) => ParameterReader::new(&[]),
        };
        // Oversized or malformed data is rejected before the handler runs, and only an authorized
        // caller sees that error.
        reader
            .read(self.checked_data().unwrap_or_default())
            .unwrap_or_default()
    }
}

impl<'a> ResolvedEndpoint<'a> {
    /// Finds the mount and endpoint that serve `path`. `text` is the same path as a string, from
    /// which the captured segments borrow.
    fn resolve(
        context: Context<'_>,
        text: &'a str,
        path: &Path,
        verb: Verb,
    ) -> Result<Self, RequestError> {
        let route = route_even_if_closing(context, path)?;
        let mount_depth = route.mount.path.segments().count();
        let segments: Vec<_> = split_segments(text).skip(mount_depth).collect();
        // The backend type may be unknown to this node if a node with a newer release created the
        // mount.
        let backend = Backend::for_mount(&route.mount).ok_or(MountError::NotFound)?;
        backend.check_namespace(context.namespace())?;

        let found = backend.endpoint(verb, &segments);
        if route.mount.closing
            && !found
                .as_ref()
                .is_ok_and(|(endpoint, _)| backend.is_repair_path(endpoint.path))
        {
            return Err(MountError::NotFound.into());
        }

        let (endpoint, mut captures) = found?;
        backend.normalize(
            &Scope::for_mount(context, &route.mount),
            endpoint,
            &mut captures,
        )?;
        Ok(Self {
            mount: route.mount,
            endpoint,
            captures,
        })
    }

    /// Returns whether a field, given as name and JSON text, only repeats a variable or the mount's name.
    fn is_repeated_from_path(&self, field: (&str, &str)) -> bool {
        if self.endpoint.has_field(field.0) {
            return false;
        }
        let mount = self.mount.path.as_str();
        let mount = (
            "mount_point",
            mount.strip_prefix("auth/").unwrap_or(mount).to_owned(),
        );
        let variables = self.captures.iter();
        let variables = variables.map(|capture| (capture.name, capture.segments.join("/")));
        unknown::repeats_path(field, self.endpoint.unsupported, variables.chain([mount]))
    }

    fn scope<'s>(&'s self, context: Context<'s>, caller: Option<&'s CallerToken>) -> Scope<'s> {
        Scope {
            context,
            caller,
            mount: &self.mount,
            captures: &self.captures,
        }
    }
}
