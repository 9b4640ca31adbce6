//! A revocation succeeds only if its token is no longer valid afterwards.

use std::num::NonZeroU32;

use super::*;
use crate::types::{Accessor, Cidrs};

impl TestCluster {
    fn revoke_self(&mut self, id: &TokenId) -> Result<RevokeOutcome, TokenError> {
        self.commit(|context, random| {
            let caller = identify_for_revocation(context, id)?;
            assert!(!caller.is_use_limited());
            let action = Revoke(TokenTarget::Caller);
            revoke(&authorize(context, &caller, action)?, random)
        })
    }

    fn revoke_text(&mut self, caller: &TokenId, text: &str) -> &'static str {
        reason(self.revoke(caller, TokenTarget::Id(TokenId::parse(text).unwrap())))
    }
}

#[test]
fn a_slightly_wrong_argument_is_rejected_but_a_repeated_one_is_not() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let custom = "A".repeat(24);

    for id in [None, Some(TokenId::custom(&custom).unwrap())] {
        let request = CreateRequest {
            id,
            ..CreateRequest::default()
        };
        let token = cluster.create(&root, request).unwrap();
        let id = token.id.expose();
        let accessor = token.info.accessor.clone().unwrap();
        let accessor = accessor.as_str();

        for text in [
            accessor,
            &format!("'{accessor}'"),
            &format!("\"{id}\""),
            "a.b",
            "-",
        ] {
            assert_eq!(cluster.revoke_text(&root, text), "INVALID_ARGUMENT");
        }
        if let Some(accessor) = Accessor::parse(id) {
            let rejected = cluster.revoke(&root, TokenTarget::Accessor(accessor));
            assert_eq!(reason(rejected), "INVALID_ARGUMENT");
        }
        assert!(cluster.is_valid(&token.id));

        for text in [id, id, accessor, "hvs.CAES-of_Vault", "s.older.ns"] {
            assert_eq!(cluster.revoke_text(&root, text), "OK");
        }
        assert!(!cluster.is_valid(&token.id));
    }
}

#[test]
fn a_token_revokes_itself_while_its_entity_is_disabled() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(1);

    for num_uses in [None, NonZeroU32::new(3)] {
        let params = TokenParams {
            num_uses,
            ..TokenParams::default()
        };
        let token = cluster.log_in(&mount, "ann", params).unwrap();
        let entity = token.info.entity.unwrap();

        cluster.set_disabled(entity, true);
        assert!(cluster.revoke_self(&token.id).unwrap().found);
        cluster.set_disabled(entity, false);

        assert!(!cluster.is_valid(&token.id));
        let repeated = cluster.revoke_self(&token.id);
        assert!(matches!(repeated, Err(TokenError::InvalidToken)));
    }
}

#[test]
fn a_token_outside_its_cidrs_learns_that_it_was_not_revoked() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(1);
    let params = TokenParams {
        bound_cidrs: Cidrs::parse(["192.0.2.0/24"]).unwrap(),
        ..TokenParams::default()
    };
    let inside = "192.0.2.1".parse().ok();
    cluster.remote = inside;
    let token = cluster.log_in(&mount, "ann", params).unwrap().id;

    cluster.remote = "198.51.100.1".parse().ok();
    let rejected = cluster.revoke_self(&token);

    assert!(matches!(rejected, Err(TokenError::NotUsableHere)));
    cluster.remote = inside;
    assert!(cluster.is_valid(&token));
}
