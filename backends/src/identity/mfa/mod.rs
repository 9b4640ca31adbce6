//! Login MFA. A method holds TOTP settings, an enrollment holds one entity's secret for a method,
//! and a login enforcement selects the logins that need a code. `dispatch::login` applies them.

mod challenge;
mod enforcement;
mod enrollment;
mod inheritance;
mod method;
mod pending;
mod restore;
mod superseded;

#[cfg(test)]
mod tests;

use serde_json::Value;
use tenure_core::{request_error::RequestError, types::Secret};

pub(crate) use self::{
    challenge::{Challenge, CodeCheck},
    pending::PendingLogin,
    superseded::UserReport,
};
pub(super) use self::{
    enrollment::{
        delete_entity, enrolled_methods, enrolled_methods_for_list, merge_entities, method_ids,
    },
    inheritance::delete_orphaned_enrollments,
    restore::correct_restore,
};
use crate::{
    backend::{Availability, Backend, Endpoint, EndpointAuth, Migration, MountKind, Reply, Verb},
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    join::joined,
    limits::MFA_NAME_BYTES_MAX,
    mfa::{MfaCodes, MfaValidation},
    request::Request,
    resource::Configuration,
};

/// The endpoints under `identity/`.
pub(super) const ENDPOINTS: &[Endpoint] = joined!(
    Endpoint,
    &[
        method::ENDPOINTS,
        enrollment::ENDPOINTS,
        enforcement::ENDPOINTS
    ]
);

const REQUEST_ID: Field = Field::new(
    "mfa_request_id",
    FieldKind::Text,
    "The ID from the login's `mfa_requirement`.",
)
.required()
.secret();
const PAYLOAD: Field = Field::new(
    "mfa_payload",
    FieldKind::Object,
    "For the ID or name of each MFA method, a list with one code.",
)
.required()
.secret();

/// The backend of `sys/mfa`.
pub(crate) static VALIDATION: Backend = Backend::new(
    "login-mfa",
    MountKind::Secrets,
    Availability::AllNamespaces,
    Migration::BuiltIn,
    "Completes logins that need a second factor. This backend is always mounted at sys/mfa.",
    &[Endpoint {
        fields: &[REQUEST_ID, PAYLOAD],
        caller: EndpointAuth::Unauthenticated,
        ..Endpoint::new(
            Verb::Write,
            "validate",
            validate,
            "Check the one-time codes for a login, and return its token.",
        )
        .with_shown_once(&["client_token"])
    }],
)
.with_configuration(Configuration::excluding(&["*"]));

fn validate(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let validation = MfaValidation {
        request_id: Secret::new(request.text(&REQUEST_ID)?.unwrap_or_default()),
        codes: MfaCodes::from_payload(request.object(&PAYLOAD)?.unwrap_or_default())?,
    };

    Ok(Reply {
        mfa_validation: Some(validation),
        ..Reply::default()
    })
}

/// Checks the name of a method or an enforcement, which prompts and errors show.
fn check_name(field: &str, name: &str) -> Result<(), RequestError> {
    if name.len() > MFA_NAME_BYTES_MAX || name.contains(char::is_control) {
        let problem =
            format!("must be at most {MFA_NAME_BYTES_MAX} bytes, without control characters");
        return Err(RequestError::argument(field, problem));
    }
    Ok(())
}

/// Returns the requested page of entries, which must be sorted by their keys.
fn list_sorted<'a, T: 'a>(
    request: &Request<'_>,
    entries: impl ExactSizeIterator<Item = (&'a String, &'a T)>,
    describe: impl Fn(&str, &T) -> Value,
) -> Result<Reply, RequestError> {
    let after = request
        .page
        .start(|key| String::from_utf8(key.to_vec()).ok())?;
    if entries.len() == 0 && after.is_none() {
        return Err(NOT_FOUND);
    }

    let mut reply = Reply::default();
    let mut remaining = entries.filter(|(key, _)| Some(*key) > after.as_ref());
    for (key, entry) in remaining.by_ref().take(request.page.limit.max(1)) {
        reply.keys.push(key.clone());
        reply
            .key_info
            .insert(key.clone(), describe(key, entry).to_string());
    }

    if remaining.next().is_some() {
        reply.next_page = reply.keys.last().map(hex::encode).unwrap_or_default();
    }
    Ok(reply)
}
