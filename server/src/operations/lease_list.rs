//! The `LeaseService` calls that list and count leases.

use std::collections::BTreeMap;

use tenure_core::{
    barrier::NameChain,
    lease::{self, CountBy, LeaseInfo, LeaseListScope, ListLeases},
    state::{CredentialQueue, QueuedCredential, Table},
    token::{Context, Permit},
    types::{Namespace, limits::PAGE_ROWS_MAX},
};
use tenure_proto::v1;

use super::{
    convert::{capped_page_size, duration, page_rows, page_start, page_token, timestamp},
    descendants::{self, Omissions},
    lease::{accessor, prefix},
};
use crate::{
    error::Error,
    pipeline::{Access, Call, ListCall, ListHooks, ListWindow, Planned, Scope},
};

impl Call for v1::ListLeasesRequest {
    const ACCESS: Access = Access::Read;
    type Action = ListLeases;
    const LIST: Option<ListHooks<Self>> = Self::HOOKS;
    const IN_NAMESPACES: bool = true;

    fn runs_in_closing_namespace(&self, _context: Context<'_>) -> bool {
        true
    }

    fn action(&self) -> Result<ListLeases, Error> {
        if self.irrevocable {
            Ok(ListLeases::Irrevocable)
        } else {
            prefix(&self.prefix).map(ListLeases::Under)
        }
    }

    fn plan(
        &self,
        permit: &Permit<'_, ListLeases>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        list_page(self, permit, scope, lease::list)
    }
}

impl ListCall for v1::ListLeasesRequest {
    fn plan_reduced(
        &self,
        permit: &Permit<'_, ListLeases>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        list_page(self, permit, scope, lease::list_children)
    }

    fn next_page(&self, response: &Self::Answer) -> Option<Self> {
        let page_token = response.next_page_token.clone();
        (!page_token.is_empty()).then(|| Self {
            page_token,
            ..self.clone()
        })
    }

    /// An unpaginated list returns only the direct children of the prefix. Leases in the same
    /// directory are adjacent, and one of them is enough to represent the directory.
    fn reduce(&self, page: &mut Self::Answer) {
        if !self.irrevocable {
            page.leases
                .dedup_by_key(|lease| direct_child(&self.prefix, &lease.lease_id));
        }
        for lease in &mut page.leases {
            *lease = v1::LeaseSummary {
                lease_id: std::mem::take(&mut lease.lease_id),
                problem: std::mem::take(&mut lease.problem),
                namespace_path: if self.irrevocable {
                    std::mem::take(&mut lease.namespace_path)
                } else {
                    String::new()
                },
                ..v1::LeaseSummary::default()
            };
        }
    }

    fn append(response: &mut Self::Answer, page: Self::Answer) -> usize {
        response.leases.extend(page.leases);
        response.next_page_token = page.next_page_token;
        response.leases.len()
    }

    fn retain_window(&self, response: &mut Self::Answer, window: &ListWindow) {
        let name = |lease: &v1::LeaseSummary| direct_child(&self.prefix, &lease.lease_id);
        response.next_page_token = window.apply(&mut response.leases, |lease| {
            name(lease).unwrap_or_default()
        });
    }

    fn with_page_size(&self, rows: u32) -> Option<Self> {
        Some(Self {
            page_size: capped_page_size(self.page_size, rows),
            ..self.clone()
        })
    }

    fn filter_names(&self, response: &mut Self::Answer, is_visible: &dyn Fn(&str) -> bool) -> bool {
        let name = |lease: &v1::LeaseSummary| direct_child(&self.prefix, &lease.lease_id);
        ListWindow::retain_visible(
            &mut response.leases,
            |lease| name(lease).unwrap_or_default(),
            is_visible,
        );
        true
    }
}

impl Call for v1::CountLeasesRequest {
    const ACCESS: Access = Access::Read;
    type Action = ListLeases;
    const LIST: Option<ListHooks<Self>> = Self::HOOKS;
    const IN_NAMESPACES: bool = true;

    fn runs_in_closing_namespace(&self, _context: Context<'_>) -> bool {
        true
    }

    fn action(&self) -> Result<ListLeases, Error> {
        if self.irrevocable {
            Ok(ListLeases::CountIrrevocable)
        } else {
            prefix(&self.prefix).map(ListLeases::Under)
        }
    }

    fn plan(
        &self,
        permit: &Permit<'_, ListLeases>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        if self.irrevocable {
            return count_irrevocable(permit, self);
        }

        let by = match v1::CountLeasesBy::try_from(self.by) {
            Ok(v1::CountLeasesBy::Unspecified) => None,
            Ok(v1::CountLeasesBy::Token) => Some(CountBy::Token),
            Ok(v1::CountLeasesBy::Path) => Some(CountBy::Path),
            Ok(v1::CountLeasesBy::Role) => Some(CountBy::Role),
            Err(_) => return Err(Error::invalid_argument("by: unknown value")),
        };

        let after = page_start(&self.page_token, NameChain::from_slice)?;
        let counted = lease::count(permit, after.as_ref(), by)?;

        let groups = counted.groups.into_iter();
        let groups = groups.map(|(key, group)| v1::LeaseGroup {
            key,
            name: group.name,
            count: group.count,
        });
        Ok(Planned::read_only(v1::CountLeasesResponse {
            count: counted.count,
            next_page_token: page_token(counted.next.as_ref().map(NameChain::as_bytes)),
            groups: groups.collect(),
            warnings: scope_warnings(
                permit,
                !permit.has_sudo(),
                self.include_child_namespaces,
                "counted",
            )?,
            own_leases_only: !permit.has_sudo(),
        }))
    }
}

impl ListCall for v1::CountLeasesRequest {
    fn next_page(&self, response: &Self::Answer) -> Option<Self> {
        let page_token = response.next_page_token.clone();
        (!page_token.is_empty()).then(|| Self {
            page_token,
            ..self.clone()
        })
    }

    fn append(response: &mut Self::Answer, page: Self::Answer) -> usize {
        response.count += page.count;
        response.next_page_token = page.next_page_token;
        for group in page.groups {
            let position = response
                .groups
                .binary_search_by(|existing| existing.key.cmp(&group.key));
            match position {
                Ok(index) => response.groups[index].count += group.count,
                Err(index) => response.groups.insert(index, group),
            }
        }
        // Without groups, the response counts as one row.
        response.groups.len().max(1)
    }
}

/// Returns warnings about the leases that a list or count of valid leases leaves out.
fn scope_warnings(
    permit: &Permit<'_, ListLeases>,
    own_leases_only: bool,
    requested_children: bool,
    verb: &str,
) -> Result<Vec<String>, Error> {
    let mut warnings = own_leases_warning(own_leases_only, verb);
    if requested_children {
        warnings.push(format!(
            "only this namespace's leases were {verb}; include_child_namespaces applies only to irrevocable leases"
        ));
    }
    warnings.extend(descendants::omitted(permit)?);

    Ok(warnings)
}

/// Plans one page of leases, read by `list`.
fn list_page(
    request: &v1::ListLeasesRequest,
    permit: &Permit<'_, ListLeases>,
    scope: &Scope<'_>,
    list: impl FnOnce(
        &Permit<'_, ListLeases>,
        LeaseListScope,
        Option<&NameChain>,
        usize,
    ) -> Result<lease::LeasePage, lease::LeaseError>,
) -> Result<Planned<v1::ListLeasesResponse>, Error> {
    if request.irrevocable {
        return list_irrevocable(permit, request);
    }

    let after = page_start(&request.page_token, NameChain::from_slice)?;
    let list_scope = if request.readable {
        LeaseListScope::Readable
    } else {
        LeaseListScope::Managed
    };
    let page = list(
        permit,
        list_scope,
        after.as_ref(),
        page_rows(request.page_size),
    )?;

    let namespace = permit.context().namespace();
    let own_leases_only = !permit.has_sudo() && !request.readable;

    Ok(Planned::read_only(v1::ListLeasesResponse {
        leases: page
            .leases
            .into_iter()
            .map(|lease| summary(lease, namespace))
            .collect(),
        next_page_token: page_token(page.next.as_ref().map(NameChain::as_bytes)),
        warnings: scope_warnings(
            permit,
            own_leases_only,
            request.include_child_namespaces,
            "listed",
        )?,
        own_leases_only,
        revision: scope.context.view.revision(),
    }))
}

fn list_irrevocable(
    permit: &Permit<'_, ListLeases>,
    request: &v1::ListLeasesRequest,
) -> Result<Planned<v1::ListLeasesResponse>, Error> {
    let after = page_start(&request.page_token, CredentialQueue::read_key)?;
    let page = lease::list_irrevocable(
        permit,
        request.include_child_namespaces,
        after.as_ref(),
        page_rows(request.page_size),
    )?;
    let leases = page.leases.into_iter().map(|lease| v1::LeaseSummary {
        problem: lease.problem,
        ..summary(lease.info, &lease.namespace)
    });
    Ok(Planned::read_only(v1::ListLeasesResponse {
        leases: leases.collect(),
        next_page_token: irrevocable_page_token(page.next.as_ref()),
        revision: permit.context().view.revision(),
        warnings: Omissions::find(permit, request.include_child_namespaces)?.warnings,
        own_leases_only: false,
    }))
}

fn count_irrevocable(
    permit: &Permit<'_, ListLeases>,
    request: &v1::CountLeasesRequest,
) -> Result<Planned<v1::CountLeasesResponse>, Error> {
    let after = page_start(&request.page_token, CredentialQueue::read_key)?;
    let page = lease::list_irrevocable(
        permit,
        request.include_child_namespaces,
        after.as_ref(),
        PAGE_ROWS_MAX,
    )?;
    let mut groups = BTreeMap::<String, u64>::new();
    for lease in &page.leases {
        *groups.entry(lease.mount.clone()).or_default() += 1;
    }
    let groups = groups.into_iter().map(|(key, count)| v1::LeaseGroup {
        key,
        name: String::new(),
        count,
    });
    Ok(Planned::read_only(v1::CountLeasesResponse {
        count: page.leases.len() as u64,
        next_page_token: irrevocable_page_token(page.next.as_ref()),
        groups: groups.collect(),
        warnings: Omissions::find(permit, request.include_child_namespaces)?.warnings,
        own_leases_only: false,
    }))
}

fn irrevocable_page_token(next: Option<&QueuedCredential>) -> String {
    let key = next.map(|next| {
        let mut key = Vec::new();
        CredentialQueue::write_key(next, &mut key);
        key
    });
    page_token(key.as_deref())
}

/// Returns the direct child of `prefix` on the path to `id`, with a trailing slash if it is a
/// directory. `prefix` may be empty.
pub fn direct_child(prefix: &str, id: &str) -> Option<String> {
    let relative = match prefix {
        "" => id,
        prefix => {
            // A username in the prefix can have another case than in the ID.
            let (end, _) = id.match_indices('/').nth(prefix.matches('/').count())?;
            let (parent, rest) = id.split_at(end);
            (parent == prefix || parent.to_lowercase() == prefix.to_lowercase()).then_some(())?;
            rest.strip_prefix('/')?
        }
    };
    Some(match relative.split_once('/') {
        Some((directory, _)) => format!("{directory}/"),
        None => relative.to_owned(),
    })
}

fn summary(info: LeaseInfo, namespace: &Namespace) -> v1::LeaseSummary {
    v1::LeaseSummary {
        lease_id: info.id.text(),
        renewable: info.renewable,
        issue_time: Some(timestamp(info.issue_time)),
        expire_time: info.expire_time.map(timestamp),
        token_expire_time: info.token_expire_time.map(timestamp),
        last_renewal_time: info.last_renewal.map(timestamp),
        ttl: info.ttl.map(duration),
        owner_accessor: accessor(info.owner_accessor),
        owner_display_name: info.owner_name.as_str().to_owned(),
        problem: String::new(),
        namespace_path: namespace.path().to_owned(),
    }
}

/// Returns the warning for a request that covered only the caller's leases. It does not depend on
/// whether other tokens have leases, which the caller may not learn.
fn own_leases_warning(own_leases_only: bool, verb: &str) -> Vec<String> {
    Vec::from_iter(own_leases_only.then(|| {
        format!("only the caller's own leases were {verb}; including other tokens' leases requires sudo on this path")
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn direct_child_returns_the_next_segment() {
        for (prefix, id, expected) in [
            ("", "a/b/c", Some("a/")),
            ("", "a", Some("a")),
            ("a", "a/b/c", Some("b/")),
            ("a/b", "a/b/c", Some("c")),
            ("a", "ab/c", None),
        ] {
            assert_eq!(
                direct_child(prefix, id).as_deref(),
                expected,
                "{prefix:?} {id}"
            );
        }
    }

    #[test]
    fn full_list_returns_each_directory_once() {
        let lease = |id: &str| v1::LeaseSummary {
            lease_id: id.to_owned(),
            ..Default::default()
        };
        let call = v1::ListLeasesRequest {
            prefix: "db".to_owned(),
            ..Default::default()
        };
        let ids = ["db/a/1", "db/a/b/2", "db/a/3", "db/x", "db/y", "db/c/1"];
        let mut page = v1::ListLeasesResponse {
            leases: ids.map(lease).into(),
            next_page_token: "next".to_owned(),
            ..Default::default()
        };
        call.reduce(&mut page);
        let remaining: Vec<_> = page.leases.iter().map(|lease| &*lease.lease_id).collect();
        assert_eq!(remaining, ["db/a/1", "db/x", "db/y", "db/c/1"]);
        assert_eq!(call.next_page(&page).unwrap().page_token, "next");
    }
}
