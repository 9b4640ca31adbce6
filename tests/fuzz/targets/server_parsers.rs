//! Targets for the parsers in `server`, `edge` and `raft`.

use std::net::IpAddr;

use bytes::Bytes;
use http::HeaderValue;
use serde_json::json;
use tenure_backends::{
    database::{MYSQL_PLUGIN, POSTGRESQL_PLUGIN},
    fuzz::redact_url,
    postgres_url::parse as postgres_parameters,
};
use tenure_edge::listen::{
    fuzz::{forwarded_client, grpc_timeout},
    proxy,
};
use tenure_raft::codec;
use tenure_server::{
    api::http::fuzz::{decode_path, is_valid_form, query_json},
    backup::{Decoder, FormatError, Unpacker},
    effects::{
        fuzz::{
            ldap_attribute_names, ldap_message_parses, mysql_password, postgres_uses_tls,
            postgres_without_commit,
        },
        mysql::fuzz::{escape_password, statement_hosts},
    },
    telemetry::TraceContext,
};

use super::assert_idempotent;

/// The targets by name.
pub const TARGETS: &[super::Target] = &[
    ("command", command),
    ("archive", archive),
    ("proxy", proxy_header),
    ("postgres_url", postgres_url),
    ("mysql_url", mysql_url),
    ("ldap_message", ldap_message),
    ("http_request", http_request),
    ("sql", sql),
];

/// A decoded log entry survives re-encoding unchanged.
fn command(bytes: &[u8]) {
    if let Ok(entry) = codec::decode_entry(Bytes::copy_from_slice(bytes)) {
        let written = codec::encode_entry(&entry);
        let again = codec::decode_entry(written.clone().into());
        assert!(again.is_ok_and(|again| codec::encode_entry(&again) == written));
    }
}

/// Unpacking a snapshot and decoding its frames give the same results for any chunk size.
fn archive(bytes: &[u8]) {
    let unpacked = |size| {
        let mut unpacker = Unpacker::default();
        let mut file = Vec::new();
        for input_chunk in bytes.chunks(size) {
            unpacker.push(input_chunk);
            while let Some(chunk) = unpacker.next_chunk()? {
                file.extend_from_slice(&chunk);
            }
        }
        unpacker.finish()?;
        Ok::<_, FormatError>(file)
    };
    assert!(unpacked(1).ok() == unpacked(bytes.len().max(1)).ok());

    let decoded = |size| {
        let mut decoder = Decoder::accepting_newer();
        for chunk in bytes.chunks(size) {
            decoder.push(chunk);
            while decoder.next_frame().ok()?.is_some() {}
        }
        decoder.finish().ok()
    };
    assert_eq!(decoded(1), decoded(bytes.len().max(1)));
}

/// A PROXY header parses the same whatever follows it, and a truncated one is never accepted.
fn proxy_header(bytes: &[u8]) {
    let parsed = proxy::parse_header(bytes);
    if let proxy::ParsedHeader::Complete { length, .. } = parsed {
        assert!(length > 0 && length <= bytes.len());
        assert_eq!(proxy::parse_header(&bytes[..length]), parsed);
        let truncated = proxy::parse_header(&bytes[..length - 1]);
        assert!(matches!(
            truncated,
            proxy::ParsedHeader::Incomplete | proxy::ParsedHeader::Invalid
        ));
    }
}

/// Only `sslmode=disable` turns TLS off, a read returns no password, and the parameters survive
/// being written as `key='value'` pairs.
fn postgres_url(bytes: &[u8]) {
    let Ok(url) = std::str::from_utf8(bytes) else {
        return;
    };
    let (redacted, uses_tls) = (redact_url(POSTGRESQL_PLUGIN, url), postgres_uses_tls(url));
    let Ok(parameters) = postgres_parameters(url) else {
        assert_eq!((redacted.as_str(), uses_tls), ("***", None));
        return;
    };
    if uses_tls == Some(false) {
        assert!(parameters.contains(&("sslmode".to_owned(), b"disable".to_vec())));
    }
    for (name, value) in postgres_parameters(&redacted).unwrap_or_default() {
        let has_placeholder = String::from_utf8_lossy(&value).contains("{{password}}");
        assert!(name != "password" || value.is_empty() || has_placeholder);
    }
    let pairs = parameters.iter().map(|(name, value)| {
        let is_plain = name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        let value = std::str::from_utf8(value).ok().filter(|_| is_plain)?;
        let escaped = value.replace('\\', "\\\\").replace('\'', "\\'");
        Some(format!("{name}='{escaped}' "))
    });
    if let Some(text) = pairs.collect::<Option<String>>() {
        assert_eq!(postgres_parameters(&text), Ok(parameters));
    }
}

/// The driver finds no password in the URL that a read returns.
fn mysql_url(bytes: &[u8]) {
    let Ok(url) = std::str::from_utf8(bytes) else {
        return;
    };
    let _ = mysql_password(url);
    let redacted = redact_url(MYSQL_PLUGIN, url);
    assert!(matches!(
        mysql_password(&redacted),
        None | Some("***" | "{{password}}")
    ));
}

/// The LDAP driver's check and `ldap3`'s parser agree on the structure of a message, and no entry
/// retains a password.
fn ldap_message(bytes: &[u8]) {
    assert_ne!(ldap_message_parses(bytes), Some(false));

    for name in ldap_attribute_names(bytes).unwrap_or_default() {
        assert!(!name.eq_ignore_ascii_case("userPassword"));
    }
}

/// An accepted path has no dot segments, a query is decoded exactly once, and a client cannot
/// override the address that its proxy appends. The input is also tried as a form, a timeout
/// and a trace context.
fn http_request(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);

    if let Some(path) = decode_path(&text) {
        assert!(!path.split('/').any(|segment| matches!(segment, "." | "..")));
        assert!(!path.contains(char::is_control));
    }

    let _ = is_valid_form(bytes);
    let _ = query_json(&text);
    assert_idempotent(&text, |text| Some(TraceContext::parse(text)?.to_string()));

    let escaped = text
        .replace('%', "%25")
        .replace('&', "%26")
        .replace('+', "%2b");
    if let Some(parameters) = query_json(&format!("key={escaped}")) {
        assert_eq!(parameters, json!({ "key": text }).to_string().into_bytes());
    }

    if let Ok(value) = HeaderValue::from_bytes(bytes) {
        let _ = grpc_timeout(&value);
        let _ = forwarded_client(value);

        let appended = HeaderValue::from_bytes(&[bytes, b", 192.0.2.7"].concat()).unwrap();
        assert_eq!(
            forwarded_client(appended),
            Some(IpAddr::from([192, 0, 2, 7]))
        );
    }
}

/// Removing the commits of a PostgreSQL script exposes no new one, and no password leaves its string
/// in a MySQL script.
fn sql(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);

    assert_idempotent(&text, |sql| Some(postgres_without_commit(sql)));

    for has_backslash_escapes in [false, true] {
        let _ = statement_hosts(&text, has_backslash_escapes);

        let escaped = escape_password(&text, has_backslash_escapes).unwrap();
        let script = format!("DO '{escaped}'; DO 1");
        assert_eq!(statement_hosts(&script, has_backslash_escapes).len(), 2);
    }
}
