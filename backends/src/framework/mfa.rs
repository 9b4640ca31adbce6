//! The one-time codes that a client sends for a login, and the errors of a second factor.

use prost::bytes::Bytes;
use tenure_core::{request_error::RequestError, token::ErrorKind, types::Secret};

use crate::{json, limits::MFA_METHODS_MAX};

pub(crate) const MFA_REQUIRED: RequestError = denied("MFA_REQUIRED");
pub(crate) const MFA_DENIED: RequestError = denied("MFA_DENIED");
pub(crate) const MFA_LOCKED: RequestError = denied("MFA_LOCKED");
pub(crate) const MFA_NOT_ENROLLED: RequestError = denied("MFA_NOT_ENROLLED");

const fn denied(reason: &'static str) -> RequestError {
    RequestError::new(ErrorKind::PermissionDenied, reason, "")
}

/// Returns whether a login that failed for this reason had valid credentials.
pub(crate) fn is_second_factor_error(reason: &str) -> bool {
    [MFA_REQUIRED, MFA_DENIED, MFA_LOCKED, MFA_NOT_ENROLLED]
        .iter()
        .any(|error| error.reason == reason)
}

/// A request to complete a login that waits for its second factor.
pub struct MfaValidation {
    pub(crate) request_id: Secret<String>,
    pub(crate) codes: MfaCodes,
}

/// One-time codes, each with the ID or name of its method.
#[derive(Default)]
pub(crate) struct MfaCodes(Vec<(String, Secret<String>)>);

impl MfaCodes {
    /// Parses the values of `X-Vault-MFA` headers. A proxy may have joined them with commas.
    pub fn from_headers(headers: &[Bytes]) -> Result<Self, RequestError> {
        let malformed =
            || RequestError::argument("X-Vault-MFA", "must be <method ID or name>:<code>");

        let mut codes = Self::default();
        for header in headers {
            for entry in str::from_utf8(header).map_err(|_| malformed())?.split(',') {
                // Vault's clients send a method without a code for push notifications.
                let entry = entry.trim_start();
                let (method, code) = entry.split_once(':').unwrap_or((entry, ""));
                if method.is_empty() {
                    return Err(malformed());
                }

                codes.add(method, code)?;
            }
        }

        Ok(codes)
    }

    /// Parses the JSON object `mfa_payload`.
    pub fn from_payload(payload: &str) -> Result<Self, RequestError> {
        let malformed = || {
            let problem = "must map the ID or name of each method to a list with one string";
            RequestError::argument("mfa_payload", problem)
        };

        let mut codes = Self::default();
        for (method, list) in json::inner_object(payload).ok_or_else(malformed)? {
            for code in json::items(list).ok_or_else(malformed)? {
                codes.add(&method, &json::string(code).ok_or_else(malformed)?)?;
            }
        }

        Ok(codes)
    }

    fn add(&mut self, method: &str, code: &str) -> Result<(), RequestError> {
        if self.0.len() == MFA_METHODS_MAX {
            let message = format!("a request can have at most {MFA_METHODS_MAX} MFA codes");
            return Err(RequestError::invalid(message));
        }

        let code = code.strip_prefix("passcode=").unwrap_or(code);
        if !method.is_empty() && !code.is_empty() {
            self.0
                .push((method.to_owned(), Secret::new(code.to_owned())));
        }
        Ok(())
    }

    /// Returns the code for the method with this ID and name.
    ///
    /// # Errors
    /// The method has different codes, which would be several guesses in one attempt.
    pub fn find(&self, id: &str, name: &str) -> Result<Option<&Secret<String>>, RequestError> {
        let entries = self.0.iter();
        let mut codes = entries
            .filter(|(method, _)| method == id || method == name)
            .map(|(_, code)| code);

        let first = codes.next();
        if codes.any(|code| Some(code) != first) {
            return Err(RequestError::invalid(
                "send only one code for each MFA method",
            ));
        }
        Ok(first)
    }
}
