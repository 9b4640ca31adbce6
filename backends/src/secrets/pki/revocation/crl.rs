//! Builds, signs and serves CRLs.
//!
//! Only a CRL's signature and the few values needed to encode it again are stored. A fetch encodes
//! the CRL from the current entries and settings. If that is what was signed, any node serves it.
//! Otherwise the fetch signs a new CRL and commits the signature. No other change has to invalidate
//! a CRL, and all nodes return the same bytes for one CRL number. `crl_cache.rs` skips the encoding
//! while none of those inputs has changed.

use std::collections::BTreeSet;

use der::oid::db::rfc5280;
use serde_json::json;
use tenure_core::request_error::RequestError;

use super::{
    Authority,
    config::CrlConfig,
    entries::{self, Entry},
    sha256,
};
use crate::{
    backend::{Endpoint, Reply, Verb},
    follow_up::FollowUp,
    records::Record,
    request::{Request, Scope},
    secrets::pki::{
        asn1::{self, SEQUENCE, constructed, element, primitive, sequence},
        extensions::distribution_points,
        private_key::KeyPair,
        public_key::Algorithm,
        store::{Config, Issuer, MALFORMED},
        urls,
    },
};

/// The PEM label of a CRL.
pub(in crate::secrets::pki) const PEM_LABEL: &str = "X509 CRL";
/// How far a CRL that is signed during a fetch may be dated back, for clients with a slow clock.
const BACKDATE_SECONDS_MAX: u64 = 30;

pub(in crate::secrets::pki) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::Read,
        "crl/rotate",
        rotate,
        "Sign a new complete CRL for every issuer.",
    ),
    Endpoint::new(
        Verb::Read,
        "crl/rotate-delta",
        rotate_delta,
        "Bring the delta CRL of every issuer up to date.",
    ),
];

/// Which of an authority's two CRLs is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::secrets::pki) enum CrlKind {
    Complete,
    /// The revocations since the complete CRL.
    Delta,
}

/// The stored part of a CRL. The default stands for a CRL that was never signed.
#[derive(Clone, PartialEq, prost::Message)]
struct CrlSignature {
    #[prost(uint64, tag = "1")]
    number: u64,
    /// The start of the CRL's validity, in Unix seconds.
    #[prost(uint64, tag = "2")]
    this_update: u64,
    /// The CRL lists the revocations up to this revision.
    #[prost(uint64, tag = "3")]
    revision: u64,
    /// The hash of what was signed.
    #[prost(bytes = "vec", tag = "4")]
    digest: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    signature: Vec<u8>,
}

/// The signatures of an authority's CRLs, stored under its ID. The record outlives the issuers, so
/// that CRL numbers keep increasing if one is imported again.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct CrlSignatures {
    #[prost(message, required, tag = "1")]
    complete: CrlSignature,
    #[prost(message, required, tag = "2")]
    delta: CrlSignature,
}

impl Record for CrlSignatures {
    const KIND: u8 = 20;
}

/// An issuer that can sign CRLs.
pub(super) struct CrlSigner {
    key: KeyPair,
    algorithm: Algorithm,
    subject: Vec<u8>,
    key_id: Vec<u8>,
}

/// The values of a CRL other than its entries.
pub(super) struct CrlHeader {
    pub number: u64,
    /// The number of the complete CRL, if this is a delta CRL.
    pub base_number: Option<u64>,
    /// Unix seconds.
    pub this_update: u64,
    /// Unix seconds.
    pub next_update: u64,
    /// Further encoded extensions, concatenated.
    pub extensions: Vec<u8>,
}

impl CrlSigner {
    pub fn new(scope: &Scope<'_>, issuer: &Issuer) -> Result<Self, RequestError> {
        let key = issuer.key(scope)?;
        let certificate = issuer.parse()?;
        if !issuer.signs_crls {
            let message = "the issuer has no CRL, because its usage does not include crl-signing";
            return Err(RequestError::invalid(message));
        }
        Ok(Self {
            algorithm: issuer.revocation_algorithm(&key)?,
            subject: certificate.subject.to_vec(),
            key_id: match certificate.extensions.key_id() {
                Some(id) => id.to_vec(),
                None => key.public_key()?.id(),
            },
            key,
        })
    }

    /// Encodes the signed part of a CRL.
    pub fn encode(&self, header: &CrlHeader, entries: &[&[u8]]) -> Result<Vec<u8>, RequestError> {
        let integer = |number: u64| asn1::integer(&number.to_be_bytes());
        let key_id = sequence(&[&element(primitive(0), &[&self.key_id])]);
        let delta_indicator = header
            .base_number
            .map(|base| asn1::extension(&rfc5280::ID_CE_DELTA_CRL_INDICATOR, true, &integer(base)));
        let extensions = sequence(&[
            &asn1::extension(&rfc5280::ID_CE_AUTHORITY_KEY_IDENTIFIER, false, &key_id),
            &asn1::extension(&rfc5280::ID_CE_CRL_NUMBER, false, &integer(header.number)),
            &delta_indicator.unwrap_or_default(),
            &header.extensions,
        ]);

        // An empty list must be left out.
        let entries = match entries {
            [] => Vec::new(),
            entries => element(SEQUENCE, entries),
        };

        let version_2 = integer(1);
        Ok(sequence(&[
            &version_2,
            &self.algorithm.identifier(),
            &self.subject,
            &asn1::time(header.this_update).ok_or(MALFORMED)?,
            &asn1::time(header.next_update).ok_or(MALFORMED)?,
            &entries,
            &element(constructed(0), &[extensions]),
        ]))
    }

    /// Signs without the compute pool, because the next plan could have other entries.
    pub fn sign(&self, scope: &Scope<'_>, body: &[u8]) -> Result<Vec<u8>, RequestError> {
        self.key
            .sign_now(&scope.context.cache.private_keys, self.algorithm, body)
            .ok_or(MALFORMED)
    }

    /// Encodes a whole CRL.
    pub fn assemble(&self, body: &[u8], signature: &[u8]) -> Vec<u8> {
        let algorithm = self.algorithm.identifier();
        sequence(&[body, &algorithm, &asn1::bit_string(signature)])
    }
}

/// Returns the issuer that signs an authority's CRLs: the default issuer if it can, and otherwise
/// the first that can.
pub(super) fn signing_issuer<'a>(
    config: &Config,
    issuers: &'a [Issuer],
    authority: &Authority,
) -> Option<&'a Issuer> {
    let can_sign = issuers.iter().filter(|issuer| {
        let is_same = issuer
            .parse()
            .is_ok_and(|one| Authority::of(&one) == *authority);
        is_same && issuer.signs_crls && !issuer.key_id.is_empty()
    });
    can_sign.min_by_key(|issuer| issuer.id != config.default_issuer)
}

/// Everything that an authority's CRLs are built from.
struct Builder<'a> {
    settings: &'a CrlConfig,
    authority: Authority,
    signer: CrlSigner,
    /// The encoded extension with which the complete CRL names the delta CRL, if it has a URL.
    freshest_crl: Vec<u8>,
    entries: Vec<Entry>,
    signatures: CrlSignatures,
    /// Unix seconds.
    now: u64,
    /// The revision of the newest entry.
    revision: u64,
    /// A current CRL must list the entries up to this revision.
    required_revision: u64,
}

impl<'a> Builder<'a> {
    fn new(
        request: &Request<'_>,
        (config, settings): (&Config, &'a CrlConfig),
        signer: &Issuer,
    ) -> Result<Self, RequestError> {
        let authority = Authority::of(&signer.parse()?);
        let entries = if settings.disable {
            Vec::new()
        } else {
            entries::load(request, &authority)?
        };
        let revision = entries.last().map_or(0, |entry| entry.revision);

        // A URL template that cannot be filled yet must not keep revocations from being published.
        let urls = urls::for_issuer(config, signer).unwrap_or_default();
        let freshest_crl = match &distribution_points(&urls.delta_crl_distribution_points)[..] {
            [] => Vec::new(),
            points => asn1::extension(
                &rfc5280::ID_CE_FRESHEST_CRL,
                false,
                &element(SEQUENCE, points),
            ),
        };

        Ok(Self {
            settings,
            freshest_crl,
            signer: CrlSigner::new(request, signer)?,
            entries,
            signatures: request.get(&authority.id)?.unwrap_or_default(),
            authority,
            now: request.context.now.as_seconds(),
            revision,
            required_revision: revision,
        })
    }

    /// Returns the entries that were revoked after one revision, up to another.
    fn entries_between(&self, after: u64, up_to: u64) -> &[Entry] {
        let index = |revision| {
            self.entries
                .partition_point(|entry| entry.revision <= revision)
        };
        self.entries.get(index(after)..index(up_to)).unwrap_or(&[])
    }

    fn encode(&self, kind: CrlKind, crl: &CrlSignature) -> Result<Vec<u8>, RequestError> {
        let base = (kind == CrlKind::Delta).then_some(&self.signatures.complete);
        let entries = self.entries_between(base.map_or(0, |base| base.revision), crl.revision);
        let entries: Vec<_> = entries.iter().map(|entry| entry.der.as_slice()).collect();
        let header = CrlHeader {
            number: crl.number,
            base_number: base.map(|base| base.number),
            this_update: crl.this_update,
            next_update: crl.this_update + self.settings.expiry.seconds,
            extensions: match kind {
                CrlKind::Complete => self.freshest_crl.clone(),
                CrlKind::Delta => Vec::new(),
            },
        };
        self.signer.encode(&header, &entries)
    }

    /// Returns the time from which a CRL expires too soon to be served, in Unix seconds.
    fn renewal_time(&self, crl: &CrlSignature) -> u64 {
        let lifetime = self.settings.expiry.seconds;
        let margin = if self.settings.auto_rebuild {
            self.settings.grace_period.seconds
        } else {
            lifetime / 2
        };

        (crl.this_update + lifetime).saturating_sub(margin)
    }

    /// Returns the signed CRL, unless it lacks a revocation, expires soon or has changed.
    fn stored(&self, kind: CrlKind) -> Result<Option<Vec<u8>>, RequestError> {
        let crl = match kind {
            CrlKind::Complete => &self.signatures.complete,
            CrlKind::Delta => &self.signatures.delta,
        };
        let may_lag = self.settings.auto_rebuild && kind == CrlKind::Complete;
        let missing = self.entries_between(crl.revision, self.required_revision);
        if self.now >= self.renewal_time(crl) || !(may_lag || missing.is_empty()) {
            return Ok(None);
        }
        let body = self.encode(kind, crl)?;
        Ok((sha256(&body) == crl.digest).then(|| self.signer.assemble(&body, &crl.signature)))
    }

    /// Signs a new CRL that is valid from `this_update`, stores its signature and returns it.
    fn sign(
        &mut self,
        request: &mut Request<'_>,
        kind: CrlKind,
        this_update: u64,
    ) -> Result<Vec<u8>, RequestError> {
        let CrlSignatures { complete, delta } = &self.signatures;
        let mut crl = CrlSignature {
            // RFC 5280 requires one sequence of numbers for both kinds.
            number: complete.number.max(delta.number) + 1,
            this_update,
            revision: self.revision,
            ..CrlSignature::default()
        };
        let body = self.encode(kind, &crl)?;
        (crl.digest, crl.signature) = (sha256(&body), self.signer.sign(request, &body)?);
        let der = self.signer.assemble(&body, &crl.signature);
        match kind {
            CrlKind::Complete => self.signatures.complete = crl,
            CrlKind::Delta => self.signatures.delta = crl,
        }
        request.put(&self.authority.id, &self.signatures)?;
        Ok(der)
    }

    /// Returns the signed CRL if it is current, and otherwise signs a new one.
    fn current(
        &mut self,
        request: &mut Request<'_>,
        kind: CrlKind,
    ) -> Result<Vec<u8>, RequestError> {
        if let Some(der) = self.stored(kind)? {
            return Ok(der);
        }
        // A CRL is not dated before an earlier CRL, or before a revocation that it lists.
        let backdate = BACKDATE_SECONDS_MAX.min(self.settings.expiry.seconds / 100);
        let revocations = self.entries.iter().map(|entry| entry.revoked_at);
        let earlier =
            [&self.signatures.complete, &self.signatures.delta].map(|crl| crl.this_update);
        let earliest = revocations.chain(earlier).max().unwrap_or_default();
        let this_update = earliest.clamp(self.now.saturating_sub(backdate), self.now);
        self.sign(request, kind, this_update)
    }

    /// Like [`Self::current`], but first brings the base of a delta CRL up to date.
    fn fetch(&mut self, request: &mut Request<'_>, kind: CrlKind) -> Result<Vec<u8>, RequestError> {
        if kind == CrlKind::Delta {
            self.current(request, CrlKind::Complete)?;
        }
        self.current(request, kind)
    }
}

/// Returns the issuer's current CRL in DER. If it is also current for later requests, returns the time
/// until which that holds while the mount's records stay the same, in Unix seconds.
pub(super) fn build(
    request: &mut Request<'_>,
    issuer_id: &str,
    kind: CrlKind,
) -> Result<(Vec<u8>, Option<u64>), RequestError> {
    let config = &Config::load(request)?;
    let issuer = &Issuer::load(request, issuer_id)?;
    let settings = CrlConfig::load(request)?;
    let issuers = config.all_issuers(request)?;
    let signer = signing_issuer(config, &issuers, &Authority::of(&issuer.parse()?));
    // Without a signer, the builder reports why this issuer cannot sign.
    let mut builder = Builder::new(request, (config, &settings), signer.unwrap_or(issuer))?;
    // Only the revocations acknowledged before the request began are required. Concurrent fetches
    // can therefore share one new CRL, even while revocations keep arriving.
    builder.required_revision = request.confirmed_revision().unwrap_or(builder.revision);
    let der = builder.fetch(request, kind)?;

    let mut renewal_time = builder.renewal_time(&builder.signatures.complete);
    if kind == CrlKind::Delta {
        renewal_time = renewal_time.min(builder.renewal_time(&builder.signatures.delta));
    }

    // A new signature may not commit, and later requests require all revocations.
    let is_reusable = request.txn.is_empty() && builder.required_revision >= builder.revision;
    Ok((der, is_reusable.then_some(renewal_time)))
}

/// Makes the next fetch sign a new complete CRL, even with `auto_rebuild`.
pub(super) fn invalidate(
    request: &mut Request<'_>,
    authority_id: &str,
) -> Result<(), RequestError> {
    continue_after(request, authority_id, None)
}

/// Like [`invalidate`], and numbers the new CRL above one that was signed elsewhere, because clients
/// keep the CRL with the highest number.
pub(super) fn continue_after(
    request: &mut Request<'_>,
    authority_id: &str,
    number: Option<u64>,
) -> Result<(), RequestError> {
    let mut signatures: CrlSignatures = request.get(authority_id)?.unwrap_or_default();
    signatures.complete.digest.clear();
    if let Some(number) = number {
        signatures.complete.number = signatures.complete.number.max(number);
    }
    request.put(authority_id, &signatures)
}

/// Calls `action` for every authority that can sign CRLs.
fn for_each_authority(
    request: &mut Request<'_>,
    settings: &CrlConfig,
    action: fn(&mut Builder<'_>, &mut Request<'_>) -> Result<Vec<u8>, RequestError>,
) -> Result<(), RequestError> {
    let config = Config::load(request)?;
    let issuers = config.all_issuers(request)?;
    let authorities = issuers
        .iter()
        .map(|one| one.parse().map(|one| Authority::of(&one)));
    for authority in authorities.collect::<Result<BTreeSet<_>, _>>()? {
        if let Some(signer) = signing_issuer(&config, &issuers, &authority) {
            action(
                &mut Builder::new(request, (&config, settings), signer)?,
                request,
            )?;
        }
    }
    Ok(())
}

/// Signs a new complete CRL for every authority.
pub(super) fn sign_all(
    request: &mut Request<'_>,
    settings: &CrlConfig,
) -> Result<(), RequestError> {
    for_each_authority(request, settings, |builder, request| {
        let now = builder.now;
        builder.sign(request, CrlKind::Complete, now)
    })
}

fn rotate(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let settings = CrlConfig::load(request)?;
    sign_all(request, &settings)?;
    if !request.txn.is_empty() {
        // Pack any new entries now, which makes the fetches that follow faster.
        request.follow_up(FollowUp::StartPeriodic(request.mount.id));
    }
    Ok(Reply::json(json!({ "success": true }).to_string()))
}

fn rotate_delta(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let settings = CrlConfig::load(request)?;
    let mut reply = Reply::json(json!({ "success": true }).to_string());
    if settings.enable_delta {
        for_each_authority(request, &settings, |builder, request| {
            builder.fetch(request, CrlKind::Delta)
        })?;
    } else {
        reply
            .warnings
            .push("nothing was rebuilt, because enable_delta is off".into());
    }
    Ok(reply)
}
