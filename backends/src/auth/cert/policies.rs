//! Processes a chain's certificate policies (RFC 5280, section 6.1). Any policy is acceptable, so
//! the lowest level of the RFC's policy tree decides, and the other levels are not built.

use std::collections::BTreeSet;

use der::oid::db::rfc5280;

use super::certificate::Certificate;
use crate::x509::{
    asn1::{self, Element, INTEGER, OID, SEQUENCE, primitive},
    certificate::Extensions,
};

/// The content of the OID 2.5.29.32.0.
const ANY_POLICY: &[u8] = &[0x55, 0x1d, 0x20, 0];

/// The contents of policy OIDs.
type Policies<'a> = BTreeSet<&'a [u8]>;

/// How many more certificates may follow before each restriction applies.
struct Countdowns {
    require_policy: u64,
    inhibit_mapping: u64,
    inhibit_any: u64,
}

impl Countdowns {
    fn count_certificate(&mut self) {
        for count in [
            &mut self.require_policy,
            &mut self.inhibit_mapping,
            &mut self.inhibit_any,
        ] {
            *count = count.saturating_sub(1);
        }
    }

    /// Applies a certificate's policy constraints. Returns `None` if they are malformed.
    fn restrict(&mut self, extensions: &Extensions<'_>) -> Option<()> {
        const REQUIRE_POLICY: u8 = primitive(0);
        const INHIBIT_MAPPING: u8 = primitive(1);
        for constraint in extensions.list(&rfc5280::ID_CE_POLICY_CONSTRAINTS)? {
            let count = match constraint.tag {
                REQUIRE_POLICY => &mut self.require_policy,
                INHIBIT_MAPPING => &mut self.inhibit_mapping,
                _ => return None,
            };
            *count = asn1::parse_count(constraint.content)?.min(*count);
        }
        if let Some(value) = extensions.get(&rfc5280::ID_CE_INHIBIT_ANY_POLICY) {
            let count = asn1::parse_count(Element::parse(value)?.content_of(INTEGER)?)?;
            self.inhibit_any = count.min(self.inhibit_any);
        }
        Some(())
    }
}

/// Returns whether a chain has a valid policy, or needs none. It starts with the trusted CA, whose
/// constraints apply too. Returns `None` if an extension is malformed.
pub(super) fn are_satisfied(chain: &[&Certificate<'_>]) -> Option<bool> {
    let (ca, below) = chain.split_first()?;
    let mut countdowns = Countdowns {
        require_policy: u64::MAX,
        inhibit_mapping: u64::MAX,
        inhibit_any: u64::MAX,
    };
    countdowns.restrict(&ca.fields.extensions)?;

    let mut own = asserted(&ca.fields.extensions)?;
    if own.is_empty() {
        own.insert(ANY_POLICY);
    }
    let mut expected = mapped(&own, &ca.fields.extensions, true)?;

    for (certificate, number) in below.iter().zip(1..) {
        let fields = &certificate.fields;
        let is_leaf = number == below.len();
        let is_rollover = !is_leaf && fields.subject == fields.issuer;

        let mut valid = asserted(&fields.extensions)?;
        let asserts_any = valid.remove(ANY_POLICY) && (countdowns.inhibit_any > 0 || is_rollover);
        valid.retain(|policy| expected.contains(policy) || expected.contains(ANY_POLICY));
        if asserts_any {
            valid.append(&mut expected);
        }
        expected = if is_leaf {
            valid
        } else {
            mapped(&valid, &fields.extensions, countdowns.inhibit_mapping > 0)?
        };

        if !is_rollover {
            countdowns.count_certificate();
        }
        countdowns.restrict(&fields.extensions)?;
    }

    Some(countdowns.require_policy > 0 || !expected.is_empty())
}

fn asserted<'a>(extensions: &Extensions<'a>) -> Option<Policies<'a>> {
    let policies = extensions.list(&rfc5280::ID_CE_CERTIFICATE_POLICIES)?;
    let id = |policy: Element<'a>| policy.children(SEQUENCE)?.first()?.content_of(OID);
    policies.into_iter().map(id).collect()
}

/// Returns the policies that a CA's certificates may assert, given the CA's own valid ones.
fn mapped<'a>(
    valid: &Policies<'a>,
    extensions: &Extensions<'a>,
    may_map: bool,
) -> Option<Policies<'a>> {
    let mut unmapped = valid.clone();
    let mut targets = Policies::new();
    for mapping in extensions.list(&rfc5280::ID_CE_POLICY_MAPPINGS)? {
        let [from, to] = mapping.children(SEQUENCE)?[..] else {
            return None;
        };
        let [from, to] = [from, to].map(|id| id.content_of(OID).filter(|id| *id != ANY_POLICY));
        let (from, to) = from.zip(to)?;
        unmapped.remove(from);
        if may_map && (valid.contains(from) || valid.contains(ANY_POLICY)) {
            targets.insert(to);
        }
    }
    Some(&unmapped | &targets)
}
