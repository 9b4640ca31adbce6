//! The `path-help` text of the routes under `sys/` and `auth/token/`, in the layout of the backends'.

use std::{collections::BTreeMap, fmt::Write};

use tenure_backends::help::wrap;

use super::{EndpointDescription, operation_name, routes};
use crate::api::http::route_table::pattern_of;

/// Returns the operations and parameters of the route at `path`, which is relative to `/v1/`. If
/// there is none, lists the routes below it. Returns `None` if there are none of those either.
pub fn route_help(path: &str) -> Option<String> {
    let pattern = pattern_of(&format!("/v1/{path}")).trim_start_matches("/v1/");
    let select = |is_match: &dyn Fn(&str) -> bool| {
        let routes = routes::all().iter().filter(|route| is_match(route.path));
        Some(routes.collect::<Vec<_>>()).filter(|routes| !routes.is_empty())
    };
    if let Some(routes) = select(&|route| route == pattern) {
        return Some(format!(
            "Request:        {path}\nMatching Route: {pattern}\n\n{}",
            details(&routes)
        ));
    }
    let prefix = format!("{path}/");
    select(&|route| route.starts_with(&prefix)).map(|routes| index(&routes))
}

fn summary(route: &EndpointDescription) -> String {
    format!("{}: {}", operation_name(route.operation), route.summary)
}

/// Lists the operations and parameters of routes that share a path.
fn details(routes: &[&EndpointDescription]) -> String {
    let mut out = String::new();
    for route in routes {
        wrap(&mut out, "", &summary(route));
    }

    let fields: BTreeMap<_, _> = routes
        .iter()
        .flat_map(|route| route.flat_fields())
        .collect();
    if !fields.is_empty() {
        out.push_str("\n## PARAMETERS\n");
    }
    for (name, field) in fields {
        let _ = write!(out, "\n    {name} ({})\n\n", field.kind.name());
        wrap(&mut out, "        ", field.help);
        for legacy in field.legacy_names {
            wrap(&mut out, "        ", &format!("Deprecated name: {legacy}."));
        }
    }

    out
}

/// Lists paths with their operations. `routes` is sorted by path.
fn index(routes: &[&EndpointDescription]) -> String {
    let mut out = String::from("## PATHS\n");
    let mut previous = "";
    for route in routes {
        if route.path != previous {
            let _ = write!(out, "\n    {}\n", route.path);
            previous = route.path;
        }
        wrap(&mut out, "        ", &summary(route));
    }
    out
}
