//! Integration tests of the stored encodings and the API reference.
#![allow(clippy::unwrap_used)]

mod frozen;
mod reference;
