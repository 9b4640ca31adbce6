//! `LeaseService` unary calls.

use std::collections::BTreeMap;

use tenure_backends::{
    follow_up::{AwaitedRevocation, FollowUp},
    renew_credential,
};
use tenure_core::{
    barrier::{NameChain, TokenHash},
    lease::{
        self, CountBy, GrantLease, GrantRequest, LeaseInfo, LeaseListScope, ListLeases,
        LookupLease, ReadPayload, RenewLease, RevokeLease, RevokePrefix,
        credential::{self, RevocationTarget},
    },
    state::{CredentialQueue, QueuedCredential, Table},
    token::Permit,
    types::{Accessor, LeaseId, Path, Secret, limits::PAGE_ROWS_MAX},
};
use tenure_proto::v1;

use super::convert::{
    capped_page_size, duration, page_rows, page_start, page_token, timestamp, ttl,
};
use crate::{
    error::Error,
    pipeline::{Access, Call, ListWindow, Planned, Scope},
    random::SystemRandom,
};

impl Call for v1::GrantLeaseRequest {
    const ACCESS: Access = Access::Write;
    type Action = GrantLease;

    fn action(&self) -> Result<GrantLease, Error> {
        path("path", &self.path).map(GrantLease)
    }

    fn plan(
        &self,
        permit: &Permit<'_, GrantLease>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let request = GrantRequest {
            payload: Secret::new(self.payload.clone()),
            ttl: ttl("ttl", self.ttl.as_ref())?,
            renewable: self.renewable.unwrap_or(true),
        };
        let plan = lease::grant(permit, request, &mut SystemRandom)?;
        let granted = plan.response;
        Ok(Planned {
            txn: plan.txn,
            response: v1::GrantLeaseResponse {
                lease_id: granted.info.id.text(),
                lease_duration: granted.info.ttl.map(duration),
                renewable: granted.info.renewable,
                expire_time: granted.info.expire_time.map(timestamp),
                warnings: granted.warnings,
            },
        })
    }

    fn request_id(&self) -> &str {
        &self.request_id
    }
}

impl Call for v1::LookupLeaseRequest {
    const ACCESS: Access = Access::Read;
    type Action = LookupLease;

    fn action(&self) -> Result<LookupLease, Error> {
        Ok(LookupLease(lease_id(&self.lease_id)?))
    }

    fn plan(
        &self,
        permit: &Permit<'_, LookupLease>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let found = lease::lookup(permit)?;
        Ok(Planned::read_only(v1::LookupLeaseResponse {
            lease: Some(info(found)),
        }))
    }
}

impl Call for v1::ReadLeasePayloadRequest {
    const ACCESS: Access = Access::Read;
    type Action = ReadPayload;

    fn action(&self) -> Result<ReadPayload, Error> {
        Ok(ReadPayload(lease_id(&self.lease_id)?))
    }

    fn plan(
        &self,
        permit: &Permit<'_, ReadPayload>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let found = lease::payload(permit)?;
        Ok(Planned::read_only(v1::ReadLeasePayloadResponse {
            lease: Some(info(found)),
        }))
    }
}

impl Call for v1::RenewLeaseRequest {
    const ACCESS: Access = Access::Write;
    type Action = RenewLease;

    fn action(&self) -> Result<RenewLease, Error> {
        let increment = ttl("increment", self.increment.as_ref())?;
        Ok(RenewLease(lease_id(&self.lease_id)?, increment))
    }

    fn plan(
        &self,
        permit: &Permit<'_, RenewLease>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let plan = lease::renew(permit, &mut SystemRandom)?;
        let renewed = plan.response;
        if let Some(credential) = &renewed.credential {
            let ttl = renewed.info.ttl.unwrap_or_default();
            renew_credential(permit.context(), credential, ttl, scope.external_results)?;
        }
        Ok(Planned {
            txn: plan.txn,
            response: v1::RenewLeaseResponse {
                lease_id: renewed.info.id.text(),
                lease_duration: renewed.info.ttl.map(duration),
                renewable: renewed.info.renewable,
                expire_time: renewed.info.expire_time.map(timestamp),
                warnings: renewed.warnings,
            },
        })
    }
}

impl Call for v1::RevokeLeaseRequest {
    const ACCESS: Access = Access::Write;
    type Action = RevokeLease;

    fn action(&self) -> Result<RevokeLease, Error> {
        Ok(RevokeLease(lease_id(&self.lease_id)?))
    }

    fn plan(
        &self,
        permit: &Permit<'_, RevokeLease>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let plan = lease::revoke(permit, &mut SystemRandom)?;
        if !self.no_wait {
            wait_for_revocation(scope, permit.action().0.segments(), None, false)?;
        }
        Ok(Planned {
            txn: plan.txn,
            response: v1::RevokeLeaseResponse {},
        })
    }
}

impl Call for v1::RevokePrefixRequest {
    const ACCESS: Access = Access::Write;
    type Action = RevokePrefix;

    fn action(&self) -> Result<RevokePrefix, Error> {
        let prefix = path("prefix", &self.prefix)?;
        Ok(match self.force {
            true => RevokePrefix::Forced(prefix),
            false => RevokePrefix::Allowed(prefix),
        })
    }

    fn plan(
        &self,
        permit: &Permit<'_, RevokePrefix>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let plan = lease::revoke_prefix(permit, &mut SystemRandom)?;
        if self.force || !self.no_wait {
            // Without `sudo`, only the caller's own leases were revoked.
            let owner = (!permit.has_sudo()).then(|| *permit.caller().entry().hash());
            let path = permit.action().prefix().segments();
            wait_for_revocation(scope, path, owner, self.force)?;
        }
        Ok(Planned {
            txn: plan.txn,
            response: v1::RevokePrefixResponse {
                own_leases_only: !permit.has_sudo(),
                warnings: own_leases_warning(!permit.has_sudo(), "revoked"),
            },
        })
    }
}

impl Call for v1::ListLeasesRequest {
    const ACCESS: Access = Access::Read;
    type Action = ListLeases;
    const IS_LIST: bool = true;

    fn action(&self) -> Result<ListLeases, Error> {
        match self.irrevocable {
            true => Ok(ListLeases::Irrevocable),
            false => prefix(&self.prefix).map(ListLeases::Under),
        }
    }

    fn plan(
        &self,
        permit: &Permit<'_, ListLeases>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        list_page(self, permit, scope, lease::list)
    }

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

    /// A full list shows one level. Leases in the same directory are adjacent, and one of them is
    /// enough to represent it.
    fn reduce(&self, page: &mut Self::Answer) {
        if !self.irrevocable {
            (page.leases).dedup_by_key(|lease| direct_child(&self.prefix, &lease.lease_id));
        }
        for lease in &mut page.leases {
            *lease = v1::LeaseSummary {
                lease_id: std::mem::take(&mut lease.lease_id),
                problem: std::mem::take(&mut lease.problem),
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
    const IS_LIST: bool = true;

    fn action(&self) -> Result<ListLeases, Error> {
        match self.irrevocable {
            true => Ok(ListLeases::CountIrrevocable),
            false => prefix(&self.prefix).map(ListLeases::Under),
        }
    }

    fn plan(
        &self,
        permit: &Permit<'_, ListLeases>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        if self.irrevocable {
            return count_irrevocable(permit, &self.page_token);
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
            warnings: own_leases_warning(!permit.has_sudo(), "counted"),
        }))
    }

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

/// Returns the warning for a request that covered only the caller's leases. It does not depend on whether
/// other tokens have leases, which the caller may not learn.
fn own_leases_warning(own_leases_only: bool, verb: &str) -> Vec<String> {
    Vec::from_iter(own_leases_only.then(|| {
        format!("only the caller's own leases were {verb}; including other tokens' leases requires sudo on this path")
    }))
}

/// Makes the call wait until any external credentials that it revokes under `path` have been
/// revoked in the external system too.
fn wait_for_revocation<'n>(
    scope: &Scope<'_>,
    path: impl Iterator<Item = &'n str>,
    owner: Option<TokenHash>,
    force: bool,
) -> Result<(), Error> {
    let view = scope.context.view;
    let prefix = view.barrier().name_chain(path);
    if credential::any_under_prefix(view, &prefix)? {
        let of = RevocationTarget::Prefix(prefix, owner);
        scope
            .external_results
            .follow_up(FollowUp::Revoke(AwaitedRevocation {
                credentials: of,
                force,
            }));
    }
    Ok(())
}

fn list_irrevocable(
    permit: &Permit<'_, ListLeases>,
    request: &v1::ListLeasesRequest,
) -> Result<Planned<v1::ListLeasesResponse>, Error> {
    let after = page_start(&request.page_token, CredentialQueue::read_key)?;
    let page = lease::irrevocable(permit, after.as_ref(), page_rows(request.page_size))?;
    let leases = page.leases.into_iter().map(|lease| v1::LeaseSummary {
        problem: lease.problem,
        ..summary(lease.info)
    });
    Ok(Planned::read_only(v1::ListLeasesResponse {
        leases: leases.collect(),
        next_page_token: irrevocable_token(page.next.as_ref()),
        revision: permit.context().view.revision(),
        warnings: Vec::new(),
    }))
}

fn count_irrevocable(
    permit: &Permit<'_, ListLeases>,
    page_token: &str,
) -> Result<Planned<v1::CountLeasesResponse>, Error> {
    let after = page_start(page_token, CredentialQueue::read_key)?;
    let page = lease::irrevocable(permit, after.as_ref(), PAGE_ROWS_MAX)?;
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
        next_page_token: irrevocable_token(page.next.as_ref()),
        groups: groups.collect(),
        warnings: Vec::new(),
    }))
}

fn irrevocable_token(next: Option<&QueuedCredential>) -> String {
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
        prefix => id.strip_prefix(prefix)?.strip_prefix('/')?,
    };
    Some(match relative.split_once('/') {
        Some((directory, _)) => format!("{directory}/"),
        None => relative.to_owned(),
    })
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
    let whose = match request.readable {
        true => LeaseListScope::Readable,
        false => LeaseListScope::Managed,
    };
    let page = list(permit, whose, after.as_ref(), page_rows(request.page_size))?;
    Ok(Planned::read_only(v1::ListLeasesResponse {
        leases: page.leases.into_iter().map(summary).collect(),
        next_page_token: page_token(page.next.as_ref().map(NameChain::as_bytes)),
        warnings: own_leases_warning(!permit.has_sudo() && !request.readable, "listed"),
        revision: scope.context.view.revision(),
    }))
}

pub(super) fn lease_id(text: &str) -> Result<LeaseId, Error> {
    let invalid = |error| format!("lease_id: invalid lease ID: {error}");
    LeaseId::parse(text).map_err(|error| Error::invalid_argument(invalid(error)))
}

fn path(field: &str, text: &str) -> Result<Path, Error> {
    Path::parse(text).map_err(|error| Error::invalid_argument(format!("{field}: {error}")))
}

/// Parses a lease prefix. An empty string matches everything.
pub(super) fn prefix(text: &str) -> Result<Option<Path>, Error> {
    match text {
        "" => Ok(None),
        text => path("prefix", text).map(Some),
    }
}

/// Returns the accessor, or an empty string if it is absent or hidden.
fn accessor(accessor: Option<Accessor>) -> String {
    accessor.map_or_else(String::new, |accessor| accessor.as_str().to_owned())
}

fn info(info: LeaseInfo) -> v1::LeaseInfo {
    v1::LeaseInfo {
        lease_id: info.id.text(),
        payload: info.payload.map(|payload| payload.expose().clone()),
        renewable: info.renewable,
        issue_time: Some(timestamp(info.issue_time)),
        expire_time: info.expire_time.map(timestamp),
        last_renewal_time: info.last_renewal.map(timestamp),
        ttl: info.ttl.map(duration),
        creation_ttl: info.creation_ttl.map(duration),
        owner_accessor: accessor(info.owner_accessor),
        owner_display_name: info.owner_name.as_str().to_owned(),
    }
}

fn summary(info: LeaseInfo) -> v1::LeaseSummary {
    v1::LeaseSummary {
        lease_id: info.id.text(),
        renewable: info.renewable,
        issue_time: Some(timestamp(info.issue_time)),
        expire_time: info.expire_time.map(timestamp),
        last_renewal_time: info.last_renewal.map(timestamp),
        ttl: info.ttl.map(duration),
        owner_accessor: accessor(info.owner_accessor),
        owner_display_name: info.owner_name.as_str().to_owned(),
        problem: String::new(),
    }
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
