//! Maps teams and users to policies. Names are case-insensitive, as on GitHub.

use serde_json::json;
use tenure_core::{request_error::RequestError, types::PolicySet};

use crate::{
    Comparison,
    auth::token_fields::check_login_policies,
    backend::Reply,
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    records::Record,
    request::{Request, Scope},
};

pub(super) const VALUE: Field = Field::new(
    "value",
    FieldKind::StringList,
    "Comma-separated list of policies.",
)
.compared_as(Comparison::ANY_CASE)
.shown_joined()
.grants()
.required();

/// The name of the mapping that applies to all members.
const DEFAULT: &str = "default";

/// The policies mapped to a team or user.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Policies {
    /// The team or user name, in its original case.
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, repeated, tag = "2")]
    names: Vec<String>,
}

/// A team's policy mapping.
#[derive(prost::Message)]
pub struct Team {
    #[prost(message, required, tag = "1")]
    policies: Policies,
}

/// A user's policy mapping.
#[derive(prost::Message)]
pub struct User {
    #[prost(message, required, tag = "1")]
    policies: Policies,
}

/// A record that maps a name to policies.
pub trait PolicyMapping: Record {
    /// Creates a mapping with the given policies.
    fn with(policies: Policies) -> Self;
    /// Returns the mapped policies.
    fn policies(self) -> Policies;
}

macro_rules! mapped {
    ($($record:ident = $kind:literal;)*) => {$(
        impl Record for $record {
            const KIND: u8 = $kind;
        }

        impl PolicyMapping for $record {
            fn with(policies: Policies) -> Self {
                Self { policies }
            }

            fn policies(self) -> Policies {
                self.policies
            }
        }
    )*};
}

mapped! {
    Team = 1;
    User = 2;
}

fn name(scope: &Scope<'_>) -> String {
    scope.name("name")
}

pub(super) fn exists<M: PolicyMapping>(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<M>(&name(scope))?.is_some())
}

pub(super) fn list<M: PolicyMapping>(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<M>()
}

pub(super) fn read<M: PolicyMapping>(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let found = request
        .get::<M>(&name(request))?
        .ok_or(NOT_FOUND)?
        .policies();
    let data = json!({ "key": found.key, VALUE.name: found.names.join(",") });
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write<M: PolicyMapping>(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let policies = Policies {
        key: request.segment("name").to_owned(),
        names: check_login_policies(&VALUE, request.string_list(&VALUE)?.unwrap_or_default())?,
    };
    request.put(&name(request), &M::with(policies))?;
    Ok(Reply::default())
}

pub(super) fn delete<M: PolicyMapping>(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete::<M>(&name(request));
    Ok(Reply::default())
}

/// Returns the policies mapped to any of `names` or to `default`.
pub(super) fn policies<M: PolicyMapping>(
    scope: &Scope<'_>,
    names: &[String],
) -> Result<PolicySet, RequestError> {
    let mut policy_names = Vec::new();
    for name in names.iter().map(String::as_str).chain([DEFAULT]) {
        let found = scope.get::<M>(&name.to_ascii_lowercase())?;
        policy_names.extend(
            found
                .map(|found| found.policies().names)
                .unwrap_or_default(),
        );
    }
    PolicySet::parse(policy_names.iter().map(String::as_str))
        .map_err(|error| RequestError::argument("token", error))
}
