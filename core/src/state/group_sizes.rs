//! An in-memory count of each group's member entities, so that a list of groups reads no members.
//!
//! Every node counts the rows of [`GroupMembers`] when it loads a state, and then follows the applied
//! changes. The counts are not stored. They are therefore exact whichever release wrote the rows, and
//! logins that join the same group write no common row, which would make them conflict.
//! A node that loads a state with too many rows has no counts, and its lists read the members.

use std::collections::BTreeMap;

use bytes::Bytes;
use imbl::OrdMap;

use super::{
    GroupMembers, KeyParts, Namespaces, Store, StoreError, Table,
    membership::ENTITY,
    range_of, successor,
    table::{range_in, read_key_in, table_prefix},
};
use crate::types::{GroupId, NamespaceId};

/// The number of rows in each scan of [`GroupSizes::load`].
const LOAD_PAGE_ROWS: usize = 4_096;

/// A committed change, without its value.
#[derive(Clone, Copy, Debug)]
pub enum KeyChange<'a> {
    /// A row was written. It may have existed before.
    Put(&'a [u8]),
    /// A row was deleted, if it existed.
    Delete(&'a [u8]),
    /// The rows from the first key (inclusive) to the second (exclusive) were deleted.
    DeleteRange(&'a [u8], &'a [u8]),
}

/// The counts of one committed state, by the key prefix of each group's entities. A group without
/// entities has no entry, and `None` is an unknown count. Clones share their unchanged parts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupSizes(OrdMap<Bytes, Option<usize>>);

impl GroupSizes {
    /// Counts the member entities in all namespaces. This works while the node is sealed. Returns
    /// `None` as soon as it finds more than `rows_max` memberships.
    ///
    /// # Errors
    /// Fails if storage cannot be read.
    pub fn load(store: &dyn Store, rows_max: usize) -> Result<Option<Self>, StoreError> {
        let mut namespaces = vec![NamespaceId::ROOT];
        for_each_key(store, range_of::<Namespaces>(&[]), usize::MAX, |key| {
            namespaces.extend(read_key_in::<Namespaces>(NamespaceId::ROOT, key));
        })?;

        let mut sizes = Self::default();
        let mut rows_left = rows_max;
        for namespace in namespaces {
            let range = range_in::<GroupMembers>(namespace, &[]);
            let rows = for_each_key(store, range, rows_left.saturating_add(1), |key| {
                if let Some(group) = entities_prefix(key) {
                    sizes.add(group, Some(1));
                }
            })?;

            if rows > rows_left {
                return Ok(None);
            }
            rows_left -= rows;
        }

        Ok(Some(sizes))
    }

    /// Returns whether a change can affect a count.
    pub fn tracks(change: KeyChange<'_>) -> bool {
        match change {
            KeyChange::Put(key) | KeyChange::Delete(key) => entities_prefix(key).is_some(),
            KeyChange::DeleteRange(..) => true,
        }
    }

    /// Returns the counts after `changes`. `before` must be the state that `self` describes. A group
    /// whose rows cannot be read gets an unknown count.
    #[must_use]
    pub fn after<'a>(
        &self,
        before: &dyn Store,
        changes: impl IntoIterator<Item = KeyChange<'a>>,
    ) -> Self {
        let mut sizes = self.clone();
        // Only these groups can still have a row of `before`.
        let mut with_old_rows = self.clone();
        // Whether each row exists that an earlier one of the changes has written or deleted.
        let mut changed_rows = BTreeMap::new();

        for change in changes {
            let (key, exists) = match change {
                KeyChange::Put(key) => (key, true),
                KeyChange::Delete(key) => (key, false),
                KeyChange::DeleteRange(start, end) => {
                    if start < end {
                        sizes.delete_range(start, end);
                        with_old_rows.delete_range(start, end);
                        changed_rows.extract_if(start..end, |_, _| true).count();
                    }
                    continue;
                }
            };
            let Some(group) = entities_prefix(key) else {
                continue;
            };

            let existed = match changed_rows.insert(key, exists) {
                None if with_old_rows.0.contains_key(group) => {
                    before.mod_revision(key).ok().map(|row| row.is_some())
                }
                earlier => Some(earlier == Some(true)),
            };
            let difference = existed.map(|existed| isize::from(exists) - isize::from(existed));
            sizes.add(group, difference);
        }

        sizes
    }

    /// Returns the number of rows under the key prefix of a group's entities, if it is known.
    pub(super) fn get(&self, group: &[u8]) -> Option<usize> {
        self.0.get(group).copied().unwrap_or(Some(0))
    }

    /// Changes a count. An unknown difference makes the count unknown.
    fn add(&mut self, group: &[u8], difference: Option<isize>) {
        let count = self.get(group).zip(difference);

        match count.and_then(|(count, difference)| count.checked_add_signed(difference)) {
            Some(0) => self.0.remove(group),
            count => self.0.insert(Bytes::copy_from_slice(group), count),
        };
    }

    fn delete_range(&mut self, start: &[u8], end: &[u8]) {
        // A bound among a group's entities leaves an unknown number of them.
        let split_groups = [start, end].map(entities_prefix);

        let range = Bytes::copy_from_slice(start)..Bytes::copy_from_slice(end);
        let groups = self.0.range::<_, Bytes>(range).map(|(group, _)| group);
        for group in Vec::from_iter(groups.cloned()) {
            self.0.remove(&group);
        }

        for group in split_groups.into_iter().flatten() {
            self.add(group, None);
        }
    }
}

/// Returns the prefix that a key shares with all entities of its group, if the key is among them.
fn entities_prefix(key: &[u8]) -> Option<&[u8]> {
    let parts = KeyParts::parse(key).filter(|parts| parts.table == GroupMembers::ID)?;
    let [ENTITY, _, ..] = parts.key.get(GroupId::BYTES..)? else {
        return None;
    };

    key.get(..table_prefix(key, parts).len() + GroupId::BYTES + 1)
}

/// Visits the first `limit` keys of a range, and returns how many there were.
fn for_each_key(
    store: &dyn Store,
    (mut start, end): (Bytes, Bytes),
    limit: usize,
    mut visit: impl FnMut(&[u8]),
) -> Result<usize, StoreError> {
    let mut visited = 0;

    while visited < limit {
        let keys = store.scan_keys(&start, &end, LOAD_PAGE_ROWS.min(limit - visited))?;
        let Some(last) = keys.last() else {
            break;
        };

        start = successor(last);
        visited += keys.len();
        keys.iter().for_each(|key| visit(key));
    }

    Ok(visited)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        state::{Member, Op, scoped_range, table::key_in},
        testing::{MemoryStore, TestRandom},
        types::EntityId,
    };

    fn put(key: Bytes) -> Op {
        Op::Put {
            key,
            value: Bytes::new(),
            create_revision: None,
        }
    }

    #[test]
    fn load_stops_at_its_row_budget_for_all_namespaces() {
        let tenant = NamespaceId::from_slice(&[7; NamespaceId::BYTES]).unwrap();
        let group = GroupId::from_slice(&[1; 16]).unwrap();

        let mut store = MemoryStore::default();
        store.commit(vec![put(key_in::<Namespaces>(NamespaceId::ROOT, &tenant))]);
        for namespace in [NamespaceId::ROOT, tenant] {
            let rows = (0..10).map(|byte| {
                let member = Member::Entity(EntityId::from_slice(&[byte; 16]).unwrap());
                put(key_in::<GroupMembers>(namespace, &(group, member)))
            });
            store.commit(rows.collect());
        }

        let sizes = GroupSizes::load(&store, 20).unwrap();
        assert_eq!(sizes.as_ref(), store.group_sizes());

        for budget in [0, 4, 10, 19] {
            store.take_scanned_rows();
            assert_eq!(GroupSizes::load(&store, budget).unwrap(), None);

            // It also reads the namespace, and the first row beyond the budget.
            assert_eq!(store.take_scanned_rows(), budget + 2);
        }
    }

    /// The rules write only some of these sequences, but the counts rely on none of them.
    #[test]
    fn counts_match_the_rows_after_any_changes() {
        let tenant = NamespaceId::from_slice(&[7; NamespaceId::BYTES]).unwrap();
        let namespaces = [NamespaceId::ROOT, tenant];
        let groups = [1, 2, 255].map(|byte| GroupId::from_slice(&[byte; 16]).unwrap());
        let entity = |byte| Member::Entity(EntityId::from_slice(&[byte; 16]).unwrap());
        let members = [entity(0), entity(1), entity(255), Member::Group(groups[0])];

        let mut random = TestRandom::new(1);
        let mut pick = |count: usize| random.next_u64() as usize % count;
        let mut store = MemoryStore::default();
        store.commit(vec![put(key_in::<Namespaces>(NamespaceId::ROOT, &tenant))]);

        for _ in 0..500 {
            let ops = (0..=pick(12)).map(|_| {
                let namespace = namespaces[pick(2)];
                let group = groups[pick(3)];
                let key = key_in::<GroupMembers>(namespace, &(group, members[pick(4)]));
                let (start, end) = match pick(20) {
                    0 => scoped_range(tenant),
                    1 | 2 => range_in::<GroupMembers>(namespace, group.as_bytes()),
                    3..8 => return Op::Delete(key),
                    _ => return put(key),
                };
                Op::DeleteRange(start, end)
            });
            store.commit(ops.collect());

            let sizes = store.group_sizes().unwrap();
            let loaded = GroupSizes::load(&store, usize::MAX).unwrap();
            assert_eq!(Some(sizes), loaded.as_ref());
            for namespace in namespaces {
                for group in groups {
                    let prefix = GroupMembers::entities_prefix(group);
                    let (start, end) = range_in::<GroupMembers>(namespace, &prefix);
                    let rows = store.scan(&start, &end, usize::MAX).unwrap();
                    assert_eq!(sizes.get(&start), Some(rows.len()));
                }
            }
        }

        // A range that ends among a group's entities.
        let key = key_in::<GroupMembers>(NamespaceId::ROOT, &(groups[0], members[1]));
        let (start, _) = range_in::<GroupMembers>(NamespaceId::ROOT, &[]);
        store.commit(vec![Op::DeleteRange(start, key.clone()), put(key.clone())]);

        let sizes = store.group_sizes().unwrap();
        assert_eq!(sizes.get(entities_prefix(&key).unwrap()), None);
    }
}
