//! The fields and the JSON of the system endpoints that the server and the CLI share.

pub mod mount_fields;
pub mod render;
pub mod token_role_fields;
