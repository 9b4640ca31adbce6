//! AWS engine roles: the type of credentials to issue, and their permissions.

use std::collections::BTreeMap;

use serde_json::Value;
use tenure_core::request_error::RequestError;

use crate::{
    Comparison,
    backend::Reply,
    declare::{Declared, record},
    errors::NOT_FOUND,
    fields::Field,
    limits::{AWS_POLICY_BYTES_MAX, AWS_STS_TTL_S_MIN},
    records::Record,
    request::{Request, Scope},
};

pub(super) const IAM_USER: &str = "iam_user";
pub(super) const ASSUMED_ROLE: &str = "assumed_role";
pub(super) const FEDERATION_TOKEN: &str = "federation_token";
pub(super) const SESSION_TOKEN: &str = "session_token";

record! {
    /// A stored role.
    pub(super) struct Role {
        /// Type of credentials to issue: iam_user for a new IAM user, or assumed_role,
        /// federation_token or session_token for temporary credentials from AssumeRole,
        /// GetFederationToken or GetSessionToken.
        #[prost(string, tag = 1)]
        pub credential_type: String =
            Choice(&[IAM_USER, ASSUMED_ROLE, FEDERATION_TOKEN, SESSION_TOKEN]);
        /// ARNs of the IAM roles that may be assumed. Only for assumed_role.
        #[prost(string, repeated, tag = 2)]
        pub role_arns: Vec<String> = StringList.grants().restricts();
        /// ARNs of managed policies. They are attached to an IAM user, or limit the permissions of
        /// temporary credentials.
        #[prost(string, repeated, tag = 3)]
        pub policy_arns: Vec<String> = StringList.restricts_unless_empty();
        /// Inline IAM policy as a JSON string. It applies like the policies in policy_arns.
        #[prost(string, tag = 4)]
        pub policy_document: String =
            Text.multiline()
                .compared_as(Comparison::Converted(|text| compact(text).unwrap_or(text.into())))
                .restricts(),
            check(|_, text| compact(&text));
        /// IAM groups to add users to. Only for iam_user.
        #[prost(string, repeated, tag = 5)]
        pub iam_groups: Vec<String> = StringList.grants();
        /// Tags for IAM users, as an object or a list of name=value pairs. Only for iam_user.
        #[prost(btree_map = "string, string", tag = 6)]
        pub iam_tags: BTreeMap<String, String> = Map;
        /// ARN of the permissions boundary for IAM users. Only for iam_user.
        #[prost(string, tag = 7)]
        pub permissions_boundary_arn: String = Text.restricts();
        /// IAM path for users, which must start and end with a slash. Only for iam_user.
        #[prost(string, tag = 8)]
        pub user_path: String = Text;
        /// Default TTL of temporary credentials. If 0, it is one hour. Not for iam_user.
        #[prost(uint64, tag = 9)]
        pub default_sts_ttl: u64 = Duration;
        /// Maximum TTL of credentials, also for iam_user. If 0, the mount's maximum TTL applies.
        #[prost(uint64, tag = 10)]
        pub max_sts_ttl: u64 = Duration.restricts();
        /// Session tags, as an object or a list of name=value pairs. Only for assumed_role.
        #[prost(btree_map = "string, string", tag = 11)]
        pub session_tags: BTreeMap<String, String> = Map;
        /// External ID to pass when assuming the role. Only for assumed_role.
        #[prost(string, tag = 12)]
        pub external_id: String = Text;
        /// Serial number of the MFA device whose code callers must provide. Only for session_token.
        #[prost(string, tag = 13)]
        pub mfa_serial_number: String = Text.restricts();
    }
}

impl Record for Role {
    const KIND: u8 = 2;
}

impl Role {
    /// Rejects invalid combinations of fields.
    fn check(&self) -> Result<(), RequestError> {
        let fields = Self::FIELD;
        let kind = self.credential_type.as_str();
        let invalid =
            |field: Field, problem: &str| Err(RequestError::argument(field.name, problem));
        if kind.is_empty() {
            return invalid(fields.credential_type, "this field is required");
        }

        let default_ttl = self.default_sts_ttl;
        let max_ttl = self.max_sts_ttl;
        for (field, seconds) in [
            (fields.default_sts_ttl, default_ttl),
            (fields.max_sts_ttl, max_ttl),
        ] {
            if kind != IAM_USER && (1..AWS_STS_TTL_S_MIN).contains(&seconds) {
                let problem =
                    format!("must be at least {AWS_STS_TTL_S_MIN} seconds, which STS requires");
                return invalid(field, &problem);
            }
        }

        self.check_specific_fields()?;
        let has_policy = !self.policy_arns.is_empty() || !self.policy_document.is_empty();
        match kind {
            SESSION_TOKEN if has_policy => invalid(
                fields.policy_arns,
                "policies cannot restrict session_token credentials, which have all permissions \
                 of config/root",
            ),
            FEDERATION_TOKEN if !has_policy => invalid(
                fields.policy_arns,
                "federation_token requires a policy; otherwise the credentials would have all \
                 permissions of config/root",
            ),
            ASSUMED_ROLE if self.role_arns.is_empty() => invalid(
                fields.role_arns,
                "is required for credential_type assumed_role",
            ),
            _ if !self.user_path.is_empty() && !is_iam_path(&self.user_path) => invalid(
                fields.user_path,
                "must be an IAM path that starts and ends with a slash",
            ),
            _ if max_ttl > 0 && default_ttl > max_ttl => {
                invalid(fields.default_sts_ttl, "must not exceed max_sts_ttl")
            }
            _ => Ok(()),
        }
    }

    /// Returns warnings about the STS settings of an iam_user role. Stored roles have them, so they
    /// cannot be rejected.
    fn warnings(&self) -> Vec<String> {
        let warnings = [
            (
                self.default_sts_ttl,
                "default_sts_ttl does not apply to iam_user; set lease in config/lease",
            ),
            (
                self.max_sts_ttl,
                "max_sts_ttl limits the leases of this role's IAM users, whose keys work until they are revoked",
            ),
        ];
        warnings
            .into_iter()
            .filter(|(seconds, _)| *seconds > 0 && self.credential_type == IAM_USER)
            .map(|(_, warning)| warning.to_owned())
            .collect()
    }

    /// Rejects a field that belongs to another credential type.
    fn check_specific_fields(&self) -> Result<(), RequestError> {
        let fields = Self::FIELD;
        let has_no_boundary = self.permissions_boundary_arn.is_empty();
        let has_no_device = self.mfa_serial_number.is_empty();
        for (field, is_empty, kind) in [
            (fields.role_arns, self.role_arns.is_empty(), ASSUMED_ROLE),
            (
                fields.session_tags,
                self.session_tags.is_empty(),
                ASSUMED_ROLE,
            ),
            (
                fields.external_id,
                self.external_id.is_empty(),
                ASSUMED_ROLE,
            ),
            (fields.iam_groups, self.iam_groups.is_empty(), IAM_USER),
            (fields.iam_tags, self.iam_tags.is_empty(), IAM_USER),
            (fields.permissions_boundary_arn, has_no_boundary, IAM_USER),
            (fields.user_path, self.user_path.is_empty(), IAM_USER),
            (fields.mfa_serial_number, has_no_device, SESSION_TOKEN),
        ] {
            if self.credential_type != kind && !is_empty {
                let problem = format!("is valid only for credential_type {kind}");
                return Err(RequestError::argument(field.name, problem));
            }
        }

        Ok(())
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
    let invalid = |problem: &str| RequestError::argument(Role::FIELD.policy_document.name, problem);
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

    let mut in_string = false;
    let mut is_escaped = false;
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
    Ok(role.ok_or(NOT_FOUND)?.to_reply())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    let mut role = request
        .get::<Role>(name)?
        .unwrap_or_else(Role::with_defaults);
    role.update(request)?;
    role.check()?;
    request.put(name, &role)?;
    Ok(Reply {
        warnings: role.warnings(),
        ..Reply::default()
    })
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
