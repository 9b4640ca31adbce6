//! Detects a revocation that matches no token because its argument is slightly wrong. It would
//! otherwise appear to succeed, like a repeated one.

use super::{Permit, Revoke, TokenError, TokenTarget, target::resolve};
use crate::types::{Accessor, TokenId};

/// Rejects a target that matched nothing, if it cannot be a token or is meant to name a valid one.
pub(super) fn check(permit: &Permit<'_, Revoke>) -> Result<(), TokenError> {
    let (field, problem) = match &permit.action.0 {
        TokenTarget::Caller => return Ok(()),
        TokenTarget::Id(id) => {
            let unquoted = id.expose().trim_matches(['"', '\'']);
            if is_valid(permit, Accessor::parse(unquoted).map(TokenTarget::Accessor))? {
                let problem = "this is an accessor; use auth/token/revoke-accessor, or -accessor \
                    in the CLI";
                ("token", problem)
            } else if !id.is_well_formed() || is_valid_id(permit, unquoted)? {
                let problem = "this is not a token ID; check for quotes and other extra characters";
                ("token", problem)
            } else {
                return Ok(());
            }
        }
        // A custom ID can have the form of an accessor.
        TokenTarget::Accessor(accessor) if is_valid_id(permit, accessor.as_str())? => {
            let problem = "this is a token; use auth/token/revoke, or omit -accessor in the CLI";
            ("accessor", problem)
        }
        TokenTarget::Accessor(_) => return Ok(()),
    };

    Err(TokenError::argument(field, problem))
}

fn is_valid_id(permit: &Permit<'_, Revoke>, text: &str) -> Result<bool, TokenError> {
    is_valid(permit, TokenId::parse(text).ok().map(TokenTarget::Id))
}

fn is_valid(permit: &Permit<'_, Revoke>, target: Option<TokenTarget>) -> Result<bool, TokenError> {
    target.map_or(Ok(false), |target| Ok(resolve(permit, &target)?.is_some()))
}
