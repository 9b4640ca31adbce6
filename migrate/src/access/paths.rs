//! Relates a path on the source to the same path in Tenure, where IDs differ.

use std::collections::{HashMap, HashSet};

use crate::id_map::{is_id_directory, possible_ids};

/// The IDs and accessors of the objects that both servers have.
#[derive(Default)]
pub(super) struct IdPairs {
    to_target: HashMap<String, String>,
    to_source: HashMap<String, String>,
    /// The IDs in the names of copied secrets and keys, which keep their names.
    pub in_use: HashSet<String>,
}

impl IdPairs {
    pub fn insert(&mut self, source: &str, target: &str) {
        self.to_target.insert(source.to_owned(), target.to_owned());
        self.to_source.insert(target.to_owned(), source.to_owned());
    }

    /// Returns Tenure's ID for one of the source's.
    pub fn target_id(&self, source: &str) -> Option<&str> {
        self.to_target.get(source).map(String::as_str)
    }

    /// Returns the path in Tenure that corresponds to a path on the source.
    pub fn target_path(&self, path: &str) -> String {
        if !names_identity(path) && possible_ids(path).any(|id| self.in_use.contains(id)) {
            path.to_owned()
        } else {
            replace(path, &self.to_target)
        }
    }

    /// Returns a path with the source's IDs instead of Tenure's.
    pub fn source_path(&self, path: &str) -> String {
        replace(path, &self.to_source)
    }
}

/// Returns whether an ID in this path names an entity, a group or a mount, rather than stored data.
pub(super) fn names_identity(path: &str) -> bool {
    let mut directories = path.match_indices('/').map(|(slash, _)| &path[..=slash]);

    path.starts_with("identity/") || path.starts_with("sys/") || directories.any(is_id_directory)
}

fn replace(path: &str, ids: &HashMap<String, String>) -> String {
    let accessors = path
        .split('/')
        .filter(|segment| segment.starts_with("auth_"));
    possible_ids(path)
        .chain(accessors)
        .filter_map(|id| ids.get_key_value(id))
        .fold(path.to_owned(), |path, (old, new)| path.replace(old, new))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_replaced_unless_a_secret_is_named_after_it() {
        let [old, new] =
            ["a", "b"].map(|digit| "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx".replace('x', digit));
        let mut ids = IdPairs::default();
        ids.insert(&old, &new);
        let secret = format!("kv/user-{old}/*");
        assert_eq!(ids.target_path(&secret), format!("kv/user-{new}/*"));
        assert_eq!(ids.source_path(&ids.target_path(&secret)), secret);
        ids.in_use.insert(old.clone());
        assert_eq!(ids.target_path(&secret), secret);
        assert_eq!(
            ids.target_path(&format!("identity/entity/id/{old}")),
            format!("identity/entity/id/{new}")
        );
    }
}
