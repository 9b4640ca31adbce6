//! Decides whether a role accepts the certificates that a client presented.

use std::fmt;

use tenure_core::request_error::RequestError;

use super::{certificate::Certificate, chain, crl::Crls, ocsp::Status, role::Role};
use crate::{limits::CERT_CHAIN_MAX, request::Request};

/// Why a client's certificates were rejected. Later variants are more specific. The last three
/// arise only for a certificate that the role's CA issued, so other clients learn nothing about
/// the roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rejection {
    /// The certificates are unacceptable to any role, for this reason.
    Invalid(&'static str),
    /// The role field with this name does not allow the certificate.
    Constraint(&'static str),
    /// The OCSP status is unknown, for this reason.
    Ocsp(&'static str),
    Revoked,
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // These two phrases are Vault's, and clients match them.
        f.write_str(match self {
            Self::Invalid(_) => "invalid certificate or no client certificate supplied: ",
            _ => "no chain matching all constraints could be found for this login certificate: ",
        })?;
        match self {
            Self::Invalid(problem) => f.write_str(problem),
            Self::Constraint(field) => write!(f, "it does not match the role's {field}"),
            Self::Ocsp(problem) => write!(f, "failed to obtain its OCSP status: {problem}"),
            Self::Revoked => f.write_str("it or one of its issuers is revoked"),
        }
    }
}

impl Rejection {
    /// Converts a status into a rejection, unless it is good.
    pub fn from_status(status: Status) -> Option<Self> {
        match status {
            Status::Good => None,
            Status::Revoked => Some(Self::Revoked),
            Status::Unknown(problem) => Some(Self::Ocsp(problem)),
        }
    }
}

/// The certificates that a client presented.
pub(super) struct Client {
    /// The certificate whose key the client holds.
    pub leaf: Certificate,
    intermediates: Vec<Certificate>,
}

/// A client's issuers, its own first, or why they are not acceptable.
pub(super) type Verdict = Result<Vec<Certificate>, Rejection>;

impl Client {
    /// Parses the request's certificates, and makes the checks that depend on no role.
    pub fn from_request(request: &Request<'_>) -> Result<Self, Rejection> {
        let invalid = |problem| Err(Rejection::Invalid(problem));
        let Some((leaf, others)) = request.context.client_certificates.split_first() else {
            return invalid(
                "the connection has no TLS client certificate; check that the client sends one, \
                 that no proxy terminates TLS, and that the listener does not set \
                 tls_disable_client_certs",
            );
        };
        if others.len() >= CERT_CHAIN_MAX {
            return invalid("the client sent too many certificates");
        }
        let Ok(leaf) = Certificate::parse(leaf) else {
            return invalid("the certificate is malformed");
        };
        if !leaf.is_valid_at(request.context.now) {
            return invalid("the certificate has expired or is not yet valid");
        }
        if !leaf.allows_client_auth() {
            return invalid("its extended key usages do not include client authentication");
        }
        let intermediates = others.iter().filter_map(|der| Certificate::parse(der).ok());
        Ok(Self {
            leaf,
            intermediates: intermediates.collect(),
        })
    }

    /// Returns the rejection for a client that no role trusts.
    pub fn untrusted(&self) -> Rejection {
        Rejection::Invalid(match chain::needs_direct_issuer(&self.leaf) {
            true => {
                "no role trusts the certificate or its direct issuer; an X.509 version 1 or CA \
                 certificate cannot log in through an intermediate CA that the role does not list"
            }
            false => {
                "there is no valid chain to a role's certificate; check the role name, and that \
                 the client sends its intermediate CAs"
            }
        })
    }

    /// Checks the chain, the role's constraints, the CRLs and OCSP, in that order.
    pub fn verify(
        &self,
        request: &Request<'_>,
        role: &Role,
        crls: &Crls,
    ) -> Result<Verdict, RequestError> {
        let (trusted, now) = (role.trusted(), request.context.now);
        let is_revoked = |certificate: &Certificate| crls.contains(request, certificate.serial());
        let chains = |intermediates: &[&Certificate]| -> Vec<Vec<Certificate>> {
            match trusted.split_first() {
                Some((first, _)) if first.is_ca() => (trusted.iter())
                    .filter_map(|ca| chain::issuers(&self.leaf, intermediates, ca, now))
                    .map(|issuers| issuers.into_iter().cloned().collect())
                    .collect(),
                Some((first, issuers)) if first.der == self.leaf.der => vec![issuers.to_vec()],
                _ => Vec::new(),
            }
        };
        let mut intermediates = Vec::new();
        for intermediate in &self.intermediates {
            // Without a revoked intermediate, a cross-signed copy of it may still form a chain.
            if !is_revoked(intermediate)? {
                intermediates.push(intermediate);
            }
        }
        let candidates = chains(&intermediates);
        let needs_revoked = || {
            let all: Vec<_> = self.intermediates.iter().collect();
            all.len() > intermediates.len() && !chains(&all).is_empty()
        };
        if candidates.is_empty() && !needs_revoked() {
            return Ok(Err(self.untrusted()));
        }
        if let Some(field) = role.constraints.first_violation(&self.leaf) {
            return Ok(Err(Rejection::Constraint(field)));
        }
        'chains: for issuers in candidates {
            for certificate in [&self.leaf].into_iter().chain(&issuers) {
                if is_revoked(certificate)? {
                    continue 'chains;
                }
            }
            let issuer = self.ocsp_issuer(role, &issuers);
            let status = role.ocsp.status(request, &self.leaf, issuer.as_ref())?;
            return Ok(Rejection::from_status(status).map_or(Ok(issuers), Err));
        }
        Ok(Err(Rejection::Revoked))
    }

    /// Returns the leaf's issuer, if the role checks OCSP. A role that trusts only the leaf need
    /// not list it.
    pub fn ocsp_issuer(&self, role: &Role, issuers: &[Certificate]) -> Option<Certificate> {
        if !role.ocsp.enabled {
            return None;
        }
        let configured = role.ocsp.trusted();
        let mut known = (issuers.iter().chain(&configured))
            .chain([&self.leaf])
            .chain(&self.intermediates);
        known.find(|issuer| issuer.has_issued(&self.leaf)).cloned()
    }
}
