use std::time::Duration;

use tenure_edge::config::{Environment, LogFormat, LogLevel};

use super::{AgentConfig, Options};

/// Loads `text` as the agent's only configuration file.
pub(super) fn load(text: &str, env: &Environment) -> Result<AgentConfig, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("agent.hcl");
    std::fs::write(&path, text).unwrap();
    let options = Options {
        config: vec![path],
        ..Options::default()
    };
    let dir_text = dir.path().display().to_string();
    AgentConfig::load(&options, env).map_err(|error| error.to_string().replace(&dir_text, ""))
}

pub(super) fn empty_env() -> Environment {
    Environment::from_pairs([], None)
}

const BASE_CONFIG: &str = r#"
vault { address = "http://10.0.0.1:8200" }
auto_auth {
  method "kubernetes" { mount_path = "auth/k8s/one" config = { role = "app" } }
  sink "file" { config = { path = "/run/token" } }
}
"#;

/// Equivalent forms, as written by the injector and in older configuration files.
const EQUIVALENT_CONFIGS: [&str; 6] = [
    r#"{"vault": {"address": "http://10.0.0.1:8200"},
        "auto_auth": {"method": {"type": "kubernetes", "mount_path": "auth/k8s/one", "config": {"role": "app"}},
                      "sink": [{"type": "file", "config": {"path": "/run/token"}}]}}"#,
    r#"tenure { address = ["http://10.0.0.1:8200"] }
       auto_auth = { method { type = "kubernetes" mount_path = "/auth/k8s/one/" config { role = "app" } }
                     sink { type = "file" config { path = "/run/token" } } }"#,
    r#"{"vault": [{"address": "http://10.0.0.1:8200"}],
        "auto_auth": [{"method": [{"kubernetes": [{"mount_path": "auth/k8s/one", "config": [{"role": "app"}]}]}],
                       "sink": [{"file": [{"config": [{"path": "/run/token", "mode": 416}]}]}]}]}"#,
    r#"{"vault": {"address": "http://10.0.0.1:8200"},
        "auto_auth": {"method": [{"type": "kubernetes", "mount_path": "auth/k8s/one", "config": {"role": "app"}}],
                      "sinks": [{"sink": {"type": "file", "config": {"path": "/run/token"}}}]}}"#,
    r#"{"vault": {"address": "http://10.0.0.1:8200"},
        "auto_auth": {"method": [{"type": "kubernetes", "mount_path": "auth/k8s/one", "config": {"role": "app"}}],
                      "sinks": [{"type": "file", "config": {"path": "/run/token"}}]}}"#,
    r#"pid_file = ""
       vault { address = "http://10.0.0.1:8200" ca_cert = "" tls_server_name = "" tls_skip_verify = true }
       auto_auth {
         method "kubernetes" { mount_path = "auth/k8s/one" namespace = "" config = { role = "app" } }
         sink "file" { wrap_ttl = "" dh_type = "" config = { path = "/run/token" } }
       }"#,
];

#[test]
fn equivalent_syntaxes_parse_identically() {
    let expected = load(BASE_CONFIG, &empty_env()).unwrap();
    assert_eq!(expected.auto_auth.as_ref().unwrap().method.mount, "k8s/one");
    assert_eq!(
        expected.auto_auth.as_ref().unwrap().sinks[0].file.mode,
        0o640
    );
    for other in EQUIVALENT_CONFIGS {
        let config = load(other, &empty_env()).unwrap();
        assert_eq!(config.auto_auth, expected.auto_auth, "{other}");
        assert_eq!(config.cluster, expected.cluster, "{other}");
    }
}

#[test]
fn skip_verify_is_accepted_only_without_tls() {
    let skipping = r#"vault { address = "http://a:1" tls_skip_verify = true }"#;
    let warnings = load(skipping, &empty_env()).unwrap().warnings.join("\n");
    assert!(warnings.contains("tls_skip_verify: ignored"), "{warnings}");
    for (text, variables, is_accepted) in [
        (
            skipping,
            [("VAULT_ADDR", "http://a:1,https://b:2"), ("UNUSED", "")],
            false,
        ),
        (
            "",
            [("VAULT_ADDR", "https://a:1"), ("VAULT_SKIP_VERIFY", "true")],
            false,
        ),
        (
            "",
            [("VAULT_ADDR", "http://a:1"), ("VAULT_SKIP_VERIFY", "true")],
            true,
        ),
    ] {
        let loaded = load(text, &Environment::from_pairs(variables, None));
        assert_eq!(loaded.is_ok(), is_accepted, "{variables:?}");
    }
}

#[test]
fn environment_and_flags_override_the_file() {
    let env = Environment::from_pairs(
        [
            ("VAULT_ADDR", "https://a:1,https://b:2"),
            ("TENURE_LOG_LEVEL", "trace"),
        ],
        None,
    );
    let config = load(BASE_CONFIG, &env).unwrap();
    assert_eq!(config.cluster.addresses.len(), 2);
    assert_eq!(config.log.level, LogLevel::Trace);
    assert_eq!(config.log.format, LogFormat::Agent);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("agent.json");
    std::fs::write(&path, EQUIVALENT_CONFIGS[0]).unwrap();
    let options = Options {
        config: vec![path],
        address: Some("http://c:3".to_owned()),
        log_level: Some(LogLevel::Warn),
        exit_after_auth: Some(true),
        ..Options::default()
    };
    let config = AgentConfig::load(&options, &env).unwrap();
    assert_eq!(config.cluster.addresses[0].to_string(), "http://c:3");
    assert_eq!(config.log.level, LogLevel::Warn);
    assert!(config.exit_after_auth);
}

#[test]
fn errors_name_the_location_and_problem() {
    let method =
        |inside: &str| format!("auto_auth {{\n  method \"approle\" {{\n    {inside}\n  }}\n}}");
    for (text, expected) in [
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
            method("namespace = \"a//b\"\n config = { role_id_file_path = \"x\" }"),
            "namespace: a namespace name must be",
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
        let error = load(&text, &empty_env()).unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
    let good = method(
        "namespace = \"root\"\n max_backoff = \"1m\"\n config = { role_id_file_path = \"x\" }",
    );
    let method = load(&good, &empty_env()).unwrap().auto_auth.unwrap().method;
    assert_eq!(method.mount, "approle");
    assert_eq!(method.max_backoff, Duration::from_secs(60));
}

#[test]
fn the_namespaces_of_logins_and_secrets_follow_the_precedence() {
    for (flag, variable, method, stanza, expected, warnings) in [
        (None, "", "", "", Some(["", ""]), 0),
        (None, "", "", "/d/e", Some(["d/e/", "d/e/"]), 0),
        (None, "", "c", "", Some(["c/", "c/"]), 0),
        (None, "", "c", "cd", Some(["c/", "c/"]), 1),
        (None, "", "c", "root", Some(["c/", "c/"]), 1),
        (None, "", "c/d", "c", Some(["c/d/", "c/d/"]), 1),
        (None, "", "root", "d", Some(["", "d/"]), 0),
        (None, "", "c/", "/c/d/e", Some(["c/", "c/d/e/"]), 0),
        (None, "", "c", "c/", Some(["c/", "c/"]), 0),
        (None, "c", "c", "c/d", Some(["c/", "c/"]), 1),
        (Some("d"), "", "root", "d", Some(["d/", "d/"]), 1),
        (None, "b", "c", "b/", Some(["b/", "b/"]), 1),
        (Some("a"), "b", "c", "d", Some(["a/", "a/"]), 2),
        (Some("root"), "b", "", "", Some(["", ""]), 0),
        (Some("a b"), "", "", "", None, 0),
        (None, "root/b", "", "", None, 0),
        (None, "", "", "sys", None, 0),
    ] {
        let text = BASE_CONFIG
            .replace("address", &format!("namespace = {stanza:?} address"))
            .replace("mount_path", &format!("namespace = {method:?} mount_path"));
        let env = Environment::from_pairs([("VAULT_NAMESPACE", variable)], None);
        let options = Options {
            namespace: flag.map(str::to_owned),
            ..Options::default()
        };

        let config = AgentConfig::parse("agent.hcl", &text, &options, &env).ok();

        assert_eq!(
            config.map(|config| (
                [config.cluster.login_namespace, config.cluster.namespace],
                config.warnings.len()
            )),
            expected.map(|paths| (paths.map(str::to_owned), warnings)),
            "{flag:?} {variable} {text}"
        );
    }
}

#[test]
fn a_wrapped_token_cannot_be_used_for_requests() {
    let text = BASE_CONFIG.replace("mount_path", "wrap_ttl = \"1m\" mount_path")
        + "api_proxy { use_auto_auth_token = true }\n\
           listener \"tcp\" { address = \"127.0.0.1:8100\" tls_disable = true }";

    let warnings = load(&text, &empty_env()).unwrap().warnings;
    assert!(
        warnings.iter().any(|warning| warning.contains("wrap_ttl")),
        "{warnings:?}"
    );
}

#[test]
fn an_agent_must_have_something_to_do() {
    const LOGIN: &str = r#"auto_auth { method "kubernetes" { config = { role = "a" } } }"#;
    const TEMPLATE: &str = r#"template { contents = "a" destination = "/a" }"#;
    const LISTENER: &str = r#"listener "tcp" { address = "127.0.0.1:8100" tls_disable = true }"#;
    const METRICS: &str =
        r#"listener "tcp" { address = "127.0.0.1:8100" tls_disable = true role = "metrics_only" }"#;
    const USES_TOKEN: &str = "api_proxy { use_auto_auth_token = true }";
    const EXITS: &str = "exit_after_auth = true";

    for (stanzas, has_work) in [
        (&[][..], false),
        (&[LOGIN], false),
        (&[LOGIN, EXITS], false),
        (&[LOGIN, METRICS], false),
        (&[LOGIN, USES_TOKEN], false),
        (&[LOGIN, LISTENER, USES_TOKEN, EXITS], false),
        (&[LOGIN, LISTENER, USES_TOKEN], true),
        (&[LOGIN, TEMPLATE, EXITS], true),
        (&[BASE_CONFIG, EXITS], true),
        (&[LOGIN, LISTENER], true),
        (&[LISTENER], true),
    ] {
        let config = load(&stanzas.join("\n"), &empty_env()).unwrap();
        assert_eq!(config.require_work().is_ok(), has_work, "{stanzas:?}");
    }
}
