//! Clients and fake servers that the tests of several areas share.

pub mod fake_iam;
pub mod guides;
pub mod http_client;
pub mod http_stub;
pub mod http_table;
pub mod https_stub;
pub mod raw_grpc;
