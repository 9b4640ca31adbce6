//! `SecretsService` calls on logical paths. The mounted backend defines each path's fields and
//! behaviour.

use tenure_backends::{Page, RawBody, Reply, Target, Verb};
use tenure_core::{
    mount::UseSecrets,
    token::{self, Permit, allowed, authorize_with},
    types::{Path, limits::PAGE_ROWS_MAX},
};
use tenure_proto::{MFA_REQUIREMENT, v1};

use super::{
    convert::{duration, page_rows, timestamp},
    token_info::auth,
};
use crate::{
    error::Error,
    pipeline::{
        Access, Call, Generated, ListCall, ListHooks, Planned, Scope, UnauthenticatedPlan,
        UnauthenticatedScope, wrap::wrapping_unsupported,
    },
    random::SystemRandom,
};

/// Returns the action to authorize from the path string alone, before the backend's endpoint is
/// known.
pub(super) fn action(path: &str, verb: Verb) -> Result<UseSecrets, Error> {
    let text = match path.strip_suffix('/') {
        Some(directory) if matches!(verb, Verb::List | Verb::Scan) => directory,
        _ => path,
    };
    let path = Path::parse_logical(text);
    Ok(UseSecrets {
        path: path.map_err(|error| Error::invalid_argument(format!("path: {error}")))?,
        operation: verb.operation(true),
        root_protected: false,
    })
}

fn authorize<'a>(
    scope: &Scope<'a>,
    path: &str,
    verb: Verb,
    data: &[u8],
) -> Result<Permit<'a, UseSecrets>, Error> {
    let target = Target::find(scope.context, scope.caller, path, verb, data)?;
    let permit = authorize_with(scope.context, scope.caller, target.action(), &target);
    Ok(permit?)
}

fn run(
    permit: &Permit<'_, UseSecrets>,
    scope: &Scope<'_>,
    (path, verb): (&str, Verb),
    data: &[u8],
    page: Page<'_>,
) -> Result<Planned<Reply>, Error> {
    let target = Target::permitted(permit, path, verb, data)?;
    let planned = target.run(permit, page, &mut SystemRandom, scope.external_results)?;
    Ok(planned.into())
}

/// Implements a call on a logical path, given its data and the conversion of its reply.
macro_rules! path_calls {
    ($($request:ident, $access:ident, $verb:ident, |$call:ident| $data:expr, |$reply:ident| $response:expr
        $(, { $($complete:tt)* })?;)*) => {$(
        impl Call for v1::$request {
            const ACCESS: Access = Access::$access;
            const IN_NAMESPACES: bool = true;
            type Action = UseSecrets;

            fn action(&self) -> Result<UseSecrets, Error> {
                action(&self.path, Verb::$verb)
            }

            routed_path!();

            fn runs_in_closing_namespace(&self, context: token::Context<'_>) -> bool {
                tenure_backends::runs_in_closing_namespace(context, &self.path, Verb::$verb)
            }

            fn fallback_path(&self) -> &str {
                &self.path
            }

            fn authorize<'a>(&self, scope: &Scope<'a>) -> Result<Permit<'a, UseSecrets>, Error> {
                let $call = self;
                authorize(scope, &self.path, Verb::$verb, $data)
            }

            fn plan(
                &self,
                permit: &Permit<'_, UseSecrets>,
                scope: &Scope<'_>,
            ) -> Result<Planned<Self::Answer>, Error> {
                let $call = self;
                let at = (self.path.as_str(), Verb::$verb);
                let run = run(permit, scope, at, $data, Page::default())?;
                Ok(run.map(|$reply| $response))
            }

            /// Only reauthorizes, because planning again could repeat an external call.
            fn reauthorize(&self, scope: &Scope<'_>) -> Result<(), Error> {
                Call::authorize(self, scope).map(drop)
            }

            fn data(&self) -> Option<&[u8]> {
                let $call = self;
                Some($data)
            }

            $($($complete)*)?
        }
    )*};
}

path_calls! {
    ReadRequest, Read, Read, |call| &call.data, |reply| read(reply), {
        fn complete(response: &mut v1::ReadResponse, generated: Generated) {
            generated.limit(&mut response.lease_duration, &mut response.warnings);
            response.data = generated.data;
        }

        fn plan_unauthenticated(
            &self,
            scope: &UnauthenticatedScope<'_>,
        ) -> Option<UnauthenticatedPlan<Self::Answer>> {
            let target =
                Target::find_unauthenticated(scope.context, &self.path, Verb::Read, &self.data)?;
            Some(read_unauthenticated(scope, &target, &self.path))
        }
    };
    PatchRequest, Write, Patch, |call| &call.data, |reply| v1::PatchResponse {
        data: reply.data.to_vec(),
        warnings: reply.warnings,
    };
    DeleteRequest, Write, Delete, |_call| &[], |reply| v1::DeleteResponse {
        warnings: reply.warnings,
    };
}

/// Plans a read that needs no token. It may be a login.
fn read_unauthenticated(
    scope: &UnauthenticatedScope<'_>,
    target: &Target<'_>,
    path: &str,
) -> UnauthenticatedPlan<v1::ReadResponse> {
    run_unauthenticated(scope, target, path).map(|(reply, auth)| v1::ReadResponse {
        auth,
        ..read(reply)
    })
}

/// Returns all names of a list that needs no token, and its warnings. Such a list is short, so it
/// is not paginated.
fn list_unauthenticated(
    scope: &UnauthenticatedScope<'_>,
    target: &Target<'_>,
) -> Result<Reply, Error> {
    let read_page = |after: &str| {
        let page = Page {
            after,
            limit: PAGE_ROWS_MAX,
        };
        let calls = scope.external_results;
        target.run_unauthenticated_page(scope.context, page, &mut SystemRandom, calls)
    };
    let mut list = read_page("")?.reply;
    while !list.next_page.is_empty() {
        let page = read_page(&list.next_page)?.reply;
        list.keys.extend(page.keys);
        list.key_info.extend(page.key_info);
        list.next_page = page.next_page;
    }
    Ok(list)
}

/// Converts a backend's raw response to its message.
pub(crate) fn raw_body(raw: RawBody) -> v1::RawBody {
    v1::RawBody {
        content_type: raw.content_type.to_owned(),
        body: raw.body,
        http_status: raw.http_status.into(),
        max_age_seconds: raw.max_age_seconds,
        replay_nonce: raw.replay_nonce,
        location: raw.location,
        links: raw.links,
        retry_after_seconds: raw.retry_after_seconds,
        summary: raw.summary,
    }
}

fn read(reply: Reply) -> v1::ReadResponse {
    let lease = reply.lease.as_ref();
    let lease_ttl = lease.and_then(|lease| lease.ttl);
    v1::ReadResponse {
        data: reply.data.to_vec(),
        raw: reply.raw.map(raw_body),
        deleted: reply.deleted,
        lease_id: lease.map_or_else(String::new, |lease| lease.id.text()),
        lease_duration: lease_ttl.or(reply.lease_duration).map(duration),
        renewable: lease.is_some_and(|lease| lease.renewable),
        token_expire_time: lease
            .and_then(|lease| lease.token_expire_time)
            .map(timestamp),
        warnings: reply.warnings,
        ..v1::ReadResponse::default()
    }
}

/// A write to a login path issues a token.
impl Call for v1::WriteRequest {
    const ACCESS: Access = Access::Routed;
    const IN_NAMESPACES: bool = true;
    type Action = UseSecrets;

    fn action(&self) -> Result<UseSecrets, Error> {
        action(&self.path, Verb::Write)
    }

    routed_path!();

    fn runs_in_closing_namespace(&self, context: token::Context<'_>) -> bool {
        tenure_backends::runs_in_closing_namespace(context, &self.path, Verb::Write)
    }

    fn fallback_path(&self) -> &str {
        &self.path
    }

    fn authorize<'a>(&self, scope: &Scope<'a>) -> Result<Permit<'a, UseSecrets>, Error> {
        authorize(scope, &self.path, Verb::Write, &self.data)
    }

    fn plan(
        &self,
        permit: &Permit<'_, UseSecrets>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let at = (self.path.as_str(), Verb::Write);
        let run = run(permit, scope, at, &self.data, Page::default())?;
        Ok(run.map(write_response))
    }

    fn plan_unauthenticated(
        &self,
        scope: &UnauthenticatedScope<'_>,
    ) -> Option<UnauthenticatedPlan<Self::Answer>> {
        let target =
            Target::find_unauthenticated(scope.context, &self.path, Verb::Write, &self.data)?;
        Some(log_in(scope, &target, &self.path))
    }

    fn runs_on_standby(&self, context: token::Context<'_>) -> bool {
        Target::runs_on_standby(context, &self.path)
    }

    fn complete(response: &mut v1::WriteResponse, generated: Generated) {
        generated.limit(&mut response.lease_duration, &mut response.warnings);
        response.data = generated.data;
    }

    /// The first attempt may have created the entry, so a retry is allowed by the permission for
    /// either state.
    fn reauthorize(&self, scope: &Scope<'_>) -> Result<(), Error> {
        let context = scope.context;
        let caller = scope.caller;
        let target = Target::find(context, caller, &self.path, Verb::Write, &self.data)?;
        let context = token::Context {
            parameters: &target,
            ..context
        };
        let allowed = allowed(context, caller, target.candidate_actions())?;
        if allowed.contains(&true) {
            Ok(())
        } else {
            // Authorize again to get the specific denial.
            authorize(scope, &self.path, Verb::Write, &self.data).map(drop)
        }
    }

    fn data(&self) -> Option<&[u8]> {
        Some(&self.data)
    }
}

fn write_response(reply: Reply) -> v1::WriteResponse {
    let lease = reply.lease.as_ref();
    v1::WriteResponse {
        lease_id: lease.map_or_else(String::new, |lease| lease.id.text()),
        lease_duration: lease.and_then(|lease| lease.ttl).map(duration),
        renewable: lease.is_some_and(|lease| lease.renewable),
        token_expire_time: lease
            .and_then(|lease| lease.token_expire_time)
            .map(timestamp),
        data: reply.data.to_vec(),
        warnings: reply.warnings,
        accessor: reply.accessor,
        raw: reply.raw.map(raw_body),
        partial_status: reply.partial_status.unwrap_or_default().into(),
        ..v1::WriteResponse::default()
    }
}

/// Plans a write that needs no token. It may be a login.
pub(super) fn log_in(
    scope: &UnauthenticatedScope<'_>,
    target: &Target<'_>,
    path: &str,
) -> UnauthenticatedPlan<v1::WriteResponse> {
    let plan = run_unauthenticated(scope, target, path).map(|(reply, auth)| v1::WriteResponse {
        auth,
        ..write_response(reply)
    });

    // Only a login can be wrapped. Otherwise anyone could create any number of wrapping tokens.
    plan.and_then(|planned| {
        if planned.response.auth.is_none() && scope.context.wrap_ttl.is_some() {
            Err(wrapping_unsupported())
        } else {
            Ok(planned)
        }
    })
}

/// Runs an endpoint that needs no token. If it is a successful login, issues the token in the same
/// transaction.
fn run_unauthenticated(
    scope: &UnauthenticatedScope<'_>,
    target: &Target<'_>,
    path: &str,
) -> UnauthenticatedPlan<(Reply, Option<v1::Auth>)> {
    let calls = scope.external_results;
    let random = &mut SystemRandom;

    match target.run_login(scope.context, path, scope.mfa_headers, random, calls) {
        Ok(login) => {
            let user = login.user();
            let auth = login.token.map(|token| v1::Auth {
                client_token: token.id.expose().to_owned(),
                warnings: token.warnings,
                ..auth(&token.info)
            });

            UnauthenticatedPlan {
                result: Ok(Planned::from(login.planned).map(|reply| (reply, auth))),
                failure_writes: login.failure_writes,
                user,
            }
        }
        Err(failure) => {
            let mut error = Error::from(failure.error);
            let mut user = None;
            if let Some(requirement) = failure.requirement {
                error.metadata = Some((MFA_REQUIREMENT, requirement.json));
                user = Some(requirement.user);
            }

            UnauthenticatedPlan {
                result: Err(error),
                failure_writes: failure.writes,
                user,
            }
        }
    }
}

/// Implements a call that returns a page of names.
macro_rules! lists {
    ($($request:ident, $verb:ident, $convert:ident $(, $details:ident)?;)*) => {$(
        impl Call for v1::$request {
            const ACCESS: Access = Access::Read;
            const IN_NAMESPACES: bool = true;
            const LIST: Option<ListHooks<Self>> = Self::HOOKS;
            type Action = UseSecrets;

            fn action(&self) -> Result<UseSecrets, Error> {
                action(&self.path, Verb::$verb)
            }

            routed_path!();

            fn runs_in_closing_namespace(&self, context: token::Context<'_>) -> bool {
                tenure_backends::runs_in_closing_namespace(context, &self.path, Verb::$verb)
            }

            fn fallback_path(&self) -> &str {
                &self.path
            }

            fn authorize<'a>(&self, scope: &Scope<'a>) -> Result<Permit<'a, UseSecrets>, Error> {
                authorize(scope, &self.path, Verb::$verb, &[])
            }

            fn plan(
                &self,
                permit: &Permit<'_, UseSecrets>,
                scope: &Scope<'_>,
            ) -> Result<Planned<Self::Answer>, Error> {
                let page = Page {
                    after: &self.page_token,
                    limit: page_rows(self.page_size),
                };
                let at = (self.path.as_str(), Verb::$verb);
                let reply = run(permit, scope, at, &[], page)?.response;
                Ok(Planned::read_only($convert(reply)))
            }

            fn plan_unauthenticated(
                &self,
                scope: &UnauthenticatedScope<'_>,
            ) -> Option<UnauthenticatedPlan<Self::Answer>> {
                let target =
                    Target::find_unauthenticated(scope.context, &self.path, Verb::$verb, &[])?;
                let list = list_unauthenticated(scope, &target).map($convert);
                Some(list.map(Planned::read_only).into())
            }
        }

        pagination!(v1::$request, keys, String::clone $(, $details)?);
    )*};
}

lists! {
    ListRequest, List, list_response, key_info;
    ScanRequest, Scan, scan_response;
}

fn list_response(reply: Reply) -> v1::ListResponse {
    v1::ListResponse {
        keys: reply.keys,
        key_info: reply.key_info,
        next_page_token: reply.next_page,
        warnings: reply.warnings,
    }
}

fn scan_response(reply: Reply) -> v1::ScanResponse {
    v1::ScanResponse {
        keys: reply.keys,
        next_page_token: reply.next_page,
        warnings: reply.warnings,
    }
}
