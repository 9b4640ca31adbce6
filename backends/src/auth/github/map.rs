//! Maps teams and users to policies. Names are case-insensitive, as on GitHub.

use serde_json::json;
use tenure_core::{refusal::Refusal, types::PolicySet};

use crate::{
    auth::token_fields::policies_of_logins,
    backend::Reply,
    fields::{Field, FieldKind},
    records::Record,
    refusals::NOT_FOUND,
    request::{Request, Scope},
};

pub(super) const VALUE: Field = Field::new(
    "value",
    FieldKind::Texts,
    "Comma-separated list of policies.",
)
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
pub trait Mapped: Record {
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

        impl Mapped for $record {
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
    scope.segment("name").to_ascii_lowercase()
}

pub(super) fn exists<M: Mapped>(scope: &Scope<'_>) -> Result<bool, Refusal> {
    Ok(scope.get::<M>(&name(scope))?.is_some())
}

pub(super) fn list<M: Mapped>(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    request.list::<M>()
}

pub(super) fn read<M: Mapped>(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let found = request
        .get::<M>(&name(request))?
        .ok_or(NOT_FOUND)?
        .policies();
    let shown = json!({ "key": found.key, VALUE.name: found.names.join(",") });
    Ok(Reply::json(shown.to_string()))
}

pub(super) fn write<M: Mapped>(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let policies = Policies {
        key: request.segment("name").to_owned(),
        names: policies_of_logins(&VALUE, &request.texts(&VALUE)?.unwrap_or_default())?,
    };
    request.put(&name(request), &M::with(policies))?;
    Ok(Reply::default())
}

pub(super) fn delete<M: Mapped>(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    request.delete::<M>(&name(request));
    Ok(Reply::default())
}

/// Returns the policies mapped to any of `names` or to `default`.
pub(super) fn policies<M: Mapped>(
    scope: &Scope<'_>,
    names: &[String],
) -> Result<PolicySet, Refusal> {
    let mut all = Vec::new();
    for name in names.iter().map(String::as_str).chain([DEFAULT]) {
        let found = scope.get::<M>(&name.to_ascii_lowercase())?;
        all.extend(
            found
                .map(|found| found.policies().names)
                .unwrap_or_default(),
        );
    }
    let policies = PolicySet::parse(all.iter().map(String::as_str));
    policies.map_err(|error| Refusal::argument("token", error))
}
