//! Reads the pages of `token list` and `lease list`, in one namespace or in several.

use std::num::NonZeroUsize;

use serde::Serialize;
use tenure_client::{Client, Error};

use super::{
    common::{CommonArgs, Context},
    coverage::{Coverage, TRUNCATED},
};
use crate::{
    failure::Failure,
    output::{Report, print_warnings},
    progress::{Progress, Unit},
};

/// Rows per request.
pub(super) const PAGE_ROWS: u32 = 500;

/// One response.
pub(super) struct Page<T> {
    pub rows: Vec<T>,
    pub next_page_token: String,
    /// The share of the namespace that has been read, if it is known.
    pub scanned_share: Option<f64>,
    pub warnings: Vec<String>,
    pub own_leases_only: bool,
}

/// The flags of a list command.
pub(super) struct Listing<'a> {
    /// The rows' name, in the plural.
    pub noun: &'static str,
    pub limit: NonZeroUsize,
    pub is_recursive: bool,
    pub common: &'a CommonArgs,
}

impl Listing<'_> {
    /// Reads and prints the list. `read_page` gets the client of a namespace, and a page token.
    pub(super) async fn run<T, D: Serialize>(
        &self,
        context: &mut Context<'_>,
        read_page: impl AsyncFn(&Client, String) -> Result<Page<T>, Error>,
        report: impl FnOnce(&[T]) -> Report<D>,
    ) -> Result<u8, Failure> {
        let Self { noun, limit, .. } = self;
        let mut coverage = Coverage::new(self.is_recursive);
        let clients = coverage.clients(self.common, context).await?;

        let mut rows = self
            .collect(&clients, &mut coverage, read_page)
            .await
            .map_err(|error| Failure::call(&format!("listing {noun}"), &error))?;

        print_warnings(&coverage.warnings, context.console);
        if rows.is_empty() {
            coverage.finish(context.console);
            // As in Vault, an empty list prints a message and exits with 2.
            return Err(Failure::not_found(format!("No {noun} found")));
        }

        let is_truncated = rows.len() > limit.get();
        rows.truncate(limit.get());
        self.common
            .output
            .show(&report(&rows), context.env, context.console)?;
        if is_truncated {
            let message = format!("More {noun} exist: the output was truncated at -limit={limit}");
            context.console.error(&message);
        }

        Ok(coverage.finish(context.console))
    }

    /// Reads pages until there are no more, or the rows exceed the limit.
    async fn collect<T>(
        &self,
        clients: &[Client],
        coverage: &mut Coverage,
        read_page: impl AsyncFn(&Client, String) -> Result<Page<T>, Error>,
    ) -> Result<Vec<T>, Error> {
        let progress = Progress::start("Listing", Unit::Scan(self.noun));
        let mut rows = Vec::new();

        for client in clients {
            let mut page_token = String::new();

            while rows.len() <= self.limit.get() {
                let is_first = page_token.is_empty();
                let Some(page) = coverage.check(client, read_page(client, page_token).await)?
                else {
                    break;
                };

                if is_first {
                    coverage.add_lease_warnings(client, page.warnings, page.own_leases_only);
                }
                let share = page.scanned_share.filter(|_| !self.is_recursive);
                progress.counter().add_page(page.rows.len() as u64, share);
                rows.extend(page.rows);

                page_token = page.next_page_token;
                if page_token.is_empty() {
                    break;
                }
            }

            if rows.len() > self.limit.get() {
                coverage.add_gap(client.namespace(), TRUNCATED);
            }
        }

        Ok(rows)
    }
}
