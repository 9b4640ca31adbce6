//! Finds denials and constraints on paths that Tenure never authorizes. They would not restrict the
//! rules that are suggested for other policies.

use tenure_core::policy::{Acl, STRICTER_ROUTES, StricterRoute, intersect};

use super::{Loss, lease_ids::has_lease_id, rules::sample};

/// Returns a loss for each such rule. `patterns` are those of the ACL's rules.
pub(super) fn ineffective(acl: &Acl, patterns: &[String]) -> Vec<Loss> {
    STRICTER_ROUTES
        .iter()
        .flat_map(|(_, routes)| *routes)
        .filter(|route| route.path != route.authorized_path && !route.path.contains("*/"))
        .flat_map(|route| {
            patterns
                .iter()
                .filter_map(move |pattern| loss(acl, route, pattern))
        })
        .collect()
}

fn loss(acl: &Acl, route: &StricterRoute<'_>, pattern: &str) -> Option<Loss> {
    let requested = intersect(pattern, route.path)?;
    let authorized = route.to_authorized(&requested)?;
    let [old, new] = [&requested, &authorized].map(|path| acl.permissions(&sample(path), &[]));

    let restricts = old.rule.as_deref() == Some(pattern) && (old.is_denied || old.is_constrained());
    if !restricts || new.is_denied || new.rule == old.rule {
        return None;
    }

    let remedy = if has_lease_id(route) {
        format!("Restrict the lease_id parameter in each rule that grants sudo on {authorized}.")
    } else {
        format!("Repeat the restriction for {authorized} before another policy grants that path.")
    };
    Some(Loss {
        problem: format!(
            "Its restriction of {requested} has no effect: Tenure authorizes {authorized} instead."
        ),
        remedy,
    })
}
