//! Removes the capabilities that audit records exercise from a set of rules. If a record may have
//! exercised a capability, it counts as exercised.

use std::collections::BTreeMap;

use tenure_backends::secrets::kv::MOVE_REQUIREMENTS;
use tenure_core::token::matches_glob;

use super::path_query::TOKEN_TARGET_PATHS;
use crate::model::{
    audit_record::{Record, RequestPart},
    namespace_path::first_directory,
};

/// Replaces a rule's own `*`, so that it matches only the `*` of a recorded rule.
const LITERAL_STAR: &str = "\0";

/// A rule of one policy.
pub(super) struct TrackedRule {
    /// The pattern, with its variables in angle brackets.
    pub path: String,
    /// The capabilities that no record has exercised so far.
    pub unused: Vec<&'static str>,
    /// Matches the rule as it is recorded, with any values for its variables.
    rule_glob: String,
    /// Matches at least the paths that the rule matches.
    path_glob: String,
}

#[derive(Default)]
pub(super) struct TrackedPolicy {
    pub rules: Vec<TrackedRule>,
    /// Whether a rule hides the listed names that the caller cannot read.
    pub filters_lists: bool,
}

/// One namespace's policies, by name.
#[derive(Default)]
pub(super) struct GrantTracker(pub BTreeMap<String, TrackedPolicy>);

impl TrackedRule {
    pub fn new(path: String, unused: Vec<&'static str>) -> Self {
        let pattern = fold_case(&path).replace('*', LITERAL_STAR);
        let mut parts = pattern.split("<identity.");
        let mut rule_glob = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            rule_glob.push('*');
            rule_glob.push_str(part.rsplit('>').next().unwrap_or_default());
        }

        let path_glob = rule_glob.replace(LITERAL_STAR, "*").replace('+', "*");
        Self {
            path,
            unused,
            rule_glob,
            path_glob,
        }
    }

    fn exercise(&mut self, capabilities: &[&str]) {
        self.unused.retain(|name| !capabilities.contains(name));
    }

    /// Returns whether this rule may take precedence over `pattern` where both match. An earlier
    /// wildcard ranks lower.
    fn may_outrank(&self, pattern: &str) -> bool {
        let first_wildcard = |path: &str| path.find(['*', '+']);

        first_wildcard(pattern)
            .is_some_and(|other| first_wildcard(&self.path).is_none_or(|own| own >= other))
    }

    /// Returns whether the rule names this system path after a prefix, which may be a namespace.
    fn may_match_in_descendant(&self, path: &str) -> bool {
        self.path_glob
            .match_indices('/')
            .filter_map(|(index, _)| self.path_glob.get(index + 1..))
            .any(|local| local.starts_with(first_directory(path)) && matches_glob(local, path))
    }

    fn may_match_under(&self, prefix: &str) -> bool {
        self.path_glob.starts_with(prefix)
            || self
                .path_glob
                .split_once('*')
                .is_some_and(|(head, _)| prefix.starts_with(head))
    }
}

impl GrantTracker {
    /// Applies the record of an allowed request by one of this namespace's tokens.
    pub fn add(&mut self, record: &Record) {
        let request = &record.request;
        let held = &record.auth.policies;
        let deciding = &record.auth.policy_results.rule;

        // Rules name a descendant's paths with this prefix.
        let descendant = request
            .namespace
            .path
            .strip_prefix(&record.auth.namespace.path)
            .unwrap_or_default();

        // A record does not say whether the request needed `sudo`.
        let capabilities = [request.operation.as_str(), "sudo"];
        let recorded = fold_case(&deciding.path).replace('*', LITERAL_STAR);
        let mut is_known = false;
        self.for_each_rule(&deciding.policies, |rule| {
            if matches_glob(&rule.rule_glob, &recorded) {
                rule.exercise(&capabilities);
                is_known = true;
            }
        });

        // The request would now depend on another rule if the recorded one has been edited, or a
        // rule that outranks it has been added.
        let path = fold_case(&[descendant, request.path.trim_end_matches('/')].concat());
        let directory = format!("{path}/");
        self.for_each_rule(held, |rule| {
            let may_decide = !is_known || rule.may_outrank(&deciding.path);
            if may_decide
                && (matches_glob(&rule.path_glob, &path)
                    || matches_glob(&rule.path_glob, &directory))
            {
                rule.exercise(&capabilities);
            }
        });

        if request.is_subscription() {
            self.for_each_rule(held, |rule| rule.exercise(&["subscribe"]));
        }

        // A request about a descendant's token is also checked against the same path there.
        if TOKEN_TARGET_PATHS.contains(&request.path.as_str()) {
            self.for_each_rule(held, |rule| {
                if rule.may_match_in_descendant(&request.path) {
                    rule.exercise(&capabilities);
                }
            });
        }

        if request.is_move() {
            self.add_move(request, held, descendant);
        }

        let is_filtered = held
            .iter()
            .filter_map(|name| self.0.get(name))
            .any(|policy| policy.filters_lists);
        for prefix in unrecorded_checks(request, is_filtered) {
            let prefix = fold_case(&[descendant, prefix.trim_end_matches('/')].concat());
            self.for_each_rule(held, |rule| {
                if rule.may_match_under(&prefix) {
                    rule.exercise(&["read", "list"]);
                }
            });
        }
    }

    /// Applies the checks of a kv move on other paths, which have no record. A destination that the
    /// record lacks may be any name.
    fn add_move(&mut self, request: &RequestPart, held: &[String], descendant: &str) {
        let mount = [descendant, &request.mount_point].concat();
        let destination = request.move_destination();

        for requirement in MOVE_REQUIREMENTS {
            let is_prefix = requirement.subject.is_destination() && destination.is_none();
            let name = destination.as_deref().unwrap_or_default();
            let path = fold_case(&requirement.path(&mount, request.route().1, name));

            self.for_each_rule(held, |rule| {
                if matches_glob(&rule.path_glob, &path) || is_prefix && rule.may_match_under(&path)
                {
                    rule.exercise(&requirement.capabilities());
                }
            });
        }
    }

    /// Applies a lease watch for other tokens, in this namespace or in `descendant`. It checks their
    /// policies, which the record does not name.
    pub fn add_watch_for_others(&mut self, descendant: &str) {
        let prefix = fold_case(descendant) + "sys/leases/";

        let rules = self.0.values_mut().flat_map(|policy| &mut policy.rules);
        for rule in rules
            .filter(|rule| rule.may_match_under("sys/leases/") || rule.may_match_under(&prefix))
        {
            rule.exercise(&["read"]);
        }
    }

    fn for_each_rule(&mut self, policies: &[String], mut visit: impl FnMut(&mut TrackedRule)) {
        for name in policies {
            if let Some(policy) = self.0.get_mut(name) {
                policy.rules.iter_mut().for_each(&mut visit);
            }
        }
    }
}

/// Returns the prefixes under which a request also checks `read` or `list`, without a record.
fn unrecorded_checks(request: &RequestPart, filters_lists: bool) -> Vec<String> {
    match (request.mount_type.as_str(), request.route().0) {
        _ if filters_lists && request.is_list() => vec![String::new()],
        _ if request.is_directory_watch() => vec![request.path.clone(), request.with_route("data")],
        ("kv", "detailed-metadata") => vec![request.with_route("metadata")],
        ("transit", "export") if request.path.contains("/0") || request.path.contains("/+") => {
            // A version such as `01` is also authorized as `1`.
            Vec::from_iter(request.path.rsplit_once('/').map(|(key, _)| key.to_owned()))
        }
        ("system", "leases") => vec![
            "sys/leases/payload".to_owned(),
            "sys/leases/watch-self".to_owned(),
        ],
        _ => Vec::new(),
    }
}

/// Returns lower case, with one form of the Greek sigma wherever it is in a word.
fn fold_case(text: &str) -> String {
    text.to_lowercase().replace('ς', "σ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn edited_rules_and_unrecorded_checks_count_as_use() {
        for (rule, operation, path, unused) in [
            ("kv/data/+/db", "read", "kv/data/a/db", "list subscribe"),
            ("kv/data/a/db", "list", "kv/metadata/a", "subscribe"),
            (
                "kv/data/b/*",
                "list",
                "kv/metadata/a",
                "list read subscribe",
            ),
            ("kv/*", "read", "sys/events/subscribe/kv*", "list read"),
        ] {
            let mut tracker = GrantTracker::default();
            let policy = tracker.0.entry("p".to_owned()).or_default();
            policy.rules.push(TrackedRule::new(
                rule.to_owned(),
                vec!["list", "read", "subscribe"],
            ));

            let record = json!({
                "time": "2026-01-01T00:00:00Z",
                "type": "request",
                "auth": { "policies": ["p"] },
                "request": {
                    "operation": operation,
                    "path": path,
                    "mount_point": "kv/",
                    "mount_type": "kv",
                    "data": { "prefix": true },
                },
            });
            tracker.add(&Record::parse(record.to_string().as_bytes()).unwrap());

            assert_eq!(tracker.0["p"].rules[0].unused.join(" "), unused, "{rule}");
        }
    }

    #[test]
    fn a_move_uses_the_rules_of_both_names() {
        let hashed = format!("hmac-sha256:{:064x}", 0);

        for (rule, destination, unused) in [
            ("shop/kv/data/a", "b", "create delete update"),
            ("shop/kv/metadata/a", "b", "create update"),
            ("shop/kv/+/b", "b", "delete read"),
            ("shop/kv/data/c", "b", "create delete read update"),
            ("shop/kv/data/c", &hashed, "delete read"),
            (
                "shop/kv/data/c",
                "hmac-sha256:0",
                "create delete read update",
            ),
            ("kv/data/a", "b", "create delete read update"),
        ] {
            let mut tracker = GrantTracker::default();
            let granted = vec!["create", "delete", "read", "update"];
            let policy = tracker.0.entry("p".to_owned()).or_default();
            policy
                .rules
                .push(TrackedRule::new(rule.to_owned(), granted));

            let record = json!({
                "time": "2026-01-01T00:00:00Z",
                "type": "request",
                "auth": { "policies": ["p"] },
                "request": {
                    "operation": "update",
                    "namespace": { "id": "1", "path": "shop/" },
                    "path": "kv/move/a",
                    "mount_point": "kv/",
                    "mount_type": "kv",
                    "data": { "destination": destination },
                },
            });
            tracker.add(&Record::parse(record.to_string().as_bytes()).unwrap());

            assert_eq!(tracker.0["p"].rules[0].unused.join(" "), unused, "{rule}");
        }
    }

    #[test]
    fn a_later_rule_that_outranks_the_recorded_one_counts_as_used() {
        let rules = ["secret/+/app", "secret/data/*", "secret/data/other", "*"]
            .map(|path| TrackedRule::new(path.to_owned(), vec!["read"]));
        let policy = TrackedPolicy {
            rules: rules.into(),
            filters_lists: false,
        };
        let mut tracker = GrantTracker([("p".to_owned(), policy)].into());
        let line = br#"{"time": "2026-01-01T00:00:00Z", "type": "request",
            "auth": {"policies": ["p"], "policy_results": {"rule": {"path": "secret/+/app", "policies": ["p"]}}},
            "request": {"operation": "read", "path": "secret/data/app"}}"#;

        tracker.add(&Record::parse(line).unwrap());

        let used = tracker.0["p"]
            .rules
            .iter()
            .map(|rule| rule.unused.is_empty());
        assert_eq!(Vec::from_iter(used), [true, true, false, false]);
    }
}
