//! Revokes certificates: on request, as issuers, and when their leases end.

use serde_json::json;
use tenure_core::{
    lease::GrantedLease,
    request_error::RequestError,
    state::{CredentialRecord, Urgency},
    types::{Path, Ttl, UnixMillis},
};

use super::{Authority, Revocation, config::CrlConfig, crl, entries, sha256};
use crate::{
    Comparison,
    backend::{Endpoint, Reply, Verb},
    fields::{Field, FieldKind},
    hooks::{CredentialHooks, CredentialRevocation},
    json::time,
    request::Request,
    secrets::pki::{
        certificate::Certificate,
        issuers, pem,
        private_key::KeyPair,
        public_key::PublicKey,
        serial::Serial,
        store::{Config, Issuer, MALFORMED, StoredCertificate},
    },
};

const SERIAL_NUMBER: Field = Field::new(
    "serial_number",
    FieldKind::Text,
    "The serial number of a stored certificate, in hexadecimal with colons or hyphens.",
)
.compared_as(Comparison::Converted(|text| {
    Serial::parse(text).map_or_else(|| text.to_lowercase(), |serial| serial.to_string())
}));
// A file with a certificate often holds its private key too.
const CERTIFICATE: Field = Field::new(
    "certificate",
    FieldKind::Text,
    "The certificate in PEM, instead of `serial_number`. It need not be stored.",
)
.secret()
.multiline()
.unmasked();
const PRIVATE_KEY: Field = Field::new(
    "private_key",
    FieldKind::Text,
    "The certificate's private key in PEM.",
)
.secret()
.required()
.multiline();

const NO_CRL_WARNING: &str = "no CRL lists this certificate, because the mount has no issuer \
     that can sign its CRL";

pub(in crate::secrets::pki) const ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        fields: &[SERIAL_NUMBER, CERTIFICATE],
        ..Endpoint::new(Verb::Write, "revoke", revoke, "Revoke a certificate.")
    },
    Endpoint {
        fields: &[SERIAL_NUMBER, CERTIFICATE, PRIVATE_KEY],
        ..Endpoint::new(
            Verb::Write,
            "revoke-with-key",
            revoke_with_key,
            "Revoke a certificate, with its private key as proof of ownership.",
        )
    },
    Endpoint::new(
        Verb::Write,
        "issuer/{issuer_ref}/revoke",
        revoke_issuer,
        "Revoke an issuer. It stops issuing, and its parent's CRL lists it.",
    ),
    Endpoint::new(
        Verb::List,
        "certs/revoked",
        |request| request.list::<Revocation>(),
        "List the serial numbers of the revoked certificates.",
    ),
];

/// Revokes a certificate when its lease ends before the certificate does.
pub(in crate::secrets::pki) const LEASE_HOOKS: CredentialHooks = CredentialHooks {
    ttls: |_, _, issued| Ok(issued),
    renew: None,
    revoke: |_, _| Ok(CredentialRevocation::Local(revoke_leased)),
    repair_paths: &[],
    rotate: None,
};

/// The issuers of a mount.
struct Issuers {
    config: Config,
    all: Vec<Issuer>,
}

impl Issuers {
    fn load(request: &Request<'_>) -> Result<Self, RequestError> {
        let config = Config::load(request)?;
        let all = config.all_issuers(request)?;
        Ok(Self { config, all })
    }

    /// Returns an issuer of a certificate, preferring the one with the given ID.
    fn issuer_of(&self, certificate: &Certificate<'_>, id: &str) -> Option<&Issuer> {
        let has_signed = |issuer: &&Issuer| {
            issuer
                .parse()
                .is_ok_and(|one| certificate.is_issued_by(&one))
        };
        self.all
            .iter()
            .find(|issuer| issuer.id == id)
            .or_else(|| self.all.iter().find(has_signed))
    }

    /// Returns whether one of the issuers signs a CRL with the entries stored under this name.
    fn has_crl(&self, name: &str) -> bool {
        let certificates = self.all.iter().filter_map(|issuer| issuer.parse().ok());
        certificates
            .map(|one| Authority::of(&one))
            .any(|authority| {
                authority.names().contains(&name)
                    && crl::signing_issuer(&self.config, &self.all, &authority).is_some()
            })
    }
}

impl Revocation {
    /// Describes the revocation of a certificate now. Fails if no CRL could list it.
    fn new(
        request: &Request<'_>,
        certificate: &Certificate<'_>,
        issuer: Option<&Issuer>,
    ) -> Result<Self, RequestError> {
        if certificate.has_negative_serial() && !certificate.is_root() {
            return Err(RequestError::invalid(
                "the certificate cannot be revoked, because its serial number is negative, which \
                 RFC 5280 does not allow in a CRL; revoke or replace its issuer instead",
            ));
        }
        Ok(Self {
            revoked_at_ms: request.context.now.get(),
            not_after: certificate.not_after,
            issuer_id: issuer.map(|one| one.id.clone()).unwrap_or_default(),
            authority: match issuer {
                Some(issuer) => Authority::of(&issuer.parse()?).id,
                None => Authority::subject_id(certificate.issuer),
            },
            fingerprint: sha256(certificate.signed.body),
        })
    }

    /// Stores the revocation and its CRL entry.
    pub(super) fn save(
        &self,
        request: &mut Request<'_>,
        serial: &Serial,
    ) -> Result<(), RequestError> {
        request.put(&serial.to_string(), self)?;
        entries::add(request, serial, self)
    }
}

fn serial_in_use() -> RequestError {
    let problem = "a different certificate with this serial number is stored";
    RequestError::argument(CERTIFICATE.name, problem)
}

/// Returns the certificate that the request names, and whether it is stored.
fn requested_certificate(
    request: &Request<'_>,
    issuers: &Issuers,
) -> Result<(StoredCertificate, bool), RequestError> {
    let non_empty = |field: &Field| {
        let text = request.secret(field)?;
        Ok::<_, RequestError>(text.filter(|text| !text.expose().is_empty()))
    };
    let text = match (non_empty(&SERIAL_NUMBER)?, non_empty(&CERTIFICATE)?) {
        (Some(serial), None) => {
            let invalid = |problem| RequestError::argument(SERIAL_NUMBER.name, problem);
            let serial = Serial::parse(serial.expose())
                .ok_or_else(|| invalid("must be hexadecimal bytes"))?;
            let not_found = "certificate not found; if it was issued with no_store, send it in \
                 `certificate` instead";
            let stored = StoredCertificate::load(request, &serial)?;
            return Ok((stored.ok_or_else(|| invalid(not_found))?, true));
        }
        (None, Some(text)) => text,
        _ => {
            let message = "exactly one of serial_number and certificate is required";
            return Err(RequestError::invalid(message));
        }
    };

    let invalid = |problem| RequestError::argument(CERTIFICATE.name, problem);
    let blocks = pem::read(&CERTIFICATE, text.expose(), |label| {
        label == pem::CERTIFICATE
    })?;
    let block = blocks.first();
    let der = block.ok_or_else(|| invalid("must be a certificate in PEM"))?;
    let der = der.der.to_vec();
    let certificate = Certificate::parse(&der);
    let certificate = certificate.ok_or_else(|| invalid("is not a valid X.509 certificate"))?;

    if let Some(stored) = StoredCertificate::load(request, &certificate.serial)? {
        let known = Certificate::parse(&stored.der).ok_or(MALFORMED)?;
        let is_same = known.signed.body == certificate.signed.body;
        return is_same.then_some((stored, true)).ok_or_else(serial_in_use);
    }

    let issuer = issuers.issuer_of(&certificate, "");
    let issuer = issuer.ok_or_else(|| invalid("was not signed by an issuer of this mount"))?;
    let presented = StoredCertificate {
        issuer_id: issuer.id.clone(),
        not_after: certificate.not_after,
        der: der.clone(),
        acme_account: String::new(),
    };
    Ok((presented, false))
}

fn revoke(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    revoke_requested(request, None)
}

fn revoke_with_key(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let text = request.secret(&PRIVATE_KEY)?;
    let text = text.as_ref().map_or("", |text| text.expose().as_str());
    let blocks = pem::read(&PRIVATE_KEY, text, |label| label.ends_with("PRIVATE KEY"))?;
    let key = blocks.first().and_then(|block| KeyPair::parse(&block.der));
    let problem = "must be an unencrypted private key in PEM";
    let key = key.ok_or_else(|| RequestError::argument(PRIVATE_KEY.name, problem))?;
    revoke_requested(request, Some(key.public_key()?))
}

/// Revokes the certificate that the request names. If `owner` is set, the certificate must have
/// that key.
fn revoke_requested(
    request: &mut Request<'_>,
    owner: Option<PublicKey<'_>>,
) -> Result<Reply, RequestError> {
    let issuers = Issuers::load(request)?;
    let (stored, is_stored) = requested_certificate(request, &issuers)?;
    let certificate = Certificate::parse(&stored.der).ok_or(MALFORMED)?;

    let key = PublicKey::parse(certificate.public_key).map(|key| (key.kind, key.bytes));
    if owner.is_some_and(|owner| key != Some((owner.kind, owner.bytes))) {
        let problem = "does not match the certificate's public key";
        return Err(RequestError::argument(PRIVATE_KEY.name, problem));
    }

    let mut own = issuers.all.iter().filter_map(|issuer| issuer.parse().ok());
    if own.any(|issuer| issuer.signed.body == certificate.signed.body) {
        let message = "the certificate is an issuer of this mount; use issuer/:issuer_ref/revoke";
        return Err(RequestError::invalid(message));
    }

    let issuer = issuers.issuer_of(&certificate, &stored.issuer_id);
    let new = Revocation::new(request, &certificate, issuer)?;
    let is_expired = certificate.not_after < request.context.now.as_seconds();
    let revocation = match Revocation::load(request, &certificate.serial)? {
        Some(earlier) if earlier.is_repeated_by(&new) => earlier,
        Some(_) => return Err(serial_in_use()),
        None if is_expired && !CrlConfig::load(request)?.allow_expired => {
            let warning = "the certificate was not revoked, because it has already expired; to \
                 allow that, set allow_expired_cert_revocation in config/crl";
            return Ok(Reply {
                warnings: vec![warning.to_owned()],
                ..Reply::default()
            });
        }
        None => {
            if !is_stored {
                stored.save(request, &certificate.serial)?;
            }
            new.save(request, &certificate.serial)?;
            request.txn.mark_urgent(Urgency::Revocation);
            new
        }
    };

    let revoked_at = UnixMillis::new(revocation.revoked_at_ms);
    let data = json!({
        "state": "revoked",
        "revocation_time": revoked_at.as_seconds(),
        "revocation_time_rfc3339": time(revoked_at),
    });
    let mut reply = Reply::json(data.to_string());
    if !issuers.has_crl(&revocation.authority) {
        reply.warnings.push(NO_CRL_WARNING.to_owned());
    }
    Ok(reply)
}

fn revoke_issuer(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let issuers = Issuers::load(request)?;
    let mut issuer = issuers
        .config
        .issuer(request, request.segment("issuer_ref"))?;

    let mut warnings = Vec::new();
    if issuer.revoked_at_ms == 0 {
        request.txn.mark_urgent(Urgency::Revocation);
        let certificate = issuer.parse()?;
        let serial = &certificate.serial;
        let is_root = certificate.is_root();
        let new = Revocation::new(request, &certificate, issuers.issuer_of(&certificate, ""))?;

        let earlier = Revocation::load(request, serial)?;
        if earlier.is_none() {
            request.put(&serial.to_string(), &new)?;
        }
        // The certificate may have been revoked before it was imported.
        let earlier = earlier.filter(|earlier| earlier.is_repeated_by(&new));
        if !is_root && earlier.is_none() {
            entries::add(request, serial, &new)?;
        }

        if is_root {
            warnings.push("a root's CRL does not list the root; remove it from trust stores");
        } else if issuers.has_crl(&new.authority) {
            crl::invalidate(request, &new.authority)?;
        } else {
            warnings
                .push("the mount cannot sign the parent's CRL; also revoke the certificate there");
        }
        if issuer.id == issuers.config.default_issuer {
            warnings.push("this is the default issuer; choose another in config/issuers");
        }

        issuer.revoked_at_ms = earlier.unwrap_or(new).revoked_at_ms;
        issuer.issues_certificates = false;
        request.put(&issuer.id, &issuer)?;
    }

    let data = issuers::describe(request, &issuers.config, &issuer)?;
    Ok(Reply {
        warnings: warnings.into_iter().map(str::to_owned).collect(),
        ..Reply::json(data.to_string())
    })
}

/// Leases a certificate that this request stores, until it expires. The lease's ID starts with the
/// request's path, in which `action` is the segment before the role.
pub(in crate::secrets::pki) fn lease(
    request: &mut Request<'_>,
    action: &str,
    serial: &Serial,
    not_after: u64,
) -> Result<GrantedLease, RequestError> {
    let mut segments = vec![request.mount.path.as_str()];
    match request.segment("issuer_ref") {
        "" => {}
        issuer => segments.extend(["issuer", issuer]),
    }
    segments.extend([action, request.segment("role")]);
    let path = Path::parse(segments.join("/").trim_end_matches('/'));
    let path = path.map_err(|error| RequestError::argument("path", error))?;
    let seconds = not_after.saturating_sub(request.context.now.as_seconds());
    let ttl = Ttl::from_seconds(seconds.max(1))
        .map_err(|error| RequestError::argument("generate_lease", error))?;
    request.issue_local_lease(path, ttl, serial.as_bytes().to_vec())
}

fn revoke_leased(request: &mut Request<'_>, lease: &CredentialRecord) -> Result<(), RequestError> {
    let serial = Serial::new(lease.data.expose());
    // Tidy deletes only expired certificates.
    let Some(stored) = StoredCertificate::load(request, &serial)? else {
        return Ok(());
    };
    let has_ended = stored.not_after <= request.context.now.as_seconds();
    if has_ended || Revocation::load(request, &serial)?.is_some() {
        return Ok(());
    }
    revoke_stored(request, &stored)
}

/// Revokes a stored leaf that has no revocation yet.
pub(in crate::secrets::pki) fn revoke_stored(
    request: &mut Request<'_>,
    stored: &StoredCertificate,
) -> Result<(), RequestError> {
    let issuers = Issuers::load(request)?;
    let certificate = Certificate::parse(&stored.der).ok_or(MALFORMED)?;
    let issuer = issuers.issuer_of(&certificate, &stored.issuer_id);
    Revocation::new(request, &certificate, issuer)?.save(request, &certificate.serial)
}
