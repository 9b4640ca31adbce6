//! What an observer or an unauthenticated client can learn or disrupt.

pub mod secrecy;
mod timing;
mod unauthenticated;
