//! docs/configuration.md and docs/agent-configuration.md: every key of a configuration, made from the tables that the parser reads by.

use std::{env, fmt::Write, fs, path::Path};

use tenure_agent::config::keys as agent;
use tenure_edge::config::keys::{self, Foreign, Key, Table, Takes};
use tenure_server::config::keys::{TABLES, VARIABLES};

use crate::WRITE;

const HEAD: &str = "# Configuration

`tenure server -config=<path>` reads HCL as Vault and OpenBao do, or JSON with the same meaning, from
files and folders (of a folder the `*.hcl` and `*.json` files, in the order of their names). `-config` may
be given more than once: listeners add up, of all else the later file wins, and the environment goes
before the files. In an address, `{{ GetPrivateIP }}`, `{{ GetPublicIP }}` and
`{{ GetInterfaceIP \"eth0\" }}` stand for one of this machine, and so does a list of them from which one is
chosen: `{{ GetPrivateInterfaces | include \"network\" \"10.0.0.0/8\" | sort \"size\" | attr \"address\" }}`.
Lists know `include`, `exclude`, `sort`, `unique`, `offset`, `limit`, `attr` and `join`, as in Vault.

Nothing in a file is passed over without a word: what Vault knows and Tenure has no use for is a warning
in the log, or an error where somebody would rely on it; any other key is an error. Errors name file,
line and column. Made from the parser's own tables by `make docs`.
";

const AGENT_HEAD: &str = "# Configuration of the agent

`tenure agent -config=<path>` reads HCL as Vault's agent does, or JSON with the same meaning, from files and
folders. `-config` may be given more than once: listeners and templates add up, of all else the later file
wins, and there is one `auto_auth`. The flags of the command go before the environment (`TENURE_LOG_LEVEL`,
`TENURE_LOG_FORMAT`, and what `vault` names below; each also with `VAULT_` and `BAO_`), and that before the files.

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

SIGHUP has the agent read files and certificates again. The log level, what `vault` says, `template` with its sources
and `template_config` are taken over at once; of other settings the log says that they count after a restart.
A configuration that is no good changes nothing; a template that can't be read leaves the old templates in force.

Nothing in a file is passed over without a word: what Vault's agent knows and Tenure has no use for is a warning in the
log, or an error where somebody would rely on it; any other key is an error. Errors name file, line and column. Made
from the parser's own tables by `make docs`.
";

/// Planted bug: an old page. Caught. That all keys are in the tables, and all in the tables are read, is held
/// by the parser in every test that loads a configuration.
#[test]
fn every_key_is_documented() {
    let mut wanted = HEAD.to_owned();
    TABLES.iter().for_each(|table| describe(table, &mut wanted));
    wanted.push_str(
        "\n## Environment\n\nEach is known as `TENURE_…`, `BAO_…` and `VAULT_…`; the first that is set and \
         not empty counts.\n\n| variable | stands for |\n|---|---|\n",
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
        "| `VAULT_TOKEN`, `BAO_TOKEN` | `seal \"transit\": token`, where it isn't set |\n",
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
    assert!(kept == wanted, "{name} is old: run `make docs`");
}

fn describe(table: &Table, out: &mut String) {
    let title = match table.stanza {
        "" => "Top of a file".to_owned(),
        stanza => format!("`{stanza}`"),
    };
    write!(out, "\n## {title}\n\n{}\n", table.about).unwrap();
    if table.keys.is_empty() {
        return;
    }
    out.push_str("\n| key | takes | default | |\n|---|---|---|---|\n");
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

/// What is known of Vault and OpenBao.
fn foreign(tables: &[&Table], out: &mut String) {
    out.push_str(
        "\n## Keys of Vault and OpenBao that Tenure has no use for\n\n| key | in | what happens | why, or \
         what to do |\n|---|---|---|---|\n",
    );
    let mut told = Vec::new();
    let word = |table: &Table| table.stanza.split(' ').next().unwrap_or_default();
    for table in tables {
        for (name, what) in table.foreign {
            let mut alike = tables.iter().filter(|other| word(other) == word(table));
            let is_of_another = alike.any(|other| other.key(name).is_some());
            let place = match word(table) {
                "" => "the top".to_owned(),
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
            // The kinds of seals share theirs.
            if !told.contains(&row) {
                out.push_str(&row);
                told.push(row);
            }
        }
    }
}
