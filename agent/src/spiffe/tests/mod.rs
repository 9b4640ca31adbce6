//! Tests without a cluster. `tests/e2e/agent/spiffe.rs` covers `source`.

mod api;
mod authority;
mod config;
mod files;
mod jwt;

use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SanType,
    date_time_ymd,
};
use serde_json::{Value, json};

use super::leaf::Leaf;
use super::state::{State, Svid};
use super::trust::{Subject, Trust};

const ID: &str = "spiffe://example.org/orders";
const ENTITY: &str = "entity-1";
/// The sequence of every test identity.
const SEQUENCE: u64 = 5;

struct Ca(CertifiedIssuer<'static, KeyPair>);

impl Ca {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    fn issue(&self, expiry_year: i32) -> Arc<Svid> {
        let mut params = CertificateParams::default();
        params.subject_alt_names = vec![SanType::URI(ID.try_into().unwrap())];
        params.use_authority_key_identifier_extension = true;
        params.not_after = date_time_ymd(expiry_year, 1, 1);
        for (arc, value) in [(5, ENTITY.to_owned()), (46, SEQUENCE.to_string())] {
            let attribute = DnType::CustomDnType(vec![2, 5, 4, arc]);
            params.distinguished_name.push(attribute, value);
        }

        let key = KeyPair::generate().unwrap();
        let pem = params.signed_by(&key, &self.0).unwrap().pem();
        Arc::new(Svid {
            leaf: Leaf::from_pem(pem.as_bytes()).unwrap(),
            key: key.serialize_der().into(),
        })
    }

    fn page(&self, sequence: u64, denials: Value) -> Value {
        json!({
            "trust_domain": "example.org", "sequence": sequence, "has_more": false,
            "x509_authorities": [self.0.pem()], "jwt_authorities": [], "denials": denials,
        })
    }

    fn trust(&self, denials: Value) -> Trust {
        let mut trust = Trust::default();
        apply(&mut trust, self.page(SEQUENCE, denials)).unwrap();
        trust
    }

    fn state(&self, svid: Option<Arc<Svid>>, denials: Value) -> State {
        let mut state = State {
            trust: Some(Arc::new(self.trust(denials))),
            svid,
            ..State::default()
        };
        state.withdraw_if_rejected();
        state
    }
}

fn apply(trust: &mut Trust, page: Value) -> Result<(), String> {
    trust.apply(serde_json::from_value(page).unwrap())
}

#[test]
fn an_identity_is_withdrawn_by_a_denial_of_its_name_or_entity() {
    let ca = Ca::new();
    for (denial, is_denied) in [
        (json!({"id": ID}), true),
        (json!({"id": format!("{ID}/other")}), false),
        (json!({"id": ENTITY, "before": SEQUENCE + 1}), true),
        (json!({"id": ENTITY, "before": SEQUENCE}), false),
        (json!({"id": ENTITY, "expires": 1}), false),
    ] {
        let state = ca.state(Some(ca.issue(2999)), json!([denial]));
        assert_eq!(state.is_denied, is_denied, "{denial}");
        assert_eq!(state.svid.is_none(), is_denied, "{denial}");
    }
}

#[test]
fn expiry_and_a_removed_ca_withdraw_an_identity_without_denying_it() {
    let ca = Ca::new();
    for svid in [ca.issue(2001), Ca::new().issue(2999)] {
        let state = ca.state(Some(svid), json!([]));
        assert!(state.svid.is_none() && !state.is_denied);
    }
}

#[test]
fn a_list_without_authorities_replaces_the_old_ones() {
    let ca = Ca::new();
    let mut trust = ca.trust(json!([]));
    let mut page = ca.page(9, json!([]));
    page["x509_authorities"] = json!([]);
    apply(&mut trust, page).unwrap();
    assert!(trust.x509_authorities.is_empty());
    assert!(!trust.has_issuer(&ca.issue(2999).leaf.issuer_key_id));
}

#[test]
fn a_mint_restores_the_identity_only_with_a_list() {
    let ca = Ca::new();
    let mut state = ca.state(Some(ca.issue(2999)), json!([]));
    state.lose_trust();

    for trust in [None, Some(Arc::new(ca.trust(json!([]))))] {
        state.trust = trust;
        state.accept(ca.issue(2999));
        state.withdraw_if_rejected();
        assert_eq!(state.svid.is_some(), state.trust.is_some());
        assert_eq!(state.is_denied, state.trust.is_none());
    }
}

#[test]
fn a_denied_agent_mints_early_only_when_its_own_denial_is_lifted() {
    let ca = Ca::new();
    for (last_id, denials, expected) in [
        (Some(ID), json!([{"id": ID}]), false),
        (Some(ID), json!([{"id": ID, "before": SEQUENCE}]), true),
        (Some(ID), json!([{"id": "another"}]), true),
        (None, json!([{"id": "another"}]), false),
    ] {
        let state = State {
            is_denied: true,
            last_id: last_id.map(str::to_owned),
            ..ca.state(None, denials.clone())
        };
        assert_eq!(state.may_be_issued(), expected, "{last_id:?} {denials}");
    }
}

#[test]
fn a_later_denial_replaces_an_earlier_one() {
    let ca = Ca::new();
    let mut trust = ca.trust(json!([{"id": ID}]));
    apply(&mut trust, ca.page(9, json!([{"id": ID, "before": 9}]))).unwrap();
    apply(&mut trust, ca.page(10, json!([]))).unwrap();

    let subject = |sequence| Subject {
        spiffe_id: ID.to_owned(),
        entity_id: ENTITY.to_owned(),
        sequence,
    };
    assert!(trust.denies(&subject(8)));
    assert!(!trust.denies(&subject(9)));
}

#[test]
fn pages_that_make_no_progress_are_an_error() {
    let ca = Ca::new();
    let mut page = ca.page(SEQUENCE, json!([]));
    page["has_more"] = true.into();
    assert!(apply(&mut ca.trust(json!([])), page).is_err());
}
