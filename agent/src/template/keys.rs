//! The keys of the stanzas of templates. `docs/agent-configuration.md` is made of these tables.

use std::time::Duration;

use tenure_edge::config::keys::Foreign::{Ignored, Refused};
use tenure_edge::config::keys::{Key, PATH, TEXT, Table, Takes, key, needed, no, none};

use crate::limits::{
    TEMPLATE_COMMAND_MS, TEMPLATE_CONNECTIONS, TEMPLATE_CONNECTIONS_MAX, TEMPLATE_INTERVAL_MS,
};

/// The tables of all these stanzas.
pub const TABLES: &[&Table] = &[&TEMPLATE, &COMMANDS, &WAIT, &SETTINGS, &VARIABLE, &EXEC];

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(86_400);
const COMMAND: Takes = Takes::Text("string for a shell, or a list: program and arguments");
const NAMES: Takes = Takes::Text("list of names");

const SOURCE: Key = key(
    "source",
    PATH,
    none,
    "The file of the template. Either this or `contents`.",
);
const CONTENTS: Key = key("contents", TEXT, none, "The template itself.");
const LEFT: Key = key(
    "left_delimiter",
    TEXT,
    || "{{".into(),
    "What an action begins with.",
);
const RIGHT: Key = key(
    "right_delimiter",
    TEXT,
    || "}}".into(),
    "What it ends with.",
);
const STRICT: Key = key(
    "error_on_missing_key",
    Takes::Flag,
    no,
    "Whether a key that a secret hasn't got is an error. Otherwise it becomes `<no value>`.",
);
const FATAL: Key = key(
    "error_fatal",
    Takes::Flag,
    || "true".into(),
    "Whether an error in this template may end the agent, as `exit_on_retry_failure` says.",
);
const DENIED: Key = key(
    "function_denylist",
    NAMES,
    none,
    "Functions that the template may not call.",
);
const SANDBOX: Key = key(
    "sandbox_path",
    PATH,
    none,
    "The only folder of which `file` reads.",
);

/// `template`.
pub const TEMPLATE: Table = Table {
    stanza: "template",
    about: "A file that is made of secrets. It is written when its text changes, in one step.",
    keys: &[
        SOURCE,
        CONTENTS,
        key("destination", PATH, needed, "The file that is written."),
        key(
            "create_dest_dirs",
            Takes::Flag,
            || "true".into(),
            "Whether its folder is made, too.",
        ),
        key(
            "perms",
            Takes::Text("[file mode](agent-templates.md#file-modes), such as `\"0640\"`"),
            || "those of the file; 0644 for a new one".into(),
            "The mode of the file.",
        ),
        key(
            "user",
            TEXT,
            || "the file's".into(),
            "Who owns the file: a name or a number.",
        ),
        key(
            "group",
            TEXT,
            || "the file's".into(),
            "Its group: a name or a number.",
        ),
        key("uid", TEXT, none, "The same as `user`."),
        key("gid", TEXT, none, "The same as `group`."),
        key(
            "backup",
            Takes::Flag,
            no,
            "Whether the file before stays, with `.bak` behind its name.",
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
            "The same as `function_denylist`.",
        ),
        SANDBOX,
        key(
            "command",
            COMMAND,
            none,
            "What is run once the file has changed. Several templates with the same command run it once.",
        ),
        key(
            "command_timeout",
            TIME,
            command_time,
            "How long it may take.",
        ),
        key(
            "exec",
            Takes::Stanza,
            none,
            "The same as `command` and `command_timeout`.",
        ),
        key(
            "wait",
            Takes::Stanza,
            none,
            "Changes that come together make one new file.",
        ),
    ],
    foreign: &[],
};

const TIME: Takes = Takes::Duration(SECOND, DAY);

fn command_time() -> String {
    tenure_edge::config::keys::duration(Duration::from_millis(TEMPLATE_COMMAND_MS))
}

/// `template { exec { … } }`.
pub const COMMANDS: Table = Table {
    stanza: "template: exec",
    about: "What is run once the file has changed.",
    keys: &[
        key("command", COMMAND, needed, "Program and arguments."),
        key("timeout", TIME, command_time, "How long it may take."),
    ],
    foreign: &[
        ("env", Refused("the command has the agent's environment")),
        ("splay", Ignored("the command is run at once")),
    ],
};

/// `template { wait { … } }`.
pub const WAIT: Table = Table {
    stanza: "template: wait",
    about: "Changes that come together make one new file. The first file is written at once.",
    keys: &[
        key(
            "min",
            Takes::Duration(Duration::ZERO, DAY),
            needed,
            "So long after a change the file is written.",
        ),
        key(
            "max",
            Takes::Duration(Duration::ZERO, DAY),
            || "4 × `min`".into(),
            "So long after the first change at the latest.",
        ),
    ],
    foreign: &[],
};

/// `template_config`.
pub const SETTINGS: Table = Table {
    stanza: "template_config",
    about: "What holds for all templates.",
    keys: &[
        key(
            "exit_on_retry_failure",
            Takes::Flag,
            no,
            "Whether the agent ends when a secret can't be read after 12 attempts, or a template can't be rendered. \
             Otherwise it goes on trying.",
        ),
        key(
            "static_secret_render_interval",
            TIME,
            || tenure_edge::config::keys::duration(Duration::from_millis(TEMPLATE_INTERVAL_MS)),
            "How often secrets without a lease are read anew.",
        ),
        key(
            "max_connections_per_host",
            Takes::Number(1, TEMPLATE_CONNECTIONS_MAX),
            || TEMPLATE_CONNECTIONS.to_string(),
            "How many secrets are read at the same time.",
        ),
        key(
            "lease_renewal_threshold",
            Takes::Text("number between 0 and 1"),
            || "0.9".into(),
            "After which part of its life a leased secret is read again. As long as its lease could be renewed, it \
             is the same one.",
        ),
    ],
    foreign: &[],
};

/// `env_template "NAME"`.
pub const VARIABLE: Table = Table {
    stanza: "env_template \"NAME\"",
    about: "A variable, made of secrets, of the program that `exec` runs.",
    keys: &[
        SOURCE, CONTENTS, LEFT, RIGHT, STRICT, FATAL, DENIED, SANDBOX,
    ],
    foreign: &[],
};

/// `exec`.
pub const EXEC: Table = Table {
    stanza: "exec",
    about: "A program that has the variables of `env_template`. It gets the agent's signals, and when it ends the \
            agent does so, too, with its exit code.",
    keys: &[
        key(
            "command",
            Takes::Text("list: program and arguments"),
            needed,
            "The program.",
        ),
        key(
            "restart_on_secret_changes",
            Takes::Text("`always` or `never`"),
            || "always".into(),
            "Whether it is started anew when a variable changes.",
        ),
        key(
            "restart_stop_signal",
            Takes::Text("name of a signal"),
            || "SIGTERM".into(),
            "What it is told to end with then.",
        ),
    ],
    foreign: &[],
};
