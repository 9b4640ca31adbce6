//! Decides whether a role accepts the certificates that a client presented.

use std::{cell::RefCell, collections::BTreeMap, fmt};

use tenure_core::{request_error::RequestError, types::UnixMillis};

use super::{certificate::Certificate, chain, crl::Crls, ocsp_response::Status, role::Role};
use crate::{limits::CERT_CHAIN_MAX, request::Request};

/// Why a client's certificates were rejected. Later variants are more specific. All but the first
/// arise only for a certificate that the role's CA issued, so other clients learn nothing about
/// the roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rejection {
    /// The certificates are unacceptable to any role, for this reason.
    Invalid(&'static str),
    /// The chain to the role's CA is invalid, for this reason.
    Chain(&'static str),
    /// The search for a chain stopped at its limit.
    SearchLimit,
    /// The role field with this name does not allow the certificate.
    Constraint(&'static str),
    /// A CRL lists the certificate or one of its issuers.
    Revoked,
    /// The OCSP status is unknown, for this reason.
    Ocsp(&'static str),
    /// An OCSP responder reports the certificate as revoked.
    OcspRevoked,
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // These two phrases are Vault's, and clients match them.
        f.write_str(match self {
            Self::Invalid(_) | Self::Chain(_) => {
                "invalid certificate or no client certificate supplied: "
            }
            Self::SearchLimit => "",
            _ => "no chain matching all constraints could be found for this login certificate: ",
        })?;
        match self {
            Self::Invalid(problem) | Self::Chain(problem) => f.write_str(problem),
            Self::SearchLimit => f.write_str(chain::SEARCH_LIMIT),
            Self::Constraint(field) => write!(f, "it does not match the role's {field}"),
            Self::Ocsp(problem) => write!(f, "failed to obtain its OCSP status: {problem}"),
            Self::Revoked | Self::OcspRevoked => f.write_str("it or one of its issuers is revoked"),
        }
    }
}

impl Rejection {
    /// Converts a status into a rejection, unless it is good.
    pub fn from_status(status: Status) -> Option<Self> {
        match status {
            Status::Good => None,
            Status::Outage => Some(Self::Ocsp("the responder is unreachable or failing")),
            Status::Unverified(problem) => Some(Self::Ocsp(problem)),
            Status::Revoked => Some(Self::OcspRevoked),
        }
    }
}

/// The certificates that a client presented.
pub(super) struct Client<'a> {
    /// The certificate whose key the client holds.
    pub leaf: Certificate<'a>,
    intermediates: Vec<Certificate<'a>>,
    /// The serial numbers that were looked up in the CRLs, with the results.
    revoked: RefCell<BTreeMap<Vec<u8>, bool>>,
}

/// The values of an accepted chain that a renewal needs.
pub(super) struct Accepted {
    /// The serial numbers of the leaf and its issuers.
    pub serials: Vec<Vec<u8>>,
    /// The leaf's issuer, if the role checks OCSP.
    pub ocsp_issuer: Option<Vec<u8>>,
}

impl<'a> Client<'a> {
    /// Parses the request's certificates, and makes the checks that depend on no role.
    pub fn from_request(request: &Request<'a>) -> Result<Self, Rejection> {
        let invalid = |problem| Err(Rejection::Invalid(problem));
        let Some((leaf, others)) = request.context.client_certificates.split_first() else {
            return invalid(
                "the connection has no TLS client certificate; check that the client sends one, \
                 that an RSA key has at least 2048 bits, that no proxy terminates TLS, that \
                 the listener does not set tls_disable_client_certs, and that the request is \
                 neither gRPC-Web nor from another site's page",
            );
        };
        if others.len() >= CERT_CHAIN_MAX {
            return invalid("the client sent too many certificates");
        }

        let Some(leaf) = Certificate::parse(leaf).filter(Certificate::has_readable_common_name)
        else {
            return invalid("the certificate is malformed");
        };
        if !leaf.is_valid_at(request.context.now) {
            return invalid("the certificate has expired or is not yet valid");
        }
        if !leaf.allows_client_auth() {
            return invalid("its extended key usages do not include client authentication");
        }

        let intermediates = others.iter().filter_map(|der| Certificate::parse(der));
        Ok(Self {
            leaf,
            intermediates: intermediates.collect(),
            revoked: RefCell::default(),
        })
    }

    /// Returns the rejection for a client that no role trusts.
    pub fn untrusted(&self) -> Rejection {
        let problem = if self.leaf.has_supported_signature() {
            "there is no valid chain to a role's certificate; check the role name, and that \
                 the client sends its intermediate CAs"
        } else {
            "the certificate is signed with an unsupported algorithm, such as SHA-1"
        };
        Rejection::Invalid(problem)
    }

    /// Checks the chain, the role's constraints, the CRLs and OCSP, in that order.
    pub fn verify(
        &self,
        request: &mut Request<'_>,
        role: &Role,
        crls: &Crls,
    ) -> Result<Result<Accepted, Rejection>, RequestError> {
        let bundle = role.trusted();
        let now = request.context.now;
        let trusted = bundle.parse().unwrap_or_default();

        let is_revoked = |one: &Certificate<'_>| self.is_revoked(request, crls, one.serial());
        let mut intermediates = Vec::new();
        for intermediate in &self.intermediates {
            // Without a revoked intermediate, a cross-signed copy of it may still form a chain.
            if !is_revoked(intermediate)? {
                intermediates.push(intermediate);
            }
        }

        let candidates = match self.chains(&trusted, &intermediates, now) {
            Ok(candidates) => candidates,
            Err(rejection) if intermediates.len() == self.intermediates.len() => {
                return Ok(Err(rejection));
            }
            Err(_) => match self.chains(&trusted, &Vec::from_iter(&self.intermediates), now) {
                Ok(with_revoked) => with_revoked,
                Err(rejection) => return Ok(Err(rejection)),
            },
        };

        if let Some(field) = role.constraints.first_violation(&self.leaf) {
            return Ok(Err(Rejection::Constraint(field)));
        }

        'chains: for issuers in candidates {
            let mut serials = Vec::new();
            for certificate in [&self.leaf].iter().chain(&issuers) {
                if is_revoked(certificate)? {
                    continue 'chains;
                }
                serials.push(certificate.serial().to_vec());
            }

            let bundle = role.ocsp.trusted();
            let configured = bundle.parse().unwrap_or_default();
            // A role that trusts only the leaf need not list its issuer.
            let mut known = issuers
                .into_iter()
                .chain(&configured)
                .chain([&self.leaf])
                .chain(&self.intermediates);
            let issuer = known.find(|issuer| role.ocsp.enabled && issuer.has_issued(&self.leaf));
            let status = role.ocsp.status(request, &self.leaf, issuer)?;

            let accepted = Accepted {
                serials,
                ocsp_issuer: issuer.map(|issuer| issuer.der.to_vec()),
            };
            return Ok(Rejection::from_status(status).map_or(Ok(accepted), Err));
        }

        Ok(Err(Rejection::Revoked))
    }

    fn is_revoked(
        &self,
        request: &Request<'_>,
        crls: &Crls,
        serial: &[u8],
    ) -> Result<bool, RequestError> {
        if let Some(is_revoked) = self.revoked.borrow().get(serial) {
            return Ok(*is_revoked);
        }

        let is_revoked = crls.contains(request, serial)?;
        self.revoked
            .borrow_mut()
            .insert(serial.to_vec(), is_revoked);
        Ok(is_revoked)
    }

    /// Returns the leaf's issuers in each valid chain to a role's certificates.
    fn chains<'c>(
        &self,
        trusted: &'c [Certificate<'c>],
        intermediates: &[&'c Certificate<'c>],
        now: UnixMillis,
    ) -> Result<Vec<Vec<&'c Certificate<'c>>>, Rejection> {
        let mut chains = Vec::new();
        let mut rejection = self.untrusted();
        match trusted.split_first() {
            Some((first, _)) if first.is_ca() => {
                for ca in trusted {
                    match chain::issuers(&self.leaf, intermediates, ca, now) {
                        Some(Ok(issuers)) => chains.push(issuers),
                        Some(Err(chain::SEARCH_LIMIT)) => rejection = Rejection::SearchLimit,
                        Some(Err(problem)) => rejection = Rejection::Chain(problem),
                        None => {}
                    }
                }
            }
            Some((first, issuers)) if first.der == self.leaf.der => {
                chains.push(issuers.iter().collect());
            }
            _ => {}
        }

        if chains.is_empty() {
            Err(rejection)
        } else {
            Ok(chains)
        }
    }
}
