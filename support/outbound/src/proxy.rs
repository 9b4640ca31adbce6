//! Selects the proxy for a URL from `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`.

use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use tenure_url::HttpUrl;

/// Returns the proxy for `url`, or `None` for a direct connection. `env` reads the environment.
///
/// # Errors
/// The proxy's URL is not supported. The message does not quote it, as it may hold a password.
pub(crate) fn proxy_for(
    url: &HttpUrl,
    env: impl Fn(&str) -> Option<String>,
) -> Result<Option<Intercept>, String> {
    let read = |name: &str| {
        [name, &name.to_ascii_lowercase()]
            .map(&env)
            .into_iter()
            .flatten()
            .find(|value| !value.is_empty())
    };

    let variable = if url.is_tls() {
        "HTTPS_PROXY"
    } else {
        "HTTP_PROXY"
    };
    let Some(proxy) = read(variable).filter(|_| !url.is_loopback()) else {
        return Ok(None);
    };

    let no_proxy = read("NO_PROXY").unwrap_or_default();
    let port = format!(":{}", url.port());
    // Go, and therefore Vault, also accepts `*.domain` and `host:port`, and applies `*` to IP
    // addresses.
    let exceptions = no_proxy.split(',').map(str::trim).map(|entry| match entry {
        "*" => "*,0.0.0.0/0,::/0",
        entry => entry
            .strip_suffix(&port)
            .unwrap_or(entry)
            .trim_matches(['*', '[', ']']),
    });
    let exceptions = exceptions.collect::<Vec<_>>().join(",");

    // Use a placeholder, because the matcher treats an invalid proxy like an exception.
    let matcher = Matcher::builder().all("proxy").no(exceptions).build_lossy();
    if matcher.intercept(url.uri()).is_none() {
        return Ok(None);
    }

    match Matcher::builder()
        .all(escape_credentials(proxy.trim()))
        .build_lossy()
        .intercept(url.uri())
    {
        Some(proxy) if proxy.uri().scheme_str() == Some("http") => Ok(Some(proxy)),
        _ => Err(format!(
            "{variable} must have the form http://[user:password@]host:port; TLS and SOCKS \
             proxies are not supported"
        )),
    }
}

/// Percent-encodes the URL delimiters in a proxy's credentials. Otherwise, part of a password
/// would be taken for the host, which appears in error messages.
fn escape_credentials(proxy: &str) -> String {
    let (scheme, rest) = proxy.split_once("://").unwrap_or(("http", proxy));
    let Some((credentials, host)) = rest.rsplit_once('@') else {
        return proxy.to_owned();
    };
    let credentials = credentials
        .replace('@', "%40")
        .replace('/', "%2F")
        .replace('?', "%3F")
        .replace('#', "%23");
    format!("{scheme}://{credentials}@{host}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxy(url: &str, env: &[(&str, &str)]) -> Result<Option<String>, String> {
        let env = |name: &str| Some(env.iter().find(|(key, _)| *key == name)?.1.to_owned());
        let proxy = proxy_for(&HttpUrl::parse(url).unwrap(), env)?;
        Ok(proxy.map(|proxy| proxy.uri().to_string()))
    }

    #[test]
    fn the_scheme_selects_the_variable() {
        let env = [
            ("HTTPS_PROXY", ""),
            ("https_proxy", "a:1"),
            ("HTTP_PROXY", "http://u:p@b:2"),
        ];
        assert_eq!(
            proxy("https://x.test", &env).unwrap().unwrap(),
            "http://a:1/"
        );
        assert_eq!(
            proxy("http://x.test", &env).unwrap().unwrap(),
            "http://b:2/"
        );
        assert_eq!(proxy("https://x.test", &env[2..]), Ok(None));
    }

    #[test]
    fn loopback_and_exceptions_are_not_proxied() {
        for (url, no_proxy, is_proxied) in [
            ("https://localhost", "", false),
            ("https://127.0.0.2", "", false),
            ("https://[::1]", "", false),
            ("https://a.x.test", "y.test, x.test", false),
            ("https://a.x.test", "*.x.test", false),
            ("https://ax.test", "x.test", true),
            ("https://x.test", "x.test:443", false),
            ("https://x.test:1", "x.test:443", true),
            ("https://10.1.2.3", "10.0.0.0/8", false),
            ("https://10.1.2.3", "*", false),
        ] {
            let found = proxy(url, &[("HTTPS_PROXY", "p:1"), ("no_proxy", no_proxy)]);
            assert_eq!(found.unwrap().is_some(), is_proxied, "{url} {no_proxy}");
        }
    }

    #[test]
    fn a_password_may_contain_url_delimiters() {
        let url = HttpUrl::parse("https://x.test").unwrap();
        for value in ["http://u:@/?#@p:1", "u:%40/?#@p:1/"] {
            let env = |name: &str| (name == "HTTPS_PROXY").then(|| value.to_owned());
            let proxy = proxy_for(&url, env).unwrap().unwrap();
            assert_eq!(proxy.uri().to_string(), "http://p:1/");
            assert_eq!(proxy.basic_auth().unwrap(), "Basic dTpALz8j");
        }
    }

    #[test]
    fn an_unusable_proxy_is_not_bypassed() {
        for value in [
            "socks5://u:canary@p:1",
            "https://p:1",
            "http://u:canary word@p",
        ] {
            let error = proxy("https://x.test", &[("HTTPS_PROXY", value)]).unwrap_err();
            assert!(error.starts_with("HTTPS_PROXY") && !error.contains("canary"));
        }
    }
}
