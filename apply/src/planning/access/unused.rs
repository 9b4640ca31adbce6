//! Lists the grants of a cluster's policies that no audit record exercises, and their holders.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::{
    Engine, InheritedMfa,
    exercised::{GrantTracker, TrackedPolicy, TrackedRule},
    principals::{Principals, is_built_in_default},
    token::Token,
    what,
};
use crate::{
    error::{Result, printable},
    model::{audit_record::Record, value::text},
    planning::review::{NamespaceConfig, Scope, Walk, namespace_id, read_for_principal},
    reading::{
        audit_files::{AuditFiles, Coverage},
        cluster::Cluster,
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
    /// The grants, sorted by namespace and policy.
    pub unused: Vec<UnusedGrant>,
    /// The number of such rules in the built-in `default` policies, which `unused` omits.
    pub unused_default_rules: usize,
    /// The files and their limits.
    #[serde(flatten)]
    pub coverage: Coverage,
}

/// The unused part of one rule.
#[derive(Serialize)]
pub struct UnusedGrant {
    /// The namespace of the policy and its holders. The root is an empty string.
    pub namespace: String,
    /// The policy that has the rule.
    pub policy: String,
    /// The rule's pattern.
    pub rule: String,
    /// The unused capabilities.
    pub capabilities: Vec<&'static str>,
    /// The users, roles, entities and groups that have the policy.
    pub holders: Vec<String>,
}

/// The policies of some namespaces, and their holders.
pub struct Grants {
    /// Each namespace, with the local name of the principal that selects its policies.
    namespaces: Vec<(NamespaceConfig, Option<String>)>,
    scope: Scope,
}

/// The use of one namespace's policies.
struct NamespaceUsage<'g> {
    config: &'g NamespaceConfig,
    principal: Option<&'g str>,
    engine: Engine<'g>,
    tracker: GrantTracker,
    /// Whether a token with this namespace's path had another ID, or one that cannot be verified.
    has_other_id: bool,
}

impl Grants {
    /// Reads the policies of one principal, or else those of the selected namespace and its
    /// descendants. A denied read only makes the report incomplete.
    ///
    /// # Errors
    /// Fails if the principal is not found, or if the cluster is unavailable.
    pub async fn read(
        cluster: &dyn Cluster,
        principal: Option<&str>,
        scope: Scope,
    ) -> Result<Self> {
        let walk = Walk {
            cluster,
            with_tokens: false,
            follows_wildcards: principal.is_none() && !scope.no_descendants,
        };

        let mut namespaces = if let Some(principal) = principal {
            let found = read_for_principal(walk, principal).await?;
            Vec::from_iter(found.into_iter().map(|(config, name)| (config, Some(name))))
        } else {
            let found = walk.read(cluster.namespace(), "*").await?;
            Vec::from_iter(found.into_iter().map(|config| (config, None)))
        };

        for (config, _) in &mut namespaces {
            if config.id.is_none() {
                config.id = namespace_id(cluster, config.path()).await?;
            }
        }

        Ok(Self { namespaces, scope })
    }

    /// Lists the grants that nobody exercised.
    ///
    /// # Errors
    /// Fails if the period is invalid, or if a file cannot be opened.
    pub fn unused(&self, files: &AuditFiles) -> Result<UnusedGrants> {
        let mut namespaces = BTreeMap::new();
        for (config, principal) in &self.namespaces {
            namespaces.insert(
                config.path(),
                NamespaceUsage::new(config, principal.as_deref()),
            );
        }

        let mut watched = BTreeSet::new();
        let coverage = files.scan(|record| {
            if !record.is_allowed() || !files.includes(record.time) {
                return;
            }
            if let Some(usage) = namespaces.get_mut(record.auth.namespace.path.as_str()) {
                usage.add(record);
            }

            let request = &record.request;
            if request.path.starts_with("sys/leases/watch") && request.parameter("tokens").is_some()
            {
                watched.insert(request.namespace.path.clone());
            }
        })?;

        let mut report = UnusedGrants {
            coverage,
            ..UnusedGrants::default()
        };
        report.coverage.not_covered.extend(NOT_COVERED);
        report.coverage.not_covered.extend(self.scope.not_covered());

        for mut usage in namespaces.into_values() {
            usage.add_watches(&watched);
            usage.add_limits(&mut report.coverage);
            usage.add_grants(&mut report);
        }

        report.coverage.not_covered.dedup();
        Ok(report)
    }
}

impl<'g> NamespaceUsage<'g> {
    fn new(config: &'g NamespaceConfig, principal: Option<&'g str>) -> Self {
        let engine = Engine::new(&config.snapshot, &[]);

        Self {
            config,
            principal,
            tracker: track_policies(&engine),
            engine,
            has_other_id: false,
        }
    }

    /// Applies the record of a token with this namespace's path. If in doubt, it counts as use.
    fn add(&mut self, record: &Record) {
        let is_current = self.config.id.as_deref() == Some(record.auth.namespace.id());
        self.has_other_id |= !is_current;

        if is_current || self.config.id.is_none() {
            self.tracker.add(record);
        }
    }

    /// Applies the lease watches for other tokens, by the namespaces in which they ran.
    fn add_watches(&mut self, watched: &BTreeSet<String>) {
        let own = self.config.path();

        for path in watched {
            if let Some(descendant) = path.strip_prefix(own) {
                self.tracker.add_watch_for_others(descendant);
            } else if own.starts_with(path) {
                self.tracker.add_watch_for_others("");
            }
        }
    }

    fn add_limits(&self, coverage: &mut Coverage) {
        if !self.has_other_id {
            return;
        }

        if self.config.id.is_some() {
            coverage.not_covered.push(
                "use by the tokens of a deleted namespace that had the path of a current one",
            );
        } else {
            coverage.incomplete.push(printable(&format!(
                "cannot tell the records of {} from those of a deleted namespace with that path; use one \
                 of its service tokens, or allow list on its parent's sys/namespaces",
                self.config.path()
            )));
        }
    }

    fn add_grants(mut self, report: &mut UnusedGrants) {
        let engine = &self.engine;
        if let Some(principal) = self.principal {
            let selected = policies_for(engine, principal);
            self.tracker.0.retain(|name, _| selected.contains(name));
        }

        let holders = holders(engine);
        for (name, policy) in self.tracker.0 {
            let rules = policy
                .rules
                .into_iter()
                .filter(|rule| !rule.unused.is_empty());
            let values = engine.before.policies.get(name.as_str());
            if values.is_some_and(|values| is_built_in_default(&name, values)) {
                report.unused_default_rules += rules.count();
                continue;
            }

            report.unused.extend(rules.map(|rule| UnusedGrant {
                namespace: printable(&engine.snapshot.namespace),
                policy: printable(&name),
                rule: printable(&engine.display(&rule.path)),
                capabilities: rule.unused,
                holders: holders.get(&name).into_iter().flatten().cloned().collect(),
            }));
        }

        report.coverage.incomplete.extend(engine.located_gaps());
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
fn policies_for(engine: &Engine<'_>, principal: &str) -> BTreeSet<String> {
    let review = what(
        engine,
        &InheritedMfa::default(),
        &BTreeSet::new(),
        principal,
    );

    review
        .access
        .into_iter()
        .flat_map(|access| access.policies)
        .collect()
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
