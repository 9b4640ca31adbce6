//! Builds the metadata of calls and streams.

use std::{sync::Arc, time::Duration};

use tenure_proto::{MFA_HEADER, RETRY_HEADER};
use tonic::{
    Status,
    metadata::{MetadataMap, MetadataValue},
};

use super::{Client, VAULT_REQUEST_HEADER};
use crate::{
    error::{Applied, Error},
    limits::DEADLINE_MS,
    secret::Secret,
    wire::authorization,
};

/// A header that controls whether a node waits for an active node. With "false", the node fails
/// immediately. With "election", it waits only while it can reach a quorum.
const WAIT_FOR_READY: &str = "x-tenure-wait-for-ready";

impl Client {
    /// Adds the metadata that every call carries.
    ///
    /// By default, a node waits until the cluster has an active node, which is futile if the node
    /// is itself partitioned. A client with several addresses therefore asks the node to fail fast.
    /// A client that keeps retrying at a single address asks the node to wait only for the duration
    /// of an election.
    pub(super) fn add_common_metadata(&self, metadata: &mut MetadataMap) {
        metadata.insert(VAULT_REQUEST_HEADER, MetadataValue::from_static("true"));
        self.settings.namespace.add_metadata(metadata);

        let window = self.settings.retry_window;
        if self.nodes.len() > 1 {
            metadata.insert(WAIT_FOR_READY, MetadataValue::from_static("false"));
        } else if window.is_none_or(|window| window >= Duration::from_millis(DEADLINE_MS)) {
            metadata.insert(WAIT_FOR_READY, MetadataValue::from_static("election"));
        }
    }

    pub(super) fn request<Q>(
        &self,
        message: Q,
        token: Option<&Secret>,
        attempt_timeout: Duration,
    ) -> Result<tonic::Request<Q>, Error> {
        let mut request = tonic::Request::new(message);
        request.set_timeout(attempt_timeout);
        self.add_common_metadata(request.metadata_mut());
        if let Some(token) = token {
            request
                .metadata_mut()
                .insert("authorization", authorization(token)?);
        }
        if let Some(wrapping) = &self.settings.wrapping {
            wrapping.add_metadata(request.metadata_mut());
        }
        for code in &self.settings.mfa_codes {
            request.metadata_mut().append(MFA_HEADER, code.clone());
        }
        Ok(request)
    }

    pub(super) fn stream_metadata(&self) -> StreamMetadata {
        let mut metadata = MetadataMap::new();
        self.add_common_metadata(&mut metadata);
        StreamMetadata(self.token(), metadata)
    }
}

/// Marks an attempt that follows an unknown outcome. A revocation that finds nothing then does not warn.
pub(super) fn mark_retry(metadata: &mut MetadataMap, last_failure: Option<&Error>) {
    if last_failure.is_some_and(|error| error.applied() == Applied::Maybe) {
        metadata.insert(RETRY_HEADER, MetadataValue::from_static("true"));
    }
}

/// Adds the token and the common metadata to the request that opens a stream.
pub(crate) struct StreamMetadata(Option<Arc<Secret>>, MetadataMap);

impl StreamMetadata {
    pub(crate) fn request<Q>(self, message: Q) -> Result<tonic::Request<Q>, Status> {
        let mut request = tonic::Request::new(message);
        *request.metadata_mut() = self.1;
        if let Some(token) = &self.0 {
            // The token was already validated when it was set.
            let value = authorization(token)
                .map_err(|_| Status::invalid_argument("the token is not a valid header value"))?;
            request.metadata_mut().insert("authorization", value);
        }
        Ok(request)
    }
}
