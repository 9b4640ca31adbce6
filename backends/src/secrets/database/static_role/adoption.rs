//! Takes over a user's current password without contacting the database.

use tenure_core::{
    policy::{Origin, Parameters, RequestParameters, Value},
    request_error::RequestError,
    token::{Context, ErrorKind, TokenError, allowed},
};

use super::{FIELDS, StaticRole, users::creation};
use crate::{
    ParameterReader,
    limits::ADOPTED_PASSWORD_BYTES_MAX,
    request::Request,
    secrets::database::{connection::Connection, watch},
};

const IGNORED: &str = "The password was ignored, because Tenure has rotated this role's password \
    or is rotating it.";
const LINE_BREAK: &str = "The password ends with a line break, which is served as part of it. If \
    that is a mistake, write the password again.";

impl StaticRole {
    /// Returns whether the served password is an adopted one that no rotation may have replaced.
    pub(super) fn has_adopted_password(&self) -> bool {
        self.is_adopted && !self.is_pending()
    }

    /// Adopts the request's password if the role is new, or corrects an adopted one. Returns a
    /// warning for the caller, if there is one.
    pub(super) fn adopt(
        &mut self,
        request: &mut Request<'_>,
        name: &str,
        is_new: bool,
    ) -> Result<Option<String>, RequestError> {
        let field = Self::FIELD.password;
        let Some(password) = request.secret(&field)? else {
            if is_new && self.skip_import_rotation {
                let problem = "is required with skip_import_rotation, because Tenure cannot read \
                               the current password from the database";
                return Err(RequestError::argument(field.name, problem));
            }
            return Ok(None);
        };

        let password = password.expose();
        if password.len() > ADOPTED_PASSWORD_BYTES_MAX {
            let problem = format!("must be at most {ADOPTED_PASSWORD_BYTES_MAX} bytes");
            return Err(RequestError::argument(field.name, problem));
        }

        if is_new {
            self.imply_adoption(request, name)?;
            self.check_connection(name, &Connection::load(request, &self.db_name)?)?;
        } else if !self.has_adopted_password() {
            return Ok(Some(IGNORED.to_owned()));
        }

        if self.password != *password {
            self.password.clone_from(password);
            self.is_adopted = true;
            self.set_changed(request.context.now);

            let scope = request.scope;
            watch::record_password(&scope, &mut request.txn, name, self)?;
        }

        Ok(password
            .ends_with(['\r', '\n'])
            .then(|| LINE_BREAK.to_owned()))
    }

    /// Sets `skip_import_rotation` for a new role with a password, unless the request turns it off.
    /// Terraform's provider sends that field only to Vault Enterprise.
    fn imply_adoption(&mut self, request: &Request<'_>, name: &str) -> Result<(), RequestError> {
        let field = Self::FIELD.skip_import_rotation;
        if self.skip_import_rotation {
            return Ok(());
        }
        if request.boolean(&field)? == Some(false) {
            let problem = "must be true or omitted if password is set, which adopts that password";
            return Err(RequestError::argument(field.name, problem));
        }

        authorize_adoption(request, name)?;
        self.skip_import_rotation = true;
        Ok(())
    }
}

/// A request's body, whose parameters imply `skip_import_rotation`.
struct ImpliedAdoption<'a>(&'a [u8]);

impl RequestParameters for ImpliedAdoption<'_> {
    fn parameters(&self) -> Parameters<'_> {
        let reader = ParameterReader::new(FIELDS);
        let mut parameters = reader.read(self.0).unwrap_or_else(Parameters::unreadable);

        reader.add(
            &StaticRole::FIELD.skip_import_rotation,
            ("true", Value::Bool(true)),
            Origin::Sent,
            &mut parameters,
        );
        parameters
    }
}

/// Fails unless the caller's policies would allow the request with `skip_import_rotation`.
fn authorize_adoption(request: &Request<'_>, name: &str) -> Result<(), RequestError> {
    let caller = request.caller.ok_or(TokenError::InvalidToken)?;
    let context = Context {
        parameters: &ImpliedAdoption(request.body()),
        ..request.context
    };

    if allowed(context, caller, [creation(request, name)?])? == [true] {
        return Ok(());
    }

    Err(RequestError::new(
        ErrorKind::PermissionDenied,
        "PERMISSION_DENIED",
        "permission denied: password implies skip_import_rotation, which the policies do not allow",
    ))
}
