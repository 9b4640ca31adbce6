//! Roles: which tokens may log in, how their claims map to an identity, and the token settings.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};
use tenure_core::{
    request_error::RequestError,
    state::{BackendRows, ReadError, Table},
    types::Meta,
};

use super::claims::items;
use crate::{
    Comparison, Content,
    auth::token_fields::{self, TokenFields},
    backend::Reply,
    declare::{Declared, record},
    errors::NOT_FOUND,
    fields::Field,
    limits::OIDC_POLL_SECONDS_MAX,
    records::Record,
    request::{Request, Scope},
    setting::{Parsed, Setting},
    unsupported::Unsupported,
};

/// The metadata key under which every login records its role.
pub(super) const ROLE_METADATA_KEY: &str = "role";

pub(super) const UNSUPPORTED: &[Unsupported] = &[
    token_fields::ALIAS_METADATA,
    token_fields::STRICTLY_BIND_IP,
    Unsupported::rejected(
        &["oauth2_metadata"],
        "the provider's tokens are never returned to the client",
    ),
    Unsupported::rejected(
        &["token_policies_template_claims"],
        "policy names are not templates; use groups_claim, or claim_mappings with a templated policy",
    )
    .with_default("false"),
    Unsupported::ignored(&["oidc_disable_confirmation"]).with_default("false"),
    Unsupported::rejected(&["cel_program", "message"], "CEL roles are not implemented"),
];

record! {
    /// A stored role.
    pub(super) struct Role {
        /// "oidc" for logins in a browser, or "jwt" for logins with a token.
        #[prost(bool, tag = 1)]
        pub is_for_jwt: bool = Choice(&["oidc", "jwt"]).named("role_type").default(r#""oidc""#),
            parse(unless_empty);
        /// Audiences, one of which the aud claim must contain. A jwt role without them accepts only
        /// tokens that have no audience.
        #[prost(string, repeated, tag = 2)]
        pub bound_audiences: Vec<String> = StringList.restricts_unless_empty();
        /// Required value of the sub claim.
        #[prost(string, tag = 3)]
        pub bound_subject: String = Text.restricts();
        /// Claims that must all match. Each key is a claim name or a JSON pointer. Each value is a
        /// string, an integer or a boolean, or a list of alternatives.
        #[prost(string, tag = 4)]
        bound_claims: String = Object.restricts(), show(null_if_empty);
        /// "string" to compare bound_claims exactly, or "glob" to let * match any text.
        #[prost(bool, tag = 5)]
        pub uses_globs: bool = Choice(&["string", "glob"])
            .named("bound_claims_type")
            .default(r#""string""#)
            .restricts(),
            parse(unless_empty);
        /// Claim whose value names the entity alias. Required.
        #[prost(string, tag = 6)]
        pub user_claim: String = Text;
        /// If true, user_claim can be a JSON pointer.
        #[prost(bool, tag = 7)]
        pub user_claim_json_pointer: bool = Bool;
        /// Claim name or JSON pointer whose values name the user's group aliases. If set, tokens
        /// must have this claim.
        #[prost(string, tag = 8)]
        pub groups_claim: String = Text.restricts();
        /// Claims to copy to the metadata of the token and the entity alias. Each key is a claim
        /// name or a JSON pointer, and each value is a metadata key.
        #[prost(btree_map = "string, string", tag = 9)]
        pub claim_mappings: BTreeMap<String, String> = Map,
            parse(parse_mappings),
            show(null_if_empty);
        /// Tolerance for the exp, nbf and iat claims. 0 means 60 seconds, and -1 means none.
        #[prost(sint64, tag = 10)]
        pub clock_skew_leeway: i64 = Duration;
        /// How long a token without an exp claim is valid after nbf or iat. 0 means 150 seconds,
        /// and -1 means no time.
        #[prost(sint64, tag = 11)]
        pub expiration_leeway: i64 = Duration;
        /// How long a token without nbf and iat claims is valid before exp. 0 means 150 seconds,
        /// and -1 means no time.
        #[prost(sint64, tag = 12)]
        pub not_before_leeway: i64 = Duration;
        /// Allowed values of redirect_uri. Required for oidc roles, except in the device flow. The
        /// port of a loopback address is not compared.
        #[prost(string, repeated, tag = 13)]
        pub allowed_redirect_uris: Vec<String> =
            StringList.holds(Content::Url).grants().restricts();
        /// Scopes to request in addition to openid.
        #[prost(string, repeated, tag = 14)]
        pub oidc_scopes: Vec<String> = StringList;
        /// Maximum time since the user authenticated at the OIDC provider. If 0, there is no limit.
        #[prost(uint64, tag = 15)]
        pub max_age: u64 = Duration.restricts();
        /// Stored for compatibility. It has no effect, because tokens and claims are never logged.
        #[prost(bool, tag = 16)]
        verbose_oidc_logging: bool = Bool;
        /// "client" if the provider redirects the browser to the client, or "device" if the user
        /// enters a code on any device while the client polls.
        #[prost(bool, tag = 18)]
        pub uses_device_flow: bool = Choice(&["client", "device"])
            .named("callback_mode")
            .default(r#""client""#),
            parse(unless_empty);
        /// Seconds between the polls of a device login, up to 300. If 0, the provider decides.
        #[prost(uint64, tag = 19)]
        pub poll_interval: u64 = Number, omit_if_empty();
    }
    inputs {
        /// Deprecated name of token_num_uses.
        num_uses = Number.compared_as(Comparison::AliasOf("token_num_uses")).restricts();
    }
    groups {
        #[prost(message, required, tag = 17)]
        pub token: TokenFields;
    }
}

/// Parses a choice that an empty string leaves unchanged.
fn unless_empty(request: &Request<'_>, field: &Field) -> Parsed<bool> {
    let is_empty = request.text(field)?.is_some_and(|text| text.is_empty());
    Ok(bool::parse(request, field)?.filter(|_| !is_empty))
}

/// Parses claim mappings. `null` counts as an empty metadata key.
fn parse_mappings(request: &Request<'_>, field: &Field) -> Parsed<BTreeMap<String, String>> {
    let entry = |(claim, key): (String, Option<String>)| (claim, key.unwrap_or_default());
    let mappings = request.map(field)?;
    Ok(mappings.map(|mappings| mappings.into_iter().map(entry).collect()))
}

/// Returns an object, or `null` if it is empty, as Vault does.
fn null_if_empty(object: &impl Setting, field: &Field) -> Value {
    Some(object.to_json(field))
        .filter(|object| *object != json!({}))
        .unwrap_or_default()
}

impl Record for Role {
    const KIND: u8 = 1;
}

impl Role {
    /// Returns `bound_claims`.
    pub fn bound_claims(&self) -> Result<Map<String, Value>, RequestError> {
        if self.bound_claims.is_empty() {
            return Ok(Map::new());
        }
        let table = BackendRows::NAME;
        serde_json::from_str(&self.bound_claims).map_err(|_| ReadError::Malformed { table }.into())
    }

    /// Rejects invalid values and combinations.
    fn check(&self, name: &str) -> Result<(), RequestError> {
        let invalid =
            |field: Field, problem: &str| Err(RequestError::argument(field.name, problem));

        if self.user_claim.is_empty() {
            return invalid(
                Self::FIELD.user_claim,
                "a user claim must be defined on the role",
            );
        }

        let Ok(bound_claims) = self.bound_claims() else {
            return invalid(Self::FIELD.bound_claims, "must be an object");
        };
        for value in bound_claims.values() {
            if self.uses_globs && !items(value).iter().all(Value::is_string) {
                return invalid(
                    Self::FIELD.bound_claims,
                    "values must be strings if the type is glob",
                );
            }
            let is_scalar = |v: &Value| v.is_string() || v.is_boolean() || v.is_i64() || v.is_u64();
            if value.is_null() || !items(value).iter().all(is_scalar) {
                let problem = "values must be strings, integers, booleans or lists of them; select \
                               a nested claim with a JSON pointer such as /a/b";
                return invalid(Self::FIELD.bound_claims, problem);
            }
        }

        let mut keys = BTreeSet::from([ROLE_METADATA_KEY]);
        if !self.claim_mappings.values().all(|key| keys.insert(key)) {
            let problem = "each metadata key can be used once, and \"role\" is reserved";
            return invalid(Self::FIELD.claim_mappings, problem);
        }
        if let Err(error) = Meta::new(keys.iter().map(|key| (key.to_string(), name.to_owned()))) {
            return invalid(Self::FIELD.claim_mappings, &error.to_string());
        }

        if self.poll_interval > OIDC_POLL_SECONDS_MAX {
            let problem = format!("must be at most {OIDC_POLL_SECONDS_MAX} seconds");
            return invalid(Self::FIELD.poll_interval, &problem);
        }
        if !self.is_for_jwt && !self.uses_device_flow && self.allowed_redirect_uris.is_empty() {
            return invalid(
                Self::FIELD.allowed_redirect_uris,
                "must be set if role_type is oidc or unspecified",
            );
        }

        let is_unbound = self.bound_audiences.is_empty()
            && self.bound_subject.is_empty()
            && bound_claims.is_empty()
            && self.token.to_params()?.bound_cidrs.is_empty();
        if self.is_for_jwt && is_unbound {
            return Err(RequestError::invalid(
                "a jwt role must have at least one bound constraint: bound_audiences, \
                 bound_subject, bound_claims or token_bound_cidrs",
            ));
        }
        Ok(())
    }
}

/// Returns the role's name in the path. Role names are case-insensitive.
fn name(scope: &Scope<'_>) -> String {
    scope.name("name")
}

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<Role>(&name(scope))?.is_some())
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Role>()
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = request.get::<Role>(&name(request))?.ok_or(NOT_FOUND)?;
    // Claims that cannot be decoded must not read as if there were none.
    role.bound_claims()?;
    Ok(role.to_reply())
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete::<Role>(&name(request));
    Ok(Reply::default())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = name(request);
    let mut role = request.get(&name)?.unwrap_or_else(Role::with_defaults);
    role.token.update_num_uses(request, &Role::FIELD.num_uses)?;
    role.update(request)?;
    role.check(&name)?;
    request.put(&name, &role)?;
    let mut reply = Reply::default();
    if request.boolean(&Role::FIELD.verbose_oidc_logging)? == Some(true) {
        let warning = "verbose_oidc_logging has no effect: tokens and claims are never logged";
        reply.warnings.push(warning.to_owned());
    }
    if request.number(&Role::FIELD.poll_interval)? > Some(0) && !role.uses_device_flow {
        let warning = "poll_interval has no effect unless callback_mode is device";
        reply.warnings.push(warning.to_owned());
    }
    Ok(reply)
}
