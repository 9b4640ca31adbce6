//! Reports who gains and who loses access, by compiling each role's, entity's and group's policies
//! before and after a plan with the server's own matcher.

mod paths;
mod principals;

use std::collections::{BTreeMap, BTreeSet};

use tenure_backends::fields::Field;
use tenure_core::{
    policy::{self, Acl, Identity, Policy},
    state::TemplateOptions,
    types::UnixMillis,
};

use self::principals::{Principal, World};
use crate::{
    address::Address,
    diff::Change,
    names::with_sample_ids,
    rehearse::now,
    snapshot::Snapshot,
    value::{Values, text},
};

const DEFAULT: &str = "default";

/// A difference in access, and everyone to whom it applies.
pub(crate) struct AccessChange {
    pub principals: Vec<String>,
    pub lines: Vec<String>,
}

/// Returns the differences in access that `changes` cause.
pub(crate) fn changes(snapshot: &Snapshot, changes: &[Change]) -> Vec<AccessChange> {
    if changes.is_empty() {
        return Vec::new();
    }
    let before = World::new(snapshot, &[]);
    let after = World::new(snapshot, changes);
    let (old, new) = (before.principals(), after.principals());
    let mut comparison = Comparison {
        worlds: [&before, &after],
        parsed: BTreeMap::new(),
        known: BTreeMap::new(),
        now: now(),
    };
    let mut logins: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (scope, line) in changes.iter().flat_map(login_changes) {
        logins.entry(scope).or_default().insert(line);
    }
    let mut grouped: BTreeMap<Vec<String>, Vec<String>> = BTreeMap::new();
    for key in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
        let (old, new) = (old.get(key), new.get(key));
        let Some(either) = new.or(old) else {
            continue;
        };
        // Everyone has the default policy, so it is left out for those who come or go.
        let nobody = Principal {
            policies: either
                .policies
                .iter()
                .filter(|name| *name == DEFAULT)
                .cloned()
                .collect(),
            ..either.clone()
        };
        let mut lines = comparison.lines([old.unwrap_or(&nobody), new.unwrap_or(&nobody)]);
        let scopes = [key].into_iter().chain(&either.mounts);
        lines.extend(
            scopes
                .filter_map(|scope| logins.get(scope))
                .flatten()
                .cloned(),
        );
        if !lines.is_empty() {
            grouped.entry(lines).or_default().push(either.label.clone());
        }
    }
    let grouped = grouped
        .into_iter()
        .map(|(lines, principals)| AccessChange { principals, lines });
    let mut grouped: Vec<_> = grouped.collect();
    grouped.sort_by(|one, other| one.principals.cmp(&other.principals));
    grouped
}

/// Describes the changes to who is accepted as a role, an entity or a group. Each comes with the key
/// of that principal, or with the path of the auth method if it affects all of its roles.
fn login_changes(change: &Change) -> Vec<(String, String)> {
    let (address, resource) = (&change.address, &change.address.r#type.resource);
    let line = |cause: &str| format!("may admit other clients, because of {cause}");
    if address.owner().is_some() {
        let aliases = [address].into_iter().chain(&change.displaced);
        return aliases
            .filter_map(Address::owner)
            .map(|owner| (owner.key(), line("an alias")))
            .collect();
    }
    if address.mount.starts_with("auth/") && resource.path.starts_with("config") {
        return vec![(address.mount.clone(), line(&address.path()))];
    }
    let (Some(before), Some(_)) = (&change.before, &change.object) else {
        return Vec::new();
    };
    let selects_clients = |field: &&Field| {
        field.restricts
            && !field.name.ends_with("_ttl")
            && !field.name.ends_with("_uses")
            && field.name != "token_no_default_policy"
    };
    let fields = change
        .changed_fields()
        .filter(selects_clients)
        .map(|field| -> &str { field.name });
    let fields: Vec<_> = fields
        .chain(change.secrets().map(|(field, _)| field))
        .collect();
    let mut lines = Vec::from_iter((!fields.is_empty()).then(|| line(&fields.join(", "))));
    let is_limited = |values: &Values| {
        values.contains_key("allowed_policies") || values.contains_key("allowed_policies_glob")
    };
    if is_limited(&before.values) && !is_limited(&change.after) {
        lines.push("issues tokens with any of the caller's policies".to_owned());
    }
    lines
        .into_iter()
        .map(|line| (address.key(), line))
        .collect()
}

struct Comparison<'w> {
    /// The cluster before and after the plan.
    worlds: [&'w World<'w>; 2],
    /// The parsed policies, by world, by name, and by whether their templates can be filled.
    parsed: BTreeMap<(usize, String, bool), Option<Policy>>,
    /// The results for lists of policies that do not depend on an identity.
    known: BTreeMap<[BTreeSet<String>; 2], Vec<String>>,
    now: UnixMillis,
}

impl Comparison<'_> {
    /// Describes how the access of one principal changes.
    fn lines(&mut self, sides: [&Principal; 2]) -> Vec<String> {
        let [old, new] = sides;
        let worlds = self.worlds;
        let sources = |name: &str| {
            [0, 1].map(|side| {
                sides[side]
                    .policies
                    .contains(name)
                    .then(|| worlds[side].policy(name))
            })
        };
        let is_templated = |name: &str| {
            let mut sources = sources(name).into_iter().flatten().flatten();
            sources.any(|values| source_text(values).contains("{{"))
        };
        let all: Vec<&String> = old.policies.union(&new.policies).collect();
        let is_same_person = old.fingerprint == new.fingerprint;
        let touched = all.iter().copied().filter(|name| {
            let [old, new] = sources(name);
            old != new || (!is_same_person && is_templated(name))
        });
        let touched: Vec<_> = touched.collect();
        if touched.is_empty() {
            return Vec::new();
        }
        // The default policy's templates only name the entity's own records.
        let is_personal = (old.identity.is_some() || new.identity.is_some())
            && all
                .iter()
                .any(|name| is_templated(name) && (*name != DEFAULT || touched.contains(name)));
        let lists = sides.map(|side| side.policies.clone());
        if let Some(lines) = self.known.get(&lists).filter(|_| !is_personal) {
            return lines.clone();
        }
        let identities = sides.map(|side| side.identity.as_ref().filter(|_| is_personal));
        let acls =
            [0, 1].map(|side| self.compile(side, sides[side].policies.iter(), identities[side]));
        let parts = [0, 1].map(|side| {
            let names = touched
                .iter()
                .copied()
                .filter(|name| sides[side].policies.contains(*name));
            self.compile(side, names, identities[side])
        });
        let lines = paths::differences(&acls, &parts);
        if !is_personal {
            self.known.insert(lists, lines.clone());
        }
        lines
    }

    fn compile<'n>(
        &mut self,
        side: usize,
        names: impl Iterator<Item = &'n String>,
        identity: Option<&Identity>,
    ) -> Acl {
        let keys: Vec<_> = names
            .map(|name| (side, name.clone(), identity.is_some()))
            .collect();
        for key @ (_, name, is_filled) in &keys {
            let world = self.worlds[side];
            self.parsed
                .entry(key.clone())
                .or_insert_with(|| match name.as_str() {
                    "root" => Some(Policy::root()),
                    name => parse(world.policy(name)?, *is_filled),
                });
        }
        let policies = keys.iter().filter_map(|key| self.parsed.get(key)?.as_ref());
        Acl::compile(&policies.collect::<Vec<_>>(), identity, self.now)
    }
}

fn source_text(values: &Values) -> &str {
    values.get("policy").map_or("", text)
}

/// Parses a policy. Unless an identity fills its template variables, they become literal text.
fn parse(values: &Values, is_filled: bool) -> Option<Policy> {
    let source = match is_filled {
        true => with_sample_ids(source_text(values)),
        false => {
            let mut parts = source_text(values).split("{{");
            let mut source = parts.next().unwrap_or_default().to_owned();
            for part in parts {
                let (variable, rest) = part.split_once("}}").unwrap_or(("", part));
                source.extend(["<", &variable.trim().replace('/', ":"), ">", rest]);
            }
            source
        }
    };
    let options = TemplateOptions {
        allow_slashes: values.contains_key("allow_slashes_in_identity_templates"),
        allow_wildcards: values.contains_key("allow_wildcards_in_identity_templates"),
    };
    Some(policy::parse(&source).ok()?.with_template_options(options))
}

impl World<'_> {
    fn policy(&self, name: &str) -> Option<&Values> {
        self.objects
            .get(&Address::policy(name).key())
            .map(|entry| entry.values)
    }
}
