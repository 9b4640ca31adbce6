//! Limits how many of a listener's in-flight requests are writes. A write holds its slot until it has
//! committed, so on a slow disk writes would otherwise take every slot.
//!
//! The listener cannot tell which requests write. It gives each one a [`WriteTicket`], and the
//! request's handler presents the ticket before it starts a write.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
};

/// The part of a listener's in-flight limit that writes may have filled for another to be admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteShare {
    /// Three quarters.
    Ordinary,
    /// Seven eighths.
    Renewal,
    /// 29/32. That leaves 1/32 for reads, beside the operators' reserve.
    Revocation,
    /// All of it.
    Operator,
}

/// Counts the writes among one listener's in-flight requests.
#[derive(Debug)]
pub(super) struct WriteSlots {
    in_flight_max: usize,
    writes: AtomicUsize,
}

impl WriteSlots {
    pub fn new(in_flight_max: usize) -> Arc<Self> {
        Arc::new(Self {
            in_flight_max,
            writes: AtomicUsize::new(0),
        })
    }

    /// Returns a new request's ticket, and the guard that must live as long as it is in flight.
    pub fn ticket(self: &Arc<Self>) -> (WriteTicket, Arc<WriteGuard>) {
        let guard = Arc::new(WriteGuard {
            slots: Arc::clone(self),
            is_counted: AtomicBool::new(false),
        });
        (WriteTicket(Arc::downgrade(&guard)), guard)
    }

    fn try_add(&self, share: WriteShare) -> bool {
        let total = self.in_flight_max;
        let writes_max = match share {
            WriteShare::Ordinary => total - total / 4,
            WriteShare::Renewal => total - total / 8,
            WriteShare::Revocation => total - total / 16 - total / 32,
            WriteShare::Operator => usize::MAX,
        };
        let add = |writes| (writes < writes_max).then_some(writes + 1);
        self.writes.try_update(Relaxed, Relaxed, add).is_ok()
    }
}

/// Ends the count of a request's write when it is dropped.
pub(super) struct WriteGuard {
    slots: Arc<WriteSlots>,
    is_counted: AtomicBool,
}

impl Drop for WriteGuard {
    fn drop(&mut self) {
        if *self.is_counted.get_mut() {
            self.slots.writes.fetch_sub(1, Relaxed);
        }
    }
}

/// A request extension with which a handler counts its request as a write. The default ticket
/// belongs to no listener, and is always admitted.
#[derive(Clone, Debug, Default)]
pub struct WriteTicket(Weak<WriteGuard>);

impl WriteTicket {
    /// Counts the request as a write, once. Returns false if writes have filled `share`. A request
    /// that is no longer in flight, such as an open stream, holds no slot and is always admitted.
    pub fn admit(&self, share: WriteShare) -> bool {
        let Some(guard) = self.0.upgrade() else {
            return true;
        };
        if guard.is_counted.load(Relaxed) {
            return true;
        }
        let is_admitted = guard.slots.try_add(share);
        // Another call of the same request may have been counted meanwhile.
        if is_admitted && guard.is_counted.swap(true, Relaxed) {
            guard.slots.writes.fetch_sub(1, Relaxed);
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::{WriteShare::*, *};

    /// Starts writes until one is rejected, and returns their guards.
    fn fill(slots: &Arc<WriteSlots>, share: WriteShare) -> Vec<Arc<WriteGuard>> {
        let requests = std::iter::repeat_with(|| slots.ticket()).take(100);
        let admitted =
            requests.take_while(|(ticket, _)| ticket.admit(share) && ticket.admit(share));
        admitted.map(|(_, guard)| guard).collect()
    }

    #[test]
    fn each_share_leaves_room_for_the_next() {
        let slots = WriteSlots::new(64);
        let [ordinary, urgent @ ..] =
            [Ordinary, Renewal, Revocation].map(|share| fill(&slots, share));
        assert_eq!(
            (ordinary.len(), urgent[0].len(), urgent[1].len()),
            (48, 8, 2)
        );
        assert_eq!(fill(&slots, Operator).len(), 100);
        drop(ordinary);
        assert_eq!(fill(&slots, Ordinary).len(), 38);
        assert_eq!(fill(&WriteSlots::new(1), Ordinary).len(), 1);
    }

    #[test]
    fn an_open_stream_takes_no_slot() {
        let slots = WriteSlots::new(4);
        let (stream, _) = slots.ticket();
        assert!(stream.admit(Ordinary));
        let writes = fill(&slots, Ordinary);
        assert_eq!(writes.len(), 3);
        assert!(stream.admit(Ordinary));
    }
}
