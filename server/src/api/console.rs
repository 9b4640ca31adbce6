//! Serves the web console's files, which are built in `ui/` and embedded in the binary. They are
//! public and need no state, so a sealed or uninitialized node serves them too.

use std::{io::Write, sync::OnceLock};

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use tonic::{Code, body::Body};

/// The console's path. It is also the `method` of its requests in metrics and logs.
pub const ROOT: &str = "/ui/";

/// The page may load only the files below and call only this server, and no string can become markup
/// or code.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

const SECURITY_HEADERS: [(&str, &str); 5] = [
    ("content-security-policy", CONTENT_SECURITY_POLICY),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

/// The page of every view. `no-store` keeps a page that showed secrets out of the browser's
/// back-forward cache.
static INDEX: Asset = Asset::new(
    "text/html; charset=utf-8",
    "no-store",
    include_bytes!("../../../ui/dist/index.html"),
);
static SCRIPT: Asset = Asset::new(
    "text/javascript; charset=utf-8",
    "no-cache",
    include_bytes!("../../../ui/dist/app.js"),
);
static STYLES: Asset = Asset::new(
    "text/css; charset=utf-8",
    "no-cache",
    include_bytes!("../../../ui/dist/app.css"),
);
static ICON: Asset = Asset::new(
    "image/svg+xml",
    "no-cache",
    include_bytes!("../../../ui/dist/icon.svg"),
);

/// An embedded file. Its ETag and its compressed form are computed on first use.
struct Asset {
    content_type: &'static str,
    cache_control: &'static str,
    content: &'static [u8],
    etag: OnceLock<String>,
    gzipped: OnceLock<Option<Vec<u8>>>,
}

impl Asset {
    const fn new(
        content_type: &'static str,
        cache_control: &'static str,
        content: &'static [u8],
    ) -> Self {
        Self {
            content_type,
            cache_control,
            content,
            etag: OnceLock::new(),
            gzipped: OnceLock::new(),
        }
    }

    /// Returns the quoted entity tag. It is sent as a weak one, because both encodings share it.
    fn etag(&self) -> &str {
        let hash = || format!("\"{}\"", hex::encode(digest(&SHA256, self.content)));
        self.etag.get_or_init(hash)
    }

    fn gzipped(&self) -> Option<&[u8]> {
        let compress = || {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
            encoder.write_all(self.content).ok()?;
            encoder.finish().ok()
        };
        self.gzipped.get_or_init(compress).as_deref()
    }

    fn respond(&'static self, request: &Request<Body>) -> Response<Body> {
        let is_current = |tag: &str| tag == "*" || tag.trim_start_matches("W/") == self.etag();

        let mut response = Response::new(Body::empty());
        let headers = response.headers_mut();
        set(headers, header::CACHE_CONTROL, self.cache_control);
        set(headers, header::ETAG, &format!("W/{}", self.etag()));
        set(headers, header::VARY, "accept-encoding");

        if entries(request.headers(), header::IF_NONE_MATCH).any(is_current) {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            return response;
        }

        let gzipped = accepts_gzip(request.headers())
            .then(|| self.gzipped())
            .flatten();
        if gzipped.is_some() {
            set(headers, header::CONTENT_ENCODING, "gzip");
        }

        let content = gzipped.unwrap_or(self.content);
        set(headers, header::CONTENT_TYPE, self.content_type);
        headers.insert(header::CONTENT_LENGTH, content.len().into());
        if request.method() == Method::GET {
            *response.body_mut() = Body::new(Full::new(Bytes::from_static(content)));
        }

        response
    }
}

/// Returns whether the console responds to requests for this path.
pub fn serves(path: &str) -> bool {
    matches!(path, "/" | "/ui") || path.starts_with(ROOT)
}

/// Responds to a request for a path that the console [`serves`].
pub(super) fn respond(request: &Request<Body>) -> Response<Body> {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    let mut response = match request.uri().path().strip_prefix(ROOT) {
        _ if !is_read => empty(StatusCode::METHOD_NOT_ALLOWED, header::ALLOW, "GET, HEAD"),
        None => redirect_to_root(request.uri().query()),
        Some("app.js") => SCRIPT.respond(request),
        Some("app.css") => STYLES.respond(request),
        Some("icon.svg") => ICON.respond(request),
        // The script chooses the view by the path.
        Some(_) => INDEX.respond(request),
    };

    for (name, value) in SECURITY_HEADERS {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    let code = if is_read {
        Code::Ok
    } else {
        Code::Unimplemented
    };
    response.extensions_mut().insert(code);

    response
}

/// Keeps the query, which may select a namespace.
fn redirect_to_root(query: Option<&str>) -> Response<Body> {
    let location = query.map_or_else(|| ROOT.to_owned(), |query| format!("{ROOT}?{query}"));
    empty(StatusCode::TEMPORARY_REDIRECT, header::LOCATION, &location)
}

fn empty(status: StatusCode, name: HeaderName, value: &str) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = status;
    set(response.headers_mut(), name, value);
    response
}

fn set(headers: &mut HeaderMap, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}

/// Returns the comma-separated entries of a header.
fn entries(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    headers
        .get_all(name)
        .into_iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .map(str::trim)
}

fn accepts_gzip(headers: &HeaderMap) -> bool {
    entries(headers, header::ACCEPT_ENCODING).any(|entry| {
        let (coding, weight) = entry.split_once(';').unwrap_or((entry, "q=1"));
        let weight = weight.trim().strip_prefix("q=");
        let weight = weight.and_then(|weight| weight.parse::<f32>().ok());
        coding.trim().eq_ignore_ascii_case("gzip") && weight.is_some_and(|weight| weight > 0.0)
    })
}
