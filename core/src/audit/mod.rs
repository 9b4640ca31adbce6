//! Audit logic that involves stored state: authorization of audit management, the audited request
//! headers, and rollback of a request whose response cannot be audited. The server writes the audit
//! records.

mod action;
mod created;
mod headers;

pub use action::ManageAudit;
pub use created::CreatedRecords;
pub use headers::{delete_header, read_headers, write_header};
