//! AWS auth roles: the IAM principals that may log in, and their token settings.

use std::collections::BTreeMap;

use serde_json::json;
use tenure_core::{request_error::RequestError, token::ErrorKind};

use super::{
    config::ClientConfig,
    lookup::{has_access_to, look_up, look_up_cached},
    principal::Principal,
};
use crate::{
    auth::token_fields::TokenFields,
    backend::Reply,
    declare::{Declared, record},
    errors::{NOT_FOUND, UNREACHABLE, external_unreachable},
    records::Record,
    request::{Request, Scope},
};

const IAM: &str = "iam";

record! {
    /// A stored role.
    #[derive(Clone, PartialEq)]
    pub(super) struct Role {
        /// ARNs of the IAM users and roles that may log in. A trailing * is a wildcard.
        #[prost(string, repeated, tag = 1)]
        principals: Vec<String> = StringList.named("bound_iam_principal_arn").grants().restricts();
        /// Whether to bind the role to the principals' unique IDs, so that a new principal with the
        /// same name cannot log in. Requires the iam:GetUser and iam:GetRole permissions.
        #[prost(bool, tag = 2)]
        by_name: bool = Bool.named("resolve_aws_unique_ids").default("true").restricts(),
            inverted();
    }
    inputs {
        /// Authentication type. Only "iam" is supported.
        auth_type = Choice(&[IAM]).default(r#""iam""#);
    }
    groups {
        #[prost(message, required, tag = 4)]
        pub token: TokenFields;
    }
    internal {
        /// The unique IDs of the principals without a wildcard, in the same order.
        #[prost(string, repeated, tag = 3)]
        ids: Vec<String>;
    }
    check = Self::check;
}

impl Record for Role {
    const KIND: u8 = 1;
}

impl Role {
    /// Returns whether the principal may log in with this role.
    pub fn allows(
        &self,
        request: &Request<'_>,
        client: &ClientConfig,
        (principal, arn, id): (&Principal, &str, &str),
    ) -> Result<bool, RequestError> {
        let canonical = principal.canonical();
        let is_bound_exactly = if self.by_name {
            let known = self
                .principals
                .iter()
                .filter_map(|arn| Principal::parse(arn));
            known
                .map(|known| known.canonical())
                .any(|known| known == canonical)
        } else {
            self.ids.iter().any(|known| known == id)
        };

        let patterns: Vec<_> = self
            .principals
            .iter()
            .filter_map(|arn| arn.strip_suffix('*'))
            .collect();
        if is_bound_exactly || patterns.is_empty() {
            return Ok(is_bound_exactly);
        }

        let matches_prefix = |arn: &str| patterns.iter().any(|prefix| arn.starts_with(prefix));
        if !principal.is_role {
            return Ok(matches_prefix(arn));
        }

        let role_arn_prefix = format!(
            "arn:{}:iam::{}:role/",
            principal.partition, principal.account
        );
        let covers_every_role = matches_prefix(&role_arn_prefix);
        if covers_every_role && self.by_name {
            return Ok(true);
        }
        let covers_some_roles = |prefix: &&str| prefix.starts_with(&role_arn_prefix);
        if !covers_every_role && !patterns.iter().any(covers_some_roles) {
            return Ok(false);
        }

        // An assumed-role ARN omits the role's path, so the role must be looked up. Compare the
        // unique IDs too: since the session was issued, the role may have been deleted and another
        // created with the same name.
        let is_allowed = match look_up_cached(request, client, principal, id) {
            Ok(role) => Ok(role
                .filter(|role| role.get("RoleId") == Some(id))
                .and_then(|role| role.get("Arn"))
                .is_some_and(matches_prefix)),
            Err(error) if is_aws_error(&error) => Err(error),
            Err(error) => return Err(error),
        };

        let is_allowed = match is_allowed {
            // If Tenure has no access to the account, the lookup says nothing about the role.
            Ok(false) | Err(_) if covers_every_role => {
                match has_access_to(request, client, &principal.account) {
                    Ok(true) => is_allowed,
                    Ok(false) => Ok(true),
                    Err(error) => Err(error),
                }
            }
            _ => is_allowed,
        };

        // AWS's error is about Tenure's credentials, and is not for the caller to see.
        is_allowed.map_err(|error| {
            if is_aws_error(&error) {
                UNREACHABLE.with_cause(
                    "failed to look up the IAM role; check config/client and config/sts",
                )
            } else {
                error
            }
        })
    }

    fn check(&self, _: &Request<'_>) -> Result<(), RequestError> {
        let invalid = |problem: &str| RequestError::argument(Self::FIELD.principals.name, problem);
        if self.principals.is_empty() {
            return Err(invalid("this field is required"));
        }
        for arn in &self.principals {
            if let Some(prefix) = arn.strip_suffix('*') {
                let account = prefix.split(':').nth(4);
                if !prefix.starts_with("arn:") || account.is_none_or(|account| account.len() < 12) {
                    return Err(invalid("a wildcard is allowed only after the account ID"));
                }
                continue;
            }
            let principal = Principal::parse(arn).filter(|found| found.session.is_empty());
            if principal.is_none() || arn.contains('*') {
                return Err(invalid("must be the ARN of an IAM user or role"));
            }
        }
        Ok(())
    }

    /// Returns the resolved unique IDs by ARN.
    fn known_ids(&self) -> BTreeMap<String, String> {
        self.principals
            .iter()
            .filter(|arn| !arn.ends_with('*'))
            .cloned()
            .zip(self.ids.iter().cloned())
            .collect()
    }

    /// Resolves the unique IDs of newly added ARNs. Existing ARNs keep their IDs, because a
    /// different principal may now have the name.
    fn resolve(
        &mut self,
        request: &Request<'_>,
        known: &BTreeMap<String, String>,
    ) -> Result<(), RequestError> {
        self.ids.clear();
        if self.by_name {
            return Ok(());
        }

        let client = ClientConfig::load(request)?;
        for arn in self.principals.iter().filter(|arn| !arn.ends_with('*')) {
            if let Some(id) = known.get(arn) {
                self.ids.push(id.clone());
                continue;
            }

            let Some(principal) = Principal::parse(arn) else {
                continue;
            };
            let values = look_up(request, &client, &principal)?.ok_or_else(|| {
                let problem = "cannot be resolved: IAM has no such principal. For another account than \
                     that of config/client, write config/sts/<account_id>, or set \
                     resolve_aws_unique_ids=false";
                RequestError::argument(Self::FIELD.principals.name, problem)
            })?;

            let id_element = if principal.is_role {
                "RoleId"
            } else {
                "UserId"
            };
            let id = values
                .get(id_element)
                .ok_or_else(|| external_unreachable("the response contains no unique ID"))?;
            self.ids.push(id.to_owned());
        }

        Ok(())
    }
}

/// Returns whether AWS rejected a call or could not be reached.
fn is_aws_error(error: &RequestError) -> bool {
    error.kind == ErrorKind::FailedPrecondition || error.reason == UNREACHABLE.reason
}

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<Role>(scope.segment("name"))?.is_some())
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Role>()
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = request
        .get::<Role>(request.segment("name"))?
        .ok_or(NOT_FOUND)?;
    let mut data = role.to_json();
    data[Role::FIELD.auth_type.name] = json!(IAM);
    data["bound_iam_principal_id"] = json!(role.ids);
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    let mut role = request.get(name)?.unwrap_or_else(Role::with_defaults);
    let known = role.known_ids();
    role.update(request)?;
    role.resolve(request, &known)?;
    request.put(name, &role)?;
    Ok(Reply::default())
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name").to_owned();
    request.delete::<Role>(&name);
    Ok(Reply::default())
}
