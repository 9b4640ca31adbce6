//! Response wrapping. A wrapped response is stored behind a single-use token, and is returned to
//! the first client that presents the token.

use std::{
    fmt,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use prost::{Message, bytes::Bytes};
use tenure_proto::v1;
use tonic::{Response, metadata::MetadataMap};

use crate::{call::Client, error::Error, secret::Secret};

/// The request metadata that enables wrapping, with the TTL in seconds.
const WRAP_TTL: &str = "x-vault-wrap-ttl";
/// The response metadata that carries the `WrapInfo`.
const WRAP_INFO: &str = "tenure-wrap-info-bin";
/// The logical path for unwrapping.
const UNWRAP: &str = "sys/wrapping/unwrap";

/// The wrapping TTL of a client, and the `WrapInfo` of its last response.
pub(crate) struct Wrapping {
    ttl: Duration,
    info: Mutex<Option<v1::WrapInfo>>,
}

impl fmt::Debug for Wrapping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wrapping")
            .field("ttl", &self.ttl)
            .finish_non_exhaustive()
    }
}

impl Wrapping {
    /// Adds the metadata that requests wrapping.
    pub(crate) fn add_metadata(&self, metadata: &mut MetadataMap) {
        // A TTL of zero would disable wrapping, so round up to one second.
        metadata.insert(WRAP_TTL, self.ttl.as_secs().max(1).into());
    }

    /// Stores the `WrapInfo` from a response's metadata, and returns whether there was one.
    pub(crate) fn record_wrap_info(&self, metadata: &MetadataMap) -> Result<bool, Error> {
        let Some(info) = metadata.get_bin(WRAP_INFO) else {
            return Ok(false);
        };
        let bytes = info.to_bytes().ok();
        let info = bytes.and_then(|bytes| v1::WrapInfo::decode(bytes).ok());
        let info = info.ok_or_else(|| {
            Error::protocol("failed to decode the response's wrapping information")
        })?;
        *self.info.lock().unwrap_or_else(PoisonError::into_inner) = Some(info);
        Ok(true)
    }
}

/// Replaces the empty message of a wrapped response with an error, so that it cannot pass for a result.
/// A rewrap has both the metadata and a message.
pub(crate) fn unless_wrapped(response: Response<Bytes>) -> Response<Result<Bytes, Error>> {
    let is_wrapped = response.metadata().contains_key(WRAP_INFO);
    response.map(|message| {
        if is_wrapped && message.is_empty() {
            return Err(Error::protocol(format!(
                "the response is wrapped, but this client did not request wrapping; check whether \
                 a proxy adds the {WRAP_TTL} header"
            )));
        }
        Ok(message)
    })
}

impl Client {
    /// Makes a call with a wrapped response, and returns its wrapping token, which is valid for
    /// `ttl`. `call` must use the client that it receives.
    ///
    /// # Errors
    /// Fails if the call fails or has no response to wrap. In the latter case, the call may have
    /// been applied.
    pub async fn wrap<A>(
        &self,
        ttl: Duration,
        call: impl AsyncFnOnce(Client) -> Result<A, Error>,
    ) -> Result<v1::WrapInfo, Error> {
        let client = self.with_wrapping(ttl);
        let result = call(client.clone()).await;
        match client.take_wrap_info() {
            Some(info) => Ok(info),
            None => Err(result
                .err()
                .unwrap_or_else(|| Error::protocol("the server returned no response to wrap"))),
        }
    }

    /// Returns a copy of the client whose responses are wrapped. Each wrapped call returns an error
    /// of kind [`ErrorKind::Wrapped`](crate::ErrorKind::Wrapped), after which
    /// [`Client::take_wrap_info`] returns the wrapping token.
    pub fn with_wrapping(&self, ttl: Duration) -> Client {
        let mut client = self.clone();
        client.settings.wrapping = Some(Arc::new(Wrapping {
            ttl,
            info: Mutex::default(),
        }));
        client
    }

    /// Returns a copy of the client whose responses are not wrapped.
    pub fn without_wrapping(&self) -> Client {
        let mut client = self.clone();
        client.settings.wrapping = None;
        client
    }

    /// Takes the wrapping token of the last response, if that was wrapped.
    pub fn take_wrap_info(&self) -> Option<v1::WrapInfo> {
        let wrapping = self.settings.wrapping.as_ref()?;
        let mut info = wrapping.info.lock().unwrap_or_else(PoisonError::into_inner);
        info.take()
    }

    /// Wraps a JSON object behind a token that is valid for `ttl`.
    pub async fn wrap_data(&self, ttl: Duration, data: Vec<u8>) -> Result<v1::WrapInfo, Error> {
        let request = v1::WrapRequest { data };
        self.wrap(ttl, async |client| client.invoke(request).await)
            .await
    }

    /// Returns a wrapping token's details without consuming it.
    pub async fn lookup_wrapped(&self, token: Secret) -> Result<v1::LookupWrappingResponse, Error> {
        // Authenticating with the wrapping token itself needs no permission.
        let client = self.without_wrapping().with_token(token)?;
        let request = v1::LookupWrappingRequest::default();
        client.invoke(request).await
    }

    /// Unwraps a response, which revokes the wrapping token. An attempt that may have succeeded is
    /// not retried.
    pub async fn open_wrapped(&self, token: Secret) -> Result<v1::WriteResponse, Error> {
        let request = v1::WriteRequest {
            path: UNWRAP.to_owned(),
            data: Vec::new(),
            request_id: String::new(),
        };
        // Authenticating with the wrapping token itself needs no permission.
        self.without_wrapping()
            .with_token(token)?
            .write(request)
            .await
    }
}
