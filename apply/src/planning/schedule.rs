//! Orders changes by their effect, so that an interrupted run leaves nobody with access that neither
//! the old configuration nor the new one grants.
//!
//! Each change's estimated direction gives a first order. The access engine then checks the state
//! after each step, and looks for another order if one has such access.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    access::{Direction, Engine, MfaStep, Role, directions, mfa_steps},
    conflicts,
    diff::Change,
    mfa_edges,
    order::{self, Dependencies},
};
use crate::{
    error::{Error, Result},
    limits::{ORDER_STEPS_MAX, REJECTED_STATES_MAX},
    model::{
        acme::{self, Exposure},
        address::{Address, affects_access},
        schema::Kind,
        system::{MEMBER_ENTITIES, MEMBER_GROUPS},
        value::{Values, names},
    },
    reading::snapshot::Snapshot,
};

/// The steps that indexing one object of a state costs.
const STEPS_PER_OBJECT: usize = 10;

/// The reasons for a change's position in the order.
#[derive(Default)]
pub(crate) struct Placement {
    pub phase: Phase,
    /// The keys of the objects whose changes must precede this one.
    pub needs: BTreeSet<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// The caller may need these for the other changes.
    CallersGains,
    /// A user is deleted before the entity or group that requires its second factor.
    RemovedLogins,
    Losses,
    Mixed,
    /// A second factor is required before anyone gains access.
    StricterMfa,
    /// Gains, and the writes that do not affect access.
    #[default]
    Writes,
    /// An enforcement drops a target once the groups that replace it have their members.
    ShiftedMfa,
    /// A member leaves an enforced group once its next enforcement applies.
    MovedMembers,
    /// Nobody uses a login before the denials of its entity and groups are in place.
    NewLogins,
    /// The denials for a namespace are in place before it exists.
    Namespaces,
    /// A rate limit could slow down the other changes.
    Quotas,
    Deletions,
    MountDeletions,
    LooserMfa,
    CallersLosses,
}

/// The indexes of the changes that must precede each change.
type Edges = Vec<BTreeSet<usize>>;

/// Sorts the changes, which start in the order of their stages. `callers` has the keys of the
/// caller's own objects. Returns a warning if the order is known to have a state with excess access.
pub(crate) fn sort(
    changes: &mut Vec<Change>,
    dependencies: &Dependencies<'_>,
    snapshot: &Snapshot,
    callers: &BTreeSet<String>,
) -> Result<Option<String>> {
    if changes.len() < 2 {
        return Ok(None);
    }

    let engine = Engine::new(snapshot, changes);
    let directions = directions(&engine, callers);
    let mfa_steps = mfa_steps(&engine);

    let mut phases = Vec::new();
    for ((change, direction), mfa_step) in changes.iter_mut().zip(directions).zip(&mfa_steps) {
        let phase = match mfa_step {
            Some(step) if !direction.caller_loses => mfa_phase(*step),
            _ => phase(change, direction, callers),
        };
        change.has_deferred_gain = phase == Phase::CallersLosses && direction.caller_gains;
        if phase == Phase::CallersLosses && change.address.kind() == Kind::Group {
            // Its members may be deleted first.
            change.volatile.extend([MEMBER_ENTITIES, MEMBER_GROUPS]);
        }
        phases.push(phase);
    }

    let engine = Engine::new(snapshot, changes);
    let mut edges = edges(changes, dependencies);
    mfa_edges::add(changes, &mfa_steps, &mut edges);
    let mut order = by_phase(changes, &phases, &edges)?;

    let last = order
        .iter()
        .rposition(|index| phases[*index] < Phase::MountDeletions);
    let last = order.split_off(last.map_or(0, |position| position + 1));
    let (steps, others): (Vec<_>, Vec<_>) = order
        .iter()
        .partition(|index| affects_access(&changes[**index].address));

    engine.limit_steps(ORDER_STEPS_MAX);
    let mut search = Search {
        engine: &engine,
        edges: &edges,
        steps: &steps,
        cost: (snapshot.objects.len() + changes.len()) * STEPS_PER_OBJECT,
        is_applied: vec![false; changes.len()],
        rejected: BTreeSet::new(),
        found: Vec::new(),
    };

    let is_safe = search.run(
        last.iter()
            .any(|index| affects_access(&changes[*index].address)),
    );
    let is_safe = is_safe.or((!search.rejected.is_empty()).then_some(false));
    if is_safe == Some(true) && search.found != steps {
        order = [search.found, others].concat();
    }

    for (index, (phase, needed)) in phases.into_iter().zip(&edges).enumerate() {
        let needs = needed.iter().map(|other| changes[*other].address.key());
        changes[index].placement = Placement {
            phase,
            needs: needs.collect(),
        };
    }

    let mut unsorted: Vec<_> = std::mem::take(changes).into_iter().map(Some).collect();
    changes.extend(
        order
            .into_iter()
            .chain(last)
            .filter_map(|index| unsorted[index].take()),
    );

    let warning = "during these writes, someone has access that neither the old nor the new configuration \
                   grants; to avoid that, apply the losses in a separate change first";
    let has_mfa = mfa_steps.iter().any(Option::is_some)
        || snapshot.objects.values().any(|one| one.address.is_mfa());
    let advice = if has_mfa {
        ", including any new MFA targets and members of enforced groups"
    } else {
        ""
    };

    Ok((is_safe == Some(false)).then(|| format!("{warning}{advice}")))
}

fn phase(change: &Change, direction: Direction, callers: &BTreeSet<String>) -> Phase {
    let address = &change.address;
    let is_deletion = change.object.is_none();
    match (direction.loses, direction.gains) {
        _ if is_deletion && matches!(address.kind(), Kind::Mount(_)) => Phase::MountDeletions,
        _ if direction.caller_loses => Phase::CallersLosses,
        (true, false) => Phase::Losses,
        (true, true) => Phase::Mixed,
        _ if is_deletion => Phase::Deletions,
        (_, true) if address.kind() == Kind::Policy && callers.contains(&address.key()) => {
            Phase::CallersGains
        }
        _ if change.before.is_none() && Role::for_address(address) == Some(Role::Login) => {
            Phase::NewLogins
        }
        _ if acme::is_config(address) => acme_phase(change),
        _ if address.kind() == Kind::Namespace => Phase::Namespaces,
        _ if order::is_quota(address) => Phase::Quotas,
        _ => Phase::Writes,
    }
}

/// Returns what ACME clients can get before and after a change of the settings.
fn exposures(change: &Change) -> [Exposure<'_>; 2] {
    let before = change.before.as_ref().map(|stored| &stored.values);
    [before, Some(&change.after)].map(|values| values.map_or_default(Exposure::new))
}

fn acme_phase(change: &Change) -> Phase {
    let [old, new] = exposures(change);
    if old.exceeds(&new) && !new.exceeds(&old) {
        Phase::Losses
    } else {
        Phase::NewLogins
    }
}

fn mfa_phase(step: MfaStep) -> Phase {
    match step {
        MfaStep::RemovesClients => Phase::RemovedLogins,
        MfaStep::Tightens => Phase::StricterMfa,
        MfaStep::Shifts => Phase::ShiftedMfa,
        MfaStep::MovesMember => Phase::MovedMembers,
        MfaStep::AdmitsClients => Phase::NewLogins,
        MfaStep::Loosens => Phase::LooserMfa,
    }
}

/// Returns the orderings without which the server or the check for concurrent changes fails, or ACME
/// exposes a role.
fn edges(changes: &[Change], dependencies: &Dependencies<'_>) -> Edges {
    let keys: Vec<_> = changes.iter().map(|change| change.address.key()).collect();
    let index_of: BTreeMap<_, _> = keys.iter().map(String::as_str).zip(0_usize..).collect();
    let find = |address: &Address| index_of.get(address.key().as_str()).copied();
    let needs = |key: &str| dependencies.get(key).into_iter().flatten();

    let old_claims = changes.iter().enumerate().filter_map(|(index, change)| {
        Some((
            conflicts::unique_value(&change.address, &change.before.as_ref()?.values)?,
            index,
        ))
    });
    let mut holders = BTreeMap::<_, Vec<_>>::new();
    for (value, index) in old_claims {
        holders.entry(value).or_default().push(index);
    }

    let mut edges: Edges = vec![BTreeSet::new(); changes.len()];
    for (index, change) in changes.iter().enumerate() {
        let address = &change.address;
        for other in needs(&keys[index]).filter_map(|(_, address)| find(address)) {
            // Only the existence of a role, an entity, a group or an enforcement's object matters.
            if changes[other].before.is_none()
                || (Role::for_address(&changes[other].address).is_none() && !address.is_mfa())
            {
                edges[index].insert(other);
            }
        }

        // The server rejects a cycle of groups, even if a later write would break it.
        let mut pending = vec![keys[index].clone()];
        let mut seen = BTreeSet::new();
        while let Some(key) = pending.pop() {
            let members = needs(&key).filter(|(field, _)| *field == MEMBER_GROUPS);
            for (_, member) in members.filter(|(_, member)| seen.insert(member.key())) {
                let changes_groups = |other: &usize| {
                    changes[*other]
                        .changed_fields()
                        .any(|field| field.name == MEMBER_GROUPS)
                };
                edges[index].extend(find(member).filter(|other| {
                    changes_groups(other) && (changes_groups(&index) || change.before.is_none())
                }));
                pending.push(member.key());
            }
        }

        // Deleting a member would change its group.
        let old = change
            .before
            .iter()
            .filter(|_| !change.volatile.contains(&MEMBER_ENTITIES))
            .flat_map(|old| members(&old.values));
        for member in old
            .filter_map(|member| find(&member))
            .filter(|member| changes[*member].object.is_none())
        {
            edges[member].insert(index);
        }

        let claim =
            conflicts::unique_value(address, &change.after).filter(|_| change.object.is_some());
        if let Some(claim) = claim {
            let releases = |other: &usize| {
                let other = &changes[*other];
                other.object.is_none()
                    || conflicts::unique_value(&other.address, &other.after).as_ref()
                        != Some(&claim)
            };
            edges[index].extend(
                holders
                    .get(&claim)
                    .into_iter()
                    .flatten()
                    .copied()
                    .filter(releases),
            );
        }

        // This LDAP setting decides how the names of mappings are stored.
        let config = index_of
            .get(format!("{}/config", address.mount).as_str())
            .filter(|config| {
                let config = &changes[**config];
                let keeps_case = |values: &Values| values.contains_key("case_sensitive_names");
                keeps_case(&config.after)
                    != config
                        .before
                        .as_ref()
                        .is_some_and(|old| keeps_case(&old.values))
            });
        edges[index]
            .extend(config.filter(|_| address.kind() == Kind::Plain && change.object.is_some()));

        // ACME clients lose a role before it changes, and gain one only afterwards.
        if let Some(&config) = acme::config_key(address).and_then(|key| index_of.get(&*key)) {
            let [old, new] = exposures(&changes[config]);
            let order = new.compare(&old, &address.name);
            edges[index].extend(order.is_lt().then_some(config));
            edges[config].extend(order.is_gt().then_some(index));
        }

        edges[index].remove(&index);
    }

    edges
}

fn members(group: &Values) -> impl Iterator<Item = Address> {
    names(group, MEMBER_ENTITIES)
        .map(Address::entity)
        .chain(names(group, MEMBER_GROUPS).map(Address::group))
}

/// Returns the indexes of the changes by phase, with each moved before those that need it.
fn by_phase(changes: &[Change], phases: &[Phase], edges: &Edges) -> Result<Vec<usize>> {
    let mut roots = Vec::from_iter(0..changes.len());
    roots.sort_by_key(|index| phases[*index]);
    order::topological(roots, |index| edges[index].iter().copied().collect()).map_err(
        |(one, other)| {
            let problem = format!(
                "cannot swap its name or path with {} in one change; apply a temporary value first",
                changes[other].address
            );
            match &changes[one].object {
                Some(object) => object.error(&problem),
                None => Error::new(format!("{}: {problem}", changes[one].address)),
            }
        },
    )
}

/// A depth-first search for an order of `steps` without excess access. Its methods return `None`
/// once the engine reaches the limit on its work, which also bounds the depth.
struct Search<'s> {
    engine: &'s Engine<'s>,
    edges: &'s Edges,
    /// The indexes of the changes, in the preferred order.
    steps: &'s [usize],
    /// The work of indexing one state.
    cost: usize,
    is_applied: Vec<bool>,
    /// The states that have excess access, or only lead to such states.
    rejected: BTreeSet<Vec<bool>>,
    found: Vec<usize>,
}

impl Search<'_> {
    /// `has_rest` is whether further changes to access follow the steps.
    fn run(&mut self, has_rest: bool) -> Option<bool> {
        // Checking every step could not finish.
        (self.cost.saturating_mul(self.steps.len()) <= ORDER_STEPS_MAX).then_some(())?;
        let mut end = self.is_applied.clone();
        for step in self.steps {
            end[*step] = true;
        }
        Some((!has_rest || self.is_safe(&end)?) && self.extend()?)
    }

    fn is_safe(&self, is_applied: &[bool]) -> Option<bool> {
        self.engine.spend(self.cost).then_some(())?;
        let is_safe = self.engine.excess(is_applied).is_empty();
        self.engine.spend(1).then_some(is_safe)
    }

    fn extend(&mut self) -> Option<bool> {
        for &step in self.steps {
            if self.is_applied[step]
                || self.edges[step]
                    .iter()
                    .any(|other| !self.is_applied[*other])
            {
                continue;
            }

            self.is_applied[step] = true;
            self.found.push(step);
            if self.found.len() == self.steps.len()
                || (!self.rejected.contains(&self.is_applied)
                    && self.is_safe(&self.is_applied)?
                    && self.extend()?)
            {
                return Some(true);
            }

            self.rejected.insert(self.is_applied.clone());
            // The preferred order has excess access, and a better one is not in reach.
            if self.rejected.len() >= REJECTED_STATES_MAX {
                return Some(false);
            }

            self.found.pop();
            self.is_applied[step] = false;
        }

        Some(self.steps.is_empty())
    }
}
