//! Stored transit keys. Each version has its own record, so the amount that a request reads does
//! not grow with the number of versions.

use std::collections::BTreeMap;

use tenure_core::{
    request_error::RequestError,
    state::{BackendRows, ReadError, Table},
    token::ErrorKind,
    types::{
        UnixMillis,
        text::{join_lines, trim},
    },
};

use super::{
    key_type::{KeyType, TYPES},
    material::Material,
};
use crate::{
    Comparison,
    declare::record,
    fields::Field,
    limits::TRANSIT_VERSION_COUNT_MAX,
    records::Record,
    request::{Request, Scope},
};

const AUTO_ROTATE_SECONDS_MIN: u64 = 3_600;

record! {
    /// A key's settings, without its versions. Versions are numbered from 1.
    #[derive(Clone)]
    pub(super) struct Key {
        /// Whether to derive a separate key for each context.
        #[prost(bool, tag = 2)]
        pub derived: bool = Bool;
        /// Whether equal plaintexts with the same context produce equal ciphertexts. Requires
        /// `derived`.
        #[prost(bool, tag = 3)]
        pub convergent: bool = Bool.named("convergent_encryption"), omit_if_empty();
        /// Whether the key can be exported. Once enabled, this cannot be disabled.
        #[prost(bool, tag = 4)]
        pub exportable: bool = Bool.restricts();
        /// Whether plaintext backups of the key are allowed. Once enabled, this cannot be disabled.
        #[prost(bool, tag = 5)]
        pub allow_plaintext_backup: bool = Bool.restricts();
        /// Whether the key can be deleted.
        #[prost(bool, tag = 6)]
        pub deletion_allowed: bool = Bool.restricts();
        /// Oldest key version to keep. Older versions are permanently deleted.
        #[prost(uint32, tag = 8)]
        pub min_available: u32 = Number.named("min_available_version");
        /// Oldest key version that can decrypt and verify.
        #[prost(uint32, tag = 9)]
        pub min_decryption: u32 = Number.named("min_decryption_version").restricts();
        /// Oldest key version that can encrypt and sign. If 0, the latest version is the default
        /// and older ones can be requested.
        #[prost(uint32, tag = 10)]
        pub min_encryption: u32 = Number.named("min_encryption_version").restricts();
        /// Interval between automatic rotations. Must be at least one hour, or 0 to disable them.
        #[prost(uint64, tag = 11)]
        pub auto_rotate_s: u64 = Duration.named("auto_rotate_period"), check(check_period);
        /// Key size in bytes, from 32 to 512. Required for type hmac, and invalid for other types.
        #[prost(uint32, tag = 13)]
        pub key_bytes: u32 = Number.named("key_size"), omit_if_empty();
    }
    inputs {
        /// Key type: aes256-gcm96, aes128-gcm96, chacha20-poly1305, xchacha20-poly1305, ed25519,
        /// ecdsa-p256, ecdsa-p384, ecdsa-p521, rsa-2048, rsa-3072, rsa-4096 or hmac.
        key_type = Choice(&TYPES).named("type").default(r#""aes256-gcm96""#);
    }
    internal {
        #[prost(enumeration = "KeyType", tag = 1)]
        pub key_type: i32;
        #[prost(uint32, tag = 7)]
        pub latest: u32;
        /// When the latest version was created.
        #[prost(uint64, tag = 12)]
        pub rotated_ms: u64;
        /// Whether the latest version was imported.
        #[prost(bool, tag = 14)]
        pub imported: bool;
        /// Whether the key was imported without `allow_rotation`. Needs cluster version 10.
        #[prost(bool, tag = 15)]
        pub rotation_disallowed: bool;
    }
}

fn check_period(field: &Field, seconds: u64) -> Result<u64, RequestError> {
    if (1..AUTO_ROTATE_SECONDS_MIN).contains(&seconds) {
        let problem = "must be 0 to disable, or at least an hour";
        return Err(RequestError::argument(field.name, problem));
    }
    Ok(seconds)
}

/// How policies compare a ciphertext, a signature or an HMAC.
pub(super) const VERSIONED: Comparison = Comparison::Converted(|text| match split_prefix(text) {
    Ok((version, rest)) => format!("vault:v{version}:{}", *join_lines(rest)),
    Err(_) => text.to_owned(),
});

/// Splits `vault:v1:…` into the key version and the base64 text.
pub(crate) fn split_prefix(text: &str) -> Result<(u32, &str), &'static str> {
    let rest = trim(text).strip_prefix("vault:v").ok_or("no prefix")?;
    let (version, rest) = rest.split_once(':').ok_or("no version")?;
    let version = version.parse::<u32>();
    let version = version.map_err(|_| "version number could not be decoded")?;
    // The earliest ciphertexts numbered versions from 0.
    Ok((version.max(1), rest))
}

impl Record for Key {
    const KIND: u8 = 0;
}

/// A version of a key.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
pub(super) struct Version {
    #[prost(uint64, tag = "1")]
    pub created_ms: u64,
    #[prost(message, required, tag = "2")]
    pub material: Material,
}

impl Record for Version {
    const KIND: u8 = 1;
}

/// An index record for a key with automatic rotation.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct AutoRotated {}

impl Record for AutoRotated {
    const KIND: u8 = 3;
}

/// Returns a version's record name. It is unambiguous because key names contain no slash.
fn version_name(key: &str, number: u32) -> String {
    format!("{key}/{number}")
}

/// Returns the error for missing key material.
pub(super) fn key_not_found() -> RequestError {
    RequestError::invalid("encryption key not found")
}

/// Returns the error for a request that names no existing key.
pub(super) fn no_such_key(scope: &Scope<'_>) -> RequestError {
    let name = scope.segment("name");
    RequestError::invalid(format!(
        "encryption key not found: no key is named {name:?}"
    ))
}

impl Key {
    /// Returns the key's type, or an error if this server version does not recognize it.
    pub fn checked_type(&self) -> Result<KeyType, RequestError> {
        let message = "this node does not support the key's type; the key was created by a newer \
             server version";
        let unknown_type_error =
            RequestError::new(ErrorKind::Unimplemented, "UNSUPPORTED_OPERATION", message);
        KeyType::try_from(self.key_type).map_err(|_| unknown_type_error)
    }

    /// Returns the oldest stored version.
    pub fn oldest(&self) -> u32 {
        self.min_available.max(1)
    }

    /// Returns the oldest version that may decrypt or verify.
    pub fn oldest_readable(&self) -> u32 {
        self.min_decryption.max(self.oldest())
    }

    /// Returns the version to encrypt or sign with. `None` and 0 select the latest.
    pub fn version_to_use(&self, requested: Option<u64>) -> Result<u32, RequestError> {
        let invalid = |problem| Err(RequestError::argument("key_version", problem));
        let requested = u32::try_from(requested.unwrap_or(0)).unwrap_or(u32::MAX);
        match requested {
            0 => Ok(self.latest),
            version if version > self.latest => invalid("is higher than the latest key version"),
            // Never encrypt with a version that could not decrypt the result.
            version if version < self.min_encryption.max(self.oldest_readable()) => {
                invalid("is less than the minimum encryption key version")
            }
            version => Ok(version),
        }
    }

    /// Splits a `vault:v1:…` string into its version and payload, and checks that the version may
    /// still be used.
    pub fn split_version<'t>(
        &self,
        text: &'t str,
        input_kind: &str,
    ) -> Result<(u32, &'t str), RequestError> {
        let invalid =
            |problem: &str| RequestError::invalid(format!("invalid {input_kind}: {problem}"));
        let (version, rest) = split_prefix(text).map_err(invalid)?;
        if version > self.latest {
            return Err(invalid("version is too new"));
        }
        if version < self.oldest_readable() {
            let message = "ciphertext or signature version is disallowed by policy (too old)";
            return Err(RequestError::invalid(message));
        }
        Ok((version, rest))
    }

    /// Returns whether automatic rotation is due.
    pub fn is_due(&self, now: UnixMillis) -> bool {
        let period_ms = self.auto_rotate_s.saturating_mul(1_000);
        // A restored key can have a period although it may not rotate.
        !self.rotation_disallowed
            && period_ms > 0
            && now.get() >= self.rotated_ms.saturating_add(period_ms)
    }

    /// Rejects a rotation period for a key that may not rotate.
    pub fn check_auto_rotation(&self) -> Result<(), RequestError> {
        if self.rotation_disallowed && self.auto_rotate_s > 0 {
            return Err(RequestError::argument(
                Self::FIELD.auto_rotate_s.name,
                "must be 0 for a key that is imported without allow_rotation",
            ));
        }
        Ok(())
    }

    /// Returns whether the key has the maximum number of versions.
    pub fn is_full(&self) -> bool {
        self.latest.saturating_sub(self.oldest()) >= TRANSIT_VERSION_COUNT_MAX - 1
    }
}

/// A key in use by a request, with a cache of the versions that the request has read or created.
pub(super) struct LoadedKey {
    pub name: String,
    pub key: Key,
    versions: BTreeMap<u32, Version>,
}

impl LoadedKey {
    /// Returns the key that the path names.
    pub fn find(scope: &Scope<'_>) -> Result<Option<Self>, RequestError> {
        let name = scope.segment("name").to_owned();
        let key = scope.get::<Key>(&name)?;
        Ok(key.map(|key| Self::new(name, key)))
    }

    /// Like [`Self::find`], but a missing key is an error.
    pub fn require(scope: &Scope<'_>) -> Result<Self, RequestError> {
        Self::find(scope)?.ok_or_else(|| no_such_key(scope))
    }

    pub fn new(name: String, key: Key) -> Self {
        let versions = BTreeMap::new();
        Self {
            name,
            key,
            versions,
        }
    }

    /// Writes the key and updates its automatic rotation index record.
    pub fn save(&self, request: &mut Request<'_>) -> Result<(), RequestError> {
        match self.key.auto_rotate_s {
            0 => request.delete::<AutoRotated>(&self.name),
            _ => request.put(&self.name, &AutoRotated {})?,
        }
        request.put(&self.name, &self.key)
    }

    /// Generates the next version, which may be the first.
    pub fn rotate(&mut self, request: &mut Request<'_>) -> Result<(), RequestError> {
        self.key.checked_type()?;
        if self.key.rotation_disallowed {
            return Err(RequestError::invalid(format!(
                "imported key {} does not allow rotation, because it was imported without \
                 allow_rotation; add a version with import_version",
                self.name
            )));
        }

        let material = Material::new(request, &self.name, &self.key)?;
        self.key.imported = false;
        self.add(request, material)
    }

    /// Adds a version with the given material.
    pub fn add(
        &mut self,
        request: &mut Request<'_>,
        material: Material,
    ) -> Result<(), RequestError> {
        if self.key.is_full() {
            let message = format!(
                "the key has the maximum of {TRANSIT_VERSION_COUNT_MAX} versions; trim it first"
            );
            return Err(RequestError::invalid(message));
        }
        let created_ms = request.context.now.get();
        self.key.latest = self.key.latest.saturating_add(1);
        self.key.min_decryption = self.key.min_decryption.max(1);
        self.key.rotated_ms = created_ms;
        let version = Version {
            created_ms,
            material,
        };
        self.put_version(request, self.key.latest, version)?;
        self.save(request)
    }

    /// Writes a version record.
    pub fn put_version(
        &mut self,
        request: &mut Request<'_>,
        number: u32,
        version: Version,
    ) -> Result<(), RequestError> {
        request.put(&version_name(&self.name, number), &version)?;
        self.versions.insert(number, version);
        Ok(())
    }

    /// Deletes the versions below `before`.
    pub fn trim(&mut self, request: &mut Request<'_>, before: u32) {
        for number in self.key.oldest()..before {
            request.delete::<Version>(&version_name(&self.name, number));
        }
    }

    /// Returns a version, which must exist.
    pub fn version(&mut self, scope: &Scope<'_>, number: u32) -> Result<&Version, RequestError> {
        if !self.versions.contains_key(&number) {
            let found = scope.get::<Version>(&version_name(&self.name, number))?;
            let missing = ReadError::Malformed {
                table: BackendRows::NAME,
            };
            self.versions.insert(number, found.ok_or(missing)?);
        }
        self.versions.get(&number).ok_or_else(key_not_found)
    }
}
