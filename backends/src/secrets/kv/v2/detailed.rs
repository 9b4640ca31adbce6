//! The `detailed-metadata/` endpoint: a list that includes each secret's metadata. It shows only what
//! the caller may list and read under `metadata/`, because older policies do not mention this route.

use tenure_core::{
    mount::UseSecrets,
    names::NamePath,
    policy::Operation,
    request_error::RequestError,
    token::{Authorizer, TokenError},
    types::Path,
};

use super::{VersionedSecret, metadata};
use crate::{
    backend::Reply,
    limits::{KV_DETAILS_PAGE_BYTES, KV_DETAILS_STEP_ROWS},
    request::{Page, Request, Scope},
    secrets::kv::list_page,
};

/// Lists one page of the names under a prefix. The details of a directory, or of a secret whose metadata
/// the caller cannot read, are an empty object. The page is filled in small steps, so that large
/// metadata ends it early.
pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let context = request.context;
    let caller = request.caller.ok_or(TokenError::InvalidToken)?;
    let directory = [
        &[request.mount.path.as_str(), "metadata"],
        request.segments("path"),
    ]
    .concat()
    .join("/");

    let authorizer = Authorizer::new(context, caller)?;
    let authorize = |operation, path: &str| -> Result<(), RequestError> {
        let path =
            Path::parse_logical(path).map_err(|error| RequestError::argument("path", error))?;
        authorizer.authorize(
            UseSecrets {
                operation,
                path,
                root_protected: false,
            },
            &(),
        )?;
        Ok(())
    };
    authorize(Operation::List, &directory)?;

    let acl = caller.entry().acl(context)?;
    let rules = acl.list_rules(context, &directory)?;
    let is_visible = |name: &String| rules.as_ref().is_none_or(|rules| rules.is_visible(name));

    let mut reply = Reply {
        next_page: request.page.after.to_owned(),
        ..Reply::default()
    };
    let mut rows_left = request.page.limit;
    let mut bytes = 0;
    loop {
        let step = Page {
            after: &reply.next_page,
            limit: rows_left.min(KV_DETAILS_STEP_ROWS),
        };
        rows_left -= step.limit;
        let names = list_page(&request.scope, step)?;

        for name in names.keys.into_iter().filter(is_visible) {
            let is_readable = !name.ends_with('/')
                && authorize(Operation::Read, &format!("{directory}/{name}")).is_ok();
            let details = if is_readable {
                details(&request.scope, &name)?
            } else {
                None
            };
            let details = details.unwrap_or_else(|| "{}".to_owned());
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
fn details(scope: &Scope<'_>, name: &str) -> Result<Option<String>, RequestError> {
    let segments = [scope.segments("path"), &[name]].concat();
    let path = NamePath::new(scope.context.view.barrier(), scope.mount.id, &segments);
    let secret = VersionedSecret::load_by_key(scope, path.key())?;
    Ok(secret.map(|secret| metadata::to_json(&secret)))
}
