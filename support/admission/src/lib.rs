//! Fair admission control for a bounded resource such as connections, requests or bytes.
//!
//! Capacity is measured in slots: one slot is one connection, request or byte. No client may hold
//! more than its share, and some slots are reserved for cluster members and operators. When the
//! resource is full, the lowest-priority holder of a slot is preempted: it loses the slot and is
//! told to stop. Acquiring a slot never waits. CPU time is instead shared by a [`WorkQueue`].

mod limiter;
mod limits;
mod network;
mod preemption;
mod work_queue;

pub use limiter::{AdmissionError, FairLimiter, Slot};
pub use limits::{SlotClass, SlotLimits};
pub use network::ClientNetwork;
pub use preemption::{Preemptible, PreemptionPriority, PreemptionSignal};
pub use work_queue::{Job, WorkLimits, WorkQueue, WorkRejection, Worker};
