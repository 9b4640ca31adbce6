//! Splits a connection string into parameters. Both of libpq's forms are supported: a URL, and `key=value` pairs.
//! Errors never quote the string, which may contain a password.

use percent_encoding::percent_decode;

/// A parameter and its value. The value is bytes because a password in a URL need not be UTF-8.
pub(super) type Parameter = (String, Vec<u8>);

/// Returns the parameters in order. Each host of a URL becomes a `host` and a `port` parameter.
pub(super) fn parse(text: &str) -> Result<Vec<Parameter>, &'static str> {
    let mut schemes = ["postgres://", "postgresql://"].into_iter();
    match schemes.find_map(|scheme| text.strip_prefix(scheme)) {
        Some(rest) => parse_url(rest),
        None => parse_pairs(text),
    }
}

fn parse_url(text: &str) -> Result<Vec<Parameter>, &'static str> {
    let mut parameters = Vec::new();
    let mut add = |key: &str, value: &str| {
        let key = percent_decode(key.as_bytes()).decode_utf8_lossy();
        parameters.push((key.into_owned(), percent_decode(value.as_bytes()).collect()));
    };
    let rest = match text.split_once('@') {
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
    for host in hosts.split(',').filter(|_| !hosts.is_empty()) {
        let (name, port) = match host.strip_prefix('[') {
            Some(bracketed) => match bracketed.split_once(']') {
                Some((name, "")) => (name, ""),
                Some((name, port)) => (name, port.strip_prefix(':').ok_or("invalid IPv6 host")?),
                None => return Err("invalid IPv6 host"),
            },
            None => host.split_once(':').unwrap_or((host, "")),
        };
        add("host", name);
        add("port", port);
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
                "user=u@x|password=p:/? |host=a|port=1|host=::1|port=|host=::2|port=3|dbname=d/|k=v=w",
            ),
            ("postgresql:///d?host=%2Frun", "dbname=d|host=/run"),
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
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
