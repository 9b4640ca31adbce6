//! Generates the API reference in `docs/api` from the comments of the public `.proto` files. The
//! test fails if the checked-in pages are out of date; `make docs` regenerates them.

#[path = "../../../tests/docs/placeholders.rs"]
mod placeholders;

use std::{collections::BTreeMap, env, fmt::Write, fs, path::Path};

use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    ServiceDescriptorProto,
    field_descriptor_proto::{Label, Type},
};

use self::placeholders::escape_placeholders;

/// The environment variable that `make docs` sets, to make the test write the pages.
const WRITE_DOCS_VAR: &str = "TENURE_WRITE_DOCS";
const PACKAGE: &str = ".tenure.v1.";

/// A file's comments, keyed by the descriptor path of the element that they document.
type Comments = BTreeMap<Vec<i32>, String>;

#[test]
fn api_reference_matches_proto_files() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let directory = root.join("tenure/v1");
    let mut names: Vec<_> = fs::read_dir(&directory)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .filter(|name| name.ends_with(".proto"))
        .map(|name| format!("tenure/v1/{name}"))
        .collect();
    names.sort();
    let set = protox::compile(&names, [root]).unwrap();
    let files: Vec<_> = (set.file.iter())
        .filter(|file| names.iter().any(|name| name == file.name()))
        .collect();
    assert_eq!(files.len(), names.len());

    let type_pages = pages_by_type(&files);
    let mut pages = BTreeMap::from([("README.md".to_owned(), render_index(&files))]);
    for file in &files {
        pages.insert(format!("{}.md", stem(file)), render_page(file, &type_pages));
    }
    for page in pages.values_mut() {
        *page = escape_placeholders(page);
    }

    let docs = root.join("../docs/api");
    if env::var_os(WRITE_DOCS_VAR).is_some() {
        fs::create_dir_all(&docs).unwrap();
        for (name, text) in &pages {
            fs::write(docs.join(name), text).unwrap();
        }
    }
    let mut existing: Vec<_> = fs::read_dir(&docs)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    existing.sort();
    assert_eq!(existing, pages.keys().cloned().collect::<Vec<_>>());
    for (name, text) in &pages {
        let existing = fs::read_to_string(docs.join(name)).unwrap();
        assert!(
            existing == *text,
            "docs/api/{name} is out of date: run `make docs`"
        );
    }
}

/// Maps each message and enum to the page that documents it.
fn pages_by_type(files: &[&FileDescriptorProto]) -> BTreeMap<String, String> {
    let mut type_pages = BTreeMap::new();
    for file in files {
        let messages = file.message_type.iter().map(DescriptorProto::name);
        let enums = file.enum_type.iter().map(EnumDescriptorProto::name);
        for name in messages.chain(enums) {
            type_pages.insert(name.to_owned(), stem(file).to_owned());
        }
    }
    type_pages
}

fn stem(file: &FileDescriptorProto) -> &str {
    let name = file.name().trim_end_matches(".proto");
    name.rsplit('/').next().unwrap_or(name)
}

fn comments(file: &FileDescriptorProto) -> Comments {
    let locations = file.source_code_info.iter().flat_map(|info| &info.location);
    locations
        .filter_map(|location| {
            let text = location.leading_comments.as_deref()?;
            let lines: Vec<_> = text.lines().map(str::trim).collect();
            Some((location.path.clone(), lines.join(" ").trim().to_owned()))
        })
        .collect()
}

/// Returns the comment above `syntax` as Markdown. Indented lines become a code block.
fn file_overview(file: &FileDescriptorProto) -> String {
    let locations = file.source_code_info.iter().flat_map(|info| &info.location);
    // 12 is the field number of `syntax` in `FileDescriptorProto`.
    let syntax_locations = locations.filter(|location| location.path == [12]);
    let text: String = syntax_locations
        .flat_map(|location| location.leading_comments.as_deref())
        .collect();
    let (mut out, mut in_block) = (String::new(), false);
    for line in text.lines() {
        let line = line.strip_prefix(' ').unwrap_or(line);
        let is_block = line.starts_with("  ");
        if is_block != in_block && !line.is_empty() {
            out.push('\n');
            in_block = is_block;
        }
        writeln!(out, "{}{line}", if is_block { "  " } else { "" }).unwrap();
    }
    out.trim().to_owned()
}

fn render_index(files: &[&FileDescriptorProto]) -> String {
    let mut out = String::from(
        "# API reference\n\nPackage `tenure.v1`, generated from `proto/tenure/v1` by `make \
         docs`.\n\n| Page | Services | Description |\n|---|---|---|\n",
    );
    for file in files {
        let services: Vec<_> = (file.service.iter())
            .map(|service| format!("`{}`", service.name()))
            .collect();
        let (stem, services) = (stem(file), services.join(", "));
        let description = file_overview(file)
            .split("\n\n")
            .next()
            .unwrap_or_default()
            .replace('\n', " ");
        writeln!(out, "| [{stem}]({stem}.md) | {services} | {description} |").unwrap();
    }
    out
}

fn render_page(file: &FileDescriptorProto, type_pages: &BTreeMap<String, String>) -> String {
    let comments = comments(file);
    let mut out = format!("# {}\n\n{}\n", file.name(), file_overview(file));
    // Comment paths use the field numbers in `FileDescriptorProto`: 6 is `service`, 4 is
    // `message_type` and 5 is `enum_type`.
    for (index, service) in (0..).zip(&file.service) {
        render_service(&mut out, service, &[6, index], &comments, type_pages);
    }
    for (index, message) in (0..).zip(&file.message_type) {
        render_message(&mut out, message, "", &[4, index], &comments, type_pages);
    }
    for (index, item) in (0..).zip(&file.enum_type) {
        render_enum(&mut out, item, &[5, index], &comments);
    }
    out
}

fn comment<'a>(comments: &'a Comments, path: &[i32]) -> &'a str {
    comments.get(path).map_or("", String::as_str)
}

fn heading(out: &mut String, name: &str, description: &str) {
    writeln!(out, "\n## {name}\n").unwrap();
    if !description.is_empty() {
        writeln!(out, "{description}\n").unwrap();
    }
}

fn render_service(
    out: &mut String,
    service: &ServiceDescriptorProto,
    path: &[i32],
    comments: &Comments,
    type_pages: &BTreeMap<String, String>,
) {
    heading(out, service.name(), comment(comments, path));
    out.push_str("| Method | Request | Response | Description |\n|---|---|---|---|\n");
    for (index, method) in (0..).zip(&service.method) {
        let message_type = |is_streaming, name| {
            let link = type_link(name, type_pages);
            if is_streaming {
                format!("stream of {link}")
            } else {
                link
            }
        };
        let level = method
            .options
            .as_ref()
            .filter(|options| options.idempotency_level.is_some());
        let level =
            level.map(|options| format!(" ({})", options.idempotency_level().as_str_name()));
        let row = [
            format!("`{}`{}", method.name(), level.unwrap_or_default()),
            message_type(method.client_streaming(), method.input_type()),
            message_type(method.server_streaming(), method.output_type()),
            escape_cell(comment(comments, &[path, &[2, index]].concat())),
        ];
        writeln!(out, "| {} |", row.join(" | ")).unwrap();
    }
}

fn render_message(
    out: &mut String,
    message: &DescriptorProto,
    name_prefix: &str,
    path: &[i32],
    comments: &Comments,
    type_pages: &BTreeMap<String, String>,
) {
    let is_map_entry = |message: &DescriptorProto| {
        message
            .options
            .as_ref()
            .is_some_and(|options| options.map_entry())
    };
    let name = format!("{name_prefix}{}", message.name());
    heading(out, &name, comment(comments, path));
    if message.field.is_empty() {
        out.push_str("No fields.\n");
    } else {
        out.push_str("| Field | Type | Description |\n|---|---|---|\n");
    }
    for (index, field) in (0..).zip(&message.field) {
        let map = (message.nested_type.iter()).find(|nested| {
            is_map_entry(nested) && field.type_name().ends_with(&format!(".{}", nested.name()))
        });
        let kind = match map {
            Some(map) => {
                let entry_type = |index: usize| {
                    map.field
                        .get(index)
                        .map(|field| element_type(field, type_pages))
                };
                format!(
                    "map of {} to {}",
                    entry_type(0).unwrap(),
                    entry_type(1).unwrap()
                )
            }
            None => field_type(field, message, type_pages),
        };
        let description = escape_cell(comment(comments, &[path, &[2, index]].concat()));
        writeln!(
            out,
            "| `{}` = {} | {kind} | {description} |",
            field.name(),
            field.number()
        )
        .unwrap();
    }
    for (index, nested) in (0..).zip(&message.nested_type) {
        if !is_map_entry(nested) {
            let (name_prefix, path) = (format!("{name}."), [path, &[3, index]].concat());
            render_message(out, nested, &name_prefix, &path, comments, type_pages);
        }
    }
    for (index, item) in (0..).zip(&message.enum_type) {
        render_enum(out, item, &[path, &[4, index]].concat(), comments);
    }
}

fn render_enum(out: &mut String, item: &EnumDescriptorProto, path: &[i32], comments: &Comments) {
    heading(out, item.name(), comment(comments, path));
    out.push_str("| Value | Description |\n|---|---|\n");
    for (index, value) in (0..).zip(&item.value) {
        let description = escape_cell(comment(comments, &[path, &[2, index]].concat()));
        writeln!(
            out,
            "| `{}` = {} | {description} |",
            value.name(),
            value.number()
        )
        .unwrap();
    }
}

/// Returns a field's type, including whether it is repeated, optional or part of a oneof.
fn field_type(
    field: &FieldDescriptorProto,
    message: &DescriptorProto,
    type_pages: &BTreeMap<String, String>,
) -> String {
    let element = element_type(field, type_pages);
    if field.label() == Label::Repeated {
        return format!("repeated {element}");
    }
    if field.proto3_optional() {
        return format!("optional {element}");
    }
    let group =
        (field.oneof_index).and_then(|index| message.oneof_decl.get(usize::try_from(index).ok()?));
    match group {
        Some(group) => format!("{element}, one of `{}`", group.name()),
        None => element,
    }
}

fn element_type(field: &FieldDescriptorProto, type_pages: &BTreeMap<String, String>) -> String {
    match field.r#type() {
        Type::Message | Type::Enum => type_link(field.type_name(), type_pages),
        simple => simple
            .as_str_name()
            .trim_start_matches("TYPE_")
            .to_lowercase(),
    }
}

fn type_link(full_name: &str, type_pages: &BTreeMap<String, String>) -> String {
    let Some(name) = full_name.strip_prefix(PACKAGE) else {
        return format!("`{}`", full_name.trim_start_matches('.'));
    };
    let outer = name.split('.').next().unwrap_or(name);
    match type_pages.get(outer) {
        Some(page_name) => format!(
            "[{name}]({page_name}.md#{})",
            name.to_lowercase().replace('.', "")
        ),
        None => format!("`{name}`"),
    }
}

/// Escapes text for a Markdown table cell.
fn escape_cell(text: &str) -> String {
    text.replace('|', "\\|")
}
