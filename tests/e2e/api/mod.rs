//! The gRPC API as a whole: input validation, request IDs, typed services and transports.

mod compression;
mod console;
mod console_calls;
mod extreme_values;
mod field_values;
mod health;
mod invalid_input;
mod namespace;
mod not_found;
mod reflection;
pub mod request_fields;
mod request_ids;
mod typed;
mod unix_socket;
