//! The request fields of the identity endpoints, and functions that read them.

use tenure_core::{
    request_error::RequestError,
    types::{AliasId, AsWritten, EntityId, GroupId, Meta, PolicySet},
};

use crate::{
    Comparison,
    fields::{Field, FieldKind},
    request::{Request, Scope},
};

pub(super) const NAME: Field = Field::new(
    "name",
    FieldKind::Text,
    "Name of the entity, group or alias.",
)
.compared_as(Comparison::ANY_CASE);
pub(super) const ID: Field = Field::new("id", FieldKind::Text, "ID of the entity, group or alias.");
pub(super) const METADATA: Field = Field::new(
    "metadata",
    FieldKind::Map,
    "Key-value metadata, which policy templates can refer to.",
);
pub(super) const POLICIES: Field = Field::new(
    "policies",
    FieldKind::StringList,
    "Policies that the tokens of the entity or of the group's members get in addition to their own.",
).grants();
pub(super) const DISABLED: Field = Field::new(
    "disabled",
    FieldKind::Bool,
    "Whether the entity is disabled. A disabled entity cannot log in or use its tokens.",
)
.restricts();
pub(super) const CANONICAL_ID: Field = Field::new(
    "canonical_id",
    FieldKind::Text,
    "ID of the entity that the alias belongs to. If omitted for a new alias, an entity is \
     created.",
)
.legacy(&["entity_id"]);
pub(super) const MOUNT_ACCESSOR: Field = Field::new(
    "mount_accessor",
    FieldKind::Text,
    "Accessor of the auth method.",
);
pub(super) const CUSTOM_METADATA: Field = Field::new(
    "custom_metadata",
    FieldKind::Map,
    "Custom key-value metadata for the alias.",
);
pub(super) const ALIAS_ID: Field = Field::new("alias_id", FieldKind::Text, "ID of an alias.");
pub(super) const ALIAS_NAME: Field = Field::new(
    "alias_name",
    FieldKind::Text,
    "Name of an alias. Requires alias_mount_accessor.",
)
.compared_as(Comparison::DeniedAs(str::to_lowercase));
pub(super) const ALIAS_MOUNT: Field = Field::new(
    "alias_mount_accessor",
    FieldKind::Text,
    "Accessor of the alias's auth method.",
);
pub(super) const FROM_ENTITIES: Field = Field::new(
    "from_entity_ids",
    FieldKind::StringList,
    "IDs of the entities to merge. They are deleted, with their policies and metadata.",
)
.required();
pub(super) const TO_ENTITY: Field = Field::new(
    "to_entity_id",
    FieldKind::Text,
    "ID of the entity that gets their aliases, groups and tokens.",
)
.required();
pub(super) const ALIASES_TO_KEEP: Field = Field::new(
    "conflicting_alias_ids_to_keep",
    FieldKind::StringList,
    "For each auth method at which several of the entities have an alias, the ID of the one to \
     keep.",
);
pub(super) const FORCE: Field = Field::new(
    "force",
    FieldKind::Bool,
    "Merge even if several of the entities have a secret for one MFA method. The target keeps its \
     own secret, or else gets that of the first source.",
);
pub(super) const GROUP_TYPE: Field = Field::new(
    "type",
    FieldKind::Choice(&["internal", "external"]),
    "Whether an operator (internal) or an auth method (external) sets the members. Cannot be \
     changed.",
)
.default(r#""internal""#);
pub(super) const MEMBER_ENTITIES: Field = Field::new(
    "member_entity_ids",
    FieldKind::StringList,
    "IDs of all entities that are direct members. Only for internal groups.",
)
.grants();
pub(super) const MEMBER_GROUPS: Field = Field::new(
    "member_group_ids",
    FieldKind::StringList,
    "IDs of all direct subgroups, whose members are also members of this group. Only for \
     internal groups.",
)
.grants();
pub(super) const GROUP_ID: Field = Field::new(
    "canonical_id",
    FieldKind::Text,
    "ID of the external group that the alias belongs to. If omitted for a new alias, a group is \
     created.",
);

pub(super) const ENTITY: &[Field] = &[NAME, ID, METADATA, POLICIES, DISABLED];
/// The auth method determines whether the name of an entity's alias is case-insensitive.
pub(super) const ALIAS: &[Field] = &[
    NAME.compared_as(Comparison::DeniedAs(str::to_lowercase)),
    ID,
    CANONICAL_ID,
    MOUNT_ACCESSOR,
    CUSTOM_METADATA,
];
pub(super) const MERGE: &[Field] = &[FROM_ENTITIES, TO_ENTITY, ALIASES_TO_KEEP, FORCE];
pub(super) const GROUP: &[Field] = &[
    NAME,
    ID,
    GROUP_TYPE,
    METADATA,
    POLICIES,
    MEMBER_ENTITIES,
    MEMBER_GROUPS,
];
pub(super) const GROUP_ALIAS: &[Field] = &[NAME, ID, GROUP_ID, MOUNT_ACCESSOR];
pub(super) const LOOKUP: &[Field] = &[NAME, ID, ALIAS_ID, ALIAS_NAME, ALIAS_MOUNT];

/// The ID of an entity, a group or an alias.
pub(super) trait Id: Sized {
    /// What the ID identifies, for error messages.
    const SUBJECT: &'static str;
    const PARSE: fn(&str) -> Option<Self>;
}

impl Id for EntityId {
    const SUBJECT: &'static str = "entity";
    const PARSE: fn(&str) -> Option<Self> = Self::parse;
}

impl Id for GroupId {
    const SUBJECT: &'static str = "group";
    const PARSE: fn(&str) -> Option<Self> = Self::parse;
}

impl Id for AliasId {
    const SUBJECT: &'static str = "alias";
    const PARSE: fn(&str) -> Option<Self> = Self::parse;
}

/// Parses the value of `field` as an ID.
pub(super) fn parse_id<I: Id>(field: &Field, text: &str) -> Result<I, RequestError> {
    let problem = || format!("no {} has this ID", I::SUBJECT);
    I::PARSE(text).ok_or_else(|| RequestError::argument(field.name, problem()))
}

/// Returns the ID in `field`, if there is one.
pub(super) fn id<I: Id>(request: &Request<'_>, field: &Field) -> Result<Option<I>, RequestError> {
    let text = non_empty_text(request, field)?;
    text.map(|text| parse_id(field, &text)).transpose()
}

/// Returns the ID in the path, or else the one in the field `id`.
pub(super) fn id_to_write<I: Id>(request: &Request<'_>) -> Result<Option<I>, RequestError> {
    match request.segment("id") {
        "" => id(request, &ID),
        text => parse_id(&ID, text).map(Some),
    }
}

/// Checks that a write with both a name in its path and an `id` means one record. Otherwise, a policy
/// that allows the path of one name would allow writing every entity or group. `id_of_name` looks up
/// the record that the path names.
pub(super) fn check_id_matches_path<I: PartialEq>(
    scope: &Scope<'_>,
    id: Option<I>,
    id_of_name: impl FnOnce(&Criterion) -> Result<Option<I>, RequestError>,
) -> Result<(), RequestError> {
    let name = name_in_path(scope);
    if id.is_none() || name.is_empty() || id_of_name(&Criterion::Name(name))? == id {
        return Ok(());
    }
    let problem = "must be omitted, or belong to the name in the path";
    Err(RequestError::argument(ID.name, problem))
}

/// Returns the name in the path, or else the one in the field `name`.
pub(super) fn name_to_write(request: &Request<'_>) -> Result<Option<String>, RequestError> {
    match name_in_path(request) {
        name if name.is_empty() => non_empty_text(request, &NAME),
        name => Ok(Some(name)),
    }
}

/// Returns a list of IDs.
pub(super) fn ids<I: Id>(
    request: &Request<'_>,
    field: &Field,
) -> Result<Option<Vec<I>>, RequestError> {
    let parse = |(position, text): (usize, String)| {
        let problem = || format!("no {} has the ID in position {position}", I::SUBJECT);
        I::PARSE(&text).ok_or_else(|| RequestError::argument(field.name, problem()))
    };
    let parse_all = |texts: Vec<String>| (1..).zip(texts).map(parse).collect();
    request.string_list(field)?.map(parse_all).transpose()
}

pub(super) fn policies(
    request: &Request<'_>,
) -> Result<Option<AsWritten<PolicySet>>, RequestError> {
    request
        .string_list(&POLICIES)?
        .map(|names| AsWritten::policies(&names))
        .transpose()
        .map_err(|error| RequestError::argument(POLICIES.name, error))
}

/// How a request identifies an entity or a group.
pub(super) enum Criterion {
    Id(String),
    Name(String),
    AliasId(String),
    /// A mount accessor and an alias name.
    Alias(String, String),
}

impl Criterion {
    /// Returns the ID or name in the path.
    pub fn from_path(scope: &Scope<'_>) -> Self {
        match scope.segment("id") {
            "" => Self::Name(name_in_path(scope)),
            id => Self::Id(id.to_owned()),
        }
    }

    /// Returns the criterion in the fields of a lookup request.
    pub fn from_fields(request: &Request<'_>) -> Result<Self, RequestError> {
        let text = |field| non_empty_text(request, field);
        let alias = (text(&ALIAS_MOUNT)?, text(&ALIAS_NAME)?);
        match (text(&ID)?, text(&NAME)?, text(&ALIAS_ID)?, alias) {
            (Some(id), None, None, (None, None)) => Ok(Criterion::Id(id)),
            (None, Some(name), None, (None, None)) => Ok(Criterion::Name(name)),
            (None, None, Some(id), (None, None)) => Ok(Criterion::AliasId(id)),
            (None, None, None, (Some(mount), Some(name))) => Ok(Criterion::Alias(mount, name)),
            _ => Err(RequestError::invalid(
                "specify exactly one of id, name, alias_id, or alias_name with alias_mount_accessor",
            )),
        }
    }
}

/// Returns a string field, treating an empty string as absent.
pub(super) fn non_empty_text(
    request: &Request<'_>,
    field: &Field,
) -> Result<Option<String>, RequestError> {
    Ok(request.text(field)?.filter(|text| !text.is_empty()))
}

pub(super) fn meta(request: &Request<'_>, field: &Field) -> Result<Option<Meta>, RequestError> {
    let Some(entries) = request.map(field)? else {
        return Ok(None);
    };
    let entries = entries
        .into_iter()
        .filter_map(|(key, value)| Some((key, value?)));
    let meta = Meta::new(entries).map_err(|error| RequestError::argument(field.name, error))?;
    Ok(Some(meta))
}

/// Returns the name in the path, which may contain slashes, or an empty string.
fn name_in_path(scope: &Scope<'_>) -> String {
    scope.segments("name").join("/")
}
