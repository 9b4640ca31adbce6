//! Outbound HTTP requests with time and size limits, and AWS credentials and request signing.
//! Shared by the server, the agent and the CLI. Request and response contents must never be logged
//! or quoted in errors.

pub mod aws;
pub mod http_client;
pub mod https;
pub mod limits;
