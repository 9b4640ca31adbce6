//! Serves CRLs from the node's cache. A cached CRL is used only while every record that it was built
//! from is unchanged, so no writer has to invalidate it.

use tenure_core::request_error::RequestError;

use super::{
    crl::{self, CrlKind},
    entries::{Chunk, NewEntry},
};
use crate::request::Request;

/// The size from which a cached CRL is not copied or encoded on a thread that serves requests.
const LARGE_CRL_BYTES: usize = 256 << 10;

struct CachedCrl {
    der: Vec<u8>,
    /// When the CRL must be signed again, in Unix seconds.
    renewal_time: u64,
}

/// Returns an issuer's current CRL in DER.
pub(in crate::secrets::pki) fn fetch(
    request: &mut Request<'_>,
    issuer_id: &str,
    kind: CrlKind,
) -> Result<Vec<u8>, RequestError> {
    let view = request.context.view;
    let cache = &request.context.cache.responses;
    let name = format!("crl {issuer_id} {kind:?}");
    let key = (request.mount.id, name.as_str());

    let now = request.context.now.as_seconds();
    if let Some(cached) = cache.get::<CachedCrl>(view, key, |crl| now < crl.renewal_time)? {
        if cached.der.len() >= LARGE_CRL_BYTES {
            request.begin_slow_plan()?;
        }
        return Ok(cached.der.clone());
    }

    let mark = view.mark_reads();
    let (der, renewal_time) = crl::build(request, issuer_id, kind)?;

    if let Some(renewal_time) = renewal_time {
        // The entries were only peeked at, so that signing does not conflict with revocations.
        request.depend_on_all::<Chunk>();
        request.depend_on_all::<NewEntry>();

        let cached = CachedCrl {
            der: der.clone(),
            renewal_time,
        };
        cache.insert(view, mark, key, cached, der.len())?;
    }

    Ok(der)
}
