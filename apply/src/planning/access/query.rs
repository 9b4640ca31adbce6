//! Answers who has access to a path, and what a principal can do.

use std::collections::{BTreeMap, BTreeSet};

use tenure_core::{
    policy::{Acl, DifferenceKind, Permissions},
    token::matches_glob,
};

use super::{
    engine::{Engine, Resolved},
    principals::{Principal, Principals},
    token::Token,
};
use crate::error::printable;

/// The answer to a question about access.
pub struct AccessReview {
    /// The rules that apply, sorted by principal.
    pub access: Vec<Access>,
    /// The reasons for which entries may be missing or wrong. Empty if the answer is complete.
    pub incomplete: Vec<String>,
}

impl AccessReview {
    /// What no answer includes.
    pub const NOT_COVERED: [&str; 4] = [
        "tokens that were issued earlier, or created without a role, including root tokens",
        "people who could grant themselves access by editing the configuration",
        "the external groups that an identity provider will report at the next login",
        "a kv secret's other routes, such as metadata/ and destroy/, unless the path names one",
    ];
}

/// What one rule allows one principal to do.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Access {
    /// A login, an entity or a group, or two of them that one token combines.
    pub principal: String,
    /// The pattern of the deciding rule.
    pub rule: String,
    /// The path that was asked about, or an example of those that the rule decides on.
    pub path: String,
    /// The capabilities, or only `deny`.
    pub capabilities: Vec<String>,
    /// The policies that have the rule.
    pub policies: Vec<String>,
    /// The logins, entities and groups that attach those policies.
    pub through: Vec<String>,
    /// What limits the access, or what it depends on.
    pub conditions: Vec<String>,
}

/// A token with its ACL.
struct Holder {
    label: String,
    token: Token,
    acl: Acl,
}

impl Engine<'_> {
    fn holder(&self, label: String, token: Token) -> Option<Holder> {
        let acl = self.compile(&self.resolve(&self.before, &token), self.now)?;
        Some(Holder { label, token, acl })
    }

    fn pair(&self, principals: &Principals, [one, other]: [usize; 2]) -> Option<Holder> {
        let token = |index: usize| self.token(&self.before, &principals.all[index]);
        self.holder(
            principals.label(&[one, other]),
            token(one)?.with(&token(other)?),
        )
    }

    fn access(&self, holder: &Holder, path: &str, permissions: Permissions) -> Access {
        let policies: Vec<_> = permissions
            .policies
            .iter()
            .map(|name| name.as_str().to_owned())
            .collect();
        let sources = policies
            .iter()
            .filter_map(|name| holder.token.policies.get(name))
            .flatten();
        let constraints = permissions
            .is_constrained()
            .then_some("has parameter or wrapping constraints");

        Access {
            principal: printable(&holder.label),
            rule: printable(&self.display(permissions.rule.as_deref().unwrap_or_default())),
            path: printable(&self.display(path)),
            capabilities: if permissions.is_denied {
                vec!["deny".to_owned()]
            } else {
                permissions
                    .privileges
                    .iter()
                    .map(|name| printable(name))
                    .collect()
            },
            through: BTreeSet::from_iter(sources)
                .into_iter()
                .map(|source| printable(source))
                .collect(),
            policies,
            conditions: Vec::from_iter(constraints.map(str::to_owned)),
        }
    }

    /// Returns the permissions on a path, unless they allow nothing there.
    fn granted(&self, acl: &Acl, path: &str) -> Option<Permissions> {
        let permissions = self.permissions(acl, path);
        permissions
            .privileges
            .iter()
            .any(|name| name != "sudo")
            .then_some(permissions)
    }

    /// Returns the rules that would match a path if their variables had the right values.
    fn possible(&self, holder: &Holder, path: &str) -> Vec<Access> {
        let rules = holder.acl.effective_rules().unwrap_or_default().into_iter();
        let rules = rules
            .filter(|rule| rule.path.contains('<'))
            .filter_map(|rule| {
                let parts = rule.path.split(['<', '>']).step_by(2);
                let glob = Vec::from_iter(parts).join("*").replace('+', "*");
                let example =
                    rule.path.replace('*', "x") + if path.ends_with('/') { "/" } else { "" };
                let is_possible = [path, path.trim_end_matches('/')]
                    .iter()
                    .any(|path| matches_glob(&glob, path));

                let mut access = self.access(
                    holder,
                    path,
                    self.granted(&holder.acl, &example)
                        .filter(|_| is_possible)?,
                );
                access
                    .conditions
                    .push("if the rule's variables match the path".to_owned());
                Some(access)
            });
        rules.collect()
    }

    fn review(&self, access: Vec<Access>) -> AccessReview {
        // Lists and other operations are evaluated apart, but usually have the same rule.
        let mut merged = BTreeMap::<_, Access>::new();
        for one in access {
            let key = (
                one.principal.clone(),
                one.rule.clone(),
                one.path.trim_end_matches('/').to_owned(),
                one.policies.clone(),
                one.conditions.clone(),
            );
            let capabilities = one.capabilities.clone();
            let same = merged.entry(key).or_insert(one);
            same.capabilities.extend(capabilities);
            same.capabilities.sort();
            same.capabilities.dedup();
        }

        AccessReview {
            access: merged.into_values().collect(),
            incomplete: self.gaps().iter().map(|gap| printable(gap)).collect(),
        }
    }
}

/// Returns everyone with access to one of `paths`. A path with a trailing slash stands for lists.
pub(crate) fn who(engine: &Engine<'_>, paths: &[String]) -> AccessReview {
    let principals = Principals::new(&[&engine.before]);
    let holders = principals.all.iter().map(|principal| {
        engine.holder(
            principal.label.clone(),
            engine.token(&engine.before, principal)?,
        )
    });
    let holders: Vec<_> = holders.collect();
    let holders = || {
        holders
            .iter()
            .enumerate()
            .filter_map(|(index, holder)| Some((index, holder.as_ref()?)))
    };

    let mut found = Vec::new();
    for path in paths {
        let has_rule = |holder: &Holder| {
            holder.token.is_disabled || engine.permissions(&holder.acl, path).rule.is_some()
        };
        let deciders: Vec<_> = holders().filter(|(_, holder)| has_rule(holder)).collect();
        let first_part =
            deciders.partition_point(|(index, _)| principals.all[*index].role.is_login());

        for (index, holder) in holders() {
            let principal = &principals.all[index];
            let own = engine.granted(&holder.acl, path);
            let possible = engine.possible(holder, path);

            let neighbours = if possible.is_empty() {
                BTreeSet::new()
            } else {
                principals.neighbours(principal)
            };
            for other in neighbours.into_iter().take_while(|_| engine.spend(1)) {
                let pair = principals
                    .can_combine(index, other)
                    .then(|| engine.pair(&principals, [index, other]))
                    .flatten();
                let access = pair
                    .and_then(|pair| Some((engine.granted(&pair.acl, path)?, pair)))
                    .filter(|(both, _)| own.as_ref().is_none_or(|own| own.rule != both.rule));
                found.extend(access.map(|(both, pair)| engine.access(&pair, path, both)));
            }
            found.extend(possible);

            let Some(own) = own else {
                continue;
            };
            let mut access = engine.access(holder, path, own.clone());

            let others = &deciders[if principal.role.is_login() {
                first_part
            } else {
                0
            }..];
            for (other, part) in others.iter().take_while(|_| engine.spend(1)) {
                let is_own_login =
                    principal.role.is_entity() && part.token.entity == holder.token.entity;
                let is_less = |acl: &Acl| {
                    !own.privileges
                        .is_subset(&engine.permissions(acl, path).privileges)
                };

                // A part that allows as much on its own cannot take anything away.
                if (is_own_login || principals.can_combine(index, *other))
                    && is_less(&part.acl)
                    && engine
                        .pair(&principals, [index, *other])
                        .is_some_and(|pair| is_less(&pair.acl))
                {
                    access
                        .conditions
                        .push(printable(&format!("less or none with {}", part.label)));
                }
            }

            found.push(access);
        }
    }

    engine.review(found)
}

/// Returns what the principals with this path or name can do, or `None` if there are none.
pub(crate) fn what(engine: &Engine<'_>, name: &str) -> Option<AccessReview> {
    let principals = Principals::new(&[&engine.before]);
    let mut holders = Vec::new();
    let mut entities = BTreeSet::new();
    let holder = |principal: &Principal| {
        engine.holder(
            principal.label.clone(),
            engine.token(&engine.before, principal)?,
        )
    };

    let named: Vec<_> = principals
        .all
        .iter()
        .enumerate()
        .filter(|(_, principal)| is_named(principal, name))
        .collect();
    named.first()?;

    for (index, principal) in named {
        holders.extend(holder(principal));
        if principal.role.is_entity() {
            entities.insert(Some(principal.address.key()));
            let logins = principals
                .neighbours(principal)
                .into_iter()
                .filter(|other| *other < index && principals.can_combine(index, *other));
            holders.extend(logins.filter_map(|login| engine.pair(&principals, [login, index])));
        }
    }

    let logins = principals
        .all
        .iter()
        .filter(|one| one.role.is_login() && !entities.is_empty());
    for login in logins.filter(|login| !is_named(login, name)) {
        let token = engine
            .token(&engine.before, login)
            .filter(|token| entities.contains(&token.entity));
        holders.extend(token.and_then(|token| engine.holder(login.label.clone(), token)));
    }

    let mut found = Vec::new();
    for holder in holders {
        let nothing = engine.compile(&Resolved::default(), engine.now);
        let acls = Vec::from_iter(nothing.into_iter().chain([holder.acl.clone()]));
        for difference in engine.differences(&acls, &holder.label) {
            let mut permissions = engine.permissions(&holder.acl, &difference.example);
            if difference.kind == DifferenceKind::Gains {
                permissions.privileges = difference.privileges;
            }
            found.push(engine.access(&holder, &difference.example, permissions));
        }
    }

    Some(engine.review(found))
}

/// Accepts an API path, `entity/NAME`, `group/NAME`, or only a name.
fn is_named(principal: &Principal, name: &str) -> bool {
    let address = &principal.address;
    let name = name.trim_matches('/').to_lowercase();
    let path = address.path().to_lowercase();
    let short = path
        .strip_prefix("identity/")
        .map(|rest| rest.replacen("/name/", "/", 1));
    !name.is_empty() && (name == path || name == address.name.to_lowercase() || Some(name) == short)
}
