//! Approximate sizes of the log's entries, in blocks, so that the log can be purged by bytes.

use std::collections::VecDeque;

/// A block takes no further entry once it has this many bytes.
const BLOCK_BYTES: u64 = 4 << 20;

struct Block {
    last_index: u64,
    bytes: u64,
}

/// Consecutive blocks of entries, oldest first.
#[derive(Default)]
pub(super) struct Sizes(VecDeque<Block>);

impl Sizes {
    /// Adds the entries up to `last_index`.
    pub fn add(&mut self, last_index: u64, bytes: u64) {
        match self.0.back_mut() {
            Some(open) if open.bytes < BLOCK_BYTES => {
                open.last_index = last_index;
                open.bytes += bytes;
            }
            _ => self.0.push_back(Block { last_index, bytes }),
        }
    }

    /// Adds the entries found at startup, as if they all had the same size.
    pub fn add_evenly(&mut self, after: u64, last_index: u64, bytes: u64) {
        let blocks = bytes.div_ceil(BLOCK_BYTES);
        for block in 1..=blocks {
            let index = after + last_index.saturating_sub(after) * block / blocks;
            self.add(index, BLOCK_BYTES.min(bytes));
        }
    }

    /// Truncates the log at index `next`. The bytes stay counted because they are still on disk.
    pub fn truncate(&mut self, next: u64) {
        for block in &mut self.0 {
            block.last_index = block.last_index.min(next.saturating_sub(1));
        }
    }

    /// Removes the blocks that end at or before `index`.
    pub fn purge(&mut self, index: u64) {
        self.0.retain(|block| block.last_index > index);
    }

    /// Returns the size of the blocks that end after the index `after`, and no later than `upto`.
    pub fn bytes_between(&self, after: u64, upto: u64) -> u64 {
        self.0
            .iter()
            .rev()
            .take_while(|block| block.last_index > after)
            .filter(|block| block.last_index <= upto)
            .map(|block| block.bytes)
            .sum()
    }

    /// Returns the last index to purge so that at most `bytes` remain; `None` if they fit already.
    pub fn purge_point_for(&self, bytes: u64) -> Option<u64> {
        let mut total = 0;
        let excess = self.0.iter().rev().find(|block| {
            total += block.bytes;
            total > bytes
        });
        excess.map(|block| block.last_index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_entries_in_a_range_are_counted() {
        let mut sizes = Sizes::default();
        (1..=100).for_each(|index| sizes.add(index, 1 << 20));

        assert_eq!(sizes.bytes_between(20, 60), 40 << 20);
        assert_eq!(sizes.bytes_between(60, 60), 0);
        assert_eq!(sizes.bytes_between(61, 60), 0);
    }

    #[test]
    fn the_purge_point_leaves_at_most_the_given_bytes() {
        const MIB: u64 = 1 << 20;
        let mut sizes = Sizes::default();
        (1..=100).for_each(|index| sizes.add(index, MIB));
        assert_eq!(sizes.purge_point_for(100 * MIB), None);
        assert_eq!(sizes.purge_point_for(40 * MIB), Some(60));
        sizes.purge(60);
        assert_eq!(sizes.purge_point_for(40 * MIB), None);
        sizes.truncate(71);
        assert_eq!(sizes.purge_point_for(0), Some(70));

        let mut found = Sizes::default();
        found.add_evenly(1_000, 2_000, 100 * MIB);
        assert_eq!(found.purge_point_for(40 * MIB), Some(1_600));
    }
}
