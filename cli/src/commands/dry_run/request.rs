//! A request to the Vault-compatible HTTP API.

use serde_json::Value;
use tenure_client::Secret;

/// The operation of a request, which determines its HTTP method and its policy capabilities.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Read,
    List,
    Scan,
    Write,
    Patch,
    Delete,
}

/// An HTTP request. It has no `Debug`, because the body may contain secrets.
pub(crate) struct HttpRequest {
    pub(super) operation: Operation,
    /// The namespace for the header, or empty for the root.
    pub(super) namespace: String,
    /// The path after `/v1/`, not percent-encoded.
    pub(super) path: String,
    pub(super) query: Vec<(String, String)>,
    /// A JSON object.
    pub(super) body: Option<String>,
    /// Whether the body requires `sudo`, even if the path does not.
    pub(super) requires_sudo: bool,
    /// The other paths on which the request needs access, each with the capabilities.
    pub(super) other_rules: Vec<(String, Vec<&'static str>)>,
    /// The MFA methods and codes of a login.
    pub(super) mfa_codes: Vec<(String, Secret)>,
}

impl HttpRequest {
    pub(crate) fn new(operation: Operation, path: impl Into<String>) -> Self {
        Self {
            operation,
            namespace: String::new(),
            path: path.into(),
            query: Vec::new(),
            body: None,
            requires_sudo: false,
            other_rules: Vec::new(),
            mfa_codes: Vec::new(),
        }
    }

    pub(crate) fn read(path: impl Into<String>) -> Self {
        Self::new(Operation::Read, path)
    }

    /// Creates a write of `fields`, omitting those that are null or empty lists or objects.
    pub(crate) fn write(path: impl Into<String>, mut fields: Value) -> Self {
        let mut request = Self::new(Operation::Write, path);
        remove_unset(&mut fields);
        request.body = is_set(&fields).then(|| fields.to_string());
        request
    }

    /// Sets the body to this JSON text, unchanged.
    pub(crate) fn with_body(mut self, body: String) -> Self {
        self.body = Some(body);
        self
    }

    pub(crate) fn with_query(mut self, query: impl IntoIterator<Item = (String, String)>) -> Self {
        self.query.extend(query);
        self
    }

    pub(crate) fn with_mfa_codes(mut self, codes: Vec<(String, Secret)>) -> Self {
        self.mfa_codes = codes;
        self
    }

    pub(crate) fn with_other_rules(mut self, rules: Vec<(String, Vec<&'static str>)>) -> Self {
        self.other_rules = rules;
        self
    }

    pub(crate) fn with_sudo(mut self, required: bool) -> Self {
        self.requires_sudo = required;
        self
    }
}

fn remove_unset(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.values_mut().for_each(remove_unset);
        fields.retain(|_, value| is_set(value));
    }
}

fn is_set(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
        _ => true,
    }
}
