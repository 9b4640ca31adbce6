//! Generates docs/reference/server-configuration.md and docs/reference/agent-configuration.md from
//! the parser's key tables.

use std::{env, fmt::Write, fs, path::Path};

use tenure_agent::config::keys as agent;
use tenure_edge::config::keys::{self, ConfigKey, KeyTable, UnsupportedKey, ValueType};
use tenure_server::config::keys::{SEAL_VARIABLES, TABLES, VARIABLES};

use super::{WRITE_DOCS_ENV, placeholders::escape_placeholders, shared_rows::SharedRows};

const SERVER_PAGE: &str = "server-configuration.md";
const AGENT_PAGE: &str = "agent-configuration.md";

const SERVER_INTRO: &str = "# Server configuration

`tenure server -config=<path>` reads HCL or the equivalent JSON, as Vault and OpenBao do. The path is a
file or a directory. A directory's `*.hcl` and `*.json` files are read in name order.

`-config` can be repeated. Listeners accumulate; for other settings, the last file wins. Environment
variables override files.

In JSON, a stanza's labels are nested keys, and each level can be an object or a list of objects:
`{\"audit\": [{\"file\": {\"main\": {…}}}]}`. The type can also be a `type` field. A key or stanza that is
`null` is unset.

An address can use a template to select one of the machine's IP addresses: `{{ GetPrivateIP }}`,
`{{ GetPublicIP }}`, `{{ GetInterfaceIP \"eth0\" }}`, or a pipeline such as
`{{ GetPrivateInterfaces | include \"network\" \"10.0.0.0/8\" | sort \"size\" | attr \"address\" }}`.
As in Vault, pipelines support `include`, `exclude`, `sort`, `unique`, `offset`, `limit`, `attr` and `join`.

No key is ignored silently. A Vault key that Tenure does not support causes a warning, or an error if
ignoring it would be unsafe or misleading. Any other unknown key is an error. Errors give the file, line
and column.

`make docs` generates this page from the parser's tables.
";

const SEAL_VARIABLES_INTRO: &str = "
### Seal variables

`TENURE_SEAL_TYPE` stands for an empty `seal` stanza of that type. If an enabled stanza has another type,
the server does not start. The variables below supply the keys that a stanza omits, and the first one that
is set is used. Unlike in Vault, the stanza takes precedence, and the server warns about the ignored variable.

Variables in parentheses also configure the CLI. Except for the token, the seal uses them only if its
stanza has no `address`.

| Seal | Key | Variables |
|---|---|---|
";

const AGENT_INTRO: &str = "# Agent configuration

`tenure agent -config=<path>` reads HCL or the equivalent JSON from a file or directory, as Vault Agent does.
`-config` can be repeated. Listeners and templates accumulate; for other settings, the last file wins. Only
one `auto_auth` stanza is allowed.

Flags override environment variables, which override files. The variables are `TENURE_LOG_LEVEL`,
`TENURE_LOG_FORMAT` and those listed under `vault` below. The prefixes `VAULT_` and `BAO_` also work.

    auto_auth {
      method \"approle\" {
        config = {
          role_id_file_path   = \"/etc/tenure/role-id\"
          secret_id_file_path = \"/run/tenure/secret-id\"
        }
      }
      sink \"file\" {
        config = { path = \"/run/tenure/token\" }
      }
    }
    vault {
      address = \"https://tenure.example.com:8200\"
    }

On SIGHUP, the agent reloads its configuration files and certificates. Changes to the log level, `vault`,
`template` (including template sources) and `template_config` apply immediately. For other changes, the agent
logs that a restart is required. An invalid configuration is not applied. If a template cannot be read, the
previous templates stay in effect.

No key is ignored silently. A Vault Agent key that Tenure does not support causes a warning, or an error if
ignoring it would be unsafe or misleading. Any other unknown key is an error. Errors give the file, line
and column.

`make docs` generates this page from the parser's tables.
";

/// Fails if a page is out of date. The parser itself checks that the tables match the keys it
/// reads, in every test that loads a configuration.
#[test]
fn every_key_is_documented() {
    let mut expected = SERVER_INTRO.to_owned();
    let mut shared = SharedRows::default();
    for table in TABLES {
        append_key_table(SERVER_PAGE, table, &mut shared, &mut expected);
    }
    expected.push_str(
        "\n## Environment variables\n\nEach variable can be prefixed with `TENURE_`, `BAO_` \
         or `VAULT_`. The first non-empty one, in that order, is used.\n\n| Variable | \
         Overrides |\n|---|---|\n",
    );
    for variable in VARIABLES {
        writeln!(
            expected,
            "| `TENURE_{}` | `{}` |",
            variable.name, variable.key
        )
        .unwrap();
    }
    expected.push_str(SEAL_VARIABLES_INTRO);
    for variable in SEAL_VARIABLES {
        let own = variable.names.iter().map(|name| format!("`{name}`"));
        let client = variable.client_names.iter();
        let names: Vec<_> = own
            .chain(client.map(|name| format!("(`{name}`)")))
            .collect();
        let (seal, key, names) = (variable.seal, variable.key, names.join(", "));
        writeln!(expected, "| `{seal}` | `{key}` | {names} |").unwrap();
    }
    append_unsupported_keys(TABLES, &mut expected);
    assert_up_to_date(SERVER_PAGE, &expected);

    // The agent's page never links to the server's stanzas of the same names.
    let mut shared = SharedRows::default();
    let (mut expected, tables) = (AGENT_INTRO.to_owned(), agent::tables());
    for table in &tables {
        append_key_table(AGENT_PAGE, table, &mut shared, &mut expected);
    }
    append_unsupported_keys(&tables, &mut expected);
    assert_up_to_date(AGENT_PAGE, &expected);
}

fn assert_up_to_date(name: &str, expected: &str) {
    let expected = escape_placeholders(expected);
    let page = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../docs/reference")
        .join(name);
    if env::var_os(WRITE_DOCS_ENV).is_some() {
        fs::write(&page, &expected).unwrap();
    }
    let current = fs::read_to_string(&page).unwrap_or_default();
    assert!(
        current == expected,
        "docs/reference/{name} is out of date: run `make docs`"
    );
}

fn append_key_table(page: &str, table: &KeyTable, shared: &mut SharedRows, out: &mut String) {
    let title = match table.stanza {
        "" => "Top-level keys".to_owned(),
        stanza => format!("`{stanza}`"),
    };
    write!(out, "\n## {title}\n\n{}\n", table.about).unwrap();
    shared.start_section(page, &title);

    let mut rows = Vec::new();
    for ConfigKey {
        name,
        value_type: type_label,
        default,
        description: meaning,
    } in table.keys
    {
        let type_label = match type_label {
            ValueType::Flag => "true or false".to_owned(),
            ValueType::Number(min, max) => format!("number, {min} to {max}"),
            ValueType::Duration(min, max) => {
                format!(
                    "duration, {} to {}",
                    keys::format_duration(*min),
                    keys::format_duration(*max)
                )
            }
            ValueType::Text(label) => (*label).to_owned(),
            ValueType::Stanza => "stanza".to_owned(),
        };
        let default = default();
        rows.push(format!(
            "| `{name}` | {type_label} | {default} | {meaning} |"
        ));
    }

    let header = "| Key | Type | Default | Description |\n|---|---|---|---|";
    out.push_str(&shared.render(header, "Keys as in", rows));
}

/// Appends the table of unsupported Vault and OpenBao keys. Keys that are treated alike share a row.
fn append_unsupported_keys(tables: &[&KeyTable], out: &mut String) {
    out.push_str(
        "\n## Unsupported Vault and OpenBao keys\n\n| Key | Stanza | Result | Reason or \
         alternative |\n|---|---|---|---|\n",
    );
    let mut rows: Vec<(Vec<&str>, String)> = Vec::new();
    let stanza_name = |table: &KeyTable| table.stanza.split(' ').next().unwrap_or_default();
    for table in tables {
        for (name, handling) in table.unsupported {
            let mut same_stanza = tables
                .iter()
                .filter(|other| stanza_name(other) == stanza_name(table));
            let supported_by_sibling = same_stanza.any(|other| other.key(name).is_some());
            let location = match stanza_name(table) {
                "" => "top level".to_owned(),
                _ if supported_by_sibling => format!("`{}`", table.stanza),
                location => location.to_owned(),
            };
            let (result, reason) = match handling {
                UnsupportedKey::Ignored(reason) => ("warning".to_owned(), reason),
                UnsupportedKey::Rejected(reason) => ("error".to_owned(), reason),
                UnsupportedKey::RejectedUnlessFalse(reason) => {
                    ("error, unless false".to_owned(), reason)
                }
                UnsupportedKey::RejectedUnless(same, reason) => {
                    (format!("error, unless `{same}`"), reason)
                }
            };

            let cells = format!("{location} | {result} | {reason}");
            match rows.iter_mut().find(|(_, other)| *other == cells) {
                // Seal types share their unsupported keys.
                Some((names, _)) if names.contains(name) => {}
                Some((names, _)) => names.push(*name),
                None => rows.push((vec![*name], cells)),
            }
        }
    }

    for (names, cells) in rows {
        writeln!(out, "| `{}` | {cells} |", names.join("`, `")).unwrap();
    }
}
