//! Moves the namespaces at the start of a call's path into its request.

use tenure_proto::{Rpc, v1};
use tonic::Request;

use crate::{
    api::http::has_own_route,
    pipeline::{AnyCall, ExpectedMount, Pipeline},
};

/// Returns the request with a local path.
pub(super) fn enter(
    pipeline: &Pipeline,
    request: Request<Box<dyn AnyCall>>,
) -> Request<Box<dyn AnyCall>> {
    let (metadata, extensions, mut call) = request.into_parts();
    let mut head = Request::from_parts(metadata, extensions, ());
    let is_help = call.kind().method == v1::GetPathHelpRequest::METHOD;

    if let Some(path) = call.routed_path_mut() {
        let local =
            pipeline.enter_namespace(&mut head, path, |local| is_help || has_own_route(local));
        let prefix_bytes = path.len() - local.len();

        path.drain(..prefix_bytes);
        if let Some(mount) = head.extensions_mut().get_mut::<ExpectedMount>() {
            // The mount is a prefix of the path. Nothing remains of one that is a namespace.
            mount
                .path
                .drain(..mount.path.floor_char_boundary(prefix_bytes));
        }
    }

    head.map(|()| call)
}
