//! Logins that wait for their second factor. They are stored, so that they survive a failover and
//! succeed only once.

use std::{collections::BTreeMap, num::NonZeroU32};

use tenure_core::{
    identity::{EnforcementKey, GroupLookup, MfaConstraints, find_group},
    request_error::RequestError,
    state::{BackendRows, LoginRecord, MountRecord, ReadError, Table},
    token::{Context, TokenParams, TokenType},
    types::{Cidrs, EntityId, Meta, MountId, PolicySet, RecordId, Secret, Ttl, UnixMillis},
};

use super::enforcement;
use crate::{
    backend::Login,
    expiring::Expiring,
    identity::enable_periodic,
    limits::{MFA_PENDING_MS, MFA_PENDING_PER_ENTITY_MAX},
    records::Record,
    request::Request,
    secret_bytes::SecretBytes,
};

/// A stored login. Its record name is its MFA request ID.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub(crate) struct PendingLogin {
    #[prost(uint64, tag = 1)]
    expires_ms: u64,
    #[prost(bytes = "vec", tag = 2)]
    mount: Vec<u8>,
    /// The path of the login request.
    #[prost(string, tag = 3)]
    pub path: String,
    #[prost(string, tag = 4)]
    alias: String,
    /// The ID of the alias's entity.
    #[prost(string, tag = 5)]
    pub entity: String,
    /// The [unique names](EnforcementKey::name_in) of the enforcements that matched.
    #[prost(string, repeated, tag = 6)]
    enforcements: Vec<String>,
    #[prost(message, required, tag = 7)]
    renewal: SecretBytes,
    #[prost(message, required, tag = 8)]
    token: StoredTokenParams,
    /// The warnings of the login request.
    #[prost(string, repeated, tag = 9)]
    pub warnings: Vec<String>,
}

impl Record for PendingLogin {
    const KIND: u8 = 5;
}

impl Expiring for PendingLogin {
    fn expires_at(&self) -> Option<UnixMillis> {
        Some(UnixMillis::new(self.expires_ms))
    }
}

/// The request IDs of an entity's latest logins, oldest first. Its record name is the entity's ID.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub(super) struct PendingIds {
    #[prost(string, repeated, tag = 1)]
    pub ids: Vec<String>,
}

impl Record for PendingIds {
    const KIND: u8 = 6;
}

impl PendingLogin {
    /// Creates the record of a login at `path` of `mount`.
    pub fn new(
        context: Context<'_>,
        mount: &MountRecord,
        path: &str,
        login: &Login,
        entity: EntityId,
        constraints: &MfaConstraints,
        warnings: &[String],
    ) -> Result<Self, ReadError> {
        // A directory can report thousands of groups, of which few have an alias.
        let mut group_aliases = Vec::new();
        for name in login.token_params.group_aliases.iter().flatten() {
            if find_group(context, GroupLookup::Alias(&mount.accessor, name))?.is_some() {
                group_aliases.push(name.clone());
            }
        }

        Ok(Self {
            expires_ms: context.now.saturating_add_ms(MFA_PENDING_MS).get(),
            mount: mount.id.as_bytes().to_vec(),
            path: path.to_owned(),
            alias: login.alias.clone(),
            entity: entity.to_string(),
            enforcements: constraints
                .keys()
                .map(|key| key.name_in(context.namespace()))
                .collect(),
            renewal: SecretBytes::new(login.renewal.clone()),
            token: StoredTokenParams::new(&login.token_params, group_aliases),
            warnings: warnings.to_vec(),
        })
    }

    /// Stores the login, and returns its request ID.
    pub fn store(&self, request: &mut Request<'_>) -> Result<String, RequestError> {
        let id = RecordId::issue(request.random).to_string();
        request.put_expiring(&id, self)?;
        enable_periodic(request)?;

        let mut latest = request.get::<PendingIds>(&self.entity)?.unwrap_or_default();
        if latest.ids.len() >= MFA_PENDING_PER_ENTITY_MAX {
            let oldest_id = latest.ids.remove(0);
            if let Some(oldest) = request.get::<Self>(&oldest_id)? {
                request.delete_expiring(&oldest_id, &oldest)?;
            }
        }

        latest.ids.push(id.clone());
        request.put(&self.entity, &latest)?;
        Ok(id)
    }

    /// Returns the auth method's result, or `None` if the record is malformed.
    pub fn login(&self) -> Option<(LoginRecord, TokenParams)> {
        let login = LoginRecord {
            mount: MountId::from_slice(&self.mount)?,
            alias: self.alias.clone(),
            renewal: Secret::new(self.renewal.expose().to_vec()),
        };

        Some((login, self.token.to_params()?))
    }

    /// Returns the current methods of the enforcements that matched at the time of the login.
    pub fn original_constraints(&self, context: Context<'_>) -> Result<MfaConstraints, ReadError> {
        let mut constraints = MfaConstraints::new();
        for name in &self.enforcements {
            let table = BackendRows::NAME;
            let key = EnforcementKey::parse(name, context.namespace())
                .ok_or(ReadError::Malformed { table })?;

            let all = context.in_namespace(&key.namespace, enforcement::all)?;
            if let Some(enforcement) = all.get(&key.name) {
                constraints.insert(key, enforcement.method_ids.clone());
            }
        }

        Ok(constraints)
    }
}

/// The stored form of [`TokenParams`]. Durations are in seconds.
#[derive(prost::Message)]
#[prost(skip_debug)]
struct StoredTokenParams {
    #[prost(string, tag = 1)]
    display_name: String,
    #[prost(string, repeated, tag = 2)]
    policies: Vec<String>,
    #[prost(bool, tag = 3)]
    no_default_policy: bool,
    #[prost(uint64, optional, tag = 4)]
    ttl: Option<u64>,
    #[prost(uint64, optional, tag = 5)]
    max_ttl: Option<u64>,
    #[prost(uint64, optional, tag = 6)]
    explicit_max_ttl: Option<u64>,
    #[prost(uint64, optional, tag = 7)]
    period: Option<u64>,
    #[prost(uint32, tag = 8)]
    num_uses: u32,
    #[prost(bool, optional, tag = 9)]
    is_batch: Option<bool>,
    #[prost(string, repeated, tag = 10)]
    bound_cidrs: Vec<String>,
    #[prost(bool, tag = 11)]
    login_from_any_address: bool,
    #[prost(btree_map = "string, string", tag = 12)]
    meta: BTreeMap<String, String>,
    #[prost(bool, tag = 13)]
    renewable: bool,
    #[prost(btree_map = "string, string", tag = 14)]
    alias_meta: BTreeMap<String, String>,
    #[prost(string, repeated, tag = 15)]
    group_aliases: Vec<String>,
}

impl StoredTokenParams {
    fn new(params: &TokenParams, group_aliases: Vec<String>) -> Self {
        let policies = params.policies.iter().map(|name| name.as_str().to_owned());
        let entries = |meta: &Meta| {
            meta.iter()
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect()
        };

        Self {
            display_name: params.display_name.clone(),
            policies: policies.collect(),
            no_default_policy: params.no_default_policy,
            ttl: params.ttl.map(Ttl::as_seconds),
            max_ttl: params.max_ttl.map(Ttl::as_seconds),
            explicit_max_ttl: params.explicit_max_ttl.map(Ttl::as_seconds),
            period: params.period.map(Ttl::as_seconds),
            num_uses: params.num_uses.map_or(0, NonZeroU32::get),
            is_batch: params.token_type.map(|kind| kind == TokenType::Batch),
            bound_cidrs: params.bound_cidrs.to_strings().collect(),
            login_from_any_address: params.login_from_any_address,
            meta: entries(&params.meta),
            renewable: params.renewable,
            alias_meta: entries(&params.alias_meta),
            group_aliases,
        }
    }

    fn to_params(&self) -> Option<TokenParams> {
        let ttl = |seconds: Option<u64>| seconds.map(Ttl::from_seconds).transpose().ok();
        let token_type = |is_batch| {
            if is_batch {
                TokenType::Batch
            } else {
                TokenType::Service
            }
        };

        Some(TokenParams {
            display_name: self.display_name.clone(),
            policies: PolicySet::parse(self.policies.iter().map(String::as_str)).ok()?,
            no_default_policy: self.no_default_policy,
            ttl: ttl(self.ttl)?,
            max_ttl: ttl(self.max_ttl)?,
            explicit_max_ttl: ttl(self.explicit_max_ttl)?,
            period: ttl(self.period)?,
            num_uses: NonZeroU32::new(self.num_uses),
            token_type: self.is_batch.map(token_type),
            bound_cidrs: Cidrs::parse(self.bound_cidrs.iter().map(String::as_str)).ok()?,
            login_from_any_address: self.login_from_any_address,
            meta: Meta::new(self.meta.clone()).ok()?,
            renewable: self.renewable,
            alias_meta: Meta::new(self.alias_meta.clone()).ok()?,
            group_aliases: Some(self.group_aliases.clone()),
        })
    }
}
