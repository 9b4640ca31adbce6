//! The `token_*` fields that all auth methods share. They configure the tokens of a user or role,
//! whose record embeds [`TokenFields`] as a group.

use std::num::NonZeroU32;

use serde_json::{Value, json};
use tenure_core::{
    request_error::RequestError,
    state::{BackendRows, ReadError, Table},
    token::{TokenParams, TokenType},
    types::{AsWritten, Cidrs, PolicySet, Ttl},
};

use crate::{
    Comparison,
    declare::record,
    fields::Field,
    request::Request,
    setting::{Parsed, Setting},
    unsupported::Unsupported,
};

const SERVICE: &str = "service";
const BATCH: &str = "batch";
const DEFAULT: &str = "default";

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

/// Validates the names of policies for login tokens, and returns them as written.
///
/// # Errors
/// Fails if a name is invalid or is `root`, or if there are too many.
pub fn check_login_policies(
    field: &Field,
    names: Vec<String>,
) -> Result<Vec<String>, RequestError> {
    let policies =
        AsWritten::policies(&names).map_err(|error| RequestError::argument(field.name, error))?;

    if policies.is_root() {
        Err(RequestError::argument(
            field.name,
            "auth methods cannot issue root tokens",
        ))
    } else {
        Ok(policies.items().to_vec())
    }
}

record! {
    /// The stored values of the token fields. A duration of 0 means unset.
    #[derive(Clone, PartialEq)]
    pub struct TokenFields {
        /// Initial TTL of issued tokens. If 0, the mount's default TTL applies.
        #[prost(uint64, tag = 1)]
        token_ttl: u64 = Duration.legacy(&["ttl"]);
        /// Maximum lifetime of issued tokens, including renewals. If 0, the mount's maximum TTL
        /// applies.
        #[prost(uint64, tag = 2)]
        token_max_ttl: u64 = Duration.legacy(&["max_ttl"]).restricts();
        /// Hard limit on the lifetime of issued tokens, which also applies to periodic tokens. If
        /// 0, there is none.
        #[prost(uint64, tag = 3)]
        token_explicit_max_ttl: u64 = Duration.restricts();
        /// Period of issued tokens. If set, tokens are periodic, and each renewal resets their TTL
        /// to this value.
        #[prost(uint64, tag = 4)]
        token_period: u64 = Duration.legacy(&["period"]);
        /// Policies to attach to issued tokens.
        #[prost(string, repeated, tag = 5)]
        token_policies: Vec<String> =
            StringList.grants().legacy(&["policies"]), parse(parse_policies);
        /// If true, issued tokens do not get the "default" policy.
        #[prost(bool, tag = 6)]
        token_no_default_policy: bool = Bool.restricts();
        /// Maximum number of times that a token can be used. If 0, uses are unlimited.
        #[prost(uint32, tag = 7)]
        token_num_uses: u32 = Number.restricts();
        /// Type of issued tokens: "service", "batch", or "default" for the mount's setting.
        #[prost(string, tag = 8)]
        token_type: String =
            Choice(&[DEFAULT, SERVICE, BATCH, "default-service", "default-batch"])
                .compared_as(Comparison::Converted(stored_type))
            .default(r#""default""#),
            parse(parse_type),
            show(|kind, _| json!(if kind.is_empty() { DEFAULT } else { kind.as_str() }));
        /// CIDR blocks from which clients can log in and use their tokens. If empty, any address is
        /// allowed.
        #[prost(string, repeated, tag = 9)]
        token_bound_cidrs: Vec<String> = Networks.legacy(&["bound_cidrs"]).restricts();
    }
    internal {
        /// The legacy names under which fields were last written. As in Vault, a read returns those
        /// fields under both names.
        #[prost(string, repeated, tag = 10)]
        legacy_names: Vec<String>;
    }
    check = Self::check;
    respond = Self::add_legacy_names;
}

fn parse_policies(request: &Request<'_>, field: &Field) -> Parsed<Vec<String>> {
    let names = request.string_list(field)?;
    names
        .map(|names| check_login_policies(field, names))
        .transpose()
}

fn parse_type(request: &Request<'_>, field: &Field) -> Parsed<String> {
    Ok(request.text(field)?.as_deref().map(stored_type))
}

/// Returns the stored form of `token_type`, which is empty for the mount's setting.
fn stored_type(kind: &str) -> String {
    // A login cannot request a type, so `default-service` and `default-batch` are the same as
    // `service` and `batch`.
    match kind {
        DEFAULT => String::new(),
        kind => kind.trim_start_matches("default-").to_owned(),
    }
}

impl TokenFields {
    /// Updates the use limit from a `legacy` field that only some auth methods have. Call it before
    /// the update, so that the current name takes precedence.
    ///
    /// # Errors
    /// Fails if the value is invalid.
    pub fn update_num_uses(
        &mut self,
        request: &Request<'_>,
        legacy: &Field,
    ) -> Result<(), RequestError> {
        self.token_num_uses = u32::parse(request, legacy)?.unwrap_or(self.token_num_uses);
        self.record_name(request, &Self::FIELD.token_num_uses, legacy);
        Ok(())
    }

    /// Like [`Self::update_num_uses`], for the TTL.
    ///
    /// # Errors
    /// Fails if the value is invalid.
    pub fn update_ttl(
        &mut self,
        request: &Request<'_>,
        legacy: &Field,
    ) -> Result<(), RequestError> {
        self.token_ttl = u64::parse(request, legacy)?.unwrap_or(self.token_ttl);
        Ok(())
    }

    /// Updates only the policies.
    ///
    /// # Errors
    /// Fails if a name is invalid or is `root`.
    pub fn update_policies(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        let field = request.as_sent(&Self::FIELD.token_policies);
        if let Some(names) = request.string_list(&field)? {
            self.token_policies = check_login_policies(&field, names)?;
        }
        self.record_names(request, &[Self::FIELD.token_policies]);
        Ok(())
    }

    fn record_names(&mut self, request: &Request<'_>, fields: &[Field]) {
        for field in fields {
            for legacy in field.spellings().skip(1) {
                self.record_name(request, field, &legacy);
            }
        }
    }

    /// Records whether the request uses the `legacy` name, if it sets the field at all.
    fn record_name(&mut self, request: &Request<'_>, field: &Field, legacy: &Field) {
        let is_set = |field: &Field| request.is_given(field) && !request.is_null(field);
        if is_set(legacy) || is_set(field) {
            self.legacy_names.retain(|name| name != legacy.name);
        }
        if is_set(legacy) {
            self.legacy_names.push(legacy.name.to_owned());
        }
    }

    fn add_legacy_names(&self, data: &mut Value) {
        for name in &self.legacy_names {
            data[name] = data[format!("token_{name}")].clone();
        }
    }

    fn check(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        let fields = Self::FIELD;
        let renamed = [
            fields.token_ttl,
            fields.token_max_ttl,
            fields.token_bound_cidrs,
            fields.token_period,
            fields.token_policies,
        ];
        self.record_names(request, &renamed);

        let is_batch = self.token_type == BATCH;
        let (field, problem) = if self.token_max_ttl > 0 && self.token_ttl > self.token_max_ttl {
            (fields.token_ttl, "must not exceed token_max_ttl")
        } else if is_batch && self.token_period > 0 {
            (fields.token_type, "batch tokens cannot be periodic")
        } else if is_batch && self.token_num_uses > 0 {
            (fields.token_type, "batch tokens cannot have a use limit")
        } else {
            return Ok(());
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

        let policies = PolicySet::parse(self.token_policies.iter().map(String::as_str));
        let bound_cidrs = Cidrs::parse(self.token_bound_cidrs.iter().map(String::as_str));
        Ok(TokenParams {
            policies: policies.map_err(|_| malformed())?,
            no_default_policy: self.token_no_default_policy,
            ttl: to_ttl(self.token_ttl)?,
            max_ttl: to_ttl(self.token_max_ttl)?,
            explicit_max_ttl: to_ttl(self.token_explicit_max_ttl)?,
            period: to_ttl(self.token_period)?,
            num_uses: NonZeroU32::new(self.token_num_uses),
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
}
