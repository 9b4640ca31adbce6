//! AppRole roles: login constraints and token settings.

use tenure_core::{
    random::array,
    request_error::RequestError,
    types::{
        Cidrs,
        limits::{ENTITY_NAME_BYTES_MAX, META_VALUE_BYTES_MAX},
    },
};

use super::secret_id::{SecretId, uuid};
use crate::{
    Comparison,
    auth::token_fields::TokenFields,
    backend::Reply,
    declare::{Declared, record},
    errors::NOT_FOUND,
    fields::Field,
    records::Record,
    request::{Request, Scope},
    secret_bytes::SecretBytes,
    setting::Parsed,
};

const KEY_BYTES: usize = 32;

record! {
    /// A stored role.
    #[derive(Clone)]
    pub(super) struct Role {
        /// Role ID that clients present to log in. Defaults to a random UUID for a new role.
        #[prost(string, tag = 1)]
        pub role_id: String =
            Text.compared_as(Comparison::TRIMMED).secret().write_only(), parse(parse_role_id);
        /// Whether logins require a secret ID. If false, the role must have bound CIDR blocks.
        #[prost(bool, tag = 3)]
        pub bind_secret_id: bool = Bool.default("true").restricts();
        /// CIDR blocks from which clients can log in. If empty, any address is allowed.
        #[prost(string, repeated, tag = 4)]
        secret_id_bound_cidrs: Vec<String> = Networks.legacy(&["bound_cidr_list"]).restricts();
        /// Number of times that each secret ID can be used. If 0, uses are unlimited.
        #[prost(uint64, tag = 5)]
        pub secret_id_num_uses: u64 = Number.restricts();
        /// TTL of each secret ID. If 0, secret IDs do not expire.
        #[prost(uint64, tag = 6)]
        pub secret_id_ttl: u64 = Duration.restricts();
        /// Accepted for compatibility when a role is created. It has no effect, because all secret
        /// IDs are stored in the one cluster.
        #[prost(bool, tag = 7)]
        local_secret_ids: bool = Bool;
    }
    groups {
        #[prost(message, required, tag = 8)]
        pub token: TokenFields;
    }
    internal {
        /// The HMAC key for the role's secret IDs.
        #[prost(message, required, tag = 2)]
        pub key: SecretBytes;
        #[prost(uint64, tag = 9)]
        pub created_ms: u64;
    }
}

fn parse_role_id(request: &Request<'_>, field: &Field) -> Parsed<String> {
    if !request.is_given(field) {
        return Ok(None);
    }
    let id = request.text(field)?.unwrap_or_default().trim().to_owned();
    if !(1..=ENTITY_NAME_BYTES_MAX).contains(&id.len()) || id.chars().any(char::is_control) {
        let problem =
            format!("must be 1 to {ENTITY_NAME_BYTES_MAX} bytes, without control characters");
        return Err(RequestError::argument(field.name, problem));
    }
    Ok(Some(id))
}

impl Record for Role {
    const KIND: u8 = 0;
}

/// The index entry for a role ID. It holds only what a login needs to verify a secret ID.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
pub(super) struct RoleIdEntry {
    #[prost(string, tag = "1")]
    pub role: String,
    #[prost(message, required, tag = "2")]
    pub key: SecretBytes,
    /// Whether the role allows logins without a secret ID.
    #[prost(bool, tag = "3")]
    pub skips_secret_id: bool,
}

impl Record for RoleIdEntry {
    const KIND: u8 = 1;
}

impl RoleIdEntry {
    /// The name of a decoy entry that belongs to no role. Role IDs are never empty.
    const DECOY_NAME: &str = "";
    /// A name that is never stored. Role IDs contain no control characters.
    const ABSENT_NAME: &str = "\n";

    /// Returns the entry for a role ID, or the decoy, and whether the role exists. Either way, one
    /// lookup hits and one misses, so timing does not reveal the result.
    pub fn find(scope: &Scope<'_>, role_id: &str) -> Result<(Self, bool), RequestError> {
        let found = scope.get::<Self>(role_id)?;
        let exists = found.is_some();
        let other = if exists {
            Self::ABSENT_NAME
        } else {
            Self::DECOY_NAME
        };
        let other = scope.get::<Self>(other)?;
        Ok((found.or(other).unwrap_or_else(Self::decoy), exists))
    }

    fn decoy() -> Self {
        Self {
            role: String::new(),
            key: SecretBytes::new(vec![0; KEY_BYTES]),
            skips_secret_id: false,
        }
    }

    /// Stores the decoy entry, if it does not exist yet.
    fn ensure_decoy(request: &mut Request<'_>) -> Result<(), RequestError> {
        match request.get::<Self>(Self::DECOY_NAME)? {
            Some(_) => Ok(()),
            None => request.put(Self::DECOY_NAME, &Self::decoy()),
        }
    }
}

/// Parses the CIDR blocks of a record.
pub(super) fn parse_cidrs(texts: &[String]) -> Result<Cidrs, RequestError> {
    let networks = Cidrs::parse(texts.iter().map(String::as_str));
    let field = Role::FIELD.secret_id_bound_cidrs;
    networks.map_err(|error| RequestError::argument(field.name, error))
}

/// Returns whether a secret ID's CIDR blocks lie within its role's. An empty list inherits the
/// role's blocks.
pub(super) fn is_within(secret_cidrs: &Cidrs, role_cidrs: &Cidrs) -> bool {
    secret_cidrs.is_empty() || role_cidrs.covers(secret_cidrs)
}

impl Role {
    fn new(request: &mut Request<'_>) -> Self {
        Self {
            role_id: uuid(array(request.random)),
            key: SecretBytes::new(array::<KEY_BYTES>(request.random).to_vec()),
            created_ms: request.context.now.get(),
            ..Self::with_defaults()
        }
    }

    /// Returns the CIDR blocks from which clients can log in.
    pub fn bound_cidrs(&self) -> Result<Cidrs, RequestError> {
        parse_cidrs(&self.secret_id_bound_cidrs)
    }

    /// Writes the role and its role ID entry. `old_role_id` is the role ID before the update.
    pub fn save(
        &self,
        request: &mut Request<'_>,
        name: &str,
        old_role_id: Option<&str>,
    ) -> Result<Reply, RequestError> {
        let is_bound = !self.secret_id_bound_cidrs.is_empty()
            || !self.token.to_params()?.bound_cidrs.is_empty();
        if !self.bind_secret_id && !is_bound {
            let problem = "at least one constraint should be enabled on the role: a role without \
                 secret IDs must have bound CIDR blocks";
            return Err(RequestError::argument(
                Self::FIELD.bind_secret_id.name,
                problem,
            ));
        }

        let other = request.get::<RoleIdEntry>(&self.role_id)?;
        if other.is_some_and(|other| other.role != name) {
            return Err(RequestError::argument(
                Self::FIELD.role_id.name,
                "role_id already in use",
            ));
        }

        if let Some(old_role_id) = old_role_id.filter(|old_role_id| *old_role_id != self.role_id) {
            request.delete::<RoleIdEntry>(old_role_id);
        }
        let id = RoleIdEntry {
            role: name.to_owned(),
            key: self.key.clone(),
            skips_secret_id: !self.bind_secret_id,
        };
        request.put(&self.role_id, &id)?;
        RoleIdEntry::ensure_decoy(request)?;
        request.put(name, self)?;
        Ok(Reply::default())
    }
}

pub(super) fn name(scope: &Scope<'_>) -> String {
    scope.name("role_name")
}

pub(super) fn find(scope: &Scope<'_>) -> Result<Option<Role>, RequestError> {
    scope.get(&name(scope))
}

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(find(scope)?.is_some())
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Role>()
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(find(request)?.ok_or(NOT_FOUND)?.to_reply())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = name(request);
    let found = find(request)?;
    let local = Role::FIELD.local_secret_ids;
    if found.is_some() && request.is_given(&local) {
        let problem = "can only be set when the role is created";
        return Err(RequestError::argument(local.name, problem));
    }
    if name.len() > META_VALUE_BYTES_MAX {
        // The role name must fit in token metadata.
        return Err(RequestError::argument("role_name", "is too long"));
    }
    let old_role_id = found.as_ref().map(|role| role.role_id.clone());
    let mut role = found.unwrap_or_else(|| Role::new(request));
    role.update(request)?;
    role.save(request, &name, old_role_id.as_deref())
}

/// Deletes a role and, in the same transaction, all of its secret IDs.
pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = name(request);
    if let Some(role) = find(request)? {
        request.delete::<RoleIdEntry>(&role.role_id);
        request.delete_group::<SecretId>(&name);
        request.delete::<Role>(&name);
    }
    Ok(Reply::default())
}
