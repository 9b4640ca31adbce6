//! The server denies a first login under another case of an enforced alias. Creating an alias with
//! that spelling lifts the denial, which is a gain unless the new alias needs a code too.

use std::collections::BTreeMap;

use tenure_core::identity::fold_case;

use super::{
    LabeledLines,
    coverage::{Coverage, LoginSet, Logins},
    requirement_line,
};
use crate::planning::access::Effect;

/// Returns the enforcements that each new alias avoids, but that another of its spellings had.
pub(super) fn gains(before: &Coverage<'_>, after: &Coverage<'_>) -> LabeledLines {
    let mut spellings: BTreeMap<(String, String), Vec<Logins>> = BTreeMap::new();
    for old in before.all_logins() {
        if let LoginSet::EntityAlias((mount, name)) = &old.set {
            let key = (mount.clone(), fold_case(name));
            spellings.entry(key).or_default().push(old);
        }
    }

    let mut lines = LabeledLines::new();
    for new in after.all_logins() {
        let LoginSet::EntityAlias(alias @ (mount, name)) = &new.set else {
            continue;
        };
        if before.world.entities.contains_key(alias) {
            continue;
        }

        let namesakes = spellings.get(&(mount.clone(), fold_case(name)));
        for enforced in namesakes
            .into_iter()
            .flatten()
            .flat_map(|old| before.matching(old))
        {
            if !after.implies(&new, &enforced.rule) {
                let verb = "differs from an enforced alias only in case, but does not need";
                let line = requirement_line(Effect::Gain, verb, enforced.entry);
                lines.push((new.label.clone(), line));
            }
        }
    }

    lines
}
