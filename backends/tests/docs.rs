//! Generates the pages in `docs/backends` from the endpoint tables. The test fails if the pages are
//! out of date; `make docs` regenerates them.

#![allow(clippy::unwrap_used)]
#![expect(
    clippy::disallowed_methods,
    reason = "this test reads files, which backends themselves must not do"
)]

use std::{collections::BTreeMap, env, fmt::Write, fs, path::Path};

use tenure_backends::{ALL, Backend, Endpoint, EndpointAuth, MountKind, Verb};

/// Set by `make docs`.
const WRITE_DOCS_VARIABLE: &str = "TENURE_WRITE_DOCS";

#[test]
fn generated_pages_are_up_to_date() {
    let mut pages: BTreeMap<String, String> = BTreeMap::new();
    for backend in ALL {
        let is_engine = |one: &&Backend| one.kind == MountKind::Secrets && one.name == backend.name;
        let name = match backend.kind == MountKind::Auth
            && ALL.iter().copied().any(|one| is_engine(&one))
        {
            true => format!("auth-{}", backend.name),
            false => backend.name.to_owned(),
        };
        let page = pages.entry(format!("{name}.md")).or_insert_with(|| {
            format!(
                "# {name}\n\nGenerated from the endpoint table by `make docs`. Paths are relative to the \
                 mount. Fields that are not listed are ignored with a warning that names them.\n"
            )
        });
        write_section(page, backend);
    }
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/backends");
    if env::var_os(WRITE_DOCS_VARIABLE).is_some() {
        fs::create_dir_all(&docs).unwrap();
        for (name, text) in &pages {
            fs::write(docs.join(name), text).unwrap();
        }
    }
    let existing = fs::read_dir(&docs).unwrap();
    let mut existing: Vec<_> = existing
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    existing.sort();
    assert_eq!(existing, pages.keys().cloned().collect::<Vec<_>>());
    for (name, text) in &pages {
        let existing = fs::read_to_string(docs.join(name)).unwrap();
        assert!(
            existing == *text,
            "docs/backends/{name} is out of date; run `make docs`"
        );
    }
}

fn write_section(out: &mut String, backend: &Backend) {
    if let Some(version) = backend.version {
        writeln!(out, "\n## Version {version}").unwrap();
    }
    writeln!(out, "\n{}", backend.help).unwrap();
    for path in backend.paths() {
        match path {
            "" => writeln!(out, "\n### Mount root\n").unwrap(),
            path => writeln!(out, "\n### `{path}`\n").unwrap(),
        }
        writeln!(
            out,
            "| Operation | HTTP method | Capability | Description |"
        )
        .unwrap();
        writeln!(out, "|---|---|---|---|").unwrap();
        for endpoint in backend.endpoints_at(path) {
            let (name, method) = (endpoint.verb.name(), method(endpoint.verb));
            let (needs, help) = (required_capabilities(endpoint), endpoint.help);
            writeln!(out, "| {name} | {method} | {needs} | {help} |").unwrap();
        }
        write_field_table(out, &backend.endpoints_at(path).collect::<Vec<_>>());
        backend
            .endpoints_at(path)
            .for_each(|endpoint| write_rejected_fields(out, endpoint));
    }
}

fn method(verb: Verb) -> &'static str {
    match verb {
        Verb::Read => "GET",
        Verb::Write => "POST",
        Verb::Patch => "PATCH",
        Verb::List => "LIST",
        Verb::Scan => "SCAN",
        Verb::Delete => "DELETE",
    }
}

/// Returns the capabilities that policies must grant on the path.
fn required_capabilities(endpoint: &Endpoint) -> String {
    let operation = |exists| {
        endpoint
            .verb
            .operation(exists)
            .required_capability()
            .as_str()
    };
    let required_capabilities = match endpoint.exists {
        Some(_) => format!("{}, or {} if it exists", operation(false), operation(true)),
        None => operation(true).to_owned(),
    };
    match endpoint.caller {
        EndpointAuth::Token => required_capabilities,
        EndpointAuth::Sudo => format!("{required_capabilities}, and sudo"),
        EndpointAuth::Unauthenticated => "no token".to_owned(),
    }
}

fn write_field_table(out: &mut String, endpoints: &[&Endpoint]) {
    let mut rows: Vec<(String, Vec<&str>)> = Vec::new();
    for endpoint in endpoints {
        for field in endpoint.fields {
            let mut kind = field.kind.name().to_owned();
            if field.required {
                kind += ", required";
            }
            if !field.public {
                kind += ", secret";
            }
            let row = format!("| `{}` | {kind} | {} |", field.name, field.help);
            let verb = endpoint.verb.name();
            match rows.iter_mut().find(|(other, _)| *other == row) {
                Some((_, verbs)) => verbs.push(verb),
                None => rows.push((row, vec![verb])),
            }
        }
    }
    if !rows.is_empty() {
        writeln!(
            out,
            "\n| Field | Type | Description | Operations |\n|---|---|---|---|"
        )
        .unwrap();
    }
    for (row, verbs) in rows {
        writeln!(out, "{row} {} |", verbs.join(", ")).unwrap();
    }
}

fn write_rejected_fields(out: &mut String, endpoint: &Endpoint) {
    let fields = endpoint.unsupported.iter();
    let mut rejected = fields
        .filter_map(|field| Some((field, field.rejection?)))
        .peekable();
    if rejected.peek().is_some() {
        writeln!(
            out,
            "\nA {} rejects these fields unless they are empty:\n",
            endpoint.verb.name()
        )
        .unwrap();
    }
    for (field, reason) in rejected {
        let default = field
            .default
            .map(|value| format!(" (`{value}` is accepted)"));
        let (names, default) = (field.names.join("`, `"), default.unwrap_or_default());
        writeln!(out, "- `{names}`{default}: {reason}.").unwrap();
    }
}
