//! Recognizes the tokens of an alias in audit records. Records have no alias, only the display name
//! and the metadata that each auth method gives its tokens.

use std::collections::BTreeSet;

use serde_json::Value;
use tenure_core::types::DisplayName;

use crate::model::{audit_record::Auth, value::text};

/// How well a token fits an alias, from worst to best.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fit {
    #[default]
    None,
    /// It may be the alias's, if the auth method had another path.
    OtherMount,
    /// It is from the alias's auth method, but does not show from which alias.
    SameMount,
    Exact,
}

/// What a record shows about the login that issued a token, in lower case.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LoginTrace {
    pub display_name: String,
    /// The type of auth method, if the metadata shows it.
    method: &'static str,
    /// The names that the metadata has for the client.
    pub names: Vec<String>,
}

impl LoginTrace {
    pub fn new(auth: &Auth) -> Self {
        let metadata = &auth.metadata;
        let mut method = "";
        let mut names = Vec::new();

        for (key, source) in [
            ("username", "user"),
            ("common_name", "cert"),
            ("client_user_id", "aws"),
            ("service_account_uid", "kubernetes"),
            // This comes last, because a secret ID's metadata can have any of the others.
            ("role_name", "approle"),
        ] {
            if let Some(name) = metadata.get(key) {
                method = source;
                names = vec![name.to_lowercase()];
            }
        }

        if let Some(namespace) = metadata.get("service_account_namespace")
            && let Some(account) = metadata.get("service_account_name")
        {
            names.push(format!("{namespace}/{account}").to_lowercase());
        }
        names.retain(|name| !name.is_empty());

        Self {
            display_name: auth.display_name.to_lowercase(),
            method,
            names,
        }
    }

    /// Returns whether another token created this one.
    pub fn is_created(&self) -> bool {
        self.is_from("token")
    }

    fn is_from(&self, prefix: &str) -> bool {
        self.display_name
            .strip_prefix(prefix)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
    }
}

/// The values by which the tokens of one alias are recognized, in lower case.
#[derive(Default)]
pub(super) struct AliasPattern {
    pub accessor: String,
    method: String,
    /// The names that its tokens have for the client, in their original case.
    names: Vec<String>,
    /// How a display name ends with each of those names.
    suffixes: Vec<String>,
    /// How a display name starts, for each known path of the auth method.
    pub prefixes: BTreeSet<String>,
    /// The whole display names, if those identify the alias.
    pub display_names: BTreeSet<String>,
}

impl AliasPattern {
    /// Converts an alias in an entity's read, or in the list of entities, which omits its metadata.
    pub fn new(alias: &Value) -> Self {
        let accessor = text(&alias["mount_accessor"]);
        let method = match text(&alias["mount_type"]) {
            // The auth method is disabled.
            "" => accessor.split('_').nth(1).unwrap_or_default(),
            method => method,
        };

        let name = text(&alias["name"]);
        let names = match method {
            "approle" => vec![text(&alias["metadata"]["role_name"])],
            "ldap" => vec![name, text(&alias["metadata"]["name"])],
            _ => vec![name],
        };

        let mut pattern = Self {
            accessor: accessor.to_owned(),
            method: method.to_owned(),
            ..Self::for_names(&names)
        };
        pattern.add_mount(text(&alias["mount_path"]));
        pattern
    }

    /// Returns the pattern of these names at any auth method.
    pub fn for_names(names: &[&str]) -> Self {
        let names = names.iter().filter(|name| !name.is_empty());

        Self {
            suffixes: names.clone().map(|name| display_name("", name)).collect(),
            names: names.map(|name| (*name).to_owned()).collect(),
            ..Self::default()
        }
    }

    /// Adds a path that the auth method has or had.
    pub fn add_mount(&mut self, path: &str) {
        let path = path.trim_end_matches('/');
        if path.is_empty() || !self.prefixes.insert(display_name(path, "")) {
            return;
        }

        if !self.is_named_in_metadata() && self.method != "token" {
            let names = self.names.iter().map(|name| display_name(path, name));
            self.display_names.extend(names);
        }
    }

    pub fn fit(&self, trace: &LoginTrace) -> Fit {
        let is_same_mount = self
            .prefixes
            .iter()
            .any(|prefix| match self.method.as_str() {
                "approle" => trace.display_name == *prefix,
                _ => trace.is_from(prefix),
            });
        if trace.is_created() && !is_same_mount {
            return Fit::None;
        }

        let has_name = self
            .names
            .iter()
            .any(|name| trace.names.contains(&name.to_lowercase()));
        let is_possible = if self.is_named_in_metadata() {
            // A certificate without a common name, or an AppRole alias without a login.
            let is_unnamed = trace.names.is_empty() || self.names.is_empty();
            trace.method == self.method && (has_name || is_unnamed)
        } else {
            has_name
                || self
                    .suffixes
                    .iter()
                    .any(|suffix| trace.display_name.ends_with(suffix))
        };

        match self.method.as_str() {
            _ if self.display_names.contains(&trace.display_name) => Fit::Exact,
            // A directory can accept several names for one account.
            "ldap" | "token" if is_same_mount => Fit::SameMount,
            _ if !is_possible => Fit::None,
            _ if !is_same_mount || !self.is_named_in_metadata() => Fit::OtherMount,
            _ if has_name => Fit::Exact,
            _ => Fit::SameMount,
        }
    }

    /// Returns whether a token has the alias's display name, in which dashes replace non-ASCII letters.
    pub fn is_obscured_in(&self, trace: &LoginTrace) -> bool {
        self.display_names.contains(&trace.display_name)
            && self
                .names
                .iter()
                .any(|name| !name.is_ascii() && !trace.names.contains(&name.to_lowercase()))
    }

    /// Returns whether the auth method is disabled, and another of its type has the same alias.
    pub fn is_replaced_by(&self, aliases: &[Self]) -> bool {
        self.prefixes.is_empty()
            && aliases.iter().any(|other| {
                other.method == self.method && other.names.first() == self.names.first()
            })
    }

    fn is_named_in_metadata(&self) -> bool {
        matches!(
            self.method.as_str(),
            "approle" | "aws" | "cert" | "kubernetes"
        )
    }
}

/// Returns how well a token fits the best of several aliases.
pub(super) fn best_fit(aliases: &[AliasPattern], trace: &LoginTrace) -> Fit {
    aliases
        .iter()
        .map(|alias| alias.fit(trace))
        .max()
        .unwrap_or_default()
}

fn display_name(mount: &str, user: &str) -> String {
    DisplayName::for_login(mount, user).as_str().to_lowercase()
}
