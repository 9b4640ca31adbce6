//! Lists the grants of a cluster's policies that no audit record exercises, and their holders.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::{
    Engine,
    exercised::{GrantTracker, TrackedPolicy, TrackedRule},
    principals::{Principals, is_built_in_default},
    token::Token,
    what,
};
use crate::{
    error::{Error, Result, printable},
    model::{audit_record::sanitized, value::text},
    planning::review,
    reading::{
        api::Api,
        audit_files::{AuditFiles, Coverage},
        cluster::Cluster,
        snapshot::Snapshot,
    },
};

const NOT_COVERED: [&str; 5] = [
    "use outside the period, such as a yearly job or a stream that stayed open throughout",
    "the age of a grant, which may be newer than the records",
    "which holder used a grant: use by any token with the policy counts",
    "checks without a record, such as sudo and subscribe: these count as used if a request may have needed them",
    "holders that are not in the configuration, such as tokens created without a role",
];

/// The grants that no recorded request exercised.
#[derive(Default, Serialize)]
pub struct UnusedGrants {
    /// The grants, sorted by policy.
    pub unused: Vec<UnusedGrant>,
    /// The number of such rules in the built-in `default` policy, which `unused` omits.
    pub unused_default_rules: usize,
    /// The files and their limits.
    #[serde(flatten)]
    pub coverage: Coverage,
}

/// The unused part of one rule.
#[derive(Serialize)]
pub struct UnusedGrant {
    /// The policy that has the rule.
    pub policy: String,
    /// The rule's pattern.
    pub rule: String,
    /// The unused capabilities.
    pub capabilities: Vec<&'static str>,
    /// The users, roles, entities and groups that have the policy.
    pub holders: Vec<String>,
}

/// A cluster's policies and their holders.
pub struct Grants(Snapshot);

impl Grants {
    /// Reads the configuration. A denied read only makes the report incomplete.
    ///
    /// # Errors
    /// Fails if the cluster is unavailable.
    pub async fn read(cluster: &dyn Cluster) -> Result<Self> {
        let (snapshot, _) = review::read(Api(cluster)).await?;
        Ok(Self(snapshot))
    }

    /// Lists the grants that nobody exercised, in all policies or in those of one principal.
    ///
    /// # Errors
    /// Fails if the principal is not found, the period is invalid, or a file cannot be opened.
    pub fn unused(&self, files: &AuditFiles, principal: Option<&str>) -> Result<UnusedGrants> {
        let engine = Engine::new(&self.0, &[]);
        let mut tracker = track_policies(&engine);
        let selected = principal
            .map(|name| policies_for(&engine, name))
            .transpose()?;

        let coverage = files.scan(|record| {
            if record.is_allowed() && files.includes(record.time) {
                tracker.add(record);
            }
        })?;
        if let Some(selected) = selected {
            tracker.0.retain(|name, _| selected.contains(name));
        }

        let mut report = UnusedGrants {
            coverage,
            ..UnusedGrants::default()
        };
        let holders = holders(&engine);
        for (name, policy) in tracker.0 {
            let rules = policy
                .rules
                .into_iter()
                .filter(|rule| !rule.unused.is_empty());
            let values = engine.before.policies.get(name.as_str());
            if values.is_some_and(|values| is_built_in_default(&name, values)) {
                report.unused_default_rules = rules.count();
                continue;
            }

            report.unused.extend(rules.map(|rule| UnusedGrant {
                policy: printable(&name),
                rule: printable(&engine.display(&rule.path)),
                capabilities: rule.unused,
                holders: holders.get(&name).into_iter().flatten().cloned().collect(),
            }));
        }

        report
            .coverage
            .incomplete
            .extend(engine.reported_gaps().iter().map(|gap| printable(gap)));
        report.coverage.not_covered.extend(NOT_COVERED);
        Ok(report)
    }
}

fn track_policies(engine: &Engine<'_>) -> GrantTracker {
    let policies = engine.before.policies.iter().filter_map(|(name, values)| {
        let resolved = engine.resolve(&engine.before, &Token::with_policy(name));
        let mut rules = engine.compile(&resolved, engine.now)?.effective_rules()?;
        rules.retain(|rule| rule.capabilities != ["deny"]);

        let source = values.get("policy").map_or("", text).to_lowercase();
        let policy = TrackedPolicy {
            rules: rules
                .into_iter()
                .map(|rule| TrackedRule::new(rule.path, rule.capabilities))
                .collect(),
            filters_lists: source.contains("list_scan_response_keys_filter_path"),
        };
        Some(((*name).to_owned(), policy))
    });

    GrantTracker(policies.collect())
}

/// Returns the policies that decide on a principal's access.
fn policies_for(engine: &Engine<'_>, principal: &str) -> Result<BTreeSet<String>> {
    let review = what(engine, principal).ok_or_else(|| {
        Error::new(sanitized(&format!(
            "found no user, role, entity or group {principal:?} that this token can read; use a path \
             such as auth/userpass/users/ann, entity/NAME or group/NAME"
        )))
    })?;

    Ok(review
        .access
        .into_iter()
        .flat_map(|access| access.policies)
        .collect())
}

/// Returns the labels of the principals that have each policy.
fn holders(engine: &Engine<'_>) -> BTreeMap<String, BTreeSet<String>> {
    let mut holders = BTreeMap::<_, BTreeSet<_>>::new();

    for principal in Principals::new(&[&engine.before]).all {
        let token = engine.token(&engine.before, &principal).unwrap_or_default();
        for policy in token.policies.into_keys() {
            holders
                .entry(policy)
                .or_default()
                .insert(printable(&principal.label));
        }
    }

    holders
}
