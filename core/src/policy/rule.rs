//! The policy data model, and how rules on the same path are merged.

use std::collections::BTreeSet;
use std::fmt;

use super::capability::{Capability, CapabilitySet};
use super::constraints::Constraints;
use super::ignored::IgnoredPath;
use super::requirements::Requirements;
use super::template::PathTemplate;
use super::wrapping::WrappingBounds;
use crate::cache::HeapSize;
use crate::hcl::Position;
use crate::state::TemplateOptions;
use crate::token::matches_glob;
use crate::types::{PolicyName, UnixMillis};

/// A parsed policy, or the built-in `root` policy.
///
/// Rules on the same path, in one policy or several, are merged as in Vault and OpenBao:
/// - Capabilities are combined, and `deny` overrides all others.
/// - A parameter's values are combined, and "any value" wins. An unconstrained rule does not lift
///   another rule's constraints.
/// - Event types are combined.
/// - Of two wrapping TTL bounds, the shorter applies.
///
/// `Debug` prints only counts. Equality ignores warnings.
#[derive(Clone)]
pub struct Policy {
    pub(super) name: Option<PolicyName>,
    /// Set only by [`Policy::root`]. No policy text or name can set it.
    pub(super) root: bool,
    pub(super) rules: Vec<Rule>,
    pub(super) templates: TemplateOptions,
    /// Warnings for the policy's author, each with the position of its rule.
    pub(super) warnings: Vec<(Position, String)>,
    /// The paths in the text on which no rule ever applies.
    pub(super) ignored: Vec<IgnoredPath>,
}

impl Policy {
    /// Returns the root policy, which allows everything. It cannot be created from text.
    pub fn root() -> Self {
        Self {
            name: Some(PolicyName::root()),
            root: true,
            rules: Vec::new(),
            templates: TemplateOptions::default(),
            warnings: Vec::new(),
            ignored: Vec::new(),
        }
    }

    /// Sets the name to the one that the policy is stored under.
    #[must_use]
    pub fn named(self, name: PolicyName) -> Self {
        Self {
            name: Some(name),
            ..self
        }
    }

    /// Sets how identity values fill the policy's templates.
    #[must_use]
    pub fn with_template_options(self, templates: TemplateOptions) -> Self {
        Self { templates, ..self }
    }

    /// Returns the name set by [`Self::named`], or else the one in the text. It does not affect
    /// authorization.
    pub const fn name(&self) -> Option<&PolicyName> {
        self.name.as_ref()
    }

    /// Returns whether this is the root policy.
    pub const fn is_root(&self) -> bool {
        self.root
    }

    /// Returns warnings for the policy's author about ignored text and rules that cannot grant
    /// anything.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.iter().map(|(_, text)| text.clone()).collect()
    }

    /// Returns the template variables in the rules' paths, such as `identity.entity.name`.
    pub fn variables(&self) -> BTreeSet<String> {
        self.rules
            .iter()
            .flat_map(|rule| rule.path.variables())
            .collect()
    }

    /// Moves the rules that depend on the caller's identity to a new policy, if there are any. Rules
    /// with a list filter move too and so keep their order, because the first filter on a path wins.
    pub(super) fn take_templated_rules(&mut self) -> Option<Self> {
        if !self.rules.iter().any(|rule| rule.path.has_directives()) {
            return None;
        }

        let moves = |rule: &mut Rule| {
            rule.path.has_directives() || rule.grant.requirements.list_filter.is_some()
        };

        Some(Self {
            name: self.name.clone(),
            root: false,
            rules: self.rules.extract_if(.., moves).collect(),
            templates: self.templates,
            warnings: Vec::new(),
            ignored: Vec::new(),
        })
    }

    /// Returns the number of rules.
    pub fn rule_count(&self) -> usize {
        self.rules.len()
    }
}

impl PartialEq for Policy {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, self.root, &self.rules) == (&other.name, other.root, &other.rules)
            && self.templates == other.templates
    }
}

impl fmt::Debug for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Policy")
            .field("root", &self.root)
            .field("rules", &self.rules.len())
            .finish_non_exhaustive()
    }
}

/// One `path` block of a policy.
#[derive(Clone, PartialEq)]
pub(super) struct Rule {
    pub path: PathTemplate,
    pub grant: Grant,
    /// The time from which the rule is ignored.
    pub expires: Option<UnixMillis>,
}

/// The capabilities and constraints that apply on a path.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Grant {
    pub capabilities: CapabilitySet,
    pub constraints: Constraints,
    pub wrapping: WrappingBounds,
    pub requirements: Requirements,
    /// The glob patterns of the event types that the `subscribe` capability covers.
    pub event_types: BTreeSet<String>,
}

impl Grant {
    /// Returns whether the grant restricts a path even if it is merged with other grants.
    pub fn has_restrictions(&self) -> bool {
        self.capabilities.contains(Capability::Deny)
            || !self.constraints.is_empty()
            || self.wrapping != WrappingBounds::default()
            || self.requirements != Requirements::default()
    }

    /// Returns whether the grant has a capability and no restriction.
    pub fn only_grants(&self) -> bool {
        !self.capabilities.grants_nothing() && !self.has_restrictions()
    }

    /// Returns whether this grant may deny a request that `other` allows.
    pub fn is_narrower_than(&self, other: &Self) -> bool {
        self.has_restrictions()
            || self.capabilities.union(other.capabilities) != self.capabilities
            || !other
                .subscribed_types()
                .all(|pattern| self.event_types.contains(pattern))
    }

    /// Returns the capabilities and event types that `limit` also grants, without constraints.
    pub fn limited_to(&self, limit: &Self) -> Self {
        let covered = |one: &Self, other: &Self| {
            let is_covered = |pattern: &&String| {
                other
                    .subscribed_types()
                    .any(|wider| matches_glob(wider, pattern))
            };
            Vec::from_iter(one.subscribed_types().filter(is_covered).cloned())
        };

        Self {
            capabilities: self.capabilities.intersection(limit.capabilities),
            event_types: BTreeSet::from_iter([covered(self, limit), covered(limit, self)].concat()),
            ..Self::default()
        }
    }

    /// Merges the grant of another rule on the same path.
    pub fn merge(&mut self, other: &Self) {
        self.capabilities = self.capabilities.union(other.capabilities);
        if self.capabilities.contains(Capability::Deny) {
            self.constraints = Constraints::default();
            self.wrapping = WrappingBounds::default();
            self.requirements = Requirements::default();
            self.event_types.clear();
            return;
        }
        self.constraints.merge(&other.constraints);
        self.wrapping = self.wrapping.merge(other.wrapping);
        self.requirements.merge(&other.requirements);
        self.event_types.extend(other.event_types.iter().cloned());
    }
}

impl HeapSize for Policy {
    fn heap_bytes(&self) -> usize {
        self.name.heap_bytes() + self.rules.heap_bytes()
    }
}

impl HeapSize for Rule {
    fn heap_bytes(&self) -> usize {
        self.path.heap_bytes() + self.grant.heap_bytes()
    }
}

impl HeapSize for Grant {
    fn heap_bytes(&self) -> usize {
        self.constraints.heap_bytes()
            + self.requirements.list_filter.heap_bytes()
            + self.event_types.heap_bytes()
    }
}
