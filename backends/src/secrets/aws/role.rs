//! AWS engine roles: the type of credentials to issue, and their permissions.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tenure_core::{request_error::RequestError, types::Ttl};

use super::stored_config::optional_ttl;
use crate::{
    backend::Reply,
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    limits::{AWS_POLICY_BYTES_MAX, AWS_STS_TTL_S_MIN},
    records::Record,
    request::{Request, Scope},
};

pub(super) const IAM_USER: &str = "iam_user";
pub(super) const ASSUMED_ROLE: &str = "assumed_role";
pub(super) const FEDERATION_TOKEN: &str = "federation_token";
pub(super) const SESSION_TOKEN: &str = "session_token";

const KIND: Field = Field::new(
    "credential_type",
    FieldKind::Choice(&[IAM_USER, ASSUMED_ROLE, FEDERATION_TOKEN, SESSION_TOKEN]),
    "Type of credentials to issue: iam_user for a new IAM user, or assumed_role, \
     federation_token or session_token for temporary credentials from AssumeRole, \
     GetFederationToken or GetSessionToken.",
);
const ROLE_ARNS: Field = Field::new(
    "role_arns",
    FieldKind::StringList,
    "ARNs of the IAM roles that may be assumed. Only for assumed_role.",
);
const POLICY_ARNS: Field = Field::new(
    "policy_arns",
    FieldKind::StringList,
    "ARNs of managed policies. They are attached to an IAM user, or limit the permissions \
     of temporary credentials.",
)
.restricts_unless_empty();
const DOCUMENT: Field = Field::new(
    "policy_document",
    FieldKind::Text,
    "Inline IAM policy as a JSON string. It applies like the policies in policy_arns.",
);
const GROUPS: Field = Field::new(
    "iam_groups",
    FieldKind::StringList,
    "IAM groups to add users to. Only for iam_user.",
);
const TAGS: Field = Field::new(
    "iam_tags",
    FieldKind::Map,
    "Tags for IAM users, as an object or a list of name=value pairs. Only for iam_user.",
);
const BOUNDARY: Field = Field::new(
    "permissions_boundary_arn",
    FieldKind::Text,
    "ARN of the permissions boundary for IAM users. Only for iam_user.",
);
const PATH: Field = Field::new(
    "user_path",
    FieldKind::Text,
    "IAM path for users, which must start and end with a slash. Only for iam_user.",
);
const DEFAULT_TTL: Field = Field::new(
    "default_sts_ttl",
    FieldKind::Duration,
    "Default TTL of temporary credentials. If 0, it is one hour.",
);
const MAX_TTL: Field = Field::new(
    "max_sts_ttl",
    FieldKind::Duration,
    "Maximum TTL of temporary credentials. If 0, the mount's maximum TTL applies.",
);
const SESSION_TAGS: Field = Field::new(
    "session_tags",
    FieldKind::Map,
    "Session tags, as an object or a list of name=value pairs. Only for assumed_role.",
);
const EXTERNAL_ID: Field = Field::new(
    "external_id",
    FieldKind::Text,
    "External ID to pass when assuming the role. Only for assumed_role.",
);
const MFA_SERIAL: Field = Field::new(
    "mfa_serial_number",
    FieldKind::Text,
    "Serial number of the MFA device whose code callers must provide. Only for session_token.",
);

pub(super) const FIELDS: &[Field] = &[
    KIND,
    ROLE_ARNS,
    POLICY_ARNS,
    DOCUMENT,
    GROUPS,
    TAGS,
    BOUNDARY,
    PATH,
    DEFAULT_TTL,
    MAX_TTL,
    SESSION_TAGS,
    EXTERNAL_ID,
    MFA_SERIAL,
];

/// A stored role.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Role {
    #[prost(string, tag = "1")]
    pub kind: String,
    #[prost(string, repeated, tag = "2")]
    pub role_arns: Vec<String>,
    #[prost(string, repeated, tag = "3")]
    pub policy_arns: Vec<String>,
    #[prost(string, tag = "4")]
    pub document: String,
    #[prost(string, repeated, tag = "5")]
    pub groups: Vec<String>,
    #[prost(btree_map = "string, string", tag = "6")]
    pub tags: BTreeMap<String, String>,
    #[prost(string, tag = "7")]
    pub boundary: String,
    #[prost(string, tag = "8")]
    pub path: String,
    #[prost(uint64, tag = "9")]
    default_ttl_s: u64,
    #[prost(uint64, tag = "10")]
    max_ttl_s: u64,
    #[prost(btree_map = "string, string", tag = "11")]
    pub session_tags: BTreeMap<String, String>,
    #[prost(string, tag = "12")]
    pub external_id: String,
    #[prost(string, tag = "13")]
    pub mfa_serial: String,
}

impl Record for Role {
    const KIND: u8 = 2;
}

impl Role {
    pub fn default_ttl(&self) -> Option<Ttl> {
        optional_ttl(self.default_ttl_s)
    }

    pub fn max_ttl(&self) -> Option<Ttl> {
        optional_ttl(self.max_ttl_s)
    }

    fn update(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        for (field, stored) in [
            (&KIND, &mut self.kind),
            (&BOUNDARY, &mut self.boundary),
            (&PATH, &mut self.path),
            (&EXTERNAL_ID, &mut self.external_id),
            (&MFA_SERIAL, &mut self.mfa_serial),
        ] {
            if let Some(text) = request.text(field)? {
                *stored = text;
            }
        }
        for (field, stored) in [
            (&ROLE_ARNS, &mut self.role_arns),
            (&POLICY_ARNS, &mut self.policy_arns),
            (&GROUPS, &mut self.groups),
        ] {
            if let Some(texts) = request.string_list(field)? {
                *stored = texts;
            }
        }
        for (field, stored) in [
            (&TAGS, &mut self.tags),
            (&SESSION_TAGS, &mut self.session_tags),
        ] {
            if let Some(tags) = request.map(field)? {
                let tags = tags.into_iter();
                *stored = tags
                    .filter_map(|(name, value)| Some((name, value?)))
                    .collect();
            }
        }
        for (field, seconds) in [
            (&DEFAULT_TTL, &mut self.default_ttl_s),
            (&MAX_TTL, &mut self.max_ttl_s),
        ] {
            if request.is_negative(field) {
                return Err(RequestError::argument(field.name, "must not be negative"));
            }
            if let Some(ttl) = request.duration(field)? {
                *seconds = ttl.as_seconds();
            }
        }
        if let Some(document) = request.text(&DOCUMENT)? {
            self.document = compact(&document)?;
        }
        Ok(())
    }

    /// Rejects invalid combinations of fields.
    fn check(&self) -> Result<(), RequestError> {
        if self.kind.is_empty() {
            return Err(RequestError::argument(KIND.name, "this field is required"));
        }
        let has_policy = !self.policy_arns.is_empty() || !self.document.is_empty();
        let (is_iam_user, is_assumed_role) = (self.kind == IAM_USER, self.kind == ASSUMED_ROLE);
        let only_for = |kind: &str| format!("is valid only for credential_type {kind}");
        let is_too_short = |seconds| !is_iam_user && (1..AWS_STS_TTL_S_MIN).contains(&seconds);
        let too_short = format!("must be at least {AWS_STS_TTL_S_MIN} seconds, which STS requires");
        let checks = [
            (
                &DEFAULT_TTL,
                is_too_short(self.default_ttl_s),
                too_short.clone(),
            ),
            (&MAX_TTL, is_too_short(self.max_ttl_s), too_short),
            (
                &ROLE_ARNS,
                !self.role_arns.is_empty() && !is_assumed_role,
                only_for(ASSUMED_ROLE),
            ),
            (
                &SESSION_TAGS,
                !self.session_tags.is_empty() && !is_assumed_role,
                only_for(ASSUMED_ROLE),
            ),
            (
                &EXTERNAL_ID,
                !self.external_id.is_empty() && !is_assumed_role,
                only_for(ASSUMED_ROLE),
            ),
            (
                &GROUPS,
                !self.groups.is_empty() && !is_iam_user,
                only_for(IAM_USER),
            ),
            (
                &TAGS,
                !self.tags.is_empty() && !is_iam_user,
                only_for(IAM_USER),
            ),
            (
                &BOUNDARY,
                !self.boundary.is_empty() && !is_iam_user,
                only_for(IAM_USER),
            ),
            (
                &PATH,
                !self.path.is_empty() && !is_iam_user,
                only_for(IAM_USER),
            ),
            (
                &MFA_SERIAL,
                !self.mfa_serial.is_empty() && self.kind != SESSION_TOKEN,
                only_for(SESSION_TOKEN),
            ),
            (
                &POLICY_ARNS,
                self.kind == SESSION_TOKEN && has_policy,
                "policies cannot restrict session_token credentials, which have all \
                 permissions of config/root"
                    .to_owned(),
            ),
            (
                &POLICY_ARNS,
                self.kind == FEDERATION_TOKEN && !has_policy,
                "federation_token requires a policy; otherwise the credentials would have \
                 all permissions of config/root"
                    .to_owned(),
            ),
            (
                &ROLE_ARNS,
                is_assumed_role && self.role_arns.is_empty(),
                "is required for credential_type assumed_role".to_owned(),
            ),
            (
                &PATH,
                !self.path.is_empty() && !is_iam_path(&self.path),
                "must be an IAM path that starts and ends with a slash".to_owned(),
            ),
            (
                &DEFAULT_TTL,
                self.max_ttl_s > 0 && self.default_ttl_s > self.max_ttl_s,
                "must not exceed max_sts_ttl".to_owned(),
            ),
        ];
        match checks.into_iter().find(|(_, is_invalid, _)| *is_invalid) {
            Some((field, _, problem)) => Err(RequestError::argument(field.name, problem)),
            None => Ok(()),
        }
    }

    fn to_json(&self) -> Value {
        json!({
            KIND.name: self.kind,
            ROLE_ARNS.name: self.role_arns,
            POLICY_ARNS.name: self.policy_arns,
            DOCUMENT.name: self.document,
            GROUPS.name: self.groups,
            TAGS.name: self.tags,
            BOUNDARY.name: self.boundary,
            PATH.name: self.path,
            DEFAULT_TTL.name: self.default_ttl_s,
            MAX_TTL.name: self.max_ttl_s,
            SESSION_TAGS.name: self.session_tags,
            EXTERNAL_ID.name: self.external_id,
            MFA_SERIAL.name: self.mfa_serial,
        })
    }
}

/// Returns whether `path` is a valid IAM path.
fn is_iam_path(path: &str) -> bool {
    let is_delimited =
        path == "/" || path.len() > 2 && path.starts_with('/') && path.ends_with('/');
    is_delimited && path.len() <= 512 && path.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Validates a policy document and removes whitespace outside strings, which counts against AWS's
/// size limits.
fn compact(document: &str) -> Result<String, RequestError> {
    let invalid = |problem: &str| RequestError::argument(DOCUMENT.name, problem);
    if document.is_empty() {
        return Ok(String::new());
    }
    if document.len() > AWS_POLICY_BYTES_MAX {
        return Err(invalid("is too long"));
    }
    let parsed: Value =
        serde_json::from_str(document).map_err(|_| invalid("must be valid JSON"))?;
    if !parsed.is_object() {
        return Err(invalid("must be a JSON object"));
    }
    let (mut in_string, mut is_escaped) = (false, false);
    let compacted = document.chars().filter(|c| {
        let keep = in_string || !c.is_ascii_whitespace();
        match (*c, in_string) {
            _ if is_escaped => is_escaped = false,
            ('\\', true) => is_escaped = true,
            ('"', _) => in_string = !in_string,
            _ => {}
        }
        keep
    });
    Ok(compacted.collect())
}

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<Role>(scope.segment("name"))?.is_some())
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Role>()
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = request.get::<Role>(request.segment("name"))?;
    Ok(Reply::json(role.ok_or(NOT_FOUND)?.to_json().to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    let mut role = request.get::<Role>(name)?.unwrap_or_default();
    role.update(request)?;
    role.check()?;
    request.put(name, &role)?;
    Ok(Reply::default())
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name").to_owned();
    request.delete::<Role>(&name);
    Ok(Reply::default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compact_preserves_string_contents() {
        let document = "{ \"a\" : \"b \\\" c\\\\\" ,\n \"d\": [ 1, 2 ] }";
        assert_eq!(compact(document).unwrap(), r#"{"a":"b \" c\\","d":[1,2]}"#);
        for invalid in ["[]", "{", "x"] {
            assert!(compact(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn iam_paths_are_validated() {
        for (path, is_valid) in [
            ("/", true),
            ("/a/", true),
            ("/a/b/", true),
            ("a", false),
            ("/a", false),
            ("//", false),
            ("/ä/", false),
        ] {
            assert_eq!(is_iam_path(path), is_valid, "{path}");
        }
    }
}
