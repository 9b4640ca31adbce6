//! The replicated store: openraft over RocksDB, transactions with optimistic conflict detection,
//! snapshots as streamed checkpoints, and the peer transport (mutual TLS pinned to the membership).
//!
//! **Invariant:** this crate replicates opaque bytes. It knows nothing about tokens, leases,
//! barrier keys or policies, so it works on a sealed node. No other crate uses RocksDB or openraft
//! directly.

pub mod backup;
pub mod batch;
pub mod clock;
pub mod codec;
pub mod data_dir;
pub mod database_stats;
pub mod fence;
mod history;
pub mod identity;
pub mod limits;
pub mod log;
pub mod network;
pub mod node;
pub mod options;
pub mod peer_server;
pub mod peers;
mod raft_state;
mod read_memo;
pub mod reads;
pub mod recover;
mod removal;
pub mod resolver;
pub mod rocks;
pub mod snapshot;
pub mod state;
pub mod state_check;
pub mod storage;
pub mod tls;
pub mod txn;
pub mod types;
pub mod uncommitted;
pub mod view;
