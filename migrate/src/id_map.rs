//! Maps the source's mount accessors, and its entity, alias, group and MFA method IDs, to Tenure's.

use std::collections::{BTreeSet, HashMap};

/// The parts of templates that an identifier follows.
const TEMPLATE_PREFIXES: [&str; 2] = ["identity.entity.aliases.", "identity.groups.ids."];

/// The new value of each of the source's identifiers. `None` if its object is not in Tenure.
#[derive(Default)]
pub(crate) struct IdMap(HashMap<String, Option<String>>);

/// A string with its identifiers replaced.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Rewritten {
    pub text: String,
    /// The identifiers that have no replacement.
    pub missing: Vec<String>,
}

impl IdMap {
    pub fn insert(&mut self, old: &str, new: Option<&str>) {
        if !old.is_empty() {
            self.0.insert(old.to_owned(), new.map(str::to_owned));
        }
    }

    /// Returns whether the source has this identifier.
    pub fn contains(&self, old: &str) -> bool {
        self.0.contains_key(old)
    }

    pub fn get(&self, old: &str) -> Option<String> {
        self.0.get(old).cloned().flatten()
    }

    /// Replaces the identifiers in a policy or template. One that is a segment of another engine's
    /// path stays, because secrets keep their paths.
    pub fn rewrite(&self, text: &str) -> Rewritten {
        let is_separator =
            |letter: char| !(letter.is_ascii_alphanumeric() || "-_".contains(letter));

        let mut out = Rewritten::default();
        for part in text.split_inclusive(is_separator) {
            let word = part.strip_suffix(is_separator).unwrap_or(part);
            let is_reference = !out.text.ends_with('/')
                || [
                    "identity/entity/id/",
                    "identity/entity-alias/id/",
                    "identity/group/id/",
                    "identity/group-alias/id/",
                    "identity/mfa/method/",
                    "identity/mfa/method/totp/",
                    "sys/locked-users/",
                ]
                .iter()
                .any(|prefix| out.text.ends_with(prefix));

            match self.0.get(word).filter(|_| is_reference) {
                Some(Some(new)) => out.text.push_str(&part.replacen(word, new, 1)),
                Some(None) => {
                    out.missing.push(word.to_owned());
                    out.text.push_str(part);
                }
                None => {
                    if TEMPLATE_PREFIXES
                        .iter()
                        .any(|prefix| out.text.ends_with(prefix))
                    {
                        out.missing.push(word.to_owned());
                    }
                    out.text.push_str(part);
                }
            }
        }

        out
    }
}

/// Returns the template variables that are filled with an ID which Tenure replaces. One that
/// names its own object under `identity/` is unaffected.
pub(crate) fn id_variables(text: &str) -> BTreeSet<&str> {
    let parts: Vec<_> = text.split("{{").collect();
    let variables = parts.array_windows().filter_map(|[before, part]| {
        let variable = part.split_once("}}")?.0.trim();
        let own_path = match variable.split('.').collect::<Vec<_>>()[..] {
            ["identity", "entity", "id"] => "identity/entity/id/",
            ["identity", "entity", "aliases", _, "id"] => "identity/entity-alias/id/",
            ["identity", "groups", _, _, "id"] | ["identity", "entity", "groups", "ids"] => {
                "identity/group/id/"
            }
            _ => return None,
        };

        let start = before.strip_suffix(own_path);
        let is_own_path = start.is_some_and(|start| start.trim_end_matches('/').ends_with('"'));
        (!is_own_path).then_some(variable)
    });

    variables.collect()
}

/// Returns the UUIDs in a string, wherever they start.
pub(crate) fn uuids(text: &str) -> impl Iterator<Item = &str> {
    const LENGTH: usize = 36;
    let is_uuid = |candidate: &&str| {
        candidate
            .bytes()
            .enumerate()
            .all(|(index, byte)| match index {
                8 | 13 | 18 | 23 => byte == b'-',
                _ => byte.is_ascii_hexdigit(),
            })
    };
    text.match_indices('-')
        .filter_map(|(index, _)| index.checked_sub(8))
        .filter_map(|start| text.get(start..start + LENGTH))
        .filter(is_uuid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_that_depend_on_a_new_id_are_found() {
        for (path, expected) in [
            ("kv/{{ identity.entity.aliases.auth_jwt_1.id }}/*", 1),
            (
                "kv/{{identity.entity.id}}{{identity.groups.names.ops.id}}",
                2,
            ),
            ("kv/identity/entity/id/{{identity.entity.id}}", 1),
            ("identity/entity/id/{{identity.entity.id}}", 0),
            (
                "kv/{{identity.entity.metadata.id}}/{{identity.entity.name}}",
                0,
            ),
            ("kv/{{identity.entity.aliases.auth_jwt_1.metadata.id}}", 0),
        ] {
            assert_eq!(
                id_variables(&format!("path \"{path}\" {{}}")).len(),
                expected,
                "{path}"
            );
        }
    }

    #[test]
    fn uuids_are_found_inside_a_segment() {
        let id = "c9d10594-ff14-c46e-577a-6695a38d628d";
        let path = format!("é-a/user-{id}_{id}.json/{}", &id[1..]);
        assert_eq!(uuids(&path).collect::<Vec<_>>(), [id, id]);
    }

    #[test]
    fn whole_identifiers_are_replaced_except_in_the_paths_of_secrets() {
        let mut ids = IdMap::default();
        ids.insert("auth_jwt_1", Some("auth_jwt_2"));
        ids.insert("auth_jwt_2", Some("auth_jwt_3"));
        ids.insert("a-1", Some("b-1"));
        ids.insert("auth_ldap_1", None);
        for (before, after) in [
            (
                "é/{{identity.entity.aliases.auth_jwt_1.name}}",
                "é/{{identity.entity.aliases.auth_jwt_2.name}}",
            ),
            (
                "{{identity.groups.ids.a-1.name}}/a-1",
                "{{identity.groups.ids.b-1.name}}/a-1",
            ),
            (
                r#"identity/group/id/a-1" = ["a-1"]"#,
                r#"identity/group/id/b-1" = ["b-1"]"#,
            ),
            ("auth_jwt_11 xa-1", "auth_jwt_11 xa-1"),
        ] {
            assert_eq!(ids.rewrite(before).text, after);
        }
        assert_eq!(ids.rewrite("identity.groups.ids.c-1.name").missing, ["c-1"]);
        assert_eq!(
            ids.rewrite("aliases.auth_ldap_1.id").missing,
            ["auth_ldap_1"]
        );
    }
}
