//! Vault's response envelope. JSON and YAML output use the same keys, so that existing scripts
//! work.

use serde::Serialize;
use serde_json::Value;

/// The top-level object of a Vault response.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Envelope<D, A> {
    request_id: String,
    lease_id: String,
    renewable: bool,
    lease_duration: i64,
    data: Option<D>,
    wrap_info: Option<Value>,
    warnings: Option<Vec<String>>,
    auth: Option<A>,
}

impl<D, A> Envelope<D, A> {
    /// Sets the ID under which the server logged the request.
    pub(crate) fn with_request_id(mut self, id: Option<String>) -> Self {
        self.request_id = id.unwrap_or_default();
        self
    }

    fn empty() -> Self {
        Self {
            request_id: String::new(),
            lease_id: String::new(),
            renewable: false,
            lease_duration: 0,
            data: None,
            wrap_info: None,
            warnings: None,
            auth: None,
        }
    }
}

impl<D> Envelope<D, ()> {
    /// Sets the lease duration and the warnings.
    pub(crate) fn with_ttl_and_warnings(
        mut self,
        lease_duration: i64,
        warnings: &[String],
    ) -> Self {
        self.lease_duration = lease_duration;
        self.warnings = (!warnings.is_empty()).then(|| warnings.to_vec());
        self
    }

    /// Sets the lease ID, duration and renewability.
    pub(crate) fn with_lease(mut self, id: String, seconds: i64, renewable: bool) -> Self {
        (self.lease_id, self.lease_duration, self.renewable) = (id, seconds, renewable);
        self
    }

    /// Returns a response that has data.
    pub(crate) fn data(data: D) -> Self {
        Self {
            data: Some(data),
            ..Self::empty()
        }
    }
}

impl<A> Envelope<(), A> {
    /// Returns a response that issues a token.
    pub(crate) fn auth(auth: A, warnings: &[String]) -> Self {
        Self {
            auth: Some(auth),
            warnings: (!warnings.is_empty()).then(|| warnings.to_vec()),
            ..Self::empty()
        }
    }
}

impl Envelope<(), ()> {
    /// Returns a wrapped response, which has only the wrapping token's details.
    pub(crate) fn wrapped(info: Value, warnings: &[String]) -> Self {
        Self {
            wrap_info: Some(info),
            ..Self::warnings(warnings)
        }
    }

    /// Returns a response that has only warnings.
    pub(crate) fn warnings(warnings: &[String]) -> Self {
        Self::empty().with_ttl_and_warnings(0, warnings)
    }

    /// Returns a response that issues a lease.
    pub(crate) fn lease(
        lease_id: String,
        lease_duration: i64,
        renewable: bool,
        warnings: &[String],
    ) -> Self {
        Self {
            lease_id,
            lease_duration,
            renewable,
            warnings: (!warnings.is_empty()).then(|| warnings.to_vec()),
            ..Self::empty()
        }
    }
}
