//! Records with an expiry time. Reads treat an expired record as absent. An index ordered by expiry
//! time lets the active node delete expired records without scanning all records.

use tenure_core::{
    barrier::NameHash,
    request_error::RequestError,
    state::{
        BackendKey, BackendRecord, BackendRows, ExpirationHolds, ReadError, Table, key_of, range_of,
    },
    types::{Secret, UnixMillis, limits::PAGE_ROWS_MAX},
};

use super::{
    backend::Reply,
    records::{Record, RecordName, decode},
    request::{Request, Scope},
};

/// The bit in a record kind that marks a row of the expiry index.
const EXPIRY_INDEX_BIT: u8 = 128;

/// A record type that can expire.
pub trait Expiring: Record {
    /// Returns the expiry time, or `None` if the record never expires.
    fn expires_at(&self) -> Option<UnixMillis>;

    /// Returns whether the record has expired.
    fn has_expired(&self, now: UnixMillis) -> bool {
        self.expires_at().is_some_and(|end| end <= now)
    }
}

/// Encodes a time as the first half of an index key, so that keys sort by time.
fn encode_time(at: UnixMillis) -> [u8; NameHash::BYTES] {
    u128::from(at.get()).to_be_bytes()
}

/// Returns the expiry index key for the record with the given key.
fn index_key<R: Record>(
    record_key: BackendKey,
    expires_at: UnixMillis,
) -> Result<BackendKey, ReadError> {
    let malformed = ReadError::Malformed {
        table: BackendRows::NAME,
    };
    Ok(BackendKey {
        mount: record_key.mount,
        kind: R::KIND | EXPIRY_INDEX_BIT,
        name: NameHash::from_slice(&encode_time(expires_at)).ok_or(malformed)?,
        member: Some(record_key.member.unwrap_or(record_key.name)),
    })
}

impl Scope<'_> {
    /// Returns the named record, unless it has expired.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn get_live<'n, R: Expiring>(
        &self,
        name: impl Into<RecordName<'n>>,
    ) -> Result<Option<R>, RequestError> {
        let record = self.get::<R>(name)?;
        Ok(record.filter(|record| !record.has_expired(self.context.now)))
    }
}

impl Request<'_> {
    /// Writes a new record and its index row. The expiry time must never change.
    ///
    /// # Errors
    /// Fails if the record cannot be encrypted.
    pub fn put_expiring<'n, R: Expiring>(
        &mut self,
        name: impl Into<RecordName<'n>>,
        record: &R,
    ) -> Result<(), RequestError> {
        let name = name.into();
        self.put(name, record)?;
        let Some(expires_at) = record.expires_at() else {
            return Ok(());
        };
        let barrier = self.context.view.barrier();
        let record_key = name.key::<R>(barrier, self.mount.id);
        let mut key = Vec::new();
        BackendRows::write_key(&record_key, &mut key);
        let index_record = BackendRecord {
            name: String::new(),
            data: Secret::new(key),
        };
        let index_row_key = index_key::<R>(record_key, expires_at)?;
        self.txn
            .insert::<BackendRows>(barrier, &index_row_key, &index_record, self.random)?;
        Ok(())
    }

    /// Deletes a record and its index row before it expires.
    ///
    /// # Errors
    /// Never fails in practice.
    pub fn delete_expiring<'n, R: Expiring>(
        &mut self,
        name: impl Into<RecordName<'n>>,
        record: &R,
    ) -> Result<(), RequestError> {
        let name = name.into();
        self.delete::<R>(name);
        if let Some(expires_at) = record.expires_at() {
            let record_key = name.key::<R>(self.context.view.barrier(), self.mount.id);
            self.txn
                .delete::<BackendRows>(&index_key::<R>(record_key, expires_at)?);
        }
        Ok(())
    }

    /// Returns the requested page of names in a group, omitting expired records.
    ///
    /// # Errors
    /// Fails if the group is empty or the page token is invalid.
    pub fn list_live<R: Expiring>(&self, group: &str) -> Result<Reply, RequestError> {
        self.list_filtered::<R>(Some(group), |row| {
            Ok(!decode::<R>(row)?.has_expired(self.context.now))
        })
    }

    /// Deletes one page of expired records, for [`Backend::periodic`](crate::Backend::periodic).
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn delete_expired<R: Expiring>(&mut self) -> Result<Reply, RequestError> {
        let view = self.context.view;
        let now = self.context.now;

        // After a snapshot restore, expiration is paused until an operator resumes it.
        if view.get::<ExpirationHolds>(&())?.is_some() {
            return Ok(Reply::default());
        }

        let prefix = [
            self.mount.id.as_bytes().as_slice(),
            &[R::KIND | EXPIRY_INDEX_BIT],
        ]
        .concat();
        let after = [prefix.as_slice(), &encode_time(now.saturating_add_ms(1))].concat();
        let (start, _) = range_of::<BackendRows>(&prefix);
        let (end, _) = range_of::<BackendRows>(&after);
        let limit = self.page.limit.clamp(1, PAGE_ROWS_MAX);

        let expired_index_rows = view.peek::<BackendRows>((start, end), limit)?;
        for row in &expired_index_rows {
            if let Some(record_key) = BackendRows::read_key(row.value.data.expose())
                && let Some(found) = view.get::<BackendRows>(&record_key)?
                // A newer record may have reused the name.
                && decode::<R>(&found.value)?.has_expired(now)
            {
                self.txn.delete::<BackendRows>(&record_key);
            }
            self.txn.delete::<BackendRows>(&row.key);
        }

        Ok(Reply {
            // The page token only signals that more work may remain. It is not needed as a cursor,
            // because the deleted rows are gone when the next page is read.
            next_page: match expired_index_rows.last() {
                Some(last) => hex::encode(key_of::<BackendRows>(&last.key)),
                None => String::new(),
            },
            ..Reply::default()
        })
    }
}
