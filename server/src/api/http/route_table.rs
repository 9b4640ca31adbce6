//! The table of all HTTP routes, and lookups in it.

use std::{
    cmp::Reverse,
    sync::{Arc, OnceLock},
};

use tenure_backends::fields::Field;
use tenure_proto::v1;

use super::{
    backup,
    binding::{HttpBinding, HttpCall, ReplyFuture},
    body::Input,
    caller::HttpCaller,
    events,
    route::{LOGICAL, Operation, Route, canonical, captures, is_api_path},
    route_tree::RouteTree,
    sys,
};
use crate::api::Services;

/// The handler of a route.
#[derive(Clone, Copy)]
pub enum Handler {
    /// A pipeline call.
    Call(HttpBinding),
    /// An endpoint that needs no token.
    Unauthenticated(fn(Arc<Services>, HttpCaller, Input) -> ReplyFuture),
    /// An endpoint that streams a file.
    Streamed(backup::StreamedHandler),
    /// An endpoint that upgrades the connection to a WebSocket.
    WebSocket(fn(Arc<Services>, HttpCaller, Input) -> ReplyFuture),
}

/// The result of a route lookup.
pub enum RouteMatch {
    /// The matching route, with its captured segments.
    Route(&'static RouteEntry, Vec<String>),
    /// The path is known but does not support the operation.
    UnsupportedOperation,
    /// No pattern matches the path.
    NoRoute,
}

/// A route and its handler.
pub struct RouteEntry {
    /// The route.
    pub route: Route,
    /// The route's handler.
    pub handler: Handler,
    /// The fields of the route and of its call.
    pub fields: Vec<Field>,
}

/// Returns all routes, most specific first: literal patterns, then patterns that do not end in
/// `{x...}`, then the rest. Within each group, longer patterns come first.
pub(super) fn table() -> &'static [RouteEntry] {
    static TABLE: OnceLock<Vec<RouteEntry>> = OnceLock::new();
    TABLE.get_or_init(|| {
        let mut entries = routes();
        entries.sort_by_key(|entry| {
            let pattern = entry.route.pattern;
            let ends_in_wildcard = pattern.ends_with("...}");
            (
                pattern.contains('{'),
                ends_in_wildcard,
                Reverse(pattern.len()),
            )
        });
        entries
    })
}

/// Returns the routes of each pattern, indexed by path.
fn tree() -> &'static RouteTree<&'static RouteEntry> {
    static TREE: OnceLock<RouteTree<&RouteEntry>> = OnceLock::new();
    TREE.get_or_init(|| RouteTree::new(table().iter().map(|entry| (entry.route.pattern, entry))))
}

/// Returns the pattern of every route.
pub fn patterns() -> impl Iterator<Item = &'static str> {
    table().iter().map(|entry| entry.route.pattern)
}

/// Returns the pattern that matches a raw path: one of [`patterns`], or an empty string outside
/// `/v1`.
pub fn pattern_of(raw: &str) -> &'static str {
    if !is_api_path(raw) {
        return "";
    }
    let Ok(path) = canonical(raw) else {
        return LOGICAL;
    };
    let path = path.strip_suffix('/').unwrap_or(&path);
    tree().find(path).map_or(LOGICAL, |(pattern, _)| pattern)
}

/// Returns whether a path below `/v1/` has another route than that of the mounts.
pub fn has_own_route(path: &str) -> bool {
    let path = format!("/v1/{}", path.trim_end_matches('/'));
    tree()
        .find(&path)
        .is_some_and(|(pattern, _)| pattern != LOGICAL)
}

/// Finds the route of a canonical path.
pub fn find(operation: Operation, path: &str) -> RouteMatch {
    // Vault and OpenBao list `a` and `a/` alike, but treat them as different paths in a read.
    let path = match operation {
        Operation::List | Operation::Scan => path.strip_suffix('/').unwrap_or(path),
        _ => path,
    };

    // The most specific pattern wins, even if it does not support the operation.
    let found = match operation {
        // One call serves the help of every path. Its pattern, taken as a path, matches itself.
        Operation::Help => tree().find(LOGICAL),
        _ => tree().find(path),
    };
    let Some((captured, entries)) =
        found.and_then(|(pattern, entries)| Some((captures(pattern, path)?, entries)))
    else {
        return RouteMatch::NoRoute;
    };

    let mut entries = entries.iter();
    match entries.find(|entry| entry.route.operation == operation) {
        Some(entry) => RouteMatch::Route(entry, captured),
        None => RouteMatch::UnsupportedOperation,
    }
}

/// Returns the binding, pattern and captures of a gRPC method's route at `path`. If no route of the
/// method matches the path, falls back to its first route, without captures.
pub fn find_by_method(
    method: &str,
    path: &str,
) -> Option<(HttpBinding, &'static str, Vec<String>)> {
    let binding = |entry: &'static RouteEntry| match entry.handler {
        Handler::Call(binding) if binding.method == method => Some((binding, entry.route.pattern)),
        _ => None,
    };
    let entries = table().iter().filter_map(binding);
    let match_path = |(binding, pattern)| Some((binding, pattern, captures(pattern, path)?));
    let fallback = || {
        entries
            .clone()
            .next()
            .map(|(binding, pattern)| (binding, pattern, Vec::new()))
    };
    entries.clone().find_map(match_path).or_else(fallback)
}

/// Returns the fields of all routes of a gRPC method.
pub fn declared_fields(method: &str) -> Vec<Field> {
    let serves_method = |entry: &&RouteEntry| matches!(entry.handler, Handler::Call(binding) if binding.method == method);
    table()
        .iter()
        .filter(serves_method)
        .flat_map(|entry| &entry.fields)
        .copied()
        .collect()
}

/// A unary method of the public API, which may have HTTP routes.
trait Unary {
    /// Returns the method's routes.
    fn entries() -> Vec<RouteEntry>;
}

impl<C: HttpCall> Unary for C {
    fn entries() -> Vec<RouteEntry> {
        let handler = Handler::Call(HttpBinding::for_call::<C>());
        let entry = |route: &Route| RouteEntry {
            route: route.with_unsupported(C::UNSUPPORTED),
            handler,
            fields: [route.fields, C::FIELDS].concat(),
        };
        C::ROUTES.iter().map(entry).collect()
    }
}

/// Marks requests that have no `HttpCall` routes. The routes of the calls that a sealed node serves
/// are in `sys::UNAUTHENTICATED_ROUTES`, and a login over HTTP is a write to a path in the auth
/// method's mount. The last three are served only over gRPC.
macro_rules! served_elsewhere {
    ($($request:ident),*) => {$(
        impl Unary for v1::$request {
            fn entries() -> Vec<RouteEntry> {
                Vec::new()
            }
        }
    )*};
}

served_elsewhere!(
    InitRequest,
    GetSealStatusRequest,
    UnsealRequest,
    JoinRequest,
    LoginRequest,
    CheckNamespaceSupportRequest,
    CheckPolicyRequest,
    GetActiveNodeMetricsRequest
);

macro_rules! route_entries {
    ($($request:ty,)*) => {
        [$(<$request as Unary>::entries()),*]
    };
}

/// Returns all routes, including the unauthenticated and the streamed ones.
fn routes() -> Vec<RouteEntry> {
    let calls = tenure_proto::unary_requests!(route_entries);
    let unauthenticated = sys::UNAUTHENTICATED_ROUTES
        .map(|(route, handler)| (route, Handler::Unauthenticated(handler)));
    let streamed = backup::STREAMED.map(|(route, handler)| (route, Handler::Streamed(handler)));
    let events = (events::ROUTE, Handler::WebSocket(events::subscribe));
    let others = unauthenticated.into_iter().chain(streamed).chain([events]);
    let others = others.map(|(route, handler)| RouteEntry {
        route,
        handler,
        fields: route.fields.to_vec(),
    });
    calls.into_iter().flatten().chain(others).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_operation_is_distinguished_from_unknown_path() {
        let found = |operation, path| match find(operation, path) {
            RouteMatch::Route(entry, _) => entry.route.pattern,
            RouteMatch::UnsupportedOperation => "other",
            RouteMatch::NoRoute => "nothing",
        };
        let lookup = "/v1/sys/leases/lookup";
        assert_eq!(found(Operation::Write, lookup), lookup);
        assert_eq!(found(Operation::Delete, lookup), "other");
        assert_eq!(found(Operation::Help, lookup), LOGICAL);
        assert_eq!(found(Operation::List, "/v1/sys/leases/lookup/"), lookup);
        let prefix = "/v1/sys/leases/lookup/{prefix...}";
        assert_eq!(found(Operation::List, "/v1/sys/leases/lookup/a/b/"), prefix);
        for path in ["/v1/secret/data/a", "/v1/v1/sys/health", "/v1/SYS/health"] {
            for operation in [Operation::Read, Operation::Write, Operation::Patch] {
                assert_eq!(found(operation, path), LOGICAL);
            }
            assert_eq!(found(Operation::Head, path), "other");
        }
        assert_eq!(found(Operation::Delete, "/v1/sys/seal"), "other");
        assert_eq!(found(Operation::Read, "/v1/"), "nothing");
        // A mount path and a mount's `tune` path are never confused.
        let tune = "/v1/sys/mounts/{path...}/tune";
        assert_eq!(found(Operation::Write, "/v1/sys/mounts/a/b/tune"), tune);
        assert_eq!(found(Operation::Delete, "/v1/sys/mounts/a/tune"), "other");
        let mount = "/v1/sys/mounts/{path...}";
        assert_eq!(found(Operation::Delete, "/v1/sys/mounts/a/b"), mount);
    }

    #[test]
    fn route_patterns_never_contain_client_input() {
        let known: Vec<_> = patterns().collect();
        for raw in ["/v1/sys/leases/renew/hvs.canary", "/v1/canary", "/v1/a//b"] {
            let name = pattern_of(raw);
            assert!(known.contains(&name) && !name.contains("canary"), "{name}");
        }
        assert_eq!(pattern_of("/canary"), "");
        assert_eq!(pattern_of("/v1/sys/health"), "/v1/sys/health");
    }

    #[test]
    fn tree_agrees_with_a_scan_of_the_table() {
        let scan = |path: &str| patterns().find(|pattern| captures(pattern, path).is_some());
        for pattern in patterns() {
            for filler in ["x", "tune", "x/tune", "x/y/z", ""] {
                let fill = |part| {
                    if str::starts_with(part, '{') {
                        filler
                    } else {
                        part
                    }
                };
                let path = pattern.split('/').map(fill).collect::<Vec<_>>().join("/");
                let parent = path.rsplit_once('/').unwrap().0;
                for path in [&path, parent, &format!("{path}/"), &format!("{path}/x")] {
                    let found = tree().find(path).map(|(pattern, _)| pattern);
                    assert_eq!(found, scan(path), "{path}");
                }
            }
        }
    }

    #[test]
    fn routes_are_unique() {
        let mut seen: Vec<String> = table()
            .iter()
            .map(|entry| format!("{:?} {}", entry.route.operation, entry.route.pattern))
            .collect();
        let count = seen.len();
        seen.sort();
        seen.dedup();
        assert_eq!(seen.len(), count);
    }
}
