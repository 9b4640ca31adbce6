//! Declarations of request fields. `values` parses their values.

use tenure_core::{policy::EntryKind, types::ClusterVersion};

use super::{comparison::Comparison, exposure::Content};

/// A request field of an endpoint.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    /// The field's name.
    pub name: &'static str,
    /// The field's type.
    pub kind: FieldKind,
    /// Whether the field is required.
    pub required: bool,
    /// Whether the value may appear in plaintext in logs and audit records.
    pub public: bool,
    /// What the value can contain by mistake. It affects only the audit log and exports.
    pub content: Content,
    /// One line of help.
    pub help: &'static str,
    /// The value that applies if the field was never set, as JSON. `None` if that is the type's
    /// empty value, or depends on other settings.
    pub default: Option<&'static str>,
    /// Older names that are still accepted.
    pub legacy_names: &'static [&'static str],
    /// Whether the value is stored, but a read of the same path does not return it.
    pub write_only: bool,
    /// Whether the value limits who is admitted or what is granted, so that ignoring it would allow
    /// more than the operator intended.
    pub restricts: bool,
    /// The cluster version from which the field can be set.
    pub min_cluster_version: ClusterVersion,
    /// The declared fields of a nested object.
    pub members: &'static [Field],
    /// Whether a form may display the value although it is secret.
    pub unmasked: bool,
    pub(super) text_format: TextFormat,
    pub(super) blanks: BlankEntries,
    pub(super) empty_values: EmptyValues,
    pub(super) splits_entries: bool,
    pub(super) is_shown_joined: bool,
    pub(crate) merges_objects: bool,
    pub(crate) compared_as: Option<Comparison>,
}

/// How a form takes a string. It does not affect parsing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextFormat {
    /// One line.
    Line,
    /// A file or a document, whose line ends matter.
    Multiline,
    /// Any data, which the client encodes as base64.
    Base64,
}

/// What a comma means within an entry that a user types into a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Commas {
    /// It is part of the value.
    Literal,
    /// It separates entries.
    Separate,
    /// It separates the entries of a string, but is part of an entry of a JSON list.
    Ambiguous,
}

/// What `null` and an empty string mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EmptyValues {
    /// An empty string is the type's empty value. `null` is false or 0 for a boolean or an integer,
    /// and otherwise counts as omitted.
    ByType,
    /// Both are the type's empty value.
    Clear,
    /// Both are an empty list, which grants nothing.
    GrantNothing,
    /// Both count as omitted, and so does an empty list.
    Ignored,
}

/// The problem of a list that would lift a restriction if its blank entries were dropped.
pub const ONLY_BLANK_ENTRIES: &str =
    "has only blank entries; to remove the restriction, send an empty list";

/// What happens to the blank entries of a list, such as those that unset variables leave behind.
/// An empty string or an empty list has no entries, and is always accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BlankEntries {
    Dropped,
    /// They are dropped, unless that would leave the list empty.
    RejectedIfAll,
    Rejected,
}

/// The type of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldKind {
    /// A string. Numbers and booleans are converted to strings.
    Text,
    /// A non-negative integer, which may be given as a string.
    Number,
    /// An integer that can be negative, which may be given as a string.
    SignedNumber,
    /// Non-negative integers: a list, or a comma-separated string.
    Numbers,
    /// A boolean, which may be given as a string or number.
    Bool,
    /// A duration: seconds, or a string such as `1h30m`.
    Duration,
    /// Strings: a list, or a comma-separated string.
    StringList,
    /// Strings that may contain commas, such as SQL statements: a list, or a single string.
    Statements,
    /// One of the given strings. An empty string is treated as unset.
    Choice(&'static [&'static str]),
    /// IP addresses and CIDR blocks: a list, or a comma-separated string.
    Networks,
    /// A map of strings: an object, or a list of `name=value` pairs.
    Map,
    /// A JSON object, preserved verbatim.
    Object,
    /// A list of JSON objects, preserved verbatim.
    Objects,
    /// All undeclared fields, preserved verbatim.
    Others,
}

impl Field {
    /// Creates an optional, non-secret field.
    pub const fn new(name: &'static str, kind: FieldKind, help: &'static str) -> Self {
        Self {
            name,
            kind,
            required: false,
            public: true,
            content: Content::Plain,
            help,
            default: None,
            legacy_names: &[],
            write_only: false,
            restricts: false,
            min_cluster_version: ClusterVersion::MINIMUM,
            members: &[],
            unmasked: false,
            text_format: TextFormat::Line,
            empty_values: EmptyValues::ByType,
            splits_entries: false,
            is_shown_joined: false,
            merges_objects: false,
            compared_as: None,
            blanks: match kind {
                FieldKind::Networks => BlankEntries::RejectedIfAll,
                _ => BlankEntries::Dropped,
            },
        }
    }

    /// Creates a wildcard that accepts fields of any name.
    pub const fn others(help: &'static str) -> Self {
        Self::new("*", FieldKind::Others, help)
    }

    /// Creates an object whose members are declared too. Only routes use this; a backend reads an
    /// object verbatim.
    pub const fn nested(name: &'static str, members: &'static [Field], help: &'static str) -> Self {
        Self {
            members,
            ..Self::new(name, FieldKind::Object, help)
        }
    }

    /// Sets the field's name, for a row of `record!` whose Rust name differs.
    pub const fn named(self, name: &'static str) -> Self {
        Self { name, ..self }
    }

    /// Returns whether `name` is the field's name or one of its legacy names.
    pub fn has_name(&self, name: &str) -> bool {
        self.name == name || self.legacy_names.contains(&name)
    }

    /// Returns the field under each of its names, in order of precedence.
    pub fn spellings(&self) -> impl Iterator<Item = Self> + use<> {
        let field = self.legacy(&[]);
        let legacy = self.legacy_names.iter().map(move |name| field.named(name));
        std::iter::once(field).chain(legacy)
    }

    /// Returns whether the field is a list that rejects a value with only blank entries.
    pub fn rejects_blank_entries(&self) -> bool {
        self.blanks != BlankEntries::Dropped
    }

    /// Returns how a form takes the value, or each entry of a list.
    pub fn text_format(&self) -> TextFormat {
        let is_sql = self.entry_kind() == EntryKind::Statement;
        if is_sql || self.content == Content::KeyFile {
            TextFormat::Multiline
        } else {
            self.text_format
        }
    }

    /// Returns what a comma means within an entry of the list.
    pub fn commas(&self) -> Commas {
        match self.kind {
            FieldKind::Networks | FieldKind::Numbers => Commas::Separate,
            _ if self.splits_entries || self.has_policy_names() => Commas::Separate,
            FieldKind::StringList if self.text_format() == TextFormat::Line => Commas::Ambiguous,
            _ => Commas::Literal,
        }
    }

    /// Marks a string that can have several lines, such as a PEM key. Key files and SQL statements
    /// need no such mark.
    pub const fn multiline(self) -> Self {
        Self {
            text_format: TextFormat::Multiline,
            ..self
        }
    }

    /// Marks a string that is the base64 encoding of any data.
    pub const fn base64(self) -> Self {
        Self {
            text_format: TextFormat::Base64,
            ..self.compared_as(Comparison::BASE64)
        }
    }

    /// Marks a value that is kept out of logs, but is of no use to someone who sees the screen.
    pub const fn unmasked(self) -> Self {
        Self {
            unmasked: true,
            ..self
        }
    }

    /// Marks the field as required.
    pub const fn required(self) -> Self {
        Self {
            required: true,
            ..self
        }
    }

    /// Marks the field's value as secret.
    pub const fn secret(self) -> Self {
        Self {
            public: false,
            ..self
        }
    }

    /// Sets the default, as JSON: `"true"`, `"3600"` or `r#""rsa""#`.
    pub const fn default(self, json: &'static str) -> Self {
        Self {
            default: Some(json),
            ..self
        }
    }

    /// Sets the older names of the field. The current name takes precedence.
    pub const fn legacy(self, names: &'static [&'static str]) -> Self {
        Self {
            legacy_names: names,
            ..self
        }
    }

    /// Marks the field as stored, but left out of read responses.
    pub const fn write_only(self) -> Self {
        Self {
            write_only: true,
            ..self
        }
    }

    /// Sets the cluster version from which the field can be set. `record!` enforces it for a
    /// setting, whose default must be stored as the zero value. For any other field, the handler
    /// calls [`Request::require_version`](crate::Request::require_version).
    pub const fn since(self, version: ClusterVersion) -> Self {
        Self {
            min_cluster_version: version,
            ..self
        }
    }

    /// Marks the field as one that restricts access. For a list of strings, this also declares that
    /// an empty list allows nothing; otherwise use [`Self::restricts_unless_empty`].
    pub const fn restricts(self) -> Self {
        Self {
            restricts: true,
            ..self
        }
    }

    /// Makes `null` clear a string or a list, as an empty string does.
    pub const fn cleared_by_null(self) -> Self {
        Self {
            empty_values: EmptyValues::Clear,
            ..self
        }
    }

    /// Marks a list that grants nothing when it is empty. `null` clears it.
    pub const fn grants(self) -> Self {
        Self {
            empty_values: EmptyValues::GrantNothing,
            ..self
        }
    }

    /// Declares that the value is a key file or a URL.
    pub const fn holds(self, content: Content) -> Self {
        Self { content, ..self }
    }

    /// Makes `null`, an empty string and an empty list count as omitted, for a field that clients
    /// send even when it is not set.
    pub const fn ignored_if_empty(self) -> Self {
        Self {
            empty_values: EmptyValues::Ignored,
            ..self
        }
    }

    /// Splits the entries of a list at commas too, not only a single string.
    pub const fn split_entries(self) -> Self {
        Self {
            splits_entries: true,
            ..self
        }
    }

    /// Marks a list that a read returns as one comma-separated string. Writing that string back
    /// splits an entry that contains a comma, so policies check its parts too.
    pub const fn shown_joined(self) -> Self {
        Self {
            is_shown_joined: true,
            ..self
        }
    }

    /// Lets a map be given as a list of objects too, as HCL 1 encodes it. Blank entries are then
    /// rejected.
    pub const fn merges_objects(self) -> Self {
        Self {
            merges_objects: true,
            ..self
        }
    }

    /// Sets how policies compare the value, if its type does not determine that.
    pub const fn compared_as(self, comparison: Comparison) -> Self {
        Self {
            compared_as: Some(comparison),
            ..self
        }
    }

    /// Marks a list of alternatives that allows more when it is empty. A value that has only blank
    /// entries is rejected. Lists of networks always behave this way.
    pub const fn restricts_unless_empty(self) -> Self {
        Self {
            blanks: BlankEntries::RejectedIfAll,
            ..self.restricts()
        }
    }

    /// Rejects a value that has only blank entries, for a list that grants its entries but imposes no
    /// limit when it is empty, such as a certificate's key usages.
    pub const fn not_blank(self) -> Self {
        Self {
            blanks: BlankEntries::RejectedIfAll,
            ..self
        }
    }

    /// Marks a list in which every entry is a restriction of its own. A blank entry is rejected.
    pub const fn each_entry_restricts(self) -> Self {
        Self {
            blanks: BlankEntries::Rejected,
            ..self.restricts()
        }
    }
}
