//! Outbound HTTP requests with time and size limits, and AWS credentials and request signing.
//! Shared by the server, the agent and the CLI. Request and response contents must never be logged
//! or quoted in errors.

pub mod api_transport;
pub mod aws;
mod connector;
mod egress;
#[doc(hidden)]
pub mod fuzz;
pub mod https;
pub mod limits;
mod proxy;
pub mod retry;
