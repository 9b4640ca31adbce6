//! The request of `KvService.Watch`, as rate limits and audit records see it. `streams::kv_watch`
//! authorizes and serves it.

use tenure_backends::WatchRequest;
use tenure_core::mount::UseSecrets;
use tenure_proto::v1;

use crate::{
    error::Error,
    pipeline::{Access, Call},
};

impl Call for v1::KvServiceWatchRequest {
    const ACCESS: Access = Access::Local;
    const IN_NAMESPACES: bool = true;
    type Action = UseSecrets;

    fn action(&self) -> Result<UseSecrets, Error> {
        Ok(kv_watch_request(self).action()?)
    }
}

/// Returns the secrets that a request names.
pub fn kv_watch_request(request: &v1::KvServiceWatchRequest) -> WatchRequest<'_> {
    WatchRequest {
        mount: &request.mount,
        path: &request.path,
        is_prefix: request.prefix,
    }
}
