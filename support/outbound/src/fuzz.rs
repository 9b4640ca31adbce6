//! Entry points into private parsers, for the targets in `tests/fuzz`.
//! Nothing else may call them.

use tenure_url::HttpUrl;

use crate::{aws::keys::files, proxy::proxy_for};

/// Returns whether a request would use the proxy, or `None` if the proxy's URL is invalid.
pub fn uses_proxy(url: &HttpUrl, proxy: &str, no_proxy: &str) -> Option<bool> {
    let env = |name: &str| match name {
        "HTTP_PROXY" | "HTTPS_PROXY" => Some(proxy.to_owned()),
        "NO_PROXY" => Some(no_proxy.to_owned()),
        _ => None,
    };

    Some(proxy_for(url, env).ok()?.is_some())
}

/// Returns the default profile's access key ID in an AWS credentials file.
pub fn default_access_key(file: &str) -> Option<String> {
    let section = files::section(file, "default")?;
    Some(section.get("aws_access_key_id")?.as_str().to_owned())
}
