//! Compares a static role on both servers, and decides which of its parts a rerun may write.

use serde_json::{Value, json};
use tenure_core::types::UnixMillis;

use crate::compare::{Fields, is_empty, is_equivalent, is_set, strings, text};

/// The fields of a role's response that are copied, or that only describe its state.
const KNOWN_FIELDS: [&str; 18] = [
    "alternate_username",
    "credential_config",
    "credential_type",
    "current_username",
    "db_name",
    "disable_automated_rotation",
    "last_rotation_error",
    "last_vault_rotation",
    "next_vault_rotation",
    "password_adopted",
    "rotation_overdue_since",
    "rotation_pending",
    "rotation_period",
    "rotation_schedule",
    "rotation_statements",
    "rotation_window",
    "skip_import_rotation",
    "username",
];

/// A static role on either server. It has no `Debug`, because it can hold a password.
pub(super) struct StaticRole {
    /// The response of `static-roles/NAME`.
    pub settings: Fields,
    /// The response of `static-creds/NAME`. Empty until it is read.
    pub credentials: Fields,
}

/// How Tenure's role relates to the source's role of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    /// It has another connection or user, and neither can be changed.
    Unrelated,
    /// Tenure has rotated the password or is rotating it, so nothing may be written.
    Rotated,
    /// It still serves an adopted password.
    Adopted,
}

/// Fields that are compared and written together. Each part has its own state entry, so that an
/// edit of one does not keep the others from following the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Password,
    Timing,
    PasswordPolicy,
    Statements,
    AlternateUser,
}

/// Whether a rerun may write a part of an adopted role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Update {
    Allowed,
    /// The part stays unchanged for this reason, even with `-overwrite`.
    Held(&'static str),
    /// Only Tenure's role has the part.
    NotOnSource,
}

impl StaticRole {
    pub fn new(settings: Fields) -> Self {
        Self {
            settings,
            credentials: Fields::new(),
        }
    }

    pub fn connection(&self) -> &str {
        text(&self.settings, "db_name")
    }

    /// Returns the one or two users whose passwords the role rotates.
    pub fn users(&self) -> impl Iterator<Item = &str> {
        ["username", "alternate_username"]
            .into_iter()
            .map(|name| text(&self.settings, name))
            .filter(|user| !user.is_empty())
    }

    /// Returns the user to whom the password belongs.
    pub fn served_user(&self) -> &str {
        text(&self.credentials, "username")
    }

    pub fn password_policy(&self) -> &str {
        let config = self.settings.get("credential_config");
        let policy = config.and_then(|config| config["password_policy"].as_str());
        policy.unwrap_or_default()
    }

    fn statements(&self) -> impl Iterator<Item = &str> {
        strings(&self.settings, "rotation_statements")
            .map(str::trim)
            .filter(|statement| !statement.is_empty())
    }

    pub fn is_adopted(&self) -> bool {
        is_set(&self.settings, "password_adopted")
    }

    pub fn rotates_automatically(&self) -> bool {
        !is_set(&self.settings, "disable_automated_rotation")
    }

    /// Returns whether this role in Tenure has changed a password, or will without a request.
    pub fn is_rotating(&self) -> bool {
        !self.is_adopted() || self.rotates_automatically()
    }

    /// Returns whether both roles report when their password was set, and this one's is later.
    pub fn has_newer_password_than(&self, other: &Self) -> bool {
        let set_at =
            |role: &Self| UnixMillis::from_rfc3339(text(&role.settings, "last_vault_rotation"));

        set_at(self)
            .zip(set_at(other))
            .is_some_and(|(own, other)| own > other)
    }

    /// Returns the names of the fields that have a value and are not copied.
    pub fn unknown_fields(&self) -> Vec<&str> {
        self.settings
            .iter()
            .filter(|(name, value)| !is_empty(value) && !KNOWN_FIELDS.contains(&name.as_str()))
            .map(|(name, _)| name.as_str())
            .collect()
    }

    /// Returns how this role in Tenure relates to the source's.
    pub fn relation_to(&self, original: &Self) -> Relation {
        let username = text(&self.settings, "username");
        let has_same_user = original.users().any(|user| user == username);

        if self.connection() != original.connection() || !has_same_user {
            Relation::Unrelated
        } else if self.is_adopted() {
            Relation::Adopted
        } else {
            Relation::Rotated
        }
    }

    /// Returns the request that creates a copy without a rotation. The password is adopted for
    /// `username`, so the served user of two becomes the first.
    pub fn creation_body(&self) -> Fields {
        let mut body = Fields::from_iter([
            ("db_name".to_owned(), self.connection().into()),
            ("username".to_owned(), self.served_user().into()),
            ("skip_import_rotation".to_owned(), true.into()),
            ("disable_automated_rotation".to_owned(), true.into()),
        ]);

        body.extend(Part::ALL.into_iter().flat_map(|part| part.fields(self)));
        body
    }
}

impl Part {
    /// The parts in the order in which they are written. A second user needs the statements.
    pub const ALL: [Self; 5] = [
        Self::Password,
        Self::Timing,
        Self::PasswordPolicy,
        Self::Statements,
        Self::AlternateUser,
    ];

    /// Returns the part's name in the report and in the state file.
    pub fn name(self) -> &'static str {
        match self {
            Self::Password => "adopted password",
            Self::Timing => "rotation period or schedule",
            Self::PasswordPolicy => "credential_config",
            Self::Statements => "rotation_statements",
            Self::AlternateUser => "alternate_username",
        }
    }

    /// Returns the part's fields as they are written. Absent ones are empty, which clears them.
    pub fn fields(self, role: &StaticRole) -> Fields {
        let settings = &role.settings;
        let field = |name: &str, value: Value| Fields::from_iter([(name.to_owned(), value)]);

        match self {
            Self::Password => field("password", text(&role.credentials, "password").into()),
            Self::Timing => timing(settings),
            Self::PasswordPolicy => field(
                "credential_config",
                json!({ "password_policy": role.password_policy() }),
            ),
            Self::Statements => field("rotation_statements", role.statements().collect()),
            Self::AlternateUser => {
                let idle = role.users().find(|user| *user != role.served_user());
                field("alternate_username", idle.unwrap_or_default().into())
            }
        }
    }

    /// Returns whether both roles have the same value for this part.
    pub fn is_same(self, original: &StaticRole, copy: &StaticRole) -> bool {
        let wanted = self.fields(original);
        let found = self.fields(copy);

        if self != Self::Timing {
            return wanted == found;
        }

        // A duration can have several spellings.
        wanted.iter().all(|(name, wanted)| {
            found
                .get(name)
                .is_some_and(|found| is_equivalent(wanted, found))
        })
    }

    /// Returns whether this part of an adopted copy may follow the source.
    pub fn update(self, original: &StaticRole, copy: &StaticRole) -> Update {
        let has_two_users = |role: &StaticRole| role.users().count() > 1;
        let has_placeholder = |sql: &str| sql.contains("{{name}}") || sql.contains("{{username}}");
        let names_one_user =
            original.statements().next().is_some() && !original.statements().any(has_placeholder);

        match self {
            Self::Password => Update::Allowed,
            Self::AlternateUser if !has_two_users(original) => Update::NotOnSource,
            Self::AlternateUser if has_two_users(copy) => Update::Held("it cannot be changed"),
            // A shorter period would start a rotation.
            _ if copy.rotates_automatically() => Update::Held("automatic rotation is enabled"),
            Self::Statements
                if names_one_user && has_two_users(copy) && !has_two_users(original) =>
            {
                Update::Held("the second user needs statements with {{name}}")
            }
            _ => Update::Allowed,
        }
    }
}

/// Returns either the schedule with its window, or the period.
fn timing(settings: &Fields) -> Fields {
    let has_schedule = is_set(settings, "rotation_schedule");
    let duration = |name: &str, applies: bool| {
        let value = settings
            .get(name)
            .filter(|value| applies && !is_empty(value));
        (name.to_owned(), value.cloned().unwrap_or_else(|| 0.into()))
    };

    Fields::from_iter([
        duration("rotation_period", !has_schedule),
        duration("rotation_window", has_schedule),
        (
            "rotation_schedule".to_owned(),
            text(settings, "rotation_schedule").into(),
        ),
    ])
}
