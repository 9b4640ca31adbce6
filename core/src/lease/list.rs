//! Lists and counts leases in bounded pages, in storage order. Read-only.

use std::collections::BTreeMap;

use super::{
    LeaseError, LeaseInfo, LeaseListScope, ListLeases, entry::validate_cached,
    list_prefixes::KeyPrefixes, payload::is_readable, pending_revocation, token_lease,
};
use crate::{
    barrier::NameChain,
    state::{Leases, LeasesByToken, key_of, range_of, successor},
    token::{Permit, issues_tokens},
    types::limits::{COUNT_ROWS_MAX, PAGE_ROWS_MAX},
};

/// Bounds the rows that one page reads, because a prefix may have no lease that the caller can see.
const PAGE_PREFIXES_MAX: usize = 32;

/// A page of leases.
#[derive(Clone, Debug)]
pub struct LeasePage {
    /// The valid leases on this page. A page can be empty even if it is not the last.
    pub leases: Vec<LeaseInfo>,
    /// Cursor for the next page, or `None` on the last page.
    pub next: Option<NameChain>,
}

/// A partial count of leases.
#[derive(Clone, Debug)]
pub struct LeaseCountPage {
    /// Number of valid leases in this part.
    pub count: u64,
    /// The count by group. The key is the token's accessor (empty if absent or hidden), the path,
    /// or the role (empty if absent).
    pub groups: BTreeMap<String, LeaseCountGroup>,
    /// Cursor for the next part, or `None` on the last part.
    pub next: Option<NameChain>,
}

/// One group in a lease count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseCountGroup {
    /// The token's display name. Empty when grouping by path or role.
    pub name: String,
    /// Number of valid leases in the group.
    pub count: u64,
}

/// How to group a lease count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CountBy {
    /// By owning token.
    Token,
    /// By path, one segment below the prefix.
    Path,
    /// By the role of the token that owns the lease, or that the lease represents.
    Role,
}

/// Returns a page of the leases under the prefix that are visible to the caller, from at most
/// `limit` rows after `after`.
pub fn list(
    permit: &Permit<'_, ListLeases>,
    scope: LeaseListScope,
    after: Option<&NameChain>,
    limit: usize,
) -> Result<LeasePage, LeaseError> {
    page(
        permit,
        &KeyPrefixes::find(permit, after)?,
        scope,
        after,
        limit,
    )
}

/// Fills a page from one prefix after another.
fn page(
    permit: &Permit<'_, ListLeases>,
    prefixes: &KeyPrefixes,
    scope: LeaseListScope,
    after: Option<&NameChain>,
    limit: usize,
) -> Result<LeasePage, LeaseError> {
    let limit = limit.clamp(1, PAGE_ROWS_MAX);
    let mut leases = Vec::new();
    let mut next = None;
    let mut finished = None;

    for visited in 0..=PAGE_PREFIXES_MAX {
        let Some(prefix) = prefixes.next(permit, scope, after, finished.as_ref())? else {
            break;
        };

        let after = after.filter(|after| after.starts_with(&prefix));
        let rows = limit.saturating_sub(leases.len());
        next = if rows == 0 || visited == PAGE_PREFIXES_MAX {
            Some(prefix.clone())
        } else {
            walk(permit, &prefix, scope, after, rows, |lease| {
                leases.push(lease)
            })?
        };
        if next.is_some() {
            break;
        }

        finished = Some(prefix);
    }

    Ok(LeasePage { leases, next })
}

/// Like [`list`], for a caller that shows only one level below the prefix. Once a lease is found
/// under a child prefix, the rest of that child is skipped. The cost is thus proportional to the
/// number of children, not of leases.
pub fn list_children(
    permit: &Permit<'_, ListLeases>,
    scope: LeaseListScope,
    after: Option<&NameChain>,
    limit: usize,
) -> Result<LeasePage, LeaseError> {
    let prefix = permit.action.prefix();
    let depth = prefix.map_or(0, |prefix| prefix.segments().count());
    let prefixes = KeyPrefixes::find(permit, after)?;
    let mut listing = LeasePage {
        leases: Vec::new(),
        next: after.cloned(),
    };

    let mut budget = limit.clamp(1, PAGE_ROWS_MAX);
    let mut step = 1;
    while budget > 0 {
        let rows = step.min(budget);
        let page = page(permit, &prefixes, scope, listing.next.as_ref(), rows)?;
        let path = page.leases.last().map(|lease| lease.id.path());
        let child = path
            .filter(|path| path.segments().count() > depth)
            .map(|path| {
                permit
                    .context
                    .view
                    .name_chain(path.segments().take(depth + 1))
            });

        listing.leases.extend(page.leases);
        (listing.next, step) = match (page.next, child) {
            (Some(next), Some(child)) if next.starts_with(&child) => (Some(child.last_below()), 1),
            (next, _) => (next, step * 2),
        };
        if listing.next.is_none() {
            break;
        }
        budget -= rows;
    }

    Ok(listing)
}

/// Counts the leases under the prefix that the caller may manage, one bounded part per call.
pub fn count(
    permit: &Permit<'_, ListLeases>,
    after: Option<&NameChain>,
    group_by: Option<CountBy>,
) -> Result<LeaseCountPage, LeaseError> {
    let prefixes = KeyPrefixes::find(permit, after)?;
    let mut count = 0;
    let mut after = after.cloned();
    let mut groups = BTreeMap::<String, LeaseCountGroup>::new();
    let prefix = permit.action.prefix();
    let depth = prefix.map_or(0, |prefix| prefix.segments().count());

    // Read in pages, so that the payloads are not all in memory at once.
    for _ in 0..COUNT_ROWS_MAX.div_ceil(PAGE_ROWS_MAX) {
        let page = page(
            permit,
            &prefixes,
            LeaseListScope::Managed,
            after.as_ref(),
            PAGE_ROWS_MAX,
        )?;
        for lease in page.leases {
            count += 1;
            if let Some((key, name)) = group_by.map(|group_by| group_key(&lease, group_by, depth)) {
                let group = groups.entry(key).or_default();
                (group.name, group.count) = (name, group.count + 1);
            }
        }

        after = page.next;
        if after.is_none() {
            break;
        }
    }

    Ok(LeaseCountPage {
        count,
        groups,
        next: after,
    })
}

/// Returns the key and display name of the lease's group.
fn group_key(lease: &LeaseInfo, group_by: CountBy, depth: usize) -> (String, String) {
    match group_by {
        CountBy::Token => match &lease.owner_accessor {
            Some(accessor) => {
                let name = lease.owner_name.as_str().to_owned();
                (accessor.as_str().to_owned(), name)
            }
            // Batch tokens have no accessor, and a token lease hides it. These share one group.
            None => Default::default(),
        },
        CountBy::Path => {
            let path = lease.id.path();
            let segments: Vec<_> = path.segments().take(depth + 1).collect();
            (segments.join("/"), String::new())
        }
        CountBy::Role => {
            let role = lease.owner_role.as_ref();
            let role = role.map_or_else(String::new, |role| role.as_str().to_owned());
            (role, String::new())
        }
    }
}

/// Calls `visit` for each lease on one page, and returns the cursor for the next page.
fn walk(
    permit: &Permit<'_, ListLeases>,
    prefix: &NameChain,
    scope: LeaseListScope,
    after: Option<&NameChain>,
    limit: usize,
    mut visit: impl FnMut(LeaseInfo),
) -> Result<Option<NameChain>, LeaseError> {
    if scope == LeaseListScope::Readable {
        let acl = permit.caller.entry().acl(permit.context)?;
        return walk_all(permit, prefix, after, limit, ExtraEntries::None, |lease| {
            if is_readable(&acl, &lease.id) {
                visit(LeaseInfo {
                    owner_accessor: None,
                    ..lease
                });
            }
        });
    }

    if permit.has_sudo() {
        // Include the leases that represent tokens only if the prefix is `auth` or under it. In a
        // listing of all leases, a million tokens could bury a few ordinary leases.
        let extra = if permit.action.prefix().is_some_and(issues_tokens) {
            ExtraEntries::Tokens
        } else {
            ExtraEntries::PendingRevocation
        };
        walk_all(permit, prefix, after, limit, extra, visit)
    } else {
        walk_caller_leases(permit, prefix, after, limit, visit)
    }
}

/// Additional entries to merge into a listing of valid leases.
#[derive(Clone, Copy)]
enum ExtraEntries {
    None,
    /// Token leases.
    Tokens,
    /// Terminated leases whose external credentials are not yet revoked.
    PendingRevocation,
}

/// Merges a page of leases with a page of additional entries from another table with the same keys.
/// Only the key range that both pages cover is visited.
fn walk_all(
    permit: &Permit<'_, ListLeases>,
    prefix: &NameChain,
    after: Option<&NameChain>,
    limit: usize,
    extra: ExtraEntries,
    visit: impl FnMut(LeaseInfo),
) -> Result<Option<NameChain>, LeaseError> {
    let context = permit.context;
    let (mut found, extra_end) = match extra {
        ExtraEntries::None => Default::default(),
        ExtraEntries::Tokens => token_lease::page(permit, prefix, after, limit)?,
        ExtraEntries::PendingRevocation => {
            pending_revocation::list_page(permit, prefix, after, limit)?
        }
    };

    let (mut start, end) = range_of::<Leases>(prefix.as_bytes());
    if let Some(after) = after {
        start = successor(&key_of::<Leases>(after));
    }
    let rows = context.view.scan::<Leases>((start, end.clone()), limit)?;
    let leases_end = context.view.last_key_if_more(&rows, end)?;

    let mut owners = BTreeMap::new();
    for row in rows {
        let key = row.key.clone();
        if let Some(lease) = validate_cached(context, row, &mut owners)? {
            found.insert(key, LeaseInfo::new(lease, context.now));
        }
    }

    let mut next = match (extra_end, leases_end) {
        (Some(one), Some(other)) => Some(one.min(other)),
        (one, other) => one.or(other),
    };
    if let Some(end) = &next {
        found.retain(|key, _| key <= end);
    }
    if found.len() > limit {
        next = found.keys().nth(limit.saturating_sub(1)).cloned();
    }

    found.into_values().take(limit).for_each(visit);
    Ok(next)
}

fn walk_caller_leases(
    permit: &Permit<'_, ListLeases>,
    prefix: &NameChain,
    after: Option<&NameChain>,
    limit: usize,
    mut visit: impl FnMut(LeaseInfo),
) -> Result<Option<NameChain>, LeaseError> {
    let context = permit.context;
    let mut last = None;
    let mut owners = BTreeMap::new();

    let owner = permit.caller.entry().hash();
    let index_prefix = [owner.as_bytes(), prefix.as_bytes()].concat();
    let (mut start, end) = range_of::<LeasesByToken>(&index_prefix);
    if let Some(after) = after {
        start = successor(&key_of::<LeasesByToken>(&(*owner, after.clone())));
    }
    let rows = context.view.scan::<LeasesByToken>((start, end), limit)?;
    let is_full_page = rows.len() == limit;

    for row in rows {
        let (_, key) = row.key;
        // A batch token's leases are also indexed under its parent, but the parent does not own
        // them.
        let lease = context.view.get::<Leases>(&key)?;
        if let Some(row) = lease.filter(|row| row.value.token == *owner)
            && let Some(lease) = validate_cached(context, row, &mut owners)?
        {
            visit(LeaseInfo::new(lease, context.now));
        }
        last = Some(key);
    }

    Ok(last.filter(|_| is_full_page))
}
