//! `AuthService` calls: logins, whose fields each auth method defines, and user lockout.

use tenure_backends::{ManageLockedUsers, Page, Target, Verb, locked_users, unlock_user};
use tenure_core::{mount::UseSecrets, token::Permit};
use tenure_proto::v1;
use tonic::Code;

use super::{
    convert::page_rows,
    secrets::{action, log_in},
};
use crate::{
    error::Error,
    pipeline::{
        Access, Call, ListCall, ListHooks, Planned, Scope, UnauthenticatedPlan,
        UnauthenticatedScope,
    },
};

impl Call for v1::LoginRequest {
    const ACCESS: Access = Access::Write;
    const IN_NAMESPACES: bool = true;
    type Action = UseSecrets;

    fn action(&self) -> Result<UseSecrets, Error> {
        action(&login_path(self), Verb::Write)
    }

    fn data(&self) -> Option<&[u8]> {
        Some(&self.data)
    }

    fn plan(
        &self,
        _permit: &Permit<'_, UseSecrets>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        Err(not_a_login_path(&login_path(self)))
    }

    /// A login never uses a token. A path that requires one is not a login path and is rejected.
    fn plan_unauthenticated(
        &self,
        scope: &UnauthenticatedScope<'_>,
    ) -> Option<UnauthenticatedPlan<Self::Answer>> {
        let path = login_path(self);
        let target = Target::find_unauthenticated(scope.context, &path, Verb::Write, &self.data);
        let planned = match target {
            Some(target) => log_in(scope, &target, &path),
            // Only an authorized caller may learn that the namespace exists.
            None if !scope.context.namespace().is_root() => return None,
            None => Err(not_a_login_path(&path)).into(),
        };

        Some(planned.and_then(|planned| {
            if planned.response.auth.is_none() {
                return Err(not_a_login_path(&path));
            }

            Ok(planned.map(|response| v1::LoginResponse {
                auth: response.auth,
                warnings: response.warnings,
            }))
        }))
    }
}

impl Call for v1::ListLockedUsersRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    const LIST: Option<ListHooks<Self>> = Self::HOOKS;
    type Action = ManageLockedUsers;

    fn action(&self) -> Result<ManageLockedUsers, Error> {
        Ok(ManageLockedUsers::List)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageLockedUsers>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let accessor = Some(self.mount_accessor.as_str()).filter(|accessor| !accessor.is_empty());
        let page = Page {
            after: &self.page_token,
            limit: page_rows(self.page_size),
        };
        let (users, next_page_token) = locked_users(permit, accessor, page)?;
        let users = users.into_iter().map(|user| v1::LockedUser {
            mount_accessor: user.mount_accessor,
            alias_identifier: user.name,
        });

        let namespace = permit.context().namespace();
        let id = (!namespace.is_root()).then(|| namespace.id().to_string());
        Ok(Planned::read_only(v1::ListLockedUsersResponse {
            namespace_id: id.unwrap_or_default(),
            namespace_path: namespace.path().to_owned(),
            users: users.collect(),
            warnings: super::descendants::omitted(permit)?,
            next_page_token,
        }))
    }
}

pagination!(v1::ListLockedUsersRequest, users, |user| {
    format!("{}/{}", user.mount_accessor, user.alias_identifier)
});

impl Call for v1::UnlockUserRequest {
    const ACCESS: Access = Access::Write;
    const IN_NAMESPACES: bool = true;
    type Action = ManageLockedUsers;

    fn action(&self) -> Result<ManageLockedUsers, Error> {
        let action = ManageLockedUsers::unlock(&self.mount_accessor, &self.alias_identifier);
        Ok(action?)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageLockedUsers>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        Ok(Planned::new(
            unlock_user(permit, scope.external_results)?,
            v1::UnlockUserResponse {},
        ))
    }
}

fn login_path(call: &v1::LoginRequest) -> String {
    format!("auth/{}", call.path)
}

fn not_a_login_path(path: &str) -> Error {
    let message = "path: not a login path; check that the auth method is enabled";
    Error::new(Code::NotFound, "NOT_FOUND", message).naming(path)
}
