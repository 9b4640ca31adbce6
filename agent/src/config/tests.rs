use std::time::Duration;

use tenure_edge::config::{Environment, LogFormat, LogLevel};

use super::{AgentConfig, Options};

/// Loads `text` as the agent's only configuration file.
pub(super) fn load(text: &str, env: &Environment) -> Result<AgentConfig, String> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("agent.hcl");
    std::fs::write(&path, text).unwrap();
    let options = Options {
        config: vec![path],
        ..Options::default()
    };
    let shown = folder.path().display().to_string();
    AgentConfig::load(&options, env).map_err(|error| error.to_string().replace(&shown, ""))
}

pub(super) fn nothing() -> Environment {
    Environment::of([], None)
}

const SINGLE: &str = r#"
vault { address = "http://10.0.0.1:8200" }
auto_auth {
  method "kubernetes" { mount_path = "auth/k8s/one" config = { role = "app" } }
  sink "file" { config = { path = "/run/token" } }
}
"#;

/// Equivalent forms, as written by the injector and in older configuration files.
const OTHERS: [&str; 3] = [
    r#"{"vault": {"address": "http://10.0.0.1:8200"},
        "auto_auth": {"method": {"type": "kubernetes", "mount_path": "auth/k8s/one", "config": {"role": "app"}},
                      "sink": [{"type": "file", "config": {"path": "/run/token"}}]}}"#,
    r#"tenure { address = ["http://10.0.0.1:8200"] }
       auto_auth = { method { type = "kubernetes" mount_path = "/auth/k8s/one/" config { role = "app" } }
                     sink { type = "file" config { path = "/run/token" } } }"#,
    r#"{"vault": [{"address": "http://10.0.0.1:8200"}],
        "auto_auth": [{"method": [{"kubernetes": [{"mount_path": "auth/k8s/one", "config": [{"role": "app"}]}]}],
                       "sinks": null, "sink": [{"file": [{"config": [{"path": "/run/token", "mode": 416}]}]}]}]}"#,
];

#[test]
fn all_ways_to_write_it_say_the_same() {
    let wanted = load(SINGLE, &nothing()).unwrap();
    assert_eq!(wanted.auto_auth.as_ref().unwrap().method.mount, "k8s/one");
    assert_eq!(wanted.auto_auth.as_ref().unwrap().sinks[0].file.mode, 0o640);
    for other in OTHERS {
        let other = other.replace(r#""sinks": null, "#, "");
        let found = load(&other, &nothing()).unwrap();
        assert_eq!(found.auto_auth, wanted.auto_auth, "{other}");
        assert_eq!(found.cluster, wanted.cluster, "{other}");
    }
}

#[test]
fn the_environment_and_the_command_line_go_before_the_file() {
    let env = Environment::of(
        [
            ("VAULT_ADDR", "https://a:1,https://b:2"),
            ("TENURE_LOG_LEVEL", "trace"),
        ],
        None,
    );
    let found = load(SINGLE, &env).unwrap();
    assert_eq!(found.cluster.addresses.len(), 2);
    assert_eq!(found.log.level, LogLevel::Trace);
    assert_eq!(found.log.format, LogFormat::Agent);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("agent.json");
    std::fs::write(&path, OTHERS[0]).unwrap();
    let options = Options {
        config: vec![path],
        address: Some("http://c:3".to_owned()),
        log_level: Some(LogLevel::Warn),
        exit_after_auth: true,
        ..Options::default()
    };
    let found = AgentConfig::load(&options, &env).unwrap();
    assert_eq!(found.cluster.addresses[0].to_string(), "http://c:3");
    assert_eq!(found.log.level, LogLevel::Warn);
    assert!(found.exit_after_auth);
}

#[test]
fn errors_say_where_and_what() {
    let method =
        |inside: &str| format!("auto_auth {{\n  method \"approle\" {{\n    {inside}\n  }}\n}}");
    for (text, wanted) in [
        (
            "vault {\n  address = \"10.0.0.1\"\n}".to_owned(),
            "/agent.hcl:2:3: vault: address: ",
        ),
        (
            "vault { tls_skip_verify = true }".to_owned(),
            "vault: tls_skip_verify: not supported",
        ),
        ("auto_auth { }".to_owned(), "auto_auth: method: is required"),
        (
            method("config = { role_id_file = \"x\" }"),
            "role_id_file_path: is required",
        ),
        (
            method("config = {\n role_id_file_path = \"x\"\n secret = \"s\" }"),
            "/agent.hcl:5:2: ",
        ),
        (
            method("namespace = \"team\"\n config = { role_id_file_path = \"x\" }"),
            "namespace: not supported",
        ),
        (
            method("config = { role_id_file_path = \"x\" }\n wrap_ttl = 60"),
            "exactly one sink is required",
        ),
        (
            "listener \"tcp\" { address = \"127.0.0.1:8200\" tls_disable = true }".to_owned(),
            "the agent would call itself",
        ),
        (
            "exit_after_auth = true".to_owned(),
            "requires auto_auth or a template",
        ),
        (
            "nonsense = 1".to_owned(),
            "/agent.hcl:1:1: nonsense: unknown key",
        ),
    ] {
        let error = load(&text, &nothing()).unwrap_err();
        assert!(error.contains(wanted), "{text}: {error}");
    }
    let good = method(
        "namespace = \"root\"\n max_backoff = \"1m\"\n config = { role_id_file_path = \"x\" }",
    );
    let method = load(&good, &nothing()).unwrap().auto_auth.unwrap().method;
    assert_eq!(method.mount, "approle");
    assert_eq!(method.max_backoff, Duration::from_secs(60));
}
