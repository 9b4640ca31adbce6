//! Roles: which tokens may log in, how their claims map to an identity, and the token settings.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};
use tenure_core::{
    request_error::RequestError,
    state::{BackendRows, ReadError, Table},
    types::{Meta, Ttl},
};

use super::claims::items;
use crate::{
    auth::token_fields::{self, OLD_NUM_USES, TokenFields},
    backend::Reply,
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    records::Record,
    request::{Request, Scope},
    unsupported::Unsupported,
};

/// The metadata key under which every login records its role.
pub(super) const ROLE_METADATA_KEY: &str = "role";

const JWT: &str = "jwt";
const OIDC: &str = "oidc";
const STRING: &str = "string";
const GLOB: &str = "glob";

const ROLE_TYPE: Field = Field::new(
    "role_type",
    FieldKind::Choice(&[OIDC, JWT]),
    "\"oidc\" (the default) for logins in a browser, or \"jwt\" for logins with a token.",
);
const AUDIENCES: Field = Field::new(
    "bound_audiences",
    FieldKind::StringList,
    "Audiences, one of which the aud claim must contain. A jwt role without them accepts only \
     tokens that have no audience.",
)
.restricts_unless_empty();
const SUBJECT: Field = Field::new(
    "bound_subject",
    FieldKind::Text,
    "Required value of the sub claim.",
);
const BOUND_CLAIMS: Field = Field::new(
    "bound_claims",
    FieldKind::Object,
    "Claims that must all match. Each key is a claim name or a JSON pointer. Each value is a \
     string, an integer or a boolean, or a list of alternatives.",
);
const BOUND_CLAIMS_TYPE: Field = Field::new(
    "bound_claims_type",
    FieldKind::Choice(&[STRING, GLOB]),
    "\"string\" (the default) to compare bound_claims exactly, or \"glob\" to let * match any \
     text.",
);
const USER_CLAIM: Field = Field::new(
    "user_claim",
    FieldKind::Text,
    "Claim whose value names the entity alias. Required.",
);
const USER_CLAIM_POINTER: Field = Field::new(
    "user_claim_json_pointer",
    FieldKind::Bool,
    "If true, user_claim can be a JSON pointer.",
);
const GROUPS_CLAIM: Field = Field::new(
    "groups_claim",
    FieldKind::Text,
    "Claim name or JSON pointer whose values name the user's group aliases. If set, tokens must \
     have this claim.",
);
const CLAIM_MAPPINGS: Field = Field::new(
    "claim_mappings",
    FieldKind::Map,
    "Claims to copy to the metadata of the token and the entity alias. Each key is a claim name \
     or a JSON pointer, and each value is a metadata key.",
);
const CLOCK_SKEW_LEEWAY: Field = Field::new(
    "clock_skew_leeway",
    FieldKind::Duration,
    "Tolerance for the exp, nbf and iat claims. 0 means 60 seconds, and -1 means none.",
);
const EXPIRATION_LEEWAY: Field = Field::new(
    "expiration_leeway",
    FieldKind::Duration,
    "How long a token without an exp claim is valid after nbf or iat. 0 means 150 seconds, and -1 \
     means no time.",
);
const NOT_BEFORE_LEEWAY: Field = Field::new(
    "not_before_leeway",
    FieldKind::Duration,
    "How long a token without nbf and iat claims is valid before exp. 0 means 150 seconds, and -1 \
     means no time.",
);
const REDIRECT_URIS: Field = Field::new(
    "allowed_redirect_uris",
    FieldKind::StringList,
    "Allowed values of redirect_uri. Required for oidc roles. The port of a loopback address is \
     not compared.",
);
const SCOPES: Field = Field::new(
    "oidc_scopes",
    FieldKind::StringList,
    "Scopes to request in addition to openid.",
);
const MAX_AGE: Field = Field::new(
    "max_age",
    FieldKind::Duration,
    "Maximum time since the user authenticated at the OIDC provider. If 0, there is no limit.",
);
const VERBOSE_LOGGING: Field = Field::new(
    "verbose_oidc_logging",
    FieldKind::Bool,
    "Stored for compatibility. It has no effect, because tokens and claims are never logged.",
);

pub(super) const FIELDS: [Field; 17] = [
    ROLE_TYPE,
    AUDIENCES,
    SUBJECT,
    BOUND_CLAIMS,
    BOUND_CLAIMS_TYPE,
    USER_CLAIM,
    USER_CLAIM_POINTER,
    GROUPS_CLAIM,
    CLAIM_MAPPINGS,
    CLOCK_SKEW_LEEWAY,
    EXPIRATION_LEEWAY,
    NOT_BEFORE_LEEWAY,
    REDIRECT_URIS,
    SCOPES,
    MAX_AGE,
    VERBOSE_LOGGING,
    OLD_NUM_USES,
];

pub(super) const UNSUPPORTED: &[Unsupported] = &[
    token_fields::ALIAS_METADATA,
    token_fields::STRICTLY_BIND_IP,
    Unsupported::rejected(
        &["callback_mode"],
        "the direct and device flows are not implemented",
    )
    .with_default("client"),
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
    Unsupported::ignored(&["poll_interval"]).with_default("0"),
];

/// A stored role.
#[derive(prost::Message)]
pub(super) struct Role {
    /// Whether `role_type` is `jwt`.
    #[prost(bool, tag = "1")]
    pub is_for_jwt: bool,
    #[prost(string, repeated, tag = "2")]
    pub bound_audiences: Vec<String>,
    #[prost(string, tag = "3")]
    pub bound_subject: String,
    /// A JSON object, or empty.
    #[prost(string, tag = "4")]
    bound_claims_json: String,
    /// Whether `bound_claims_type` is `glob`.
    #[prost(bool, tag = "5")]
    pub uses_globs: bool,
    #[prost(string, tag = "6")]
    pub user_claim: String,
    #[prost(bool, tag = "7")]
    pub user_claim_json_pointer: bool,
    #[prost(string, tag = "8")]
    pub groups_claim: String,
    #[prost(btree_map = "string, string", tag = "9")]
    pub claim_mappings: BTreeMap<String, String>,
    #[prost(sint64, tag = "10")]
    pub clock_skew_leeway_s: i64,
    #[prost(sint64, tag = "11")]
    pub expiration_leeway_s: i64,
    #[prost(sint64, tag = "12")]
    pub not_before_leeway_s: i64,
    #[prost(string, repeated, tag = "13")]
    pub redirect_uris: Vec<String>,
    #[prost(string, repeated, tag = "14")]
    pub scopes: Vec<String>,
    #[prost(uint64, tag = "15")]
    pub max_age_s: u64,
    #[prost(bool, tag = "16")]
    verbose_logging: bool,
    #[prost(message, required, tag = "17")]
    pub token: TokenFields,
}

impl Record for Role {
    const KIND: u8 = 1;
}

impl Role {
    /// Returns `bound_claims`.
    pub fn bound_claims(&self) -> Result<Map<String, Value>, RequestError> {
        if self.bound_claims_json.is_empty() {
            return Ok(Map::new());
        }
        let table = BackendRows::NAME;
        serde_json::from_str(&self.bound_claims_json)
            .map_err(|_| ReadError::Malformed { table }.into())
    }

    /// Updates the fields that the request contains.
    fn update(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        for (field, stored, value_if_true) in [
            (&ROLE_TYPE, &mut self.is_for_jwt, JWT),
            (&BOUND_CLAIMS_TYPE, &mut self.uses_globs, GLOB),
        ] {
            if let Some(choice) = request.text(field)?.filter(|choice| !choice.is_empty()) {
                *stored = choice == value_if_true;
            }
        }
        for (field, stored) in [
            (&SUBJECT, &mut self.bound_subject),
            (&USER_CLAIM, &mut self.user_claim),
            (&GROUPS_CLAIM, &mut self.groups_claim),
        ] {
            if let Some(text) = request.text(field)? {
                *stored = text;
            }
        }
        for (field, stored) in [
            (&AUDIENCES, &mut self.bound_audiences),
            (&REDIRECT_URIS, &mut self.redirect_uris),
            (&SCOPES, &mut self.scopes),
        ] {
            if let Some(list) = request.string_list(field)? {
                *stored = list;
            }
        }
        for (field, stored) in [
            (&USER_CLAIM_POINTER, &mut self.user_claim_json_pointer),
            (&VERBOSE_LOGGING, &mut self.verbose_logging),
        ] {
            *stored = request.boolean(field)?.unwrap_or(*stored);
        }
        for (field, stored) in [
            (&CLOCK_SKEW_LEEWAY, &mut self.clock_skew_leeway_s),
            (&EXPIRATION_LEEWAY, &mut self.expiration_leeway_s),
            (&NOT_BEFORE_LEEWAY, &mut self.not_before_leeway_s),
        ] {
            *stored = signed_seconds(request, field)?.unwrap_or(*stored);
        }
        if let Some(age) = request.duration(&MAX_AGE)? {
            self.max_age_s = age.as_seconds();
        }
        if let Some(object) = request.object(&BOUND_CLAIMS)? {
            self.bound_claims_json = object.to_owned();
        }
        if let Some(mappings) = request.map(&CLAIM_MAPPINGS)? {
            let mappings = mappings.into_iter();
            let mappings = mappings.map(|(claim, key)| (claim, key.unwrap_or_default()));
            self.claim_mappings = mappings.collect();
        }
        self.token.update_num_uses(request, &OLD_NUM_USES)?;
        self.token.update(request)
    }

    /// Rejects invalid values and combinations.
    fn check(&self, name: &str) -> Result<(), RequestError> {
        let invalid =
            |field: Field, problem: &str| Err(RequestError::argument(field.name, problem));
        if self.user_claim.is_empty() {
            return invalid(USER_CLAIM, "a user claim must be defined on the role");
        }
        let Ok(bound_claims) = self.bound_claims() else {
            return invalid(BOUND_CLAIMS, "must be an object");
        };
        for value in bound_claims.values() {
            if self.uses_globs && !items(value).iter().all(Value::is_string) {
                return invalid(BOUND_CLAIMS, "values must be strings if the type is glob");
            }
            let is_scalar = |v: &Value| v.is_string() || v.is_boolean() || v.is_i64() || v.is_u64();
            if value.is_null() || !items(value).iter().all(is_scalar) {
                let problem = "values must be strings, integers, booleans or lists of them; select \
                               a nested claim with a JSON pointer such as /a/b";
                return invalid(BOUND_CLAIMS, problem);
            }
        }
        let mut keys = BTreeSet::from([ROLE_METADATA_KEY]);
        if !self.claim_mappings.values().all(|key| keys.insert(key)) {
            let problem = "each metadata key can be used once, and \"role\" is reserved";
            return invalid(CLAIM_MAPPINGS, problem);
        }
        if let Err(error) = Meta::new(keys.iter().map(|key| (key.to_string(), name.to_owned()))) {
            return invalid(CLAIM_MAPPINGS, &error.to_string());
        }
        if !self.is_for_jwt && self.redirect_uris.is_empty() {
            return invalid(
                REDIRECT_URIS,
                "must be set if role_type is oidc or unspecified",
            );
        }
        let is_unbound = self.bound_audiences.is_empty()
            && self.bound_subject.is_empty()
            && bound_claims.is_empty()
            && self.token.to_params()?.bound_cidrs.is_empty();
        match self.is_for_jwt && is_unbound {
            true => Err(RequestError::invalid(
                "a jwt role must have at least one bound constraint: bound_audiences, \
                 bound_subject, bound_claims or token_bound_cidrs",
            )),
            false => Ok(()),
        }
    }
}

/// Returns a duration field that may be negative.
fn signed_seconds(request: &Request<'_>, field: &Field) -> Result<Option<i64>, RequestError> {
    let seconds = |ttl: Ttl| i64::try_from(ttl.as_seconds()).unwrap_or(i64::MAX);
    if !request.is_negative(field) {
        return Ok(request.duration(field)?.map(seconds));
    }
    let text = request.text(field)?.unwrap_or_default();
    let size = text.trim_start_matches('-').parse().map_or(1, seconds);
    Ok(Some(-size))
}

/// Returns the role's name in the path. Role names are case-insensitive.
fn name(scope: &Scope<'_>) -> String {
    scope.segment("name").to_lowercase()
}

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<Role>(&name(scope))?.is_some())
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Role>()
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = request.get::<Role>(&name(request))?.ok_or(NOT_FOUND)?;
    let bound_claims = Some(role.bound_claims()?).filter(|claims| !claims.is_empty());
    let mappings = Some(&role.claim_mappings).filter(|mappings| !mappings.is_empty());
    let mut data = role.token.to_json();
    for (field, value) in [
        (ROLE_TYPE, json!(if role.is_for_jwt { JWT } else { OIDC })),
        (AUDIENCES, json!(role.bound_audiences)),
        (SUBJECT, json!(role.bound_subject)),
        (BOUND_CLAIMS, json!(bound_claims)),
        (
            BOUND_CLAIMS_TYPE,
            json!(if role.uses_globs { GLOB } else { STRING }),
        ),
        (USER_CLAIM, json!(role.user_claim)),
        (USER_CLAIM_POINTER, json!(role.user_claim_json_pointer)),
        (GROUPS_CLAIM, json!(role.groups_claim)),
        (CLAIM_MAPPINGS, json!(mappings)),
        (CLOCK_SKEW_LEEWAY, json!(role.clock_skew_leeway_s)),
        (EXPIRATION_LEEWAY, json!(role.expiration_leeway_s)),
        (NOT_BEFORE_LEEWAY, json!(role.not_before_leeway_s)),
        (REDIRECT_URIS, json!(role.redirect_uris)),
        (SCOPES, json!(role.scopes)),
        (MAX_AGE, json!(role.max_age_s)),
        (VERBOSE_LOGGING, json!(role.verbose_logging)),
    ] {
        data[field.name] = value;
    }
    Ok(Reply::json(data.to_string()))
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete::<Role>(&name(request));
    Ok(Reply::default())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = name(request);
    let mut role = request.get::<Role>(&name)?.unwrap_or_default();
    role.update(request)?;
    role.check(&name)?;
    request.put(&name, &role)?;
    let mut reply = Reply::default();
    if request.boolean(&VERBOSE_LOGGING)? == Some(true) {
        let warning = "verbose_oidc_logging has no effect: tokens and claims are never logged";
        reply.warnings.push(warning.to_owned());
    }
    Ok(reply)
}
