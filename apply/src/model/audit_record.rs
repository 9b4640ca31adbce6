//! The fields of an audit record that usage reports need.

use std::{collections::BTreeMap, fmt, time::Duration};

use serde::{Deserialize, Serialize, Serializer, de::IgnoredAny};
use tenure_backends::{ALL, Backend, json};
use tenure_core::types::{TokenId, UnixMillis, namespace};

use crate::error::printable;

/// The time of an audit record, to the millisecond. It is formatted as RFC 3339.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub struct AuditTime(pub UnixMillis);

impl TryFrom<String> for AuditTime {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        UnixMillis::from_rfc3339(&text)
            .map(Self)
            .ok_or("invalid time")
    }
}

impl fmt::Display for AuditTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let elapsed = Duration::from_millis(self.0.get());
        let timestamp = prost_types::Timestamp {
            seconds: i64::try_from(elapsed.as_secs()).unwrap_or(i64::MAX),
            nanos: i32::try_from(elapsed.subsec_nanos()).unwrap_or(0),
        };
        timestamp.fmt(f)
    }
}

impl Serialize for AuditTime {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// One line of an audit file.
#[derive(Deserialize)]
pub(crate) struct Record {
    pub time: AuditTime,
    pub r#type: RecordType,
    /// The caller or, in the response to a request without one, the token that was returned.
    #[serde(default)]
    pub auth: Auth,
    pub request: RequestPart,
    #[serde(default)]
    pub response: ResponsePart,
    #[serde(default)]
    pub error: String,
    /// Whether a device removed fields to fit its message size.
    #[serde(default)]
    pub truncated: bool,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
pub(crate) enum RecordType {
    Request,
    Response,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Auth {
    pub client_token: String,
    pub accessor: String,
    pub display_name: String,
    pub entity_id: String,
    pub policies: Vec<String>,
    pub metadata: BTreeMap<String, String>,
    pub policy_results: PolicyResults,
    pub mfa_required: bool,
    pub token_issue_time: Option<AuditTime>,
    pub namespace: NamespacePart,
}

/// The namespace of a request or a token. The default is the root.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct NamespacePart {
    id: String,
    /// Empty for the root, and otherwise with a trailing slash.
    pub path: String,
}

impl NamespacePart {
    /// Returns the ID, which differs between namespaces that had the same path. It is empty if the
    /// request was rejected before its namespace was found.
    pub fn id(&self) -> &str {
        if self.path.is_empty() {
            "root"
        } else {
            &self.id
        }
    }

    fn has_path(&self) -> bool {
        self.path.ends_with('/')
            || (self.path.is_empty() && namespace::is_root(&self.id))
            || self.id.is_empty()
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct PolicyResults {
    /// `None` if the request had no valid token, or needed none.
    pub allowed: Option<bool>,
    pub rule: Rule,
}

/// The deciding rule, with its template filled and its case-insensitive names in lower case.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Rule {
    pub path: String,
    pub policies: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct RequestPart {
    pub id: String,
    pub operation: String,
    pub path: String,
    pub mount_point: String,
    pub mount_type: String,
    pub mount_accessor: String,
    /// The token that the client presented, valid or not.
    pub client_token: String,
    pub remote_address: String,
    pub namespace: NamespacePart,
    data: Option<IgnoredAny>,
    /// The JSON text of `data`, which can be nested to any depth.
    #[serde(skip)]
    parameters: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ResponsePart {
    pub auth: Option<Auth>,
    pub data: Option<IgnoredAny>,
    pub secret: Option<IgnoredAny>,
    pub wrap_info: Option<WrapInfo>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct WrapInfo {
    pub token: String,
    pub wrapped_accessor: String,
}

impl Record {
    /// Parses a line, which may start with a device's prefix.
    pub fn parse(line: &[u8]) -> Option<Self> {
        let line = str::from_utf8(line).ok()?;

        // A prefix can contain braces, and a log shipper can reorder the fields.
        let record =
            Self::parse_from(line, "{").or_else(|| Self::parse_from(line, "{\"time\":"))?;

        // Without its path, another namespace would pass for the root.
        (record.request.namespace.has_path() && record.auth.namespace.has_path()).then_some(record)
    }

    fn parse_from(line: &str, start: &str) -> Option<Self> {
        let text = line.get(line.find(start)?..)?;
        let mut record: Self = serde_json::from_str(text).ok()?;

        let request = &mut record.request;
        request.parameters = request
            .data
            .and_then(|_| tenure_json::field(text, "request"))
            .and_then(|request| tenure_json::field(request, "data"))
            .map(str::to_owned);
        Some(record)
    }

    /// Returns whether a login's credentials were accepted, and it waits for a one-time code. Older
    /// servers record that as an error.
    pub fn is_mfa_requirement(&self) -> bool {
        self.auth.mfa_required
            || self
                .error
                .starts_with("the login is subject to MFA validation")
    }

    pub fn is_allowed(&self) -> bool {
        self.auth.policy_results.allowed == Some(true)
    }
}

impl RequestPart {
    /// Returns the path from the root namespace.
    pub fn full_path(&self) -> String {
        format!("{}{}", self.namespace.path, self.path)
    }

    /// Returns the JSON text of a parameter, without quotes.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        let value = tenure_json::object(self.parameters.as_ref()?)?.remove(name)?;
        Some(value.trim_matches('"'))
    }

    /// Returns the backends that have the mount's type.
    fn backends(&self) -> impl Iterator<Item = &'static Backend> {
        ALL.iter()
            .copied()
            .filter(|backend| backend.name == self.mount_type)
    }

    fn relative_path(&self) -> &str {
        self.path
            .strip_prefix(&self.mount_point)
            .unwrap_or_default()
    }

    /// Returns whether a write to this path issues a credential or uses a key.
    pub fn has_issuing_path(&self) -> bool {
        self.path == "sys/wrapping/unwrap"
            || self
                .backends()
                .any(|backend| backend.is_issuing_write(self.relative_path()))
    }

    /// Returns the first segment after the mount, and the rest of the path.
    pub fn route(&self) -> (&str, &str) {
        let path = self.relative_path();
        path.split_once('/').unwrap_or((path, ""))
    }

    /// Returns the path with another first segment after the mount.
    pub fn with_route(&self, route: &str) -> String {
        format!("{}{route}/{}", self.mount_point, self.route().1)
    }

    pub fn is_list(&self) -> bool {
        matches!(self.operation.as_str(), "list" | "scan")
    }

    pub fn is_directory_watch(&self) -> bool {
        self.is_list()
            && self.backends().any(Backend::is_watchable)
            && self.parameter("prefix").is_some()
    }

    /// Returns whether the request moves a kv secret. A record does not have the kv version, so in
    /// version 1, this can also be a write to a secret under `move/`.
    pub fn is_move(&self) -> bool {
        self.mount_type == "kv" && self.operation == "update" && self.route().0 == "move"
    }

    /// Returns the new name in a move, unless the record omits it or has only its hash.
    pub fn move_destination(&self) -> Option<String> {
        let parameters = self.parameters.as_ref().filter(|_| self.is_move())?;
        let name = json::scalar(tenure_json::field(parameters, "destination")?)?;

        let is_hash = name.split_once("hmac-sha256:").is_some_and(|(_, digest)| {
            digest.len() == 64 && digest.bytes().all(|byte| byte.is_ascii_hexdigit())
        });
        (!is_hash).then(|| name.into_owned())
    }

    /// Returns whether the request only checks a move.
    pub fn is_dry_run(&self) -> bool {
        self.is_move() && self.parameter("dry_run").and_then(json::boolean) == Some(true)
    }

    pub fn is_subscription(&self) -> bool {
        self.path.starts_with("sys/events/subscribe/")
    }

    pub fn creates_token(&self) -> bool {
        self.path.starts_with("auth/token/create")
    }
}

/// Returns text from a file without tokens, and with invisible characters escaped.
pub(crate) fn sanitized(text: &str) -> String {
    printable(&TokenId::redact(text, |_| "(a token)".to_owned()))
}
