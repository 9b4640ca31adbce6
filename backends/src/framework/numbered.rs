//! Records that are identified by a number instead of a name, and read in the order of their
//! numbers. The numbers are not encrypted.

use tenure_core::{
    barrier::NameHash,
    request_error::RequestError,
    state::{BackendKey, BackendRecord, BackendRows, ReadError, Table, key_of, range_of},
    types::Secret,
};

use super::{
    records::{Record, decode},
    request::{Request, Scope},
};

impl Scope<'_> {
    fn numbered_key<R: Record>(&self, number: u64) -> Result<BackendKey, ReadError> {
        let malformed = ReadError::Malformed {
            table: BackendRows::NAME,
        };
        Ok(BackendKey {
            mount: self.mount.id,
            kind: R::KIND,
            name: NameHash::from_slice(&u128::from(number).to_be_bytes()).ok_or(malformed)?,
            member: None,
        })
    }

    /// Returns up to `limit` records whose numbers are above `after`. Only an empty page marks the
    /// end. The request does not conflict with changes to these records.
    pub(crate) fn peek_numbered<R: Record>(
        &self,
        after: u64,
        limit: usize,
    ) -> Result<Vec<R>, RequestError> {
        let start = key_of::<BackendRows>(&self.numbered_key::<R>(after.saturating_add(1))?);
        let (_, end) = range_of::<BackendRows>(&self.key_prefix::<R>(None));
        let rows = self.context.view.peek::<BackendRows>((start, end), limit)?;
        rows.iter().map(|row| decode(&row.value)).collect()
    }
}

impl Request<'_> {
    pub(crate) fn put_numbered<R: Record>(
        &mut self,
        number: u64,
        record: &R,
    ) -> Result<(), RequestError> {
        let key = self.numbered_key::<R>(number)?;
        let row = BackendRecord {
            name: String::new(),
            data: Secret::new(record.encode_to_vec()),
        };
        let barrier = self.context.view.barrier();
        Ok(self
            .txn
            .insert::<BackendRows>(barrier, &key, &row, self.random)?)
    }

    pub(crate) fn delete_numbered<R: Record>(&mut self, number: u64) -> Result<(), RequestError> {
        let key = self.numbered_key::<R>(number)?;
        self.txn.delete::<BackendRows>(&key);
        Ok(())
    }
}
