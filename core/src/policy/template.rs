//! Templated policy paths, such as `secret/{{identity.entity.id}}/*`, and the identity that fills
//! them. A directive is one `{{…}}` placeholder. A substituted value acts as a wildcard or a path
//! separator only if the policy's [`TemplateOptions`] allow it.

use std::{collections::BTreeMap, fmt, ops::Range};

use super::pattern::{Pattern, SAMPLE_SEGMENT};
use crate::cache::HeapSize;
use crate::state::TemplateOptions;
use crate::types::is_canonical_path;

/// The caller's identity, for filling templates. Empty strings are treated as missing.
#[derive(Clone, Default)]
pub struct Identity {
    /// The entity ID.
    pub id: String,
    /// The entity name.
    pub name: String,
    /// The entity metadata.
    pub metadata: BTreeMap<String, String>,
    /// The entity's aliases, by auth mount accessor.
    pub aliases: BTreeMap<String, Alias>,
    /// The groups that the entity belongs to.
    pub groups: Vec<Group>,
}

/// An identity group.
#[derive(Clone, Default)]
pub struct Group {
    /// The group ID.
    pub id: String,
    /// The group name.
    pub name: String,
    /// The group metadata.
    pub metadata: BTreeMap<String, String>,
}

/// An entity's alias at one auth mount.
#[derive(Clone, Default)]
pub struct Alias {
    /// The alias ID.
    pub id: String,
    /// The alias name.
    pub name: String,
    /// Metadata from the auth method.
    pub metadata: BTreeMap<String, String>,
    /// Operator-defined metadata.
    pub custom_metadata: BTreeMap<String, String>,
}

impl Identity {
    /// Replaces each directive in `template` with its value, which is not scanned for further
    /// directives. Returns `None` if a value is missing or `accept` rejects it.
    pub fn fill(&self, template: &str, accept: impl Fn(&str) -> bool) -> Option<String> {
        let mut parts = template.split("{{");
        let mut text = parts.next()?.to_owned();
        for part in parts {
            let (directive, literal) = part.split_once("}}")?;
            let value = Directive::parse(directive.trim()).value(self)?;
            if value.is_empty() || !accept(value) {
                return None;
            }
            text.extend([value, literal]);
        }
        Some(text)
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Identity(..)")
    }
}

impl fmt::Debug for Alias {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Alias(..)")
    }
}

impl fmt::Debug for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Group(..)")
    }
}

/// An error in a rule's path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    /// The `{{` and `}}` delimiters are unbalanced.
    #[error("unbalanced braces in the template")]
    Unbalanced,
    /// A rule that restricts access has an unknown directive, so it would never apply.
    #[error(
        "unknown template variable in a rule that restricts access; use identity.entity.id, \
         .name, .metadata.<key>, .aliases.<accessor>.<…>, or \
         identity.groups.names.<name>.<…>"
    )]
    Unknown,
    /// The path contains `+*`.
    #[error("\"+*\" is not a valid wildcard; use \"+/*\" or \"*\"")]
    PlusStar,
}

/// The result of filling a rule's path with an identity.
pub(super) enum Filled {
    /// The pattern on which the rule applies.
    Pattern(Pattern),
    /// A value is missing or empty, so the rule does not apply to this identity.
    Absent,
    /// A value is present but cannot be used. The pattern covers the paths that the rule could be
    /// meant for.
    Rejected(Pattern),
    /// With its values, the path matches no request. The pattern covers everything from the first
    /// irregular value on.
    Unmatchable(Pattern),
    /// A directive is unknown. The pattern covers everything from that directive on.
    Unknown(Pattern),
}

/// A rule's path before its templates are filled.
#[derive(Clone, PartialEq)]
pub(super) struct PathTemplate {
    /// Only literal pieces can contain wildcards.
    pieces: Vec<Piece>,
    /// Whether the path ends in `*`.
    glob: bool,
}

#[derive(Clone, PartialEq)]
enum Piece {
    Literal(String),
    Directive(Directive),
}

#[derive(Clone, PartialEq)]
enum Directive {
    Entity(Field),
    Alias(String, Field),
    /// A group, selected by name or by ID.
    Group {
        key: String,
        by_name: bool,
        field: Field,
    },
    /// An unrecognized directive, which is accepted at parse time and never filled.
    Unknown(String),
}

#[derive(Clone, PartialEq)]
enum Field {
    Id,
    Name,
    Metadata(String),
    /// Valid only for aliases.
    CustomMetadata(String),
}

impl PathTemplate {
    /// Parses a path, dropping one leading slash.
    pub fn parse(text: &str) -> Result<Self, TemplateError> {
        let text = text.strip_prefix('/').unwrap_or(text);
        if text.contains("+*") {
            return Err(TemplateError::PlusStar);
        }

        let (text, glob) = match text.strip_suffix('*') {
            Some(rest) => (rest, true),
            None => (text, false),
        };

        let mut parts = text.split("{{");
        let first = parts.next().unwrap_or_default();
        if first.contains("}}") {
            return Err(TemplateError::Unbalanced);
        }

        let mut pieces = vec![Piece::Literal(first.to_owned())];
        for part in parts {
            let (directive, literal) = part.split_once("}}").ok_or(TemplateError::Unbalanced)?;
            if literal.contains("}}") {
                return Err(TemplateError::Unbalanced);
            }
            pieces.push(Piece::Directive(Directive::parse(directive.trim())));
            pieces.push(Piece::Literal(literal.to_owned()));
        }

        Ok(Self { pieces, glob })
    }

    /// Returns whether the path has an unknown directive, which no identity can fill.
    pub fn has_unknown_directive(&self) -> bool {
        let is_unknown = |piece: &Piece| matches!(piece, Piece::Directive(Directive::Unknown(_)));
        self.pieces.iter().any(is_unknown)
    }

    /// Returns whether the path depends on the caller's identity.
    pub fn has_directives(&self) -> bool {
        let mut pieces = self.pieces.iter();
        pieces.any(|piece| matches!(piece, Piece::Directive(_)))
    }

    /// Returns the text of each known directive.
    pub fn variables(&self) -> impl Iterator<Item = String> {
        self.pieces.iter().filter_map(|piece| {
            let (owner, field) = match piece {
                Piece::Directive(Directive::Entity(field)) => ("entity".to_owned(), field),
                Piece::Directive(Directive::Alias(accessor, field)) => {
                    (format!("entity.aliases.{accessor}"), field)
                }
                Piece::Directive(Directive::Group {
                    key,
                    by_name,
                    field,
                }) => {
                    let index = if *by_name { "names" } else { "ids" };
                    (format!("groups.{index}.{key}"), field)
                }
                _ => return None,
            };

            Some(match field {
                Field::Id => format!("identity.{owner}.id"),
                Field::Name => format!("identity.{owner}.name"),
                Field::Metadata(key) => format!("identity.{owner}.metadata.{key}"),
                Field::CustomMetadata(key) => format!("identity.{owner}.custom_metadata.{key}"),
            })
        })
    }

    /// Returns a warning if the template can never be filled.
    pub fn warning(&self) -> Option<String> {
        self.pieces.iter().find_map(|piece| match piece {
            Piece::Directive(Directive::Unknown(text)) => Some(format!(
                "unknown template variable {{{{{text}}}}}, so the rule grants nothing"
            )),
            _ => None,
        })
    }

    /// Fills the path with the values of `identity`, which are not scanned for further directives.
    pub fn fill(&self, identity: Option<&Identity>, options: TemplateOptions) -> Filled {
        let mut text = String::new();
        let mut values = Vec::new();
        // The offset of the first value that is not exactly one valid segment.
        let mut irregular = None;
        for piece in &self.pieces {
            match piece {
                Piece::Literal(literal) => text.push_str(literal),
                Piece::Directive(Directive::Unknown(_)) => {
                    text.truncate(irregular.unwrap_or(text.len()));
                    if options.allow_wildcards {
                        values.clear();
                    }
                    return Filled::Unknown(Pattern::new(text, true, &values));
                }
                Piece::Directive(directive) => {
                    let value = identity.and_then(|identity| directive.value(identity));
                    let Some(value) = value.filter(|value| !value.is_empty()) else {
                        return Filled::Absent;
                    };

                    if value.contains('/') || !is_canonical_path(value) {
                        irregular.get_or_insert(text.len());
                    }
                    values.push(text.len()..text.len() + value.len());
                    text.push_str(value);
                }
            }
        }

        let has_slash =
            |range: Range<usize>| text.get(range).is_some_and(|value| value.contains('/'));
        let is_rejected = !options.allow_slashes && values.iter().cloned().any(has_slash);

        let mut glob = self.glob;
        if options.allow_wildcards && !values.is_empty() {
            let ends_with_value = values.last().is_some_and(|last| last.end == text.len());
            if !glob && ends_with_value && text.ends_with('*') {
                text.pop();
                glob = true;
            }
            values.clear();
        }

        // A trailing `*` can complete the last segment.
        let completion = if glob { "x" } else { "" };
        if let Some(offset) =
            irregular.filter(|_| !is_canonical_path(&[text.as_str(), completion].concat()))
        {
            // No request has this path, so it is unknown which paths the value stands for.
            text.truncate(offset);
            return Filled::Unmatchable(Pattern::new(text, true, &values));
        }

        let pattern = Pattern::new(text, glob, &values);
        if is_rejected {
            Filled::Rejected(pattern)
        } else {
            Filled::Pattern(pattern)
        }
    }

    /// Returns the template with each known directive replaced by the same arbitrary text.
    pub fn with_sample_values(&self) -> Self {
        let pieces = self.pieces.iter().map(|piece| match piece {
            Piece::Literal(_) | Piece::Directive(Directive::Unknown(_)) => piece.clone(),
            // Unlike the sample for an unknown directive.
            Piece::Directive(_) => Piece::Literal(SAMPLE_SEGMENT.repeat(2)),
        });
        Self {
            pieces: pieces.collect(),
            glob: self.glob,
        }
    }

    /// Returns a path that the rule would match if every value were one arbitrary segment.
    pub fn sample(&self) -> String {
        let pieces = self.pieces.iter().map(|piece| match piece {
            Piece::Literal(literal) => literal.as_str(),
            Piece::Directive(_) => SAMPLE_SEGMENT,
        });
        pieces.chain(self.glob.then_some(SAMPLE_SEGMENT)).collect()
    }
}

impl Directive {
    fn parse(text: &str) -> Self {
        Self::parse_known(text).unwrap_or_else(|| Self::Unknown(text.to_owned()))
    }

    fn parse_known(text: &str) -> Option<Self> {
        if let Some(rest) = text.strip_prefix("identity.groups.") {
            let (by_name, rest) = match rest.strip_prefix("names.") {
                Some(rest) => (true, rest),
                None => (false, rest.strip_prefix("ids.")?),
            };
            let (key, field) = rest.split_once('.')?;
            let key = key.to_owned();
            let field = Field::parse(field)?;
            return Some(Self::Group {
                key,
                by_name,
                field,
            });
        }

        let rest = text.strip_prefix("identity.entity.")?;
        match rest.strip_prefix("aliases.") {
            None => Some(Self::Entity(Field::parse(rest)?)),
            Some(rest) => {
                let (accessor, field) = rest.split_once('.')?;
                let field = match field.strip_prefix("custom_metadata.") {
                    Some("") => return None,
                    Some(key) => Field::CustomMetadata(key.to_owned()),
                    None => Field::parse(field)?,
                };
                Some(Self::Alias(accessor.to_owned(), field))
            }
        }
    }

    fn value<'i>(&self, identity: &'i Identity) -> Option<&'i str> {
        match self {
            Self::Entity(field) => field.select(&identity.id, &identity.name, &identity.metadata),
            Self::Alias(accessor, field) => {
                let alias = identity.aliases.get(accessor)?;
                match field {
                    Field::CustomMetadata(key) => {
                        alias.custom_metadata.get(key).map(String::as_str)
                    }
                    _ => field.select(&alias.id, &alias.name, &alias.metadata),
                }
            }
            Self::Group {
                key,
                by_name,
                field,
            } => {
                let is_match =
                    |group: &&Group| key == if *by_name { &group.name } else { &group.id };
                let group = identity.groups.iter().find(is_match)?;
                field.select(&group.id, &group.name, &group.metadata)
            }
            Self::Unknown(_) => None,
        }
    }
}

impl Field {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "id" => Some(Self::Id),
            "name" => Some(Self::Name),
            _ => match text.strip_prefix("metadata.")? {
                "" => None,
                key => Some(Self::Metadata(key.to_owned())),
            },
        }
    }

    fn select<'i>(
        &self,
        id: &'i str,
        name: &'i str,
        metadata: &'i BTreeMap<String, String>,
    ) -> Option<&'i str> {
        match self {
            Self::Id => Some(id),
            Self::Name => Some(name),
            Self::Metadata(key) => metadata.get(key).map(String::as_str),
            Self::CustomMetadata(_) => None,
        }
    }
}

impl HeapSize for PathTemplate {
    fn heap_bytes(&self) -> usize {
        self.pieces.heap_bytes()
    }
}

impl HeapSize for Piece {
    fn heap_bytes(&self) -> usize {
        match self {
            Self::Literal(text) | Self::Directive(Directive::Unknown(text)) => text.heap_bytes(),
            Self::Directive(Directive::Entity(field)) => field.heap_bytes(),
            Self::Directive(Directive::Alias(key, field) | Directive::Group { key, field, .. }) => {
                key.heap_bytes() + field.heap_bytes()
            }
        }
    }
}

impl HeapSize for Field {
    fn heap_bytes(&self) -> usize {
        match self {
            Self::Id | Self::Name => 0,
            Self::Metadata(key) | Self::CustomMetadata(key) => key.heap_bytes(),
        }
    }
}
