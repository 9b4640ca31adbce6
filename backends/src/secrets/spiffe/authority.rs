//! The CAs and the keys that sign JWTs. Each is published before it signs, and stays published until
//! its last identity has expired.

use der::oid::db::rfc4519;
use tenure_core::{
    request_error::RequestError, state::Urgency, token::ErrorKind, types::UnixMillis,
};

use super::{config::Config, name, trust::Trust};
use crate::{
    backend::{Endpoint, Reply, Verb},
    fields::{Field, FieldKind},
    jose::signing_key::SigningKey,
    json,
    limits::SPIFFE_AUTHORITIES_MAX,
    request::Request,
    x509::{
        asn1::{self, PRINTABLE_STRING, SET},
        extension_list::{CERT_AND_CRL_SIGN, ExtensionList},
        name::URI,
        private_key::KeyPair,
        public_key::{Algorithm, Hash, KeyKind},
        template::{DEFAULT_BACKDATE_SECONDS, Template, Validity, new_serial},
    },
};

pub(super) const CA_ALGORITHM: Algorithm = Algorithm::Ecdsa(Hash::Sha256);

/// How many times a verifier can refresh its bundle before a new authority signs.
const NOTICE_IN_REFRESH_HINTS: u64 = 3;

const EXPIRED: RequestError = RequestError::new(
    ErrorKind::FailedPrecondition,
    "AUTHORITY_EXPIRED",
    "the mount has no valid signing key after a long stop or a restore; retry in a minute",
);

const COMPROMISED: Field = Field::new(
    "compromised",
    FieldKind::Bool,
    "Whether to replace every CA and JWT key at once. That invalidates all identities, and calls \
     fail until the services have new ones.",
);

pub(super) const ENDPOINTS: &[Endpoint] = &[Endpoint {
    fields: &[COMPROMISED],
    ..Endpoint::new(
        Verb::Write,
        "rotate",
        rotate,
        "Publish the next CA and JWT key ahead of their schedule.",
    )
}];

/// A CA, or a key that signs JWTs.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub(super) struct Authority {
    #[prost(message, required, tag = "1")]
    pub key: SigningKey,
    /// The self-signed certificate of a CA, in DER.
    #[prost(bytes = "vec", tag = "2")]
    pub certificate: Vec<u8>,
    #[prost(uint64, tag = "3")]
    created_ms: u64,
    #[prost(uint64, tag = "4")]
    signs_from_ms: u64,
    /// When it and all of its identities expire, in Unix seconds.
    #[prost(uint64, tag = "5")]
    expires: u64,
}

impl Authority {
    pub fn remaining_ms(&self, now: UnixMillis) -> u64 {
        (self.expires * 1_000).saturating_sub(now.get())
    }

    /// Returns when an identity that it signs at `now` expires.
    pub fn expiry(&self, now: UnixMillis, ttl: u64) -> u64 {
        now.as_seconds().saturating_add(ttl).min(self.expires)
    }
}

/// Returns the newest authority that may sign. One that is still waiting steps in if no other is
/// left.
pub(super) fn signer(all: &[Authority], now: UnixMillis) -> Result<&Authority, RequestError> {
    let mut valid = all.iter().filter(|one| one.expires > now.as_seconds());
    let active = valid.clone().rfind(|one| one.signs_from_ms <= now.get());
    active.or_else(|| valid.next()).ok_or(EXPIRED)
}

#[derive(Clone, Copy)]
enum Kind {
    X509,
    Jwt,
}

impl Kind {
    const ALL: [Self; 2] = [Self::X509, Self::Jwt];

    fn list(self, trust: &mut Trust) -> &mut Vec<Authority> {
        match self {
            Self::X509 => &mut trust.x509,
            Self::Jwt => &mut trust.jwt,
        }
    }

    /// Returns the seconds for which a new authority is valid. Its successor follows after half.
    fn lifetime(self, config: &Config) -> u64 {
        match self {
            Self::X509 => config.ca_lifetime,
            Self::Jwt => config.key_lifetime * 2,
        }
    }

    fn is_due(self, config: &Config, newest: &Authority, now: UnixMillis) -> bool {
        let own_ms = (newest.expires * 1_000).saturating_sub(newest.created_ms);
        let life_ms = own_ms.min(self.lifetime(config) * 1_000);
        let has_old_algorithm =
            matches!(self, Self::Jwt) && newest.key.algorithm != config.jwt_signing_algorithm;

        has_old_algorithm || now.get() >= newest.created_ms + life_ms / 2
    }

    /// Generates an authority and adds it to `all`. The first one signs at once.
    fn add(
        self,
        request: &mut Request<'_>,
        config: &Config,
        all: &mut Vec<Authority>,
    ) -> Result<(), RequestError> {
        let now = request.context.now;
        let expires = now.as_seconds() + self.lifetime(config);
        let generated = match self {
            Self::X509 => Some(generate_ca(request, config, expires)?),
            Self::Jwt => SigningKey::generate(request, &config.jwt_signing_algorithm, 1)?
                .pop()
                .map(|key| (key, Vec::new())),
        };

        // The notice is cut short if identities would otherwise all expire with the current signer.
        let remaining_ms = signer(all, now).map_or(0, |current| current.remaining_ms(now));
        let notice_ms = NOTICE_IN_REFRESH_HINTS * config.bundle_refresh_hint * 1_000;
        let signs_from_ms = now.get() + notice_ms.min(remaining_ms / 4 * 3);

        all.extend(generated.map(|(key, certificate)| Authority {
            key,
            certificate,
            created_ms: now.get(),
            signs_from_ms,
            expires,
        }));
        Ok(())
    }
}

/// Encodes a distinguished name from the types and values of its attributes.
pub(super) fn subject(attributes: [(der::asn1::ObjectIdentifier, &str); 2]) -> Vec<u8> {
    let parts = attributes.map(|(id, value)| {
        let value = asn1::element(PRINTABLE_STRING, &[value]);
        asn1::element(SET, &[asn1::sequence(&[&asn1::oid(&id), &value])])
    });
    asn1::element(asn1::SEQUENCE, &parts)
}

fn generate_ca(
    request: &mut Request<'_>,
    config: &Config,
    not_after: u64,
) -> Result<(SigningKey, Vec<u8>), RequestError> {
    let pair = KeyPair::generate(request, KeyKind::P256)?;
    let key_id = pair.public_key()?.id();
    // Some verifiers try only the first CA of a name.
    let subject = subject([
        (rfc4519::CN, "Tenure SPIFFE CA"),
        (rfc4519::SERIAL_NUMBER, &hex::encode(&key_id)),
    ]);

    let mut extensions = ExtensionList::default();
    extensions.set_ca(Some(0));
    extensions.set_key_usage(CERT_AND_CRL_SIGN);
    extensions.set_key_id(&key_id);
    extensions.set_alt_names(
        &subject,
        &[asn1::element(URI, &[name::SCHEME, &config.trust_domain])],
    );

    let template = Template {
        serial: new_serial(request),
        subject: &subject,
        public_key: &pair.public,
        validity: Validity {
            not_before: request
                .context
                .now
                .as_seconds()
                .saturating_sub(DEFAULT_BACKDATE_SECONDS),
            not_after,
        },
        extensions,
    };
    let certificate = template.sign(request, &subject, &pair, CA_ALGORITHM)?;
    Ok((SigningKey::new(request, "ES256", pair), certificate))
}

/// Removes the authorities that have no valid identity left. Returns whether there were any.
fn retire(all: &mut Vec<Authority>, now: UnixMillis, identity_life_ms: u64) -> bool {
    let before = all.len();
    let is_settled =
        |one: &Authority| one.signs_from_ms.saturating_add(identity_life_ms) <= now.get();
    all.drain(..all.iter().rposition(is_settled).unwrap_or(0));
    all.retain(|one| one.expires > now.as_seconds());
    all.len() < before
}

fn is_waiting(all: &[Authority], now: UnixMillis) -> bool {
    all.last()
        .is_some_and(|newest| newest.signs_from_ms > now.get())
}

/// Retires and adds the authorities that are due. Returns whether anything changed.
pub(super) fn update(
    request: &mut Request<'_>,
    config: &Config,
    trust: &mut Trust,
) -> Result<bool, RequestError> {
    let now = request.context.now;
    let identity_life_ms = trust.identity_life_ms();

    let mut has_changed = false;
    for kind in Kind::ALL {
        let all = kind.list(trust);
        has_changed |= retire(all, now, identity_life_ms);

        let is_due = all
            .last()
            .is_none_or(|newest| kind.is_due(config, newest, now));
        if is_due && !is_waiting(all, now) && all.len() < SPIFFE_AUTHORITIES_MAX {
            kind.add(request, config, all)?;
            has_changed = true;
        }
    }
    Ok(has_changed)
}

pub(super) fn rotate_due(request: &mut Request<'_>) -> Result<(), RequestError> {
    let mut trust = Trust::load(request)?;
    if let Some(config) = Config::find(request)?
        && update(request, &config, &mut trust)?
    {
        trust.publish(request)?;
    }
    Ok(())
}

fn rotate(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = Config::load(request)?;
    let mut trust = Trust::load(request)?;
    let now = request.context.now;
    let identity_life_ms = trust.identity_life_ms();
    let is_compromised = request.boolean(&COMPROMISED)?.unwrap_or(false);
    if is_compromised {
        request.txn.mark_urgent(Urgency::Revocation);
    }

    for kind in Kind::ALL {
        let all = kind.list(&mut trust);
        if is_compromised {
            all.clear();
        }
        retire(all, now, identity_life_ms);

        // A repeated request finds the authority that the first one added.
        if is_waiting(all, now) {
            continue;
        }
        // One place stays free for the scheduled rotation.
        if all.len() + 1 >= SPIFFE_AUTHORITIES_MAX {
            return Err(RequestError::invalid(format!(
                "the bundle already has {} keys whose identities may be valid; wait until the \
                 oldest is retired, or set compromised",
                all.len()
            )));
        }
        kind.add(request, &config, all)?;
    }
    trust.publish(request)?;

    let signs_from = |all: &[Authority]| {
        all.last()
            .map(|newest| json::time(UnixMillis::new(newest.signs_from_ms)))
    };
    let data = serde_json::json!({
        "x509_signs_from": signs_from(&trust.x509),
        "jwt_signs_from": signs_from(&trust.jwt),
    });
    Ok(Reply::json(data.to_string()))
}
