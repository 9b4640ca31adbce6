//! Validates a client's certificate chain (RFC 5280, section 6.1) against a CA that a role trusts.
//! webpki verifies only the signatures: its path validation rejects policy extensions, large path
//! lengths and most types of name constraints.

use der::{asn1::ObjectIdentifier, oid::db::rfc5280};
use tenure_core::types::UnixMillis;

use super::{certificate::Certificate, policies};
use crate::{limits::CERT_CHAIN_SIGNATURES_MAX, x509::name_constraints};

/// The extensions that may be critical.
const UNDERSTOOD: [ObjectIdentifier; 10] = [
    rfc5280::ID_CE_BASIC_CONSTRAINTS,
    rfc5280::ID_CE_KEY_USAGE,
    rfc5280::ID_CE_EXT_KEY_USAGE,
    rfc5280::ID_CE_SUBJECT_ALT_NAME,
    rfc5280::ID_CE_NAME_CONSTRAINTS,
    rfc5280::ID_CE_CRL_DISTRIBUTION_POINTS,
    rfc5280::ID_CE_CERTIFICATE_POLICIES,
    rfc5280::ID_CE_POLICY_MAPPINGS,
    rfc5280::ID_CE_POLICY_CONSTRAINTS,
    rfc5280::ID_CE_INHIBIT_ANY_POLICY,
];

/// The problem if the search for a chain stopped at its limit. A valid chain may exist.
pub(crate) const SEARCH_LIMIT: &str = "the certificates form more possible chains than Tenure \
    checks; send fewer cross-signed intermediates";

/// Returns the issuers of `leaf`, from its own to `ca`, or why the chain is invalid. Returns `None`
/// if no chain of signatures leads to `ca`. The list is empty if `leaf` is `ca` itself. The caller
/// checks the leaf's validity period and usage.
pub(crate) fn issuers<'a>(
    leaf: &Certificate<'_>,
    intermediates: &[&'a Certificate<'a>],
    ca: &'a Certificate<'a>,
    now: UnixMillis,
) -> Option<Result<Vec<&'a Certificate<'a>>, &'static str>> {
    if leaf.der == ca.der {
        return Some(Ok(Vec::new()));
    }

    let mut signatures_left = CERT_CHAIN_SIGNATURES_MAX;
    let mut is_incomplete = false;
    let mut has_issued = |issuer: &Certificate<'_>, subject: &Certificate<'_>| {
        if issuer.fields.subject != subject.fields.issuer {
            return false;
        }
        is_incomplete |= signatures_left == 0;
        signatures_left = signatures_left.saturating_sub(1);
        !is_incomplete && issuer.has_issued(subject)
    };

    // Paths grow downwards from the CA, so made-up certificates, which anyone can send, are never
    // combined with each other.
    let mut paths = vec![vec![ca]];
    let mut problem = None;
    while let Some(mut path) = paths.pop() {
        let last = *path.last()?;
        if has_issued(last, leaf) {
            match validate(&path, leaf, now) {
                Ok(()) => {
                    path.reverse();
                    return Some(Ok(path));
                }
                Err(found) => problem = Some(found),
            }
        }

        for next in intermediates {
            let is_loop = path.iter().any(|used| {
                let used = &used.fields;
                let next = &next.fields;
                (used.subject, used.public_key) == (next.subject, next.public_key)
            });
            if !is_loop && has_issued(last, next) {
                paths.push([&path[..], &[*next]].concat());
            }
        }
    }

    if is_incomplete {
        problem = Some(SEARCH_LIMIT);
    }
    problem.map(Err)
}

/// Returns whether a certificate has a critical extension that Tenure does not enforce.
fn has_unknown_critical_extension(certificate: &Certificate<'_>) -> bool {
    let mut critical = certificate
        .fields
        .extensions
        .0
        .iter()
        .filter(|one| one.is_critical);
    critical.any(|one| UNDERSTOOD.iter().all(|id| id.as_bytes() != one.id))
}

/// Checks a chain whose signatures are verified. `issuers` starts with the trusted CA.
pub(crate) fn validate(
    issuers: &[&Certificate<'_>],
    leaf: &Certificate<'_>,
    now: UnixMillis,
) -> Result<(), &'static str> {
    let chain = [issuers, &[leaf]].concat();
    if chain.iter().any(|one| has_unknown_critical_extension(one)) {
        return Err("a certificate in its chain has an unsupported critical extension");
    }

    // OpenSSL's defaults produce such leaves, so the simplest chain accepts them.
    let is_irregular = leaf.fields.extensions.0.is_empty() || leaf.is_ca();
    let has_name_constraints = |ca: &Certificate<'_>| {
        ca.fields
            .extensions
            .get(&rfc5280::ID_CE_NAME_CONSTRAINTS)
            .is_some()
    };
    if is_irregular && !matches!(issuers, [ca] if !has_name_constraints(ca)) {
        return Err(
            "an X.509 version 1 or CA certificate must be issued directly by a CA that the role \
             lists, and that has no name constraints",
        );
    }

    for (index, issuer) in issuers.iter().enumerate() {
        if !issuer.may_issue_to_clients() {
            return Err("one of its issuers is not a CA that may issue client certificates");
        }
        if !issuer.is_valid_at(now) {
            return Err("one of its issuers has expired or is not yet valid");
        }

        let cas_below = (issuers.len() - index - 1) as u64;
        if issuer
            .fields
            .extensions
            .path_length()
            .is_some_and(|max| cas_below > max)
        {
            return Err("its chain exceeds the path length that an issuer allows");
        }

        let is_allowed = |below: &&Certificate<'_>| {
            let names = name_constraints::constrained_names(&below.fields);
            name_constraints::allow(&issuer.fields, names.as_deref())
        };
        if !chain.iter().skip(index + 1).all(is_allowed) {
            return Err(
                "a name in its chain is outside an issuer's name constraints, or cannot be \
                 checked against them",
            );
        }
    }

    match policies::are_satisfied(&chain) {
        Some(true) => Ok(()),
        Some(false) => Err("its chain lacks a certificate policy, which an issuer requires"),
        None => Err("a policy extension in its chain is malformed"),
    }
}
