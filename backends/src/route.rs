//! From the path of a call to the endpoint that answers for it, and on to what that decides. Between the two
//! steps whoever calls asks the caller's policies: nothing here grants anything.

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

/// A call on a path of a mount.
pub struct Target<'a> {
    action: UseSecrets,
    verb: Verb,
    data: &'a [u8],
    /// The endpoint. That there is none is told to who may make the call.
    found: Result<Found<'a>, Refusal>,
}

struct Found<'a> {
    mount: MountRecord,
    endpoint: &'static Endpoint,
    captures: Vec<Capture<'a>>,
}

/// What a call is to write, and its answer once that is committed.
pub struct Planned {
    /// The writes; there may be none.
    pub txn: Txn,
    /// The answer.
    pub reply: Reply,
}

/// A permit is shown for a call that it isn't for.
const NOT_PERMITTED: Refusal = Refusal::new(
    ErrorKind::PermissionDenied,
    "PERMISSION_DENIED",
    "permission denied: what was allowed is another call",
);

impl<'a> Target<'a> {
    /// Finds out where a path leads, and what a write does there: a creation is another right than an
    /// update. `data` is the JSON text of an object, or nothing.
    ///
    /// # Errors
    /// The path is none, or the state can't be read.
    pub fn find(
        context: Context<'_>,
        caller: &Caller,
        path: &'a str,
        verb: Verb,
        data: &'a [u8],
    ) -> Result<Self, Refusal> {
        let mut target = Self::parse(path, verb, data)?;
        // Who may not do it anyway doesn't learn what is mounted by how long it takes to follow the path.
        if !may_be_allowed(context, caller, target.repeated_actions())? {
            return Ok(target);
        }
        target.follow(context, path);
        if verb == Verb::Write
            && let Ok(found) = &target.found
            && let Some(exists) = found.endpoint.exists
        {
            // What can't be found out now is told by the run.
            let exists = exists(&found.scope(context, Some(caller))).unwrap_or(true);
            target.action.operation = verb.operation(exists);
        }
        Ok(target)
    }

    /// The same for a call that needs no token, such as a login; `None`: it needs one.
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

    /// The target as far as the text of its path tells.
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

    /// Finds out where its path leads.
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

    /// Whether any node answers what is written to this path.
    pub fn is_anywhere(context: Context<'_>, path: &str) -> bool {
        let target = Target::route(context, path, Verb::Write, &[]);
        target.is_ok_and(|target| target.found.is_ok_and(|found| found.endpoint.anywhere))
    }

    /// The mount that answers for the path, if one does.
    pub fn mount(&self) -> Option<&MountRecord> {
        self.found.as_ref().ok().map(|found| &found.mount)
    }

    /// The target that a permit is for. A write does there what was found when that was made.
    ///
    /// # Errors
    /// The permit is for another call.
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

    /// What policies are asked.
    pub fn action(&self) -> UseSecrets {
        self.action.clone()
    }

    /// What policies are asked about a call that was carried out before: one of these must be granted. A
    /// first write may have made what this one finds.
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

    /// Plans a call that its caller may make. Pure but for randomness; may be called again.
    ///
    /// # Errors
    /// The refusal that the caller sees, unless `answers` have an open question.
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

    /// Plans a call that needs no token.
    ///
    /// # Errors
    /// As [`Self::run`]; or it needs one.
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

    /// The refusal of a login as its auth method has it, which is the same whatever was wrong.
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

/// A folder that is listed may be written with a slash at its end.
fn without_slash(path: &str, verb: Verb) -> &str {
    match path.strip_suffix('/') {
        Some(folder) if verb.is_list() => folder,
        _ => path,
    }
}

/// What the auth method that made a token says of it now, when it is renewed; `None`: there is no such method
/// any more.
///
/// # Errors
/// It has nothing to say for that user any more; unless `answers` have an open question.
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

/// What rules on parameters judge: the data as its endpoint takes it.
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
