//! Templates, sinks and sockets read file modes by the same rules.

use tenure_edge::config::ListenAddress;

use super::AgentConfig;
use super::tests::{empty_env, load};

const HCL: &str = r#"
auto_auth {
  method "kubernetes" { config = { role = "app" } }
  sink "file" { config = { path = "/run/token", mode = SINK } }
}
template { contents = "a" destination = "/a" perms = PERMS }
listener "unix" { address = "/run/agent" tls_disable = true socket_mode = SOCKET }
api_proxy {}
"#;
const JSON: &str = r#"{
  "auto_auth": {"method": {"type": "kubernetes", "config": {"role": "app"}},
                "sink": [{"type": "file", "config": {"path": "/run/token", "mode": SINK}}]},
  "template": [{"contents": "a", "destination": "/a", "perms": PERMS}],
  "listener": [{"type": "unix", "address": "/run/agent", "tls_disable": true, "socket_mode": SOCKET}],
  "api_proxy": {}
}"#;
const PLACEHOLDERS: [&str; 3] = ["SINK", "PERMS", "SOCKET"];

fn with_modes(text: &str, modes: [&str; 3]) -> Result<AgentConfig, String> {
    let values = PLACEHOLDERS.into_iter().zip(modes);
    let text = values.fold(text.to_owned(), |text, (from, to)| text.replace(from, to));
    load(&text, &empty_env())
}

/// Asserts that all three keys read `written` as `expected`, with this many warnings in total.
fn assert_mode(text: &str, written: &str, expected: u32, warnings: usize) {
    let config = with_modes(text, [written; 3]).unwrap();
    let ListenAddress::Unix(socket) = &config.proxy.listeners[0].edge.address else {
        panic!("the listener is not a Unix socket");
    };
    let modes = [
        config.auto_auth.as_ref().unwrap().sinks[0].file.mode,
        config.template.files[0].file.mode.unwrap(),
        socket.mode,
    ];
    assert_eq!(modes, [expected; 3], "{written}");
    let about_modes = config.warnings.iter().filter(|text| text.contains("octal"));
    assert_eq!(about_modes.count(), warnings, "{:?}", config.warnings);
}

#[test]
fn numbers_are_decimal_and_strings_are_octal() {
    for (written, expected) in [
        ("256", 0o400),
        ("288", 0o440),
        ("320", 0o500),
        ("384", 0o600),
        ("416", 0o640),
        ("420", 0o644),
        ("432", 0o660),
        ("493", 0o755),
        ("511", 0o777),
        (r#""256""#, 0o256),
        (r#""400""#, 0o400),
        (r#""0640""#, 0o640),
    ] {
        assert_mode(HCL, written, expected, 0);
        assert_mode(JSON, written, expected, 0);
    }
    for (written, expected) in [("0400", 0o400), ("0620", 0o620), ("0x100", 0o400)] {
        assert_mode(HCL, written, expected, 0);
    }
}

#[test]
fn common_octal_modes_without_a_zero_stay_octal_with_a_warning() {
    for written in [
        "400", "440", "444", "600", "640", "644", "660", "700", "755",
    ] {
        let expected = u32::from_str_radix(written, 8).unwrap();
        assert_mode(HCL, written, expected, 3);
        assert_mode(JSON, written, expected, 3);
    }
}

#[test]
fn invalid_and_ambiguous_modes_are_rejected() {
    for (written, problem) in [
        ("500", "is ambiguous"),
        ("-1", "is not a valid file mode"),
        ("1.5", "is not a valid file mode"),
        ("4096", "is not a valid file mode"),
        (r#""0999""#, "is not a valid file mode"),
    ] {
        for (index, key) in ["mode", "perms", "socket_mode"].into_iter().enumerate() {
            let mut modes = ["256"; 3];
            modes[index] = written;
            let error = with_modes(JSON, modes).unwrap_err();
            assert!(error.contains(key) && error.contains(problem), "{error}");
        }
    }
}
