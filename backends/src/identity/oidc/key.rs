//! Named keys and their rotation. Each version but a key's first is published one rotation before
//! it signs, and stays published until its tokens have expired.

use serde_json::{Value, json};
use tenure_core::request_error::RequestError;

use super::{
    role::roles_using,
    signing_key::{ALGORITHMS, MALFORMED, SigningKey},
};
use crate::{
    backend::{Endpoint, EndpointAuth, Reply, Verb},
    declare::{Declared, record},
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    identity::enable_periodic,
    limits::{
        IDENTITY_KEYS_CACHE_SECONDS_MAX, IDENTITY_KEYS_MAX, IDENTITY_RETENTION_MARGIN_SECONDS,
        IDENTITY_RETIRED_KEYS_MAX, IDENTITY_ROTATION_SECONDS_MIN,
        IDENTITY_VERIFICATION_PERIODS_MAX, IDENTITY_VERSIONS_QUICK_MAX,
    },
    records::Record,
    request::{Request, Scope},
};

/// The key that always exists. It is stored only once it is written or a role uses it.
pub const DEFAULT_KEY: &str = "default";

const RETENTION: Field = Field::new(
    "verification_ttl",
    FieldKind::Duration,
    "How long the replaced version stays published, instead of the key's `verification_ttl`. 0 \
     invalidates its tokens.",
);

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::List,
        "oidc/key",
        list,
        "List the keys that sign identity tokens.",
    ),
    Endpoint::new(
        Verb::Read,
        "oidc/key/{name}",
        read,
        "Read a key's settings.",
    ),
    Endpoint {
        fields: Key::FIELDS,
        exists: Some(exists),
        ..Endpoint::new(
            Verb::Write,
            "oidc/key/{name}",
            write,
            "Create or update a key. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "oidc/key/{name}",
        delete,
        "Delete a key that no role uses. Its tokens can no longer be verified.",
    ),
    Endpoint {
        fields: &[RETENTION],
        ..Endpoint::new(
            Verb::Write,
            "oidc/key/{name}/rotate",
            rotate,
            "Rotate a key now.",
        )
    },
    Endpoint {
        caller: EndpointAuth::Unauthenticated,
        ..Endpoint::new(
            Verb::Read,
            "oidc/.well-known/keys",
            fetch,
            "Fetch the public keys as a JSON Web Key Set.",
        )
    },
];

record! {
    /// A named key. Its times are Unix times in seconds.
    pub(super) struct Key {
        /// Signature algorithm. A change takes effect at the next rotation.
        #[prost(string, tag = 1)]
        algorithm: String = Choice(ALGORITHMS).default(r#""RS256""#);
        /// Time between rotations. At least one minute.
        #[prost(uint64, tag = 2)]
        rotation_period: u64 = Duration.default("86400");
        /// How long a version stays published after its rotation. At most 10 times
        /// `rotation_period`, and at least the `ttl` of the key's roles.
        #[prost(uint64, tag = 3)]
        pub verification_ttl: u64 = Duration.default("86400");
        /// Client IDs of the roles that may use the key, or `*` for all. If empty, no role may.
        #[prost(string, repeated, tag = 4)]
        pub allowed_client_ids: Vec<String> = StringList.grants().restricts();
    }
    internal {
        /// The version that signs, and then the next one. Empty until they are generated.
        #[prost(message, repeated, tag = 5)]
        versions: Vec<SigningKey>;
        #[prost(message, repeated, tag = 6)]
        retired: Vec<RetiredKey>;
        #[prost(uint64, tag = 7)]
        rotates_at: u64;
        /// When the last token expires that was signed before `verification_ttl` was reduced.
        #[prost(uint64, tag = 8)]
        tokens_expire_at: u64;
    }
    check = Self::check;
}

impl Record for Key {
    const KIND: u8 = 1;
}

/// The public part of a version that no longer signs.
#[derive(prost::Message)]
struct RetiredKey {
    #[prost(string, tag = "1")]
    jwk: String,
    #[prost(uint64, tag = "2")]
    expires_at: u64,
}

impl Key {
    pub fn find(scope: &Scope<'_>, name: &str) -> Result<Option<Self>, RequestError> {
        let default = || Self {
            allowed_client_ids: vec!["*".to_owned()],
            ..Self::with_defaults()
        };
        let stored = scope.get(name)?;
        Ok(stored.or_else(|| (name == DEFAULT_KEY).then(default)))
    }

    fn check(&mut self, _: &Request<'_>) -> Result<(), RequestError> {
        if self.rotation_period < IDENTITY_ROTATION_SECONDS_MIN {
            let name = Self::FIELD.rotation_period.name;
            return Err(RequestError::argument(name, "must be at least one minute"));
        }
        let longest = self
            .rotation_period
            .saturating_mul(IDENTITY_VERIFICATION_PERIODS_MAX);
        if self.verification_ttl > longest {
            let problem = "cannot be longer than 10x rotation_period";
            return Err(RequestError::argument(
                Self::FIELD.verification_ttl.name,
                problem,
            ));
        }
        Ok(())
    }

    /// Returns the version that signs.
    pub fn current(&self) -> Result<&SigningKey, RequestError> {
        self.versions.first().ok_or(MALFORMED)
    }

    /// Generates the first two versions, unless the key has them. Returns whether it did.
    pub fn initialize(&mut self, request: &mut Request<'_>) -> Result<bool, RequestError> {
        let is_new = self.versions.is_empty();
        if is_new {
            self.versions = SigningKey::generate(request, &self.algorithm, 2)?;
            self.rotates_at = now(request).saturating_add(self.rotation_period);
            enable_periodic(request)?;
        }
        Ok(is_new)
    }

    /// Returns how long verifiers may cache the key set, so that they have the next version in time.
    fn cache_seconds(&self) -> u32 {
        let half = u32::try_from(self.rotation_period / 2).unwrap_or(u32::MAX);
        half.min(IDENTITY_KEYS_CACHE_SECONDS_MAX)
    }

    /// Retires the current version. It stays published for `retention` seconds, or by default until
    /// its tokens have expired.
    fn rotate(
        &mut self,
        request: &mut Request<'_>,
        retention: Option<u64>,
    ) -> Result<(), RequestError> {
        let now = now(request);
        let expires_at = match retention {
            Some(seconds) => now.saturating_add(seconds),
            None => now
                .saturating_add(self.verification_ttl)
                .max(self.tokens_expire_at)
                .saturating_add(IDENTITY_RETENTION_MARGIN_SECONDS),
        };
        let jwk = self.current()?.jwk()?.to_string();
        self.retired.push(RetiredKey { jwk, expires_at });
        self.retired.retain(|key| key.expires_at > now);
        self.versions.remove(0);
        self.versions
            .extend(SigningKey::generate(request, &self.algorithm, 1)?);
        self.rotates_at = now.saturating_add(self.rotation_period);
        self.tokens_expire_at = 0;
        Ok(())
    }
}

fn now(scope: &Scope<'_>) -> u64 {
    scope.context.now.as_seconds()
}

fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(Key::find(scope, scope.segment("name"))?.is_some())
}

fn names(request: &Request<'_>) -> Result<Vec<String>, RequestError> {
    let mut names: Vec<_> = request
        .all_records::<Key>()?
        .into_iter()
        .map(|(name, _)| name)
        .filter(|name| name != DEFAULT_KEY)
        .chain([DEFAULT_KEY.to_owned()])
        .collect();
    names.sort_unstable();
    Ok(names)
}

fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    // All keys fit in one page, so no page token is valid.
    request.page.start(|_| None::<()>)?;
    Ok(Reply {
        keys: names(request)?,
        ..Reply::default()
    })
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let key = Key::find(request, request.segment("name"))?;
    Ok(key.ok_or(NOT_FOUND)?.to_reply())
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    let now = now(request);
    let stored = Key::find(request, name)?;
    if stored.is_none() && names(request)?.len() >= IDENTITY_KEYS_MAX {
        return Err(RequestError::invalid(format!(
            "there can be at most {IDENTITY_KEYS_MAX} keys; delete one first"
        )));
    }

    let mut key = stored.unwrap_or_else(Key::with_defaults);
    let old_algorithm = key.algorithm.clone();
    let old_ttl = key.verification_ttl;
    // Verifiers can have the current key set for this long.
    let cached_until = now.saturating_add(key.cache_seconds().into());
    key.update(request)?;

    if key.verification_ttl < old_ttl && !key.versions.is_empty() {
        check_role_ttls(request, name, key.verification_ttl)?;
        key.tokens_expire_at = key.tokens_expire_at.max(now.saturating_add(old_ttl));
    }

    let mut reply = Reply::default();
    let is_new = key.initialize(request)?;
    if !is_new && key.algorithm != old_algorithm {
        key.versions.truncate(1);
        key.versions
            .extend(SigningKey::generate(request, &key.algorithm, 1)?);
        key.rotates_at = key.rotates_at.max(cached_until);
        let warning = "the new algorithm is used from the next rotation, so that verifiers can \
                       fetch its key first; rotate the key to use it now";
        reply.warnings.push(warning.to_owned());
    }

    let latest = now.saturating_add(key.rotation_period).max(cached_until);
    key.rotates_at = key.rotates_at.min(latest);
    request.put(name, &key)?;
    Ok(reply)
}

/// Rejects a verification TTL that is shorter than the TTL of a role that uses the key.
fn check_role_ttls(
    request: &Request<'_>,
    key_name: &str,
    verification_ttl: u64,
) -> Result<(), RequestError> {
    let roles = roles_using(request, key_name)?;
    let Some((role, _)) = roles.iter().find(|(_, role)| role.ttl > verification_ttl) else {
        return Ok(());
    };

    let field = Key::FIELD.verification_ttl.name;
    let problem =
        format!("cannot be shorter than the ttl of the role {role:?}; lower that ttl first");
    Err(RequestError::argument(field, problem))
}

fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    if name == DEFAULT_KEY {
        return Err(RequestError::invalid(
            "deletion of key \"default\" not allowed",
        ));
    }
    let roles = roles_using(request, name)?;
    if !roles.is_empty() {
        let roles: Vec<_> = roles.into_iter().map(|(name, _)| name).collect();
        return Err(RequestError::invalid(format!(
            "unable to delete the key because it is currently referenced by these roles: {}",
            roles.join(", ")
        )));
    }
    request.delete::<Key>(name);
    Ok(Reply::default())
}

fn rotate(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    let key = Key::find(request, name)?;
    let mut key = key.ok_or_else(|| RequestError::invalid("no named key found at this path"))?;
    let retention = request.duration(&RETENTION)?.map(|ttl| ttl.as_seconds());
    if !key.initialize(request)? {
        key.rotate(request, retention)?;
    }
    if key.retired.len() > IDENTITY_RETIRED_KEYS_MAX && retention != Some(0) {
        return Err(RequestError::invalid(format!(
            "the key already has {IDENTITY_RETIRED_KEYS_MAX} published earlier versions; wait \
             until one expires, or rotate with verification_ttl=0"
        )));
    }
    request.put(name, &key)?;
    Ok(Reply::default())
}

/// Rotates the keys that are due. Each page rotates one: see [`SigningKey::generate`].
pub(in crate::identity) fn rotate_due(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let after = request.page.after;
    let now = now(request);
    let mut keys = request.all_records::<Key>()?.into_iter();
    let due = keys.find(|(name, key)| name.as_str() > after && key.rotates_at <= now);
    let Some((name, mut key)) = due else {
        return Ok(Reply::default());
    };
    key.rotate(request, None)?;
    request.put(&name, &key)?;
    Ok(Reply {
        next_page: name,
        ..Reply::default()
    })
}

/// Returns the published JSON Web Keys, and how many seconds they may be cached.
pub(super) fn published(request: &Request<'_>) -> Result<(Vec<Value>, u32), RequestError> {
    let keys = request.all_records::<Key>()?;
    let counts = keys
        .iter()
        .map(|(_, key)| key.versions.len() + key.retired.len());
    if counts.sum::<usize>() > IDENTITY_VERSIONS_QUICK_MAX {
        request.begin_slow_plan()?;
    }

    let mut jwks = Vec::new();
    for (_, key) in &keys {
        for version in &key.versions {
            jwks.push(version.jwk()?);
        }
        for retired in key
            .retired
            .iter()
            .filter(|key| key.expires_at > now(request))
        {
            jwks.push(serde_json::from_str(&retired.jwk).map_err(|_| MALFORMED)?);
        }
    }

    // An empty set is not cached, because the first key signs as soon as it has a role.
    let cache_seconds = keys.iter().map(|(_, key)| key.cache_seconds()).min();
    Ok((jwks, cache_seconds.unwrap_or_default()))
}

fn fetch(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let (keys, cache_seconds) = published(request)?;
    let body = json!({ "keys": keys }).to_string().into_bytes();
    Ok(Reply::cacheable("application/json", body, cache_seconds))
}
