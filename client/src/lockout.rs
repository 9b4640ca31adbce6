//! Remembers rejected logins, so that a session does not lock out its user or AppRole by sending
//! them again. It stores keyed hashes, never the credentials.

use std::{
    collections::HashSet,
    hash::{BuildHasher, Hash, RandomState},
    sync::{Mutex, MutexGuard, PoisonError},
};

use crate::error::Error;

/// The fields of the logins that have a lockout, as they appear in JSON.
const LOCKOUT_FIELDS: [&str; 2] = ["\"role_id\"", "\"password\""];

/// Returns whether the JSON body of a generic login is for AppRole, userpass or LDAP.
pub(crate) fn has_lockout(data: &[u8]) -> bool {
    let data = str::from_utf8(data).unwrap_or_default();
    LOCKOUT_FIELDS.iter().any(|field| data.contains(field))
}

#[derive(Default)]
pub(crate) struct RejectedLogins {
    key: RandomState,
    /// The hashes of the rejected requests, and the last rejection.
    rejected: Mutex<(HashSet<u64>, Option<Error>)>,
}

impl RejectedLogins {
    /// Fails with the server's error if it has rejected this request.
    pub(crate) fn check(&self, request: &(impl Hash + ?Sized)) -> Result<(), Error> {
        match &*self.rejected() {
            (hashes, Some(error)) if hashes.contains(&self.key.hash_one(request)) => {
                Err(error.clone())
            }
            _ => Ok(()),
        }
    }

    /// Remembers the request if `error` rejects its credentials.
    pub(crate) fn record(&self, request: &(impl Hash + ?Sized), error: &Error) {
        if error.reason() == Some("WRONG_CREDENTIALS") {
            let (hashes, last) = &mut *self.rejected();
            hashes.insert(self.key.hash_one(request));
            *last = Some(error.clone());
        }
    }

    fn rejected(&self) -> MutexGuard<'_, (HashSet<u64>, Option<Error>)> {
        self.rejected.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_wrong_credentials_are_remembered() {
        let logins = RejectedLogins::default();
        let wrong = Error::from_reason("WRONG_CREDENTIALS", "no");
        logins.record(b"spent", &wrong);
        logins.record(b"mistyped", &wrong);
        logins.record(b"locked", &Error::from_reason("PERMISSION_DENIED", "no"));
        for request in ["spent", "mistyped"] {
            let error = logins.check(request.as_bytes()).unwrap_err();
            assert_eq!(error.reason(), Some("WRONG_CREDENTIALS"));
        }
        assert!(logins.check(b"locked").is_ok() && logins.check(b"new").is_ok());
    }

    #[test]
    fn only_approle_and_userpass_have_a_lockout() {
        assert!(has_lockout(br#"{"role_id": "a"}"#) && has_lockout(br#"{"password": "a"}"#));
        assert!(!has_lockout(br#"{"role": "a", "jwt": "b"}"#));
    }
}
