//! The keys at the top of the file and of the cluster. `docs/agent-configuration.md` is made of these tables
//! and of those of the other stanzas, which are listed here.

use tenure_edge::config::keys::Foreign::{Ignored, RefusedUnlessFalse};
use tenure_edge::config::keys::{ForeignKeys, PATH, TEXT, Table, Takes, key, no, none};

use crate::{auth, proxy, sink, template};

/// All tables, in the order of the documentation. Each module adds its own.
pub fn tables() -> Vec<&'static Table> {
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
    tables
}

const STDERR_LOGS: &str = "logs go to standard error: let the service manager keep them";

/// What stands outside of all stanzas.
pub const TOP: Table = Table {
    stanza: "",
    about: "What stands outside of all stanzas.",
    keys: &[
        key(
            "vault",
            Takes::Stanza,
            none,
            "Where the cluster is, and how the agent reaches it.",
        ),
        key("tenure", Takes::Stanza, none, "The same as `vault`."),
        key(
            "auto_auth",
            Takes::Stanza,
            none,
            "How the agent logs in, and where the token goes.",
        ),
        key(
            "listener",
            Takes::Stanza,
            none,
            "Where services are answered; one stanza for each address.",
        ),
        key(
            "cache",
            Takes::Stanza,
            none,
            "Answers with tokens and leases are kept as long as these live.",
        ),
        key(
            "api_proxy",
            Takes::Stanza,
            none,
            "With which token requests are passed on.",
        ),
        key(
            "template",
            Takes::Stanza,
            none,
            "A file that is made of secrets; one stanza for each.",
        ),
        key(
            "template_config",
            Takes::Stanza,
            none,
            "What holds for all templates.",
        ),
        key(
            "env_template",
            Takes::Stanza,
            none,
            "A variable, made of secrets, of the program that `exec` runs.",
        ),
        key(
            "exec",
            Takes::Stanza,
            none,
            "A program that gets secrets as variables of its environment.",
        ),
        key(
            "pid_file",
            PATH,
            none,
            "Where the agent writes its process id. It is removed at the end.",
        ),
        key(
            "exit_after_auth",
            Takes::Flag,
            no,
            "Whether the agent ends once each sink has the token and each template is written.",
        ),
        key(
            "log_level",
            Takes::Text("`trace`, `debug`, `info`, `warn` or `error`"),
            || "info".into(),
            "How much is logged, to standard error.",
        ),
        key(
            "log_format",
            Takes::Text("`standard` or `json`"),
            || "standard".into(),
            "Text for people, or a JSON object a line.",
        ),
    ],
    foreign: TOP_OF_OTHERS,
};

/// What Vault's and OpenBao's agents know there, and Tenure has no use for.
const TOP_OF_OTHERS: ForeignKeys = &[
    ("log_file", Ignored(STDERR_LOGS)),
    ("log_rotate_bytes", Ignored(STDERR_LOGS)),
    ("log_rotate_duration", Ignored(STDERR_LOGS)),
    ("log_rotate_max_files", Ignored(STDERR_LOGS)),
    (
        "disable_idle_connections",
        Ignored("one connection to a server carries all requests"),
    ),
    (
        "disable_keep_alives",
        Ignored("one connection to a server carries all requests"),
    ),
    (
        "telemetry",
        Ignored("metrics are at /agent/v1/metrics of a listener"),
    ),
];

/// `vault`, `tenure`.
pub const CLUSTER: Table = Table {
    stanza: "vault",
    about: "Where the cluster is, and how the agent reaches it. `tenure` is the same. Flags of the command go before \
            the environment (`TENURE_ADDR`, `TENURE_CACERT`, `TENURE_CAPATH`, `TENURE_CACERT_BYTES`, `TENURE_CLIENT_CERT`, `TENURE_CLIENT_KEY`, \
            `TENURE_TLS_SERVER_NAME`, and the same with `VAULT_`), and that before the file.",
    keys: &[
        key(
            "address",
            Takes::Text("URL, or several: a list, or a string with commas"),
            || "https://127.0.0.1:8200".into(),
            "The servers. Another one is asked where one is away.",
        ),
        key(
            "ca_cert",
            PATH,
            || "the system's".into(),
            "The authorities that the servers' certificates are checked by (PEM).",
        ),
        key("ca_path", PATH, none, "A folder of such files."),
        key(
            "client_cert",
            PATH,
            none,
            "The certificate that is shown to servers that ask for one (PEM).",
        ),
        key("client_key", PATH, none, "Its key (PEM)."),
        key(
            "tls_server_name",
            TEXT,
            || "the address's host".into(),
            "The name that the servers' certificates must have.",
        ),
        key(
            "retry",
            Takes::Stanza,
            none,
            "What happens when a call fails.",
        ),
    ],
    foreign: &[
        (
            "tls_skip_verify",
            RefusedUnlessFalse("certificates are always verified: give the authority's as ca_cert"),
        ),
        (
            "namespace",
            Ignored("there are no namespaces: everything is in the root"),
        ),
        ("tls_min_version", Ignored("TLS 1.2 and 1.3 are spoken")),
    ],
};

/// `vault { retry { … } }`.
pub const RETRY: Table = Table {
    stanza: "vault: retry",
    about: "What happens when a call fails.",
    keys: &[key(
        "num_retries",
        Takes::Text("whole number"),
        || "0".into(),
        "Negative: a call is never tried again. All else: it is, at each server in turn, for as long as its time \
         lasts, and never where it might be carried out twice.",
    )],
    foreign: &[("backoff", Ignored("waits grow from 25 ms to 1 s"))],
};
