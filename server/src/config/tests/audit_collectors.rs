//! Tests of the `socket`, `syslog` and `http` audit stanzas. None of them opens a socket.

use std::collections::BTreeMap;

use super::*;

fn load_device(kind: &str, options: &str) -> Result<AuditDevice, ConfigError> {
    let stanza = format!("audit \"{kind}\" \"a\" {{\noptions {{\n{options}\n}}\n}}\n");
    load(&format!("{FULL}{stanza}")).map(|mut config| config.audit.devices.remove(0))
}

#[test]
fn syslog_needs_no_options() {
    let config = load(&format!("{FULL}audit \"syslog\" \"a\" {{}}")).unwrap();
    let expected = SocketCollector {
        address: CollectorAddress::UnixDatagram("/dev/log".into()),
        tls: None,
        syslog: Some(SyslogHeader {
            facility: 4,
            tag: "tenure".into(),
            host_name: Some("host-1".into()),
        }),
        framing: Framing::Newline,
        message_bytes_max: Some(8_000),
        timeout: Duration::from_secs(2),
    };

    assert_eq!(
        config.audit.devices[0].collector,
        Some(CollectorConfig::Socket(expected))
    );
}

#[test]
fn skip_test_is_accepted_with_a_warning() {
    let stanza =
        "audit \"http\" \"a\" {\noptions {\nuri = \"http://a\"\nskip_test = \"true\"\n}\n}";
    let config = load(&format!("{FULL}{stanza}")).unwrap();

    assert!(config.warnings.concat().contains("skip_test"));
}

#[test]
fn credentials_are_not_listed() {
    let options = r#"uri = "https://a.test/in?key=canary", headers = "{\"X-Key\":[\"canary\"]}""#;
    let device = load_device("http", options).unwrap();

    assert!(!format!("{device:?}").contains("canary"));
    assert_eq!(device.options["uri"], "https://a.test/in?[redacted]");
    assert_eq!(device.options["headers"], r#"{"X-Key":["[redacted]"]}"#);
}

#[test]
fn invalid_options_are_rejected() {
    let check = |kind: &str, options: &str, expected: &str| {
        let error = load_device(kind, options).unwrap_err().to_string();
        assert!(error.contains(expected), "{options}: {error}");
        assert!(!error.contains("canary"), "{error}");
    };

    check("kafka", "", "must be file, stdout, socket, syslog or http");
    check("socket", "", "address: is required");
    check("socket", r#"address = "a""#, "host:port");
    check("socket", r#"address = "https://a:1""#, "host:port");
    check("syslog", r#"facility = "LOCAL8""#, "LOCAL0 to LOCAL7");
    check("syslog", r#"tag = "a b""#, "without spaces");
    check("syslog", "tls = true", "requires socket_type");
    check("syslog", "max_message_size = 70000", "at most 65000");
    check("syslog", r#"framing = "json""#, "newline or octet-counted");
    check("syslog", r#"framing = "octet-counted""#, "tcp or unix");
    check("http", "", "uri: is required");
    check("http", r#"uri = "https://a:canary@b""#, "uri: ");

    for (option, expected) in [
        (r#"socket_type = "udp""#, "UDP"),
        (r#"socket_type = "unix""#, "absolute path"),
        (r#"socket_type = "unixpacket""#, "must be tcp"),
        (r#"tls_ca_cert = "/ca""#, "must be true"),
        (r#"tls_client_cert = "/a""#, "together"),
        (r#"file_path = "/a""#, "unknown key"),
        (r#"prefix = "a""#, "allow_audit_log_prefixing"),
        ("write_timeout = 0", "write_timeout"),
        ("log_raw = true", "not supported"),
    ] {
        check("socket", &format!("address = \"a:1\"\n{option}"), expected);
    }

    for (option, expected) in [
        (r#"tls_ca_cert = "/ca""#, "https://"),
        (r#"headers = "{\"A\":\"canary\"}""#, "JSON"),
        (r#"headers = "{\"A: canary\":[]}""#, "header name"),
        (r#"headers = "{\"A\":[\"canary\\n\"]}""#, "invalid value"),
        (r#"headers = "{\"Content-Length\":[\"1\"]}""#, "not be set"),
    ] {
        check("http", &format!("uri = \"http://a\"\n{option}"), expected);
    }
}

#[test]
fn the_api_cannot_create_them() {
    for kind in ["socket", "syslog", "http"] {
        let error = AuditDevice::new("a", kind, "", BTreeMap::new(), true).unwrap_err();
        assert!(error.1.contains("configuration file"), "{error:?}");
    }
}

#[test]
fn stanzas_in_the_guide_are_valid() {
    let page = include_str!("../../../../docs/operations/audit.md");
    let blocks = page.split("```hcl\n").skip(1);
    let stanzas: String = blocks.filter_map(|rest| rest.split("```").next()).collect();

    let config = load(&format!("{FULL}{stanzas}")).unwrap();
    assert_eq!(config.audit.devices.len(), 5);
}
