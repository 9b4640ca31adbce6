//! How a resource's slots (units of capacity) are divided, and which of them a client may use.

/// One client may hold at most a quarter of the capacity.
const CLIENT_SHARE_DIVISOR: usize = 4;
/// A client's minimum share, if the total capacity allows it.
const CLIENT_SHARE_MIN: usize = 16;
/// One sixteenth of the capacity is reserved for cluster members and operators.
const RESERVED_DIVISOR: usize = 16;

/// The slot limits of a [`FairLimiter`](crate::FairLimiter).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotLimits {
    /// The total number of slots.
    pub total: usize,
    /// The maximum number of slots per client.
    pub per_client: usize,
    /// How many of the total are reserved for members and operators.
    pub reserved: usize,
}

impl SlotLimits {
    /// Returns the default split of `total` slots: a quarter per client, and a sixteenth reserved.
    pub fn with_total(total: usize) -> Self {
        let min_share = CLIENT_SHARE_MIN.min(total);
        Self {
            total,
            per_client: (total / CLIENT_SHARE_DIVISOR).max(min_share),
            reserved: total / RESERVED_DIVISOR,
        }
    }
}

/// The slots that a client may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotClass {
    /// Unreserved slots, up to the client's share. This is the default.
    Common,
    /// Reserved slots too, up to the client's share. For requests that only operators need.
    Reserved,
    /// Any slot, with no per-client limit. For cluster members, root tokens, and proxies that serve
    /// many clients.
    Unrestricted,
}
