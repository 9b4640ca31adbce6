//! Counts the transactions that the sequencer has accepted but not applied, by lane.

use tenure_platform::limit;

use crate::{
    limits::{BACKLOG_BYTES_MAX, BACKLOG_RESERVED_BYTES_MAX, BACKLOG_TRANSACTIONS_MAX},
    txn::Lane,
};

/// The number and size of a set of transactions, for each lane.
#[derive(Clone, Copy, Default)]
pub(super) struct Load([LaneLoad; 3]);

#[derive(Clone, Copy, Default)]
struct LaneLoad {
    transactions: usize,
    bytes: usize,
}

impl Load {
    pub fn add(&mut self, lane: Lane, bytes: usize) {
        let load = &mut self.0[lane as usize];
        load.transactions += 1;
        load.bytes += bytes;
    }

    /// Removes a subset of the transactions.
    pub fn remove(&mut self, subset: &Self) {
        for (load, removed) in self.0.iter_mut().zip(&subset.0) {
            load.transactions -= removed.transactions;
            load.bytes -= removed.bytes;
        }
    }

    /// Returns the total size in all lanes.
    pub fn bytes(&self) -> usize {
        self.0.iter().map(|load| load.bytes).sum()
    }

    /// Returns the number of transactions in a lane.
    pub fn transactions(&self, lane: Lane) -> usize {
        self.0[lane as usize].transactions
    }

    /// Returns whether a lane has reached a limit. The size of the next transaction does not count,
    /// so that small ones cannot starve a large one.
    pub fn is_full(&self, lane: Lane) -> bool {
        let bytes_max = match lane {
            Lane::Ordinary => BACKLOG_BYTES_MAX,
            Lane::Renewal | Lane::Revocation => BACKLOG_RESERVED_BYTES_MAX,
        };
        let load = self.0[lane as usize];
        load.bytes >= bytes_max || load.transactions >= limit!(BACKLOG_TRANSACTIONS_MAX)
    }
}
