//! Routes a request to its endpoint, and runs the endpoint. The pipeline checks policies between
//! these two steps; nothing here authorizes a request.

use tenure_core::{
    mount::{MountError, UseSecrets, route},
    policy::{Parameters, RequestParameters},
    random::Random,
    refusal::Refusal,
    state::{LoginRecord, MountRecord, Txn},
    token::{Caller, Context, ErrorKind, Permit, TokenError, TokenParams, may_be_allowed},
    types::Path,
};

use crate::{
    backend::{self, Backend, Endpoint, Logins, Reply, Verb},
    fields::{self, Body},
    pattern::Capture,
    question::Answers,
    request::{Page, Request, Scope},
    unsupported,
};

/// A request to a path under a mount.
pub struct Target<'a> {
    action: UseSecrets,
    verb: Verb,
    data: &'a [u8],
    /// The resolved endpoint. A routing error is revealed only to an authorized caller.
    found: Result<Found<'a>, Refusal>,
}

struct Found<'a> {
    mount: MountRecord,
    endpoint: &'static Endpoint,
    captures: Vec<Capture<'a>>,
}

/// A request's writes, and the response to send once they are committed.
pub struct Planned {
    /// The writes, which may be empty.
    pub txn: Txn,
    /// The response.
    pub reply: Reply,
}

/// The permit was issued for a different request.
const NOT_PERMITTED: Refusal = Refusal::new(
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
        caller: &Caller,
        path: &'a str,
        verb: Verb,
        data: &'a [u8],
    ) -> Result<Self, Refusal> {
        let mut target = Self::parse(path, verb, data)?;
        // Skip routing for an unauthorized caller, so that timing does not reveal what is mounted.
        if !may_be_allowed(context, caller, target.repeated_actions())? {
            return Ok(target);
        }
        target.follow(context, path);
        if verb == Verb::Write
            && let Ok(found) = &target.found
            && let Some(exists) = found.endpoint.exists
        {
            // If the check fails, the handler reports the error later.
            let exists = exists(&found.scope(context, Some(caller))).unwrap_or(true);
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
        let target = Self::route(context, path, verb, data).ok()?;
        target.is_open().then_some(target)
    }

    fn route(
        context: Context<'_>,
        path: &'a str,
        verb: Verb,
        data: &'a [u8],
    ) -> Result<Self, Refusal> {
        let mut target = Self::parse(path, verb, data)?;
        target.follow(context, path);
        Ok(target)
    }

    /// Parses the path without resolving it.
    fn parse(path: &'a str, verb: Verb, data: &'a [u8]) -> Result<Self, Refusal> {
        let path = Path::parse_logical(without_slash(path, verb));
        Ok(Self {
            action: UseSecrets {
                operation: verb.operation(true),
                root_protected: false,
                path: path.map_err(|error| Refusal::argument("path", error))?,
            },
            verb,
            data,
            found: Err(NOT_PERMITTED),
        })
    }

    /// Resolves the path to a mount and endpoint.
    fn follow(&mut self, context: Context<'_>, path: &'a str) {
        let text = without_slash(path, self.verb);
        self.found = Found::at(context, text, &self.action.path, self.verb);
        let is_sudo = |found: &Found<'_>| found.endpoint.caller == backend::Caller::Sudo;
        self.action.root_protected = self.found.as_ref().is_ok_and(is_sudo);
    }

    fn is_open(&self) -> bool {
        let found = self.found.as_ref();
        found.is_ok_and(|found| found.endpoint.caller == backend::Caller::Anybody)
    }

    /// Returns whether a standby can serve a write to this path.
    pub fn is_anywhere(context: Context<'_>, path: &str) -> bool {
        let target = Target::route(context, path, Verb::Write, &[]);
        target.is_ok_and(|target| target.found.is_ok_and(|found| found.endpoint.anywhere))
    }

    /// Returns the mount that serves the path, if any.
    pub fn mount(&self) -> Option<&MountRecord> {
        self.found.as_ref().ok().map(|found| &found.mount)
    }

    /// Returns the target of a permit. A write keeps the operation, create or update, that the
    /// permit was issued for.
    ///
    /// # Errors
    /// Fails if the permit is for a different request.
    pub fn permitted(
        permit: &Permit<'_, UseSecrets>,
        path: &'a str,
        verb: Verb,
        data: &'a [u8],
    ) -> Result<Self, Refusal> {
        let mut target = Self::route(permit.context(), path, verb, data)?;
        match target.repeated_actions().contains(permit.action()) {
            true => target.action = permit.action().clone(),
            false => return Err(NOT_PERMITTED),
        }
        Ok(target)
    }

    /// Returns the action that policies must allow.
    pub fn action(&self) -> UseSecrets {
        self.action.clone()
    }

    /// Returns the actions to check for a retried request; one must be allowed. The first attempt
    /// may have created the resource that now exists.
    pub fn repeated_actions(&self) -> Vec<UseSecrets> {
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

    /// Plans an authorized request. Pure except for randomness, and safe to call again.
    ///
    /// # Errors
    /// Returns the error for the caller, which must be ignored if `calls` has a pending external
    /// call.
    pub fn run(
        &self,
        permit: &Permit<'_, UseSecrets>,
        page: Page<'_>,
        random: &mut dyn Random,
        answers: &Answers,
    ) -> Result<Planned, Refusal> {
        if *permit.action() != self.action {
            return Err(NOT_PERMITTED);
        }
        let caller = Some(permit.caller());
        self.plan(permit.context(), caller, page, random, answers)
    }

    /// Plans a request that needs no token.
    ///
    /// # Errors
    /// See [`Self::run`]. Also fails if the endpoint requires a token.
    pub fn run_unauthenticated(
        &self,
        context: Context<'_>,
        random: &mut dyn Random,
        answers: &Answers,
    ) -> Result<Planned, Refusal> {
        match self.is_open() {
            true => {
                let planned = self.plan(context, None, Page::default(), random, answers);
                planned.map_err(|refusal| self.worded(refusal))
            }
            false => Err(TokenError::InvalidToken.into()),
        }
    }

    /// Replaces an invalid credentials error with the auth method's uniform login error.
    pub fn worded(&self, refusal: impl Into<Refusal>) -> Refusal {
        let (refusal, logins) = (refusal.into(), self.mount().and_then(Logins::of));
        match logins {
            Some(logins) if refusal.reason == TokenError::WrongCredentials.reason() => {
                logins.refusal.clone()
            }
            _ => refusal,
        }
    }

    fn plan(
        &self,
        context: Context<'_>,
        caller: Option<&Caller>,
        page: Page<'_>,
        random: &mut dyn Random,
        answers: &Answers,
    ) -> Result<Planned, Refusal> {
        let body = Body::read(self.data)?;
        let found = self.found.as_ref().map_err(Refusal::clone)?;
        let sent = body.fields().iter().map(|(name, value)| (&**name, *value));
        let ignored = found.endpoint.ignored_fields(sent)?;
        body.check(found.endpoint.fields)?;
        let mut request = Request {
            scope: found.scope(context, caller),
            page,
            txn: Txn::default(),
            random,
            body: &body,
            answers,
        };
        let mut reply = (found.endpoint.run)(&mut request)?;
        reply
            .warnings
            .extend(unsupported::warning("fields", &ignored));
        Ok(Planned {
            txn: request.txn,
            reply,
        })
    }
}

/// Strips the optional trailing slash from a list path.
fn without_slash(path: &str, verb: Verb) -> &str {
    match path.strip_suffix('/') {
        Some(folder) if verb.is_list() => folder,
        _ => path,
    }
}

/// Revalidates a login when its token is renewed, and returns the token's current settings. Returns
/// `None` if the auth method no longer exists.
///
/// # Errors
/// Fails if the auth method no longer accepts the user. The error must be ignored if `calls` has a
/// pending external call.
pub fn judge_login(
    context: Context<'_>,
    login: &LoginRecord,
    random: &mut dyn Random,
    answers: &Answers,
) -> Result<Option<TokenParams>, Refusal> {
    let mounts = context.cache.mounts.of(context.view)?;
    let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
    let mount = mounts.find(|mount| mount.id == login.mount);
    let (Some(mount), Some(logins)) = (mount, mount.and_then(Logins::of)) else {
        return Ok(None);
    };
    let body = Body::read(&[])?;
    let mut request = Request {
        scope: Scope {
            context,
            caller: None,
            mount,
            captures: &[],
        },
        page: Page::default(),
        txn: Txn::default(),
        random,
        body: &body,
        answers,
    };
    let said = (logins.renew)(&mut request, login.renewal.expose())?;
    Ok(Some(said.terms))
}

/// Provides the parameters that policy constraints check, as the endpoint interprets them.
impl RequestParameters for Target<'_> {
    fn parameters(&self) -> Parameters<'_> {
        let declared = self.found.as_ref().map(|found| found.endpoint.fields);
        fields::parameters(self.data, declared.unwrap_or_default())
    }
}

impl<'a> Found<'a> {
    /// Follows a path, which is also given as text.
    fn at(context: Context<'_>, text: &'a str, path: &Path, verb: Verb) -> Result<Self, Refusal> {
        let route = route(context, path)?;
        let above = path.segments().count().saturating_sub(route.below.len());
        let below: Vec<_> = text.split('/').skip(above).collect();
        // A newer node may have mounted it.
        let backend = Backend::of(&route.mount).ok_or(MountError::NotFound)?;
        let (endpoint, captures) = backend.endpoint(verb, &below)?;
        Ok(Self {
            mount: route.mount,
            endpoint,
            captures,
        })
    }

    fn scope<'s>(&'s self, context: Context<'s>, caller: Option<&'s Caller>) -> Scope<'s> {
        Scope {
            context,
            caller,
            mount: &self.mount,
            captures: &self.captures,
        }
    }
}
