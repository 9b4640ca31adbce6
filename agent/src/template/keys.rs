//! The keys of the template stanzas. `docs/agent-configuration.md` is generated from these tables.

use std::time::Duration;

use tenure_edge::config::keys::UnsupportedKey::{Ignored, Rejected};
use tenure_edge::config::keys::{
    ConfigKey, KeyTable, PATH, TEXT, ValueType, key, needed, no, none,
};

use crate::limits::{
    TEMPLATE_COMMAND_MS, TEMPLATE_CONNECTIONS, TEMPLATE_CONNECTIONS_MAX, TEMPLATE_INTERVAL_MS,
};

/// The tables of all these stanzas.
pub const TABLES: &[&KeyTable] = &[&TEMPLATE, &COMMANDS, &WAIT, &SETTINGS, &VARIABLE, &EXEC];

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(86_400);
const COMMAND: ValueType =
    ValueType::Text("shell command, or a list of a program and its arguments");
const NAMES: ValueType = ValueType::Text("list of names");

const SOURCE: ConfigKey = key(
    "source",
    PATH,
    none,
    "Path to the template file. Set either this or `contents`.",
);
const CONTENTS: ConfigKey = key("contents", TEXT, none, "Inline template text.");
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
    no,
    "Treat a missing key as an error instead of rendering `<no value>`.",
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
    none,
    "Functions that the template may not call.",
);
const SANDBOX: ConfigKey = key(
    "sandbox_path",
    PATH,
    none,
    "Restrict the `file` function to this directory.",
);

/// `template`.
pub const TEMPLATE: KeyTable = KeyTable {
    stanza: "template",
    about: "Renders secrets to a file. The file is replaced atomically when its content changes.",
    keys: &[
        SOURCE,
        CONTENTS,
        key("destination", PATH, needed, "Path of the output file."),
        key(
            "create_dest_dirs",
            ValueType::Flag,
            || "true".into(),
            "Create missing parent directories.",
        ),
        key(
            "perms",
            ValueType::Text("[file mode](agent-templates.md#file-modes), such as `\"0640\"`"),
            || "the existing mode, or 0644 for a new file".into(),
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
        key("uid", TEXT, none, "Alias for `user`."),
        key("gid", TEXT, none, "Alias for `group`."),
        key(
            "backup",
            ValueType::Flag,
            no,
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
            none,
            "Alias for `function_denylist`.",
        ),
        SANDBOX,
        key(
            "command",
            COMMAND,
            none,
            "Command to run after the file changes. If several templates have the same \
             command, it runs once.",
        ),
        key(
            "command_timeout",
            TIME,
            command_time,
            "Timeout of the command.",
        ),
        key(
            "exec",
            ValueType::Stanza,
            none,
            "Alternative to `command` and `command_timeout`.",
        ),
        key(
            "wait",
            ValueType::Stanza,
            none,
            "Delay rendering, to combine several changes into one write.",
        ),
    ],
    unsupported: &[],
};

const TIME: ValueType = ValueType::Duration(SECOND, DAY);

fn command_time() -> String {
    tenure_edge::config::keys::duration(Duration::from_millis(TEMPLATE_COMMAND_MS))
}

/// `template { exec { … } }`.
pub const COMMANDS: KeyTable = KeyTable {
    stanza: "template: exec",
    about: "Command to run after the file changes.",
    keys: &[
        key("command", COMMAND, needed, "Program and arguments."),
        key("timeout", TIME, command_time, "Timeout of the command."),
    ],
    unsupported: &[
        (
            "env",
            Rejected("the command inherits the agent's environment"),
        ),
        ("splay", Ignored("the command runs immediately")),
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
            needed,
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
            no,
            "Exit when a secret cannot be read after 12 attempts, or a template cannot be \
             rendered. Otherwise the agent keeps retrying.",
        ),
        key(
            "static_secret_render_interval",
            TIME,
            || tenure_edge::config::keys::duration(Duration::from_millis(TEMPLATE_INTERVAL_MS)),
            "Interval for re-reading secrets that have no lease.",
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
pub const VARIABLE: KeyTable = KeyTable {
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
            needed,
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
    ],
    unsupported: &[],
};
