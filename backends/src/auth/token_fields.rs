//! What the tokens of a user or a role are to be: the fields `token_…`, which all auth methods have. Their
//! records embed [`TokenFields`].

use std::num::NonZeroU32;

use serde_json::{Value, json};
use tenure_core::{
    refusal::Refusal,
    state::{BackendRows, ReadError, Table},
    token::{TokenParams, TokenType},
    types::{Cidrs, PolicySet, Ttl},
};

use crate::{
    fields::{Field, FieldKind},
    request::Request,
    unsupported::Unsupported,
};

const SERVICE: &str = "service";
const BATCH: &str = "batch";
const DEFAULT: &str = "default";

/// How long a token lives, by itself.
pub const TTL: Field = Field::new(
    "token_ttl",
    FieldKind::Duration,
    "How long a token lives; 0: as long as the auth method says.",
);
/// How long it lives at most, by itself.
pub const MAX_TTL: Field = Field::new(
    "token_max_ttl",
    FieldKind::Duration,
    "How long it lives at most, renewals included; 0: as long as the auth method says.",
);
const EXPLICIT_MAX_TTL: Field = Field::new(
    "token_explicit_max_ttl",
    FieldKind::Duration,
    "The same for periodic tokens, too; 0: none.",
);
/// The period, by itself. The second name is the old one.
pub const PERIODS: [Field; 2] = [
    Field::new(
        "token_period",
        FieldKind::Duration,
        "Makes tokens periodic: each renewal gives them this long.",
    ),
    Field::new(
        "period",
        FieldKind::Duration,
        "What token_period was called before.",
    ),
];
const NO_DEFAULT_POLICY: Field = Field::new(
    "token_no_default_policy",
    FieldKind::Bool,
    "Whether tokens go without the policy \"default\".",
);
/// How often a token can be used, by itself.
pub const NUM_USES: Field = Field::new(
    "token_num_uses",
    FieldKind::Number,
    "How often a token can be used; 0: without limit.",
);
const TYPE: Field = Field::new(
    "token_type",
    FieldKind::Choice(&[DEFAULT, SERVICE, BATCH, "default-service", "default-batch"]),
    "Kind of the tokens: \"service\", \"batch\", or \"default\": as the auth method says.",
);
/// Where it can be used, by itself.
pub const BOUND_CIDRS: Field = Field::new(
    "token_bound_cidrs",
    FieldKind::Networks,
    "Networks that one can log in from, and that tokens can be used from; none: all.",
);

// Old names, which count where the new ones aren't there.
const OLD_TTL: Field = Field::new(
    "ttl",
    FieldKind::Duration,
    "What token_ttl was called before.",
);
const OLD_MAX_TTL: Field = Field::new(
    "max_ttl",
    FieldKind::Duration,
    "What token_max_ttl was called before.",
);
const OLD_BOUND_CIDRS: Field = Field::new(
    "bound_cidrs",
    FieldKind::Networks,
    "What token_bound_cidrs was called before.",
);

/// The old name of the uses, which not all methods had: [`TokenFields::change_uses`] reads it.
pub const OLD_NUM_USES: Field = Field::new(
    "num_uses",
    FieldKind::Number,
    "What token_num_uses was called before.",
);

/// The policies, by themselves. The second name is the old one, too.
pub const POLICIES: [Field; 2] = [
    Field::new(
        "token_policies",
        FieldKind::Texts,
        "Policies of the tokens.",
    ),
    Field::new(
        "policies",
        FieldKind::Texts,
        "What token_policies was called before.",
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

/// How many fields describe tokens.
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

/// All of these fields behind the endpoint's own ones; `N` is how many there are together.
pub const fn behind<const N: usize>(own: &[Field]) -> [Field; N] {
    assert!(N == own.len() + FIELDS.len());
    let (mut all, mut at) = ([TTL; N], 0);
    while at < N {
        all[at] = match at < own.len() {
            true => own[at],
            false => FIELDS[at - own.len()],
        };
        at += 1;
    }
    all
}

/// The names of policies that a login may give.
///
/// # Errors
/// One has no name that a policy can have, or it is root.
pub fn policies_of_logins(field: &Field, names: &[String]) -> Result<Vec<String>, Refusal> {
    let policies = PolicySet::parse(names.iter().map(String::as_str));
    let policies = policies.map_err(|error| Refusal::argument(field.name, error))?;
    match policies.is_root() {
        true => Err(Refusal::argument(field.name, "a login gives no root token")),
        false => Ok(policies
            .iter()
            .map(|name| name.as_str().to_owned())
            .collect()),
    }
}

/// What was said in these fields. A time of 0 says nothing.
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
    /// Empty: as the mount says.
    #[prost(string, tag = "8")]
    token_type: String,
    #[prost(string, repeated, tag = "9")]
    bound_cidrs: Vec<String>,
}

impl TokenFields {
    /// Takes over what a request holds; the rest stays.
    ///
    /// # Errors
    /// A field is wrong, or two don't go together.
    pub fn change(&mut self, request: &Request<'_>) -> Result<(), Refusal> {
        // What comes later counts.
        for (fields, kept) in [
            (&[OLD_TTL, TTL][..], &mut self.ttl_s),
            (&[OLD_MAX_TTL, MAX_TTL], &mut self.max_ttl_s),
            (&[EXPLICIT_MAX_TTL], &mut self.explicit_max_ttl_s),
            (&[PERIODS[1], PERIODS[0]], &mut self.period_s),
        ] {
            for field in fields {
                if let Some(ttl) = request.duration(field)? {
                    *kept = ttl.as_seconds();
                }
            }
        }
        if let Some(refuse) = request.boolean(&NO_DEFAULT_POLICY)? {
            self.no_default_policy = refuse;
        }
        self.change_uses(request, &NUM_USES)?;
        if let Some(kind) = request.text(&TYPE)? {
            // There is nothing else that a login could ask for.
            let kind = kind.strip_prefix("default-").unwrap_or(&kind);
            self.token_type = match kind == DEFAULT {
                true => String::new(),
                false => kind.to_owned(),
            };
        }
        for field in [&OLD_BOUND_CIDRS, &BOUND_CIDRS] {
            if let Some(networks) = request.networks(field)? {
                self.bound_cidrs = networks.texts().collect();
            }
        }
        self.change_policies(request)?;
        self.check()
    }

    /// Takes over the number of uses by one of its names. The old one is to be read before [`Self::change`], because
    /// the new one counts more.
    ///
    /// # Errors
    /// It is wrong.
    pub fn change_uses(&mut self, request: &Request<'_>, field: &Field) -> Result<(), Refusal> {
        if let Some(uses) = request.number(field)? {
            let uses = u32::try_from(uses);
            self.num_uses = uses.map_err(|_| Refusal::argument(field.name, "too many"))?;
        }
        Ok(())
    }

    /// Takes over the policies alone.
    ///
    /// # Errors
    /// One has no name that a policy can have, or it is root.
    pub fn change_policies(&mut self, request: &Request<'_>) -> Result<(), Refusal> {
        for field in &POLICIES {
            let Some(names) = request.texts(field)? else {
                continue;
            };
            self.policies = policies_of_logins(field, &names)?;
            break;
        }
        Ok(())
    }

    fn check(&self) -> Result<(), Refusal> {
        let (field, problem) = match self {
            _ if self.max_ttl_s > 0 && self.ttl_s > self.max_ttl_s => {
                (TTL, "longer than token_max_ttl")
            }
            _ if self.token_type == BATCH && self.period_s > 0 => {
                (TYPE, "a batch token can't be periodic")
            }
            _ if self.token_type == BATCH && self.num_uses > 0 => {
                (TYPE, "the uses of a batch token can't be limited")
            }
            _ => return Ok(()),
        };
        Err(Refusal::argument(field.name, problem))
    }

    /// What a token is to be.
    ///
    /// # Errors
    /// The record is of a newer version.
    pub fn terms(&self) -> Result<TokenParams, Refusal> {
        let unknown = || ReadError::Malformed {
            table: BackendRows::NAME,
        };
        let time = |seconds| match Ttl::from_seconds(seconds) {
            Ok(ttl) => Ok(Some(ttl)),
            Err(_) => Err(unknown()),
        };
        let policies = PolicySet::parse(self.policies.iter().map(String::as_str));
        let bound_cidrs = Cidrs::parse(self.bound_cidrs.iter().map(String::as_str));
        Ok(TokenParams {
            policies: policies.map_err(|_| unknown())?,
            no_default_policy: self.no_default_policy,
            ttl: time(self.ttl_s)?,
            max_ttl: time(self.max_ttl_s)?,
            explicit_max_ttl: time(self.explicit_max_ttl_s)?,
            period: time(self.period_s)?,
            num_uses: NonZeroU32::new(self.num_uses),
            token_type: match self.token_type.as_str() {
                "" => None,
                SERVICE => Some(TokenType::Service),
                BATCH => Some(TokenType::Batch),
                _ => return Err(unknown().into()),
            },
            bound_cidrs: bound_cidrs.map_err(|_| unknown())?,
            ..TokenParams::default()
        })
    }

    /// The fields, as a read shows them.
    pub fn shown(&self) -> Value {
        json!({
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
        })
    }
}
