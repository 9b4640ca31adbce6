//! Splits a PostgreSQL connection string into parameters, for the database engine and its driver.
//! Both of libpq's forms are supported: a URL, and `key=value` pairs.
//! Errors never quote the string, which may contain a password.

use percent_encoding::percent_decode;
use tenure_core::types::text;

/// A parameter and its value. The value is bytes because a password in a URL need not be UTF-8.
pub type Parameter = (String, Vec<u8>);

/// Returns the parameters in order. As in libpq, a later parameter replaces an earlier one of the
/// same name. The hosts of a URL become one `host` and one `port` parameter, each a comma-separated
/// list. `database`, which Vault's driver accepts, becomes `dbname`.
///
/// # Errors
/// The string is malformed.
pub fn parse(text: &str) -> Result<Vec<Parameter>, &'static str> {
    let text = text::trim(text);
    let mut parameters = match split_scheme(text) {
        Some((_, rest)) => parse_url(rest)?,
        None => parse_pairs(text)?,
    };
    for (name, _) in parameters.iter_mut().filter(|(name, _)| name == "database") {
        "dbname".clone_into(name);
    }
    Ok(parameters)
}

/// Splits a URL after `://`. Returns `None` for `key=value` pairs.
pub(crate) fn split_scheme(text: &str) -> Option<(&str, &str)> {
    let mut schemes = ["postgres://", "postgresql://"].into_iter();
    schemes.find_map(|scheme| Some((scheme, text.strip_prefix(scheme)?)))
}

/// Splits a URL without its scheme into the credentials and the rest. As in Vault, the credentials
/// can contain an unescaped `@`. A password can also contain `/` and `?`.
pub(crate) fn split_credentials(text: &str) -> Option<(&str, &str)> {
    let authority = text.split(['/', '?']).next().unwrap_or(text);
    let at = authority.rfind('@').or_else(|| text.find('@'))?;
    let credentials = text.get(..at)?;
    let rest = text.get(at + 1..)?;
    let query = credentials.split_once('?').map(|(_, query)| query);
    let is_in_parameter = query.is_some_and(|query| query.contains('='));
    (!is_in_parameter).then_some((credentials, rest))
}

fn parse_url(text: &str) -> Result<Vec<Parameter>, &'static str> {
    let mut parameters = Vec::new();
    let mut add = |key: &str, value: &str| {
        let key = percent_decode(key.as_bytes()).decode_utf8_lossy();
        parameters.push((key.into_owned(), percent_decode(value.as_bytes()).collect()));
    };

    let rest = match split_credentials(text) {
        Some((credentials, rest)) => {
            match credentials.split_once(':') {
                Some((user, password)) => {
                    add("user", user);
                    add("password", password);
                }
                None => add("user", credentials),
            }
            rest
        }
        None => text,
    };

    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (hosts, database) = rest.split_once('/').unwrap_or((rest, ""));

    let mut names = Vec::new();
    let mut ports = Vec::new();
    for host in hosts.split(',') {
        let (name, port) = match host.strip_prefix('[') {
            Some(bracketed) => match bracketed.split_once(']') {
                Some((name, "")) => (name, ""),
                Some((name, port)) => (name, port.strip_prefix(':').ok_or("invalid IPv6 host")?),
                None => return Err("invalid IPv6 host"),
            },
            None => host.split_once(':').unwrap_or((host, "")),
        };
        if !port.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err("invalid port");
        }
        names.push(name);
        ports.push(port);
    }

    if !hosts.is_empty() {
        add("host", &names.join(","));
        add("port", &ports.join(","));
    }
    if !database.is_empty() {
        add("dbname", database);
    }
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (key, value) = pair.split_once('=').ok_or("a parameter has no value")?;
        add(key, value);
    }

    Ok(parameters)
}

fn parse_pairs(text: &str) -> Result<Vec<Parameter>, &'static str> {
    let mut parameters = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let (key, after) = rest
            .split_once('=')
            .ok_or("expected a postgresql:// URL or key=value pairs")?;

        let after = after.trim_start();
        let quoted = after.strip_prefix('\'');
        let mut characters = quoted.unwrap_or(after).chars();
        let mut value = String::new();
        loop {
            match (characters.next(), quoted.is_some()) {
                (None, true) => return Err("a quoted value is not closed"),
                (None, false) | (Some('\''), true) => break,
                (Some(space), false) if space.is_whitespace() => break,
                (Some('\\'), _) => value.extend(characters.next()),
                (Some(other), _) => value.push(other),
            }
        }

        parameters.push((key.trim_end().to_owned(), value.into_bytes()));
        rest = characters.as_str().trim_start();
    }

    Ok(parameters)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> String {
        let pairs = parse(text).unwrap().into_iter();
        let pairs = pairs.map(|(key, value)| format!("{key}={}", String::from_utf8_lossy(&value)));
        pairs.collect::<Vec<_>>().join("|")
    }

    #[test]
    fn both_forms_are_parsed() {
        for (text, expected) in [
            (
                "postgres://u%40x:p:/?%20@a:1,[::1],[::2]:3/d%2F?k=v=w&",
                "user=u@x|password=p:/? |host=a,::1,::2|port=1,,3|dbname=d/|k=v=w",
            ),
            (
                "\u{feff}postgres://u@azure:p@h/d\r\n",
                "user=u@azure|password=p|host=h|port=|dbname=d",
            ),
            (
                "postgres://h:1/d?user=u@x",
                "host=h|port=1|dbname=d|user=u@x",
            ),
            ("postgresql:///d?host=%2Frun", "dbname=d|host=/run"),
            ("postgres:///d?database=e", "dbname=d|dbname=e"),
            ("host=h database=d", "host=h|dbname=d"),
            (r" a = 'b \' c'd=e\ f g='' ", "a=b ' c|d=e f|g="),
        ] {
            assert_eq!(parsed(text), expected);
        }
    }

    #[test]
    fn malformed_strings_are_rejected() {
        for text in [
            "a",
            "a='b",
            "postgres://[::1/d",
            "postgres://[::1]x",
            "postgres://h?k",
            "postgres://u:p?k=v@h",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
