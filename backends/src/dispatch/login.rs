//! Turns a login that an auth method has verified into a token. Every login passes through here,
//! so this is where a second factor is enforced.

use std::sync::Arc;

use prost::bytes::Bytes;
use tenure_core::{
    identity::{self, MfaConstraints, ResolvedEntity, SpellingSearch, find_enforced_spelling},
    mount::{SharedMount, identity_mount, route},
    random::Random,
    request_error::RequestError,
    state::{LoginRecord, MountRecord, Txn},
    token::{AdmittedLogin, Context, CreatedToken, ErrorKind, Plan, TokenError, TokenParams},
    types::{DisplayName, EntityId, Path},
};

use super::{
    login_result::{FailedLogin, LoginUser, MfaRequirement, PlannedLogin},
    renewal::renew_login,
    route::{Planned, Target},
};
use crate::{
    framework::{
        backend::{Backend, Login},
        errors::LOGIN_DENIED,
        external_call::{ExternalCall, ExternalCalls, Planning},
        mfa::{MfaCodes, MfaValidation},
        request::{Request, Scope},
        values::Body,
    },
    identity::barred,
    identity::mfa::{Challenge, CodeCheck, PendingLogin, UserReport},
    limits::MFA_MEMBERS_QUICK_MAX,
};

const UNKNOWN_REQUEST: RequestError = RequestError::new(
    ErrorKind::InvalidArgument,
    "INVALID_MFA_REQUEST",
    "invalid request ID: the MFA request is unknown, expired or already used, or a later login or \
     renewal has superseded it; log in again",
);

const OUTDATED_LOGIN: RequestError = RequestError::new(
    ErrorKind::InvalidArgument,
    "INVALID_MFA_REQUEST",
    "the login is no longer valid: it was revoked, or its user, auth method, enforcement, client \
     address or client certificate has changed; log in again",
);

type LoginResult = Result<PlannedLogin, Box<FailedLogin>>;

impl Target<'_> {
    /// Plans a request to `path` that needs no token. If it is a login, also issues its token.
    /// `mfa_headers` holds the values of `X-Vault-MFA`.
    ///
    /// # Errors
    /// See [`Self::run_unauthenticated`]. A login also fails without its second factor.
    pub fn run_login(
        &self,
        context: Context<'_>,
        path: &str,
        mfa_headers: &[Bytes],
        random: &mut dyn Random,
        calls: &ExternalCalls,
    ) -> LoginResult {
        let planned = self.run_unauthenticated(context, random, calls)?;
        let mut plan = LoginPlan {
            context,
            planned,
            random,
            calls,
        };

        if let Some(login) = plan.planned.reply.login.take() {
            let mount = self.mount().ok_or(TokenError::InvalidToken)?;
            plan.begin(mount, path, login, mfa_headers)
                .map_err(|mut failure| {
                    failure.error = self.admission_error(failure.error);
                    failure
                })
        } else if let Some(validation) = plan.planned.reply.mfa_validation.take() {
            plan.resume(&validation)
        } else {
            Ok(plan.finish(None, Txn::default()))
        }
    }

    fn admission_error(&self, error: RequestError) -> RequestError {
        let is_disabled = error.reason == TokenError::EntityDisabled.reason();
        let cause = if let Some(cause) = error.cause.filter(|_| is_disabled) {
            cause
        } else if is_disabled {
            "login with valid credentials denied: the entity is disabled"
        } else if error.reason == TokenError::WrongCredentials.reason() {
            "login with valid credentials denied: the client address is not allowed"
        } else {
            return error;
        };

        // Only log the cause. Returning it would confirm that the credentials were correct.
        let mut refusal = self
            .login_error(TokenError::WrongCredentials)
            .with_cause(cause);
        refusal.log_warning = error.log_warning;

        let backend = self.mount().and_then(Backend::for_mount);
        if is_disabled && backend.is_some_and(|backend| backend.reports_disabled_entity) {
            refusal.reason = error.reason;
        }
        refusal
    }
}

/// Converts an error of admission. For a barred login, it logs how an operator can lift the bar.
fn with_remedy(error: TokenError, scope: &Scope<'_>) -> RequestError {
    let TokenError::LoginBarred(id) = error else {
        return error.into();
    };

    RequestError::from(error)
        .with_cause("login with valid credentials denied: the login is barred")
        .with_log_warning(barred::log_warning(scope, id))
}

/// The state that a login is planned on, and its results so far.
struct LoginPlan<'a> {
    context: Context<'a>,
    planned: Planned,
    random: &'a mut dyn Random,
    calls: &'a ExternalCalls,
}

impl LoginPlan<'_> {
    /// Continues a login after its auth method has accepted the credentials.
    fn begin(
        mut self,
        mount: &MountRecord,
        path: &str,
        login: Login,
        mfa_headers: &[Bytes],
    ) -> LoginResult {
        let context = self.context;
        let params = &login.token_params;
        let mut admission =
            AdmittedLogin::new(context, mount, path, &login.alias, params, self.random)
                .map_err(|error| with_remedy(error, &Scope::for_mount(context, mount)))?;
        let entity = admission.response.entity_id();
        let mut constraints = admission.response.mfa_constraints()?;

        // Changes to an existing entity also affect its other tokens, so they wait for the code.
        let enforcements = &context.cache.mfa_enforcements;
        if !admission.txn.is_empty()
            && (!constraints.is_empty() || enforcements.singleton(context.view)?.is_some())
        {
            match identity::read(context, &entity)? {
                None => {
                    self.check_other_cases(mount, &login.alias, &constraints)?;
                    // An administrator needs the entity to enroll the user.
                    self.planned.txn.append(std::mem::take(&mut admission.txn));
                }
                // A role that reports no groups needs a code to take the entity out of an enforced one.
                Some(stored) if params.group_aliases.is_none() => {
                    let stored = ResolvedEntity::new(context, stored)?;
                    constraints.extend(identity::mfa_constraints(context, mount, Some(&stored))?);
                }
                Some(_) => {}
            }
        }

        if constraints.is_empty() {
            let mut token =
                self.issue(mount, admission, login.token_params, login.renewal, None)?;
            if !mfa_headers.is_empty() {
                let warning = "the MFA code was not checked, because no login enforcement applies";
                token.warnings.push(warning.to_owned());
            }
            return Ok(self.finish(Some(token), Txn::default()));
        }

        if mfa_headers.is_empty() {
            let warnings = &self.planned.reply.warnings;
            let pending =
                PendingLogin::new(context, mount, path, &login, entity, &constraints, warnings)?;
            let user = LoginUser {
                display_name: DisplayName::for_login(mount.path.as_str(), &params.display_name),
                entity,
                meta: params.meta.clone(),
            };
            return self.wait_for_codes(&pending, user, &constraints);
        }

        let codes = MfaCodes::from_headers(mfa_headers)?;
        self.verify_then(entity, &constraints, &codes, |plan| {
            plan.issue(mount, admission, login.token_params, login.renewal, None)
        })
    }

    /// Fails if a new entity for `alias`, with the constraints `own`, would avoid an enforcement of an
    /// alias that differs only in case.
    fn check_other_cases(
        &self,
        mount: &MountRecord,
        alias: &str,
        own: &MfaConstraints,
    ) -> Result<(), RequestError> {
        let members_max = if self.calls.has_slow_plan() {
            usize::MAX
        } else {
            MFA_MEMBERS_QUICK_MAX
        };

        match find_enforced_spelling(self.context, mount, alias, own, members_max)? {
            SpellingSearch::NotFound => Ok(()),
            SpellingSearch::Incomplete => {
                // This stops the plan. The next one searches without a limit.
                self.calls.call(ExternalCall::SlowPlan)?;
                Err(LOGIN_DENIED)
            }
            // The name is not logged, because an AppRole's alias is its role ID.
            SpellingSearch::Found {
                entity,
                enforcement,
            } => Err(LOGIN_DENIED.with_log_warning(format!(
                "login at {} denied: its name differs only in case from the alias of entity \
                 {entity}, and would avoid the login enforcement {enforcement:?}; enable \
                 case_insensitive_aliases, or create an alias if it is another user",
                Scope::for_mount(self.context, mount).full_mount_path()
            ))),
        }
    }

    /// Stores a login, and fails with its requirement.
    fn wait_for_codes(
        mut self,
        pending: &PendingLogin,
        user: LoginUser,
        constraints: &MfaConstraints,
    ) -> LoginResult {
        let challenge =
            self.in_identity_mount(|request| Challenge::load(request, user.entity, constraints))?;
        let id = self.in_identity_mount(|request| pending.store(request))?;

        Err(Box::new(FailedLogin {
            error: challenge.required_error(self.context.wrap_ttl.is_some()),
            writes: self.planned.txn,
            requirement: Some(MfaRequirement {
                json: challenge.requirement(&id).to_string(),
                user,
            }),
        }))
    }

    /// Checks the codes, and calls `issue` if they satisfy the constraints. Every result from then
    /// on carries the writes that count or spend the codes.
    fn verify_then(
        mut self,
        entity: EntityId,
        constraints: &MfaConstraints,
        codes: &MfaCodes,
        issue: impl FnOnce(&mut Self) -> Result<CreatedToken, RequestError>,
    ) -> LoginResult {
        let CodeCheck {
            denial,
            log_warning,
        } = self.in_identity_mount(|request| {
            Challenge::load(request, entity, constraints)?.verify(request, codes)
        })?;
        let failure_writes = self.planned.txn.clone();

        match denial.map_or_else(|| issue(&mut self), Err) {
            Ok(token) => {
                self.planned.after_commit.log_warnings.extend(log_warning);
                Ok(self.finish(Some(token), failure_writes))
            }
            Err(mut error) => {
                error.log_warning = log_warning.map(Arc::new);
                Err(FailedLogin::new(error, failure_writes))
            }
        }
    }

    fn finish(self, token: Option<CreatedToken>, failure_writes: Txn) -> PlannedLogin {
        PlannedLogin {
            planned: self.planned,
            token,
            failure_writes,
        }
    }

    /// Completes a stored login, if it would still be allowed.
    fn resume(mut self, validation: &MfaValidation) -> LoginResult {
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
            return Err(OUTDATED_LOGIN.into());
        }

        let mut constraints = pending.original_constraints(context)?;
        constraints.extend(admission.response.mfa_constraints()?);
        if constraints.is_empty() {
            return Err(OUTDATED_LOGIN.into());
        }

        self.verify_then(entity, &constraints, &validation.codes, |plan| {
            plan.in_identity_mount(|request| request.delete_expiring(id, &pending))?;

            let renewal = login.renewal.expose().clone();
            let mut token = plan.issue(&mount, admission, params, renewal, Some(id.as_str()))?;
            token.warnings.extend_from_slice(&pending.warnings);
            Ok(token)
        })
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
        let mut calls = ExternalCalls::new(Arc::clone(&self.calls.login.failed_logins));
        let renewal = calls.plan(|calls| renew_login(self.context, login, self.random, calls));
        if let Planning::Finished(current) = renewal {
            let current = current.map_err(outdated)?.params.ok_or(OUTDATED_LOGIN)?;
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

    /// Issues the token and updates its entity. `request_id` is that of a login that has waited.
    fn issue(
        &mut self,
        mount: &MountRecord,
        admission: Plan<AdmittedLogin<'_>>,
        params: TokenParams,
        renewal: Vec<u8>,
        request_id: Option<&str>,
    ) -> Result<CreatedToken, RequestError> {
        let report = UserReport {
            mount,
            entity: admission.response.entity_id(),
            groups: params.group_aliases.as_deref().unwrap_or_default(),
            alias_meta: Some(&params.alias_meta),
            request_id,
        };
        self.in_identity_mount(|request| report.cancel_superseded_logins(request))?;

        let issued = admission.response.issue(params, renewal, self.random)?;

        self.planned.txn.append(admission.txn);
        self.planned.txn.append(issued.txn);
        Ok(issued.response)
    }

    /// Runs a step on the records of the identity mount, and adds its results to the login's.
    fn in_identity_mount<T>(
        &mut self,
        step: impl FnOnce(&mut Request<'_>) -> Result<T, RequestError>,
    ) -> Result<T, RequestError> {
        let mount = identity_mount(self.context.view)?;
        let body = Body::read(&[])?;
        let mut request = Request::new(
            Scope::for_mount(self.context, &mount),
            &body,
            self.random,
            self.calls,
        );

        request.after_commit = std::mem::take(&mut self.planned.after_commit);
        let result = step(&mut request)?;

        self.planned.after_commit = request.after_commit;
        self.planned.txn.append(request.txn);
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
