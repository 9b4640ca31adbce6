//! Compares the tokens of all principals. The last of several worlds is compared with the union of
//! the others: the result of a plan with its start, or a state in between with both.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use tenure_core::policy::{Acl, Difference, DifferenceKind};

use super::{
    DEFAULT, Effect,
    bindings::Binding,
    engine::{Engine, Resolved},
    links::NewLinks,
    new_namespaces::NewNamespaces,
    principals::{Principal, Principals, Role, is_built_in_default},
    report::Line,
    similar::Similar,
    token::{self, Token},
    world::World,
};
use crate::model::stored::Stored;

/// The steps that one principal costs in one world.
const STEPS_PER_TOKEN: usize = 10;

/// A principal's token in each world.
pub(super) type Tokens = Vec<Option<Token>>;

pub(super) struct Comparison<'e> {
    pub engine: &'e Engine<'e>,
    pub worlds: Vec<&'e World<'e>>,
    pub principals: Principals,
    /// The tokens of each principal.
    pub tokens: Vec<Tokens>,
    /// The principals that have a rule with each head.
    by_head: BTreeMap<String, BTreeSet<usize>>,
    /// The principals that have a templated policy other than the built-in one.
    templated: BTreeSet<usize>,
    pub similar: Similar,
    pub new_namespaces: NewNamespaces,
}

impl<'e> Comparison<'e> {
    /// The logins that a binding in `absent` reaches have no token in the world with its index.
    pub fn new(
        engine: &'e Engine<'e>,
        worlds: Vec<&'e World<'e>>,
        absent: &[(Binding, usize)],
    ) -> Self {
        let mut principals = Principals::new(&worlds);
        for principal in principals
            .all
            .iter_mut()
            .filter(|one| !one.login_names.is_empty())
        {
            let stored = engine.snapshot.objects.get(&principal.address.key());
            if stored.is_some_and(Stored::is_login_entity) {
                principal.label += &format!(" [{}]", principal.logins().join(", "));
            }
        }

        let mut tokens = Vec::new();
        let mut templated = BTreeSet::new();
        let mut by_head = BTreeMap::<_, BTreeSet<_>>::new();
        for (index, principal) in principals.all.iter().enumerate() {
            let mut own = Tokens::new();
            for (side, world) in worlds.iter().enumerate() {
                let mut absent = absent
                    .iter()
                    .filter(|one| one.1 == side && principal.role.is_login());
                let token = engine
                    .token(world, principal)
                    .filter(|_| !absent.any(|one| one.0.reaches(principal)));

                // Between the writes, a new entity or group matters only through its aliases and members.
                let is_unused = side > 1
                    && matches!(principal.role, Role::Entity | Role::Group)
                    && own[0].is_none();
                let token = token.filter(|_| !is_unused);

                // Only a principal with an auth method can be combined with another.
                let names = token.iter().flat_map(|token| token.policies.keys());
                for name in names.filter(|_| !principal.aliases.is_empty()) {
                    let Some(parsed) = engine.policy(world, name) else {
                        continue;
                    };
                    for head in &parsed.heads {
                        by_head.entry(head.clone()).or_default().insert(index);
                    }
                    if !parsed.variables.is_empty() && !has_built_in(world, name) {
                        templated.insert(index);
                    }
                }

                own.push(token);
            }

            tokens.push(own);
        }

        let similar = Similar::new(engine, &worlds, &principals, &tokens);
        for index in (0..tokens.len()).filter(|index| similar.is_represented(*index)) {
            principals.hide(index);
        }
        for holders in by_head.values_mut() {
            holders.retain(|index| !similar.is_represented(*index));
        }

        Self {
            new_namespaces: NewNamespaces::new(engine, &worlds),
            engine,
            worlds,
            principals,
            tokens,
            by_head,
            templated,
            similar,
        }
    }

    /// Returns the lines of each principal and pair, by its label.
    pub fn run(&self) -> BTreeMap<String, BTreeSet<Line>> {
        let mut own = Vec::new();
        let mut pairs = BTreeMap::new();
        for (index, (principal, tokens)) in self.principals.all.iter().zip(&self.tokens).enumerate()
        {
            if !self.engine.spend(STEPS_PER_TOKEN * tokens.len()) {
                break;
            }

            let lines = self.single(principal, tokens);
            for (other, overlaps) in self.companions(index, &lines) {
                *pairs
                    .entry((index.min(other), index.max(other)))
                    .or_default() |= overlaps;
            }
            own.push(lines);
        }

        let mut combinations = BTreeMap::new();
        for ((one, other), overlaps) in pairs {
            combinations.insert(vec![one, other], overlaps);
            combinations.extend(
                self.triples([one, other])
                    .into_iter()
                    .map(|parts| (parts, true)),
            );
        }

        let mut all = BTreeMap::<_, BTreeSet<_>>::new();
        for (parts, overlaps) in combinations {
            if !self.engine.spend(STEPS_PER_TOKEN * self.worlds.len()) {
                break;
            }

            let label = self.principals.label(&parts) + &self.similar.suffix(&parts);
            let mut lines = self.path_lines(&self.combined(&parts), &label, false);
            let known = || parts.iter().filter_map(|part| own.get(*part)).flatten();

            // A loss through a template already has its line, with the variable's name.
            let is_new =
                |line: &Line| overlaps || line.effect != Effect::Loss || !known().any(has_variable);
            lines.retain(|line| {
                is_new(line) && !known().any(|known| known == line || known.implies(line))
            });
            all.entry(label).or_default().extend(lines);
        }

        for (principal, lines) in self.principals.all.iter().zip(own) {
            all.entry(principal.label.clone())
                .or_default()
                .extend(lines);
        }

        NewLinks::report_logins(self, &mut all);
        all
    }

    /// Returns the tokens that have all of these parts. There is none without its login.
    fn combined(&self, parts: &[usize]) -> Tokens {
        let token = |side: usize| {
            parts.iter().try_fold(Token::default(), |token, part| {
                match &self.tokens[*part][side] {
                    Some(other) => Some(token.with(other)),
                    None => (!self.principals.all[*part].role.is_login()).then_some(token),
                }
            })
        };
        (0..self.worlds.len()).map(token).collect()
    }

    /// Returns whether a principal exists both in the last world and in another.
    pub fn stays(&self, index: usize) -> bool {
        self.tokens[index]
            .split_last()
            .is_some_and(|(new, old)| new.is_some() && old.iter().any(Option::is_some))
    }

    pub fn has_new_identity(&self, index: usize) -> bool {
        let mut identities = self.tokens[index].iter().flatten().map(Token::fingerprint);
        let first = identities.next();
        identities.any(|other| Some(other) != first)
    }

    /// Adds a third part to a pair, where an entity fills the template of one of the others with a
    /// name that their rules mention. Any other value behaves like the variable's placeholder.
    fn triples(&self, pair: [usize; 2]) -> Vec<Vec<usize>> {
        let is_entity = |index: &usize| self.principals.all[*index].role.is_entity();
        let entity = pair.into_iter().find(is_entity);
        if !pair.iter().any(|part| self.templated.contains(part))
            || entity.is_some_and(|one| !self.has_new_identity(one))
        {
            return Vec::new();
        }

        let policies = |parts: &[usize]| {
            let resolved = self.resolve(&self.combined(parts)).into_iter();
            Vec::from_iter(
                resolved
                    .flat_map(|token| token.policies.into_values())
                    .map(|(parsed, _)| parsed),
            )
        };
        let own = policies(&pair);

        let mut triples = Vec::new();
        let variables = BTreeSet::from_iter(own.iter().flat_map(|parsed| &parsed.variables));
        for third in self.principals.neighbours(&self.principals.all[pair[0]]) {
            let fits = pair
                .iter()
                .all(|part| self.principals.can_combine(*part, third));
            if !self.engine.spend(1)
                || is_entity(&third) == entity.is_some()
                || !fits
                || !self.stays(third)
            {
                continue;
            }

            let added = if entity.is_some() {
                policies(&[third])
            } else {
                Vec::new()
            };
            self.engine.spend(
                own.iter()
                    .chain(&added)
                    .map(|parsed| parsed.segments.len() / 8)
                    .sum(),
            );

            let tokens = self.tokens[entity.unwrap_or(third)].iter().flatten();
            let mut values = tokens.flat_map(|token| {
                variables
                    .iter()
                    .filter_map(|name| token::value(&token.identity, name))
            });

            if values.any(|value| {
                own.iter()
                    .chain(&added)
                    .any(|parsed| parsed.mentions(&value))
            }) {
                triples.push(Vec::from_iter(BTreeSet::from([pair[0], pair[1], third])));
            }
        }

        triples
    }

    fn single(&self, principal: &Principal, tokens: &Tokens) -> Vec<Line> {
        let mut lines = self.path_lines(tokens, &principal.label, !principal.role.is_login());
        let Some((new, old)) = tokens.split_last() else {
            return lines;
        };

        let mut old = old.iter().flatten().peekable();
        let existed = old.peek().is_some();
        let was_disabled = existed && old.all(|token| token.is_disabled);
        let is_login = principal.role == Role::Login;
        lines.extend(match new {
            Some(new) if new.is_disabled && existed && !was_disabled => {
                Some(Line::new(Effect::Loss, "is now disabled"))
            }
            Some(new) if !new.is_disabled && was_disabled => {
                Some(Line::new(Effect::Gain, "is no longer disabled"))
            }
            Some(_) if is_login && !existed && lines.is_empty() => {
                Some(Line::new(Effect::Gain, "can now log in"))
            }
            None if is_login && existed && lines.is_empty() => {
                Some(Line::new(Effect::Loss, "can no longer log in"))
            }
            _ => None,
        });

        lines
    }

    /// Everyone has the built-in `default` policy, so it is left out for those who come or go.
    pub fn resolve(&self, tokens: &Tokens) -> Vec<Resolved> {
        let sides = || self.worlds.iter().zip(tokens);
        let resolved = sides().map(|(world, token)| match token {
            Some(token) => self.engine.resolve(world, token),
            None => {
                let mut others = sides()
                    .rev()
                    .filter_map(|(world, token)| Some((world, token.as_ref()?)));
                let mut nobody = others
                    .next()
                    .filter(|(world, _)| has_built_in(world, DEFAULT))
                    .map(|(world, token)| self.engine.resolve(world, token))
                    .unwrap_or_default();
                nobody.policies.retain(|name, _| name == DEFAULT);
                nobody
            }
        });
        resolved.collect()
    }

    /// Compares the tokens now, and whenever one of their rules expires. A denial that overrides no
    /// rule is reported only if `is_partial`, where it can override those of a token's other parts.
    pub fn lines_for_values(&self, tokens: &Tokens, label: &str, is_partial: bool) -> Vec<Line> {
        let engine = self.engine;
        let resolved = self.resolve(tokens);
        let mut lines = Vec::<Line>::new();

        let is_changed = |(new, old): (&Resolved, &[Resolved])| {
            old.iter().all(|old| old.changed(new).next().is_some())
        };
        let has_one_entity =
            BTreeSet::from_iter(tokens.iter().flatten().map(|token| &token.entity)).len() < 2;

        let may_differ =
            resolved.split_last().is_some_and(is_changed) || self.new_namespaces.affects(&resolved);
        let mut next = may_differ.then_some(engine.now);
        while let Some(time) = next {
            let Some(acls) = resolved
                .iter()
                .map(|token| engine.compile(token, time))
                .collect::<Option<Vec<_>>>()
            else {
                break;
            };

            for difference in self.differences(&acls, label) {
                lines.extend(self.uncovered_templates(&acls, &difference));

                let is_denial = matches!(
                    difference.kind,
                    DifferenceKind::NoLongerDenied | DifferenceKind::NewlyDenied
                );
                if (is_denial && !is_partial)
                    || (!has_one_entity && self.is_own_entity(&acls, &difference))
                {
                    continue;
                }

                let line = engine.line(
                    difference,
                    if time == engine.now {
                        ""
                    } else {
                        " once a rule expires"
                    },
                );
                if time == engine.now || !lines.iter().any(|known| known.implies(&line)) {
                    lines.push(line);
                }
            }

            next = acls.iter().filter_map(Acl::expires).min();
        }

        lines
    }

    /// Returns whether a difference is only that the built-in policy lets a token read its entity.
    fn is_own_entity(&self, acls: &[Acl], difference: &Difference) -> bool {
        difference.example.starts_with("identity/entity/")
            && self.worlds.iter().all(|world| has_built_in(world, DEFAULT))
            && acls.iter().all(|acl| {
                let policies = self.engine.permissions(acl, &difference.example).policies;
                policies.iter().all(|name| name.as_str() == DEFAULT)
            })
    }

    /// Returns the principals with which the one at `index` may have other differences than its
    /// `lines`, each with whether that is due to overlapping rules rather than to a template.
    fn companions(&self, index: usize, lines: &[Line]) -> BTreeMap<usize, bool> {
        let principal = &self.principals.all[index];
        let tokens = &self.tokens[index];
        let mut found = BTreeMap::new();
        if principal.aliases.is_empty() || !self.stays(index) || self.similar.is_represented(index)
        {
            return found;
        }

        let resolved = self.resolve(tokens);
        let changed: Vec<_> = resolved
            .windows(2)
            .flat_map(|two| two[0].changed(&two[1]))
            .collect();
        let has_new_template = changed.iter().any(|parsed| !parsed.variables.is_empty())
            && self.templated.contains(&index)
            && !lines
                .iter()
                .any(|line| line.effect == Effect::Gain && has_variable(line));

        if has_new_template || (self.has_new_identity(index) && !self.templated.is_empty()) {
            let neighbours = self.principals.neighbours(principal);
            self.engine.spend(neighbours.len());
            let is_filled = |other: &usize| has_new_template || self.templated.contains(other);
            found.extend(
                neighbours
                    .into_iter()
                    .filter(is_filled)
                    .map(|other| (other, false)),
            );
        }

        for head in BTreeSet::from_iter(changed.iter().flat_map(|parsed| &parsed.heads)) {
            let shorter = (0..head.len()).filter_map(|end| self.by_head.get(head.get(..end)?));
            let longer = self
                .by_head
                .range::<str, _>((Bound::Included(head.as_str()), Bound::Unbounded))
                .take_while(|(other, _)| other.starts_with(head))
                .map(|(_, holders)| holders);

            for holders in shorter.chain(longer) {
                // Logins come first, and cannot be combined with each other.
                let first = self
                    .principals
                    .all
                    .partition_point(|other| principal.role.is_login() && other.role.is_login());
                let others = holders.range(first..).take_while(|_| self.engine.spend(1));
                found.extend(others.map(|other| (*other, true)));
            }
        }

        found.retain(|other, _| self.stays(*other) && self.principals.can_combine(index, *other));
        found
    }
}

pub(super) fn has_built_in(world: &World<'_>, name: &str) -> bool {
    world
        .policies
        .get(name)
        .is_some_and(|values| is_built_in_default(name, values))
}

/// Returns the part of a pattern before its first wildcard or variable.
pub(super) fn head(pattern: &str) -> &str {
    pattern.split(['<', '+', '*']).next().unwrap_or_default()
}

fn has_variable(line: &Line) -> bool {
    !line.is_conditional && line.text.contains("<identity.")
}
