//! Takes over a user's current password without contacting the database.

use tenure_core::request_error::RequestError;

use super::StaticRole;
use crate::{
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

        request.require_version(&field)?;
        let password = password.expose();
        if password.len() > ADOPTED_PASSWORD_BYTES_MAX {
            let problem = format!("must be at most {ADOPTED_PASSWORD_BYTES_MAX} bytes");
            return Err(RequestError::argument(field.name, problem));
        }

        if is_new {
            if !self.skip_import_rotation {
                let problem =
                    "must be true if password is set; set both to adopt a password, or neither";
                return Err(RequestError::argument(
                    Self::FIELD.skip_import_rotation.name,
                    problem,
                ));
            }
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
}
