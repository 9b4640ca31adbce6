//! The values of `plugin_name`, and what the engine must know about each type of database without
//! connecting to it. All SQL belongs to the server's drivers.

mod mysql;
mod postgres;

use crate::NodeResource;

/// Register a new type of database here.
const PLUGINS: &[Plugin] = &[
    postgres::PLUGIN,
    mysql::PLUGIN,
    mysql::AURORA,
    mysql::RDS,
    mysql::LEGACY,
];

/// The valid values of `plugin_name`.
pub(super) const NAMES: [&str; PLUGINS.len()] = {
    let mut names = [""; PLUGINS.len()];
    let mut index = 0;
    while index < names.len() {
        names[index] = PLUGINS[index].name;
        index += 1;
    }
    names
};

/// The plugin of connections that have no stored `plugin_name`.
pub(super) const DEFAULT: &Plugin = &postgres::PLUGIN;

/// The placeholder for a stored plugin name that this release does not know. No driver serves it.
const UNKNOWN: &Plugin = &Plugin {
    name: "unknown",
    driver: "an unknown plugin_name",
    redact_url: |_| "***".to_owned(),
    ..postgres::PLUGIN
};

/// The format of a `connection_url`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UrlSyntax {
    /// See [`crate::postgres_url`].
    Postgres,
    /// See [`crate::mysql_url`].
    Mysql,
}

/// A type of database.
pub struct Plugin {
    /// The `plugin_name`.
    pub name: &'static str,
    /// The name of the driver. Several plugins can share one.
    pub driver: &'static str,
    /// The format of the URL.
    pub url_syntax: UrlSyntax,
    /// The plugin-specific connection fields that this plugin supports.
    pub specific_fields: &'static [&'static str],
    /// The default `username_template`.
    pub username_template: &'static str,
    /// The maximum length of a user name.
    pub username_bytes_max: usize,
    /// The characters that could end a quoted name or a statement, and so are rejected in names.
    pub unsafe_characters: &'static str,
    /// Whether a failed statement undoes the earlier ones. If not, each lease stores its creation
    /// statements, so that the driver can tell what a partial failure may have left in the
    /// database.
    pub has_transactional_ddl: bool,
    /// Returns the URL with any literal password redacted.
    pub redact_url: fn(&str) -> String,
    /// Returns whether the URL contains a literal user or password instead of only placeholders.
    pub has_literal_credentials: fn(&str) -> bool,
    /// Returns a warning if the driver ignores part of the URL.
    pub url_warning: fn(&str) -> Option<&'static str>,
    /// Returns a resource of the node that the URL refers to. This only allows an early error: the
    /// driver checks again when it connects.
    pub node_resource: fn(&str) -> Option<NodeResource>,
    /// Returns the parts of the URL that identify the server, which has the users, and the database in
    /// which they get their privileges.
    pub database_target: fn(&str) -> (String, String),
}

impl Plugin {
    /// Returns the plugin with this `plugin_name`, if this release has it.
    pub fn find(name: &str) -> Option<&'static Self> {
        PLUGINS.iter().find(|plugin| plugin.name == name)
    }

    /// Returns the plugin for a stored name, which is empty for the default.
    pub(crate) fn named(name: &str) -> &'static Self {
        match name {
            "" => DEFAULT,
            _ => Self::find(name).unwrap_or(UNKNOWN),
        }
    }

    /// Returns whether a connection field applies to this plugin.
    pub(crate) fn supports(&self, field: &str) -> bool {
        let lists_field = |plugin: &Self| plugin.specific_fields.contains(&field);
        lists_field(self) || !PLUGINS.iter().any(lists_field)
    }

    /// Rejects a user name that is not safe to substitute into SQL statements.
    pub(crate) fn check_username(&self, name: &str) -> Result<(), String> {
        let bytes_max = self.username_bytes_max;
        let characters = self.unsafe_characters;
        let is_unsafe = |c: char| c.is_control() || characters.contains(c);
        if name.is_empty() || name.len() > bytes_max || name.contains(is_unsafe) {
            let characters: String = characters.chars().flat_map(|c| [' ', c]).collect();
            return Err(format!(
                "a name must be 1 to {bytes_max} bytes, without control characters or any of{characters}"
            ));
        }
        Ok(())
    }
}
