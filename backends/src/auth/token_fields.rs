//! The `token_*` fields that all auth methods share. They configure the tokens of a user or role,
//! whose record embeds [`TokenFields`].

use std::num::NonZeroU32;

use serde_json::{Value, json};
use tenure_core::{
    cluster_version::{self, ClusterVersion},
    request_error::RequestError,
    state::{BackendRows, ReadError, Table},
    token::{TokenParams, TokenType},
    types::{AsWritten, Cidrs, PolicySet, Ttl},
};

use crate::{
    fields::{Field, FieldKind},
    request::Request,
    unsupported::Unsupported,
};

const SERVICE: &str = "service";
const BATCH: &str = "batch";
const DEFAULT: &str = "default";

/// The `token_ttl` field.
pub const TTL: Field = Field::new(
    "token_ttl",
    FieldKind::Duration,
    "Initial TTL of issued tokens. If 0, the mount's default TTL applies.",
);
/// The `token_max_ttl` field.
pub const MAX_TTL: Field = Field::new(
    "token_max_ttl",
    FieldKind::Duration,
    "Maximum lifetime of issued tokens, including renewals. If 0, the mount's maximum TTL \
     applies.",
);
const EXPLICIT_MAX_TTL: Field = Field::new(
    "token_explicit_max_ttl",
    FieldKind::Duration,
    "Hard limit on the lifetime of issued tokens, which also applies to periodic tokens. If \
     0, there is none.",
);
/// The `token_period` field and its deprecated name.
pub const PERIODS: [Field; 2] = [
    Field::new(
        "token_period",
        FieldKind::Duration,
        "Period of issued tokens. If set, tokens are periodic, and each renewal resets \
         their TTL to this value.",
    ),
    Field::new(
        "period",
        FieldKind::Duration,
        "Deprecated name of token_period.",
    ),
];
const NO_DEFAULT_POLICY: Field = Field::new(
    "token_no_default_policy",
    FieldKind::Bool,
    "If true, issued tokens do not get the \"default\" policy.",
);
/// The `token_num_uses` field.
pub const NUM_USES: Field = Field::new(
    "token_num_uses",
    FieldKind::Number,
    "Maximum number of times that a token can be used. If 0, uses are unlimited.",
);
const TYPE: Field = Field::new(
    "token_type",
    FieldKind::Choice(&[DEFAULT, SERVICE, BATCH, "default-service", "default-batch"]),
    "Type of issued tokens: \"service\", \"batch\", or \"default\" for the mount's setting.",
);
/// The `token_bound_cidrs` field.
pub const BOUND_CIDRS: Field = Field::new(
    "token_bound_cidrs",
    FieldKind::Networks,
    "CIDR blocks from which clients can log in and use their tokens. If empty, any address \
     is allowed.",
);

// Deprecated names, which apply only if the current name is absent.
const OLD_TTL: Field = Field::new("ttl", FieldKind::Duration, "Deprecated name of token_ttl.");
const OLD_MAX_TTL: Field = Field::new(
    "max_ttl",
    FieldKind::Duration,
    "Deprecated name of token_max_ttl.",
);
const OLD_BOUND_CIDRS: Field = Field::new(
    "bound_cidrs",
    FieldKind::Networks,
    "Deprecated name of token_bound_cidrs.",
);

/// The deprecated name of `token_num_uses`, which only some auth methods accept. Read it with
/// [`TokenFields::update_num_uses`].
pub const OLD_NUM_USES: Field = Field::new(
    "num_uses",
    FieldKind::Number,
    "Deprecated name of token_num_uses.",
);

/// The `token_policies` field and its deprecated name.
pub const POLICIES: [Field; 2] = [
    Field::new(
        "token_policies",
        FieldKind::StringList,
        "Policies to attach to issued tokens.",
    ),
    Field::new(
        "policies",
        FieldKind::StringList,
        "Deprecated name of token_policies.",
    ),
];

/// Vault's metadata for the entity alias. Templated policies can depend on it.
pub const ALIAS_METADATA: Unsupported = Unsupported::rejected(
    &["alias_metadata"],
    "logins do not copy metadata to the entity alias; set custom_metadata on the alias instead",
);
/// OpenBao's binding of a token to the address that logged in.
pub const STRICTLY_BIND_IP: Unsupported = Unsupported::rejected(
    &["token_strictly_bind_ip"],
    "tokens cannot be bound to the login address; use token_bound_cidrs",
)
.with_default("false");

/// Each deprecated name that all auth methods accept, with the name that replaces it.
const DEPRECATED_NAMES: [(Field, Field); 5] = [
    (OLD_TTL, TTL),
    (OLD_MAX_TTL, MAX_TTL),
    (OLD_BOUND_CIDRS, BOUND_CIDRS),
    (PERIODS[1], PERIODS[0]),
    (POLICIES[1], POLICIES[0]),
];

/// The number of token fields.
pub const COUNT: usize = 14;

const FIELDS: [Field; COUNT] = [
    TTL,
    MAX_TTL,
    EXPLICIT_MAX_TTL,
    PERIODS[0],
    PERIODS[1],
    POLICIES[0],
    POLICIES[1],
    NO_DEFAULT_POLICY,
    NUM_USES,
    TYPE,
    BOUND_CIDRS,
    OLD_TTL,
    OLD_MAX_TTL,
    OLD_BOUND_CIDRS,
];

/// Returns the endpoint's own fields followed by the token fields. `N` must be the total count.
pub const fn appended_to<const N: usize>(endpoint_fields: &[Field]) -> [Field; N] {
    assert!(N == endpoint_fields.len() + FIELDS.len());
    let (mut all, mut index) = ([TTL; N], 0);
    while index < N {
        all[index] = match index < endpoint_fields.len() {
            true => endpoint_fields[index],
            false => FIELDS[index - endpoint_fields.len()],
        };
        index += 1;
    }
    all
}

/// Validates the names of policies for login tokens, and returns them as written.
///
/// # Errors
/// Fails if a name is invalid or is `root`.
pub fn parse_login_policies(field: &Field, names: &[String]) -> Result<Vec<String>, RequestError> {
    let policies = AsWritten::policies(names);
    let policies = policies.map_err(|error| RequestError::argument(field.name, error))?;
    match policies.is_root() {
        true => Err(RequestError::argument(
            field.name,
            "auth methods cannot issue root tokens",
        )),
        false => Ok(policies.items().to_vec()),
    }
}

/// The stored values of the token fields. A duration of 0 means unset.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TokenFields {
    #[prost(uint64, tag = "1")]
    ttl_s: u64,
    #[prost(uint64, tag = "2")]
    max_ttl_s: u64,
    #[prost(uint64, tag = "3")]
    explicit_max_ttl_s: u64,
    #[prost(uint64, tag = "4")]
    period_s: u64,
    #[prost(string, repeated, tag = "5")]
    policies: Vec<String>,
    #[prost(bool, tag = "6")]
    no_default_policy: bool,
    #[prost(uint32, tag = "7")]
    num_uses: u32,
    /// If empty, the mount's setting applies.
    #[prost(string, tag = "8")]
    token_type: String,
    #[prost(string, repeated, tag = "9")]
    bound_cidrs: Vec<String>,
    /// The deprecated names under which fields were last written. As in Vault, a read returns those
    /// fields under both names. Empty below cluster version 3.
    #[prost(string, repeated, tag = "10")]
    deprecated_names: Vec<String>,
}

impl TokenFields {
    /// Updates the fields that the request contains. Omitted fields keep their values.
    ///
    /// # Errors
    /// Fails if a field is invalid or two fields conflict.
    pub fn update(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        // Later fields take precedence, so deprecated names come first.
        for (fields, stored) in [
            (&[OLD_TTL, TTL][..], &mut self.ttl_s),
            (&[OLD_MAX_TTL, MAX_TTL], &mut self.max_ttl_s),
            (&[EXPLICIT_MAX_TTL], &mut self.explicit_max_ttl_s),
            (&[PERIODS[1], PERIODS[0]], &mut self.period_s),
        ] {
            for field in fields {
                if let Some(ttl) = request.duration(field)? {
                    *stored = ttl.as_seconds();
                }
            }
        }
        if let Some(no_default) = request.boolean(&NO_DEFAULT_POLICY)? {
            self.no_default_policy = no_default;
        }
        self.update_num_uses(request, &NUM_USES)?;
        if let Some(kind) = request.text(&TYPE)? {
            // A login cannot request a type, so `default-service` and `default-batch` are the same
            // as `service` and `batch`.
            let kind = kind.strip_prefix("default-").unwrap_or(&kind);
            self.token_type = match kind == DEFAULT {
                true => String::new(),
                false => kind.to_owned(),
            };
        }
        for field in [&OLD_BOUND_CIDRS, &BOUND_CIDRS] {
            if let Some(networks) = request.networks(field)? {
                self.bound_cidrs = networks.items().to_vec();
            }
        }
        self.update_policies(request)?;
        for (deprecated, current) in &DEPRECATED_NAMES {
            self.record_name(request, deprecated, current);
        }
        self.check()
    }

    /// Records under which of its two names the request sets a field, if it does.
    fn record_name(&mut self, request: &Request<'_>, deprecated: &Field, current: &Field) {
        let is_set = |field: &Field| request.is_given(field) && !request.is_null(field);
        if is_set(deprecated) || is_set(current) {
            self.deprecated_names.retain(|name| name != deprecated.name);
        }
        if is_set(deprecated)
            && cluster_version::is_at_least(request.context.view, ClusterVersion::V3)
        {
            self.deprecated_names.push(deprecated.name.to_owned());
        }
    }

    /// Updates the use limit from `field`. Read the deprecated name before calling
    /// [`Self::update`], so that the current name takes precedence.
    ///
    /// # Errors
    /// Fails if the value is invalid.
    pub fn update_num_uses(
        &mut self,
        request: &Request<'_>,
        field: &Field,
    ) -> Result<(), RequestError> {
        if let Some(uses) = request.number(field)? {
            let uses = u32::try_from(uses);
            self.num_uses = uses.map_err(|_| RequestError::argument(field.name, "is too large"))?;
        }
        if field.name == OLD_NUM_USES.name {
            self.record_name(request, &OLD_NUM_USES, &NUM_USES);
        }
        Ok(())
    }

    /// Updates the TTL from a deprecated `field` that only one auth method has. Call it before
    /// [`Self::update`], so that the common names take precedence.
    ///
    /// # Errors
    /// Fails if the value is invalid.
    pub fn update_ttl(&mut self, request: &Request<'_>, field: &Field) -> Result<(), RequestError> {
        if let Some(ttl) = request.duration(field)? {
            self.ttl_s = ttl.as_seconds();
        }
        Ok(())
    }

    /// Updates only the policies.
    ///
    /// # Errors
    /// Fails if a name is invalid or is `root`.
    pub fn update_policies(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        for field in &POLICIES {
            let Some(names) = request.string_list(field)? else {
                continue;
            };
            self.policies = parse_login_policies(field, &names)?;
            break;
        }
        self.record_name(request, &POLICIES[1], &POLICIES[0]);
        Ok(())
    }

    fn check(&self) -> Result<(), RequestError> {
        let (field, problem) = match self {
            _ if self.max_ttl_s > 0 && self.ttl_s > self.max_ttl_s => {
                (TTL, "must not exceed token_max_ttl")
            }
            _ if self.token_type == BATCH && self.period_s > 0 => {
                (TYPE, "batch tokens cannot be periodic")
            }
            _ if self.token_type == BATCH && self.num_uses > 0 => {
                (TYPE, "batch tokens cannot have a use limit")
            }
            _ => return Ok(()),
        };
        Err(RequestError::argument(field.name, problem))
    }

    /// Returns the settings for a new token.
    ///
    /// # Errors
    /// Fails if the record holds a value that this version does not recognize.
    pub fn to_params(&self) -> Result<TokenParams, RequestError> {
        let malformed = || ReadError::Malformed {
            table: BackendRows::NAME,
        };
        let to_ttl = |seconds| match Ttl::from_seconds(seconds) {
            Ok(ttl) => Ok(Some(ttl)),
            Err(_) => Err(malformed()),
        };
        let policies = PolicySet::parse(self.policies.iter().map(String::as_str));
        let bound_cidrs = Cidrs::parse(self.bound_cidrs.iter().map(String::as_str));
        Ok(TokenParams {
            policies: policies.map_err(|_| malformed())?,
            no_default_policy: self.no_default_policy,
            ttl: to_ttl(self.ttl_s)?,
            max_ttl: to_ttl(self.max_ttl_s)?,
            explicit_max_ttl: to_ttl(self.explicit_max_ttl_s)?,
            period: to_ttl(self.period_s)?,
            num_uses: NonZeroU32::new(self.num_uses),
            token_type: match self.token_type.as_str() {
                "" => None,
                SERVICE => Some(TokenType::Service),
                BATCH => Some(TokenType::Batch),
                _ => return Err(malformed().into()),
            },
            bound_cidrs: bound_cidrs.map_err(|_| malformed())?,
            ..TokenParams::default()
        })
    }

    /// Returns the fields as they appear in a read response.
    pub fn to_json(&self) -> Value {
        let mut data = json!({
            "token_bound_cidrs": self.bound_cidrs,
            "token_explicit_max_ttl": self.explicit_max_ttl_s,
            "token_max_ttl": self.max_ttl_s,
            "token_no_default_policy": self.no_default_policy,
            "token_num_uses": self.num_uses,
            "token_period": self.period_s,
            "token_policies": self.policies,
            "token_ttl": self.ttl_s,
            "token_type": match self.token_type.as_str() {
                "" => DEFAULT,
                kind => kind,
            },
        });
        for (deprecated, current) in DEPRECATED_NAMES.iter().chain(&[(OLD_NUM_USES, NUM_USES)]) {
            if self
                .deprecated_names
                .iter()
                .any(|name| name == deprecated.name)
            {
                data[deprecated.name] = data[current.name].clone();
            }
        }
        data
    }
}
