//! Tests of kv, including a model-based test of version 2.

mod input;
mod model;
mod move_access;
mod rename;
mod v1;
mod v2;
