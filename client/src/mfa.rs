//! The requirement of a login that needs a second factor.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::secret::Secret;

/// The one-time codes that a login still needs. Get it from
/// [`Error::mfa_requirement`](crate::Error::mfa_requirement), and complete the login with
/// [`Client::validate_mfa`](crate::Client::validate_mfa).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MfaRequirement {
    /// The ID of the pending login. It is valid for five minutes, and yields one token.
    pub request_id: Secret,
    /// The accepted methods, by login enforcement. Each enforcement needs a code of one of them.
    pub constraints: BTreeMap<String, Vec<MfaMethod>>,
}

/// An MFA method that a login enforcement accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MfaMethod {
    /// The method's ID.
    pub id: String,
    /// The method's name, or empty if it has none.
    pub name: String,
    /// The method's type, such as `totp`.
    pub kind: String,
    /// Whether the method takes a code.
    pub uses_passcode: bool,
    /// Whether the user has a secret for the method. If not, no code is valid.
    pub is_enrolled: bool,
}

impl MfaRequirement {
    /// Parses the server's JSON. Returns `None` if it is malformed.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let requirement: Value = serde_json::from_str(text).ok()?;

        let mut constraints = BTreeMap::new();
        for (name, constraint) in requirement["mfa_constraints"].as_object()? {
            let methods = constraint["any"].as_array()?.iter().map(MfaMethod::parse);
            constraints.insert(name.clone(), methods.collect::<Option<Vec<_>>>()?);
        }

        Some(Self {
            request_id: Secret::new(requirement["mfa_request_id"].as_str()?),
            constraints,
        })
    }
}

impl MfaMethod {
    fn parse(method: &Value) -> Option<Self> {
        Some(Self {
            id: method["id"].as_str()?.to_owned(),
            name: method["name"].as_str().unwrap_or_default().to_owned(),
            kind: method["type"].as_str()?.to_owned(),
            uses_passcode: method["uses_passcode"] == true,
            is_enrolled: method["not_enrolled"] != true,
        })
    }
}
