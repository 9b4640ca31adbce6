//! Attaches a new token to an entity through an alias that its role allows.

use crate::{
    identity::{self, ResolvedEntity},
    random::Random,
    state::{TokenRoleRecord, Txn},
    token::{Context, MissingPrivilege, TokenError, matches_glob},
};

const FIELD: &str = "entity_alias";

/// Returns the entity that has the alias `name` at `auth/token`, and creates it if necessary.
pub(super) fn entity(
    context: Context<'_>,
    txn: &mut Txn,
    role: Option<&TokenRoleRecord>,
    name: &str,
    random: &mut dyn Random,
) -> Result<ResolvedEntity, TokenError> {
    let Some(role) = role else {
        let problem = "requires a role that allows the alias";
        return Err(TokenError::argument(FIELD, problem));
    };

    identity::check_name(FIELD, name)?;
    let lower_case = name.to_lowercase();
    let mut patterns = role.allowed_entity_aliases.iter();
    if !patterns.any(|pattern| matches_glob(pattern, &lower_case)) {
        let problem = "the alias is not in the role's allowed_entity_aliases";
        return Err(TokenError::argument(FIELD, problem));
    }

    let entity = match identity::entity_for_token(context, txn, name, random) {
        Err(TokenError::LoginBarred(_)) => Err(MissingPrivilege::AliasBarred.into()),
        entity => entity,
    }?;
    if entity.record().disabled {
        return Err(MissingPrivilege::EntityDisabled.into());
    }

    Ok(entity)
}
