//! Finds which of an entity's policies and metadata restrict it. Besides a denial, that can be a
//! narrower rule or a constraint that overrides a rule of the entity's login, or a value that fills
//! the template of such a rule.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use tenure_core::policy::DifferenceKind::{
    self, Gains, Loses, NoLongerDenied, OtherConstraints, Unconstrained,
};

use super::{
    DEFAULT, Effect,
    compare::{Comparison, has_built_in},
    engine::{AclKey, Engine, Resolved},
    mfa,
    principals::{Principals, Role, is_user},
    token::Token,
    world::World,
};
use crate::{
    limits::ACCESS_STEPS_MAX,
    model::{
        address::{Address, TOKEN_METHOD, auth_method},
        schema::Kind,
    },
    planning::diff::Change,
};

/// The differences that let a token do more.
const WIDER: &[DifferenceKind] = &[Gains, Unconstrained, OtherConstraints];

/// Something that an operator has attached to an entity.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Attachment {
    Policy(String),
    /// A key of the entity's metadata.
    Metadata(String),
    /// A key of an alias's custom metadata.
    AliasMetadata {
        alias_id: String,
        key: String,
    },
}

impl fmt::Display for Attachment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Policy(name) => write!(f, "policy {name:?}"),
            Self::Metadata(key) => write!(f, "metadata {key:?}"),
            Self::AliasMetadata { key, .. } => write!(f, "alias metadata {key:?}"),
        }
    }
}

/// What a membership does for those who would leave a group.
pub(crate) struct Membership {
    pub grants: bool,
    pub restricts: bool,
}

impl Membership {
    /// Compares all tokens before and after `removal`, which follows the changes in `pruning`.
    pub fn new(engine: &Engine<'_>, pruning: &[&Change], removal: &Change) -> Self {
        let earlier = engine.changes.iter().chain(pruning.iter().copied());
        let before = World::new(engine.snapshot, earlier.clone());
        let after = World::new(engine.snapshot, earlier.chain([removal]));

        engine.limit_steps(ACCESS_STEPS_MAX);
        let lines = Comparison::new(engine, vec![&before, &after], &[]).run();
        let effects: BTreeSet<_> = lines.values().flatten().map(|line| line.effect).collect();

        let is_unknown = comparison_gap(engine).is_some();
        Self {
            grants: is_unknown || effects.contains(&Effect::Loss),
            restricts: is_unknown
                || effects.iter().any(|effect| *effect != Effect::Loss)
                || mfa::is_weakened(&before, &after),
        }
    }
}

/// A token that an entity may have, and where it comes from.
#[derive(Clone)]
struct Case {
    source: String,
    token: Token,
}

impl Case {
    fn with(&self, other: &Self) -> Self {
        Self {
            source: format!("{} with {}", self.source, other.source),
            token: self.token.clone().with(&other.token),
        }
    }
}

/// Compares the tokens of entities with and without their attachments.
pub(crate) struct RestrictionFinder<'a> {
    engine: &'a Engine<'a>,
    /// The cluster after pruning, but still with all policies and attachments.
    world: World<'a>,
    pruned_policies: BTreeSet<&'a str>,
    principals: Principals,
    /// The index of each entity's principal and its token, by the entity's key.
    entities: BTreeMap<String, (usize, Case)>,
    /// The tokens of logins that belong to one entity, by its key.
    own_logins: BTreeMap<String, Vec<Case>>,
    /// The roles and mappings that many entities can have, each with the index of its principal.
    shared: Vec<(usize, Case)>,
    /// The policies with both denials and templates. An existing token may have any of them.
    templated_denials: Vec<Case>,
    /// Earlier results, which many entities have in common.
    compared: RefCell<BTreeMap<[AclKey; 2], BTreeSet<DifferenceKind>>>,
}

impl<'a> RestrictionFinder<'a> {
    /// `engine` has the changes to declared objects, and `pruning` has the others.
    pub fn new(engine: &'a Engine<'a>, pruning: impl Iterator<Item = &'a Change>) -> Self {
        let (policies, others): (Vec<_>, Vec<_>) =
            pruning.partition(|change| change.address.kind() == Kind::Policy);
        let world = World::new(engine.snapshot, engine.changes.iter().chain(others));
        let principals = Principals::new(&[&world]);

        let mut entities = BTreeMap::new();
        let mut own_logins = BTreeMap::<_, Vec<_>>::new();
        let mut shared = Vec::new();
        for (index, principal) in principals.all.iter().enumerate() {
            let Some(token) = engine.token(&world, principal) else {
                continue;
            };

            // Nothing on an entity restricts a token that can rewrite the entity.
            let is_admin = || can_update(engine, &world, &token, "identity/entity/id/any");
            let case = Case {
                source: principal.label.clone(),
                token: token.clone(),
            };

            match (principal.role, token.entity.clone()) {
                (Role::Entity, Some(key)) => drop(entities.insert(key, (index, case))),
                (Role::Login, Some(key)) => own_logins.entry(key).or_default().push(case),
                (Role::Login, None) if is_user(&principal.address) => {}
                (Role::Login | Role::Request | Role::Mapping, _) if !is_admin() => {
                    shared.push((index, case));
                }
                _ => {}
            }
        }

        let is_templated_denial = |name: &&&str| {
            let parsed = engine.policy(&world, name);
            parsed.is_some_and(|parsed| parsed.denies && !parsed.variables.is_empty())
        };
        let templated_denials = world.policies.keys().filter(is_templated_denial);

        Self {
            engine,
            templated_denials: templated_denials
                .map(|name| Case {
                    source: format!("policy {name:?}"),
                    token: Token::with_policy(name),
                })
                .collect(),
            pruned_policies: policies
                .iter()
                .map(|change| change.address.name.as_str())
                .collect(),
            world,
            principals,
            entities,
            own_logins,
            shared,
            compared: RefCell::default(),
        }
    }

    /// Returns the attachments that cannot be removed without adding access.
    ///
    /// # Errors
    /// Returns the reason if they also grant access, or if the policies could not be compared.
    pub fn find(
        &self,
        entity: &Address,
        all: &BTreeSet<Attachment>,
    ) -> Result<BTreeSet<Attachment>, String> {
        self.engine.limit_steps(ACCESS_STEPS_MAX);
        let (index, alone) = self.entities.get(&entity.key()).ok_or("it was not found")?;
        let cases = self.cases(*index, alone);

        // A narrow rule may restrict only another attachment, and is a grant once that is gone.
        let mut removed = BTreeSet::new();
        let reasons = loop {
            let count = removed.len();
            let mut reasons = Vec::new();
            for attachment in all - &removed {
                match self.restriction(entity, (alone, &cases), &removed, &attachment) {
                    Some(reason) => reasons.push(format!("{attachment} {reason}")),
                    None => drop(removed.insert(attachment)),
                }
            }

            if removed.len() == count {
                break reasons.join(", ");
            }
        };

        if let Some(case) = self.first_changed(entity, &cases, [all, &removed], WIDER) {
            return Err(format!(
                "{reasons}, which also grants access to {}",
                case.source
            ));
        }

        // Any token that has such a policy would keep its grants.
        let kept = all - &removed;
        for attachment in &kept {
            if let Attachment::Policy(name) = attachment
                && self.pruned_policies.contains(name.as_str())
                && self
                    .engine
                    .policy(&self.world, name)
                    .is_some_and(|parsed| parsed.grants)
            {
                return Err(format!(
                    "{reasons}, but {attachment} has grants and is not declared"
                ));
            }
        }

        comparison_gap(self.engine).map_or(Ok(kept), Err)
    }

    /// Returns how an attachment restricts an entity that has already lost those in `removed`.
    fn restriction(
        &self,
        entity: &Address,
        (alone, cases): (&Case, &[Case]),
        removed: &BTreeSet<Attachment>,
        attachment: &Attachment,
    ) -> Option<String> {
        let mut without = removed.clone();
        without.insert(attachment.clone());
        if let Some(case) = self.first_changed(entity, cases, [&BTreeSet::new(), &without], WIDER) {
            return Some(format!("restricts {}", case.source));
        }

        // A denial that overrides no known rule may still override one of an existing token.
        if let Attachment::Policy(name) = attachment {
            let parsed = self.engine.policy(&self.world, name)?;
            return parsed.denies.then(|| "has a denial".to_owned());
        }

        // Unless the value also fills a grant, to which the denial is an exception.
        let step = [removed, &without];
        let denial = self.templated_denials.iter().find(|policy| {
            let case = [policy.with(alone)];
            self.first_changed(entity, &case, step, &[Gains, NoLongerDenied])
                .is_some()
                && self.first_changed(entity, &case, step, &[Loses]).is_none()
        })?;
        Some(format!("fills a denial in {}", denial.source))
    }

    /// Returns the tokens that an entity may have. An entity without a login counts as its own.
    fn cases(&self, entity: usize, alone: &Case) -> Vec<Case> {
        let all = &self.principals.all;
        let mounts: BTreeSet<_> = all[entity].mounts().collect();
        let own = self.own_logins.get(&all[entity].address.key());

        let mut logins = own.cloned().unwrap_or_default();
        let mut mappings = Vec::new();
        let mut token_roles = BTreeMap::<_, Vec<_>>::new();
        for (index, case) in &self.shared {
            let principal = &all[*index];
            if !self.principals.can_combine(*index, entity) {
                continue;
            }

            let has_alias = principal.mounts().any(|mount| mounts.contains(mount));
            if has_alias && principal.role.is_login() {
                logins.push(case.with(alone));
            } else if has_alias {
                mappings.push(case.clone());
            } else if auth_method(&principal.address) == Some(TOKEN_METHOD) {
                token_roles
                    .entry(&principal.address.name)
                    .or_default()
                    .push(case);
            }
        }

        if logins.is_empty() {
            logins.push(alone.clone());
        }

        // Only the directory knows a user's groups, so try none, each one, and all of them.
        let all_mappings = mappings
            .iter()
            .map(|one| one.token.clone())
            .reduce(|all, one| all.with(&one));
        mappings.extend(all_mappings.map(|token| Case {
            source: "several group mappings".to_owned(),
            token,
        }));

        let mut cases = logins.clone();
        for login in &logins {
            cases.extend(mappings.iter().map(|mapping| login.with(mapping)));
        }

        // A token from a token role has its creator's entity.
        for (name, requests) in token_roles {
            let path = format!("{TOKEN_METHOD}/create/{name}");
            if cases
                .iter()
                .any(|case| can_update(self.engine, &self.world, &case.token, &path))
            {
                cases.extend(requests.iter().map(|request| request.with(alone)));
            }
        }

        cases
    }

    /// Returns a token that changes in one of these ways, from lacking the first set of attachments
    /// to lacking the second.
    fn first_changed<'c>(
        &self,
        entity: &Address,
        cases: &'c [Case],
        removed: [&BTreeSet<Attachment>; 2],
        kinds: &[DifferenceKind],
    ) -> Option<&'c Case> {
        let label = entity.to_string();

        cases.iter().find(|case| {
            let sides = removed.map(|removed| self.resolve_without(&case.token, &label, removed));
            let keys = sides.each_ref().map(Resolved::acl_key);
            if keys[0] == keys[1] {
                return false;
            }

            let mut compared = self.compared.borrow_mut();
            let found = compared.entry(keys).or_insert_with(|| {
                let acls = sides
                    .iter()
                    .filter_map(|side| self.engine.compile(side, self.engine.now));
                let differences = self.engine.differences(&Vec::from_iter(acls), &label);
                differences
                    .iter()
                    .map(|difference| difference.kind)
                    .collect()
            });
            kinds.iter().any(|kind| found.contains(kind))
        })
    }

    /// `entity` is the entity's label, under which the token lists the policies from it.
    fn resolve_without(
        &self,
        token: &Token,
        entity: &str,
        removed: &BTreeSet<Attachment>,
    ) -> Resolved {
        let mut token = token.clone();
        // The entity may be enabled later.
        token.is_disabled = false;

        for attachment in removed {
            match attachment {
                Attachment::Policy(name) => {
                    token
                        .policies
                        .entry(name.clone())
                        .or_default()
                        .remove(entity);
                }
                Attachment::Metadata(key) => drop(token.identity.metadata.remove(key)),
                Attachment::AliasMetadata { alias_id, key } => {
                    let aliases = token.identity.aliases.values_mut();
                    for alias in aliases.filter(|alias| alias.id == *alias_id) {
                        alias.custom_metadata.remove(key);
                    }
                }
            }
        }

        // A policy outlives the pruning if the entity keeps it.
        token.policies.retain(|name, sources| {
            let is_pruned = self.pruned_policies.contains(name.as_str());
            sources.contains(entity) || (!sources.is_empty() && !is_pruned)
        });

        // Its templates would make every entity's result unique.
        if has_built_in(&self.world, DEFAULT) {
            token.policies.remove(DEFAULT);
        }

        self.engine.resolve(&self.world, &token)
    }
}

fn can_update(engine: &Engine<'_>, world: &World<'_>, token: &Token, path: &str) -> bool {
    let acl = engine.compile(&engine.resolve(world, token), engine.now);
    acl.is_some_and(|acl| engine.permissions(&acl, path).privileges.contains("update"))
}

/// Returns why the comparisons so far are incomplete, if they are.
fn comparison_gap(engine: &Engine<'_>) -> Option<String> {
    let unread = &engine.snapshot.access_gaps;
    engine.gaps().into_iter().find(|gap| !unread.contains(gap))
}
