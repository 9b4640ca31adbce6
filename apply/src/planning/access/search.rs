//! Finds the principals and tokens of one namespace that have access within one pattern.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    slice,
};

use tenure_core::policy::{Acl, Permissions};

use super::{
    compare::head,
    engine::{AclKey, Engine, Parsed, Resolved},
    path_query::IndirectRoute,
    query::{Access, Holder, Holders, with_next_login},
    token::{self, Token},
    unify::{assignments, placeholders},
    who::is_pattern,
};
use crate::{
    error::printable,
    limits::{CONDITION_STEPS_MAX, NAMED_HOLDERS_MAX},
};

/// The part of [`CONDITION_STEPS_MAX`] that evaluating one combination costs.
const STEPS_PER_PAIR: usize = 100;

/// What some policies allow within the pattern.
struct Evaluation {
    acl: Acl,
    /// By the deciding rule.
    grants: BTreeMap<Option<String>, Grant>,
}

struct Grant {
    example: String,
    permissions: Permissions,
    /// Whether the rule matches only for some values of its placeholders.
    is_conditional: bool,
}

/// Principals by whether they are disabled, and by their policies.
type Deciders<'e> = BTreeMap<(bool, Vec<&'e String>), Vec<usize>>;

/// Returns whether requests for a path require `sudo`.
pub(crate) type NeedsSudo<'e> = &'e dyn Fn(&str) -> bool;

pub(super) struct Search<'e> {
    engine: &'e Engine<'e>,
    holders: &'e Holders<'e>,
    pattern: &'e str,
    needs_sudo: NeedsSudo<'e>,
    /// The policies that may have a rule for the pattern.
    policies: BTreeMap<&'e str, Rc<Parsed>>,
    evaluations: RefCell<BTreeMap<AclKey, Option<Rc<Evaluation>>>>,
    condition_steps: Cell<usize>,
}

impl<'e> Search<'e> {
    pub fn new(
        holders: &'e Holders<'e>,
        policies: &[(&'e str, Rc<Parsed>)],
        pattern: &'e str,
        needs_sudo: NeedsSudo<'e>,
    ) -> Self {
        let head = head(pattern).to_lowercase();

        Self {
            engine: holders.engine,
            holders,
            pattern,
            needs_sudo,
            policies: policies
                .iter()
                .filter(|(_, parsed)| parsed.overlaps(&head))
                .cloned()
                .collect(),
            evaluations: RefCell::default(),
            condition_steps: Cell::new(CONDITION_STEPS_MAX),
        }
    }

    pub fn for_route(
        holders: &'e Holders<'e>,
        policies: &[(&'e str, Rc<Parsed>)],
        route: &'e IndirectRoute,
    ) -> Self {
        if route.needs_sudo {
            Self::new(holders, policies, &route.path, &|_| true)
        } else {
            Self::new(holders, policies, &route.path, &|_| false)
        }
    }

    /// Returns whether a token has any access within the pattern.
    pub fn allows(&self, token: &Token) -> bool {
        self.evaluate(token)
            .is_some_and(|own| !own.grants.is_empty())
    }

    /// Returns the rows of existing tokens.
    pub fn tokens(&self, existing: &[Holder]) -> Vec<Access> {
        if self.policies.is_empty() {
            return Vec::new();
        }

        existing
            .iter()
            .flat_map(|holder| self.rows(holder))
            .collect()
    }

    /// Returns the rows of all principals, and of the pairs in which one fills the other's template.
    pub fn logins(&self) -> Vec<Access> {
        if self.policies.is_empty() {
            return Vec::new();
        }

        let fillers = self.fillers();
        let deciders = self.deciders();

        let mut found = Vec::new();
        for (index, holder) in self.holders.all.iter().enumerate() {
            let Some(own) = self
                .evaluate(&holder.token)
                .filter(|own| !own.grants.is_empty())
            else {
                found.extend(self.add_next_login(holder, Vec::new()));
                continue;
            };

            let mut reductions = self.reductions(index, &own, &deciders);
            let mut rows = Vec::new();
            for (rule, grant) in &own.grants {
                let mut row = self.row(holder, grant);
                row.conditions
                    .extend(reductions.remove(rule).into_iter().flatten());
                rows.push(row);
            }

            let own_rules = BTreeSet::from_iter(rows.iter().map(|row| row.rule.clone()));
            found.extend(self.add_next_login(holder, rows));

            if own
                .grants
                .keys()
                .flatten()
                .all(|rule| placeholders(rule).next().is_none())
            {
                continue;
            }
            let pairs = fillers
                .iter()
                .take_while(|_| self.engine.spend(1))
                .filter_map(|other| self.holders.pair(index, *other));
            for pair in pairs {
                let rows = self.rows(&pair).into_iter();
                found.extend(rows.filter(|row| !own_rules.contains(&row.rule)));
            }
        }

        found
    }

    /// Returns the principals that have a value for one of the policies' variables. Of many, it
    /// returns one for each value in the pattern. A row with the placeholder stands for the others.
    fn fillers(&self) -> Vec<usize> {
        let variables =
            BTreeSet::from_iter(self.policies.values().flat_map(|parsed| &parsed.variables));
        let values = |index: usize| {
            let identity = &self.holders.all[index].token.identity;
            variables
                .iter()
                .filter_map(move |name| token::value(identity, name))
        };

        let mut fillers = Vec::from_iter(
            (0..self.holders.all.len()).filter(|index| values(*index).next().is_some()),
        );
        if fillers.len() > NAMED_HOLDERS_MAX {
            let pattern = self.pattern.to_lowercase();
            let is_named =
                |value: &String| is_pattern(value) || pattern.contains(&value.to_lowercase());
            fillers.retain(|index| values(*index).any(|value| is_named(&value)));

            if fillers.len() > NAMED_HOLDERS_MAX {
                let mut seen = BTreeSet::new();
                fillers
                    .retain(|index| seen.insert(Vec::from_iter(values(*index).filter(is_named))));
            }
        }
        fillers
    }

    /// Returns the principals that may take access away from a token that they are a part of.
    fn deciders(&self) -> Deciders<'e> {
        let mut deciders = Deciders::new();

        for (index, holder) in self.holders.all.iter().enumerate() {
            let token = &holder.token;
            let has_rule = self.evaluate(token).is_some_and(|own| {
                is_pattern(self.pattern)
                    || self
                        .engine
                        .permissions(&own.acl, self.pattern)
                        .rule
                        .is_some()
            });

            if has_rule || token.is_disabled {
                let names = token
                    .policies
                    .keys()
                    .filter(|name| self.policies.contains_key(name.as_str()));
                deciders
                    .entry((token.is_disabled, names.collect()))
                    .or_default()
                    .push(index);
            }
        }

        deciders
    }

    /// Returns, for each of a principal's rules, the combinations in which it allows less.
    fn reductions(
        &self,
        index: usize,
        own: &Evaluation,
        deciders: &Deciders<'_>,
    ) -> BTreeMap<Option<String>, BTreeSet<String>> {
        let token = &self.holders.all[index].token;
        let is_entity = self.holders.principals.all[index].role.is_entity();
        let spend = |steps| {
            self.condition_steps
                .replace(self.condition_steps.get().saturating_sub(steps))
                > steps
        };

        let others = deciders
            .iter()
            .take_while(|_| spend(1))
            .filter(|((is_disabled, names), _)| {
                *is_disabled || !names.iter().all(|name| token.policies.contains_key(*name))
            })
            .flat_map(|(_, others)| others)
            .take_while(|_| spend(1));

        let mut found = BTreeMap::<_, BTreeSet<_>>::new();
        for &other in others {
            let part = &self.holders.all[other];
            let pair = if is_entity && part.token.entity == token.entity {
                Some(part.clone())
            } else {
                self.holders.pair(index, other)
            };
            let Some(pair) = pair.filter(|_| spend(STEPS_PER_PAIR)) else {
                continue;
            };

            let both = self.evaluate(&pair.token);
            let acls = Vec::from_iter(
                [own]
                    .into_iter()
                    .chain(both.as_deref())
                    .map(|one| one.acl.clone()),
            );
            for path in self
                .examples(&acls)
                .iter()
                .filter(|path| placeholders(path).next().is_none())
            {
                let alone = self.engine.permissions(&own.acl, path);
                let together = acls
                    .get(1)
                    .map(|acl| self.engine.permissions(acl, path))
                    .unwrap_or_default();
                if !alone.privileges.is_subset(&together.privileges) {
                    found
                        .entry(alone.rule)
                        .or_default()
                        .insert(printable(&format!("less or none with {}", part.label)));
                }
            }
        }

        if !spend(0) {
            for rule in own.grants.keys() {
                found
                    .entry(rule.clone())
                    .or_default()
                    .insert("possibly less with other principals".to_owned());
            }
        }
        found
    }

    fn rows(&self, holder: &Holder) -> Vec<Access> {
        self.add_next_login(holder, self.token_rows(holder, &holder.token))
    }

    /// The next login can have other metadata than the last.
    fn add_next_login(&self, holder: &Holder, rows: Vec<Access>) -> Vec<Access> {
        let policies = holder
            .token
            .policies
            .keys()
            .filter_map(|name| self.policies.get(name.as_str()));
        let uses_metadata = policies
            .flat_map(|parsed| &parsed.variables)
            .any(|variable| token::metadata_accessor(variable).is_some());

        if uses_metadata && let Some(next) = holder.token.after_next_login() {
            with_next_login(holder, rows, self.token_rows(holder, &next))
        } else {
            rows
        }
    }

    fn token_rows(&self, holder: &Holder, token: &Token) -> Vec<Access> {
        let evaluation = self.evaluate(token);
        evaluation
            .iter()
            .flat_map(|one| one.grants.values())
            .map(|grant| self.row(holder, grant))
            .collect()
    }

    fn row(&self, holder: &Holder, grant: &Grant) -> Access {
        let mut row = self
            .engine
            .access(holder, &grant.example, grant.permissions.clone());
        if grant.is_conditional {
            row.conditions
                .push("if the rule's variables match the path".to_owned());
        }
        row
    }

    /// Returns `None` if the token has no rule for the pattern, or the limit on the work is reached.
    fn evaluate(&self, token: &Token) -> Option<Rc<Evaluation>> {
        let is_relevant = |name: &String| self.policies.contains_key(name.as_str());
        token.policies.keys().any(is_relevant).then_some(())?;

        let mut resolved = self.engine.resolve(&self.engine.before, token);
        resolved.policies.retain(|name, _| is_relevant(name));

        let mut evaluations = self.evaluations.borrow_mut();
        let evaluation = evaluations.entry(resolved.acl_key()).or_insert_with(|| {
            let acl = self.engine.compile(&resolved, self.engine.now)?;
            Some(Rc::new(Evaluation {
                grants: self.grants(&acl, resolved.allows_slashes()),
                acl,
            }))
        });
        evaluation.clone()
    }

    fn grants(&self, acl: &Acl, allows_slashes: bool) -> BTreeMap<Option<String>, Grant> {
        let mut paths = Vec::from_iter(
            self.examples(slice::from_ref(acl))
                .into_iter()
                .map(|path| (path, false)),
        );

        for rule in acl.effective_rules().unwrap_or_default() {
            if placeholders(&rule.path).next().is_none()
                || assignments([&rule.path, self.pattern], allows_slashes, &|| {
                    self.engine.spend(1)
                })
                .is_empty()
            {
                continue;
            }

            let example = rule.path.trim_end_matches('/').replace('*', "x");
            let is_list = self.pattern.ends_with('/');
            paths.extend(
                (is_list || is_pattern(self.pattern)).then(|| (format!("{example}/"), true)),
            );
            paths.extend((!is_list).then_some((example, true)));
        }

        let mut grants = BTreeMap::new();
        for (path, is_conditional) in paths {
            let Some(permissions) = self.granted(acl, &path) else {
                continue;
            };

            let grant = grants
                .entry(permissions.rule.clone())
                .or_insert_with(|| Grant {
                    example: if is_conditional {
                        self.pattern.to_owned()
                    } else {
                        path
                    },
                    permissions: permissions.clone(),
                    is_conditional,
                });
            grant.permissions.privileges.extend(permissions.privileges);
        }

        grants
    }

    fn examples(&self, acls: &[Acl]) -> Vec<String> {
        if is_pattern(self.pattern) {
            self.engine.examples(self.pattern, acls)
        } else {
            vec![self.pattern.to_owned()]
        }
    }

    /// Returns the permissions on a path, unless they allow no request there.
    fn granted(&self, acl: &Acl, path: &str) -> Option<Permissions> {
        let permissions = self.engine.permissions(acl, path);
        let needs_sudo = (self.needs_sudo)(path);

        let is_granted = permissions.privileges.iter().any(|name| name != "sudo")
            && (!needs_sudo || permissions.privileges.contains("sudo"));
        is_granted.then_some(permissions)
    }
}

impl Resolved {
    /// Returns whether a template's value can stand for several segments.
    pub(super) fn allows_slashes(&self) -> bool {
        self.policies
            .values()
            .any(|(parsed, _)| parsed.options.allow_slashes || parsed.options.allow_wildcards)
    }
}
