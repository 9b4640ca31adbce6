//! Lets the simulator read a view's raw rows.

use std::io;

use tenure_platform::replica::Replica;

use crate::view::View;

impl Replica for View {
    fn index(&self) -> u64 {
        self.applied_index()
    }

    fn time_ms(&self) -> u64 {
        self.applied().time_ms
    }

    fn scan(&self, start: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> io::Result<()> {
        self.for_each_raw(start, visit).map_err(io::Error::other)
    }
}
