//! The `detailed-metadata/` endpoint: a list that includes each secret's metadata.

use tenure_core::{names::NamePath, request_error::RequestError};

use super::{VersionedSecret, metadata};
use crate::{
    backend::Reply,
    limits::{KV_DETAILS_PAGE_BYTES, KV_DETAILS_STEP_ROWS},
    request::{Page, Request, Scope},
    secrets::kv::list_page,
};

/// Lists one page of the names under a prefix. A directory's details are an empty object. The page
/// is filled in small steps, so that large metadata ends it early.
pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut reply = Reply {
        next_page: request.page.after.to_owned(),
        ..Reply::default()
    };
    let (mut rows_left, mut bytes) = (request.page.limit, 0);
    loop {
        let step = Page {
            after: &reply.next_page,
            limit: rows_left.min(KV_DETAILS_STEP_ROWS),
        };
        rows_left -= step.limit;
        let names = list_page(&request.scope, step)?;
        for name in names.keys {
            let details = details(&request.scope, &name)?;
            bytes += details.len();
            reply.key_info.insert(name.clone(), details);
            reply.keys.push(name);
        }
        reply.next_page = names.next_page;
        if reply.next_page.is_empty() || rows_left == 0 || bytes >= KV_DETAILS_PAGE_BYTES {
            return Ok(reply);
        }
    }
}

/// Returns the metadata of a name in the request's directory.
fn details(scope: &Scope<'_>, name: &str) -> Result<String, RequestError> {
    let mut secret = None;
    if !name.ends_with('/') {
        let mut segments: Vec<&str> = scope.segments("path").to_vec();
        segments.push(name);
        let path = NamePath::new(scope.context.view.barrier(), scope.mount.id, &segments);
        secret = VersionedSecret::load_by_key(scope, path.key())?;
    }
    Ok(secret.map_or_else(|| "{}".to_owned(), |secret| metadata::to_json(&secret)))
}
