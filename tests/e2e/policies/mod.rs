//! ACL policies.

mod denials;
mod enforcement;
mod openbao_extensions;
