//! Quota tests. Rate limits are compared with a naive model. Lease count quotas run a random
//! sequence of operations, and each counter must match a full scan after every step.

mod count;
mod namespaces;
mod rate;
