//! Generates the reference page of the routes under `sys/` and `auth/token/`. The test fails if the
//! page is out of date; `make docs` regenerates it.

#[path = "../../../../../tests/docs/placeholders.rs"]
mod placeholders;
#[path = "../../../../../tests/docs/shared_rows.rs"]
mod shared_rows;

use std::{env, fmt::Write, fs, path::Path};

use tenure_backends::fields::{Field, FieldKind};

use self::{placeholders::escape_placeholders, shared_rows::SharedRows};
use super::{EndpointDescription, routes, schema::default_value};
use crate::api::http::{Operation, route_table};

const PAGE: &str = "docs/reference/system-endpoints.md";

const INTRODUCTION: &str = "\
# System and token endpoints

Generated from the route table by `make docs`. Paths are relative to `/v1/`, and every POST is also
accepted as a PUT. A POST takes its fields from the body, and other methods take them from the query.
A field that is not listed fails a write, unless it is empty, zero or harmless to ignore.
[Field values](field-values.md) explains how values are parsed.
";

const FIELD_HEADER: &str = "| Field | Type | Default | Description |\n|---|---|---|---|";
const REJECTED: &str = "These fields are rejected unless they are empty";

/// The description of a route, without its method and path.
#[derive(PartialEq)]
struct Section {
    summary: String,
    fields: Vec<String>,
    rejected: Vec<String>,
}

#[test]
fn page_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(PAGE);
    if env::var_os("TENURE_WRITE_DOCS").is_some() {
        fs::write(&path, page()).unwrap();
    }
    let existing = fs::read_to_string(path).unwrap();
    assert!(existing == page(), "{PAGE} is out of date; run `make docs`");
}

fn page() -> String {
    // Routes that differ only in their path share a section.
    let mut sections: Vec<(Section, Vec<String>)> = Vec::new();
    for route in routes::all() {
        let section = section(route);
        let title = format!("{} {}", method(route), route.path);
        match sections.iter_mut().find(|(other, _)| *other == section) {
            Some((_, titles)) => titles.push(title),
            None => sections.push((section, vec![title])),
        }
    }

    let mut page = INTRODUCTION.to_owned();
    let mut shared = SharedRows::default();
    for (section, titles) in sections {
        let title = format!("`{}`", titles[0]);
        writeln!(page, "\n## {title}\n").unwrap();
        if titles.len() > 1 {
            writeln!(page, "Also `{}`.\n", titles[1..].join("`, `")).unwrap();
        }
        page += &section.summary;

        shared.start_section("system-endpoints.md", &title);
        page += &shared.render(FIELD_HEADER, "Fields as in", section.fields);
        let (header, lead_in) = (format!("{REJECTED}:\n"), format!("{REJECTED}, as in"));
        page += &shared.render(&header, &lead_in, section.rejected);
    }

    escape_placeholders(&page)
}

fn method(route: &EndpointDescription) -> &'static str {
    match route.operation {
        Operation::Read | Operation::Help => "GET",
        Operation::List => "LIST",
        Operation::Scan => "SCAN",
        Operation::Write => "POST",
        Operation::Delete => "DELETE",
        Operation::Patch => "PATCH",
        Operation::Head => "HEAD",
    }
}

fn section(route: &EndpointDescription) -> Section {
    let token = if route.requires_token {
        ""
    } else {
        " Needs no token."
    };
    let summary = format!("{}{token}\n", route.summary);

    let mut fields = Vec::new();
    for (name, field) in route.flat_fields() {
        let default = default_value(field).map(|value| format!("`{value}`").replace('"', ""));
        let kind = kind(field);
        let default = default.unwrap_or_default();
        fields.push(format!(
            "| `{name}` | {kind} | {default} | {} |",
            help(field)
        ));
    }

    let entry = route_table::table().iter().find(|entry| {
        entry.route.operation == route.operation
            && entry.route.pattern.strip_prefix("/v1/") == Some(route.path)
    });
    let mut rejected = Vec::new();
    for field in entry.unwrap().route.unsupported {
        let Some(reason) = field.rejection else {
            continue;
        };

        let default = field
            .default
            .map(|value| format!(" (`{value}` is accepted)"));
        let default = default.or(field.rejects_empty.then(|| " (even if empty)".to_owned()));
        let names = field.names.join("`, `");
        let default = default.unwrap_or_default();
        rejected.push(format!("- `{names}`{default}: {reason}."));
    }

    Section {
        summary,
        fields,
        rejected,
    }
}

fn kind(field: &Field) -> String {
    let marks = [
        (true, field.kind.name()),
        (field.required, "required"),
        (!field.public, "secret"),
        (field.write_only, "write-only"),
        (field.restricts, "restricts access"),
    ];
    Vec::from_iter(
        marks
            .into_iter()
            .filter_map(|(is_set, mark)| is_set.then_some(mark)),
    )
    .join(", ")
}

fn help(field: &Field) -> String {
    let mut help = field.help.to_owned();
    if let FieldKind::Choice(choices) = field.kind {
        write!(help, " Values: `{}`.", choices.join("`, `")).unwrap();
    }
    for name in field.legacy_names {
        write!(help, " Deprecated name: `{name}`.").unwrap();
    }
    if let Some(version) = field.min_cluster_version.above_minimum() {
        write!(help, " Requires cluster version {version}.").unwrap();
    }
    help
}
