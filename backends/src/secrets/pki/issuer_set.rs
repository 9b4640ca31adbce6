//! Changes to a mount's issuers and keys. They are made in memory and saved together, because one
//! change can affect the chain or key of any issuer.

use std::collections::BTreeMap;

use tenure_core::{request_error::RequestError, types::RecordId};

use super::{
    certificate::Certificate,
    private_key::KeyPair,
    public_key::PublicKey,
    store::{Config, DEFAULT, Issuer, MALFORMED},
};
use crate::{
    declare::Declared,
    limits::{PKI_ISSUERS_MAX, PKI_REFERENCE_BYTES_MAX},
    request::{Request, Scope},
};

pub(super) struct IssuerSet {
    pub config: Config,
    pub issuers: BTreeMap<String, Issuer>,
    pub keys: BTreeMap<String, KeyPair>,
    stored_config: Config,
    stored_issuers: BTreeMap<String, Issuer>,
}

/// The ID of an issuer or key that was added, or that the mount already had.
pub(super) struct Added {
    pub id: String,
    pub is_new: bool,
}

impl IssuerSet {
    pub fn load(scope: &Scope<'_>) -> Result<Self, RequestError> {
        let config = Config::load(scope)?;
        let issuers: BTreeMap<_, _> = config
            .all_issuers(scope)?
            .into_iter()
            .map(|issuer| (issuer.id.clone(), issuer))
            .collect();
        let mut keys = BTreeMap::new();
        for id in config.keys.keys() {
            keys.insert(id.clone(), scope.get(id)?.ok_or(MALFORMED)?);
        }
        Ok(Self {
            stored_config: config.clone(),
            stored_issuers: issuers.clone(),
            config,
            issuers,
            keys,
        })
    }

    /// Adds a key without a name, and gives it to the issuers that certify it.
    pub fn add_key(
        &mut self,
        request: &mut Request<'_>,
        key: &KeyPair,
    ) -> Result<Added, RequestError> {
        if let Some(id) = self.key_id(&key.public) {
            return Ok(Added { id, is_new: false });
        }
        let id = new_id(request, &mut self.config.keys, "keys")?;
        self.keys.insert(id.clone(), key.clone());
        if self.config.default_key.is_empty() {
            self.config.default_key.clone_from(&id);
        }
        for issuer in self.issuers.values_mut() {
            if issuer.key_id.is_empty() && is_same_key(issuer.parse()?.public_key, &key.public) {
                issuer.key_id.clone_from(&id);
                if self.config.default_issuer.is_empty() {
                    self.config.default_issuer.clone_from(&issuer.id);
                }
            }
        }
        Ok(Added { id, is_new: true })
    }

    fn key_id(&self, public_key: &[u8]) -> Option<String> {
        self.keys
            .iter()
            .find(|(_, key)| is_same_key(&key.public, public_key))
            .map(|(id, _)| id.clone())
    }

    /// Adds a valid CA certificate as an issuer without a name. The first issuer that has a key
    /// becomes the default.
    pub fn add_issuer(
        &mut self,
        request: &mut Request<'_>,
        der: &[u8],
    ) -> Result<Added, RequestError> {
        if let Some(issuer) = self
            .issuers
            .values()
            .find(|issuer| issuer.certificate == der)
        {
            let id = issuer.id.clone();
            return Ok(Added { id, is_new: false });
        }

        let certificate = Certificate::parse(der).ok_or(MALFORMED)?;
        let id = new_id(request, &mut self.config.issuers, "issuers")?;
        let mut issuer = Issuer {
            id: id.clone(),
            certificate: der.to_vec(),
            key_id: self.key_id(certificate.public_key).unwrap_or_default(),
            issues_certificates: true,
            signs_crls: certificate.may_sign_crls(),
            signs_ocsp: true,
            ..Issuer::with_defaults()
        };

        for other in self.issuers.values_mut() {
            let other_certificate = other.parse()?;
            if is_parent(&other_certificate, &certificate) {
                issuer.parents.push(other.id.clone());
            }
            if is_parent(&certificate, &other_certificate) {
                other.parents.push(id.clone());
            }
        }

        if self.config.default_issuer.is_empty() && !issuer.key_id.is_empty() {
            self.config.default_issuer.clone_from(&id);
        }
        self.issuers.insert(id.clone(), issuer);
        Ok(Added { id, is_new: true })
    }

    pub fn remove_issuer(&mut self, id: &str) {
        self.issuers.remove(id);
        self.config.issuers.remove(id);
        if self.config.default_issuer == id {
            self.config.default_issuer.clear();
        }
        for issuer in self.issuers.values_mut() {
            issuer.parents.retain(|other| other != id);
            issuer.manual_chain.retain(|other| other != id);
        }
    }

    pub fn remove_key(&mut self, id: &str) {
        self.keys.remove(id);
        self.config.keys.remove(id);
        if self.config.default_key == id {
            self.config.default_key.clear();
        }
    }

    /// Returns the other issuers in an issuer's chain, nearest first. With cross-signed CAs, this
    /// includes every path to a root. A manual chain is followed, and not extended.
    fn chain(&self, id: &str) -> Vec<String> {
        let mut chain = vec![(id, true)];
        let mut next = 0;
        while let Some(&(id, is_extended)) = chain.get(next) {
            next += 1;
            let Some(issuer) = self.issuers.get(id).filter(|_| is_extended) else {
                continue;
            };

            let is_automatic = issuer.manual_chain.is_empty();
            let parents = if is_automatic {
                &issuer.parents
            } else {
                &issuer.manual_chain
            };
            for parent in parents {
                if !chain.iter().any(|(known, _)| known == parent) {
                    chain.push((parent, is_automatic));
                }
            }
        }

        chain
            .iter()
            .skip(1)
            .map(|(id, _)| (*id).to_owned())
            .collect()
    }

    /// Rebuilds the chains, and writes the records that have changed.
    pub fn save(&mut self, request: &mut Request<'_>) -> Result<(), RequestError> {
        let chains: Vec<_> = self.issuers.keys().map(|id| self.chain(id)).collect();
        for ((id, issuer), chain) in self.issuers.iter_mut().zip(chains) {
            issuer.chain = chain;
            if self.stored_issuers.get(id) != Some(issuer) {
                request.put(id, issuer)?;
            }
        }
        for id in self
            .stored_issuers
            .keys()
            .filter(|id| !self.issuers.contains_key(*id))
        {
            request.delete::<Issuer>(id);
        }

        let stored_keys = &self.stored_config.keys;
        for (id, key) in self
            .keys
            .iter()
            .filter(|(id, _)| !stored_keys.contains_key(*id))
        {
            request.put(id, key)?;
        }
        for id in stored_keys.keys().filter(|id| !self.keys.contains_key(*id)) {
            request.delete::<KeyPair>(id);
        }

        if self.config == self.stored_config {
            Ok(())
        } else {
            self.config.save(request)
        }
    }
}

/// Adds a new ID, with an empty name, to the index of issuers or keys.
fn new_id(
    request: &mut Request<'_>,
    names: &mut BTreeMap<String, String>,
    kind: &str,
) -> Result<String, RequestError> {
    if names.len() >= PKI_ISSUERS_MAX {
        let message =
            format!("a mount can have at most {PKI_ISSUERS_MAX} {kind}; delete unused ones");
        return Err(RequestError::invalid(message));
    }
    let id = RecordId::issue(request.random).to_string();
    names.insert(id.clone(), String::new());
    Ok(id)
}

/// Rejects a name that the issuer or key with this ID cannot have. `id` is empty for a new one.
pub(super) fn check_name(
    names: &BTreeMap<String, String>,
    field: &str,
    (id, name): (&str, &str),
) -> Result<(), RequestError> {
    if name.is_empty() {
        return Ok(());
    }
    if name.eq_ignore_ascii_case(DEFAULT) {
        return Err(RequestError::argument(field, "default is reserved"));
    }

    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.');
    if name.len() > PKI_REFERENCE_BYTES_MAX
        || !name.chars().all(is_allowed)
        || name.trim_matches(['-', '.']) != name
    {
        let problem = format!(
            "must have at most {PKI_REFERENCE_BYTES_MAX} letters, digits, underscores, hyphens and \
             dots, and must not start or end with a hyphen or dot"
        );
        return Err(RequestError::argument(field, problem));
    }

    let is_taken =
        |(other, taken): (&String, &String)| other != id && (taken == name || other == name);
    if names.iter().any(is_taken) {
        return Err(RequestError::argument(field, "the name is already in use"));
    }
    Ok(())
}

/// Compares two SubjectPublicKeyInfo structures, whose algorithm parameters may be encoded
/// differently.
fn is_same_key(one: &[u8], other: &[u8]) -> bool {
    PublicKey::parse(one)
        .zip(PublicKey::parse(other))
        .is_some_and(|(one, other)| one.kind == other.kind && one.bytes == other.bytes)
}

fn is_parent(parent: &Certificate<'_>, child: &Certificate<'_>) -> bool {
    // Clients skip a parent with another key identifier, and this avoids most signature checks.
    let ids = child
        .extensions
        .authority_key_id()
        .zip(parent.extensions.key_id());
    ids.is_none_or(|(wanted, id)| wanted == id) && child.is_issued_by(parent)
}
