//! Turns a login that an auth method has verified into a token. Every login passes through here,
//! so this is where a second factor is enforced.

use std::sync::Arc;

use prost::bytes::Bytes;
use tenure_core::{
    identity::{self, MfaConstraints, ResolvedEntity},
    mount::{SharedMount, identity_mount, route},
    random::Random,
    request_error::RequestError,
    state::{LoginRecord, MountRecord, Txn},
    token::{AdmittedLogin, Context, CreatedToken, ErrorKind, Plan, TokenError, TokenParams},
    types::{EntityId, Path},
};

use super::route::{Planned, Target, renew_login};
use crate::{
    framework::{
        backend::Login,
        external_call::{ExternalCalls, Planning},
        mfa::{MfaCodes, MfaValidation},
        request::{Page, Request, Scope},
        values::Body,
    },
    identity::mfa::{Challenge, PendingLogin},
};

const UNKNOWN_REQUEST: RequestError = RequestError::new(
    ErrorKind::InvalidArgument,
    "INVALID_MFA_REQUEST",
    "invalid request ID: the MFA request is unknown, expired or already used; log in again",
);

const OUTDATED_LOGIN: RequestError = RequestError::new(
    ErrorKind::InvalidArgument,
    "INVALID_MFA_REQUEST",
    "the login is no longer valid: it was revoked, or its user, auth method, enforcement, client \
     address or client certificate has changed; log in again",
);

/// The result of a login with valid credentials.
pub type LoginOutcome = Result<CreatedToken, MfaRejection>;

/// A login whose second factor is missing or was not accepted. It has
/// [writes to commit](ExternalCalls::take_failure_writes).
pub struct MfaRejection {
    /// The error for the caller.
    pub error: RequestError,
    /// The `mfa_requirement` as JSON, if the login has been stored to wait for its codes.
    pub requirement: Option<String>,
}

impl From<RequestError> for MfaRejection {
    fn from(error: RequestError) -> Self {
        Self {
            error,
            requirement: None,
        }
    }
}

impl Target<'_> {
    /// Plans a request to `path` that needs no token. If it is a login, also returns its outcome.
    /// `mfa_headers` holds the values of `X-Vault-MFA`.
    ///
    /// # Errors
    /// See [`Self::run_unauthenticated`].
    pub fn run_login(
        &self,
        context: Context<'_>,
        path: &str,
        mfa_headers: &[Bytes],
        random: &mut dyn Random,
        calls: &ExternalCalls,
    ) -> Result<(Planned, Option<LoginOutcome>), RequestError> {
        let Planned { txn, mut reply } = self.run_unauthenticated(context, random, calls)?;
        let mut plan = LoginPlan {
            context,
            txn,
            random,
            calls,
        };

        let outcome = if let Some(login) = reply.login.take() {
            let mount = self.mount().ok_or(TokenError::InvalidToken)?;
            let outcome = plan.begin(mount, path, login, &reply.warnings, mfa_headers);
            Some(outcome.map_err(|error| self.admission_error(error))?)
        } else if let Some(validation) = reply.mfa_validation.take() {
            Some(plan.resume(&validation)?)
        } else {
            None
        };

        Ok((
            Planned {
                txn: plan.txn,
                reply,
            },
            outcome,
        ))
    }

    fn admission_error(&self, error: RequestError) -> RequestError {
        if error.reason != TokenError::WrongCredentials.reason() {
            return error;
        }

        // Only log the cause. Returning it would confirm that the credentials were correct.
        self.login_error(error).with_cause(
            "login with valid credentials denied: the client address is not allowed, or the \
             entity is disabled",
        )
    }
}

/// The state that a login is planned on, and its writes so far.
struct LoginPlan<'a> {
    context: Context<'a>,
    txn: Txn,
    random: &'a mut dyn Random,
    calls: &'a ExternalCalls,
}

impl LoginPlan<'_> {
    /// Continues a login after its auth method has accepted the credentials.
    fn begin(
        &mut self,
        mount: &MountRecord,
        path: &str,
        login: Login,
        warnings: &[String],
        mfa_headers: &[Bytes],
    ) -> Result<LoginOutcome, RequestError> {
        let context = self.context;
        let params = &login.token_params;
        let mut admission =
            AdmittedLogin::new(context, mount, path, &login.alias, params, self.random)?;
        let entity = admission.response.entity_id();
        let mut constraints = admission.response.mfa_constraints()?;

        // Changes to an existing entity also affect its other tokens, so they wait for the code.
        if !admission.txn.is_empty()
            && context
                .cache
                .mfa_enforcements
                .singleton(context.view)?
                .is_some()
        {
            match identity::read(context, &entity)? {
                // An administrator needs the entity to enroll the user.
                None => self.txn.append(std::mem::take(&mut admission.txn)),
                // A role that reports no groups needs a code to take the entity out of an enforced one.
                Some(stored) if params.group_aliases.is_none() => {
                    let stored = ResolvedEntity::new(context, stored)?;
                    constraints.extend(identity::mfa_constraints(context, mount, Some(&stored))?);
                }
                Some(_) => {}
            }
        }

        if constraints.is_empty() {
            let mut token = self.issue(admission, login.token_params, login.renewal)?;
            if !mfa_headers.is_empty() {
                let warning = "the MFA code was not checked, because no login enforcement applies";
                token.warnings.push(warning.to_owned());
            }
            return Ok(Ok(token));
        }

        if mfa_headers.is_empty() {
            let pending =
                PendingLogin::new(context, mount, path, &login, entity, &constraints, warnings)?;
            return self.wait_for_codes(&pending, entity, &constraints).map(Err);
        }

        match self.verify(entity, &constraints, &MfaCodes::from_headers(mfa_headers)?)? {
            Some(denial) => Ok(Err(denial.into())),
            None => self
                .issue(admission, login.token_params, login.renewal)
                .map(Ok),
        }
    }

    /// Stores a login, and returns its requirement.
    fn wait_for_codes(
        &mut self,
        pending: &PendingLogin,
        entity: EntityId,
        constraints: &MfaConstraints,
    ) -> Result<MfaRejection, RequestError> {
        let rejection = self.in_identity_mount(|request| {
            let challenge = Challenge::load(request, entity, constraints)?;
            let id = pending.store(request)?;

            Ok(MfaRejection {
                error: challenge.required_error(request.context.wrap_ttl.is_some()),
                requirement: Some(challenge.requirement(&id).to_string()),
            })
        })?;

        self.calls.failure_writes.replace(self.txn.clone());
        Ok(rejection)
    }

    /// Checks the codes, and returns the denial unless they satisfy the constraints.
    fn verify(
        &mut self,
        entity: EntityId,
        constraints: &MfaConstraints,
        codes: &MfaCodes,
    ) -> Result<Option<RequestError>, RequestError> {
        let denial = self.in_identity_mount(|request| {
            Challenge::load(request, entity, constraints)?.verify(request, codes)
        })?;

        // Even a later error, such as a full quota, reveals whether a code was right. Its response
        // must wait for a commit, which conflicts with those of concurrent guesses.
        self.calls.failure_writes.replace(self.txn.clone());
        Ok(denial)
    }

    /// Completes a stored login, if it would still be allowed.
    fn resume(&mut self, validation: &MfaValidation) -> Result<LoginOutcome, RequestError> {
        let context = self.context;
        let id = validation.request_id.expose();
        let (pending, revision) = self.in_identity_mount(|request| {
            let pending = request.get_live::<PendingLogin>(id)?;
            let revision = request.create_revision::<PendingLogin>(id)?;
            pending.zip(revision).ok_or(UNKNOWN_REQUEST)
        })?;

        let (login, params) = pending.login().ok_or(UNKNOWN_REQUEST)?;
        let path = &pending.path;
        let mount = self.check_auth_method(path, &login, &params)?;
        let admission =
            AdmittedLogin::new(context, &mount, path, &login.alias, &params, self.random)
                .map_err(outdated)?;

        let entity = admission.response.entity_id();
        if entity.to_string() != pending.entity || admission.response.is_revoked_since(revision)? {
            return Err(OUTDATED_LOGIN);
        }

        let mut constraints = pending.original_constraints(context)?;
        constraints.extend(admission.response.mfa_constraints()?);
        if constraints.is_empty() {
            return Err(OUTDATED_LOGIN);
        }

        if let Some(denial) = self.verify(entity, &constraints, &validation.codes)? {
            return Ok(Err(denial.into()));
        }

        self.in_identity_mount(|request| request.delete_expiring(id, &pending))?;
        let mut token = self.issue(admission, params, login.renewal.expose().clone())?;
        token.warnings.extend(pending.warnings);
        Ok(Ok(token))
    }

    /// Returns the mount of a stored login, if it has not moved and would renew the login's token.
    fn check_auth_method(
        &mut self,
        path: &str,
        login: &LoginRecord,
        params: &TokenParams,
    ) -> Result<SharedMount, RequestError> {
        let path = Path::parse_logical(path).map_err(|_| OUTDATED_LOGIN)?;
        let mount = route(self.context, &path).map_err(outdated)?.mount;
        if mount.id != login.mount {
            return Err(OUTDATED_LOGIN);
        }

        // External systems are not asked again. A directory may respond only to the user, whose
        // password is not stored.
        let mut calls = ExternalCalls::new(Arc::clone(&self.calls.failed_logins));
        let renewal = calls.plan(|calls| renew_login(self.context, login, self.random, calls));
        if let Planning::Finished(current) = renewal {
            let current = current.map_err(outdated)?.ok_or(OUTDATED_LOGIN)?;
            let address_allowed =
                params.login_from_any_address || current.bound_cidrs.allows(self.context.remote);
            let has_same_policies =
                current.policies.without_default() == params.policies.clone().without_default();

            if !address_allowed || !has_same_policies {
                return Err(OUTDATED_LOGIN);
            }
        }

        Ok(mount)
    }

    fn issue(
        &mut self,
        admission: Plan<AdmittedLogin<'_>>,
        params: TokenParams,
        renewal: Vec<u8>,
    ) -> Result<CreatedToken, RequestError> {
        let issued = admission.response.issue(params, renewal, self.random)?;

        self.txn.append(admission.txn);
        self.txn.append(issued.txn);
        Ok(issued.response)
    }

    /// Runs a step on the records of the identity mount, and adds its writes to the login's.
    fn in_identity_mount<T>(
        &mut self,
        step: impl FnOnce(&mut Request<'_>) -> Result<T, RequestError>,
    ) -> Result<T, RequestError> {
        let mount = identity_mount(self.context.view)?;
        let body = Body::read(&[])?;
        let mut request = Request {
            scope: Scope::for_mount(self.context, &mount),
            page: Page::default(),
            txn: Txn::default(),
            random: self.random,
            body: &body,
            calls: self.calls,
        };

        let result = step(&mut request)?;
        self.txn.append(request.txn);
        Ok(result)
    }
}

/// Converts the error of a check that a stored login passed before.
fn outdated(error: impl Into<RequestError>) -> RequestError {
    let error = error.into();

    if error.kind == ErrorKind::Storage {
        error
    } else {
        OUTDATED_LOGIN
    }
}
