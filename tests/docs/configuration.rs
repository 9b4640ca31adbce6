//! Generates docs/configuration.md and docs/agent-configuration.md from the parser's key tables.

use std::{env, fmt::Write, fs, path::Path};

use tenure_agent::config::keys as agent;
use tenure_edge::config::keys::{self, Foreign, Key, Table, Takes};
use tenure_server::config::keys::{TABLES, VARIABLES};

use crate::WRITE;

const HEAD: &str = "# Server configuration

`tenure server -config=<path>` reads HCL or the equivalent JSON, as Vault and OpenBao do. The path is a
file or a directory. A directory's `*.hcl` and `*.json` files are read in name order.

`-config` can be repeated. Listeners accumulate; for other settings, the last file wins. Environment
variables override files.

An address can use a template to select one of the machine's IP addresses: `{{ GetPrivateIP }}`,
`{{ GetPublicIP }}`, `{{ GetInterfaceIP \"eth0\" }}`, or a pipeline such as
`{{ GetPrivateInterfaces | include \"network\" \"10.0.0.0/8\" | sort \"size\" | attr \"address\" }}`.
As in Vault, pipelines support `include`, `exclude`, `sort`, `unique`, `offset`, `limit`, `attr` and `join`.

No key is ignored silently. A Vault key that Tenure does not support causes a warning, or an error if
ignoring it would be unsafe or misleading. Any other unknown key is an error. Errors give the file, line
and column.

`make docs` generates this page from the parser's tables.
";

const AGENT_HEAD: &str = "# Agent configuration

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
    let mut wanted = HEAD.to_owned();
    TABLES.iter().for_each(|table| describe(table, &mut wanted));
    wanted.push_str(
        "\n## Environment variables\n\nEach variable can be prefixed with `TENURE_`, `BAO_` \
         or `VAULT_`. The first non-empty one, in that order, is used.\n\n| Variable | \
         Overrides |\n|---|---|\n",
    );
    for variable in VARIABLES {
        writeln!(
            wanted,
            "| `TENURE_{}` | `{}` |",
            variable.name, variable.key
        )
        .unwrap();
    }
    wanted.push_str(
        "| `VAULT_TOKEN`, `BAO_TOKEN` | `seal \"transit\": token`, only if that key is not \
         set |\n",
    );
    foreign(TABLES, &mut wanted);
    is_kept("docs/configuration.md", &wanted);

    let (mut wanted, tables) = (AGENT_HEAD.to_owned(), agent::tables());
    tables.iter().for_each(|table| describe(table, &mut wanted));
    foreign(&tables, &mut wanted);
    is_kept("docs/agent-configuration.md", &wanted);
}

fn is_kept(name: &str, wanted: &str) {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(name);
    if env::var_os(WRITE).is_some() {
        fs::write(&page, wanted).unwrap();
    }
    let kept = fs::read_to_string(&page).unwrap_or_default();
    assert!(kept == wanted, "{name} is out of date: run `make docs`");
}

fn describe(table: &Table, out: &mut String) {
    let title = match table.stanza {
        "" => "Top-level keys".to_owned(),
        stanza => format!("`{stanza}`"),
    };
    write!(out, "\n## {title}\n\n{}\n", table.about).unwrap();
    if table.keys.is_empty() {
        return;
    }
    out.push_str("\n| Key | Type | Default | Description |\n|---|---|---|---|\n");
    for Key {
        name,
        takes,
        default,
        meaning,
    } in table.keys
    {
        let takes = match takes {
            Takes::Flag => "true or false".to_owned(),
            Takes::Number(min, max) => format!("number, {min} to {max}"),
            Takes::Duration(min, max) => {
                format!(
                    "duration, {} to {}",
                    keys::duration(*min),
                    keys::duration(*max)
                )
            }
            Takes::Text(what) => (*what).to_owned(),
            Takes::Stanza => "stanza".to_owned(),
        };
        writeln!(out, "| `{name}` | {takes} | {} | {meaning} |", default()).unwrap();
    }
}

/// Appends the table of unsupported Vault and OpenBao keys.
fn foreign(tables: &[&Table], out: &mut String) {
    out.push_str(
        "\n## Unsupported Vault and OpenBao keys\n\n| Key | Stanza | Result | Reason or \
         alternative |\n|---|---|---|---|\n",
    );
    let mut told = Vec::new();
    let word = |table: &Table| table.stanza.split(' ').next().unwrap_or_default();
    for table in tables {
        for (name, what) in table.foreign {
            let mut alike = tables.iter().filter(|other| word(other) == word(table));
            let is_of_another = alike.any(|other| other.key(name).is_some());
            let place = match word(table) {
                "" => "top level".to_owned(),
                _ if is_of_another => format!("`{}`", table.stanza),
                place => place.to_owned(),
            };
            let (happens, why) = match what {
                Foreign::Ignored(why) => ("warning".to_owned(), why),
                Foreign::Refused(why) => ("error".to_owned(), why),
                Foreign::RefusedUnlessFalse(why) => ("error, unless false".to_owned(), why),
                Foreign::RefusedUnless(same, why) => (format!("error, unless `{same}`"), why),
            };
            let row = format!("| `{name}` | {place} | {happens} | {why} |\n");
            // Seal types share their unsupported keys, so skip duplicate rows.
            if !told.contains(&row) {
                out.push_str(&row);
                told.push(row);
            }
        }
    }
}
