//! Formats the reports of `tenure access used` and `unused` as text.

use std::collections::{BTreeMap, BTreeSet};

use tenure_apply::{Coverage, CreatedToken, Namesake, UnusedGrants, Usage, UsageRow};

use crate::output::columns;

/// The number of holders, addresses or namespaces in one cell. JSON output has all of them.
const NAMES_SHOWN_MAX: usize = 5;

/// `record_flags` select the same audit records in a suggested command.
pub(super) fn used(usage: &Usage, record_flags: &str) -> String {
    let mut text = String::new();
    if usage.reads.is_empty() {
        text += &empty_result("reads", &usage.coverage);
    }

    let header = [
        "Path",
        "Operation",
        "Result",
        "Count",
        "First",
        "Last",
        "Caller",
        "From",
        "Entity or token hash",
    ];
    let reused = reused_namespace_paths(usage);
    for (title, rows) in [
        ("Read or issued", &usage.reads),
        ("Listed, without values", &usage.lists),
        ("Changed", &usage.changes),
        ("Denied or failed", &usage.failures),
    ] {
        text += &section(
            title,
            &header,
            rows.iter().map(|row| request_row(row, &reused)),
        );
    }

    text += &section(
        "Tokens created or unwrapped (an orphan survives the revocation of its creator)",
        &[
            "Time",
            "Path",
            "Orphan",
            "Type",
            "Accessor or batch token hash",
        ],
        usage.tokens.iter().map(token_row),
    );

    if usage.entity_ids.len() > 1 {
        text += &format!(
            "All matching entities, including merged and earlier ones:\n  {}\n\n",
            usage.entity_ids.join("\n  ")
        );
    }

    text += &section(
        "Not included: entities with the same name or alias in descendant namespaces",
        &["Namespace", "Entity", "Command"],
        usage
            .namesakes
            .iter()
            .map(|namesake| namesake_row(namesake, record_flags)),
    );

    for warning in &usage.warnings {
        text += &format!("Warning: {warning}\n\n");
    }

    text + &footer(&usage.coverage)
}

pub(super) fn unused(report: &UnusedGrants) -> String {
    let header = [
        "Namespace",
        "Policy",
        "Rule",
        "Unused capabilities",
        "Held by",
    ];
    let is_only_root = report.unused.iter().all(|grant| grant.namespace.is_empty());
    let first_column = usize::from(is_only_root);

    let rows = report.unused.iter().map(|grant| {
        let cells = [
            namespace_cell(&grant.namespace),
            grant.policy.clone(),
            grant.rule.clone(),
            grant.capabilities.join(", "),
            names(grant.holders.iter()),
        ];
        cells[first_column..].to_vec()
    });
    let mut text = section("Unused grants", &header[first_column..], rows);

    if report.unused.is_empty() {
        text += &empty_result("unused grants", &report.coverage);
    }
    if report.unused_default_rules > 0 {
        text += &format!(
            "Not listed: unused grants in {} of the built-in default policy's rules.\n\n",
            report.unused_default_rules
        );
    }

    text + &footer(&report.coverage)
}

fn empty_result(items: &str, coverage: &Coverage) -> String {
    if coverage.incomplete.is_empty() {
        format!("Found no {items}.\n\n")
    } else {
        format!("Cannot determine whether there are {items}: see the reasons below.\n\n")
    }
}

pub(super) fn namespace_cell(path: &str) -> String {
    if path.is_empty() { "root" } else { path }.to_owned()
}

/// Returns the paths that several namespaces in the report have had.
fn reused_namespace_paths(usage: &Usage) -> BTreeSet<&str> {
    let rows = [&usage.reads, &usage.lists, &usage.changes, &usage.failures];

    let mut first_ids = BTreeMap::new();
    let mut reused = BTreeSet::new();
    for activity in rows.into_iter().flatten().map(|row| &row.activity) {
        let id = &activity.namespace_id;
        if !id.is_empty() && *first_ids.entry(&activity.namespace).or_insert(id) != id {
            reused.insert(activity.namespace.as_str());
        }
    }

    reused
}

fn request_row(row: &UsageRow, reused: &BTreeSet<&str>) -> Vec<String> {
    let activity = &row.activity;

    let mut path = activity.path.clone();
    if let Some(destination) = &activity.destination {
        path += &format!(" (to {destination})");
    }
    if reused.contains(activity.namespace.as_str()) && !activity.namespace_id.is_empty() {
        path += &format!(" (namespace {})", activity.namespace_id);
    }

    let mut caller = activity.caller.clone();
    let is_only_root = activity.namespace.is_empty() && activity.caller_namespace.is_empty();
    if !caller.is_empty() && !is_only_root {
        caller += &format!(" in {}", namespace_cell(&activity.caller_namespace));
    }

    vec![
        path,
        activity.operation.clone(),
        activity.result.to_owned(),
        row.count.to_string(),
        row.first.to_string(),
        row.last.to_string(),
        caller,
        names(row.addresses.iter()),
        format!("{}{}", activity.entity_id, activity.token_hash),
    ]
}

fn namesake_row(namesake: &Namesake, record_flags: &str) -> Vec<String> {
    let command = format!(
        "tenure access used -namespace={} -entity={} {record_flags}",
        namesake.namespace_path.trim_end_matches('/'),
        namesake.entity_id
    );

    vec![
        namesake.namespace_path.clone(),
        namesake.entity_name.clone(),
        command,
    ]
}

fn token_row(token: &CreatedToken) -> Vec<String> {
    let orphan = token
        .orphan
        .map_or("unknown", |is_orphan| if is_orphan { "yes" } else { "no" });
    let mut row = vec![
        token.time.to_string(),
        token.path.clone(),
        orphan.to_owned(),
    ];

    if token.accessor.is_empty() {
        row.extend(["batch".to_owned(), token.token_hash.clone()]);
    } else {
        row.extend(["service".to_owned(), token.accessor.clone()]);
    }
    row
}

pub(super) fn names<'a>(mut all: impl Iterator<Item = &'a String>) -> String {
    let shown = Vec::from_iter(all.by_ref().take(NAMES_SHOWN_MAX).cloned()).join(", ");

    match all.count() {
        0 if shown.is_empty() => "none".to_owned(),
        0 => shown,
        hidden => format!("{shown} and {hidden} more"),
    }
}

/// Returns a table with a title, or an empty string if there are no rows.
fn section(title: &str, header: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let rows = Vec::from_iter(rows);
    if rows.is_empty() {
        return String::new();
    }

    format!("{title}:\n{}\n", columns(header, &rows))
}

fn footer(coverage: &Coverage) -> String {
    let rows = coverage.files.iter().map(|file| {
        let mut row = vec![
            file.file.clone(),
            file.records.to_string(),
            file.unparsed_lines.to_string(),
        ];
        row.extend(file.period.iter().flatten().map(ToString::to_string));
        row
    });
    let mut text = section(
        "Files",
        &["File", "Records", "Unparsed lines", "First", "Last"],
        rows,
    );

    if let Some([first, last]) = coverage.period {
        text += &format!("Period covered: {first} to {last}\n\n");
    }
    if !coverage.incomplete.is_empty() {
        text += &format!(
            "This answer is incomplete:\n  {}\n\n",
            coverage.incomplete.join("\n  ")
        );
    }

    format!(
        "{text}Not covered:\n  {}\n",
        coverage.not_covered.join("\n  ")
    )
}
