//! Authorizes each request before any service sees it. Requests are denied by default: only
//! `JoinService` is open to keys outside the membership.

use std::{
    convert::Infallible,
    future::{Ready, ready},
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::future::Either;
use http::{Request, Response};
use http_body_util::BodyExt;
use prost::Message;
use tenure_proto::internal::{CommittedRemoval, FenceRequest, join_service_server};
use tonic::{
    Code, Status,
    body::Body,
    metadata::{AsciiMetadataValue, BinaryMetadataValue, MetadataMap},
};
use tower::{Layer, Service};

use super::{HEARTBEAT_HEADER, PeerCaller, PeerHandler, PeerIdentity, PeerKey};
use crate::{
    limits::FORMAT,
    peers::{CLUSTER_HEADER, FORMAT_HEADER, Peers},
};

/// Set on a rejection when the leader knows that the caller has been removed.
const REMOVED_HEADER: &str = "x-tenure-removed";
/// Set by any member whose committed membership lacks the caller.
const COMMITTED_REMOVAL_HEADER: &str = "x-tenure-committed-removal-bin";
/// Set on the rejection of a member that a recovery removed, once a fence is requested.
const FENCE_HEADER: &str = "x-tenure-fence-bin";

/// Returns the unverified fence notice that a rejection carries.
pub(crate) fn attached_fence(status: &Status) -> Option<FenceRequest> {
    Some(FenceRequest {
        notice: status.metadata().get_bin(FENCE_HEADER)?.to_bytes().ok()?,
        ..FenceRequest::default()
    })
}

/// Returns whether `status` is a leader's report that this node was removed.
pub(crate) fn reports_removal(status: &Status) -> bool {
    status.code() == Code::PermissionDenied && status.metadata().contains_key(REMOVED_HEADER)
}

/// Returns the committed membership that a rejection refers to, if it names one.
pub(crate) fn committed_removal(status: &Status) -> Option<CommittedRemoval> {
    let encoded = status.metadata().get_bin(COMMITTED_REMOVAL_HEADER)?;
    CommittedRemoval::decode(encoded.to_bytes().ok()?).ok()
}

/// Puts a [`Guard`] in front of all services of the peer port.
#[derive(Clone)]
pub(super) struct GuardLayer {
    peers: Peers,
    handler: Arc<dyn PeerHandler>,
}

impl GuardLayer {
    pub(super) fn new(peers: Peers, handler: Arc<dyn PeerHandler>) -> Self {
        Self { peers, handler }
    }
}

impl<S> Layer<S> for GuardLayer {
    type Service = Guard<S>;

    fn layer(&self, inner: S) -> Guard<S> {
        Guard {
            inner,
            layer: self.clone(),
        }
    }
}

#[derive(Clone)]
pub(super) struct Guard<S> {
    inner: S,
    layer: GuardLayer,
}

impl<S> Service<Request<Body>> for Guard<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<Ready<Result<Response<Body>, Infallible>>, S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        match self.layer.check(&request) {
            Ok((key, identity)) => {
                request.extensions_mut().insert(key);
                if let Some(identity) = identity {
                    request.extensions_mut().insert(identity);
                }
                Either::Right(self.inner.call(self.layer.count_replication(request)))
            }
            Err(status) => Either::Left(ready(Ok(status.into_http()))),
        }
    }
}

impl GuardLayer {
    /// Counts log and snapshot bytes as they arrive, so that the leader can tell a slow transfer
    /// from a stalled one.
    fn count_replication(&self, request: Request<Body>) -> Request<Body> {
        let method = request.uri().path().rsplit('/').next();
        let replicates = matches!(method, Some("Append" | "InstallSnapshot"));
        if !replicates || request.headers().contains_key(HEARTBEAT_HEADER) {
            return request;
        }
        let peers = self.peers.clone();
        request.map(|body| {
            Body::new(body.map_frame(move |frame| {
                let bytes = frame.data_ref().map_or(0, |data| data.len());
                peers.progress().add_received(bytes);
                frame
            }))
        })
    }

    fn check(&self, request: &Request<Body>) -> Result<(PeerKey, Option<PeerIdentity>), Status> {
        let Some(PeerCaller { key, .. }) = request.extensions().get::<PeerCaller>() else {
            return Err(Status::unauthenticated(
                "the connection has no authenticated key",
            ));
        };

        let headers = MetadataMap::from_headers(request.headers().clone());
        check_format(&headers)?;

        let identity = self
            .peers
            .member_by_key(&key.0)
            .map(|node_id| PeerIdentity { node_id });
        if is_join(request.uri().path()) {
            return Ok((key.clone(), identity));
        }

        if self.handler.is_fenced() {
            return Err(Status::unavailable(
                "the target node is fenced, because a recovered cluster has replaced its cluster",
            ));
        }
        if identity.is_none() {
            self.peers.record_rejection();
            return Err(self.reject_non_member(key, &headers));
        }
        self.check_cluster(&headers)?;
        Ok((key.clone(), identity))
    }

    /// Returns the error for a non-member. On the leader, the error also carries the removal
    /// header: a node that was removed while it was down cannot learn of that from its own log. A
    /// caller without the cluster ID was never a member and does not get the header.
    fn reject_non_member(&self, key: &PeerKey, headers: &MetadataMap) -> Status {
        // The leader starts replicating to a new node before that node has its join response. The
        // leader logs this error, so it must not suggest that a key is wrong.
        let message = match self.handler.cluster_id() {
            None => "the target node has not joined a cluster yet; this is normal during a join",
            Some(_) => "the caller's key is not in the cluster membership known to the target node",
        };
        let mut status = Status::permission_denied(message);
        if self.check_cluster(headers).is_ok() {
            if self.handler.leads_quorum() {
                let yes = AsciiMetadataValue::from_static("yes");
                status.metadata_mut().insert(REMOVED_HEADER, yes);
            }

            if let Some(removal) = self.handler.committed_removal(&key.0) {
                let encoded = BinaryMetadataValue::from_bytes(&removal.encode_to_vec());
                status
                    .metadata_mut()
                    .insert_bin(COMMITTED_REMOVAL_HEADER, encoded);
            }
        }

        if let Some(notice) = self.handler.fence_notice(&key.0) {
            let notice = BinaryMetadataValue::from_bytes(&notice);
            status.metadata_mut().insert_bin(FENCE_HEADER, notice);
        }

        status
    }

    fn check_cluster(&self, headers: &MetadataMap) -> Result<(), Status> {
        let Some(own_id) = self.handler.cluster_id() else {
            return Err(Status::unavailable(
                "this node does not belong to a cluster yet",
            ));
        };
        let caller_id = headers
            .get_bin(CLUSTER_HEADER)
            .and_then(|value| value.to_bytes().ok());
        match caller_id {
            Some(caller_id) if caller_id.as_ref() == own_id.as_slice() => Ok(()),
            Some(_) => Err(Status::failed_precondition(
                "the caller belongs to another cluster",
            )),
            None => Err(Status::failed_precondition("the request has no cluster ID")),
        }
    }
}

fn is_join(path: &str) -> bool {
    path.strip_prefix('/')
        .and_then(|path| path.strip_prefix(join_service_server::SERVICE_NAME))
        .is_some_and(|method| method.starts_with('/'))
}

fn check_format(headers: &MetadataMap) -> Result<(), Status> {
    let format = headers
        .get(FORMAT_HEADER)
        .and_then(|value| value.to_str().ok())
        .and_then(|value| value.parse::<u32>().ok());
    match format {
        Some(format) if (1..=FORMAT).contains(&format) => Ok(()),
        Some(format) => Err(Status::failed_precondition(format!(
            "the caller uses peer protocol version {format}, but this node supports 1 to \
             {FORMAT}: upgrade the older of the two"
        ))),
        None => Err(Status::failed_precondition(
            "the request has no peer protocol version",
        )),
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn only_the_join_service_is_open_to_non_members() {
        for open in [
            "/tenure.internal.v1.JoinService/Join",
            "/tenure.internal.v1.JoinService/Challenge",
        ] {
            assert!(is_join(open), "{open}");
        }
        for closed in [
            "/tenure.internal.v1.RaftService/Append",
            "/tenure.internal.v1.JoinServiceX/Join",
            "/tenure.internal.v1.JoinService",
            "tenure.internal.v1.JoinService/Join",
            "//tenure.internal.v1.JoinService/Join",
            "/x/tenure.internal.v1.JoinService/Join",
            "/tenure.internal.v1.joinservice/Join",
            "",
        ] {
            assert!(!is_join(closed), "{closed}");
        }
    }

    #[test]
    fn newer_or_missing_format_is_rejected() {
        let check = |format: Option<&'static str>| {
            let mut headers = MetadataMap::new();
            if let Some(format) = format {
                headers.insert(FORMAT_HEADER, format.parse().unwrap());
            }
            check_format(&headers)
        };
        check(Some("1")).unwrap();
        let newer = check(Some("2")).unwrap_err();
        assert_eq!(newer.code(), Code::FailedPrecondition);
        assert!(newer.message().contains("upgrade"), "{newer}");
        for bad in [None, Some("0"), Some(""), Some("-1"), Some("99999999999")] {
            assert!(check(bad).is_err(), "{bad:?}");
        }
    }
}
