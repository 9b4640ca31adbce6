//! Converts rules whose paths end in lease IDs to a constraint on the `lease_id` parameter.

use std::collections::BTreeSet;

use tenure_core::policy::{Acl, Capability, StricterRoute, intersect};

use super::{
    DEFAULT_LEASE_PATHS, Loss, problem,
    rules::{self, Capabilities, granted, sample},
};

/// Returns whether a route ends in a lease ID, which is not part of the authorized path.
pub(super) fn has_lease_id(route: &StricterRoute<'_>) -> bool {
    route.path.ends_with('*') && !route.authorized_path.contains('*')
}

/// Returns the loss on routes with a lease ID. `patterns` are those of the source's rules.
pub(super) fn loss(
    task: &str,
    routes: &[StricterRoute<'_>],
    patterns: &[String],
    source: &Acl,
    tenure: &Acl,
) -> Option<Loss> {
    let path = routes.first()?.authorized_path;
    let needed = Capabilities::from([Capability::Sudo, Capability::Update]);
    if needed.is_subset(&granted(tenure, path)) {
        return None;
    }

    let mut lost_route = None;
    let mut ids = BTreeSet::new();
    let mut caveats = BTreeSet::new();

    for route in routes {
        let (allowed, withheld): (Vec<_>, Vec<_>) = patterns
            .iter()
            .filter_map(|pattern| intersect(pattern, route.path))
            .partition(|pattern| granted(source, &sample(pattern)).contains(&Capability::Update));

        for pattern in &allowed {
            let id = pattern.strip_prefix(route.path.trim_end_matches('*'))?;
            let widened = id.split_once('+').map(|(start, _)| format!("{start}*"));
            let has_exception = withheld
                .iter()
                .filter_map(|other| intersect(pattern, other))
                .any(|both| !granted(source, &sample(&both)).contains(&Capability::Update));
            if widened.is_some() || has_exception {
                caveats.insert(format!(
                    "This allows more leases than {pattern} does on the source, so limit its lease_id parameter."
                ));
            }

            caveats.extend(rules::constraint_caveat(source, &sample(pattern), path));
            ids.insert(widened.unwrap_or_else(|| id.to_owned()));
            lost_route = lost_route.or(Some(route));
        }
    }

    if source.permissions(path, &[]).is_denied {
        caveats.insert(format!(
            "The policy denies {path}, so review that rule first."
        ));
    }
    if DEFAULT_LEASE_PATHS.contains(&path) && !ids.contains("*") {
        caveats.insert("The limit on lease_id also applies to the token's own leases.".to_owned());
    }

    let constraints = constraints(ids);
    Some(Loss {
        problem: problem(task, lost_route?),
        remedy: rules::remedy(caveats, &[rules::rule(path, &needed, &constraints)]),
    })
}

/// Formats the keys that limit a rule to these patterns of lease IDs.
fn constraints(ids: BTreeSet<String>) -> String {
    // As a parameter's value, a lone `*` is not a wildcard.
    if ids.contains("*") {
        return String::new();
    }

    format!(
        r#", required_parameters = ["lease_id"], allowed_parameters = {{ "lease_id" = {}, "*" = [] }}"#,
        rules::list(ids)
    )
}
