//! Enforces policy constraints on list responses: a maximum page size, and hiding names that the
//! caller may not read. Every list goes through here, over both gRPC and HTTP.

use std::num::NonZeroU32;

use tenure_core::token::{Action, Permit};
use tenure_proto::Rpc;
use tonic::Code;

use super::{Call, ListOptions, ListWindow, Planned, Scope, all_pages};
use crate::error::Error;

/// The functions of a [`ListCall`] for code that handles any [`Call`].
pub struct ListHooks<C: Call> {
    /// Plans the call under the policies' constraints.
    pub plan: ListPlanner<C>,
    /// See [`ListCall::next_page`].
    pub next_page: fn(&C, &C::Answer) -> Option<C>,
}

type ListPlanner<C> = fn(
    &C,
    &Permit<'_, <C as Call>::Action>,
    &Scope<'_>,
    &ListOptions,
) -> Result<Planned<<C as Rpc>::Answer>, Error>;

/// A call that returns a page of a list. The defaults suit a list that has one page and no names.
pub trait ListCall: Call {
    /// The value of the call's [`Call::LIST`]. Do not override it.
    const HOOKS: Option<ListHooks<Self>> = Some(ListHooks {
        plan,
        next_page: Self::next_page,
    });

    /// Plans one page of a list that is requested as a whole. It may skip rows that
    /// [`reduce`](Self::reduce) would drop.
    fn plan_reduced(
        &self,
        permit: &Permit<'_, Self::Action>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        self.plan(permit, scope)
    }

    /// Returns the call for the next page, if there is one.
    fn next_page(&self, _response: &Self::Answer) -> Option<Self> {
        None
    }

    /// Removes from a page the rows that an unpaginated list omits. May also move the page token
    /// ahead.
    fn reduce(&self, _page: &mut Self::Answer) {}

    /// Keeps only the rows of a list response that are in this window, and sets a page token if
    /// more follow.
    fn retain_window(&self, _response: &mut Self::Answer, _window: &ListWindow) {}

    /// Returns the same call with at most this many rows per page, or `None` if it is not
    /// paginated.
    fn with_page_size(&self, _rows: u32) -> Option<Self> {
        None
    }

    /// Removes from a list the names that `is_visible` rejects. Returns false if its rows have no
    /// names.
    fn filter_names(
        &self,
        _response: &mut Self::Answer,
        _is_visible: &dyn Fn(&str) -> bool,
    ) -> bool {
        false
    }

    /// Removes the details of a list's names and adds a warning. A list that is too
    /// large with its details may still fit without them.
    fn omit_details(&self, _response: &mut Self::Answer) {}

    /// Appends a page to the response, and returns the new number of rows.
    fn append(_response: &mut Self::Answer, _page: Self::Answer) -> usize {
        0
    }
}

/// Computes ("plans") the response of a list call. `permit` proves authorization, and `scope` is
/// the caller and the state that the call reads.
///
/// # Errors
/// The error to return to the caller.
fn plan<C: ListCall>(
    call: &C,
    permit: &Permit<'_, C::Action>,
    scope: &Scope<'_>,
    options: &ListOptions,
) -> Result<Planned<C::Answer>, Error> {
    let acl = permit.caller().entry().acl(permit.context())?;
    let rules = acl.list_rules(permit.context(), &permit.action().required_access().path)?;
    let max_rows = rules.as_ref().and_then(|rules| rules.page_rows());
    let filter = |response: &mut C::Answer| match &rules {
        Some(rules)
            if rules.filters_names()
                && !call.filter_names(response, &|name| rules.is_visible(name)) =>
        {
            Err(unenforceable_constraint())
        }
        _ => Ok(()),
    };

    if options.all_pages || !options.window.is_all() {
        let window = limit_window(options, max_rows)?;
        return all_pages::plan(call, &window, &filter, permit, scope);
    }

    let mut planned = match max_rows {
        None => call.plan(permit, scope)?,
        Some(max_rows) => {
            let page = call
                .with_page_size(max_rows.get())
                .ok_or_else(unenforceable_constraint)?;
            page.plan(permit, scope)?
        }
    };
    filter(&mut planned.response)?;
    all_pages::shrink_to_fit(call, &mut planned.response);

    Ok(planned)
}

/// Applies a policy's page size to the requested window. A missing limit defaults to it. A larger
/// limit is denied for an unpaginated list, and lowered for a single page.
fn limit_window(options: &ListOptions, max_rows: Option<NonZeroU32>) -> Result<ListWindow, Error> {
    let mut window = options.window.clone();
    let Some(max_rows) = max_rows.map(|max_rows| max_rows.get() as usize) else {
        return Ok(window);
    };
    if options.all_pages && window.limit.is_some_and(|limit| limit > max_rows) {
        let message =
            format!("permission denied: a policy limits this list to {max_rows} names per request");
        return Err(Error::new(
            Code::PermissionDenied,
            "PERMISSION_DENIED",
            message,
        ));
    }
    window.limit = Some(window.limit.map_or(max_rows, |limit| limit.min(max_rows)));
    Ok(window)
}

/// Returns the error for a list that has no pages or no names, and so cannot enforce the policy.
fn unenforceable_constraint() -> Error {
    let message =
        "permission denied: a policy sets a list constraint that this endpoint cannot enforce";
    Error::new(Code::PermissionDenied, "PERMISSION_DENIED", message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn window_is_limited_by_policy() {
        let bounded = |all_pages, limit, max_rows| {
            let window = ListWindow {
                after: Some("a".into()),
                limit,
            };
            let window = limit_window(
                &ListOptions { all_pages, window },
                NonZeroU32::new(max_rows),
            )
            .ok()?;
            assert_eq!(window.after.as_deref(), Some("a"));
            Some(window.limit)
        };
        for (all_pages, limit, expected) in [
            (true, None, Some(Some(50))),
            (true, Some(50), Some(Some(50))),
            (true, Some(7), Some(Some(7))),
            (true, Some(51), None),
            (false, Some(7), Some(Some(7))),
            (false, Some(51), Some(Some(50))),
        ] {
            assert_eq!(
                bounded(all_pages, limit, 50),
                expected,
                "{all_pages} {limit:?}"
            );
        }
        assert_eq!(bounded(true, Some(51), 0), Some(Some(51)));
    }
}
