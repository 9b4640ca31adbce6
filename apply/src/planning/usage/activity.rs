//! Classifies an audit record by its caller, its effect and its result.

use serde::Serialize;

use crate::model::audit_record::{Record, RecordType, sanitized};

/// The list of a report that a request belongs to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Section {
    Reads,
    Lists,
    Changes,
    Failures,
}

/// The properties that the requests in one row share.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct Activity {
    /// The API path, from the root namespace. For a watch of a directory, it ends in `/*`.
    pub path: String,
    /// The path of the request's namespace. The root is an empty string.
    pub namespace: String,
    /// Its ID, which changes if it is deleted and created again. Empty if it was not found.
    pub namespace_id: String,
    /// The recorded operation, `watch`, `subscribe` or `dry run`.
    pub operation: String,
    /// The new name in a kv move, relative to the mount.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,
    /// The display name of the token, with its role if it has one.
    pub caller: String,
    /// The path of the token's namespace.
    pub caller_namespace: String,
    /// The caller's entity ID, if any.
    pub entity_id: String,
    /// The hash of the token, if the caller has no entity.
    pub token_hash: String,
    /// `ok`, `wrapped`, `no data`, `returned data`, `no response`, `code required`, `denied` or `failed`.
    pub result: &'static str,
    #[serde(skip)]
    pub(super) section: Section,
}

impl Activity {
    pub(super) fn new(record: &Record) -> Self {
        let Record { auth, request, .. } = record;
        let section = section(record);

        let mut path = sanitized(&request.full_path());
        let mut operation = request.operation.as_str();
        if request.is_directory_watch() {
            path = format!("{}/*", path.trim_end_matches('/'));
            operation = "watch";
        } else if request.is_subscription() {
            operation = "subscribe";
        } else if request.is_dry_run() {
            operation = "dry run";
        }

        let mut caller = auth.display_name.clone();
        if let Some(role) = auth.metadata.get("role_name").or(auth.metadata.get("role")) {
            caller += &format!(" (role {role})");
        }

        Self {
            path,
            namespace: sanitized(&request.namespace.path),
            namespace_id: sanitized(request.namespace.id()),
            operation: sanitized(operation),
            destination: request.move_destination().as_deref().map(sanitized),
            caller: sanitized(caller.trim()),
            caller_namespace: sanitized(&auth.namespace.path),
            entity_id: sanitized(&auth.entity_id),
            token_hash: if auth.entity_id.is_empty() {
                only_hash(&request.client_token)
            } else {
                String::new()
            },
            result: result(record, section),
            section,
        }
    }
}

pub(super) fn is_hash(text: &str) -> bool {
    text.strip_prefix("hmac-sha256:")
        .is_some_and(|hex| hex.len() == 64 && hex.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Returns a recorded token if it is hashed, and otherwise an empty string.
pub(super) fn only_hash(token: &str) -> String {
    if is_hash(token) {
        token.to_owned()
    } else {
        String::new()
    }
}

fn section(record: &Record) -> Section {
    let request = &record.request;
    // Clients send these before most requests.
    let is_lookup =
        request.path.starts_with("sys/internal/ui/") || request.path == "auth/token/lookup-self";

    if record.is_mfa_requirement() {
        Section::Changes
    } else if !record.error.is_empty() {
        Section::Failures
    } else if request.is_directory_watch() {
        Section::Reads
    } else if request.is_list() || request.is_subscription() || is_lookup || request.is_dry_run() {
        Section::Lists
    } else if request.operation == "read" || is_issuing_write(record) {
        Section::Reads
    } else {
        Section::Changes
    }
}

/// Returns whether a write issues a credential or uses a key. Other writes with a response body are
/// reported as changes that `returned data`.
fn is_issuing_write(record: &Record) -> bool {
    let request = &record.request;
    request.operation != "delete"
        && (request.has_issuing_path() || record.response.secret.is_some())
}

fn result(record: &Record, section: Section) -> &'static str {
    let response = &record.response;
    let has_data = response.data.is_some() || response.auth.is_some();

    match section {
        Section::Failures if record.error.starts_with("permission denied") => "denied",
        Section::Failures => "failed",
        _ if record.is_mfa_requirement() => "code required",
        _ if record.r#type == RecordType::Request => "no response",
        _ if response.wrap_info.is_some() => "wrapped",
        Section::Changes if has_data && record.request.mount_type != "kv" => "returned data",
        Section::Reads if !has_data && record.request.operation == "read" => "no data",
        _ => "ok",
    }
}
