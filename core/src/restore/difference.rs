//! Finds the rows that differ between a snapshot and the live state. It walks both in key order, and
//! decrypts no row that is unchanged.

use std::{cmp::Ordering, collections::VecDeque, marker::PhantomData};

use bytes::Bytes;

use super::history::lacks_history;
use crate::{
    namespace,
    request_error::RequestError,
    state::{ReadError, Row, StoredRecord, Table, View, successor},
    token::Context,
    types::{Namespace, limits::PAGE_ROWS_MAX},
};

/// A snapshot and the live state of its cluster, in the same namespace and at the same time. Each
/// has its own keys and caches.
#[derive(Clone, Copy)]
pub struct States<'a> {
    /// The snapshot, without its corrections.
    pub snapshot: Context<'a>,
    /// The state that the restore replaces.
    pub live: Context<'a>,
}

/// A row that was written or deleted since the snapshot.
pub struct Difference<'a, T> {
    states: States<'a>,
    key: Bytes,
    saved: Option<StoredRecord>,
    live: Option<StoredRecord>,
    table: PhantomData<T>,
}

impl<T: Table> Difference<'_, T> {
    /// Returns the snapshot's row.
    ///
    /// # Errors
    /// The row cannot be decoded.
    pub fn saved(&self) -> Result<Option<Row<T>>, ReadError> {
        let view = self.states.snapshot.view;
        let stored = self.saved.as_ref();
        stored
            .map(|row| view.decode_stored(&self.key, row))
            .transpose()
    }

    /// Returns the live row.
    ///
    /// # Errors
    /// The row cannot be decoded.
    pub fn live(&self) -> Result<Option<Row<T>>, ReadError> {
        let view = self.states.live.view;
        let stored = self.live.as_ref();
        stored
            .map(|row| view.decode_stored(&self.key, row))
            .transpose()
    }
}

impl<'a> States<'a> {
    /// Calls `visit` in each namespace of the snapshot, starting with the root, and tells it whether
    /// the live state has that namespace. The states must be in the root namespace.
    ///
    /// # Errors
    /// A state cannot be read, or `visit` fails.
    pub fn for_each_namespace(
        self,
        mut visit: impl FnMut(States<'_>, bool) -> Result<(), RequestError>,
    ) -> Result<(), RequestError> {
        let mut descendants = namespace::descendants(self.snapshot.view)?;
        // In the order of their rows, which the snapshot reads fastest.
        descendants.sort_unstable_by_key(|namespace| *namespace.id().as_bytes());

        for namespace in [Namespace::ROOT].iter().chain(&descendants) {
            let exists =
                namespace.is_root() || namespace::find(self.live.view, namespace.id())?.is_some();
            self.snapshot.in_namespace(namespace, |snapshot| {
                self.live
                    .in_namespace(namespace, |live| visit(States { snapshot, live }, exists))
            })?;
        }
        Ok(())
    }

    /// Calls `visit` for each row of `T` that differs, among those whose keys start with `prefix`.
    ///
    /// # Errors
    /// A state cannot be read, or `visit` fails.
    pub fn for_each_difference<T: Table>(
        self,
        prefix: &[u8],
        visit: impl FnMut(Difference<'a, T>) -> Result<(), RequestError>,
    ) -> Result<(), RequestError> {
        self.differences_in(self.snapshot.view.range_of::<T>(prefix), visit)
    }

    /// Like [`Self::for_each_difference`], for a range of storage keys.
    pub(super) fn differences_in<T: Table>(
        self,
        range: (Bytes, Bytes),
        mut visit: impl FnMut(Difference<'a, T>) -> Result<(), RequestError>,
    ) -> Result<(), RequestError> {
        let mut saved_rows = Cursor::new(self.snapshot.view, range.clone());
        let mut live_rows = Cursor::new(self.live.view, range);

        loop {
            let order = match (saved_rows.peek()?, live_rows.peek()?) {
                (None, None) => return Ok(()),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(saved), Some(live)) => saved.cmp(live),
            };

            let (saved_key, saved) = saved_rows.take_if(order.is_le()).unzip();
            let (live_key, live) = live_rows.take_if(order.is_ge()).unzip();
            if saved == live {
                continue;
            }

            // The snapshot has every row that is this old, unless all nodes were rolled back to
            // copies of their disks, and have reused its revisions since.
            let revision = self.snapshot.view.revision();
            if live
                .as_ref()
                .is_some_and(|row| row.mod_revision <= revision)
            {
                return Err(lacks_history());
            }

            visit(Difference {
                states: self,
                key: saved_key.or(live_key).unwrap_or_default(),
                saved,
                live,
                table: PhantomData,
            })?;
        }
    }
}

/// Reads a range of one state, a page at a time.
struct Cursor<'a> {
    view: &'a View<'a>,
    /// The range that has not been read yet.
    start: Bytes,
    end: Bytes,
    page: VecDeque<(Bytes, StoredRecord)>,
}

impl<'a> Cursor<'a> {
    fn new(view: &'a View<'a>, (start, end): (Bytes, Bytes)) -> Self {
        Self {
            view,
            start,
            end,
            page: VecDeque::new(),
        }
    }

    /// Returns the next row's key.
    fn peek(&mut self) -> Result<Option<&Bytes>, ReadError> {
        if self.page.is_empty() && self.start < self.end {
            let range = (self.start.as_ref(), self.end.as_ref());
            self.page = self.view.peek_stored(range, PAGE_ROWS_MAX)?.into();

            // Large rows shorten a page, so only an empty one marks the end.
            self.start = match self.page.back() {
                Some((last, _)) => successor(last),
                None => self.end.clone(),
            };
        }
        Ok(self.page.front().map(|(key, _)| key))
    }

    fn take_if(&mut self, is_next: bool) -> Option<(Bytes, StoredRecord)> {
        self.page.pop_front_if(|_| is_next)
    }
}
