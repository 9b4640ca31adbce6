//! Tests of kv, including a model-based test of version 2.

mod input;
mod model;
mod v1;
mod v2;
