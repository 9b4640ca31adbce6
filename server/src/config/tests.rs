//! Table-driven tests of valid and invalid configurations.

mod audit_collectors;
mod real_world;
mod seal_variables;
mod self_init;
mod single_node;
mod snapshots;
mod telemetry;

use super::*;
use std::fs;
use std::path::Path;
use std::time::Duration;

use tenure_edge::config::TlsVersion;

fn load_in(files: &[(&str, &str)], env: &Environment) -> Result<Config, ConfigError> {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in files {
        fs::write(dir.path().join(name), text).unwrap();
    }
    Config::load(&[dir.path().to_owned()], env)
}

fn load(hcl: &str) -> Result<Config, ConfigError> {
    load_in(
        &[("tenure.hcl", hcl)],
        &Environment::from_pairs([], Some("host-1")),
    )
}

const FULL: &str = r#"
# as a Vault user would write it
listener "tcp" {
  address            = "10.0.0.5:8200"
  cluster_address    = "10.0.0.5:8201"
  tls_cert_file      = "/etc/tenure/cert.pem"
  tls_key_file       = "/etc/tenure/key.pem"
  tls_client_ca_file = "/etc/tenure/ca.pem"
  tls_min_version    = "tls13"
  max_request_size   = 1048576
  max_request_duration = "30s"
  max_connections    = "100"
  health_address     = "0.0.0.0:8202"
}
storage "raft" {
  path    = "/var/lib/tenure"
  node_id = "tenure-0"
  performance {
    heartbeat_ms    = 100
    election_min_ms = 500
    election_max_ms = 1000
  }
  snapshot_threshold_bytes = 33554432
  trailing_logs = 20000
  read_confirmation = "lease"
  cache_size_bytes = 16777216
  retry_join {
    leader_peer_addr = "tenure-1.tenure:8201"
    join_token_file  = "/run/join"
  }
  retry_join { leader_api_addr = "https://tenure-2.tenure:8200" }
}
api_addr          = "https://tenure-0.tenure:8200"
cluster_addr      = "https://tenure-0.tenure:8201"
cluster_name      = "prod"
default_lease_ttl = "1h"
max_lease_ttl     = "10d"
log_level         = "debug"
log_format        = "json"
telemetry { prometheus_address = ":9102" }
disable_mlock     = true
ui                = false
"#;

#[test]
fn full_configuration_is_parsed() {
    let config = load(FULL).unwrap();
    let listener = &config.listeners[0];
    assert_eq!(listener.edge.address.to_string(), "10.0.0.5:8200");
    assert_eq!(listener.edge.limits.request_bytes_max, 1 << 20);
    assert_eq!(
        listener.edge.limits.request_duration_max,
        Duration::from_secs(30)
    );
    assert_eq!(listener.edge.limits.connections_max, 100);
    assert_eq!(listener.edge.health_address.unwrap().port(), 8202);
    let ListenerTls::Files(tls) = &listener.edge.tls else {
        panic!("expected TLS to be enabled")
    };
    assert_eq!(tls.min_version, TlsVersion::Tls13);
    assert_eq!(
        tls.client_ca_file.as_deref(),
        Some(Path::new("/etc/tenure/ca.pem"))
    );
    assert_eq!(
        config.peer_port.as_ref().unwrap().listen.to_string(),
        "10.0.0.5:8201"
    );
    assert_eq!(
        config.peer_port.as_ref().unwrap().advertised.to_string(),
        "tenure-0.tenure:8201"
    );
    assert_eq!(
        config.api_addr.as_deref().unwrap(),
        "https://tenure-0.tenure:8200"
    );
    let storage = &config.storage;
    assert_eq!(storage.node_id.as_str(), "tenure-0");
    assert_eq!(storage.timing.election_max_ms, 1000);
    assert_eq!(storage.snapshot_threshold_bytes, 32 << 20);
    assert_eq!(storage.trailing_logs, 20_000);
    assert_eq!(storage.read_confirmation, ReadConfirmation::Lease);
    assert_eq!(storage.cache_size_bytes, 16 << 20);
    assert_eq!(
        storage.retry_join[0].peer_addr.to_string(),
        "tenure-1.tenure:8201"
    );
    assert_eq!(
        storage.retry_join[0].join_token_file.as_deref(),
        Some(Path::new("/run/join"))
    );
    assert_eq!(
        storage.retry_join[1].peer_addr.to_string(),
        "tenure-2.tenure:8201"
    );
    assert_eq!(config.default_lease_ttl, Duration::from_secs(3600));
    assert_eq!(config.max_lease_ttl, Duration::from_secs(864_000));
    assert_eq!(
        config.log,
        LogConfig {
            level: LogLevel::Debug,
            format: LogFormat::Json
        }
    );
    assert_eq!(
        config.telemetry.prometheus_address.unwrap().to_string(),
        "127.0.0.1:9102"
    );
    assert_eq!(config.warnings.len(), 1, "{:?}", config.warnings);
    assert!(config.warnings[0].contains("tenure.hcl:41:1: disable_mlock: ignored"));
}

#[test]
fn json_configuration_is_parsed() {
    let json = r#"{
      "listener": [{"tcp": {"address": "127.0.0.1:8200", "tls_disable": 1}}],
      "storage": {"raft": {"path": "/d", "node_id": "a",
        "retry_join": [{"leader_peer_addr": "b:8201"}, {"leader_peer_addr": "c:8201"}]}},
      "max_lease_ttl": 3600
    }"#;
    let config = load_in(&[("a.json", json)], &Environment::default()).unwrap();
    assert_eq!(config.listeners[0].edge.tls, ListenerTls::Disabled);
    assert_eq!(config.storage.retry_join.len(), 2);
    assert_eq!(
        config.default_lease_ttl,
        Duration::from_secs(3600),
        "the default follows the lowered maximum"
    );
    assert_eq!(
        config.peer_port.as_ref().unwrap().advertised.to_string(),
        "127.0.0.1:8201"
    );
    assert_eq!(config.api_addr.as_deref().unwrap(), "http://127.0.0.1:8200");
    assert!(
        config.warnings.iter().any(|w| w.contains("plain text")),
        "{:?}",
        config.warnings
    );
}

const PLAIN: &str = "listener \"tcp\" {\n tls_disable = true\n}\n";
const RAFT: &str = "storage \"raft\" {\n path = \"/d\"\n}\n";

#[test]
fn files_merge_and_the_environment_wins() {
    let a = format!("{PLAIN}{RAFT}log_level = \"warn\"\ncluster_name = \"a\"\n");
    let b = "log_level = \"error\"\nlistener \"tcp\" {\n address = \"127.0.0.1:9\"\n tls_disable = true\n}";
    let files = [("a.hcl", a.as_str()), ("b.hcl", b)];
    let config = load_in(&files, &Environment::from_pairs([], Some("h"))).unwrap();
    assert_eq!(config.log.level, LogLevel::Error);
    assert_eq!(config.cluster_name.as_deref(), Some("a"));
    assert_eq!(config.listeners.len(), 2);
    assert_eq!(config.storage.node_id.as_str(), "h");
    let env = Environment::from_pairs(
        [
            ("TENURE_API_ADDR", "https://t:1"),
            ("VAULT_API_ADDR", "https://v:1"),
            ("TENURE_CLUSTER_ADDR", ""),
            ("VAULT_CLUSTER_ADDR", "https://v:2"),
            ("TENURE_RAFT_NODE_ID", "n"),
            ("VAULT_RAFT_PATH", "/p"),
            ("VAULT_RAFT_RETRY_JOIN_AS_NON_VOTER", "true"),
        ],
        None,
    );
    let config = load_in(&files, &env).unwrap();
    assert_eq!(config.api_addr.as_deref().unwrap(), "https://t:1");
    assert_eq!(
        config.peer_port.as_ref().unwrap().advertised.to_string(),
        "v:2",
        "an empty variable counts as unset"
    );
    assert_eq!(config.storage.node_id.as_str(), "n");
    assert_eq!(config.storage.path, Path::new("/p"));
    assert!(config.storage.role.is_non_voter());
    let bad = Environment::from_pairs([("TENURE_API_ADDR", "nonsense")], Some("h"));
    let error = load_in(&files, &bad).unwrap_err().to_string();
    assert!(
        error.starts_with("environment variable TENURE_API_ADDR: api_addr:"),
        "{error}"
    );
}

#[test]
fn invalid_input_is_rejected_with_key_and_line() {
    let top = |extra: &str| format!("{PLAIN}{RAFT}{extra}\n");
    let listener =
        |extra: &str| format!("{RAFT}listener \"tcp\" {{\n tls_disable = true\n {extra}\n}}\n");
    let tls = |extra: &str| format!("{RAFT}listener \"tcp\" {{\n {extra}\n}}\n");
    let unix = |keys: &str| format!("{PLAIN}{RAFT}listener \"unix\" {{\n {keys}\n}}\n");
    let storage =
        |extra: &str| format!("{PLAIN}storage \"raft\" {{\n path = \"/d\"\n {extra}\n}}\n");
    let table: Vec<(String, &str)> = vec![
        (String::new(), "listener: at least one"),
        (PLAIN.into(), "storage: a storage"),
        (
            "listener \"tcp\" {".into(),
            "tenure.hcl:1:17: syntax error: expected \"}\"",
        ),
        (top("bogus = 1"), "tenure.hcl:7:1: bogus: unknown key"),
        (
            top("api_addr = \"${x}\""),
            "tenure.hcl:7:1: api_addr: \"${x}\" must",
        ),
        (
            top("api_addr = [5]"),
            "api_addr: must be a string, but is a list",
        ),
        (
            top("api_addr \"a\" {}"),
            "api_addr: is not a stanza; write key = value",
        ),
        (top("api_addr = \"host:1\""), "must begin with https://"),
        (
            top("log_level = \"loud\""),
            "log_level: \"loud\" is not one of",
        ),
        (
            top("audit \"file\" \"a\" {}"),
            "audit \"file\": file_path: file_path is required",
        ),
        (
            top("seal \"pkcs11\" { }"),
            "only the seals static, transit, awskms",
        ),
        (top("seal \"pkcs11\" { }"), "docs/operations/tpm-and-hsm.md"),
        (top("seal \"awskms\" { }"), "kms_key_id: is required"),
        (
            top("seal \"awskms\" {\n kms_key_id = \"k\"\n access_key = \"a\"\n}"),
            "secret_key: must be set together with",
        ),
        (
            top("seal \"awskms\" {\n kms_key_id = \"k\"\n endpoint = \"kms\"\n}"),
            "endpoint: must begin with https",
        ),
        (top("seal \"static\" { }"), "current_key_id: is required"),
        (
            top(
                "seal \"static\" {\n current_key_id = \"a\"\n current_key = \"k\"\n previous_key = \"p\"\n}",
            ),
            "previous_key: must be set together with",
        ),
        (
            top("seal \"transit\" {\n address = \"ftp://x\"\n}"),
            "must begin with https",
        ),
        (
            top(
                "seal \"transit\" {\n address = \"https://x\"\n key_name = \"a/../b\"\n token = \"t\"\n}",
            ),
            "key_name: must be letters",
        ),
        (
            top(
                "seal \"transit\" {\n address = \"https://x\"\n key_name = \"k\"\n token = \"t\"\n tls_skip_verify = true\n}",
            ),
            "tls_skip_verify: not supported",
        ),
        (
            top("backend \"raft\" { }"),
            "only one storage stanza is allowed",
        ),
        (
            top("ha_storage \"consul\" { }"),
            "ha_storage: not supported",
        ),
        (
            top("default_lease_ttl = \"800h\"\nmax_lease_ttl = \"10h\""),
            "tenure.hcl:7:1: default_lease_ttl",
        ),
        (
            top("max_lease_ttl = \"10ms\""),
            "max_lease_ttl: must be at least 1s",
        ),
        (top("max_lease_ttl = -5"), "max_lease_ttl"),
        (top("max_lease_ttl = \"-5s\""), "must not be negative"),
        (
            top("max_lease_ttl = 0.5"),
            "max_lease_ttl: must be at least 1s",
        ),
        (
            top("self_init {}\nself_init {}"),
            "tenure.hcl:8:11: self_init: only one self_init stanza is allowed",
        ),
        (
            top("storage \"raft\" { path = \"/e\" }"),
            "only one storage stanza is allowed",
        ),
        (
            format!("{PLAIN}storage \"consul\" {{\n path = \"/d\"\n}}"),
            "storage \"file\" { path = ",
        ),
        (
            format!("{PLAIN}storage {{\n path = \"/d\"\n}}"),
            "requires a type",
        ),
        (
            format!("{RAFT}listener \"udp\" {{ }}"),
            "only listener \"tcp\" and \"unix\"",
        ),
        (unix(""), "listener \"unix\": address: is required"),
        (
            unix("address = \"/s\"\n socket_mode = \"rw\""),
            "not a valid file mode",
        ),
        (
            unix("address = \"/s\"\n socket_user = \"no one at all\""),
            "was not found in /etc/passwd; use its numeric ID",
        ),
        (
            unix("address = \"/s\"\n proxy_protocol_behavior = \"use_always\""),
            "proxy_protocol_behavior: not supported",
        ),
        (
            format!("{RAFT}listener \"unix\" {{ address = \"/s\" }}"),
            "cluster_address: is required without a listener \"tcp\"",
        ),
        (
            format!(
                "{RAFT}listener \"unix\" {{\n address = \"/s\"\n cluster_address = \"127.0.0.1:1\"\n}}"
            ),
            "api_addr: is required without a listener \"tcp\"",
        ),
        (
            listener("address = \"{{ GetPrivateInterfaces | math `address` `+1` }}:8200\""),
            "tenure.hcl:6:2: listener \"tcp\": address: {{ GetPrivateInterfaces",
        ),
        (
            tls("address = \"127.0.0.1:1\""),
            "tls_cert_file: is required; set it, or check its spelling. To run without TLS, set",
        ),
        (
            tls("tls_cert_flie = \"/c\"\n max_request_size = 1024"),
            "check its spelling (unknown keys in this stanza: tls_cert_flie).",
        ),
        (tls("tls_cert_file = \"/c\""), "tls_key_file: is required"),
        (
            tls(
                "tls_cert_file = \"/c\"\n tls_key_file = \"/k\"\n tls_cipher_suites = \"TLS_RSA_WITH_AES_128_CBC_SHA\"",
            ),
            "none of these cipher suites is supported; choose from TLS_ECDHE",
        ),
        (
            tls(
                "tls_cert_file = \"/c\"\n tls_key_file = \"/k\"\n tls_min_version = \"tls13\"\n tls_max_version = \"tls12\"",
            ),
            "must not be lower than tls_min_version",
        ),
        (
            tls("tls_cert_file = \"/c\"\n tls_key_file = \"/k\"\n tls_min_version = \"tls10\""),
            "below 1.2",
        ),
        (
            tls(
                "tls_cert_file = \"/c\"\n tls_key_file = \"/k\"\n tls_require_and_verify_client_cert = true",
            ),
            "requires tls_client_ca_file",
        ),
        (
            listener("address = \"0.0.0.0:8200\""),
            "api_addr: is required",
        ),
        (
            listener("address = \"nowhere\""),
            "tenure.hcl:6:2: listener \"tcp\": address:",
        ),
        (
            listener("max_request_size = 5"),
            "5 is not between 1024 and",
        ),
        (listener("max_connections = \"many\""), "not a whole number"),
        (
            listener("x_forwarded_for_client_cert_header = \"x-client-cert\""),
            "accepted only from the TLS connection",
        ),
        (listener("tls_dissable = true"), "tls_dissable: unknown key"),
        (storage("node_id = \" a\""), "node_id"),
        (storage("cluster_addr = \"a:1\""), "set it at the top level"),
        (
            storage("performance { heartbeat_ms = 300 }"),
            "at least three times",
        ),
        (
            storage("performance {\n election_min_ms = 1200\n }"),
            "election_max_ms: must be greater than",
        ),
        (
            storage("state_check = \"on\""),
            "state_check: must be \"enforce\", \"report\" or \"off\"",
        ),
        (
            storage("read_confirmation = \"none\""),
            "read_confirmation: must be \"lease\" or \"quorum\"",
        ),
        (
            storage("retry_join { }"),
            "retry_join: leader_peer_addr: is required",
        ),
        (
            storage("retry_join { auto_join = \"provider=aws\" }"),
            "retry_join: auto_join: not supported: add one retry_join stanza for each node",
        ),
        (storage("retry_join = 5"), "must be a stanza"),
        (storage("snapshot_threshold_bytes = 1"), "is not between"),
        (storage("trailing_logs = 99"), "is not between"),
        (storage("cache_size_bytes = 128"), "is not between"),
    ];
    for (text, expected) in table {
        match load(&text) {
            Ok(_) => panic!("accepted, expected {expected:?}:\n{text}"),
            Err(error) => {
                let error = error.to_string();
                assert!(error.contains(expected), "{error:?} lacks {expected:?}");
            }
        }
    }
}

#[test]
fn invalid_files_are_rejected() {
    let env = Environment::from_pairs([], Some("h"));
    let error = |files: &[(&str, &str)]| load_in(files, &env).unwrap_err().to_string();
    assert!(error(&[("a.txt", "")]).contains("contains no .hcl or .json"));
    assert!(error(&[("a.json", "[]")]).contains("a.json:1:1: syntax error: expected a key"));
    assert!(error(&[("a.json", "{")]).contains("a.json:1:2: syntax error"));
    let missing = Config::load(&[PathBuf::from("/nonexistent/x.hcl")], &env).unwrap_err();
    assert!(missing.to_string().contains("failed to read"));
    let big = format!("# {}", "x".repeat(2 << 20));
    assert!(error(&[("a.hcl", &big)]).contains("larger than"));
    // Deep nesting must not overflow the parser's stack.
    let deep = format!("a = {}{}", "[".repeat(50_000), "]".repeat(50_000));
    assert!(load_in(&[("a.hcl", &deep)], &env).is_err());
    let deep = format!("{{\"a\": {}{}}}", "[".repeat(50_000), "]".repeat(50_000));
    assert!(load_in(&[("a.json", &deep)], &env).is_err());
}

#[test]
fn windows_encodings_are_handled() {
    let env = Environment::from_pairs([], Some("h"));
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("tenure.conf");
    let load = |bytes: &[u8]| {
        fs::write(&path, bytes).unwrap();
        Config::load(std::slice::from_ref(&path), &env).map(|config| config.cluster_name)
    };
    let text = format!("{PLAIN}{RAFT}cluster_name = \"b\u{fc}ro\"\n");
    let name = Some("b\u{fc}ro".to_owned());
    let crlf = text.replace('\n', "\r\n");
    assert_eq!(
        load(format!("\u{feff}{crlf}\0\0 ").trim_end().as_bytes()).unwrap(),
        name
    );
    assert_eq!(load(format!("{crlf}\u{1a}").as_bytes()).unwrap(), name);
    let utf16: Vec<u8> = format!("\u{feff}{text}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    assert_eq!(load(&utf16).unwrap(), name);
    let latin1: Vec<u8> = text.chars().map(|c| c as u8).collect();
    assert!(
        load(&latin1)
            .unwrap_err()
            .to_string()
            .contains("line 7 is not valid UTF-8")
    );
    let quotes = text.replace('"', "\u{201d}");
    assert!(
        load(quotes.as_bytes())
            .unwrap_err()
            .to_string()
            .contains("typographic quote")
    );
}

#[test]
fn file_listed_twice_is_read_once() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a.hcl");
    fs::write(&file, format!("{PLAIN}{RAFT}")).unwrap();
    let more = dir.path().join("more");
    fs::write(&more, "{\"cluster_name\": \"c\"}").unwrap();
    let paths = [dir.path().to_owned(), file, more];
    let config = Config::load(&paths, &Environment::from_pairs([], Some("h"))).unwrap();
    assert_eq!(config.listeners.len(), 1);
    assert_eq!(config.cluster_name.as_deref(), Some("c"));
}

#[test]
fn vault_helm_chart_style_is_accepted() {
    let config = load(
        r#"
ui = false
disable_mlock = true
listener "tcp" {
  tls_disable = "true"
  address = "[::]:8200"
  cluster_address = "[::]:8201"
  telemetry { unauthenticated_metrics_access = true }
}
storage "raft" { path = "/vault/data" }
service_registration "kubernetes" {}
api_addr = "http://tenure:8200"
"#,
    )
    .unwrap();
    assert_eq!(
        config.peer_port.as_ref().unwrap().listen.to_string(),
        "[::]:8201"
    );
    assert_eq!(
        config.peer_port.as_ref().unwrap().advertised.to_string(),
        "tenure:8201"
    );
    assert!(
        config
            .warnings
            .iter()
            .any(|w| w.contains("service_registration"))
    );
}

#[test]
fn service_registration_prefers_the_environment_and_validates_names() {
    let load = |stanza: &str, pod: &str| {
        let env = Environment::from_pairs([("VAULT_K8S_POD_NAME", pod)], None);
        load_in(&[("tenure.hcl", &format!("{FULL}{stanza}"))], &env)
    };
    let stanza = "service_registration \"kubernetes\" {\n namespace = \"a\"\n pod_name = \"b\"\n}";
    for (variable, expected) in [("", "b"), ("tenure-0", "tenure-0")] {
        let config = load(stanza, variable).unwrap();
        let pod = config.service_registration.unwrap();
        assert_eq!((&*pod.namespace, &*pod.pod_name), ("a", expected));
    }
    let error = load(stanza, "a/b").unwrap_err().to_string();
    assert!(error.contains("VAULT_K8S_POD_NAME"), "{error}");
    assert_eq!(load("", "a/b").unwrap().service_registration, None);

    let consul = load("service_registration \"consul\" { address = \"x\" }", "").unwrap();
    assert_eq!(consul.service_registration, None);
    let is_warning = |warning: &String| warning.contains("\"consul\": ignored");
    assert!(consul.warnings.iter().any(is_warning));
}

#[test]
fn dev_is_loopback_and_leaves_nothing() {
    let config = Config::dev(&DevOptions::default()).unwrap();
    let address = |config: &Config| config.listeners[0].edge.address.tcp().unwrap();
    assert!(address(&config).ip().is_loopback());
    assert!(config.peer_port.as_ref().unwrap().listen.ip().is_loopback());
    assert_eq!(config.listeners[0].edge.tls, ListenerTls::Disabled);
    let path = config.storage.path.clone();
    assert!(path.is_dir());
    drop(config);
    assert!(!path.exists());
    let any = DevOptions {
        address: "127.0.0.1:0".parse().unwrap(),
        cluster_port: 0,
        ..DevOptions::default()
    };
    let config = Config::dev(&any).unwrap();
    assert_ne!(address(&config).port(), 0);
    assert_eq!(
        config.peer_port.as_ref().unwrap().advertised.port(),
        config.peer_port.as_ref().unwrap().listen.port()
    );
}

#[test]
fn dev_warns_about_other_addresses_and_keeps_its_peer_port_on_loopback() {
    for (address, advertised, warns) in [
        ("127.0.0.1:8200", "http://127.0.0.1:8200", false),
        ("0.0.0.0:8200", "http://127.0.0.1:8200", true),
        ("[::]:8200", "http://127.0.0.1:8200", true),
        ("192.0.2.1:8200", "http://192.0.2.1:8200", true),
    ] {
        let options = DevOptions {
            address: address.parse().unwrap(),
            ..DevOptions::default()
        };
        let config = Config::dev(&options)
            .unwrap()
            .dev_with(&[], &Environment::default(), false)
            .unwrap();

        assert_eq!(config.api_addr.as_deref().unwrap(), advertised);
        assert_eq!(config.warnings.concat().contains("other machines"), warns);
        assert!(config.peer_port.as_ref().unwrap().listen.ip().is_loopback());
    }
}

#[test]
fn inmem_storage_uses_temporary_directory() {
    let text = |stanza: &str| format!("listener \"tcp\" {{ tls_disable = true }}\n{stanza}");
    let config = load(&text("storage \"inmem\" {}")).unwrap();
    let path = config.storage.path.clone();
    assert!(path.is_dir());
    assert!(
        config
            .warnings
            .iter()
            .any(|warning| warning.contains("deleted when the server exits"))
    );
    drop(config);
    assert!(!path.exists());
    let error = load(&text("storage \"inmem\" { path = \"/data\" }")).unwrap_err();
    assert!(error.to_string().contains("unknown key"), "{error}");
}

#[test]
fn one_seal_stanza_can_be_disabled() {
    let seal = |disabled: bool| {
        format!(
            "seal \"awskms\" {{\n kms_key_id = \"{disabled}\"\n disabled = \"{disabled}\"\n}}\n"
        )
    };
    let (old, new) = (seal(true), seal(false));
    let (old, new) = (old.as_str(), new.as_str());
    let shamir = "seal \"shamir\" {\n disabled = true\n}\n";
    let read = |stanzas: &[&str]| load(&format!("{FULL}{}", stanzas.concat())).map(|c| c.seal);
    let both = read(&[old, new]).unwrap();
    assert!(both.enabled.is_some() && both.disabled.is_some());
    assert_eq!(read(&[shamir, new]).unwrap().enabled, both.enabled);
    let to_shamir = read(&[old]).unwrap();
    assert_eq!(
        (to_shamir.enabled, to_shamir.disabled),
        (None, both.disabled)
    );
    for (stanzas, problem) in [
        ([new, new], "set disabled = true in the old one"),
        ([old, old], "only one seal stanza can be disabled"),
        ([shamir, old], "needs the stanza of the new seal"),
    ] {
        let error = read(&stanzas).unwrap_err().to_string();
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn seal_secrets_are_read_from_each_source() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, bytes: &[u8]| {
        let path = dir.path().join(name);
        fs::write(&path, bytes).unwrap();
        format!("file://{}", path.display())
    };
    let key = [7_u8; 32];
    let with = |source: &str| {
        let stanza = format!(
            "seal \"static\" {{\n current_key_id = \"a\"\n current_key = \"{source}\"\n \
             previous_key_id = \"b\"\n previous_key = \"env://NO_SUCH_VARIABLE\"\n}}\n"
        );
        match load(&format!("{FULL}{stanza}"))
            .unwrap()
            .seal
            .enabled
            .unwrap()
        {
            SealStanza::Static(stanza) => stanza,
            _ => panic!("unexpected seal type"),
        }
    };
    let key_hex = hex::encode(key);
    for source in [
        file("raw", &key),
        file("hex", format!("{key_hex}\n").as_bytes()),
        file("base64", b"BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc="),
        key_hex.clone(),
    ] {
        assert_eq!(with(&source).current_key.key().unwrap().expose(), &key);
    }
    let short = with(&file("short", &key[..31]));
    assert!(short.current_key.key().is_err());
    assert!(with("file:///no/such/file").current_key.key().is_err());
    let (id, previous) = short.previous.unwrap();
    assert!(id == "b" && previous.key().is_err());
    // Debug output must not include inline secrets.
    let debug = format!(
        "{:?}",
        load(&format!(
            "{FULL}seal \"static\" {{\n current_key_id = \"a\"\n current_key = \"{key_hex}\"\n}}\n"
        ))
        .unwrap()
    );
    assert!(!debug.contains(&key_hex), "{debug}");
    let transit = "seal \"transit\" {\n address = \"https://bao:8200\"\n token = \"hvs.canary\"\n key_name = \
                   \"k\"\n mount_path = \"a/transit/\"\n disable_renewal = \"true\"\n tls_skip_verify = \"false\"\n}\n";
    let config = load(&format!("{FULL}{transit}")).unwrap();
    assert!(!format!("{config:?}").contains("canary"));
    match config.seal.enabled.unwrap() {
        SealStanza::Transit(stanza) => {
            assert_eq!(stanza.mount_path, "a/transit");
            assert!(stanza.disable_renewal && stanza.address.is_tls());
            assert_eq!(stanza.token.text().unwrap().expose(), "hvs.canary");
        }
        _ => panic!("unexpected seal type"),
    }
}
