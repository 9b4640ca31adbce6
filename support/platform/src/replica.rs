//! Shows the simulator each node's replicated state, so that it can compare the nodes. Outside a
//! simulation, nothing here does any work.

use std::io;

/// A node's state at one log index. It never changes.
pub trait Replica {
    /// Returns the index of the last applied log entry.
    fn index(&self) -> u64;

    /// Returns the cluster time of that entry, in milliseconds since the Unix epoch.
    fn time_ms(&self) -> u64;

    /// Passes each stored key from `start` on, with its raw value, to `visit`, until that returns
    /// false.
    ///
    /// # Errors
    /// The state cannot be read.
    fn scan(&self, start: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> io::Result<()>;
}

/// Reports the state that this node has loaded or reached.
#[inline]
pub fn report_state(state: &(impl Replica + Clone + 'static)) {
    #[cfg(feature = "simulator")]
    if let Some(simulation) = crate::simulation::current() {
        simulation.state_reached(Box::new(state.clone()));
    }
    let _ = state;
}

/// Reports that this node applies the log entry at `index`. `content` returns its encoding.
#[inline]
pub fn report_entry<B: AsRef<[u8]>>(index: u64, content: impl FnOnce() -> B) {
    #[cfg(feature = "simulator")]
    if let Some(simulation) = crate::simulation::current() {
        return simulation.entry_applied(index, content().as_ref());
    }
    let _ = (index, content);
}

/// Reports the index of the last log entry that Raft regards as durable on this node.
#[inline]
pub fn report_durable_index(index: u64) {
    #[cfg(feature = "simulator")]
    if let Some(simulation) = crate::simulation::current() {
        simulation.index_durable(index);
    }
    let _ = index;
}

/// Reports the term of the last vote that Raft regards as durable on this node.
#[inline]
pub fn report_durable_term(term: u64) {
    #[cfg(feature = "simulator")]
    if let Some(simulation) = crate::simulation::current() {
        simulation.term_durable(term);
    }
    let _ = term;
}

/// Reports that this node is the Raft leader in `term`.
#[inline]
pub fn report_leader(term: u64) {
    #[cfg(feature = "simulator")]
    if let Some(simulation) = crate::simulation::current() {
        simulation.elected(term);
    }
    let _ = term;
}

/// Returns the bytes with which the simulator falsifies this node's digest in a state check.
#[inline]
pub fn wrong_digest() -> Option<Vec<u8>> {
    #[cfg(feature = "simulator")]
    if let Some(simulation) = crate::simulation::current() {
        return simulation.wrong_digest();
    }
    None
}
