//! Revocation by entity. One commit writes a tombstone for each ID that the entity's tokens can
//! store: its own, and those of the entities that were merged into it or whose aliases all moved to
//! it. The tombstones are separate from the entity, so a later merge, move, deletion or enabling
//! changes nothing. Later tokens are valid.
//!
//! A tombstone matches only tokens at or below its namespace, because any ID is accepted.

use std::sync::Arc;

use super::{
    CallerToken, Context, Permit, RelatedEntities, RevokeEntity, TokenError, TokenInfo,
    entry::find_by_hash,
    hash_scan::Stopwatch,
    namesakes::{EntitiesById, Namesakes, auth_methods, with_alias},
    orphans,
    scan::{ScanCursor, valid_entries},
    target::{check_descendant, is_listable},
};
use crate::{
    identity::{self, EntityLookup, GroupLookup},
    namespace,
    random::Random,
    state::{
        CleanupQueue, CleanupTask, EntityRecord, EntityTombstones, MountRecord, RevokedEntity,
        RunVersions, Txn, Urgency,
    },
    types::{AliasId, EntityId, GroupId, Namespace},
};

const FIELD: &str = "entity";

/// An error message must fit in a response header.
const NAMESAKES_IN_ERROR_MAX: usize = 3;

/// What no revocation by entity ends or can list.
const ALWAYS_REMAINING: [&str; 2] = [
    "certificates, identity tokens, AppRole secret IDs, wrapped responses, AWS STS credentials \
     and unrevocable Kubernetes tokens stay valid until they expire or are revoked separately; \
     SPIFFE identities are denied, but only by the peers that watch their trust list",
    "orphan tokens cannot be attributed to their creator if they are batch tokens, or lost their \
     parent through revoke-orphan",
];

/// What remains if a tenant revokes an unknown ID.
const REMAINING_ELSEWHERE: &str = "only this namespace and its descendants were searched; if the ID is \
    that of an entity in another namespace, none of its tokens are revoked";

/// What the records of earlier releases do not show.
const REMAINING_AFTER_UPGRADE: [&str; 3] = [
    "an entity that lost one of this entity's logins before cluster version 8 cannot be known, and \
     keeps its tokens",
    "orphan tokens from before cluster version 7 cannot be attributed to their creator",
    "leases that batch tokens obtained before cluster version 7 may remain until they expire",
];

/// The revocation of one entity's tokens, with what outlives it.
pub struct EntityRevocation<'a> {
    context: Context<'a>,
    caller: CallerToken,
    /// The entity's namespace, or the request's if it does not exist.
    home: Namespace,
    record: Option<Arc<EntityRecord>>,
    /// The entity's ID, followed by the IDs that were merged into it, and by `related.revoked`.
    pub ids: Vec<EntityId>,
    /// The other entities that have or had one of its logins.
    pub related: RelatedEntities,
    /// The entity's name, unless it does not exist.
    pub name: Option<String>,
    /// Whether Tenure would accept another login. Only a disabled entity prevents that.
    pub can_log_in: bool,
    /// The first valid orphans that originate from the entity's tokens.
    pub orphans: Vec<TokenInfo>,
    /// Whether there may be more orphans.
    pub has_more_orphans: bool,
    /// Descriptions of the access that remains.
    pub remaining: Vec<String>,
}

/// A page of the stored tokens that a revocation would end.
#[derive(Default)]
pub struct EntityPreview {
    /// The tokens. A page can be empty even if it is not the last.
    pub tokens: Vec<TokenInfo>,
    /// Cursor for the next page, or `None` on the last page.
    pub next: Option<ScanCursor>,
}

impl<'a> EntityRevocation<'a> {
    /// Finds the entity with this ID, name or alias, in that order. Any other ID is taken for that
    /// of a deleted entity, unless an alias or a group has it. Only an ID can name the entity of a
    /// descendant namespace.
    ///
    /// # Errors
    /// No entity matches, or the alias belongs to several.
    pub fn new(permit: &Permit<'a, RevokeEntity>, entity: &str) -> Result<Self, TokenError> {
        let context = permit.context;
        identity::check_name(FIELD, entity)?;

        // The entity must not be able to delay its revocation, by logging in or creating orphans.
        let view = context.view.fork();
        let untracked = Context {
            view: &view,
            ..context
        };

        let home = find_home(untracked, &permit.caller, entity)?;
        untracked.in_namespace(&home, |untracked| Self::describe(permit, untracked, entity))
    }

    /// Reads the entity through `untracked`, which is in its namespace.
    fn describe(
        permit: &Permit<'a, RevokeEntity>,
        untracked: Context<'_>,
        entity: &str,
    ) -> Result<Self, TokenError> {
        let context = permit.context;
        let home = untracked.namespace();
        let methods = auth_methods(untracked)?;
        let mut namesakes = with_alias(untracked, &methods, entity)?;
        let record = find(untracked, entity, &namesakes)?;
        let mut ids = match (&record, EntityId::parse(entity)) {
            (Some(record), _) => [&[record.id], &record.merged_ids[..]].concat(),
            (None, Some(id)) => vec![id],
            (None, None) => {
                let below = Namesakes::find(untracked, &permit.caller, &[entity])?;
                let in_lower_case = with_alias(untracked, &methods, &entity.to_lowercase())?;
                return Err(unknown_entity(!in_lower_case.is_empty(), &below));
            }
        };

        let related = match &record {
            Some(record) => RelatedEntities::find(untracked, record)?,
            None => RelatedEntities::default(),
        };
        ids.extend(&related.revoked);

        let revocations = context.revocations.with_entities(home, &ids);
        let revoked = Context {
            revocations: &revocations,
            ..untracked
        };
        let (all_orphans, has_more_orphans) = orphans::created_by(revoked, &ids)?;
        let (orphans, omission) = listable_orphans(permit, all_orphans)?;

        let mut remaining = describe_logins(record.as_deref(), &methods, home.path());
        if record.is_none() && !home.is_root() {
            remaining.push(REMAINING_ELSEWHERE.to_owned());
        }
        remaining.extend(omission);
        remaining.extend(related.descriptions());
        namesakes.retain(|id, _| !ids.contains(id) && !related.remaining.contains_key(id));
        remaining.extend(namesakes.values().map(|other| {
            format!(
                "the entity {:?} has an alias with the same name, and keeps its tokens",
                other.name
            )
        }));
        if home != context.namespace() {
            let path = home.path();
            remaining.push(format!(
                "the entity belongs to the namespace {path}, and these notes refer to paths there"
            ));
        }
        remaining.extend(ALWAYS_REMAINING.map(str::to_owned));
        if home.is_root() && may_predate_version_8(untracked)? {
            remaining.extend(REMAINING_AFTER_UPGRADE.map(str::to_owned));
        }

        Ok(Self {
            context,
            caller: permit.caller.clone(),
            home: home.clone(),
            ids,
            related,
            name: record.as_ref().map(|record| record.name.clone()),
            can_log_in: record.as_ref().is_none_or(|record| !record.disabled),
            record,
            orphans,
            has_more_orphans,
            remaining,
        })
    }

    /// Searches the descendants for entities that may belong to the same person or service.
    pub fn namesakes(&self) -> Result<Namesakes, TokenError> {
        let view = self.context.view.fork();
        let untracked = Context {
            view: &view,
            ..self.context
        };

        let mut names = Vec::new();
        if let Some(record) = &self.record {
            names.push(record.name.as_str());
            names.extend(record.aliases.iter().map(|alias| alias.name.as_str()));
        }

        let mut namesakes = Namesakes::find(untracked, &self.caller, &names)?;
        namesakes
            .entities
            .retain(|namesake| !self.ids.contains(&namesake.id));
        Ok(namesakes)
    }

    /// Returns the transaction that revokes the entity's tokens and their descendants.
    pub fn revoke(&self, random: &mut dyn Random) -> Result<Txn, TokenError> {
        let mut txn = Txn::default();
        write_tombstones(self.context, &mut txn, &self.home, &self.ids, random)?;
        Ok(txn)
    }

    /// Returns the next stored tokens that [`Self::revoke`] would end.
    pub fn preview(
        &self,
        after: Option<&ScanCursor>,
        stopwatch: Stopwatch<'_>,
    ) -> Result<EntityPreview, TokenError> {
        let untracked_view = self.context.view.fork();
        let untracked = Context {
            view: &untracked_view,
            ..self.context
        };
        let revocations = untracked.revocations.with_entities(&self.home, &self.ids);
        let revoked = Context {
            revocations: &revocations,
            ..untracked
        };

        let (entries, next) = valid_entries(untracked, after, stopwatch)?;
        let mut tokens = Vec::new();
        for entry in entries {
            if find_by_hash(revoked, &entry.hash)?.is_none()
                && is_listable(untracked, &self.caller, &RevokeEntity, entry.namespace())?
            {
                tokens.push(TokenInfo::seen_from(untracked, &entry, None));
            }
        }

        Ok(EntityPreview { tokens, next })
    }
}

/// Adds the revocation of an entity of the context's namespace to the transaction that deletes it.
pub(crate) fn revoke_entity(
    context: Context<'_>,
    txn: &mut Txn,
    entity: &EntityRecord,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    // The logins of other entities must not delay the deletion.
    let view = context.view.fork();
    let related = RelatedEntities::find(
        Context {
            view: &view,
            ..context
        },
        entity,
    )?;
    let ids = [&[entity.id], &entity.merged_ids[..], &related.revoked].concat();
    write_tombstones(context, txn, context.namespace(), &ids, random)
}

fn write_tombstones(
    context: Context<'_>,
    txn: &mut Txn,
    home: &Namespace,
    ids: &[EntityId],
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    txn.mark_urgent(Urgency::Revocation);
    txn.end_entities(home, ids.to_vec());

    for id in ids {
        let key = RevokedEntity::new(*id, home.id());
        txn.insert::<EntityTombstones>(context.view.barrier(), &key, &context.now, random)?;
    }
    txn.insert_plain::<CleanupQueue>(&CleanupTask::Entities, &())?;
    Ok(())
}

/// Returns the descendant namespace that has the entity with the ID `text`, or else the context's.
/// Rejects the ID of an alias or a group in any of them.
fn find_home(
    context: Context<'_>,
    caller: &CallerToken,
    text: &str,
) -> Result<Namespace, TokenError> {
    let id = EntityId::parse(text);
    if id.is_none()
        || find(
            context,
            text,
            &with_alias(context, &auth_methods(context)?, text)?,
        )?
        .is_some()
    {
        return Ok(context.namespace().clone());
    }

    reject_other_id(context, text)?;

    let descendants = namespace::descendants(context.view)?;
    for home in &descendants {
        let found = context.in_namespace(home, |home| identity::resolve_token_entity(home, id))?;
        if found.is_some() {
            check_descendant(context, caller, &RevokeEntity, home)?;
            return Ok(home.clone());
        }
    }

    // The tombstone of an unknown ID applies to every descendant.
    for home in &descendants {
        check_descendant(context, caller, &RevokeEntity, home)?;
        context.in_namespace(home, |home| reject_other_id(home, text))?;
    }

    Ok(context.namespace().clone())
}

/// Returns the orphans that the caller may see, and a note if there are others.
fn listable_orphans(
    permit: &Permit<'_, RevokeEntity>,
    orphans: Vec<TokenInfo>,
) -> Result<(Vec<TokenInfo>, Option<String>), TokenError> {
    let mut listed = Vec::new();
    let mut omission = None;

    for orphan in orphans {
        if is_listable(
            permit.context,
            &permit.caller,
            &RevokeEntity,
            &orphan.namespace,
        )? {
            listed.push(orphan);
        } else {
            omission = Some(
                "orphan tokens remain in namespaces that your policies deny, and are not listed",
            );
        }
    }

    Ok((listed, omission.map(str::to_owned)))
}

fn unknown_entity(has_lower_case_alias: bool, namesakes: &Namesakes) -> TokenError {
    let mut problem =
        "no entity has this name, ID or alias; for a deleted entity, specify its ID".to_owned();
    if has_lower_case_alias {
        problem.push_str(
            "; an entity here has this alias in lower case, so repeat the request with that",
        );
    }

    for description in namesakes.descriptions(NAMESAKES_IN_ERROR_MAX) {
        problem.push_str("; ");
        problem.push_str(&description);
    }

    TokenError::argument(FIELD, problem)
}

/// Returns whether the cluster may have run a release before 0.6.0.
fn may_predate_version_8(context: Context<'_>) -> Result<bool, TokenError> {
    let history = context.view.get::<RunVersions>(&())?;
    let first_release = history.and_then(|row| {
        let mut numbers = row.value.first()?.version.split('.').map(str::parse::<u32>);
        Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
    });

    Ok(first_release.is_none_or(|release| release < (0, 6)))
}

fn find(
    context: Context<'_>,
    text: &str,
    by_alias: &EntitiesById,
) -> Result<Option<Arc<EntityRecord>>, TokenError> {
    if let Some(entity) = identity::resolve_token_entity(context, EntityId::parse(text))? {
        return Ok(Some(Arc::new(entity.record().clone())));
    }
    if let Some(entity) = identity::find(context, EntityLookup::Entity(text))? {
        return Ok(Some(entity));
    }

    if by_alias.len() > 1 {
        let names = Vec::from_iter(by_alias.values().map(|entity| format!("{:?}", entity.name)));
        let problem = format!(
            "several entities have this alias; specify one of {}",
            names.join(", ")
        );
        return Err(TokenError::argument(FIELD, problem));
    }
    Ok(by_alias.values().next().cloned())
}

/// Rejects the ID of an alias or a group, which looks like that of a deleted entity.
fn reject_other_id(context: Context<'_>, id: &str) -> Result<(), TokenError> {
    let alias = AliasId::parse(id);
    if let Some(alias) = alias
        && let Some(entity) = identity::find(context, EntityLookup::AliasId(alias))?
    {
        let problem = format!(
            "this is the ID of an alias; specify its entity, {}",
            entity.id
        );
        return Err(TokenError::argument(FIELD, problem));
    }

    let lookups = [
        GroupId::parse(id).map(GroupLookup::Id),
        alias.map(GroupLookup::AliasId),
    ];
    for lookup in lookups.into_iter().flatten() {
        if identity::find_group(context, lookup)?.is_some() {
            let problem = "this is the ID of a group or a group alias; revoke each member entity";
            return Err(TokenError::argument(FIELD, problem));
        }
    }

    Ok(())
}

/// Describes whether the entity's client can get a new token.
fn describe_logins(
    entity: Option<&EntityRecord>,
    methods: &[MountRecord],
    namespace_path: &str,
) -> Vec<String> {
    let Some(entity) = entity else {
        return vec![
            "no entity has this ID; if it was deleted, its client can log in again and gets a new \
             entity, unless the login is barred or the auth method rejects it"
                .to_owned(),
            "if the entity was deleted before release 0.9.0, also revoke each ID that was merged into it"
                .to_owned(),
        ];
    };

    if entity.disabled {
        return vec![
            "the entity is disabled, so it cannot log in again; a login that is not one of its \
             aliases gets another entity"
                .to_owned(),
        ];
    }

    let paths: Vec<_> = methods
        .iter()
        .filter(|method| {
            entity
                .aliases
                .iter()
                .any(|alias| alias.mount == method.accessor)
        })
        .map(|method| [namespace_path, method.path.as_str()].concat())
        .collect();
    if paths.is_empty() {
        return vec![
            "the entity has no alias; its client can log in again as another entity, unless the \
             login is barred or the auth method rejects it"
                .to_owned(),
        ];
    }

    let flag = namespace_path
        .strip_suffix('/')
        .map_or_else(String::new, |path| format!("-namespace={path} "));

    vec![format!(
        "the entity can log in again at {}; to prevent that, run `tenure write \
         {flag}identity/entity/id/{} disabled=true`, and then revoke its tokens again",
        paths.join(", "),
        entity.id
    )]
}
