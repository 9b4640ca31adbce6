//! All annotations that the webhook supports. This list drives parsing, the flags of `tenure
//! agent-inject`, and the table in `docs/reference/injector.md`.

use super::annotation::ValueType::{
    Count, Duration, Flag, Fraction, Namespace, OneOf, Quantity, Text,
};
use super::annotation::{
    Annotation, global_or_per_secret, ignored, option, per_secret, plain, rejected_unless,
};

/// Defines a constant for each annotation, and the list of all of them.
macro_rules! annotations {
    ($($id:ident = $annotation:expr;)*) => {
        $(pub(super) const $id: Annotation = $annotation;)*

        /// All annotations, in documentation order.
        pub const ALL: &[Annotation] = &[$($id),*];
    };
}

const SINGLE_CONNECTION: &str = "the agent uses a single persistent connection to the cluster";

annotations! {
    INJECT = plain("agent-inject", Flag, "false",
        "Inject an agent into this pod. Without it, the other annotations are ignored.");
    STATUS = plain("agent-inject-status", Text, "",
        "Set to `injected` by the webhook. A pod with this value is not modified.");

    SECRET = per_secret("agent-inject-secret", Text, "",
        "Path of a secret to write to the file `NAME`.");
    TEMPLATE = per_secret("agent-inject-template", Text, "set by agent-inject-default-template",
        "Template for the file.");
    TEMPLATE_FILE = per_secret("agent-inject-template-file", Text, "",
        "Path to the file's template in the agent's container (see `agent-configmap` and \
         `agent-copy-volume-mounts`).");
    DEFAULT_TEMPLATE = plain("agent-inject-default-template", OneOf(&["map", "json"]), "map",
        "Format of a secret that has no template: one line per key, or JSON.")
        .flag("default-template", "AGENT_INJECT_DEFAULT_TEMPLATE");
    FILE = per_secret("agent-inject-file", Text, "NAME in lower case",
        "File name, which may include subdirectories.");
    PERMS = per_secret("agent-inject-perms", Text, "0644",
        "File mode, such as 0400.");
    COMMAND = per_secret("agent-inject-command", Text, "",
        "Shell command to run whenever the file changes. Tenure's image has no shell, so \
         set `agent-image` to one that does.");
    LEFT_DELIMITER = per_secret("agent-template-left-delim", Text, "{{",
        "Left delimiter of template actions.");
    RIGHT_DELIMITER = per_secret("agent-template-right-delim", Text, "}}",
        "Right delimiter of template actions.");
    ERROR_ON_MISSING_KEY = per_secret("error-on-missing-key", Flag, "",
        "By default, a template fails if it prints a key that the secret lacks. With `true`, even \
         testing for the key fails. With `false`, the key is rendered as `<no value>`.");
    SECRET_VOLUME_PATH = global_or_per_secret("secret-volume-path", Text, "/vault/secrets",
        "Directory of the in-memory secrets volume. With `-NAME`, applies to that file only.");
    PRESERVE_SECRET_CASE = global_or_per_secret("preserve-secret-case", Flag, "false",
        "Preserve the case of `NAME` in the file name.");
    INJECT_TOKEN = plain("agent-inject-token", Flag, "false",
        "Also write the agent's token to the file `token` in `secret-volume-path`.");
    INJECT_CONTAINERS = plain("agent-inject-containers", Text, "all",
        "Comma-separated containers that mount the files. Init containers always mount them.");
    SPIFFE_ROLE = plain("spiffe-role", Text, "",
        "Role of the `spiffe` engine. Gives the pod a [workload identity](#workload-identity).");

    ROLE = plain("role", Text, "", "Role to log in as. Required for the `kubernetes` method, and ignored by methods without roles, such as `approle`.");
    AUTH_TYPE = plain("auth-type", Text, "kubernetes", "Auth method.")
        .flag("vault-auth-type", "AGENT_INJECT_VAULT_AUTH_TYPE");
    AUTH_PATH = plain("auth-path", Text, "auth/ followed by the method", "Mount path of the auth method.")
        .flag("vault-auth-path", "AGENT_INJECT_VAULT_AUTH_PATH");
    AUTH_CONFIG = option("auth-config", Text, "",
        "Sets a key of the method's `config`, with `-` for `_`, such as `auth-config-token-path`.");
    AUTH_MIN_BACKOFF = plain("auth-min-backoff", Duration, "1s",
        "Delay after the first failed login.").flag("auth-min-backoff", "AGENT_INJECT_AUTH_MIN_BACKOFF");
    AUTH_MAX_BACKOFF = plain("auth-max-backoff", Duration, "5m",
        "Maximum delay between failed logins.").flag("auth-max-backoff", "AGENT_INJECT_AUTH_MAX_BACKOFF");
    EXIT_ON_ERR = plain("agent-auto-auth-exit-on-err", Flag, "false",
        "Exit the agent when a login fails.");
    ACCOUNT_TOKEN_VOLUME = plain("agent-service-account-token-volume-name", Text, "",
        "Volume that contains the service account token to log in with, such as one \
         projected only for Tenure. Defaults to the pod's token or, if it has none, one that \
         only the agent mounts.");

    SERVICE = plain("service", Text, "", "Address of the cluster.").flag("vault-address", "AGENT_INJECT_VAULT_ADDR");
    NAMESPACE = plain("namespace", Namespace, "", "Tenure namespace of the login and the secrets.")
        .flag("vault-namespace", "AGENT_INJECT_VAULT_NAMESPACE");
    TLS_SECRET = plain("tls-secret", Text, "",
        "Kubernetes Secret with certificates, mounted at `/vault/tls`.");
    CA_CERT = plain("ca-cert", Text, "", "Path to the CA certificate for verifying the cluster.");
    CA_PEM = plain("ca-cert-bytes", Text, "",
        "CA certificate as PEM or base64-encoded PEM, used if `ca-cert` is not set.")
        .flag("vault-cacert-bytes", "AGENT_INJECT_VAULT_CACERT_BYTES");
    CA_KEY = plain("ca-key", Text, "", "Path to a directory of CA certificates.");
    CLIENT_CERT = plain("client-cert", Text, "", "Path to a client certificate.");
    CLIENT_KEY = plain("client-key", Text, "", "Path to the client certificate's private key.");
    TLS_SERVER_NAME = plain("tls-server-name", Text, "", "Name to verify in the cluster's certificate.");
    TLS_SKIP_VERIFY = rejected_unless("tls-skip-verify", "false",
        "skipping verification could send the token to any server; set ca-cert instead");
    CLIENT_MAX_RETRIES = ignored("client-max-retries", "calls are retried until their deadline");
    CLIENT_TIMEOUT = ignored("client-timeout", "each call has a fixed deadline");
    PROXY_ADDRESS = ignored("proxy-address", "the agent connects to the cluster without a proxy");

    PRE_POPULATE = plain("agent-pre-populate", Flag, "true",
        "Add an init container that writes the files before the pod's containers start.");
    PRE_POPULATE_ONLY = plain("agent-pre-populate-only", Flag, "false",
        "Add only the init container, with no sidecar. Useful for jobs.");
    INIT_FIRST = plain("agent-init-first", Flag, "false",
        "Run the agent's init container first, so that the other init containers can read \
         the files.");
    NATIVE_SIDECAR = plain("agent-native-sidecar", Flag, "true for a job without agent-enable-quit",
        "Run the agent as a native sidecar, which stops after the pod's containers, so that a \
         job can finish.")
        .flag("native-sidecar", "AGENT_INJECT_NATIVE_SIDECAR");
    REVOKE_ON_SHUTDOWN = plain("agent-revoke-on-shutdown", Flag, "false",
        "Revoke the token and its leases when the pod terminates.")
        .flag("revoke-on-shutdown", "AGENT_INJECT_REVOKE_ON_SHUTDOWN");
    REVOKE_GRACE = plain("agent-revoke-grace", Count, "5",
        "Seconds to wait before revoking, so that the other containers can exit.");

    CACHE_ENABLE = plain("agent-cache-enable", Flag, "false",
        "Enable the agent's caching proxy for the pod's containers.");
    CACHE_PORT = plain("agent-cache-listener-port", Count, "8200", "Port of the proxy, on 127.0.0.1.");
    CACHE_TOKEN = plain("agent-cache-use-auto-auth-token", OneOf(&["true", "false", "force"]), "true",
        "Use the agent's token for requests that have none. `force` uses it for all requests.");
    ENABLE_QUIT = plain("agent-enable-quit", Flag, "false",
        "Allow the pod's containers to stop the agent with `POST /agent/v1/quit` on the \
         proxy's port.");
    CACHE_EXIT_ON_ERR = ignored("agent-cache-exit-on-err", "the cache is in memory only, so there is nothing to restore");

    EXIT_ON_RETRY_FAILURE = plain("template-config-exit-on-retry-failure", Flag, "true",
        "Exit the agent when reading a secret still fails after all retries.")
        .flag("template-config-exit-on-retry-failure", "AGENT_INJECT_TEMPLATE_CONFIG_EXIT_ON_RETRY_FAILURE");
    RENDER_INTERVAL = plain("template-static-secret-render-interval", Duration, "5m",
        "Interval for re-reading secrets that have no lease.")
        .flag("template-static-secret-render-interval", "AGENT_INJECT_TEMPLATE_STATIC_SECRET_RENDER_INTERVAL");
    LEASE_THRESHOLD = plain("template-lease-renewal-threshold", Fraction, "0.9",
        "Fraction of a non-renewable lease's TTL after which the secret is read again.")
        .flag("template-lease-renewal-threshold", "AGENT_INJECT_TEMPLATE_LEASE_RENEWAL_THRESHOLD");
    MAX_CONNECTIONS = ignored("template-max-connections-per-host", SINGLE_CONNECTION);

    CONFIG_MAP = plain("agent-configmap", Text, "",
        "ConfigMap with the agent's `config-init.hcl` and `config.hcl`, mounted at \
         `/vault/configs`. Replaces the secret and auth annotations.");
    EXTRA_SECRET = plain("agent-extra-secret", Text, "", "Kubernetes Secret to mount at `/vault/custom`.");
    COPY_VOLUME_MOUNTS = plain("agent-copy-volume-mounts", Text, "",
        "Container whose volume mounts are copied to the agent.");
    IMAGE = plain("agent-image", Text, "", "Image of the agent. It must run `tenure`.")
        .flag("vault-image", "AGENT_INJECT_VAULT_IMAGE");
    LOG_LEVEL = plain("log-level", Text, "info", "Log level of the agent.");
    LOG_FORMAT = plain("log-format", OneOf(&["standard", "json"]), "standard", "Log format of the agent.");

    RUN_AS_USER = plain("agent-run-as-user", Count, "100", "Numeric user ID of the agent.")
        .flag("run-as-user", "AGENT_INJECT_RUN_AS_USER");
    RUN_AS_GROUP = plain("agent-run-as-group", Count, "1000", "Numeric group ID of the agent.")
        .flag("run-as-group", "AGENT_INJECT_RUN_AS_GROUP");
    RUN_AS_SAME_USER = plain("agent-run-as-same-user", Flag, "false",
        "Run the agent as the user of the pod's first container, so that the container can \
         read files with mode 0400.")
        .flag("run-as-same-user", "AGENT_INJECT_RUN_AS_SAME_USER");
    SET_SECURITY_CONTEXT = plain("agent-set-security-context", Flag, "true",
        "Set the agent's security context. Use `false` to let the cluster assign one, as \
         OpenShift requires.")
        .flag("set-security-context", "AGENT_INJECT_SET_SECURITY_CONTEXT");
    SHARE_PROCESSES = plain("agent-share-process-namespace", Flag, "",
        "Share the process namespace between the pod's containers, so that a command can \
         send signals.");
    REQUESTS_CPU = plain("agent-requests-cpu", Quantity, "50m", "CPU request of the agent.")
        .flag("cpu-request", "AGENT_INJECT_CPU_REQUEST");
    REQUESTS_MEM = plain("agent-requests-mem", Quantity, "64Mi", "Memory request of the agent.")
        .flag("memory-request", "AGENT_INJECT_MEM_REQUEST");
    REQUESTS_EPHEMERAL = plain("agent-requests-ephemeral", Quantity, "", "Ephemeral storage request of the agent.")
        .flag("ephemeral-storage-request", "AGENT_INJECT_EPHEMERAL_REQUEST");
    LIMITS_CPU = plain("agent-limits-cpu", Quantity, "500m", "CPU limit of the agent.")
        .flag("cpu-limit", "AGENT_INJECT_CPU_LIMIT");
    LIMITS_MEM = plain("agent-limits-mem", Quantity, "128Mi", "Memory limit of the agent.")
        .flag("memory-limit", "AGENT_INJECT_MEM_LIMIT");
    LIMITS_EPHEMERAL = plain("agent-limits-ephemeral", Quantity, "", "Ephemeral storage limit of the agent.")
        .flag("ephemeral-storage-limit", "AGENT_INJECT_EPHEMERAL_LIMIT");
    JSON_PATCH = plain("agent-json-patch", Text, "",
        "JSON patch for the sidecar container. Supports `add`, `replace`, `remove` and `test`.");
    INIT_JSON_PATCH = plain("agent-init-json-patch", Text, "", "JSON patch for the init container.");

    REQUEST_NAMESPACE = ignored("agent-request-namespace", "the namespace is taken from the admission request");
    GO_MAX_PROCS = ignored("go-max-procs", "the agent is not a Go program; set agent-limits-cpu instead");
    DISABLE_IDLE = ignored("agent-disable-idle-connections", SINGLE_CONNECTION);
    DISABLE_KEEP_ALIVES = ignored("agent-disable-keep-alives", SINGLE_CONNECTION);
    TELEMETRY = ignored("agent-telemetry", "metrics are served at /agent/v1/metrics on the proxy's port");
}
