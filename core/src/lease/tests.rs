//! Tests of the lease operations: single scenarios, races, and random operations checked against a
//! naive model.

mod credentials;
mod model;
mod namespaces;
mod races;
mod scenarios;
mod tenant_watches;
mod topics;
mod watched;

use super::*;
use crate::{
    state::{Leases, LeasesByToken},
    token::{Context, Permit, TokenError, authorize, identify, tests::TestCluster},
    types::{LeaseId, Path, Secret, TokenId, TtlRequest},
};

fn path(text: &str) -> Path {
    Path::parse(text).unwrap()
}

/// Authorizes the revocation of all leases under a prefix, or without `sudo`, of the caller's own.
pub(crate) fn widest_prefix_permit<'a>(
    context: Context<'a>,
    caller: &TokenId,
    prefix: &str,
) -> Result<Permit<'a, RevokePrefix>, TokenError> {
    let caller = identify(context, caller)?;
    let all = authorize(context, &caller, RevokePrefix::Normal(path(prefix)))?;
    if all.has_sudo() {
        return Ok(all);
    }
    authorize(context, &caller, RevokePrefix::Own(path(prefix)))
}

fn request(ttl: TtlRequest) -> GrantRequest {
    GrantRequest {
        payload: Secret::new(b"the payload".to_vec()),
        ttl,
        renewable: true,
    }
}

fn reason<T>(result: Result<T, LeaseError>) -> &'static str {
    match result {
        Ok(_) => "OK",
        Err(error) => error.reason(),
    }
}

/// Lease operations, each performed as a given caller.
impl TestCluster {
    fn grant(
        &mut self,
        caller: &TokenId,
        lease_path: &str,
        request: GrantRequest,
    ) -> Result<GrantedLease, LeaseError> {
        self.commit(|context, random| {
            let caller = identify(context, caller)?;
            let action = GrantLease(path(lease_path));
            grant(&authorize(context, &caller, action)?, request, random)
        })
    }

    pub(crate) fn grant_default(&mut self, caller: &TokenId, lease_path: &str) -> LeaseId {
        let granted = self.grant(caller, lease_path, request(TtlRequest::Default));
        granted.unwrap().info.id
    }

    fn lookup_lease(&self, caller: &TokenId, id: &LeaseId) -> Result<LeaseInfo, LeaseError> {
        self.read(|context| {
            let caller = identify(context, caller)?;
            lookup(&authorize(context, &caller, LookupLease(id.clone()))?)
        })
    }

    fn renew_lease(
        &mut self,
        caller: &TokenId,
        id: &LeaseId,
        increment: TtlRequest,
    ) -> Result<RenewedLease, LeaseError> {
        self.commit(|context, random| {
            let caller = identify(context, caller)?;
            renew(
                &authorize(context, &caller, RenewLease(id.clone(), increment))?,
                |_, issued| Ok(issued),
                random,
            )
        })
    }

    fn revoke_lease(&mut self, caller: &TokenId, id: &LeaseId) -> Result<(), LeaseError> {
        self.commit(|context, random| {
            let caller = identify(context, caller)?;
            revoke(
                &authorize(context, &caller, RevokeLease(id.clone()))?,
                random,
            )
        })
    }

    /// Revokes all leases under a prefix, or without `sudo`, the caller's own.
    fn revoke_leases(&mut self, caller: &TokenId, prefix: &str) -> Result<(), LeaseError> {
        self.commit(|context, random| {
            revoke_prefix(&widest_prefix_permit(context, caller, prefix)?, random)
        })
    }

    /// Lists all lease IDs in pages of `limit`, and checks that the counts agree.
    fn list_lease_ids(&self, caller: &TokenId, prefix: &str, limit: usize) -> Vec<String> {
        let prefix = Some(prefix).filter(|prefix| !prefix.is_empty()).map(path);
        let (mut ids, mut after) = (Vec::new(), None);
        loop {
            let page = self.with_list_permit(caller, &prefix, |permit| {
                list(permit, LeaseListScope::Managed, after.as_ref(), limit)
            });
            assert!(page.leases.len() <= limit);
            assert!(page.leases.iter().all(|lease| lease.payload.is_none()));
            ids.extend(page.leases.iter().map(|lease| lease.id.text()));
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        let counted = self.with_list_permit(caller, &prefix, |permit| count(permit, None, None));
        for group_by in [CountBy::Token, CountBy::Path, CountBy::Role] {
            let parts = self.with_list_permit(caller, &prefix, |permit| {
                count(permit, None, Some(group_by))
            });
            let sum: u64 = parts.groups.values().map(|group| group.count).sum();
            assert_eq!(sum, counted.count);
            let depth = prefix.iter().flat_map(Path::segments).count();
            let group_of = |id: &String| {
                let (path, _) = id.rsplit_once('/').unwrap();
                path.split('/')
                    .take(depth + 1)
                    .collect::<Vec<_>>()
                    .join("/")
            };
            let count_matches = |(key, group): (&String, &LeaseCountGroup)| {
                group.count == ids.iter().filter(|id| group_of(id) == *key).count() as u64
            };
            assert!(group_by != CountBy::Path || parts.groups.iter().all(count_matches));
        }
        assert_eq!((counted.count, counted.next), (ids.len() as u64, None));
        ids.sort();
        ids
    }

    fn with_list_permit<T>(
        &self,
        caller: &TokenId,
        prefix: &Option<Path>,
        operation: impl FnOnce(&crate::token::Permit<'_, ListLeases>) -> Result<T, LeaseError>,
    ) -> T {
        let read = |context: Context<'_>| -> Result<T, LeaseError> {
            let caller = identify(context, caller)?;
            operation(&authorize(
                context,
                &caller,
                ListLeases::Under(prefix.clone()),
            )?)
        };
        self.read(read).unwrap()
    }

    fn lease_rows(&self) -> (usize, usize) {
        (
            self.rows::<Leases>().len(),
            self.rows::<LeasesByToken>().len(),
        )
    }
}
