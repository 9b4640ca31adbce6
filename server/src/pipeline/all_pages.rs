//! Assembles an unpaginated list by reading all of its pages from one snapshot of the state. It is
//! a single call, so the token is identified once and spends one use.
//!
//! To plan a page is to compute its response. A `Permit` proves authorization, and a `Scope` is the
//! caller and the state that the call reads.

use prost::Message;
use tenure_core::{
    token::{self, Permit},
    types::limits::PAGE_ROWS_MAX,
};
use tenure_edge::listen::Applied;
use tenure_platform::blocking::block_in_place;
use tenure_proto::Rpc;
use tokio::time::Instant;
use tonic::Code;

use super::{ListCall, ListWindow, Planned, Scope};
use crate::{
    error::Error,
    limits::{LIST_BYTES_MAX, LIST_PAGES_MAX, LIST_ROWS_MAX},
};

/// Removes from a page the names that policies hide.
pub(super) type NameFilter<'a, C> = dyn Fn(&mut <C as Rpc>::Answer) -> Result<(), Error> + 'a;

/// Plans all pages of a list call, and returns the requested window (the range of names selected by
/// `after` and `limit`). Hidden names do not count against the limit, so a result shorter than the
/// limit always ends the list.
///
/// # Errors
/// The error to return to the caller, including for too many rows or a passed deadline.
pub(super) fn plan<C: ListCall>(
    call: &C,
    window: &ListWindow,
    filter: &NameFilter<'_, C>,
    permit: &Permit<'_, C::Action>,
    scope: &Scope<'_>,
) -> Result<Planned<C::Answer>, Error> {
    let mut planned = call.plan_reduced(permit, scope)?;
    call.reduce(&mut planned.response);
    filter(&mut planned.response)?;

    let mut next = call.next_page(&planned.response);
    let mut rows = 0;
    let mut bytes = trim_to_window(call, window, &mut planned.response, rows)?;

    // Rows beyond the window are dropped in batches, not after each page.
    let (rows_max, bytes_max) = match window.limit {
        None => (LIST_ROWS_MAX, LIST_BYTES_MAX),
        Some(limit) => {
            let limit = limit.clamp(PAGE_ROWS_MAX, LIST_ROWS_MAX);
            (2 * limit, 2 * LIST_BYTES_MAX)
        }
    };

    for _ in 0..LIST_PAGES_MAX {
        let Some(next_call) = next else {
            trim_to_window(call, window, &mut planned.response, rows)?;
            if !window.is_all() {
                call.retain_window(&mut planned.response, window);
            }
            return Ok(planned);
        };
        if Instant::now() >= scope.deadline {
            return Err(Error::deadline(Applied::No));
        }

        let mut page = block_in_place(|| {
            let mut page = read_page(&next_call, scope)?;
            call.reduce(&mut page);
            filter(&mut page)?;
            Ok::<_, Error>(page)
        })?;

        next = next_call.next_page(&page);
        bytes += trim_to_window(call, window, &mut page, 0)?;
        rows = C::append(&mut planned.response, page);
        if rows > rows_max || bytes > bytes_max {
            bytes = trim_to_window(call, window, &mut planned.response, rows)?;
        }
    }

    Err(too_many_rows())
}

/// Drops the rows outside the window, except the first one after it. That row shows whether the
/// list continues. Returns the remaining size in bytes.
///
/// # Errors
/// The list still exceeds the row or size limit.
fn trim_to_window<C: ListCall>(
    call: &C,
    window: &ListWindow,
    response: &mut C::Answer,
    rows: usize,
) -> Result<usize, Error> {
    if !window.is_all() {
        call.retain_window(response, &window.with_lookahead());
    }
    let rows = rows.min(window.limit.unwrap_or(usize::MAX));
    let bytes = shrink_to_fit(call, response);
    if rows > LIST_ROWS_MAX || bytes > LIST_BYTES_MAX {
        Err(too_many_rows())
    } else {
        Ok(bytes)
    }
}

/// Omits a list's details if it is too large with them. Returns the remaining size in bytes.
pub(super) fn shrink_to_fit<C: ListCall>(call: &C, response: &mut C::Answer) -> usize {
    let bytes = response.encoded_len();
    if bytes <= LIST_BYTES_MAX {
        return bytes;
    }

    call.omit_details(response);
    response.encoded_len()
}

fn too_many_rows() -> Error {
    let message = format!(
        "list is too large: an HTTP list can return at most {LIST_ROWS_MAX} names and \
         {LIST_BYTES_MAX} bytes, and scan at most {} rows; paginate with `after` and \
         `limit`, use a longer prefix, or list in pages over gRPC",
        LIST_PAGES_MAX * PAGE_ROWS_MAX
    );
    Error::new(Code::FailedPrecondition, "TOO_MANY_ROWS", message)
}

/// Reads one more page from the same state, without adding its rows to the read set (the rows that
/// a commit checks for conflicts). No write depends on a list, and a read set of a million rows
/// would be large.
fn read_page<C: ListCall>(call: &C, scope: &Scope<'_>) -> Result<C::Answer, Error> {
    let view = scope.context.view.fork();
    let context = token::Context {
        view: &view,
        ..scope.context
    };
    let scope = Scope { context, ..*scope };
    let permit = call.authorize(&scope)?;
    call.plan_reduced(&permit, &scope)
        .map(|planned| planned.response)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tenure_backends::external_call::ExternalCalls;
    use tenure_core::{
        barrier::{Barrier, Keyring},
        cache::Cache,
        policy::Operation,
        state::View,
        testing::{MemoryStore, TestRandom},
        token::{self, Action, RequiredAccess, Revocations, TtlConfig},
        types::UnixMillis,
    };
    use tenure_proto::v1;

    use super::*;
    use crate::pipeline::{Access, Call};

    /// An action that any token is allowed.
    struct ListTests;

    impl Action for ListTests {
        fn required_access(&self) -> RequiredAccess<'_> {
            RequiredAccess::new(Operation::List, "test").allow_any_token()
        }
    }

    /// A list of `count` pages, each one row of 1 MiB. If `count` is 0, a single page that exceeds
    /// the size limit.
    #[derive(Clone, PartialEq, prost::Message)]
    struct Pages {
        #[prost(uint32, tag = "1")]
        count: u32,
    }

    impl Rpc for Pages {
        const METHOD: &'static str = "/test/Pages";
        const MESSAGE: &'static str = "";
        type Answer = String;
    }

    impl Call for Pages {
        const ACCESS: Access = Access::Read;
        type Action = ListTests;

        fn action(&self) -> Result<ListTests, Error> {
            Ok(ListTests)
        }

        fn plan(
            &self,
            _permit: &Permit<'_, ListTests>,
            _scope: &Scope<'_>,
        ) -> Result<Planned<String>, Error> {
            let megabytes = match self.count {
                0 => (LIST_BYTES_MAX >> 20) + 1,
                _ => 1,
            };
            Ok(Planned::read_only("x".repeat(megabytes << 20)))
        }
    }

    impl ListCall for Pages {
        fn next_page(&self, _response: &String) -> Option<Self> {
            let count = self.count.checked_sub(1).filter(|left| *left > 0)?;
            Some(Self { count })
        }

        fn append(response: &mut String, page: String) -> usize {
            response.push_str(&page);
            response.len() >> 20
        }
    }

    /// A list of `count` names, stored out of order.
    #[derive(Clone, PartialEq, prost::Message)]
    struct Names {
        #[prost(uint64, tag = "1")]
        count: u64,
        #[prost(uint64, tag = "2")]
        from: u64,
    }

    /// A prime, so that the generated names are distinct unless it divides their count.
    const STEP: u64 = 1_000_003;

    impl Rpc for Names {
        const METHOD: &'static str = "/test/Names";
        const MESSAGE: &'static str = "";
        type Answer = v1::ListResponse;
    }

    impl Call for Names {
        const ACCESS: Access = Access::Read;
        type Action = ListTests;

        fn action(&self) -> Result<ListTests, Error> {
            Ok(ListTests)
        }

        fn plan(
            &self,
            _permit: &Permit<'_, ListTests>,
            _scope: &Scope<'_>,
        ) -> Result<Planned<v1::ListResponse>, Error> {
            let end = self.count.min(self.from + PAGE_ROWS_MAX as u64);
            let names = (self.from..end).map(|n| format!("n{:07}", n * STEP % self.count));
            Ok(Planned::read_only(v1::ListResponse {
                keys: names.collect(),
                next_page_token: end.to_string(),
                ..v1::ListResponse::default()
            }))
        }
    }

    impl ListCall for Names {
        fn next_page(&self, response: &v1::ListResponse) -> Option<Self> {
            let from = response.next_page_token.parse().ok()?;
            (from < self.count).then(|| Self {
                from,
                ..self.clone()
            })
        }

        fn retain_window(&self, response: &mut v1::ListResponse, window: &ListWindow) {
            response.next_page_token = window.apply(&mut response.keys, String::clone);
        }

        fn append(response: &mut v1::ListResponse, page: v1::ListResponse) -> usize {
            response.keys.extend(page.keys);
            response.next_page_token = page.next_page_token;
            response.keys.len()
        }
    }

    /// Reading a list in windows, each starting after the last name of the previous one, returns
    /// every name once, however long the list is.
    #[test]
    fn long_list_can_be_read_in_parts() {
        with_scope(|scope| {
            let list = |count, after: Option<&str>, limit| {
                let window = ListWindow {
                    after: after.map(str::to_owned),
                    limit,
                };
                let call = Names { count, from: 0 };
                let listing = plan_list(&call, &window, &|_| Ok(()), scope);
                listing.map(|listing| listing.response.keys)
            };
            let (count, limit) = (LIST_ROWS_MAX as u64 + 20_000, 70_000);
            let mut seen: Vec<String> = Vec::new();
            loop {
                let after = seen.last().cloned();
                let part = list(count, after.as_deref(), Some(limit)).ok().unwrap();
                assert!(part.len() <= limit);
                seen.extend(part.iter().cloned());
                if part.len() < limit {
                    break;
                }
            }
            let expected = (0..count).map(|n| format!("n{n:07}"));
            assert!(seen.into_iter().eq(expected));
            // An unpaginated list or an oversized window is rejected, never silently truncated.
            for limit in [None, Some(usize::MAX)] {
                let error = list(count, None, limit).err().unwrap();
                assert_eq!(error.reason, "TOO_MANY_ROWS");
            }
            assert_eq!(list(10_001, None, None).ok().unwrap().len(), 10_001);
            let ten = list(count, Some("n0000009"), Some(10)).ok().unwrap();
            assert_eq!((ten.len(), ten[0].as_str()), (10, "n0000010"));
            let too_long = ((LIST_PAGES_MAX + 1) * PAGE_ROWS_MAX) as u64 + 1;
            assert!(list(too_long, None, Some(10)).is_err());
        });
    }

    /// A window is filled with visible names, however many hidden ones lie between them, and
    /// reports whether more follow.
    #[test]
    fn hidden_names_do_not_count_against_the_limit() {
        with_scope(|scope| {
            // One name in a thousand is visible, and not the first.
            let filter = |response: &mut v1::ListResponse| {
                response.keys.retain(|name| name.ends_with("500"));
                Ok(())
            };
            let call = Names {
                count: 10_000,
                from: 0,
            };
            let mut window = ListWindow {
                after: None,
                limit: Some(4),
            };
            let mut seen = Vec::new();
            for (rows, has_more) in [(4, true), (4, true), (2, false)] {
                let listing = plan_list(&call, &window, &filter, scope).ok().unwrap();
                assert_eq!(listing.response.keys.len(), rows);
                assert_eq!(!listing.response.next_page_token.is_empty(), has_more);
                window.after = listing.response.keys.last().cloned();
                seen.extend(listing.response.keys);
            }
            let expected = (0..10).map(|n| format!("n{:07}", n * 1_000 + 500));
            assert!(seen.into_iter().eq(expected));
        });
    }

    #[test]
    fn details_that_do_not_fit_are_omitted_from_every_page() {
        let page = |name: &str, bytes| v1::ListResponse {
            keys: vec![name.to_owned()],
            key_info: [(name.to_owned(), "x".repeat(bytes))].into(),
            ..v1::ListResponse::default()
        };
        let call = v1::ListRequest {
            path: "identity/entity/id".to_owned(),
            ..Default::default()
        };

        let mut list = page("a", LIST_BYTES_MAX / 2);
        for (next, details) in [
            (page("b", 1), 2),
            (page("c", LIST_BYTES_MAX / 2), 0),
            (page("d", 1), 0),
        ] {
            let rows = v1::ListRequest::append(&mut list, next);
            trim_to_window(&call, &ListWindow::default(), &mut list, rows).unwrap();
            assert_eq!(list.key_info.len(), details);
        }

        assert_eq!(list.keys, ["a", "b", "c", "d"]);
        assert_eq!(list.warnings.len(), 1);
    }

    /// The size limit must also apply to the first page.
    #[test]
    fn list_size_is_limited_in_bytes() {
        with_scope(|scope| {
            let pages = u32::try_from(LIST_BYTES_MAX >> 20).unwrap();
            let all = ListWindow::default();
            let list = |count: u32| plan_list(&Pages { count }, &all, &|_| Ok(()), scope);
            let whole = list(pages - 1).ok().unwrap();
            assert_eq!(whole.response.len() >> 20, LIST_BYTES_MAX / (1 << 20) - 1);
            // A count of 0 produces one oversized first page.
            for too_many in [pages + 1, 0] {
                let error = list(too_many).err().unwrap();
                assert_eq!(error.reason, "TOO_MANY_ROWS");
            }
        });
    }

    /// Authorizes and plans a list.
    fn plan_list<C: ListCall>(
        call: &C,
        window: &ListWindow,
        filter: &NameFilter<'_, C>,
        scope: &Scope<'_>,
    ) -> Result<Planned<C::Answer>, Error> {
        plan(call, window, filter, &call.authorize(scope)?, scope)
    }

    /// Runs a test with a root token as the caller.
    fn with_scope(test: impl FnOnce(&Scope<'_>)) {
        let mut random = TestRandom::new(1);
        let keyring = Keyring::generate(UnixMillis::new(0), &mut random);
        let barrier = Barrier::new(&keyring).unwrap();
        let mut store = MemoryStore::default();
        let (revocations, ttl, cache) = (
            Revocations::default(),
            TtlConfig::default(),
            Cache::default(),
        );
        let now = UnixMillis::new(1_700_000_000_000);
        let root = {
            let view = View::root(&store, &barrier);
            let context = token::Context {
                view: &view,
                revocations: &revocations,
                ttl: &ttl,
                cache: &cache,
                now,
                parameters: &(),
                remote: None,
                find_name: tenure_backends::find_name,
                client_certificates: &[],
                wrap_ttl: None,
            };
            token::create_root(context, None, &mut random).unwrap()
        };
        store.commit(root.txn.into_ops());
        let view = View::root(&store, &barrier);
        let context = token::Context {
            view: &view,
            revocations: &revocations,
            ttl: &ttl,
            cache: &cache,
            now,
            parameters: &(),
            remote: None,
            find_name: tenure_backends::find_name,
            client_certificates: &[],
            wrap_ttl: None,
        };
        let caller = token::identify(context, &root.response.id).unwrap();
        test(&Scope {
            context,
            requested: view.namespace(),
            caller: &caller,
            deadline: Instant::now() + Duration::from_secs(60),
            is_retry: None,
            external_results: &ExternalCalls::default(),
        });
    }
}
