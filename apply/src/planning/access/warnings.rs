//! Warns of the denials that a plan leaves outranked, within a policy or between those of a principal.

use std::collections::BTreeSet;

use super::{Engine, principals::Principals, token::Token, world::World};
use crate::limits::ACCESS_STEPS_MAX;

impl Engine<'_> {
    /// Returns the warnings that apply after the changes, but not before.
    pub fn warnings(&self) -> Vec<String> {
        self.limit_steps(ACCESS_STEPS_MAX);
        let [old, new] = [&self.before, &self.after].map(|world| self.outranked_denials(world));
        new.difference(&old)
            .map(|warning| self.display(warning))
            .collect()
    }

    fn outranked_denials(&self, world: &World<'_>) -> BTreeSet<String> {
        let mut policies = self.all_policies(world);
        policies.retain(|(_, parsed)| parsed.denies && parsed.segments.contains("+"));
        if policies.is_empty() {
            return BTreeSet::new();
        }

        let principals = Principals::new(&[world]).all;
        let tokens = principals
            .iter()
            .filter_map(|principal| self.token(world, principal))
            .chain(policies.iter().map(|(name, _)| Token::with_policy(name)))
            .filter(|token| {
                policies
                    .iter()
                    .any(|(name, _)| token.policies.contains_key(*name))
            });
        let sets =
            BTreeSet::from_iter(tokens.map(|token| Vec::from_iter(token.policies.into_keys())));

        sets.iter()
            .map(|names| {
                names.iter().fold(Token::default(), |token, name| {
                    token.with(&Token::with_policy(name))
                })
            })
            .filter_map(|token| self.compile(&self.resolve(world, &token), self.now))
            .flat_map(|acl| acl.outranked_denials())
            .collect()
    }
}
