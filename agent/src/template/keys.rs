//! The keys of the template stanzas. `docs/reference/agent-configuration.md` is generated from
//! these tables.

use std::time::Duration;

use tenure_edge::config::keys::UnsupportedKey::{Ignored, Rejected};
use tenure_edge::config::keys::{
    ConfigKey, KeyTable, PATH, TEXT, ValueType, default_false, key, no_default, required,
};

use crate::limits::{
    TEMPLATE_COMMAND_MS, TEMPLATE_CONNECTIONS, TEMPLATE_CONNECTIONS_MAX, TEMPLATE_INTERVAL_MS,
};

/// The tables of all these stanzas.
pub const TABLES: &[&KeyTable] = &[
    &TEMPLATE,
    &TEMPLATE_EXEC,
    &WAIT,
    &SETTINGS,
    &ENV_TEMPLATE,
    &EXEC,
];

const SECOND: Duration = Duration::from_secs(1);
pub(super) const DAY: Duration = Duration::from_secs(86_400);
const COMMAND: ValueType =
    ValueType::Text("shell command, or a list of a program and its arguments");
const NAMES: ValueType = ValueType::Text("list of names");

const SOURCE: ConfigKey = key(
    "source",
    PATH,
    no_default,
    "Path to the template file. Set either this or `contents`.",
);
const CONTENTS: ConfigKey = key("contents", TEXT, no_default, "Inline template text.");
const LEFT: ConfigKey = key(
    "left_delimiter",
    TEXT,
    || "{{".into(),
    "Left delimiter of template actions.",
);
const RIGHT: ConfigKey = key(
    "right_delimiter",
    TEXT,
    || "}}".into(),
    "Right delimiter of template actions.",
);
const STRICT: ConfigKey = key(
    "error_on_missing_key",
    ValueType::Flag,
    || "only printing a missing key is an error".into(),
    "With `true`, even testing for a missing key is an error. With `false`, the key is rendered \
     as `<no value>`, which replaces a working file.",
);
const FATAL: ConfigKey = key(
    "error_fatal",
    ValueType::Flag,
    || "true".into(),
    "Allow errors in this template to stop the agent when `exit_on_retry_failure` is set.",
);
const DENIED: ConfigKey = key(
    "function_denylist",
    NAMES,
    no_default,
    "Functions that the template may not call. `*` matches any characters, as in `sprig_*`.",
);
const SANDBOX: ConfigKey = key(
    "sandbox_path",
    PATH,
    no_default,
    "Restrict the `file` and `writeToFile` functions to this directory.",
);

/// `template`.
pub const TEMPLATE: KeyTable = KeyTable {
    stanza: "template",
    about: "Renders secrets to a file. The file is replaced atomically when its content changes.",
    keys: &[
        SOURCE,
        CONTENTS,
        key("destination", PATH, required, "Path of the output file."),
        key(
            "create_dest_dirs",
            ValueType::Flag,
            || "true".into(),
            "Create missing parent directories.",
        ),
        key(
            "perms",
            ValueType::Text("[file mode](agent.md#file-modes), such as `\"0640\"`"),
            || "the existing mode, or for a new file 0640, reduced by the umask".into(),
            "Mode of the file.",
        ),
        key(
            "user",
            TEXT,
            || "the existing owner".into(),
            "Owner of the file, as a name or ID.",
        ),
        key(
            "group",
            TEXT,
            || "the existing group".into(),
            "Group of the file, as a name or ID.",
        ),
        key("uid", TEXT, no_default, "Alias for `user`."),
        key("gid", TEXT, no_default, "Alias for `group`."),
        key(
            "backup",
            ValueType::Flag,
            default_false,
            "Keep the previous file, with the suffix `.bak`.",
        ),
        LEFT,
        RIGHT,
        STRICT,
        FATAL,
        DENIED,
        key(
            "function_blacklist",
            NAMES,
            no_default,
            "Alias for `function_denylist`.",
        ),
        SANDBOX,
        key(
            "command",
            COMMAND,
            no_default,
            "Command to run after the file changes. If several templates have the same \
             command, it runs once.",
        ),
        key(
            "command_timeout",
            DURATION_TYPE,
            default_command_timeout,
            "Timeout of the command.",
        ),
        key(
            "exec",
            ValueType::Stanza,
            no_default,
            "Alternative to `command` and `command_timeout`.",
        ),
        key(
            "wait",
            ValueType::Stanza,
            no_default,
            "Delay rendering, to combine several changes into one write. A string such as \
             `\"2s:10s\"` sets `min` and `max`.",
        ),
    ],
    unsupported: &[],
};

const DURATION_TYPE: ValueType = ValueType::Duration(SECOND, DAY);

fn default_command_timeout() -> String {
    tenure_edge::config::keys::format_duration(Duration::from_millis(TEMPLATE_COMMAND_MS))
}

const KILLED_ON_TIMEOUT: &str = "a command that times out is killed with SIGKILL";

/// `template { exec { … } }`.
pub const TEMPLATE_EXEC: KeyTable = KeyTable {
    stanza: "template: exec",
    about: "Command to run after the file changes.",
    keys: &[
        key("command", COMMAND, no_default, "Program and arguments."),
        key(
            "timeout",
            DURATION_TYPE,
            default_command_timeout,
            "Timeout of the command.",
        ),
        key(
            "enabled",
            ValueType::Flag,
            || "true".into(),
            "Accepted for compatibility. It must be true.",
        ),
    ],
    unsupported: &[
        (
            "env",
            Rejected("the command inherits the agent's environment"),
        ),
        ("splay", Ignored("the command runs immediately")),
        ("kill_signal", Ignored(KILLED_ON_TIMEOUT)),
        ("kill_timeout", Ignored(KILLED_ON_TIMEOUT)),
        (
            "reload_signal",
            Ignored("the command is run again for each change"),
        ),
    ],
};

/// `template { wait { … } }`.
pub const WAIT: KeyTable = KeyTable {
    stanza: "template: wait",
    about: "Delays rendering, to combine several changes into one write. The first rendering \
         is not delayed.",
    keys: &[
        key(
            "min",
            ValueType::Duration(Duration::ZERO, DAY),
            || "0s".into(),
            "Time to wait after the latest change.",
        ),
        key(
            "max",
            ValueType::Duration(Duration::ZERO, DAY),
            || "4 × `min`".into(),
            "Maximum time to wait after the first change.",
        ),
    ],
    unsupported: &[],
};

/// `template_config`.
pub const SETTINGS: KeyTable = KeyTable {
    stanza: "template_config",
    about: "Settings shared by all templates.",
    keys: &[
        key(
            "exit_on_retry_failure",
            ValueType::Flag,
            default_false,
            "Exit when a secret cannot be read after 12 attempts (see `num_retries`), or a template \
             cannot be rendered. Otherwise the agent keeps retrying.",
        ),
        key(
            "static_secret_render_interval",
            ValueType::Duration(Duration::from_millis(1), Duration::from_secs(365 * 86_400)),
            || {
                tenure_edge::config::keys::format_duration(Duration::from_millis(
                    TEMPLATE_INTERVAL_MS,
                ))
            },
            "Interval for re-reading secrets that have no lease. Values below one second act as one second.",
        ),
        key(
            "watch_secrets",
            ValueType::Flag,
            || "true".into(),
            "[Watch](agent.md#watched-secrets) kv secrets and static roles, and render their changes immediately. Vault Agent has no such setting.",
        ),
        key(
            "max_connections_per_host",
            ValueType::Number(1, TEMPLATE_CONNECTIONS_MAX),
            || TEMPLATE_CONNECTIONS.to_string(),
            "Maximum number of secrets read concurrently.",
        ),
        key(
            "lease_renewal_threshold",
            ValueType::Text("number between 0 and 1"),
            || "0.9".into(),
            "Fraction of a lease's TTL after which the secret is read again. The same \
             secret is returned for as long as its lease can be renewed.",
        ),
    ],
    unsupported: &[],
};

/// `env_template "NAME"`.
pub const ENV_TEMPLATE: KeyTable = KeyTable {
    stanza: "env_template \"NAME\"",
    about: "Renders secrets to an environment variable of the `exec` child process.",
    keys: &[
        SOURCE, CONTENTS, LEFT, RIGHT, STRICT, FATAL, DENIED, SANDBOX,
    ],
    unsupported: &[],
};

/// `exec`.
pub const EXEC: KeyTable = KeyTable {
    stanza: "exec",
    about: "Runs a child process with the `env_template` variables. The agent forwards signals \
         to it, and exits with its exit code.",
    keys: &[
        key(
            "command",
            ValueType::Text("list of a program and its arguments"),
            required,
            "Program and arguments.",
        ),
        key(
            "restart_on_secret_changes",
            ValueType::Text("`always` or `never`"),
            || "always".into(),
            "Whether to restart the process when a variable changes.",
        ),
        key(
            "restart_stop_signal",
            ValueType::Text("signal name"),
            || "SIGTERM".into(),
            "Signal that stops the process for a restart.",
        ),
        key(
            "child_process_stdout",
            PATH,
            || "the agent's".into(),
            "File to append the process's standard output to.",
        ),
        key(
            "child_process_stderr",
            PATH,
            || "the agent's".into(),
            "File to append the process's standard error to.",
        ),
    ],
    unsupported: &[],
};
