//! Answers who has access to a path, or to any path of a pattern.

use std::{collections::BTreeSet, rc::Rc};

use super::{
    engine::{Engine, Parsed},
    path_query::PathQuery,
    query::{Access, AccessReview, Holder, Holders},
    search::{NeedsSudo, Search},
    second_factor::InheritedMfa,
    token::Token,
};
use crate::error::printable;

type Policies<'e> = [(&'e str, Rc<Parsed>)];

pub(crate) fn is_pattern(path: &str) -> bool {
    path.ends_with('*') || path.split('/').any(|segment| segment == "+")
}

/// Returns everyone in the engine's namespace with the access in `query`, and adds the ways in which
/// the ancestors' tokens can get that access from this namespace.
pub(crate) fn who(
    engine: &Engine<'_>,
    mfa: &InheritedMfa,
    query: &mut PathQuery,
    needs_sudo: NeedsSudo<'_>,
) -> AccessReview {
    let holders = Holders::new(engine, mfa);
    let policies = held_policies(engine, &holders);
    let (roots, existing): (Vec<_>, Vec<_>) = holders
        .existing(|_, _| true)
        .partition(|holder| holder.is_root);

    let mut logins = Vec::new();
    let mut tokens = Vec::new();
    for pattern in &query.patterns {
        let search = Search::new(&holders, &policies, pattern, needs_sudo);
        logins.extend(search.logins());
        tokens.extend(search.tokens(&existing));
    }
    if let Some(path) = query.patterns.last() {
        tokens.extend(
            roots
                .iter()
                .map(|holder| engine.root_access(holder, path.trim_end_matches('/'))),
        );
    }

    let indirect = indirect_access(&holders, &policies, &existing, query);
    if !engine.snapshot.namespace.is_empty() {
        let all = engine.all_policies(&engine.before);
        let alone = granting(&holders, &all, query, needs_sudo, |name| {
            Token::existing(&[name.to_owned()], None, false)
        });
        let with_entity = granting(&holders, &all, query, needs_sudo, Token::with_policy);
        query.add_token_creation(&engine.before, &alone, &with_entity);
    }

    let mut review = holders.review(logins, tokens);
    review.indirect = indirect;

    let patterns = &query.patterns;
    if !patterns.iter().any(|one| is_pattern(one))
        && patterns.iter().any(|path| has_rules_below(&policies, path))
    {
        review.warnings.push(
            "other rules apply below this path; to include them, end it with a slash".to_owned(),
        );
    }

    review
}

fn held_policies<'e>(
    engine: &'e Engine<'_>,
    holders: &'e Holders<'_>,
) -> Vec<(&'e str, Rc<Parsed>)> {
    let by_logins = holders
        .all
        .iter()
        .flat_map(|holder| holder.token.policies.keys());
    let by_tokens = engine
        .snapshot
        .tokens
        .groups
        .keys()
        .flat_map(|group| &group.policies);

    BTreeSet::from_iter(by_logins.chain(by_tokens))
        .into_iter()
        .filter_map(|name| Some((name.as_str(), engine.policy(&engine.before, name)?)))
        .collect()
}

fn has_rules_below(policies: &Policies<'_>, path: &str) -> bool {
    let directory = path.to_lowercase() + "/";

    policies
        .iter()
        .flat_map(|(_, parsed)| &parsed.heads)
        .any(|head| head.starts_with(&directory))
}

/// Returns a row for each principal and rule that can use one of the query's routes.
fn indirect_access(
    holders: &Holders<'_>,
    policies: &Policies<'_>,
    existing: &[Holder],
    query: &PathQuery,
) -> Vec<Access> {
    let mut found = Vec::new();
    let mut seen = BTreeSet::new();

    for route in &query.routes {
        let search = Search::for_route(holders, policies, route);

        for mut row in search.logins().into_iter().chain(search.tokens(existing)) {
            row.conditions.insert(0, printable(&route.description));
            if row.capabilities.iter().any(|name| name == "update")
                && seen.insert((
                    row.principal.clone(),
                    row.rule.clone(),
                    row.conditions.clone(),
                ))
            {
                found.push(row);
            }
        }
    }

    found.sort();
    found
}

/// Returns the policies that on their own give a token the query's access, or one of its routes.
fn granting<'p>(
    holders: &Holders<'_>,
    policies: &Policies<'p>,
    query: &PathQuery,
    needs_sudo: NeedsSudo<'_>,
    to_token: fn(&str) -> Token,
) -> Vec<&'p str> {
    let direct = query
        .patterns
        .iter()
        .map(|pattern| Search::new(holders, policies, pattern, needs_sudo));
    let indirect = query
        .routes
        .iter()
        .map(|route| Search::for_route(holders, policies, route));
    let searches = Vec::from_iter(direct.chain(indirect));

    let names = policies.iter().map(|(name, _)| *name);
    names
        .filter(|name| {
            let token = to_token(name);
            searches.iter().any(|search| search.allows(&token))
        })
        .collect()
}
