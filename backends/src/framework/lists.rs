//! Lists a backend's records in pages, and caches the pages of lists.

use std::collections::BTreeMap;

use tenure_core::{
    barrier::NameHash,
    request_error::RequestError,
    state::{BackendKey, BackendRecord, BackendRows, Table, key_of, range_of, successor},
    types::limits::PAGE_ROWS_MAX,
};

use super::{backend::Reply, errors::NOT_FOUND, records::Record, request::Request};

/// The memory of a string in a collection, beyond its text.
const STRING_OVERHEAD_BYTES: usize = 64;

/// The parts of a [`Reply`] that a list has.
struct CachedPage {
    keys: Vec<String>,
    key_info: BTreeMap<String, String>,
    next_page: String,
}

impl CachedPage {
    fn from_reply(reply: &Reply) -> Self {
        Self {
            keys: reply.keys.clone(),
            key_info: reply.key_info.clone(),
            next_page: reply.next_page.clone(),
        }
    }

    fn to_reply(&self) -> Reply {
        Reply {
            keys: self.keys.clone(),
            key_info: self.key_info.clone(),
            next_page: self.next_page.clone(),
            ..Reply::default()
        }
    }

    fn memory_bytes(&self) -> usize {
        let details = self.key_info.iter().flat_map(|(key, text)| [key, text]);
        let strings = self.keys.iter().chain(details).chain([&self.next_page]);

        strings.map(|text| text.len() + STRING_OVERHEAD_BYTES).sum()
    }
}

impl Request<'_> {
    /// Returns the requested page of the mount's list `name`, and calls `read` only if a row that it
    /// read last time has changed. `read` must not peek at rows, depend on the caller or the time,
    /// or return warnings.
    pub(crate) fn cached_list(
        &self,
        name: &str,
        read: impl FnOnce() -> Result<Reply, RequestError>,
    ) -> Result<Reply, RequestError> {
        let view = self.context.view;
        let cache = &self.context.cache.responses;
        let name = format!("list {name} {} {}", self.page.limit, self.page.after);
        let key = (self.mount.id, name.as_str());

        if let Some(page) = cache.get::<CachedPage>(view, key, |_| true)? {
            return Ok(page.to_reply());
        }

        let mark = view.mark_reads();
        let reply = read()?;

        let page = CachedPage::from_reply(&reply);
        let bytes = page.memory_bytes();
        cache.insert(view, mark, key, page, bytes)?;
        Ok(reply)
    }

    /// Returns the requested page of record names.
    ///
    /// # Errors
    /// Fails if there are no records or the page token is invalid.
    pub fn list<R: Record>(&self) -> Result<Reply, RequestError> {
        self.cached_list(&R::KIND.to_string(), || {
            let (keys, next_page) = self.read_page::<R, _>(None, BackendRows::decode_name)?;

            Ok(Reply {
                keys,
                next_page,
                ..Reply::default()
            })
        })
    }

    /// Like `list`, within an optional group, and only for the records that pass `include`.
    pub(crate) fn list_filtered<R: Record>(
        &self,
        group: Option<&str>,
        mut include: impl FnMut(&BackendRecord) -> Result<bool, RequestError>,
    ) -> Result<Reply, RequestError> {
        let (records, next_page) = self.read_page::<R, _>(group, BackendRows::decode)?;

        let mut keys = Vec::with_capacity(records.len());
        for record in records {
            if include(&record)? {
                keys.push(record.name);
            }
        }

        Ok(Reply {
            keys,
            next_page,
            ..Reply::default()
        })
    }

    /// Returns the rows of the requested page, decoded with `decode`, and the next page's token.
    fn read_page<R: Record, V>(
        &self,
        group: Option<&str>,
        decode: impl Fn(&[u8]) -> Option<V>,
    ) -> Result<(Vec<V>, String), RequestError> {
        let view = self.context.view;
        let (first, end) = range_of::<BackendRows>(&self.key_prefix::<R>(group));
        let key_after =
            |hash| successor(&key_of::<BackendRows>(&self.key_for_hash::<R>(group, hash)));
        let after = self.page.start(NameHash::from_slice)?;
        let start = after.map_or(first, key_after);

        let limit = self.page.limit.clamp(1, PAGE_ROWS_MAX);
        let rows = view.scan_with::<BackendRows, V>((start, end.clone()), limit, decode)?;
        let last = match rows.last() {
            Some((key, _)) => key.member.unwrap_or(key.name),
            None if after.is_none() => return Err(NOT_FOUND),
            None => return Ok(Default::default()),
        };

        // A page of large records may be shorter than the limit, so check for another row.
        let following = view.scan::<BackendRows>((key_after(last), end), 1)?;
        let next_page = if following.is_empty() {
            String::new()
        } else {
            hex::encode(last.as_bytes())
        };

        Ok((rows.into_iter().map(|(_, row)| row).collect(), next_page))
    }

    /// Returns the key of the record whose name has this hash. In a group, the key's `name` is the
    /// group's hash, and its `member` the record's.
    fn key_for_hash<R: Record>(&self, group: Option<&str>, hash: NameHash) -> BackendKey {
        let group = group.map(|group| self.key::<R>(group.into()).name);

        BackendKey {
            mount: self.mount.id,
            kind: R::KIND,
            name: group.unwrap_or(hash),
            member: group.map(|_| hash),
        }
    }
}
