//! Maps the source's mount accessors, and its entity, alias, group and MFA method IDs, to Tenure's.

use std::collections::{BTreeSet, HashMap};

/// The parts of templates that an identifier follows.
const TEMPLATE_PREFIXES: [&str; 2] = ["identity.entity.aliases.", "identity.groups.ids."];
/// The paths that an identifier follows.
const ID_PATHS: [&str; 7] = [
    "identity/entity/id/",
    "identity/entity-alias/id/",
    "identity/group/id/",
    "identity/group-alias/id/",
    "identity/mfa/method/",
    "identity/mfa/method/totp/",
    "sys/locked-users/",
];
/// Outside those paths, a shorter glob such as `db*` matches an ID only by chance.
const GLOB_BYTES_MIN: usize = 6;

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

    /// Returns a policy's paths and parameter values that match a part of an identifier with a glob.
    /// Those cannot be translated.
    pub fn partial_globs<'a>(&self, policy: &'a str) -> BTreeSet<&'a str> {
        policy
            .split('"')
            .filter(|text| self.is_partial_glob(text))
            .collect()
    }

    /// Returns an identifier in a policy's paths or parameter values whose object was never seen.
    pub fn unknown_reference<'a>(&self, policy: &'a str) -> Option<&'a str> {
        let mut references = policy.split('"').flat_map(|text| {
            let in_paths = text
                .match_indices('/')
                .map(move |(slash, _)| text.split_at(slash + 1))
                .filter(|(directory, _)| is_id_directory(directory))
                .map(|(_, rest)| rest);
            in_paths.chain([text])
        });

        references.find_map(|text| {
            let id = namespaced_id(text).or(uuid(text)).or(accessor(text))?;
            (!self.contains(id)).then_some(id)
        })
    }

    fn is_partial_glob(&self, text: &str) -> bool {
        let (directory, glob) = text.split_at(text.rfind('/').map_or(0, |slash| slash + 1));
        let literal = glob.trim_matches('*');
        let may_name_id = match directory.trim_start_matches('/') {
            "" => literal.len() >= GLOB_BYTES_MIN,
            directory => is_id_directory(directory),
        };

        if !may_name_id || literal.is_empty() || literal == glob || self.contains(literal) {
            return false;
        }

        // A copy's accessor has the same prefix, but its UUID is random.
        self.0.iter().any(|(old, new)| {
            let matches_copy = new.as_ref().is_none_or(|new| new.contains(literal));
            old.contains(literal) && (uuid(old).is_some() || !matches_copy)
        })
    }

    /// Replaces the identifiers in a policy or template. One that is a segment of another engine's
    /// path stays, because secrets keep their paths.
    pub fn rewrite(&self, text: &str) -> Rewritten {
        let mut out = Rewritten::default();
        let mut rest = text;

        while !rest.is_empty() {
            let is_in_template = TEMPLATE_PREFIXES
                .iter()
                .any(|prefix| out.text.ends_with(prefix));

            // A template ends an ID at the first dot, so one with a namespace never matches there.
            let word = namespaced_id(rest)
                .filter(|id| !is_in_template && self.contains(id))
                .unwrap_or_else(|| rest.split(is_separator).next().unwrap_or(rest));
            let separator = rest[word.len()..].chars().next();
            let part;
            (part, rest) = rest.split_at(word.len() + separator.map_or(0, char::len_utf8));

            let is_reference = !out.text.ends_with('/')
                || ID_PATHS.iter().any(|prefix| out.text.ends_with(prefix));

            match self.0.get(word).filter(|_| is_reference) {
                Some(Some(new)) => out.text.push_str(&part.replacen(word, new, 1)),
                Some(None) => {
                    out.missing.push(word.to_owned());
                    out.text.push_str(part);
                }
                None => {
                    if is_in_template {
                        out.missing.push(word.to_owned());
                    }
                    out.text.push_str(part);
                }
            }
        }

        out
    }
}

/// Returns whether the names in a directory are identifiers. It can start with a namespace.
pub(crate) fn is_id_directory(directory: &str) -> bool {
    let segments: Vec<&str> = directory.split('/').collect();

    matches!(segments[..], [.., "identity", _, "id", ""])
        || ID_PATHS.iter().any(|path| directory.ends_with(path))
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

/// Returns the possible IDs in a string, wherever they start. A UUID with a suffix is returned with it
/// and then without it, because the suffix may be a namespace or a file extension.
pub(crate) fn possible_ids(text: &str) -> impl Iterator<Item = &str> {
    text.match_indices('-')
        .filter_map(|(index, _)| text.get(index.checked_sub(8)?..))
        .flat_map(|rest| [namespaced_id(rest), uuid(rest)])
        .flatten()
}

/// Returns the UUID at the start of a string.
fn uuid(text: &str) -> Option<&str> {
    let candidate = text.get(..36)?;
    let is_uuid = candidate
        .bytes()
        .enumerate()
        .all(|(index, byte)| match index {
            8 | 13 | 18 | 23 => byte == b'-',
            _ => byte.is_ascii_hexdigit(),
        });

    is_uuid.then_some(candidate)
}

/// Returns the `UUID.NAMESPACE` at the start of a string, which is how OpenBao forms IDs in a namespace.
fn namespaced_id(text: &str) -> Option<&str> {
    let suffix = text.strip_prefix(uuid(text)?)?.strip_prefix('.')?;
    let rest = suffix.trim_start_matches(|letter: char| letter.is_ascii_alphanumeric());

    text.strip_suffix(rest)
}

/// Returns the auth method's accessor at the start of a string.
fn accessor(text: &str) -> Option<&str> {
    let word = text.split(is_separator).next()?;
    let (_, suffix) = word.strip_prefix("auth_")?.rsplit_once('_')?;

    (suffix.len() >= 8 && suffix.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(word)
}

fn is_separator(letter: char) -> bool {
    !(letter.is_ascii_alphanumeric() || "-_".contains(letter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_identifiers_are_found_outside_the_paths_of_secrets() {
        let mut ids = IdMap::default();
        ids.insert("auth_jwt_0000000a", None);

        for (text, expected) in [
            ("shop/identity/group/id/ID", true),
            ("ID", true),
            ("shop/sys/locked-users/auth_jwt_0000000b/*", true),
            ("auth_jwt_0000000a", false),
            ("auth_method_types", false),
            ("shop/kv/ID", false),
        ] {
            let quoted =
                format!("{text:?}").replace("ID", "c9d10594-ff14-c46e-577a-6695a38d628d.Ab");
            assert_eq!(ids.unknown_reference(&quoted).is_some(), expected, "{text}");
        }
    }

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
        let with_suffix = format!("{id}.json");
        assert_eq!(
            possible_ids(&path).collect::<Vec<_>>(),
            [id, with_suffix.as_str(), id]
        );
    }

    #[test]
    fn globs_over_a_part_of_an_id_are_found() {
        let mut ids = IdMap::default();
        ids.insert("db010594-ff14-c46e-577a-6695a38d628d.Ab3xYz", Some("new"));
        ids.insert("auth_jwt_12", Some("auth_jwt_34"));

        for (text, expected) in [
            ("identity/group/id/db*", true),
            ("db010594-ff14-c46e-577a-6695a38d628d*", true),
            ("shop/identity/+/id/db*", true),
            ("*.Ab3xYz", true),
            ("auth_jwt_1*", true),
            ("auth_jwt_12*", false),
            ("auth_jwt_*", false),
            ("identity/group/id/*", false),
            ("identity/group/name/db*", false),
            ("db*", false),
        ] {
            assert_eq!(ids.is_partial_glob(text), expected, "{text}");
        }
    }

    #[test]
    fn an_id_is_replaced_with_its_namespace() {
        let id = "c9d10594-ff14-c46e-577a-6695a38d628d.Ab3xYz";
        let mut ids = IdMap::default();
        ids.insert(id, Some("new"));

        for (before, after) in [
            ("identity/group/id/ID", "identity/group/id/new"),
            (r#"["ID", "ID*"]"#, r#"["new", "new*"]"#),
            ("identity/group/id/IDx", "identity/group/id/IDx"),
            ("kv/ID/é", "kv/ID/é"),
            (
                "{{identity.groups.ids.ID.name}}",
                "{{identity.groups.ids.ID.name}}",
            ),
        ] {
            assert_eq!(
                ids.rewrite(&before.replace("ID", id)).text,
                after.replace("ID", id)
            );
        }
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
