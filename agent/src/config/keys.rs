//! The top-level and `vault` configuration keys. `docs/reference/agent-configuration.md` is
//! generated from these tables and those of the other stanzas, which are listed here.

use tenure_edge::config::keys::UnsupportedKey::Ignored;
use tenure_edge::config::keys::{
    KeyTable, LOG_FORMAT, LOG_LEVEL, PATH, TEXT, UnsupportedKeys, ValueType, default_false, key,
    no_default,
};

use crate::{auth, proxy, sink, spiffe, template};

/// Returns all tables, in documentation order.
pub fn tables() -> Vec<&'static KeyTable> {
    let mut tables = vec![
        &TOP,
        &CLUSTER,
        &RETRY,
        &auth::config::AUTO_AUTH,
        &auth::config::METHOD,
    ];
    tables.extend(auth::methods::TABLES);
    tables.extend(proxy::TABLES);
    tables.extend([&sink::config::SINK, &sink::config::FILE]);
    tables.extend(template::keys::TABLES);
    tables.push(&spiffe::config::SPIFFE);
    tables
}

const STDERR_LOGS: &str = "logs go to standard error; use the service manager to store them";

/// The top-level keys.
pub const TOP: KeyTable = KeyTable {
    stanza: "",
    about: "Top-level settings.",
    keys: &[
        key(
            "vault",
            ValueType::Stanza,
            no_default,
            "Address and TLS settings of the cluster.",
        ),
        key(
            "tenure",
            ValueType::Stanza,
            no_default,
            "Alias for `vault`.",
        ),
        key(
            "auto_auth",
            ValueType::Stanza,
            no_default,
            "Configures how the agent logs in and where it writes the token.",
        ),
        key(
            "listener",
            ValueType::Stanza,
            no_default,
            "Address on which the agent serves requests. Repeat the stanza for each address.",
        ),
        key(
            "cache",
            ValueType::Stanza,
            no_default,
            "Caches responses that contain tokens or leases for as long as these are valid.",
        ),
        key(
            "api_proxy",
            ValueType::Stanza,
            no_default,
            "Selects the token and namespace of forwarded requests.",
        ),
        key(
            "template",
            ValueType::Stanza,
            no_default,
            "File to render from secrets. Repeat the stanza for each file.",
        ),
        key(
            "template_config",
            ValueType::Stanza,
            no_default,
            "Settings shared by all templates.",
        ),
        key(
            "env_template",
            ValueType::Stanza,
            no_default,
            "Environment variable to render from secrets for the `exec` child process.",
        ),
        key(
            "exec",
            ValueType::Stanza,
            no_default,
            "Child process that receives secrets as environment variables.",
        ),
        key(
            "spiffe",
            ValueType::Stanza,
            no_default,
            "Provides a workload identity over the SPIFFE Workload API and in files.",
        ),
        key(
            "pid_file",
            PATH,
            no_default,
            "File to write the agent's process ID to. It is removed on exit.",
        ),
        key(
            "exit_after_auth",
            ValueType::Flag,
            default_false,
            "Exit once the token is written to every sink and every template is rendered.",
        ),
        LOG_LEVEL,
        LOG_FORMAT,
    ],
    unsupported: UNSUPPORTED_TOP_KEYS,
};

/// Top-level keys of Vault's and OpenBao's agents that Tenure ignores.
const UNSUPPORTED_TOP_KEYS: UnsupportedKeys = &[
    (
        "disable_mlock",
        Ignored("memory is locked only if RLIMIT_MEMLOCK is unlimited"),
    ),
    ("ui", Ignored("only servers serve the web console")),
    ("log_file", Ignored(STDERR_LOGS)),
    ("log_rotate_bytes", Ignored(STDERR_LOGS)),
    ("log_rotate_duration", Ignored(STDERR_LOGS)),
    ("log_rotate_max_files", Ignored(STDERR_LOGS)),
    (
        "disable_idle_connections",
        Ignored("all requests to a server share one connection"),
    ),
    (
        "disable_keep_alives",
        Ignored("all requests to a server share one connection"),
    ),
    (
        "telemetry",
        Ignored("metrics are served at /agent/v1/metrics on each listener"),
    ),
];

/// Keys of the `vault` or `tenure` stanza.
pub const CLUSTER: KeyTable = KeyTable {
    stanza: "vault",
    about: "Address and TLS settings of the cluster. `tenure` is an alias. Command-line flags \
         override the environment (`TENURE_ADDR`, `TENURE_CACERT`, `TENURE_CAPATH`, \
         `TENURE_CACERT_BYTES`, `TENURE_CLIENT_CERT`, `TENURE_CLIENT_KEY`, \
         `TENURE_TLS_SERVER_NAME`, `TENURE_NAMESPACE`, and their `VAULT_` equivalents), which \
         overrides the file.",
    keys: &[
        key(
            "address",
            ValueType::Text("URL, or a list or comma-separated string of URLs"),
            || "https://127.0.0.1:8200".into(),
            "Server addresses: `https://`, `http://`, or `unix://` and the path of a socket. If one is unreachable, the agent tries the next.",
        ),
        key(
            "namespace",
            TEXT,
            || "root".into(),
            "Namespace of logins and templates. If the auth method sets one, this applies only to \
             templates and the proxy, and only if it is a descendant of the method's.",
        ),
        key(
            "ca_cert",
            PATH,
            || "the system trust store".into(),
            "PEM file of CA certificates for verifying the servers.",
        ),
        key(
            "ca_path",
            PATH,
            no_default,
            "Directory of PEM CA certificates.",
        ),
        key(
            "client_cert",
            PATH,
            no_default,
            "PEM client certificate for mutual TLS.",
        ),
        key(
            "client_key",
            PATH,
            no_default,
            "PEM private key of the client certificate.",
        ),
        key(
            "tls_server_name",
            TEXT,
            || "the address's host".into(),
            "Name to verify in the servers' certificates.",
        ),
        key(
            "tls_skip_verify",
            ValueType::Flag,
            default_false,
            "Certificate verification cannot be disabled. `true` is an error if any address uses HTTPS, and is otherwise ignored with a warning. The same applies to `VAULT_SKIP_VERIFY`.",
        ),
        key(
            "retry",
            ValueType::Stanza,
            no_default,
            "Retry settings for failed calls.",
        ),
    ],
    unsupported: &[(
        "tls_min_version",
        Ignored("TLS 1.2 and 1.3 are always supported"),
    )],
};

/// Keys of `vault { retry { … } }`.
pub const RETRY: KeyTable = KeyTable {
    stanza: "vault: retry",
    about: "Retry settings for failed calls.",
    keys: &[key(
        "num_retries",
        ValueType::Text("integer"),
        || "0".into(),
        "How many times a template retries a secret before `exit_on_retry_failure` stops the agent; 0 selects \
         12 attempts. Each call is also retried on every server until its deadline, unless it could be \
         executed twice. A negative value disables both kinds of retry.",
    )],
    unsupported: &[(
        "backoff",
        Ignored("the backoff is fixed, and grows from 25 ms to 1 s"),
    )],
};
