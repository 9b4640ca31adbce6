//! Typed storage for backends. A record is identified by its name within the mount, or within a
//! group that can be deleted at once. Unmounting deletes all records.

use prost::Message;
use tenure_core::{
    barrier::Barrier,
    random::Random,
    request_error::RequestError,
    state::{
        BackendKey, BackendRecord, BackendRows, ReadError, Table, Txn, key_of, range_of, successor,
    },
    token::Context,
    types::{MountId, Secret, limits::PAGE_ROWS_MAX},
};

use super::{
    errors::UNREACHABLE,
    external_call::{ExternalCall, ExternalResult},
    intent::IntentRecord,
    request::{Request, Scope},
};

/// A type of stored record.
pub trait Record: Message + Default {
    /// Distinguishes this type from the backend's other record types. Never reuse a value, even
    /// after its type is removed. 255 is reserved for lockouts, and values from 128 for the expiry
    /// index.
    const KIND: u8;
}

/// A record that was read by [`Scope::peek_page`].
pub(crate) struct PeekedRecord<R> {
    pub name: String,
    pub record: R,
    /// The revision of the transaction that last wrote the record.
    pub revision: u64,
    /// The position at which the following records start.
    pub cursor: Vec<u8>,
}

/// Identifies a record by name, or by group and name. Each record type uses only one of the two
/// forms.
#[derive(Clone, Copy)]
pub struct RecordName<'a> {
    group: Option<&'a str>,
    name: &'a str,
}

impl<'a, S: AsRef<str> + ?Sized> From<&'a S> for RecordName<'a> {
    fn from(name: &'a S) -> Self {
        Self {
            group: None,
            name: name.as_ref(),
        }
    }
}

impl<'a, G: AsRef<str> + ?Sized, S: AsRef<str> + ?Sized> From<(&'a G, &'a S)> for RecordName<'a> {
    fn from((group, name): (&'a G, &'a S)) -> Self {
        Self {
            group: Some(group.as_ref()),
            name: name.as_ref(),
        }
    }
}

impl RecordName<'_> {
    pub(crate) fn key<R: Record>(&self, barrier: &Barrier, mount: MountId) -> BackendKey {
        let key = |name| BackendKey::new(barrier, mount, R::KIND, name);
        match self.group {
            Some(group) => key(group).member(barrier, self.name),
            None => key(self.name),
        }
    }
}

/// Creates or replaces a record of a mount.
pub(crate) fn write<R: Record>(
    context: Context<'_>,
    (mount, name): (MountId, RecordName<'_>),
    record: &R,
    txn: &mut Txn,
    random: &mut dyn Random,
) -> Result<(), RequestError> {
    let barrier = context.view.barrier();
    let key = name.key::<R>(barrier, mount);
    let record = BackendRecord {
        name: name.name.to_owned(),
        data: Secret::new(record.encode_to_vec()),
    };
    txn.insert::<BackendRows>(barrier, &key, &record, random)?;
    Ok(())
}

/// Decodes the record in a row.
pub(crate) fn decode<R: Record>(row: &BackendRecord) -> Result<R, RequestError> {
    decode_bytes(&row.data)
}

/// Decodes a record from bytes.
pub(crate) fn decode_bytes<R: Record>(data: &Secret<Vec<u8>>) -> Result<R, RequestError> {
    let record = R::decode(data.expose().as_slice());
    let malformed = ReadError::Malformed {
        table: BackendRows::NAME,
    };
    Ok(record.map_err(|_| malformed)?)
}

impl Scope<'_> {
    pub(super) fn key<R: Record>(&self, name: RecordName<'_>) -> BackendKey {
        name.key::<R>(self.context.view.barrier(), self.mount.id)
    }

    /// Returns the named record.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn get<'n, R: Record>(
        &self,
        name: impl Into<RecordName<'n>>,
    ) -> Result<Option<R>, RequestError> {
        let key = self.key::<R>(name.into());
        let row = self.context.view.get::<BackendRows>(&key)?;
        let Some(row) = row else {
            return Ok(None);
        };
        decode(&row.value).map(Some)
    }

    /// Returns the key prefix of the records in a group, or else of all records of the type.
    pub(super) fn key_prefix<R: Record>(&self, group: Option<&str>) -> Vec<u8> {
        let mut prefix = [self.mount.id.as_bytes().as_slice(), &[R::KIND]].concat();
        if let Some(group) = group {
            prefix.extend(self.key::<R>(group.into()).name.as_bytes());
        }
        prefix
    }

    /// Returns all records of a type that has no groups, with their names, sorted by name. Use it
    /// only for records that operators create, such as roles.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn all_records<R: Record>(&self) -> Result<Vec<(String, R)>, RequestError> {
        let prefix = self.key_prefix::<R>(None);
        let (mut start, end) = range_of::<BackendRows>(&prefix);
        let mut records = Vec::new();
        loop {
            let range = (start, end.clone());
            let rows = self
                .context
                .view
                .scan::<BackendRows>(range, PAGE_ROWS_MAX)?;
            let Some(last) = rows.last() else {
                break;
            };

            start = successor(&key_of::<BackendRows>(&last.key));
            for row in rows {
                let record = decode::<R>(&row.value)?;
                records.push((row.value.name, record));
            }
        }

        records.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        Ok(records)
    }

    /// Returns up to `limit` records from `cursor`, which is empty at first. Without a group, it
    /// returns those of all groups. Only an empty page marks the end. The request does not conflict
    /// with changes to these records.
    pub(crate) fn peek_page<R: Record>(
        &self,
        group: Option<&str>,
        cursor: &[u8],
        limit: usize,
    ) -> Result<Vec<PeekedRecord<R>>, RequestError> {
        let (start, end) = range_of::<BackendRows>(&self.key_prefix::<R>(group));
        let range = (start.max(cursor.to_vec().into()), end);
        let rows = self.context.view.peek::<BackendRows>(range, limit)?;
        let records = rows.into_iter().map(|row| {
            Ok(PeekedRecord {
                record: decode(&row.value)?,
                name: row.value.name,
                revision: row.mod_revision,
                cursor: successor(&key_of::<BackendRows>(&row.key)).into(),
            })
        });
        records.collect()
    }

    /// Adds all records of a type to the read set, without reading them.
    pub(crate) fn depend_on_all<R: Record>(&self) {
        let range = range_of::<BackendRows>(&self.key_prefix::<R>(None));
        self.context.view.depend_on_range(range);
    }

    /// Returns the revision that created the named record.
    pub(crate) fn create_revision<R: Record>(&self, name: &str) -> Result<Option<u64>, ReadError> {
        let key = self.key::<R>(name.into());
        let stored = self.context.view.get_stored::<BackendRows>(&key)?;
        Ok(stored.map(|stored| stored.create_revision))
    }

    /// Returns the revision that last wrote the named record.
    pub(crate) fn mod_revision<R: Record>(&self, name: &str) -> Result<Option<u64>, ReadError> {
        let key = self.key::<R>(name.into());
        let stored = self.context.view.get_stored::<BackendRows>(&key)?;
        Ok(stored.map(|stored| stored.mod_revision))
    }

    /// Returns whether the named record exists, without decrypting it.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn contains<'n, R: Record>(
        &self,
        name: impl Into<RecordName<'n>>,
    ) -> Result<bool, RequestError> {
        let key = self.key::<R>(name.into());
        Ok(self.context.view.get_stored::<BackendRows>(&key)?.is_some())
    }
}

impl Request<'_> {
    /// Commits a record, once, before the request continues. Returns the record as it was
    /// committed.
    ///
    /// # Errors
    /// Fails while the commit is pending, like [`Request::call_external`].
    pub fn write_intent<R: Record>(&self, name: &str, record: &R) -> Result<R, RequestError> {
        let intent = IntentRecord {
            mount: self.mount.id,
            kind: R::KIND,
            name: name.to_owned(),
            data: Secret::new(record.encode_to_vec()),
        };
        match self.call_external(ExternalCall::WriteIntent(intent))? {
            ExternalResult::IntentWritten(data) => decode_bytes(data),
            _ => Err(UNREACHABLE),
        }
    }

    /// Creates or replaces a record.
    ///
    /// # Errors
    /// Fails if the record cannot be encrypted.
    pub fn put<'n, R: Record>(
        &mut self,
        name: impl Into<RecordName<'n>>,
        record: &R,
    ) -> Result<(), RequestError> {
        let context = self.context;
        let record_id = (self.mount.id, name.into());
        write(context, record_id, record, &mut self.txn, self.random)
    }

    /// Deletes a record, if it exists.
    pub fn delete<'n, R: Record>(&mut self, name: impl Into<RecordName<'n>>) {
        let key = self.key::<R>(name.into());
        self.txn.delete::<BackendRows>(&key);
    }

    /// Deletes all records of a group with one range deletion.
    pub fn delete_group<R: Record>(&mut self, group: &str) {
        let prefix = self.key_prefix::<R>(Some(group));
        self.txn.delete_range(range_of::<BackendRows>(&prefix));
    }

    /// Returns whether there are at least `count` records, which must fit in one page. Decrypts
    /// nothing. See [`Scope::peek_page`].
    pub(crate) fn has_at_least<R: Record>(
        &self,
        group: Option<&str>,
        count: usize,
    ) -> Result<bool, RequestError> {
        let range = range_of::<BackendRows>(&self.key_prefix::<R>(group));
        let keys = self.context.view.peek_keys::<BackendRows>(range, count)?;
        Ok(keys.len() >= count)
    }

    /// Calls `visit` for the records of every page. See [`Scope::peek_page`].
    pub(crate) fn peek_all<R: Record>(
        &self,
        group: Option<&str>,
        mut visit: impl FnMut(PeekedRecord<R>),
    ) -> Result<(), RequestError> {
        let mut cursor = Vec::new();
        loop {
            let page = self.peek_page(group, &cursor, PAGE_ROWS_MAX)?;
            let Some(last) = page.last() else {
                return Ok(());
            };
            cursor.clone_from(&last.cursor);
            page.into_iter().for_each(&mut visit);
        }
    }
}

#[cfg(test)]
mod tests {
    use prost_types::{Duration, Timestamp};
    use tenure_core::{state::Mounts, token::Plan};

    use super::*;
    use crate::{ALL, Page, external_call::ExternalCalls, testing::TestCluster, values::Body};

    impl Record for Duration {
        const KIND: u8 = 1;
    }

    impl Record for Timestamp {
        const KIND: u8 = 2;
    }

    fn run<T>(
        cluster: &mut TestCluster,
        page: Page<'_>,
        run: impl FnOnce(&mut Request<'_>) -> Result<T, RequestError>,
    ) -> Result<T, RequestError> {
        let mount = cluster.rows::<Mounts>()[0].value[0].clone();
        let (body, calls) = (Body::read(&[])?, ExternalCalls::default());
        cluster.commit(|context, random| {
            let mut request = Request {
                page,
                ..Request::new(Scope::for_mount(context, &mount), &body, random, &calls)
            };
            let response = run(&mut request)?;
            Ok(Plan {
                txn: request.txn,
                response,
            })
        })
    }

    #[test]
    fn records_are_stored_by_type_and_name() {
        let mut cluster = TestCluster::new(1);
        cluster.mount("a", ALL[0]);
        let page = Page::default();
        let seconds = |seconds| Duration { seconds, nanos: 0 };
        let read = |cluster: &mut TestCluster, name: &str| {
            let found = run(cluster, page, |request| request.get::<Duration>(name));
            found.unwrap().map(|found| found.seconds)
        };
        run(&mut cluster, page, |request| {
            request.put("one", &seconds(1))?;
            request.put("two", &seconds(2))?;
            request.put("one", &Timestamp::default())
        })
        .unwrap();
        assert_eq!(read(&mut cluster, "one"), Some(1));
        run(&mut cluster, page, |request| {
            request.put("one", &seconds(3))?;
            request.delete::<Duration>("two");
            Ok(())
        })
        .unwrap();
        assert_eq!(read(&mut cluster, "one"), Some(3));
        assert_eq!(read(&mut cluster, "two"), None);
        let other = run(&mut cluster, page, |request| {
            request.get::<Timestamp>("one")
        });
        assert!(other.unwrap().is_some());
    }

    #[test]
    fn list_is_paginated() {
        let mut cluster = TestCluster::new(2);
        cluster.mount("a", ALL[0]);
        let none = run(&mut cluster, Page::default(), |request| {
            request.list::<Duration>()
        });
        assert_eq!(
            none.err().map(|error| error.reason),
            Some("SECRET_NOT_FOUND")
        );
        let names = ["a", "b/c", "d", "e", "f", "g"];
        run(&mut cluster, Page::default(), |request| {
            request.put("other", &Timestamp::default())?;
            names
                .iter()
                .try_for_each(|name| request.put(name, &Duration::default()))
        })
        .unwrap();
        for limit in 1..8 {
            let (mut found, mut after, mut pages) = (Vec::new(), String::new(), 0);
            loop {
                let page = Page {
                    after: &after,
                    limit,
                };
                let page = run(&mut cluster, page, |request| request.list::<Duration>()).unwrap();
                found.extend(page.keys);
                after = page.next_page;
                pages += 1;
                if after.is_empty() {
                    break;
                }
            }
            found.sort();
            assert_eq!(found, names);
            assert_eq!(pages, names.len().div_ceil(limit));
        }
        let page = Page {
            after: "zz",
            limit: 1,
        };
        let invalid = run(&mut cluster, page, |request| request.list::<Duration>());
        assert_eq!(
            invalid.err().map(|error| error.reason),
            Some("INVALID_ARGUMENT")
        );
    }

    #[test]
    fn list_is_read_again_only_after_its_records_change() {
        let mut cluster = TestCluster::new(4);
        cluster.mount("a", ALL[0]);
        let page = Page {
            after: "",
            limit: 9,
        };
        let change = |cluster: &mut TestCluster, change: fn(&mut Request<'_>)| {
            run(cluster, page, |request| {
                change(request);
                Ok(())
            })
            .unwrap();
        };
        let list = |cluster: &mut TestCluster| {
            let store = cluster.store.clone();
            let listed = run(cluster, page, |request| {
                store.take_scanned_rows();
                let mut names = request.list::<Duration>()?.keys;
                names.sort();
                Ok((names.join(" "), store.take_scanned_rows()))
            });
            listed.unwrap()
        };

        change(&mut cluster, |request| {
            request.put("a", &Duration::default()).unwrap()
        });
        assert_eq!(list(&mut cluster), ("a".into(), 1));
        let earlier = cluster.store.clone();

        change(&mut cluster, |request| {
            request.put("other", &Timestamp::default()).unwrap()
        });
        assert_eq!(list(&mut cluster), ("a".into(), 0));

        change(&mut cluster, |request| {
            request.put("b", &Duration::default()).unwrap()
        });
        assert_eq!(list(&mut cluster), ("a b".into(), 2));

        change(&mut cluster, |request| request.delete::<Duration>("a"));
        assert_eq!(list(&mut cluster), ("b".into(), 1));

        // A request can still hold an earlier state.
        cluster.store = earlier;
        assert_eq!(list(&mut cluster), ("a".into(), 1));
    }

    #[test]
    fn groups_are_listed_and_deleted_independently() {
        let mut cluster = TestCluster::new(3);
        cluster.mount("a", ALL[0]);
        let page = Page::default();
        run(&mut cluster, page, |request| {
            for (group, name) in [("one", "a"), ("one", "b"), ("two", "a")] {
                request.put((group, name), &Duration::default())?;
            }
            Ok(())
        })
        .unwrap();
        let names = |cluster: &mut TestCluster, group: &str| {
            let page = Page {
                after: "",
                limit: 9,
            };
            let listed = run(cluster, page, |request| {
                request.list_filtered::<Duration>(Some(group), |_| Ok(true))
            });
            let mut names = listed.map_or(Vec::new(), |reply| reply.keys);
            names.sort();
            names
        };
        assert_eq!(names(&mut cluster, "one"), ["a", "b"]);
        assert_eq!(names(&mut cluster, "two"), ["a"]);
        run(&mut cluster, page, |request| {
            request.delete_group::<Duration>("one");
            Ok(())
        })
        .unwrap();
        assert!(names(&mut cluster, "one").is_empty());
        assert_eq!(names(&mut cluster, "two"), ["a"]);
    }
}
